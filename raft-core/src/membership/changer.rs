//! Membership changes (thesis §4.1 to §4.3). This module is pure: it maps a configuration and a change to the
//! next configuration, or to the rule that the change breaks.
//!
//! ```text
//!   simple:        C_old ───────────── one voter added or removed ───────▶ C_new
//!   joint:         C_old ──▶ C_old,new: decisions need both halves ─────▶ C_new
//!                              incoming = new, outgoing = old   (leave)
//! ```
//!
//! A voter that becomes a learner still votes in the outgoing half, so it can't be a learner yet. Until the
//! joint configuration is left, it is in the list `learners_next`.

use alloc::vec::Vec;

use raft_proto::{ConfChangeKind, ConfChangeSingle, ConfChangeTransition, ConfChangeV2, NodeId};

use super::{Configuration, Learners};
use crate::quorum::MajorityQuorum;
use crate::report::ConfChangeError;

/// How a change leads from one configuration to the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Passage {
    Simple,
    EnterJoint { auto_leave: bool },
    LeaveJoint,
}

/// Returns how this change leads to the next configuration.
fn passage(change: &ConfChangeV2) -> Passage {
    match (change.transition, change.changes.as_slice()) {
        (ConfChangeTransition::Auto, []) => Passage::LeaveJoint,
        (ConfChangeTransition::Auto, [_]) => Passage::Simple,
        (ConfChangeTransition::Auto | ConfChangeTransition::JointImplicit, _) => {
            Passage::EnterJoint { auto_leave: true }
        }
        (ConfChangeTransition::JointExplicit, _) => Passage::EnterJoint { auto_leave: false },
    }
}

impl Configuration {
    /// Returns the configuration after this change.
    ///
    /// # Errors
    /// Returns a [`ConfChangeError`] for the first rule that the change breaks.
    pub fn apply(&self, change: &ConfChangeV2) -> Result<Configuration, ConfChangeError> {
        match passage(change) {
            Passage::Simple => self.simple(&change.changes),
            Passage::EnterJoint { auto_leave } => self.enter_joint(auto_leave, &change.changes),
            Passage::LeaveJoint => self.leave_joint(),
        }
    }

    /// Changes the configuration in a single step. This may add or remove at most one voter, so that every
    /// quorum of the old configuration overlaps every quorum of the new one (thesis §4.1).
    ///
    /// # Errors
    /// Returns [`ConfChangeError::JointPending`], [`ConfChangeError::NoVotersLeft`] or
    /// [`ConfChangeError::MoreThanOneVoter`].
    pub fn simple(&self, changes: &[ConfChangeSingle]) -> Result<Configuration, ConfChangeError> {
        if self.voters.is_joint() {
            return Err(ConfChangeError::JointPending);
        }
        let next = self.with(changes)?;
        let (old, new) = (&self.voters.incoming, &next.voters.incoming);
        let gone = old.voters().iter().filter(|id| !new.contains(**id)).count();
        let come = new.voters().iter().filter(|id| !old.contains(**id)).count();
        if gone.saturating_add(come) > 1 {
            return Err(ConfChangeError::MoreThanOneVoter);
        }
        Ok(next)
    }

    /// Enters a joint configuration, in which decisions need a majority of the old voters and of the new ones
    /// (thesis §4.3). This allows any change.
    ///
    /// # Errors
    /// Returns [`ConfChangeError::AlreadyJoint`], [`ConfChangeError::NoVotersToLeave`] or
    /// [`ConfChangeError::NoVotersLeft`].
    pub fn enter_joint(
        &self,
        auto_leave: bool,
        changes: &[ConfChangeSingle],
    ) -> Result<Configuration, ConfChangeError> {
        if self.voters.is_joint() {
            return Err(ConfChangeError::AlreadyJoint);
        }
        if self.voters.incoming.is_empty() {
            return Err(ConfChangeError::NoVotersToLeave);
        }
        let mut joint = self.clone();
        joint.voters.outgoing = joint.voters.incoming.clone();
        let mut next = joint.with(changes)?;
        next.auto_leave = auto_leave;
        Ok(next)
    }

