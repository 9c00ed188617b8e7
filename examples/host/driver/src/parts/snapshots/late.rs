//! A protocol rule that Raft lacks: **a snapshot is valid in every later term.**
//!
//! Raft ignores all messages of an earlier term. But the transfer of a large snapshot can outlast its
//! sender's term, and a cluster whose leader changes now and then would never finish one. So the driver
//! passes such a snapshot to the core as if the current leader had sent it in the current term.
//!
//! This is safe because a snapshot holds only committed entries, and the log of every later leader contains
//! them (leader completeness, Raft §5.4). The current leader could therefore have sent the same snapshot, and
//! the acknowledgement that it gets is true of its own log.

use raft_proto::{Body, Message, NodeId, Term};

use crate::parts::part::{Moment, Part};

/// A snapshot from a leader that was replaced, until the next leader is known.
#[derive(Debug, Default)]
pub(crate) struct LateSnapshot(Option<Box<Message>>);

impl LateSnapshot {
    /// Returns the message to pass to the core of a node with this term and leader. A leader drops a late
    /// snapshot, because it has those entries.
    pub(crate) fn adopt(&mut self, message: Message, term: Term, leader: Option<NodeId>) -> Option<Message> {
        if !matches!(message.body, Body::InstallSnapshot(_)) || message.term >= term {
            return Some(message);
        }
        let Some(from) = leader else {
            self.0 = Some(Box::new(message));
            return None;
        };
        (from != message.to).then_some(Message { from, term, ..message })
    }

    /// Returns the snapshot that waits for a leader.
    pub(crate) fn take(&mut self) -> Option<Message> {
        self.0.take().map(|message| *message)
    }
}

impl Part for LateSnapshot {
    fn needs_ticks(&self, _: &Moment) -> bool {
        self.0.is_some()
    }
}
