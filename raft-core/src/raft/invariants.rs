//! The invariants that hold between any two calls. Tests and the simulator check them after every event.
//! Nothing else does.

use core::fmt;

use raft_proto::{Index, NodeId};

use super::Raft;
use crate::storage::Storage;

/// An invariant that was violated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Violation {
    /// The cursors aren't in the order `applied ≤ commit ≤ last`.
    CursorsOutOfOrder {
        /// The applied index.
        applied: Index,
        /// The commit index.
        commit: Index,
        /// The last index.
        last: Index,
    },
    /// Some entries are neither in memory nor known to be durable.
    NotDurableAndForgotten {
        /// The last index before the entries in memory.
        kept: Index,
        /// The last index that is known to be durable.
        durable: Index,
    },
    /// The node sleeps although something may be due.
    SleepsTooLong {
        /// The tick until which the node sleeps.
        until: u64,
        /// The first tick at which something may be due.
        due: u64,
    },
    /// Something is due, but `has_ready` doesn't report it.
    ReadyOverlooked,
    /// The match index of a peer isn't below its next index.
    MatchNotBelowNext {
        /// The peer.
        peer: NodeId,
    },
    /// The match index of a peer is beyond the leader's log.
    MatchBeyondLog {
        /// The peer.
        peer: NodeId,
    },
    /// More messages are in flight to a peer than its window allowed when they were sent.
    WindowExceeded {
        /// The peer.
        peer: NodeId,
    },
    /// The leader didn't vote for itself.
    LeaderWithoutOwnVote,
    /// The leader doesn't track the progress of exactly the members.
    ProgressIsNotOfMembers,
    /// The leader has precommitted an index beyond its log.
    PrecommitBeyondLog,
    /// The leader answers reads at once, as the only voter or under a lease, but has precommitted an index
    /// that it hasn't committed.
    ReadsBehindPrecommit,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Violation::CursorsOutOfOrder { applied, commit, last } => {
                write!(f, "applied {applied}, commit {commit}, last {last} are out of order")
            }
            Violation::NotDurableAndForgotten { kept, durable } => {
                write!(f, "entries up to {durable} are durable, but only those after {kept} are in memory")
            }
            Violation::SleepsTooLong { until, due } => {
                write!(f, "the node sleeps until tick {until}, but something is due at tick {due}")
            }
            Violation::ReadyOverlooked => f.write_str("something is due, but has_ready doesn't report it"),
            Violation::MatchNotBelowNext { peer } => {
                write!(f, "the match index of node {peer} isn't below its next index")
            }
            Violation::MatchBeyondLog { peer } => {
                write!(f, "the match index of node {peer} is beyond the leader's log")
            }
            Violation::WindowExceeded { peer } => {
                write!(f, "more messages are in flight to node {peer} than its window allows")
            }
            Violation::LeaderWithoutOwnVote => f.write_str("the leader didn't vote for itself"),
            Violation::ProgressIsNotOfMembers => f.write_str("the progress table doesn't match the members"),
            Violation::PrecommitBeyondLog => {
                f.write_str("the leader has precommitted an index beyond its log")
            }
            Violation::ReadsBehindPrecommit => {
                f.write_str("the leader answers reads at once, but a precommit exceeds its commit index")
            }
        }
    }
}

impl core::error::Error for Violation {}

/// Checks the invariants of a node.
pub(crate) fn check<S: Storage>(raft: &Raft<S>) -> Result<(), Violation> {
    let common = &raft.common;
    let (applied, commit, last) = (common.log.applied(), common.log.committed(), common.log.last().index);
    if applied > commit || commit > last {
        return Err(Violation::CursorsOutOfOrder { applied, commit, last });
    }
    if let Some((kept, durable)) = common.log.gap_in_memory() {
        return Err(Violation::NotDurableAndForgotten { kept, durable });
    }
    let (until, due) = (common.clock.sleeps_until(), raft.next_due());
    if until > due {
        return Err(Violation::SleepsTooLong { until, due });
    }
    let Some(leader) = raft.leader() else { return Ok(()) };
    if common.vote() != Some(common.id()) {
        return Err(Violation::LeaderWithoutOwnVote);
    }
    if !leader.progress.iter().map(|(id, _)| id).eq(common.membership.members()) {
        return Err(Violation::ProgressIsNotOfMembers);
    }
    if leader.precommitted() > last {
        return Err(Violation::PrecommitBeyondLog);
    }
    let answers_at_once = common.membership.voters().is_only(common.id()) || leader.holds_lease(common);
    if answers_at_once && leader.precommitted() > commit {
        return Err(Violation::ReadsBehindPrecommit);
    }
    for (peer, progress) in leader.progress.iter() {
        if progress.match_index() >= progress.next_index() {
            return Err(Violation::MatchNotBelowNext { peer });
        }
        if progress.match_index() > last {
            return Err(Violation::MatchBeyondLog { peer });
        }
        if progress.exceeds_window() {
            return Err(Violation::WindowExceeded { peer });
        }
    }
    Ok(())
}
