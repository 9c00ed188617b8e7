//! Runs the server in simulated clusters, which check its duties.

use raft_kit::replay;

use raft_example_counter::glue::Simulated;

#[test]
fn the_server_keeps_its_duties() {
    let it = raft_kit::test::<Simulated>(0..30);
    // A server that refuses everything would pass too.
    assert!(![it.writes, it.reads, it.changes, it.snapshots, it.crashes, it.wipes].contains(&0), "{it:?}");
}

/// A finding of the fuzzer ends with such a line.
#[test]
fn a_leader_that_lost_its_disk_catches_up() {
    replay::<Simulated>("seed 1, elect, write leader, wait 2, wipe leader");
}
