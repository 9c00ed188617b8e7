//! How a leader uses the snapshots of its storage: faults B163 and B164 in `fuzz/mutants/BUGS.md`.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;

use raft_core::ConfChangeKind::AddLearner;
use raft_core::{
    Config, Entries, Entry, Inconsistency, Index, InitialState, MemoryStorage, Message, NodeId, RawNode,
    Snapshot, Storage, StorageError, Term, WhyPaused,
};

use crate::cluster::figure_2;
use crate::helpers::*;

/// A storage that returns the snapshot chosen by the test, and records the requests for one.
#[derive(Clone, Debug, Default)]
struct TestStorage {
    log: Rc<RefCell<MemoryStorage>>,
    requests: Rc<Cell<u32>>,
    /// The lowest useful index in the last request.
    at_least: Rc<Cell<Index>>,
    snapshot: Rc<RefCell<Option<Snapshot>>>,
}

impl Storage for TestStorage {
    fn initial_state(&self) -> Result<InitialState, StorageError> {
        self.log.borrow().initial_state()
    }

    fn first_index(&self) -> Result<Index, StorageError> {
        self.log.borrow().first_index()
    }

    fn last_index(&self) -> Result<Index, StorageError> {
        self.log.borrow().last_index()
    }

    fn term(&self, index: Index) -> Result<Term, StorageError> {
        self.log.borrow().term(index)
    }

    fn entries(&self, range: Range<Index>, max: u64) -> Result<Entries, StorageError> {
        self.log.borrow().entries(range, max)
    }

    fn snapshot(&self, at_least: Index, _to: NodeId) -> Result<Snapshot, StorageError> {
        self.requests.set(self.requests.get() + 1);
        self.at_least.set(at_least);
        self.snapshot.borrow().clone().ok_or(StorageError::SnapshotTemporarilyUnavailable)
    }
}

/// Stores every `Ready`, but applies nothing. Returns the messages and the committed entries.
fn drive(node: &mut RawNode<TestStorage>) -> (Vec<Message>, Vec<Entry>) {
    let (mut messages, mut committed) = (Vec::new(), Vec::new());
    while node.has_ready() {
        let mut ready = node.ready();
        node.storage().log.borrow_mut().persist(&ready).unwrap();
        messages.append(&mut ready.messages);
        messages.append(&mut ready.persisted_messages);
        node.on_persisted(ready.number).unwrap();
        committed.extend(std::mem::take(&mut ready.committed_entries));
    }
    (messages, committed)
}

/// Applies committed entries.
fn apply(node: &mut RawNode<TestStorage>, committed: &[Entry]) {
    for change in committed.iter().filter_map(|entry| entry.payload.as_conf_change()) {
        node.apply_conf_change(&change).unwrap();
    }
    if let Some(last) = committed.last() {
        node.on_applied(last.index).unwrap();
    }
}

fn drive_and_apply(node: &mut RawNode<TestStorage>) -> Vec<Message> {
    let (messages, committed) = drive(node);
    apply(node, &committed);
    messages
}

/// Node 1 leads nodes 1, 2 and 3 in term 2. Its log starts after a snapshot at index 10, which node 3 lacks.
fn leader(configure: impl Fn(&mut Config)) -> RawNode<TestStorage> {
    let mut disk = MemoryStorage::default();
    disk.apply_snapshot(snapshot(at(1, 10), conf_state(&[1, 2, 3], &[]))).unwrap();
    disk.set_hard_state(hard_state(1, None, 10));
    let storage = TestStorage { log: Rc::new(RefCell::new(disk)), ..TestStorage::default() };
    let mut config = Config::new(id(1), 0);
    figure_2(&mut config);
    configure(&mut config);
    let mut node = RawNode::builder(config).applied(state_on(&storage, index(10))).start(storage).unwrap();
    node.vouch_for_storage();
    node.campaign().unwrap();
    drive_and_apply(&mut node);
    node.step(message(2, 1, 2, granted())).unwrap();
    drive_and_apply(&mut node);
    node.step(message(2, 1, 2, accepted(11))).unwrap();
    drive_and_apply(&mut node);
    node
}

/// Rejects an append in the name of node 3, which has an empty log. Returns the number of snapshots sent to
/// it.
fn snapshots_for_an_empty_peer(node: &mut RawNode<TestStorage>) -> usize {
    node.step(message(3, 1, 2, rejected(10, at(0, 0)))).unwrap();
    node.step(message(3, 1, 2, heartbeat_reply())).unwrap();
    drive_and_apply(node).iter().filter(|message| is_snapshot(message)).count()
}

