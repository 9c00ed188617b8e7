//! The state that elections rely on: the term, the vote and the standing of a node.

use core::hash::{Hash, Hasher};

use raft_proto::{HardState, NodeId, Term};

use crate::report::Standing;

/// The knowledge that a node has gained since its start about the disks that it had before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Provenance {
    /// It may have lost one, even if it has full standing now. The storage doesn't record that.
    Unknown,
    /// It had none, because it has founded the cluster.
    Founder,
    /// Its caller has vouched that it has forgotten nothing.
    Vouched,
}

/// The term, the vote and the standing. Every change is noted, so that the next [`Ready`](crate::Ready)
/// reports it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ElectionState {
    /// currentTerm (§5.1).
    term: Term,
    /// votedFor (§5.2).
    vote: Option<NodeId>,
    standing: Standing,
    pub(super) provenance: Provenance,
    /// The tick until which the campaigns of others defer this node's own. Zero if there was none since the
    /// node last campaigned or had a leader.
    pub(crate) defers_until: u64,
    /// The tick from which this node may ask for pre-votes at once if it loses its quorum as leader.
    pub(crate) returns_from: u64,
    /// A bit for each voter on whose pre-vote request this node has acted, since its term began or it last
    /// had a leader.
    rivals: u32,
    changed: bool,
}

/// Leaves out `changed`, which depends on the caller and not on the node.
impl Hash for ElectionState {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let ElectionState {
            term,
            vote,
            standing,
            provenance,
            defers_until,
            returns_from,
            rivals,
            changed: _,
        } = self;
        (term, vote, standing, provenance, defers_until, returns_from, rivals).hash(state);
    }
}

impl ElectionState {
    /// Restores the state from storage.
    pub(crate) fn new(HardState { term, vote, .. }: HardState, standing: Standing) -> ElectionState {
        ElectionState {
            term,
            vote,
            standing,
            provenance: Provenance::Unknown,
            defers_until: 0,
            returns_from: 0,
            rivals: 0,
            changed: false,
        }
    }

    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(crate) fn term(&self) -> Term {
        self.term
    }

    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(crate) fn vote(&self) -> Option<NodeId> {
        self.vote
    }

    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(crate) fn standing(&self) -> Standing {
        self.standing
    }

    /// Enters a later term, in which the node hasn't voted.
    pub(crate) fn enter(&mut self, term: Term) {
        *self = ElectionState { term, vote: None, rivals: 0, changed: true, ..*self };
    }

    /// Forgets the campaigns of others, because the leader is active.
    #[inline]
    pub(crate) fn forget_campaigns(&mut self) {
        (self.defers_until, self.rivals) = (0, 0);
    }

    /// Records a rival by its place among the voters. Returns whether it is new.
    pub(crate) fn meet_rival(&mut self, place: usize) -> bool {
        let before = self.rivals;
        self.rivals |= 1 << (place % 32);
        self.rivals != before
    }

    /// Records the vote of this term.
    pub(crate) fn vote_for(&mut self, candidate: NodeId) {
        self.vote = Some(candidate);
        self.changed = true;
    }

    /// Changes the standing. Returns whether it differs from the previous one.
    pub(super) fn set_standing(&mut self, standing: Standing) -> bool {
        let is_new = self.standing != standing;
        self.standing = standing;
        self.changed |= is_new;
        is_new
    }

    /// Notes that the role or the leader changed, which a `Ready` reports too.
    pub(crate) fn mark_changed(&mut self) {
        self.changed = true;
    }

    /// Returns whether anything may have changed since the last
    /// [`mark_reported`](ElectionState::mark_reported).
    #[inline]
    pub(crate) fn is_changed(&self) -> bool {
        self.changed
    }

    /// Notes that a `Ready` has reported all changes.
    pub(crate) fn mark_reported(&mut self) {
        self.changed = false;
    }
}
