//! `Pending` returns each client once, with a true outcome.

use proptest::collection::vec;
use proptest::prelude::any;
use raft_core::{
    Config, Index, MemoryStorage, Pending, ProposeError, RawNode, ReadError, ReadMode, WriteFailure,
};

use crate::cluster::{Cluster, disk_with};
use crate::helpers::*;
use crate::node::{persist, single_leader};

/// Returns a follower of node 2.
fn follower() -> RawNode<MemoryStorage> {
    let config = Config::new(id(1), 0);
    let mut node = RawNode::builder(config).start(disk_with(&[1, 2, 3], &[1], 1)).unwrap();
    node.step(message(2, 1, 1, heartbeat(1))).unwrap();
    node
}

/// The log is a list of term increments. Snapshots hide some entries, and writes are added at any time.
#[test]
fn each_write_ends_once_and_agrees_with_the_log() {
    let steps = vec((0..2_u64, any::<bool>(), vec((1..8_u64, 1..14_u64), 0..4)), 1..12);
    for_all(600, &steps, |mut steps| {
        steps.push((8, false, Vec::new()));
        let mut node = follower();
        let (mut pending, mut last, mut was_hidden) = (Pending::<_>::new(), at(1, 0), false);
        let (mut log, mut writes, mut ended) = (Vec::new(), Vec::new(), Vec::new());
        for (increment, is_hidden, new) in steps {
            for write in new.into_iter().map(|(t, i)| at(t, i)) {
                pending.add_write(&mut node, write, writes.len());
                writes.push(write);
            }
            last = at(last.term.get() + increment, last.index.get() + 1);
            log.push(last);
            if !is_hidden && was_hidden {
                pending.on_snapshot(last);
            } else if !is_hidden {
                let own = pending.on_entry(last);
                assert_eq!(own, writes.iter().position(|write| *write == last));
                ended.extend(own);
            }
            was_hidden = is_hidden;
        }
        while let Some((number, failure)) = pending.next_failed_write() {
            assert!(!(failure.can_retry() && log.contains(&writes[number])), "{failure}");
            ended.push(number);
        }
        ended.sort_unstable();
        assert!(ended.into_iter().eq(0..writes.len()) && pending.is_empty());
        Ok(())
    });
}

#[test]
fn an_election_in_an_idle_cluster_decides_writes_beyond_the_end_of_the_log() {
    let (mut cluster, mut pending) = (Cluster::new(3), Pending::<u64>::new());
    cluster.elect(1);
    cluster.isolate(1);
    (0..5).for_each(|client| pending.propose(cluster.node_mut(1), "x".into(), client));
    cluster.elect_among_others(1);
    cluster.heal();
    cluster.rounds(3);
    assert_eq!(cluster.last(1), 2);
    assert!(cluster.slot(1).applied.iter().all(|entry| pending.on_entry(entry.position()).is_none()));
    for client in 0..5 {
        let failure = WriteFailure::Superseded { index: index(client + 2), by: at(cluster.term(1), 2) };
        assert_eq!(pending.next_failed_write(), Some((client, failure)));
    }
}

#[test]
fn a_snapshot_hides_only_the_writes_that_it_covers() {
    let (mut node, mut pending) = (follower(), Pending::<&str>::new());
    pending.add_write(&mut node, at(1, 6), "later");
    pending.add_write(&mut node, at(1, 5), "hidden");
    node.step(message(2, 1, 1, install(snapshot(at(1, 5), conf_state(&[1, 2, 3], &[]))))).unwrap();
    pending.on_ready(&node.ready());
    assert_eq!(pending.next_failed_write(), Some(("hidden", WriteFailure::Unknown { index: index(5) })));
    assert_eq!(pending.on_entry(at(1, 6)), Some("later"));
}

#[test]
fn refused_and_dropped_requests_return_their_clients() {
    let (mut node, mut pending) = (follower(), Pending::new());
    pending.propose(&mut node, "x".into(), 1);
    pending.read(&mut node, ReadMode::Lease, 3);
    pending.read(&mut node, ReadMode::Quorum, 4);
    assert!(node.inspect().why_read_waits(&pending.oldest_unconfirmed().unwrap()).is_some());
    node.forget_leader().unwrap();
    pending.on_ready(&node.ready());
    let refused = WriteFailure::Refused(ProposeError::NotLeader { leader: id(2) });
    assert_eq!(pending.next_failed_write(), Some((1, refused)));
    assert_eq!(pending.next_read(Index::ZERO), Some((3, Err(ReadError::LeasesAreOff))));
    assert_eq!(pending.next_read(Index::ZERO), Some((4, Err(ReadError::LeaderChanged))));
    assert!(pending.is_empty());
}

#[test]
fn a_read_waits_for_its_own_confirmation_and_then_for_its_index() {
    let (mut node, mut pending) = (single_leader(), Pending::<()>::new());
    node.read_index(1_u64.to_be_bytes().to_vec().into(), ReadMode::Quorum).unwrap();
    assert_eq!(node.inspect().confirmed_reads(), 1);
    let foreign = persist(&mut node);
    assert_eq!(node.inspect().confirmed_reads(), 0);
    pending.read(&mut node, ReadMode::Quorum, ());
    pending.on_ready(&foreign);
    assert_eq!((foreign.read_states.len(), pending.next_read(index(1))), (1, None));
    pending.on_ready(&persist(&mut node));
    assert_eq!((pending.awaited_index(), pending.next_read(Index::ZERO)), (Some(index(1)), None));
    assert_eq!(pending.next_read(index(1)), Some(((), Ok(()))));
}

#[test]
fn abandoned_requests_are_removed_at_every_stage() {
    let (mut node, mut pending) = (single_leader(), Pending::new());
    for waits in [false, true] {
        pending.read(&mut node, ReadMode::Quorum, waits);
        pending.read(&mut node, ReadMode::Lease, waits);
        pending.propose(&mut node, "x".into(), waits);
        pending.propose(&mut follower(), "x".into(), waits);
    }
    pending.on_ready(&persist(&mut node));
    pending.read(&mut node, ReadMode::Quorum, false);
    pending.retain_writes(|waits| *waits);
    pending.retain_reads(|waits| *waits);
    assert!(pending.writes().eq(&[true; 2]) && pending.reads().eq(&[true; 2]));
}
