#![no_main]

#[path = "../../../../templates/journal/glue.rs"]
mod glue;
#[allow(dead_code, reason = "the kit reports no broken connections")]
#[path = "../../../../templates/journal/server.rs"]
mod server;
#[path = "../../../../templates/journal/state.rs"]
mod state;

libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_kit::fuzz::<glue::Simulated>(data));
libfuzzer_sys::fuzz_mutator!(|data: &mut [u8], size: usize, max: usize, seed: u32| {
    raft_kit::mutate(data, size, max, seed)
});
