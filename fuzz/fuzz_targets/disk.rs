//! Runs `raft_targets::disk` with inputs from libFuzzer.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_targets::disk(data));
