#![no_main]

#[path = "../../tests/simulated/glue.rs"]
mod glue;

libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_sim::program::fuzz::<glue::Simulated>(data));
