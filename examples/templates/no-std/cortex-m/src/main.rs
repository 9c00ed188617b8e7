//! Runs three nodes on a Cortex-M3, and prints how much memory they have used. With qemu-system-arm, run
//! `rustup target add thumbv7m-none-eabi`, and then `cargo run --release` in this directory.

#![no_std]
#![no_main]

use cortex_m_semihosting::{debug, hprintln};
use linked_list_allocator::LockedHeap;
use raft_example_no_std::cluster;

const HEAP_BYTES: usize = 16 << 10;

static mut HEAP: [u8; HEAP_BYTES] = [0; HEAP_BYTES];

#[global_allocator]
static ALLOCATOR: LockedHeap = LockedHeap::empty();

// The linker defines them. The stack grows downwards from its start.
unsafe extern "C" {
    static _stack_start: u32;
    static _stack_end: u32;
}

#[cortex_m_rt::entry]
fn main() -> ! {
    // SAFETY: This runs once, and only the allocator writes to the array.
    unsafe { ALLOCATOR.lock().init((&raw mut HEAP).cast(), HEAP_BYTES) };
    // The emulator keeps nothing between runs. A device needs a new random number at each start.
    let applied = cluster::replicate(1).unwrap_or(0);
    hprintln!("{} of 3 nodes have applied the command", applied);
    hprintln!("they used {} bytes of heap and {} bytes of stack", peak_heap(), peak_stack());
    exit(applied == 3)
}

/// Returns the offset of the highest byte of the heap that was written, which includes fragmentation.
fn peak_heap() -> usize {
    // SAFETY: Nothing allocates meanwhile.
    (0..HEAP_BYTES).rfind(|at| unsafe { HEAP[*at] } != 0).unwrap_or(0)
}

/// Returns how many bytes of the stack's pattern are overwritten.
fn peak_stack() -> usize {
    let (end, start) = ((&raw const _stack_end).addr(), (&raw const _stack_start).addr());
    // SAFETY: These addresses are aligned and in RAM.
    let word = |at: usize| unsafe { (at as *const u32).read_volatile() };
    start - (end..start).step_by(4).find(|at| word(*at) != cortex_m_rt::STACK_PAINT_VALUE).unwrap_or(start)
}

#[panic_handler]
fn stop(_: &core::panic::PanicInfo) -> ! {
    hprintln!("panicked, perhaps because the heap is full");
    exit(false)
}

fn exit(is_success: bool) -> ! {
    loop {
        debug::exit(if is_success { debug::EXIT_SUCCESS } else { debug::EXIT_FAILURE });
    }
}