#[test]
fn a_useless_snapshot_is_not_sent_and_counts_as_a_failure() {
    let voters = || conf_state(&[1, 2, 3], &[]);
    for (offered, is_useful) in [
        (snapshot(at(1, 9), voters()), false),
        (snapshot(at(1, 10), conf_state(&[1, 2], &[])), false),
        // Node 3 would start with members that the cluster doesn't have.
        (snapshot(at(1, 10), conf_state(&[1, 3], &[])), false),
        (snapshot(at(1, 10), voters()), true),
        (snapshot(at(2, 11), voters()), true),
    ] {
        let mut node = leader(|_| {});
        *node.storage().snapshot.borrow_mut() = Some(offered.clone());
        let before = node.status().counters.storage_failures;
        let sent = snapshots_for_an_empty_peer(&mut node);
        let failures = node.status().counters.storage_failures - before;
        assert_eq!((sent == 1, failures == 0), (is_useful, is_useful), "{:?}", offered.metadata);
    }
}

/// A caller that ignores `snapshot_needed` finds the reason on the leader.
#[test]
fn why_paused_names_a_missing_snapshot() {
    let mut node = leader(|_| {});
    assert_eq!(snapshots_for_an_empty_peer(&mut node), 0);
    let why = node.inspect().why_paused(id(3)).unwrap();
    assert_eq!(why, WhyPaused::SnapshotNeeded { at_least: index(10) });
    assert!(why.to_string().contains("snapshot_needed"), "{why}");
    assert_eq!(node.inspect().why_paused(id(2)), None);
    // A program that stores no members makes snapshots with the first ones.
    *node.storage().snapshot.borrow_mut() = Some(snapshot(at(1, 10), conf_state(&[1, 3], &[])));
    assert_eq!(snapshots_for_an_empty_peer(&mut node), 0);
    let reason = Inconsistency::SnapshotOfOtherMembers;
    assert_eq!(node.inspect().why_paused(id(3)), Some(WhyPaused::SnapshotRefused { reason }));
    *node.storage().snapshot.borrow_mut() = Some(snapshot(at(1, 10), conf_state(&[1, 2, 3], &[])));
    assert_eq!(snapshots_for_an_empty_peer(&mut node), 1);
    assert_eq!(node.inspect().why_paused(id(3)), Some(WhyPaused::SnapshotOnItsWay { pending: index(10) }));
}

#[test]
fn no_snapshot_is_requested_while_a_membership_change_is_being_applied() {
    for batch in [true, false] {
        let mut node = leader(|config| config.batch_messages = batch);
        snapshots_for_an_empty_peer(&mut node);
        assert_eq!(node.storage().at_least.get(), index(10), "the log continues after it");
        propose_change(&mut node, change(&[(AddLearner, 4)]));
        drive_and_apply(&mut node);
        node.step(message(2, 1, 2, accepted(12))).unwrap();
        let (_, committed) = drive(&mut node);
        let entry = committed.iter().find(|entry| entry.index == index(12)).unwrap();
        let before = node.storage().requests.get();
        node.apply_conf_change(&entry.payload.as_conf_change().unwrap()).unwrap();
        assert_eq!(
            node.storage().requests.get(),
            before,
            "the state machine may not have applied the change yet"
        );
        node.on_applied(index(12)).unwrap();
        *node.storage().snapshot.borrow_mut() = Some(snapshot(at(2, 12), conf_state(&[1, 2, 3], &[4])));
        assert_eq!(snapshots_for_an_empty_peer(&mut node), 1, "sent after its next reply");
        assert_eq!(node.storage().at_least.get(), index(12), "an older snapshot doesn't include node 4");
    }
}

/// Storages that were written for other libraries keep their last snapshot, whatever has changed since.
#[test]
fn a_snapshot_from_before_the_last_change_goes_to_the_peers_that_it_contains() {
    let mut node = leader(|_| {});
    *node.storage().snapshot.borrow_mut() = Some(snapshot(at(1, 10), conf_state(&[1, 2, 3], &[])));
    propose_change(&mut node, change(&[(AddLearner, 4)]));
    drive_and_apply(&mut node);
    node.step(message(2, 1, 2, accepted(12))).unwrap();
    drive_and_apply(&mut node);
    assert_eq!(snapshots_for_an_empty_peer(&mut node), 1);

    node.step(message(4, 1, 2, rejected(11, at(0, 0)))).unwrap();
    assert!(!drive_and_apply(&mut node).iter().any(is_snapshot));
    let reason = Inconsistency::SnapshotTooOld;
    assert_eq!(node.inspect().why_paused(id(4)), Some(WhyPaused::SnapshotRefused { reason }));
}
