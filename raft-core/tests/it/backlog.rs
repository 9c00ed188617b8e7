//! No call reads or sends more because the log has a long backlog.

use std::cell::Cell;
use std::ops::Range;

use raft_core::{
    Body, ConfChangeV2, Config, Entries, Index, InitialState, NodeId, RawNode, ReadMode, RoleKind, Snapshot,
    SnapshotStatus, Storage, StorageError, Term,
};

use crate::helpers::*;

/// The windows of three followers, in the test below.
const MAX_BYTES: u64 = 3 * 4 * 500;

/// Makes up committed entries of term 2 after one of term 1, and counts the entries and terms that are read.
struct Backlog {
    length: u64,
    reads: Cell<u64>,
}

impl Storage for Backlog {
    fn initial_state(&self) -> Result<InitialState, StorageError> {
        let hard_state = hard_state(2, None, self.length);
        Ok(InitialState { hard_state, conf_state: conf_state(&[1, 2, 3, 4], &[]), state_index: Index::ZERO })
    }

    fn first_index(&self) -> Result<Index, StorageError> {
        Ok(index(1))
    }

    fn last_index(&self) -> Result<Index, StorageError> {
        Ok(index(self.length))
    }

    fn term(&self, at: Index) -> Result<Term, StorageError> {
        self.reads.set(self.reads.get() + 1);
        Ok(term(at.get().min(2)))
    }

    fn entries(&self, range: Range<Index>, max_bytes: u64) -> Result<Entries, StorageError> {
        // No entry is longer than 50 bytes.
        let range = range.start.get()..range.end.get().min(range.start.get() + (max_bytes / 50).max(1));
        self.reads.set(self.reads.get() + range.end - range.start);
        let model = entry(1, 1);
        Ok(range
            .map(|at| raft_core::Entry { term: term(at.min(2)), index: index(at), ..model.clone() })
            .collect())
    }

    fn snapshot(&self, _: Index, _: NodeId) -> Result<Snapshot, StorageError> {
        Err(StorageError::SnapshotTemporarilyUnavailable)
    }
}

/// Makes a call, asks all questions of a monitor, and takes the `Ready`. Returns the entries and terms that
/// were read, and checks the bytes that were sent. Nothing is ever written or applied.
fn cost(node: &mut RawNode<Backlog>, call: impl FnOnce(&mut RawNode<Backlog>)) -> u64 {
    call(node);
    let (before, inspect) = (node.storage().reads.get(), node.inspect());
    let last = inspect.last_index();
    let _ = (node.status(), inspect.why_not_leader(), inspect.why_not_committed(last));
    let _ = (inspect.why_paused(id(2)), inspect.why_read_waits(b"r"), inspect.compaction_index(last, 0));
    assert_eq!(node.storage().reads.get(), before, "monitoring reads nothing");
    let sent = node.ready().messages.into_iter().map(|message| match message.body {
        Body::AppendEntries(append) => append.entries.iter().map(raft_core::Entry::encoded_len).sum(),
        _ => 0,
    });
    assert!(sent.sum::<u64>() <= MAX_BYTES);
    node.storage().reads.take()
}

#[test]
fn only_the_first_campaign_after_a_start_reads_the_backlog() {
    const LIMIT: u64 = 300;
    for length in [1_000, 1_000_000] {
        let config = Config { max_message_bytes: 500, max_inflight_messages: 4, ..Config::new(id(1), 1) };
        let builder = RawNode::builder(Config { max_committed_bytes: 500, ..config }).vouch_for_storage(true);
        let node = &mut builder.start(Backlog { length, reads: Cell::new(0) }).unwrap();
        assert!(cost(node, |_| {}) < LIMIT);
        assert!(cost(node, |node| node.campaign().unwrap()) < length + LIMIT);
        assert!(cost(node, |node| node.campaign().unwrap()) < LIMIT);
        let replies =
            [pre_granted(), granted(), rejected(length, at(1, length)), accepted(2), heartbeat_reply()];
        for (from, body) in replies.iter().flat_map(|body| [2, 3, 4].map(|from| (from, body.clone()))) {
            let message = message(from, 1, 3, body);
            assert!(cost(node, |node| node.step(message.clone()).unwrap()) < LIMIT, "{message}");
        }
        assert_eq!(node.role(), RoleKind::Leader);
        let calls: [fn(&mut RawNode<Backlog>); 19] = [
            |node| _ = node.propose("x".into()).unwrap(),
            |node| _ = node.propose_conf_change(ConfChangeV2::add_learner(id(5))).unwrap(),
            |node| node.read_index("r".into(), ReadMode::Quorum).unwrap(),
            |node| _ = node.propose_batch(["x".into(), "y".into()]).unwrap(),
            |node| node.report_snapshot(id(2), SnapshotStatus::Failed),
            |node| assert!(node.set_max_inflight(id(3), 6)),
            |node| node.set_commit_groups(None),
            |node| _ = node.transfer_leader_to_best(),
            |node| _ = (node.has_ready(), node.ticks_until_due()),
            |node| _ = node.apply_conf_change(&ConfChangeV2::add_learner(id(5))).unwrap_err(),
            |node| node.on_persisted(1).unwrap(),
            RawNode::vouch_for_storage,
            RawNode::shrink_to_fit,
            |node| node.report_unreachable(id(2)),
            |node| _ = node.transfer_leader(id(2)),
            |node| node.reconfigure(|config| config.max_inflight_messages = 5).unwrap(),
            |node| node.on_applied(index(1)).unwrap(),
            RawNode::on_entries_fetched,
            RawNode::ping,
        ];
        for (at, call) in calls.into_iter().enumerate() {
            assert!(cost(node, call) < LIMIT, "call {at}");
        }
        for tick in 0..60 {
            (2..=3).for_each(|from| node.step(message(from, 1, 3, heartbeat_reply())).unwrap());
            assert!(cost(node, RawNode::tick) < LIMIT, "tick {tick}");
        }
        let requests = [
            heartbeat(1),
            append(at(1, length), Entries::default(), 1),
            append(at(2, length), entries(length + 1, &[4]), length),
            pre_vote(at(1, 1)),
            request_vote(at(1, 1)),
        ];
        for message in requests.map(|body| message(2, 1, 4, body)) {
            assert!(cost(node, |node| _ = node.step(message.clone())) < LIMIT, "{message}");
        }
        let calls: [fn(&mut RawNode<Backlog>); 6] = [
            |node| node.read_index("r".into(), ReadMode::Quorum).unwrap(),
            |node| node.request_snapshot().unwrap(),
            |node| node.request_covering_snapshot().unwrap(),
            RawNode::cancel_snapshot_request,
            |node| node.forget_leader().unwrap(),
            |node| {
                let last = node.inspect().last_position();
                node.interop().report_committed(last);
            },
        ];
        for (at, call) in calls.into_iter().enumerate() {
            assert!(cost(node, call) < LIMIT, "call {at} on a follower");
        }
    }
}
