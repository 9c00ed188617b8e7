//! Commit groups, and how a leader learns that it is the only node which can't reach one.
//!
//! While a group is down, the leader stays and serves reads. It gives way only if a follower reports
//! [`Note::Reachable`] for a voter of another group. Such a voter contacts the followers in either case: it
//! campaigns if the leader's messages don't arrive, and otherwise responds to the stalled leader's query.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use raft_proto::{Body, HeartbeatReply, NodeId};

use super::Common;
use crate::raft::note::Note;
use crate::storage::Storage;

/// The commit group of each node.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Groups(pub(crate) BTreeMap<NodeId, u64>);

impl Groups {
    /// Returns the group of a node, or zero if it has none.
    pub(crate) fn of(&self, id: NodeId) -> u64 {
        self.0.get(&id).copied().unwrap_or_default()
    }
}

impl<S: Storage> Common<S> {
    /// Tells the other followers that this voter is up, if the stalled `leader` may be waiting for its group.
    #[cold]
    pub(super) fn announce_group(&mut self, leader: NodeId) {
        if self.may_be_awaited(self.id(), leader) {
            let is_other = |id: &NodeId| *id != leader && *id != self.id();
            let followers: Vec<NodeId> = self.membership.voters().voters().filter(is_other).collect();
            followers.into_iter().for_each(|to| self.send_reachable(to));
        }
    }

    /// Tells the leader that `voter` has contacted this node, if the leader may be waiting for its group.
    #[cold]
    pub(crate) fn report_group(&mut self, voter: NodeId, leader: Option<NodeId>) {
        if let Some(leader) = leader.filter(|leader| self.may_be_awaited(voter, *leader)) {
            self.send_reachable(leader);
        }
    }

    /// Returns whether `voter` could add a second group to that of `leader`.
    pub(crate) fn may_be_awaited(&self, voter: NodeId, leader: NodeId) -> bool {
        let differs = |groups: &Groups| groups.of(voter) != groups.of(leader) || groups.of(voter) == 0;
        self.groups.as_deref().is_some_and(differs)
            && self.judges_progress()
            && self.membership.is_voter(voter)
    }

    fn send_reachable(&mut self, to: NodeId) {
        self.send(to, Body::HeartbeatReply(HeartbeatReply { context: Note::Reachable.encode_for_any() }));
    }
}
