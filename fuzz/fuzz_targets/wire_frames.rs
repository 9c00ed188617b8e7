//! Runs `raft_targets::wire_frames` with inputs from libFuzzer.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_targets::wire_frames(data));
