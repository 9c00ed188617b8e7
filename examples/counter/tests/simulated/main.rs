//! Runs the server in simulated clusters, which check its duties.

mod glue;

use raft_sim::program::{Plan, replay};

use glue::Simulated;

#[test]
fn the_server_keeps_its_duties() {
    let run = |seed| {
        Plan::from_seed(seed).run::<Simulated>().map_err(|finding| finding.shrink::<Simulated>().to_string())
    };
    let runs: Vec<_> = (0..10).map(|seed| run(seed).unwrap_or_else(|report| panic!("{report}"))).collect();
    // A server that refuses everything would pass too.
    assert!(
        runs.iter()
            .any(|it| ![it.writes, it.reads, it.changes, it.snapshots, it.crashes, it.wipes].contains(&0))
    );
}

/// A finding of the fuzzer ends with such a line.
#[test]
fn a_leader_that_lost_its_disk_catches_up() {
    replay::<Simulated>("seed 1, elect, write leader, wait 2, wipe leader");
}
