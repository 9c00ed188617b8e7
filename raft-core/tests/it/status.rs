//! The status of a node.

use raft_core::Storage;

use crate::cluster::{Cluster, Disk, asynchronous, figure_2};
use crate::helpers::*;

#[test]
fn the_basic_status_does_not_allocate() {
    let mut cluster = Cluster::of(&[1, 2, 3], &[4], figure_2);
    cluster.elect(1);
    cluster.propose(1, "x").unwrap();
    for n in [1, 2] {
        let node = cluster.node(n);
        let mut basic = None;
        let used = allocation_counter::measure(|| basic = Some(node.inspect().basic_status()));
        assert_eq!(used.count_total, 0, "node {n}");
        let status = node.status();
        assert_eq!(basic, Some(status.basic));
        assert_eq!(
            (status.conf_state, status.progress),
            (node.inspect().conf_state(), node.inspect().progress())
        );
    }
    assert_eq!(cluster.node(1).inspect().progress().len(), 4);
    assert!(cluster.node(2).inspect().progress().is_empty());
    assert_eq!(cluster.node(1).inspect().peer(id(4)), Some(cluster.peer(1, 4)));
}

/// Entries stay in memory until they are durable. Uncommitted entries stay longer if the limit allows it.
#[test]
fn entries_are_in_memory_until_they_are_durable_and_delivered() {
    for (limit, are_kept) in [(1_000, true), (10, false)] {
        let mut cluster = Cluster::elected(2, |config| {
            asynchronous(config);
            config.max_inflight_bytes = limit;
        });
        let in_memory = |cluster: &Cluster| cluster.node(1).inspect().basic_status().log_bytes_in_memory;
        assert_eq!(in_memory(&cluster), 0);
        cluster.set_disk(1, Disk::Held);
        cluster.propose_all(1, &["first", "second", "third"]);
        let (appended, to_follower) = (in_memory(&cluster), cluster.take_all());
        cluster.persist_all(1);
        let stored = cluster.disk(1).entries(index(2)..index(5), u64::MAX).unwrap();
        assert_eq!((stored.len(), stored.encoded_len()), (3, appended));
        assert_eq!(in_memory(&cluster), if are_kept { appended } else { 0 }, "durable, not committed");
        to_follower.into_iter().for_each(|message| cluster.deliver(message));
        cluster.settle();
        assert_eq!((cluster.applied(1).len(), in_memory(&cluster)), (3, 0));
    }
}
