//! Events that explain a node's behaviour to its operator. No decision of the node depends on them.

use alloc::boxed::Box;
use alloc::vec::Vec;

use raft_proto::{Index, NodeId};

use super::Common;
use crate::report::Counters;
use crate::storage::{Inconsistency, Storage};
use crate::trace::{info, warn};

/// The number of election timeouts after which a leader warns that a peer gets no snapshot.
const SNAPSHOT_PATIENCE: u64 = 10;

/// The events so far. Each part is allocated with its first event, because most nodes have few.
#[derive(Clone, Debug, Default)]
pub(crate) struct Diagnostics {
    counters: Option<Box<Counters>>,
    mistakes: Option<Box<Mistakes>>,
}

/// Signs of a mistake in the program that runs the node.
#[derive(Clone, Debug, Default)]
struct Mistakes {
    late_messages: u64,
    unsent_snapshots: Vec<UnsentSnapshot>,
}

/// A snapshot that a peer needs and that the leader couldn't send.
#[derive(Clone, Copy, Debug)]
struct UnsentSnapshot {
    peer: NodeId,
    why: NoSnapshot,
    /// The tick at which the storage was asked.
    asked: u64,
    /// The tick at which it was first asked, or at which the leader last warned.
    since: u64,
}

/// The reason why a leader can't send a snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) enum NoSnapshot {
    /// The storage has none that reaches this index.
    Missing { at_least: Index },
    /// The snapshot of the storage breaks this rule.
    Refused(Inconsistency),
}

impl<S: Storage> Common<S> {
    /// Returns whether the node has a state but no members. A joining node gets both together.
    pub(crate) fn has_lost_members(&self) -> bool {
        !self.log.applied().is_zero() && self.membership.is_empty()
    }

    /// Returns the counters.
    pub(crate) fn counters(&self) -> Counters {
        self.diagnostics.counters.as_deref().copied().unwrap_or_default()
    }

    /// Increments a counter.
    pub(crate) fn count(&mut self, which: impl FnOnce(&mut Counters) -> &mut u64) {
        let counter = which(self.diagnostics.counters.get_or_insert_default());
        *counter = counter.saturating_add(1);
    }

    /// Returns the number of messages that arrived after the election timeout that waited for them.
    pub(crate) fn late_messages(&self) -> u64 {
        self.diagnostics.mistakes.as_ref().map_or(0, |mistakes| mistakes.late_messages)
    }

    /// Notes that a vote or a message of the leader arrived after the election timeout that waited for it.
    #[cold]
    pub(crate) fn on_late_message(&mut self, from: NodeId) {
        info!(self.trace, "message later than an election timeout: does this node's clock tick too fast?",
            "from" => from, "timeout" => self.clock.election_timeout());
        let mistakes = self.diagnostics.mistakes.get_or_insert_default();
        mistakes.late_messages = mistakes.late_messages.saturating_add(1);
    }

    /// Notes whether the leader can send the snapshot that a peer needs. Warns every few election timeouts
    /// while it can't.
    pub(crate) fn on_snapshot_asked(&mut self, peer: NodeId, problem: Option<NoSnapshot>) {
        let asked = self.clock.now();
        let mut since = self.recently_unsent(peer).map_or(asked, |known| known.since);
        if let Some(mistakes) = &mut self.diagnostics.mistakes {
            mistakes.unsent_snapshots.retain(|known| known.peer != peer);
        }
        let Some(why) = problem else { return };
        let patience = u64::from(self.clock.election_ticks()).saturating_mul(SNAPSHOT_PATIENCE);
        if asked.saturating_sub(since) >= patience {
            since = asked;
            match why {
                NoSnapshot::Missing { at_least } => {
                    warn!(self.trace, "a peer still waits for a snapshot: make one when a Ready has snapshot_needed",
                        "peer" => peer, "at_least" => at_least);
                }
                NoSnapshot::Refused(why) => {
                    warn!(self.trace, "a peer still waits for a snapshot: that of the storage can't be sent",
                        "peer" => peer, "why" => why);
                }
            }
        }
        let mistakes = self.diagnostics.mistakes.get_or_insert_default();
        mistakes.unsent_snapshots.push(UnsentSnapshot { peer, why, asked, since });
    }

    /// Returns why the leader can't send the snapshot for which a peer waits. An active peer makes the leader
    /// ask with each heartbeat, so older answers say nothing.
    pub(crate) fn unsent_snapshot(&self, peer: NodeId) -> Option<NoSnapshot> {
        self.recently_unsent(peer).map(|known| known.why)
    }

    /// Returns whether the leader has failed to get a snapshot for a peer within two election timeouts.
    pub(crate) fn has_needed_snapshot_lately(&self, peer: NodeId) -> bool {
        let since = self.clock.one_timeout_ago().saturating_sub(self.clock.election_ticks().into());
        let mut unsent = self.diagnostics.mistakes.iter().flat_map(|it| &it.unsent_snapshots);
        unsent.any(|known| known.peer == peer && known.asked >= since)
    }

    fn recently_unsent(&self, peer: NodeId) -> Option<&UnsentSnapshot> {
        let unsent = &self.diagnostics.mistakes.as_ref()?.unsent_snapshots;
        let recent = |known: &&UnsentSnapshot| known.asked >= self.clock.one_timeout_ago();
        unsent.iter().filter(recent).find(|known| known.peer == peer)
    }
}
