//! Ends the term of a leader whose heartbeats arrive, but not its entries, as with a wrong MTU.
//!
//! Such a leader can't transfer leadership, because no follower has its log. The core gives way after up to
//! five election timeouts, most of which it needs to rule out slow disks. With a leader policy, the reports
//! rule them out at once. So the leader counts only new acknowledgements as contact, and steps down at its
//! quorum check unless one arrives. Ignoring messages is always safe.

use std::ops::Range;

use raft_core::{PeerState, RoleKind, Storage};
use raft_proto::{AppendEntriesReply, Body, Message};

use super::Driver;
use crate::machine::Machine;
use crate::protocol::report::Report;

/// The [periods](Report) without progress in which other messages are ignored. Later, the core decides.
const PERIODS: Range<u64> = 2..4;
/// A slow link may still be carrying entries of more bytes, so then the core decides.
const MAX_BYTES: u64 = 256 << 10;

#[derive(Debug, Default)]
pub(super) struct LostAppends {
    /// The sum of the peers' match indexes.
    matched: u64,
    /// The number of ticks for which entries have waited and that sum hasn't changed.
    waited: u64,
    is_suspected: bool,
}

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Handles a tick.
    pub(super) fn watch_appends(&mut self) {
        let commit = self.raft.commit_index();
        // Leaders that never commit are left to the core, which backs off.
        let waits = self.leadership.has_policy()
            && self.raft.role() == RoleKind::Leader
            && commit < self.raft.last_index()
            && self.raft.inspect().has_committed_in_term();
        if !waits {
            self.lost_appends = LostAppends::default();
            return;
        }
        let mut peers = self.raft.progress();
        peers.retain(|it| it.id != self.raft.id() && !matches!(it.state, PeerState::Snapshot { .. }));
        let matched = peers.iter().map(|it| it.match_index.get()).fold(0, u64::wrapping_add);
        let waited = if matched == self.lost_appends.matched { self.lost_appends.waited + 1 } else { 0 };
        let is_suspected = PERIODS.contains(&(waited / self.leadership.period()))
            && self.raft.inspect().uncommitted_bytes() <= MAX_BYTES
            && {
                let mut idle = self.followers(&peers, &self.reporting);
                idle.retain(|it| it.matched <= commit && it.report.is_some_and(could_store));
                self.raft.membership().voters().is_quorum(|id| idle.iter().any(|it| it.id == id))
            };
        self.lost_appends = LostAppends { matched, waited, is_suspected };
    }

    /// Returns whether a message would only keep a leader whose entries get lost.
    pub(super) fn hides_lost_appends(&self, message: &Message) -> bool {
        self.lost_appends.is_suspected
            && message.term == self.raft.term()
            && match message.body {
                Body::AppendEntriesReply(AppendEntriesReply::Accepted { index }) => {
                    self.raft.peer(message.from).is_some_and(|peer| index <= peer.match_index)
                }
                Body::AppendEntriesReply(_) | Body::HeartbeatReply(_) => true,
                _ => false,
            }
    }
}

/// Returns whether a follower would acknowledge entries if they arrived.
fn could_store(report: &Report) -> bool {
    report.disk_wait == 0 && !(report.sync.is_slow() || report.disk_full || report.lagging)
}
