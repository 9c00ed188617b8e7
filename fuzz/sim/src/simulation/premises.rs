//! The assumptions of the core's guarantees: how a node starts after a lost disk, and which nodes progress
//! needs.
//!
//! Nothing else limits how many disks are lost, when their nodes start again, or which messages arrive then.

use raft_core::Standing;

use super::world::World;
use crate::cluster::Node;
use crate::members::{Members, Set};
use crate::parts::Parts;

impl<P: Parts> World<P> {
    /// Returns the nodes with a property.
    pub(super) fn nodes_that(&self, property: impl Fn(&Node<P>) -> bool) -> Set {
        self.nodes.iter().filter(|node| property(node)).map(|node| &node.id).collect()
    }

    /// Returns the configurations whose majorities progress may need: that of the last finished change, and
    /// all that follow or may follow. Without check-quorum, a leader also keeps its own in force.
    fn in_force(&self) -> Vec<Members> {
        let leader = self.leader().map(|at| &self.nodes[at]).filter(|node| !node.options.config.check_quorum);
        let finished = self.oracle.finished_at();
        self.oracle.members_since(leader.map_or(finished, |node| node.machine.index().min(finished)))
    }

    /// Returns whether half of the first voters have kept their disks or caught up, without this one.
    pub(super) fn half_remembers_without(&self, at: usize) -> bool {
        let intact = self.nodes_that(|node| !node.is_forgetful()).without(self.nodes[at].id);
        self.oracle.first_members().is_blocking(intact)
    }

    /// Returns whether a node that lost its disk may start with the storage of a new cluster. The guide
    /// forbids that, but it is safe while the members are unchanged and half of them remember, with two
    /// exceptions. A node that was elected with an empty log could be elected in the same term again. And a
    /// majority with empty logs for which the operator vouches could elect it although it has forgotten a
    /// vote.
    pub(super) fn may_found_again(&self, at: usize) -> bool {
        let id = self.nodes[at].id;
        let empty = self.nodes_that(|node| node.id != id && node.vouched && node.disk.last().is_zero());
        self.oracle.has_first_members()
            && self.half_remembers_without(at)
            && !self.oracle.was_first_leader(at)
            && !self.oracle.first_members().is_quorum(empty)
    }

    /// Returns the running nodes that have full standing, or must have it: the first voters do from the first
    /// election on, unless they have restarted.
    fn reliable(&self) -> Set {
        let founders = self.oracle.first_members().voters;
        let is_founded = self.oracle.terms_led() > 0;
        self.nodes_that(|node| {
            let is_founder = is_founded && founders.contains(node.id) && node.incarnation == 1;
            node.raw
                .as_ref()
                .is_some_and(|raw| is_founder || raw.inspect().basic_status().standing == Standing::Full)
        })
    }

    /// Returns whether progress is promised without these nodes: in each configuration in force, a majority
    /// runs and has full standing. A new cluster needs all voters until one of that majority holds an entry,
    /// unless the operator vouches for them.
    pub(super) fn can_spare(&self, down: Set) -> bool {
        let others = down.iter().fold(self.reliable(), Set::without);
        self.has_begun(others) && self.is_majority(others)
    }

    /// Returns whether all voters run with full standing, and none of them is leaving.
    pub(super) fn is_whole(&self) -> bool {
        let (voters, full) = (self.oracle.newest_members().voters, self.reliable());
        voters.iter().all(|id| full.contains(id))
            && self.in_force().iter().all(|it| !it.is_joint() && it.voters == voters)
    }

    fn has_begun(&self, nodes: Set) -> bool {
        let first = self.in_force()[0];
        let begun = self.nodes_that(|node| node.vouched || !node.disk.last().is_zero());
        nodes.iter().any(|id| first.is_voter(id) && begun.contains(id))
    }

    /// Returns whether these nodes are a majority in each configuration in force.
    pub(super) fn is_majority(&self, nodes: Set) -> bool {
        self.in_force().iter().all(|members| members.is_quorum(nodes))
    }

