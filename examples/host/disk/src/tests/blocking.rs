//! A counter on [`DiskStorage`], in each kind of loop.

use std::collections::VecDeque;

use raft_core::{Config, RawNode, Ready};
use raft_proto::{Body, Message};

use super::*;

type Node = RawNode<DiskStorage>;

fn start(dir: &TempDir, voters: &[u64]) -> Node {
    DiskStorage::bootstrap(dir, &identity(), ConfState::of_voters(voters.iter().copied().map(id))).unwrap();
    let storage = DiskStorage::open(dir, &identity(), options()).unwrap();
    let config =
        Config { applied: storage.snapshot_index(), max_committed_bytes: 50, ..Config::new(id(1), 1) };
    RawNode::builder(config).start(storage).unwrap()
}

fn persisted(node: &mut Node) -> Option<Ready> {
    let ready = node.has_ready().then(|| node.ready())?;
    node.storage_mut().persist(&ready).unwrap();
    Some(ready)
}

fn work(node: &mut Node) {
    while let Some(ready) = persisted(node) {
        node.advance(ready).unwrap();
    }
}

/// Returns a single voter that has proposed the entries up to index 21.
fn busy(dir: &TempDir) -> Node {
    let mut node = start(dir, &[1]);
    node.campaign().unwrap();
    work(&mut node);
    (0..20).for_each(|_| _ = node.propose("+1".into()).unwrap());
    node
}

#[test]
fn a_loop_that_applies_later_compacts_during_its_backlog() {
    let dir = scratch();
    let (mut node, mut backlog) = (busy(&dir), VecDeque::new());
    for applied in 1..=20 {
        while let Some(ready) = persisted(&mut node) {
            backlog.extend(ready.committed_entries.iter().map(|entry| entry.index));
            if ready.needs_acknowledgement() {
                node.on_persisted(ready.number).unwrap();
            }
        }
        DiskStorage::compact(&mut node, b"state").unwrap();
        assert_eq!(node.storage().snapshot_index(), index(applied));
        node.on_applied(backlog.pop_front().unwrap()).unwrap();
    }
}

#[test]
fn each_page_of_committed_entries_needs_its_advance() {
    let dir = scratch();
    let mut node = busy(&dir);
    while let Some(ready) = persisted(&mut node) {
        let early = DiskStorage::compact(&mut node, b"state");
        let is_refused = matches!(early, Err(DiskError::CompactBeforeAdvance { .. }));
        assert_eq!(is_refused, !ready.committed_entries.is_empty());
        node.advance(ready).unwrap();
    }
    assert_eq!((node.applied_index(), node.storage().snapshot_index()), (index(21), index(1)));
}

#[test]
fn a_timer_may_compact_just_after_the_leaders_snapshot_has_arrived() {
    let dir = scratch();
    let mut node = start(&dir, &[1, 2, 3]);
    for last in [5, 9] {
        let snapshot = Snapshot { metadata: metadata(at(1, last)), data: "new".into() };
        let body = Body::InstallSnapshot(raft_core::InstallSnapshot { snapshot: snapshot.clone() }.into());
        node.step(Message { from: id(2), to: id(1), term: Term::new(1), body }).unwrap();
        DiskStorage::compact(&mut node, b"old").unwrap();
        work(&mut node);
        assert_eq!(node.storage().read_snapshot().unwrap(), Some(snapshot));
    }
}
