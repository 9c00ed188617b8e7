#![no_main]

use raft_example_database::glue;

libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_kit::fuzz::<glue::Simulated<redb::Database>>(data));
libfuzzer_sys::fuzz_mutator!(|data: &mut [u8], size: usize, max: usize, seed: u32| {
    raft_kit::mutate(data, size, max, seed)
});
