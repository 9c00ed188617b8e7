//! Runs the loop with the mistake that `MISTAKE` names, with inputs from libFuzzer.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let name = std::env::var("MISTAKE").expect("set MISTAKE to a name in one of the lists, such as sync/log");
    raft_mistakes::fuzz(&name, data);
});
libfuzzer_sys::fuzz_mutator!(|data: &mut [u8], size: usize, max: usize, seed: u32| {
    raft_kit::mutate(data, size, max, seed)
});
