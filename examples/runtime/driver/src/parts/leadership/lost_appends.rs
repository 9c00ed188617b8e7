//! Ends the term of a leader whose heartbeats arrive, but not its entries, as with a wrong MTU.
//!
//! Such a leader can't transfer leadership, because no follower has its log. The core gives way after up to
//! five election timeouts, most of which it needs to rule out slow disks. With a leader policy, the reports
//! rule them out at once. So the leader counts only new acknowledgements as contact, and steps down at its
//! quorum check unless one arrives. It then lets the others campaign first. Dropping messages is always
//! safe.

use std::ops::Range;

use raft_core::{PeerState, PeerStatus, RawNode, Storage};
use raft_proto::{AppendEntriesReply, Body, Message};

use super::followers::Follower;
use crate::parts::part::{Moment, Part};
use crate::parts::raft_ext::RaftExt;
use crate::protocol::report::Report;

/// The [periods](Report) without progress in which other messages are ignored. Later, the core decides.
const PERIODS: Range<u64> = 2..4;
/// A slow link may still be carrying entries of more bytes, so then the core decides.
const MAX_BYTES: u64 = 256 << 10;

#[derive(Debug, Default)]
pub(crate) struct LostAppends {
    /// The sum of the peers' match indexes.
    matched: u64,
    /// The number of ticks for which entries have waited and that sum hasn't changed.
    waited: u64,
    is_suspected: bool,
    /// The number of ticks for which a node that has stepped down this way asks for no pre-votes.
    yields_for: u64,
}

impl LostAppends {
    /// Counts a tick on a node with a policy. `followers` selects the peers that could take over.
    pub(crate) fn tick<'a>(
        &mut self,
        raft: &RawNode<impl Storage>,
        period: u64,
        followers: impl FnOnce(&[PeerStatus]) -> Vec<Follower<'a>>,
    ) {
        let commit = raft.commit_index();
        // Leaders that never commit are left to the core, which backs off.
        let waits =
            raft.leads() && commit < raft.inspect().last_index() && raft.inspect().has_committed_in_term();
        if !waits {
            let left = if self.is_suspected { 2 * period } else { self.yields_for.saturating_sub(1) };
            let yields_for = if raft.leader().is_none() { left } else { 0 };
            *self = LostAppends { yields_for, ..LostAppends::default() };
            return;
        }
        let mut peers = raft.inspect().progress();
        peers.retain(|it| it.id != raft.id() && !matches!(it.state, PeerState::Snapshot { .. }));
        let matched = peers.iter().map(|it| it.match_index.get()).fold(0, u64::wrapping_add);
        let waited = if matched == self.matched { self.waited + 1 } else { 0 };
        let is_suspected =
            PERIODS.contains(&(waited / period)) && raft.inspect().uncommitted_bytes() <= MAX_BYTES && {
                let mut idle = followers(&peers);
                idle.retain(|it| it.matched <= commit && it.report.is_some_and(could_store));
                raft.membership().voters().is_quorum(|id| idle.iter().any(|it| it.id == id))
            };
        *self = LostAppends { matched, waited, is_suspected, yields_for: 0 };
    }

    /// Drops the requests with which the core would have such a leader elected again at once.
    pub(crate) fn withhold_pre_votes(&self, messages: &mut Vec<Message>) {
        if self.is_suspected || self.yields_for > 0 {
            messages.retain(|message| !matches!(message.body, Body::PreVote(_)));
        }
    }

    /// Returns whether a message would only keep a leader whose entries get lost.
    pub(crate) fn ignores(&self, message: &Message, raft: &RawNode<impl Storage>) -> bool {
        self.is_suspected
            && message.term == raft.term()
            && match message.body {
                Body::AppendEntriesReply(AppendEntriesReply::Accepted { index }) => {
                    raft.inspect().peer(message.from).is_some_and(|peer| index <= peer.match_index)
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

impl Part for LostAppends {
    /// It times only uncommitted entries and elections, which keep the group awake.
    fn needs_ticks(&self, _: &Moment) -> bool {
        false
    }
}