    /// Returns whether the guide's table of exceptions lets the running nodes wait where plain Raft goes on:
    /// the cluster is new, or it needs a voter that hasn't caught up, and the previous voters can't help.
    pub(super) fn is_exception(&self) -> bool {
        let (all, full) = (self.in_force(), self.reliable());
        let decides = |(at, members): (usize, &Members)| {
            let is_last =
                all[at..].iter().all(|it| (it.voters, it.outgoing) == (members.voters, members.outgoing));
            members.is_quorum(full) || is_last && self.have_previous_voters_quorum(members, full)
        };
        !(self.has_begun(full) && all.iter().enumerate().all(decides))
    }

    fn have_previous_voters_quorum(&self, members: &Members, full: Set) -> bool {
        let is_majority_of = |voters| Members { voters, ..Members::default() }.is_quorum(full);
        if members.is_joint() {
            return is_majority_of(members.outgoing);
        }
        if members.is_pair() || !members.is_blocking(full) {
            return members.is_blocking(full);
        }
        let voters = || self.nodes.iter().filter(|node| full.contains(node.id) && members.is_voter(node.id));
        let longest = voters().map(|node| node.disk.last_position()).max();
        let mut electable = voters().filter(|node| Some(node.disk.last_position()) == longest);
        electable.all(|node| {
            let own = Members::of_state(&node.machine.conf_state).voters;
            let unapplied = members.voters.iter().find(|id| !own.contains(*id));
            unapplied.or(node.newest_voter()).is_some_and(|id| is_majority_of(members.voters.without(id)))
        })
    }

    /// Returns whether the cluster needs its previous voters, and a restart has cost the knowledge of them.
    fn has_forgotten_previous_voters(&self) -> bool {
        let (members, full) = (self.oracle.newest_members(), self.reliable());
        !self.oracle.has_first_members()
            && !members.is_joint()
            && !members.is_quorum(full)
            && members.is_blocking(full)
            && !self.have_previous_voters_quorum(&members, full)
    }

    /// Returns whether the cluster recovers if all nodes run and these have full standing. They must be a
    /// majority, or one of a pair whose voters aren't changing. That one must know a commit index, because
    /// the other needs a snapshot.
    pub(super) fn recovers_with(&self, full: Set) -> bool {
        let all = self.in_force();
        let is_pair = all.iter().all(|members| members.is_pair() && members.voters == all[0].voters);
        let informed = self.nodes_that(|node| full.contains(node.id) && !node.disk.synced().commit.is_zero());
        all.iter().all(|members| members.is_quorum(full) || is_pair && members.is_blocking(informed))
    }

    /// Returns whether progress is promised. If all voters run, a majority with full standing isn't needed
    /// in a pair, in a new cluster of which a majority has kept its disks, or if no voter has lost its disk.
    pub(super) fn must_progress(&self) -> bool {
        let all = self.in_force();
        let has_voter =
            |nodes: Set| all.iter().any(|members: &Members| nodes.iter().any(|id| members.is_voter(id)));
        let is_new = self.oracle.committed().is_zero();
        // A founder that restarts before it has stored an entry must catch up, and can't campaign meanwhile.
        let can_campaign = self.nodes_that(|node| {
            let standing = node.raw.as_ref().map(|raw| raw.inspect().basic_status().standing);
            node.disks == 0 && standing != Some(Standing::CatchingUp)
        });
        let intact = self.nodes_that(|node| node.disks == 0);
        let recovers = self.recovers_with(self.nodes_that(Node::remembers))
            || is_new && has_voter(can_campaign) && all.iter().all(|members| members.is_quorum(intact))
            || !has_voter(self.nodes_that(Node::is_forgetful)) && !self.has_forgotten_previous_voters();
        self.can_spare(Set::EMPTY) || recovers && !has_voter(self.nodes_that(|node| node.raw.is_none()))
    }
}
