//! A counter on [`DiskStorage`], in each kind of loop.

use std::collections::VecDeque;
use std::io::{Read, Write};

use raft_core::{Config, RawNode, Ready, Storage};
use raft_proto::{Body, Message};

use super::*;
use crate::Outgoing;
use crate::snapshot::SnapshotWriter;

type Node = RawNode<DiskStorage>;

fn start(dir: &TempDir, voters: &[u64]) -> Node {
    DiskStorage::bootstrap(dir, &identity(), ConfState::of_voters(voters.iter().copied().map(id))).unwrap();
    let storage = DiskStorage::open(dir, &identity(), options()).unwrap();
    let config = Config { max_committed_bytes: 50, ..Config::new(id(1), 1) };
    RawNode::builder(config).applied(storage.snapshot_metadata()).start(storage).unwrap()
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

/// Writes a state, and returns the snapshot for `finish_snapshot`.
fn written(mut writer: SnapshotWriter, state: &[u8]) -> Snapshot {
    writer.write_all(state).unwrap();
    writer.finish().unwrap()
}

/// Runs both halves at once. Returns whether the snapshot is the latest one now.
fn save(node: &mut Node, state: &[u8]) -> Result<bool, DiskError> {
    let Some(writer) = DiskStorage::begin_snapshot(node)? else { return Ok(false) };
    DiskStorage::finish_snapshot(node, &written(writer, state))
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
        save(&mut node, b"state").unwrap();
        assert_eq!(node.storage().snapshot_index(), index(applied));
        node.on_applied(backlog.pop_front().unwrap()).unwrap();
    }
}

#[test]
fn each_page_of_committed_entries_needs_its_advance() {
    let dir = scratch();
    let mut node = busy(&dir);
    while let Some(ready) = persisted(&mut node) {
        let early = save(&mut node, b"state");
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
        save(&mut node, b"old").unwrap();
        work(&mut node);
        assert_eq!(node.storage().read_snapshot().unwrap(), Some(snapshot));
    }
}

fn install(snapshot: Snapshot) -> Message {
    let body = Body::InstallSnapshot(raft_core::InstallSnapshot { snapshot }.into());
    Message { from: id(2), to: id(1), term: Term::new(1), body }
}

fn reopen(node: Node, dir: &TempDir) -> DiskStorage {
    drop(node);
    DiskStorage::open(dir, &identity(), options()).unwrap()
}

#[test]
fn a_snapshot_keeps_the_index_at_which_it_began_while_the_node_applies_more() {
    let dir = scratch();
    let mut node = busy(&dir);
    let writer = DiskStorage::begin_snapshot(&node).unwrap().unwrap();
    work(&mut node);
    let snapshot = std::thread::spawn(|| written(writer, b"one")).join().unwrap();
    assert!(DiskStorage::finish_snapshot(&mut node, &snapshot).unwrap());
    assert_eq!(node.applied_index(), index(21));

    let storage = reopen(node, &dir);
    let stored = storage.read_snapshot().unwrap().unwrap();
    assert_eq!((stored.metadata.index, &stored.data[..]), (index(1), &b"one"[..]));
    assert_eq!(storage.last_index().unwrap(), index(21));
}

#[test]
fn a_snapshot_counts_only_once_it_is_finished_and_unless_a_later_one_is() {
    let dir = scratch();
    let mut node = busy(&dir);
    let early = DiskStorage::begin_snapshot(&node).unwrap().unwrap();
    work(&mut node);
    assert!(save(&mut node, b"late").unwrap());
    assert!(!DiskStorage::finish_snapshot(&mut node, &written(early, b"early")).unwrap());

    node.propose("+1".into()).unwrap();
    work(&mut node);
    written(DiskStorage::begin_snapshot(&node).unwrap().unwrap(), b"unfinished");
    let stored = reopen(node, &dir).read_snapshot().unwrap().unwrap();
    assert_eq!((stored.metadata.index, &stored.data[..]), (index(21), &b"late"[..]));
}

