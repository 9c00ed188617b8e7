//! Runs `raft_targets::host_machine` with inputs from libFuzzer.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_targets::host_machine(data));
