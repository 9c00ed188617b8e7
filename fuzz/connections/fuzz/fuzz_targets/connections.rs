//! Runs `raft_connections_target::run` with inputs from libFuzzer.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    raft_connections_target::run(data);
});