    /// Leaves the joint configuration: from now on, only the new voters decide.
    ///
    /// # Errors
    /// Returns [`ConfChangeError::NotJoint`] if the configuration isn't joint.
    pub fn leave_joint(&self) -> Result<Configuration, ConfChangeError> {
        if !self.voters.is_joint() {
            return Err(ConfChangeError::NotJoint);
        }
        let mut next = self.clone();
        next.voters.outgoing = MajorityQuorum::default();
        let mut learners = next.take_learners();
        for id in core::mem::take(&mut learners.next) {
            insert(&mut learners.now, id);
        }
        next.learners = learners.boxed();
        next.auto_leave = false;
        Ok(next)
    }

    /// Returns the nodes that this change removes and adds again, in ascending order. Such a node may have a
    /// new disk, so the leader must forget what it knew about the node's log. Voters of the outgoing half
    /// aren't removed, and so never returned.
    pub fn renewed_by(&self, change: &ConfChangeV2) -> Vec<NodeId> {
        let mut out = Vec::new();
        let mut renewed = Vec::new();
        let enters = matches!(passage(change), Passage::EnterJoint { .. });
        for ConfChangeSingle { kind, node } in &change.changes {
            let Some(id) = *node else { continue };
            let stays = self.voters.outgoing.contains(id) || (enters && self.voters.incoming.contains(id));
            match kind {
                ConfChangeKind::Remove if self.contains(id) && !stays => insert(&mut out, id),
                ConfChangeKind::AddVoter | ConfChangeKind::AddLearner if out.contains(&id) => {
                    insert(&mut renewed, id)
                }
                ConfChangeKind::Remove
                | ConfChangeKind::AddVoter
                | ConfChangeKind::AddLearner
                | ConfChangeKind::Update => {}
            }
        }
        renewed
    }

    /// Returns whether the configuration is joint and the leader leaves it automatically (auto-leave).
    pub fn leaves_by_itself(&self) -> bool {
        self.auto_leave
    }

    fn with(&self, changes: &[ConfChangeSingle]) -> Result<Configuration, ConfChangeError> {
        let mut next = self.clone();
        let mut incoming = next.voters.incoming.voters().to_vec();
        let mut learners = next.take_learners();
        for ConfChangeSingle { kind, node } in changes {
            let Some(id) = *node else { continue };
            match kind {
                ConfChangeKind::AddVoter => {
                    remove(&mut learners.now, id);
                    remove(&mut learners.next, id);
                    insert(&mut incoming, id);
                }
                ConfChangeKind::AddLearner => {
                    remove(&mut incoming, id);
                    let outgoing = next.voters.outgoing.contains(id);
                    insert(if outgoing { &mut learners.next } else { &mut learners.now }, id);
                }
                ConfChangeKind::Remove => {
                    remove(&mut incoming, id);
                    remove(&mut learners.now, id);
                    remove(&mut learners.next, id);
                }
                ConfChangeKind::Update => {}
            }
        }
        if incoming.is_empty() {
            return Err(ConfChangeError::NoVotersLeft);
        }
        next.voters.incoming = MajorityQuorum::new(incoming);
        next.learners = learners.boxed();
        Ok(next)
    }

    fn take_learners(&mut self) -> Learners {
        self.learners.take().map_or_else(Learners::default, |learners| *learners)
    }
}

fn insert(sorted: &mut Vec<NodeId>, id: NodeId) {
    if let Err(at) = sorted.binary_search(&id) {
        sorted.insert(at, id);
    }
}

fn remove(sorted: &mut Vec<NodeId>, id: NodeId) {
    if let Ok(at) = sorted.binary_search(&id) {
        sorted.remove(at);
    }
}
