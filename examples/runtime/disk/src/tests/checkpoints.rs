//! Compaction for a durable state. `fuzz/mistakes` crosses it with crashes, and `fuzz/upgrade` with a
//! rollback.

use std::io::Write;

use raft_core::{ConfChangeV2, Config, MemoryStorage, RawNode, StartError, Storage};
use raft_proto::{Message, SnapshotMetadata};

use super::*;

type Node = RawNode<DiskStorage>;

fn start(dir: &TempDir, state: SnapshotMetadata) -> Result<Node, StartError> {
    let storage = DiskStorage::open(dir, &identity(), Options { keep_entries: 5, ..options() }).unwrap();
    RawNode::builder(Config::new(id(1), 1)).applied(state).start(storage)
}

/// Returns the messages to send, and whether a snapshot is needed.
fn work(node: &mut Node) -> (Vec<Message>, bool) {
    let (mut messages, mut needs_snapshot) = (Vec::new(), false);
    while node.has_ready() {
        let ready = node.ready();
        node.storage_mut().persist(&ready).unwrap();
        for change in ready.committed_entries.iter().filter_map(|entry| entry.payload.as_conf_change()) {
            node.apply_conf_change(&change).unwrap();
        }
        node.advance(&ready).unwrap();
        needs_snapshot |= ready.snapshot_needed.is_some();
        messages.extend(ready.messages.into_iter().chain(ready.persisted_messages));
    }
    (messages, needs_snapshot)
}

fn state_at(applied: u64) -> SnapshotMetadata {
    SnapshotMetadata::of_state(index(applied), ConfState::of_voters([id(1)]))
}

/// Returns a single voter that has applied 30 entries, and has a checkpoint at index 20.
fn checkpointed(dir: &TempDir) -> Node {
    DiskStorage::bootstrap(dir, &identity(), ConfState::of_voters([id(1)])).unwrap();
    let mut node = start(dir, SnapshotMetadata::default()).unwrap();
    node.campaign().unwrap();
    work(&mut node);
    node.propose_batch((1..30).map(|_| "+1".into())).unwrap();
    work(&mut node);
    assert!(DiskStorage::checkpoint(&mut node, state_at(20)).unwrap());
    node
}

#[test]
fn a_checkpoint_compacts_the_log_and_is_never_read_as_a_state() {
    let dir = scratch();
    let mut node = checkpointed(&dir);
    for declined in [0, 19, 20, 31] {
        assert!(!DiskStorage::checkpoint(&mut node, state_at(declined)).unwrap());
    }
    let storage = node.storage_mut();
    assert_eq!((storage.first_index().unwrap(), storage.snapshot_index()), (index(16), index(20)));
    assert!(matches!(storage.read_snapshot(), Err(DiskError::OnlyCheckpoint { .. })));
    assert!(matches!(storage.open_snapshot(index(20)), Err(DiskError::OnlyCheckpoint { .. })));
    for is_streaming in [false, true] {
        storage.set_streaming(is_streaming);
        assert!(!storage.snapshot(index(1), id(2)).unwrap_err().is_fatal());
    }
}

#[test]
fn a_state_restarts_wherever_the_log_continues_it() {
    let dir = scratch();
    drop(checkpointed(&dir));
    for applied in [15, 20, 29] {
        let mut node = start(&dir, state_at(applied)).unwrap();
        assert_eq!(node.ready().committed_entries[0].index, index(applied + 1));
    }
    for state in [state_at(14), SnapshotMetadata::default()] {
        let error = start(&dir, state).unwrap_err().to_string();
        assert!(error.contains("as after a lost disk"), "{error}");
    }
}

/// The leader tries a checkpoint after each tick, before the learner's replies arrive.
#[test]
fn checkpoints_overtake_no_snapshot_that_takes_several_election_timeouts() {
    let dir = scratch();
    let mut node = checkpointed(&dir);
    let mut learner = RawNode::builder(Config::new(id(2), 2)).start(MemoryStorage::joining()).unwrap();
    _ = node.propose_conf_change(ConfChangeV2::add_learner(id(2))).unwrap();
    let (mut replies, mut saving, mut saved, mut received) = (Vec::new(), None, 0, Vec::new());
    for tick in 0..100 {
        node.tick();
        node.propose("+1".into()).unwrap();
        let (mut messages, _) = work(&mut node);
        let state = node.inspect().applied().unwrap();
        DiskStorage::checkpoint(&mut node, state).unwrap();

        replies.drain(..).for_each(|reply| node.step(reply).unwrap());
        let (more, needs_snapshot) = work(&mut node);
        messages.extend(more);
        if needs_snapshot && saving.is_none() {
            saving = DiskStorage::begin_snapshot(&node).unwrap().map(|writer| (tick + 35, writer));
        }
        if let Some((_, mut writer)) = saving.take_if(|(end, _)| *end == tick) {
            writer.write_all(b"state").unwrap();
            assert!(DiskStorage::finish_snapshot(&mut node, &writer.finish().unwrap()).unwrap());
            saved += 1;
        }

        messages.into_iter().for_each(|message| learner.step(message).unwrap());
        let ready = learner.ready();
        learner.storage_mut().persist(&ready).unwrap();
        learner.advance(&ready).unwrap();
        received.extend(ready.snapshot.map(|snapshot| snapshot.data));
        replies.extend(ready.messages.into_iter().chain(ready.persisted_messages));
    }
    assert_eq!((saved, received), (1, vec!["state".into()]));
    assert!(
        matches!(node.storage().read_snapshot(), Err(DiskError::OnlyCheckpoint { .. })),
        "the copy is gone"
    );
}
