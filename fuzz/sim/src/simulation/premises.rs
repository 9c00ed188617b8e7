//! The premises of the core's guarantees: how many disks may be lost, and which nodes progress needs.
//!
//! Nothing else limits when a disk is lost, when its node starts again, or which messages arrive afterwards.

use raft_core::{Body, ConfChangeV2, Index, Message, Standing};

use super::world::World;
use crate::cluster::{Node, Raw};
use crate::members::{Members, Set};
use crate::parts::Parts;

impl<P: Parts> World<P> {
    /// Returns the nodes with a property.
    pub(super) fn nodes_that(&self, property: impl Fn(&Node<P>) -> bool) -> Set {
        self.nodes.iter().filter(|node| property(node)).map(|node| &node.id).collect()
    }

    /// Returns the configurations that matter: the newest one, those that uncommitted changes would create,
    /// and those that a node has yet to leave by a change in its log. `applied` returns the index up to which
    /// a node has left them.
    ///
    /// The configuration of a node that has missed all later changes doesn't count. The cluster must tolerate
    /// such a node however many of its voters have lost their disks.
    fn configurations(&self, applied: impl Fn(&Node<P>) -> Index) -> Vec<Members> {
        let behind = self.nodes.iter().enumerate().filter_map(|(at, node)| {
            let applied = applied(node);
            self.oracle.log(at).after(applied).any(|(_, record)| record.is_change).then_some(applied)
        });
        self.oracle.members_since(behind.min().unwrap_or(self.oracle.changed_at()))
    }

    /// Returns the nodes that have lost their disks and haven't regained full standing.
    fn forgetful(&self) -> Set {
        self.nodes_that(Node::is_forgetful)
    }

    /// Returns whether safety is still promised if this node loses its disk: in each configuration, a
    /// majority hasn't lost its disk or has regained full standing. Half is enough while the members are
    /// unchanged.
    pub(super) fn may_lose_disk(&self, at: usize) -> bool {
        let lost = self.forgetful().with(self.nodes[at].id);
        let intact = self.nodes_that(|node| !lost.contains(node.id));
        let all = self.configurations(Node::applied_after_restart);
        let half_is_enough = self.oracle.has_first_members();
        all.iter().all(|members| members.is_quorum(intact) || half_is_enough && members.is_blocking(intact))
    }

    /// Returns whether a node that lost its disk may start with the storage of a new cluster. The guide
    /// forbids that, but it is safe while the members are unchanged, with two exceptions. A node that was
    /// elected with an empty log could be elected in the same term again. And a majority with empty logs for
    /// which the operator vouches could elect it although it has forgotten a vote.
    pub(super) fn may_found_again(&self, at: usize) -> bool {
        let id = self.nodes[at].id;
        let empty = self.nodes_that(|node| node.id != id && node.vouched && node.disk.last().is_zero());
        self.oracle.has_first_members()
            && !self.oracle.was_first_leader(at)
            && !self.oracle.first_members().is_quorum(empty)
    }

    /// Returns whether safety is still promised after these changes, or after any of them.
    pub(super) fn may_change(&self, changes: impl IntoIterator<Item = ConfChangeV2>) -> bool {
        if self.forgetful().is_empty() {
            return true;
        }
        let intact = self.nodes_that(|node| !node.is_forgetful());
        let mut all = self.configurations(Node::applied_after_restart);
        for change in changes {
            let next: Vec<Members> = all.iter().filter_map(|members| members.after(&change)).collect();
            all.extend(next);
        }
        all.iter().all(|members| members.is_quorum(intact))
    }

    /// Returns whether a message proposes a membership change after which safety is no longer promised.
    pub(super) fn proposes_too_much(&self, message: &Message) -> bool {
        let Body::Propose(propose) = &message.body else { return false };
        let changes = propose.entries.iter().filter_map(|entry| entry.payload.as_conf_change());
        propose.entries.has_conf_change() && !self.may_change(changes)
    }

    /// Returns the running nodes that have full standing, or must have it: the first voters do from the first
    /// election on, unless they have restarted.
    fn reliable(&self) -> Set {
        let founders = self.oracle.first_members().voters;
        let is_founded = self.oracle.terms_led() > 0;
        self.nodes_that(|node| {
            let is_founder = is_founded && founders.contains(node.id) && node.incarnation == 1;
            node.raw.as_ref().is_some_and(|raw| is_founder || raw.basic_status().standing == Standing::Full)
        })
    }

    /// Returns whether progress is promised without these nodes: in each configuration, a majority runs and
    /// has full standing. A new cluster needs all voters until one of that majority holds an entry, unless
    /// the operator vouches for them.
    pub(super) fn can_spare(&self, down: Set) -> bool {
        let reliable = self.reliable();
        let others = self.nodes_that(|node| reliable.contains(node.id) && !down.contains(node.id));
        let all = self.configurations(|node| node.machine.index());
        let has_begun = |node: &Node<P>| {
            all[0].is_voter(node.id)
                && others.contains(node.id)
                && (node.vouched || !node.disk.last().is_zero())
        };
        self.nodes.iter().any(has_begun) && all.iter().all(|members| members.is_quorum(others))
    }

    /// Returns whether progress is promised. If all nodes run, a majority with full standing is needed only
    /// after a voter has lost its disk, and half is enough while the members are unchanged.
    pub(super) fn must_progress(&self) -> bool {
        let (forgetful, all) = (self.forgetful(), self.configurations(|node| node.machine.index()));
        let is_intact = |members: &Members| forgetful.iter().all(|id| !members.is_voter(id));
        // A node that joins needs a snapshot, which only a node with a commit index can take.
        let knows_commit = |raw: &Raw<P>| !raw.commit_index().is_zero();
        let half = self.nodes_that(|node| node.remembers() && node.raw.as_ref().is_some_and(knows_commit));
        let has_half = self.oracle.has_first_members() && all[0].is_blocking(half);
        all.iter().all(is_intact) || has_half || self.can_spare(Set::EMPTY)
    }
}