#[test]
fn no_snapshot_begins_between_a_membership_change_and_its_acknowledgement() {
    let dir = scratch();
    let mut node = busy(&dir);
    work(&mut node);
    node.on_applied(index(21)).unwrap();
    let change = raft_proto::ConfChangeV2::add_learner(id(2));
    let _ = node.propose_conf_change(change.clone()).unwrap();
    while let Some(ready) = persisted(&mut node) {
        node.on_persisted(ready.number).unwrap();
    }
    node.apply_conf_change(&change).unwrap();
    assert!(!save(&mut node, b"state").unwrap());
    node.on_applied(index(22)).unwrap();
    assert!(save(&mut node, b"state").unwrap());
    assert_eq!(node.storage().read_snapshot().unwrap().unwrap().metadata.conf_state.learners, [id(2)]);
}

/// Returns the message of a streamed snapshot at index 21, and the bytes of its stream.
fn streamed(state: &[u8]) -> (Message, Vec<u8>) {
    let dir = scratch();
    let mut sender = busy(&dir);
    work(&mut sender);
    save(&mut sender, state).unwrap();
    sender.storage_mut().set_streaming(true);
    let message = install(Storage::snapshot(sender.storage(), index(1), id(1)).unwrap());
    let Outgoing::Stream(mut stream) = sender.storage().outgoing(message.clone()) else {
        panic!("no stream")
    };
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).unwrap();
    (message, bytes)
}

#[test]
fn a_stream_carries_the_state_and_nothing_after_it_is_read() {
    let (dir, state) = (scratch(), Vec::from_iter((0..200_000_u32).map(|at| at as u8)));
    let (mut node, (message, mut bytes)) = (start(&dir, &[1, 2, 3]), streamed(&state));
    bytes.extend(b"next");
    let mut rest = &bytes[..];
    assert_eq!(node.storage().inbox().receive(&mut rest).unwrap(), message);
    assert_eq!(rest, b"next");

    node.step(message).unwrap();
    let ready = persisted(&mut node).unwrap();
    let mut restored = Vec::new();
    node.storage().open_snapshot(index(21)).unwrap().unwrap().read_to_end(&mut restored).unwrap();
    assert!(restored == state);
    node.advance(ready).unwrap();
    node.storage_mut().persist(&Ready::default()).unwrap();
    assert!(matches!(node.storage().open_snapshot(index(20)), Err(DiskError::NotLatestSnapshot { .. })));
}

#[test]
fn a_stream_that_is_cut_or_damaged_anywhere_is_refused() {
    let dir = scratch();
    let (inbox, (message, bytes)) = (start(&dir, &[1, 2, 3]).storage().inbox(), streamed(b"state"));
    for at in 0..bytes.len() {
        assert!(inbox.receive(&bytes[..at]).is_err(), "cut at {at}");
        let mut damaged = bytes.clone();
        damaged[at] ^= 4;
        assert!(inbox.receive(&damaged[..]).is_err(), "flipped at {at}");
    }
    assert_eq!(inbox.receive(&bytes[..]).unwrap(), message);
}

#[test]
fn a_loop_that_omits_a_step_of_streaming_is_stopped() {
    let (message, bytes) = streamed(b"state");
    let dir = scratch();
    let mut node = start(&dir, &[1, 2, 3]);
    node.step(message.clone()).unwrap();
    let ready = node.ready();
    assert!(matches!(node.storage_mut().persist(&ready), Err(DiskError::SnapshotWithoutFile { .. })));

    node.storage().inbox().receive(&bytes[..]).unwrap();
    node.storage_mut().persist(&ready).unwrap();
    let next = node.storage_mut().persist(&Ready::default());
    assert!(matches!(next, Err(DiskError::SnapshotNotOpened { .. })));
}
