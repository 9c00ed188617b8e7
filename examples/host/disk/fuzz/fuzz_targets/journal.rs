#![no_main]

#[path = "../../../driver/examples/journal/glue.rs"]
mod glue;
#[allow(dead_code, reason = "the kit reports no broken connections")]
#[path = "../../../driver/examples/journal/server.rs"]
mod server;
#[path = "../../../driver/examples/journal/state.rs"]
mod state;

libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_kit::fuzz::<glue::Simulated>(data));
libfuzzer_sys::fuzz_mutator!(|data: &mut [u8], size: usize, max: usize, seed: u32| {
    raft_kit::mutate(data, size, max, seed)
});
