//! The guide's state in a database, with checkpoints and a table of clients.

mod server;
mod state;

#[test]
fn checkpoints_survive_crashes_a_database_that_loses_its_end_and_joining_nodes() {
    let sum = raft_kit::test::<server::Simulated>(0..cases::of(30));
    assert!(
        ![sum.writes, sum.reads, sum.changes, sum.snapshots, sum.crashes, sum.wipes].contains(&0),
        "{sum:?}"
    );
}
