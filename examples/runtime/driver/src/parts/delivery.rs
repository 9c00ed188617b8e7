//! Follows the entries from the log to the state machine, and limits their backlog.

use std::collections::VecDeque;

use raft_core::{RawNode, Ready, Storage};
use raft_proto::{Body, Entry, Index, LogPosition, NodeId, SnapshotMetadata};

use crate::parts::part::{Moment, Part};

/// The entries between the log and the state machine.
#[derive(Debug, Default)]
pub(crate) struct Delivery {
    /// The committed entries that the applier hasn't got yet. The core's `max_committed_bytes` bounds them,
    /// together with those that it has.
    committed: VecDeque<Entry>,
    /// The last entry that the applier has got.
    handed: LogPosition,
    /// The last entry that the applier has finished.
    applied: Index,
    /// The last entry that is a write of this node's clients.
    last_own: LogPosition,
    /// The index of the last snapshot that this node has received as a learner.
    learned: Index,
    /// The last index and the bytes of each part of the log that isn't applied yet, and the sum of the bytes.
    backlog: VecDeque<(Index, u64)>,
    backlog_bytes: u64,
}

impl Delivery {
    pub(crate) fn new(applied: LogPosition) -> Delivery {
        Delivery { handed: applied, applied: applied.index, ..Delivery::default() }
    }

    pub(crate) fn handed(&self) -> LogPosition {
        self.handed
    }

    pub(crate) fn applied(&self) -> Index {
        self.applied
    }

    pub(crate) fn last_own(&self) -> LogPosition {
        self.last_own
    }

    pub(crate) fn on_own_write(&mut self, position: LogPosition) {
        self.last_own = self.last_own.max(position);
    }

    pub(crate) fn backlog_bytes(&self) -> u64 {
        self.backlog_bytes
    }

    pub(crate) fn committed(&self) -> &VecDeque<Entry> {
        &self.committed
    }

    /// Returns whether the applier has entries that it hasn't finished.
    pub(crate) fn is_applying(&self) -> bool {
        self.applied < self.handed.index
    }

    /// Notes the new entries in the log, and the committed ones.
    pub(crate) fn on_ready(&mut self, ready: &Ready) {
        self.committed.extend(ready.committed_entries.iter().cloned());
        for batch in ready.entries.batches() {
            let (Some(first), Some(last)) = (batch.first(), batch.last()) else { continue };
            while let Some((_, replaced)) = self.backlog.back().filter(|(end, _)| *end >= first.index) {
                self.backlog_bytes -= replaced;
                self.backlog.pop_back();
            }
            let bytes = batch.iter().map(|entry| entry.payload.len()).sum();
            self.backlog.push_back((last.index, bytes));
            self.backlog_bytes += bytes;
        }
    }

    /// Returns the next entry, which then counts as handed to the applier.
    pub(crate) fn pop(&mut self) -> Option<Entry> {
        self.committed.pop_front().inspect(|entry| self.handed = entry.position())
    }

    /// Skips the entries that a received snapshot covers.
    pub(crate) fn skip_to(&mut self, position: LogPosition) {
        self.committed.retain(|entry| entry.index > position.index);
        self.handed = position;
    }

    pub(crate) fn on_applied(&mut self, index: Index) {
        self.applied = index;
        while let Some((_, bytes)) = self.backlog.front().filter(|(end, _)| *end <= index) {
            self.backlog_bytes -= bytes;
            self.backlog.pop_front();
        }
    }

    /// Drops a learner's acknowledgements until its state machine has installed a received snapshot.
    /// Otherwise the leader would make a voter of a node that may fail at that. No commit waits for a
    /// learner, and the leader asks again after each heartbeat.
    pub(crate) fn withhold_acknowledgements(&mut self, ready: &mut Ready, me: NodeId) {
        if let Some(SnapshotMetadata { conf_state, index, .. }) =
            ready.snapshot.as_ref().map(|it| &it.metadata)
        {
            self.learned = if conf_state.learners.contains(&me) { *index } else { Index::ZERO };
        }
        if self.applied < self.learned {
            for messages in [&mut ready.messages, &mut ready.persisted_messages] {
                messages.retain(|message| !matches!(message.body, Body::AppendEntriesReply(_)));
            }
        }
    }

    /// Returns whether further entries would make the backlog of a slow state machine too long.
    pub(crate) fn exceeds_backlog(&self, raft: &RawNode<impl Storage>) -> bool {
        // Twice the leader's own limit, so that a node which keeps up with the leader never gets here.
        self.backlog_bytes > raft.inspect().config().max_uncommitted_bytes.saturating_mul(2)
            && raft.commit_index() > self.applied
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        self.committed.shrink_to_fit();
        self.backlog.shrink_to_fit();
    }
}

impl Part for Delivery {
    fn needs_ticks(&self, at: &Moment) -> bool {
        self.applied != at.last
    }
}
