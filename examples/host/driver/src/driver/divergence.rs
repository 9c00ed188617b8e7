//! Finds a follower that has committed entries which its leader lacks.
//!
//! That happens only if disks were restored from copies. A term may then be used twice, so once the leader's
//! log is as long as the follower's, terms and indexes no longer show a difference. The leader therefore
//! ignores such a follower from the first sign on, and makes the follower's core find the conflict, too.

use std::collections::BTreeMap;

use raft_core::StepError;
use raft_proto::{AppendEntries, AppendEntriesReply, Body, Index, LogPosition, Message, NodeId, Term};

use super::Fatal;

/// The signs of diverged data that a node has seen.
#[derive(Debug, Default)]
pub(super) struct Divergence {
    /// The followers under suspicion, with the highest index that each has acknowledged.
    suspects: BTreeMap<NodeId, Index>,
    /// The challenges that aren't sent yet.
    challenges: Vec<Message>,
    /// The index at which this node's own data conflicts with its leader's.
    conflict: Option<Index>,
}

impl Divergence {
    /// Notes why the core has refused a message.
    pub(super) fn on_refusal(&mut self, from: NodeId, error: &StepError) {
        if let StepError::AckBeyondLog { acked, .. } = error {
            self.suspects.insert(from, *acked);
        } else if let StepError::ConflictsWithCommitted { index } = error {
            self.conflict = Some(*index);
        }
    }

    /// Returns the messages to send, if there are any.
    ///
    /// # Errors
    /// Returns [`Fatal::Diverged`] if this node must stop.
    pub(super) fn work(&mut self) -> Result<Option<Vec<Message>>, Fatal> {
        match self.conflict {
            Some(index) => Err(Fatal::Diverged { index }),
            None => Ok((!self.challenges.is_empty()).then(|| std::mem::take(&mut self.challenges))),
        }
    }

    /// Returns whether this leader of `term` must ignore a message, because it is from a suspect. Then
    /// replies with an append that continues an entry of no term. That is a conflict for a node whose commit
    /// index is there. A node that has started again with an empty disk rejects it, which ends the suspicion.
    pub(super) fn challenges(&mut self, message: &Message, term: Term) -> bool {
        let suspect = self.suspects.get_mut(&message.from).filter(|_| message.term <= term);
        let Some(acknowledged) = suspect else { return false };
        if let Body::AppendEntriesReply(reply) = message.body {
            match reply {
                AppendEntriesReply::Rejected { rejected, .. } if rejected == *acknowledged => {
                    self.suspects.remove(&message.from);
                    return false;
                }
                AppendEntriesReply::Accepted { index }
                | AppendEntriesReply::AcceptedProvisionally { index } => {
                    *acknowledged = index.max(*acknowledged);
                }
                AppendEntriesReply::Rejected { .. } | AppendEntriesReply::SnapshotWanted { .. } => {}
            }
        }
        let append =
            AppendEntries { prev: LogPosition::new(Term::ZERO, *acknowledged), ..AppendEntries::default() };
        self.challenges.push(Message {
            from: message.to,
            to: message.from,
            term,
            body: Body::AppendEntries(append),
        });
        true
    }
}
