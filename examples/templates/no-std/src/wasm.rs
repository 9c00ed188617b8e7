//! The program for WebAssembly. The script `run` builds and runs it.

#[global_allocator]
static HEAP: dlmalloc::GlobalDlmalloc = dlmalloc::GlobalDlmalloc;

// If a dependency used `std`, this would be a second handler, and the program wouldn't compile.
#[panic_handler]
fn stop(_: &core::panic::PanicInfo) -> ! {
    core::arch::wasm32::unreachable()
}

/// Returns how many nodes have applied the command after 100 ticks. Pass a new random `seed` each time.
#[unsafe(no_mangle)]
pub extern "C" fn run(seed: u32) -> u32 {
    crate::cluster::replicate(seed.into()).unwrap_or(0)
}
