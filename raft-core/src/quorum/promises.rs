//! The rule for voters that may have lost their disks. `fuzz/proof` proves that it is safe, however many
//! disks are lost.
//!
//! Raft relies on two promises. A voter votes once in each term (§5.2), and it refuses a candidate that lacks
//! an entry which the voter has accepted (§5.4.1). A voter with *full standing* keeps both. A voter that lost
//! its disk doesn't, and a new voter can't be told apart from such a one. So:
//!
//! > **Only voters with full standing count. A node has full standing once it holds a committed entry that
//! > was appended after its request**, its *fence*.
//!
//! Every campaign for which the node has voted began before the fence existed, and lacks it. Such a campaign
//! either has at most the term of the fence, in which the node no longer votes, or it can't win. Every entry
//! that the node has accepted comes before the fence, or can't be committed any more.
//!
//! New voters can leave a configuration without a quorum that has full standing. The *previous* voters then
//! elect a leader and commit the fences, as they would if they were slow to apply the change. That is safe
//! until the log holds the next change. A joint configuration names them. Otherwise they are all voters but
//! the *newest*, which the last change has added. A node knows that one only if it has applied the change
//! since its start.
//!
//! # The exception
//!
//! A *pair* is a configuration of exactly two voters. Each of them has every committed entry, and has voted
//! for every leader. So one with full standing may lead with the other's provisional vote, and a fence that
//! both hold counts as committed. This lets a cluster grow from one voter to two, and lets two survive a lost
//! disk.
//!
//! The neighbouring configurations have quorums without that voter, so they must be out of use:
//!
//! * The exception ends when the log holds the next change.
//! * A change to a pair binds as soon as it is in the log. Campaigns and later entries need both voters.

use raft_proto::NodeId;

use super::{JointQuorum, VoteResult};

/// The voters that count for an election or for a fence.
#[derive(Debug)]
pub(crate) struct Electorate<'a> {
    /// The voter that the last change has added, if it is known and the number of voters is even.
    pub(crate) newest: Option<NodeId>,
    /// The voters of the configuration that the node uses.
    pub(crate) present: &'a JointQuorum,
    /// The voters after a change that is in the log, but isn't applied yet.
    pub(crate) next: Option<&'a JointQuorum>,
}

impl Electorate<'_> {
    /// Returns whether enough voters with full standing support a candidate or the fence of a leader.
    pub(crate) fn supports(&self, leader: NodeId, counts: impl Fn(NodeId) -> bool) -> bool {
        match self.next {
            Some(next) if next.is_pair() && !next.is_quorum(&counts) => false,
            Some(_) => self.present.is_quorum(&counts),
            None if self.present.is_pair() => self.present.contains(leader) && counts(leader),
            None => self.present.is_quorum(&counts) || self.has_previous_quorum(counts),
        }
    }

    #[cold]
    fn has_previous_quorum(&self, counts: impl Fn(NodeId) -> bool) -> bool {
        if self.present.is_joint() {
            return self.present.outgoing.vote_result(|id| Some(counts(id))) == VoteResult::Won;
        }
        // Half of an even number is a majority of one fewer.
        self.newest.is_some_and(|newest| self.present.is_blocking(|id| id != newest && counts(id)))
    }
}
