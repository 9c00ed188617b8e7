//! Disks and clusters from which the tests of several modules start.

use raft_core::{ConfChangeKind, Config, Entry, MemoryStorage, Payload};

use crate::cluster::{Cluster, disk_with, figure_2};
use crate::helpers::*;

/// The empty disk of a voter of a new cluster.
pub fn founder(voters: &[u64]) -> MemoryStorage {
    MemoryStorage::new_cluster(ids(voters))
}

/// A disk whose log ends with this membership change at index 2, in term 1.
pub fn disk_with_change(voters: &[u64], step: (ConfChangeKind, u64), commit: u64) -> MemoryStorage {
    let mut disk = disk_with(voters, &[1], commit);
    let payload = Payload::ConfChangeV2(change(&[step]).into());
    disk.append(&[Entry { payload, ..entry(1, 2) }].into()).unwrap();
    disk
}

/// Node 1 of three, which follows node 2 in term `now`. Its log has entries with these terms, the first
/// `commit` of which are committed.
pub fn follower(terms: &[u64], commit: u64, now: u64) -> Cluster {
    let mut disk = disk_with(&[1, 2, 3], terms, commit);
    disk.set_hard_state(hard_state(now, None, commit));
    let mut cluster = Cluster::from_disks([(1, disk)], figure_2);
    cluster.step(message(2, 1, now, heartbeat(0))).unwrap();
    cluster.take_all();
    cluster
}

/// Node 1 leads these voters. The spares aren't members.
pub fn elected_with(voters: &[u64], spares: &[u64], configure: impl Fn(&mut Config)) -> Cluster {
    let mut cluster = Cluster::with_spares(voters, spares, configure);
    cluster.elect(1);
    cluster
}

/// Node 1 leads, and has a snapshot from which an empty node learns the members.
pub fn led(voters: &[u64], learners: &[u64], configure: impl Fn(&mut Config)) -> Cluster {
    let mut cluster = Cluster::of(voters, learners, |config| {
        figure_2(config);
        configure(config);
    });
    cluster.elect(1);
    cluster.rounds(1);
    cluster.compact(1);
    cluster
}

/// Lets a leader send heartbeats for a while. All other clocks stand still.
pub fn lead(cluster: &mut Cluster, leader: u64) {
    for _ in 0..4 {
        cluster.tick(leader);
        cluster.settle();
    }
}

/// Lets node 1 add the empty nodes 4 and 5 as learners, and promote each when it has caught up.
pub fn grow_to_five(cluster: &mut Cluster) {
    for n in [4, 5] {
        cluster.change_and_settle(1, change(&[(ConfChangeKind::AddLearner, n)]));
        cluster.compact(1);
        cluster.rounds(5);
        cluster.change_and_settle(1, change(&[(ConfChangeKind::AddVoter, n)]));
    }
}
