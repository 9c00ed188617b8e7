//! Runs the server and its writer in simulated clusters, which check their duties.

use raft_example_async_writer::glue::Simulated;
use raft_kit::Plan;

#[test]
fn the_server_keeps_its_duties() {
    let run = |seed| {
        Plan::from_seed(seed).run::<Simulated>().unwrap_or_else(|it| panic!("{}", it.shrink::<Simulated>()))
    };
    let runs: Vec<_> = (0..6).map(run).collect();
    assert!(runs.iter().any(|it| ![it.writes, it.changes, it.snapshots, it.crashes].contains(&0)));
}
