//! Tests the data directory in simulated clusters.
//!
//! The simulator causes crashes, torn writes, slow, stuck and unreadable disks, partitions, membership
//! changes, snapshots and compaction. After each event it checks Raft's guarantees.
//!
//! This is also an example of how to test your own storage: the module [`data_dir`] connects it to the
//! simulator.

mod data_dir;

use raft_core::{ConfState, NodeId};
use raft_sim::coverage::Mark;
use raft_sim::parts::Parts;
use raft_sim::storage_suite::check;
use raft_sim::{Options, Report, run_with};

use data_dir::DataDir;

/// Simulated nodes store their log in a data directory.
#[derive(Clone, Copy)]
struct OnDisk;

impl Parts for OnDisk {
    type Machine = ();
    type Storage = DataDir;

    fn machine(&self, _: NodeId) {}

    fn storage(&self, node: NodeId, conf_state: &ConfState) -> Result<DataDir, String> {
        DataDir::create(node, conf_state).map_err(|error| error.to_string())
    }
}

/// Runs `count` simulations, with consecutive seeds that start at `from`, and returns the sums of their
/// reports.
///
/// `RAFT_HOST_SEEDS` overrides the count:
///
/// ```text
/// RAFT_HOST_SEEDS=1000 cargo test --release -p raft-host --test it simulated
/// ```
fn simulate(from: u64, count: u64, changes: bool) -> Report {
    let more = std::env::var("RAFT_HOST_SEEDS").ok().and_then(|text| text.parse().ok());
    let options = Options { changes: Some(changes), ..Options::default() };
    let mut sum = Report::default();
    for seed in from..from + more.unwrap_or(count) {
        sum.add(&run_with(seed, &options, &OnDisk).unwrap_or_else(|failure| panic!("{failure}")));
    }
    sum
}

#[test]
fn the_data_directory_honours_the_contract() {
    let node = NodeId::new(1).unwrap();
    check(|conf_state| DataDir::create(node, conf_state)).unwrap_or_else(|failure| panic!("{failure}"));
}

#[test]
fn clusters_keep_all_guarantees() {
    let sum = simulate(1, 8, false);
    assert!(sum.crashes > 30 && sum.reads > 80 && sum.committed > 400, "{sum:?}");
}

#[test]
fn clusters_keep_all_guarantees_during_membership_changes() {
    use Mark::{CommitLost, DiskStuck, Fetched, SnapshotRestored, WriteTorn};
    let mut sum = simulate(1_000, 16, true);
    assert!(sum.crashes > 80 && sum.snapshots > 10 && sum.changes > 20, "{sum:?}");
    // Some marks are rare, so more seeds run until each is reached.
    let mut seeds = 2_000..2_100;
    for mark in [CommitLost, DiskStuck, Fetched, SnapshotRestored, WriteTorn] {
        while sum.coverage.missing().any(|missing| missing == mark) {
            let seed = seeds.next().unwrap_or_else(|| panic!("never met: {}", mark.text()));
            sum.add(&simulate(seed, 1, true));
        }
    }
}
