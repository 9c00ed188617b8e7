//! Two sets of voters that must both agree (thesis §4.3).

use core::cmp::Ordering;

use raft_proto::{Index, NodeId};

use super::{MajorityQuorum, VoteResult};

/// The voters of a configuration: the incoming half and, in a joint configuration, the outgoing half.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct JointQuorum {
    /// The voters of the current configuration. In a joint configuration, the new voters.
    pub incoming: MajorityQuorum,
    /// In a joint configuration, the old voters. Otherwise empty.
    pub outgoing: MajorityQuorum,
}

impl JointQuorum {
    /// Returns whether the configuration is joint.
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Returns whether the node is a voter in either half.
    #[inline]
    pub fn contains(&self, id: NodeId) -> bool {
        self.incoming.contains(id) || self.outgoing.contains(id)
    }

    /// Returns whether the node is the only voter.
    pub fn is_only(&self, id: NodeId) -> bool {
        !self.is_joint() && self.incoming.voters() == [id]
    }

    /// Returns whether there are exactly two voters, and the configuration isn't joint.
    pub(crate) fn is_pair(&self) -> bool {
        !self.is_joint() && self.incoming.voters().len() == 2
    }

    /// Returns the voters of both halves, without duplicates and in ascending order.
    pub fn voters(&self) -> impl Iterator<Item = NodeId> + '_ {
        let mut incoming = self.incoming.voters().iter().copied().peekable();
        let mut outgoing = self.outgoing.voters().iter().copied().peekable();
        core::iter::from_fn(move || match (incoming.peek(), outgoing.peek()) {
            (Some(a), Some(b)) => match a.cmp(b) {
                Ordering::Less => incoming.next(),
                Ordering::Equal => {
                    outgoing.next();
                    incoming.next()
                }
                Ordering::Greater => outgoing.next(),
            },
            (Some(_), None) => incoming.next(),
            (None, _) => outgoing.next(),
        })
    }

    /// Returns the highest index that a quorum of each half has acknowledged. `None` if there are no voters.
    pub fn committed_index(&self, acked: impl Fn(NodeId) -> Index) -> Option<Index> {
        let incoming = self.incoming.committed_index(&acked);
        if !self.is_joint() {
            return incoming;
        }
        let outgoing = self.outgoing.committed_index(&acked);
        match (incoming, outgoing) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (bound, None) | (None, bound) => bound,
        }
    }

    /// Like [`committed_index`](JointQuorum::committed_index), with commit groups. See
    /// [`MajorityQuorum::group_committed_index`].
    pub fn group_committed_index(&self, acked: impl Fn(NodeId) -> (Index, u64)) -> Option<Index> {
        let incoming = self.incoming.group_committed_index(&acked);
        let outgoing = self.outgoing.group_committed_index(&acked);
        match (incoming, outgoing) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (bound, None) | (None, bound) => bound,
        }
    }

    /// Returns whether these nodes are a quorum of each half, with at least two commit groups in each. See
    /// [`MajorityQuorum::is_group_quorum`].
    pub fn is_group_quorum(&self, group: impl Fn(NodeId) -> Option<u64>) -> bool {
        self.incoming.is_group_quorum(&group) && self.outgoing.is_group_quorum(&group)
    }

    /// Returns the result of an election: won if both halves are won, and lost as soon as one half is lost.
    pub fn vote_result(&self, vote: impl Fn(NodeId) -> Option<bool>) -> VoteResult {
        let incoming = self.incoming.vote_result(&vote);
        let outgoing = self.outgoing.vote_result(&vote);
        match (incoming, outgoing) {
            (VoteResult::Lost, _) | (_, VoteResult::Lost) => VoteResult::Lost,
            (VoteResult::Won, VoteResult::Won) => VoteResult::Won,
            (VoteResult::Pending, _) | (_, VoteResult::Pending) => VoteResult::Pending,
        }
    }

    /// Returns whether these nodes are a quorum of each half.
    pub fn is_quorum(&self, member: impl Fn(NodeId) -> bool) -> bool {
        self.vote_result(|id| Some(member(id))) == VoteResult::Won
    }

    /// Returns whether every quorum includes one of these nodes. Half of an even number of voters is enough.
    pub fn is_blocking(&self, member: impl Fn(NodeId) -> bool) -> bool {
        !self.is_quorum(|id| !member(id))
    }
}
