#![no_main]

#[path = "../../tests/simulated/glue.rs"]
mod glue;
#[path = "../../tests/simulated/redb_glue.rs"]
mod redb_glue;

libfuzzer_sys::fuzz_target!(|data: &[u8]| raft_sim::program::fuzz::<glue::Simulated<redb::Database>>(data));
