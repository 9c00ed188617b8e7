//! Runs the server in simulated clusters, which check its duties.

mod background;
mod late_commit;
mod storage;
#[cfg(feature = "redb")]
mod volatile_redb;

use raft_kit::{EventLoop, Plan, Summary};

use raft_example_database::glue::Simulated;

fn run<L: EventLoop>(plan: Plan) -> Summary {
    plan.run::<L>().unwrap_or_else(|finding| panic!("{}", finding.shrink::<L>()))
}

#[test]
fn the_server_keeps_its_duties() {
    let it = raft_kit::test::<Simulated>(0..30);
    // A server that refuses everything would pass too.
    assert!(![it.writes, it.reads, it.changes, it.snapshots, it.crashes, it.wipes].contains(&0), "{it:?}");
}

/// The plan is short, because redb is slow without optimisation.
#[cfg(feature = "redb")]
#[test]
fn redb_survives_a_failed_sync_and_a_crash() {
    let plan =
        "seed 1, elect, wait 2, fail-sync leader, write leader, wait 1, elect, tear 2, write leader, wait 2";
    let summary = run::<Simulated<redb::Database>>(plan.parse().unwrap());
    assert!(summary.crashes >= 2 && summary.writes > 0, "{summary:?}");
}
