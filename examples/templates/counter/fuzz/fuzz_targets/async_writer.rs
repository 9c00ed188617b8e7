#![no_main]

use raft_example_async_writer::glue;

libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_kit::fuzz::<glue::Simulated>(data));
libfuzzer_sys::fuzz_mutator!(|data: &mut [u8], size: usize, max: usize, seed: u32| {
    raft_kit::mutate(data, size, max, seed)
});
