//! A protocol rule that Raft lacks: **a snapshot is valid in every later term.**
//!
//! Raft ignores all messages of an earlier term. But the transfer of a large snapshot can outlast its
//! sender's term, and a cluster whose leader changes now and then would never finish one. So the driver
//! passes such a snapshot to the core as if the current leader had sent it in the current term.
//!
//! This is safe because a snapshot holds only committed entries, and the log of every later leader contains
//! them (leader completeness, Raft §5.4). The current leader could therefore have sent the same snapshot, and
//! the acknowledgement that it gets is true of its own log.
//!
//! That argument fails after disks were restored from copies. So a node that detects divergence first
//! compares the snapshot's timeline with that of the current leader, and drops a snapshot of another history.

use raft_disk::internal::Timeline;
use raft_proto::{Body, Index, Message, Snapshot, Term};

use crate::parts::part::{Moment, Part};

/// Returns the snapshot in a message, if it was sent before this term.
pub(crate) fn late_snapshot(message: &Message, term: Term) -> Option<&Snapshot> {
    match &message.body {
        Body::InstallSnapshot(install) if message.term < term => Some(&install.snapshot),
        _ => None,
    }
}

/// A snapshot from a leader that was replaced, until the next leader and its timeline are known.
#[derive(Debug, Default)]
pub(crate) struct LateSnapshot(Option<Box<(Snapshot, Timeline)>>);

impl LateSnapshot {
    /// Keeps a snapshot with its timeline, which may be empty.
    pub(crate) fn keep(&mut self, snapshot: Snapshot, mut timeline: Timeline) {
        timeline.resume_at(snapshot.position());
        self.0 = Some(Box::new((snapshot, timeline)));
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the snapshot that waits, or else the first index at which it contradicts the leader's log.
    pub(crate) fn take(&mut self, leader: &Timeline) -> Option<Result<Snapshot, Index>> {
        let (snapshot, timeline) = *self.0.take()?;
        let last = snapshot.metadata.index;
        Some(timeline.conflict(leader, last, last).map_or(Ok(snapshot), Err))
    }
}

impl Part for LateSnapshot {
    fn needs_ticks(&self, _: &Moment) -> bool {
        self.is_waiting()
    }
}
