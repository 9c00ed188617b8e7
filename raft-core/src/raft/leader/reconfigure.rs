//! Membership changes (thesis §4). A change takes effect when its entry is applied.
//!
//! Only one change may be in progress, so a change is refused while an earlier one may be unapplied. A new
//! leader doesn't know which of the inherited entries are changes, so it waits until all of them are applied
//! (`pending_conf_index`). That implies that it has committed an entry of its own term before it proposes a
//! change. Without this rule, two leaders could make changes whose quorums don't overlap.

use alloc::boxed::Box;

use raft_proto::{ConfChangeV2, Entry, Index, NodeId, Payload};

use super::Leader;
use super::sending::{self, Empty, ReadCache};
use crate::membership::{Configuration, PendingChange};
use crate::progress::{Progress, Promises};
use crate::raft::common::{Common, Next, Timer};
use crate::report::{ConfChangeError, ConfChangeRefusal, TransferEnd};
use crate::storage::Storage;
use crate::trace::{debug, info};

/// Checks whether a membership change may be appended at `index`. No change is allowed until the index `gate`
/// is applied. If the change is allowed, `gate` moves to its index.
#[cold]
pub(super) fn admit<S: Storage>(
    common: &Common<S>,
    leader: &Leader,
    change: &ConfChangeV2,
    index: Index,
    gate: &mut Index,
) -> Result<(), ConfChangeRefusal> {
    // The configuration after the change, if no earlier one is pending.
    let next = common.membership.apply(change);
    let joint = common.membership.voters().is_joint();
    let refusal = match &next {
        _ if *gate > common.log.applied() => Some(ConfChangeRefusal::ChangePending { index: *gate }),
        _ if !joint && change.changes.is_empty() => Some(ConfChangeRefusal::NotJoint),
        Err(ConfChangeError::AlreadyJoint | ConfChangeError::JointPending) => {
            Some(ConfChangeRefusal::JointPending)
        }
        Err(error) => Some(ConfChangeRefusal::Invalid(*error)),
        Ok(_) => None,
    };
    // Without validation, this rule presumes more, but still applies: no caller can know which voters have
    // caught up.
    let next = next.ok().filter(|next| common.membership.is_changed_by(change, next));
    let catching_up = next.and_then(|next| {
        check_caught_up(common, leader, &next).and_then(|()| check_new_quorum(common, leader, &next)).err()
    });
    match refusal.filter(|_| !common.config.disable_conf_change_validation).or(catching_up) {
        Some(refusal) => {
            debug!(common.trace, "membership change refused", "index" => index, "why" => refusal);
            Err(refusal)
        }
        None => {
            *gate = index;
            Ok(())
        }
    }
}

/// Checks that enough voters have full standing to commit a change to other voters, and to elect a leader
/// afterwards. Otherwise the change would be in the leader's log, and a restarted leader might need the votes
/// of nodes that still have to catch up.
fn check_caught_up<S: Storage>(
    common: &Common<S>,
    leader: &Leader,
    next: &Configuration,
) -> Result<(), ConfChangeRefusal> {
    let (voters, next, progress) = (common.membership.voters(), next.voters(), &leader.progress);
    if !common.rules().doubts_peers {
        return Ok(());
    }
    // Without validation, a new leader needn't wait for its first commit, so it presumes full standing.
    if common.config.disable_conf_change_validation
        && !leader.has_committed_in_term(common)
        && progress.iter().all(|(_, peer)| peer.promises() != Promises::Provisional)
    {
        return Ok(());
    }
    let can_commit = voters.is_quorum(|id| leader.is_active(common, id) && progress.is_full(id));
    let stays = |id| next.contains(id) && progress.is_full(id);
    // A restart forgets the previous voters, unless the configuration tells them. So they only stand in for
    // voters that are down, and not for a row of new ones.
    let lags = |id: &NodeId| progress.get(*id).is_some_and(|peer| peer.promises() == Promises::Provisional);
    // A new voter's loop may be blocked by its snapshot, for as long as the leader waits for that.
    let may_restore = |peer: &Progress| {
        let silence = common.clock.now().saturating_sub(peer.last_active());
        let has_responded = !peer.match_index().is_zero() || peer.snapshots_sent > 0;
        has_responded && silence <= common.config.snapshot_retry_ticks.into()
    };
    let is_down = |id| {
        let is_silent = |peer: &Progress| peer.last_active() == 0 || !leader.is_active(common, id);
        progress.get(id).is_some_and(|peer| is_silent(peer) && !(lags(&id) && may_restore(peer)))
    };
    let replaces_dead = voters.voters().filter(lags).count() <= 1
        && next.is_quorum(|id| stays(id) || voters.contains(id) && is_down(id));
    let previous_help = next.is_joint() || next.is_pair() || replaces_dead;
    let can_elect = next.is_quorum(stays) || previous_help && voters.is_quorum(stays);
    if can_commit && can_elect { Ok(()) } else { Err(ConfChangeRefusal::VotersCatchingUp) }
}

/// Checks that the voters after a change can commit, so that the change doesn't stop a working cluster.
fn check_new_quorum<S: Storage>(
    common: &Common<S>,
    leader: &Leader,
    next: &Configuration,
) -> Result<(), ConfChangeRefusal> {
    if !common.rules().requires_new_quorum || common.config.disable_conf_change_validation {
        return Ok(());
    }
    // A single voter has no quorum without its first peer, so it trusts a node that it has never contacted.
    let is_alone = common.membership.voters().voters().all(|id| id == common.id());
    let works = |id| match leader.progress.get(id) {
        Some(peer) => leader.is_active(common, id) && leader.progress.is_full(id) && !peer.is_snapshot(),
        None => is_alone,
    };
    if next.voters().is_quorum(works) { Ok(()) } else { Err(ConfChangeRefusal::VotersCatchingUp) }
}

impl Leader {
    /// Returns whether an earlier membership change may be unapplied.
    pub(crate) fn has_pending_conf_change<S: Storage>(&self, common: &Common<S>) -> bool {
        self.pending_conf_index > common.log.applied()
    }

    /// Records that the last membership change among these proposals is appended at `index`.
    #[cold]
    pub(super) fn on_change_admitted<S: Storage>(
        &mut self,
        common: &mut Common<S>,
        entries: &[Entry],
        index: Index,
    ) {
        self.pending_conf_index = index;
        common.log.note_changes(common.log.last().index.next(), entries);
        let change = entries.iter().rev().find_map(|entry| entry.payload.as_conf_change());
        if let Some(change) = change
            && let Ok(next) = common.membership.apply(&change)
            && common.membership.is_changed_by(&change, &next)
            && common.rules().doubts_peers
        {
            self.voter_change = Some(Box::new(PendingChange { index, voters: next.voters().clone() }));
        }
    }

    /// Returns the unapplied change of the voters before `index`, if there is one.
    pub(crate) fn change_before<S: Storage>(
        &self,
        common: &Common<S>,
        index: Index,
    ) -> Option<&PendingChange> {
        let applied = common.log.applied().max(common.membership.changed_at());
        self.voter_change.as_deref().filter(|change| applied < change.index && change.index < index)
    }

    /// Returns how much of the log up to `index` may be committed. The entries after a change to a
    /// [pair](crate::quorum::Electorate) need both its voters, even before the change is applied.
    #[inline(never)]
    pub(crate) fn limit_to_pair<S: Storage>(&self, common: &Common<S>, index: Index) -> Index {
        let Some(change) = self.change_before(common, index).filter(|change| change.voters.is_pair()) else {
            return index;
        };
        index.min(change.index.max(self.progress.committed_index(&change.voters).unwrap_or_default()))
    }

    /// Handles an applied membership change. `renewed` are the nodes that were removed and added again.
    pub(crate) fn on_membership<S: Storage>(&mut self, common: &mut Common<S>, renewed: &[NodeId]) -> Next {
        self.rebuild_progress(common, renewed);
        self.end_lease();
        self.only_for_reads = false;
        let removed = !common.membership.is_voter(common.id()) && common.config.step_down_on_removal;
        // A leader that steps down sends the commit index with its last heartbeats. If no other member is
        // left, no `Ready` would become due for them, so the round must end now.
        if self.heartbeat_due && (removed || !self.progress.has_others(common.id())) {
            self.broadcast_heartbeat(common);
        }
        if removed {
            info!(common.trace, "removed", "term" => common.term());
            return Next::Follow { term: common.term(), leader: None, timer: Timer::Restart };
        }
        let advanced = self.maybe_commit(common);
        if advanced {
            self.on_committed(common);
        }
        // Send entries, but no snapshots. The caller is still applying the change, so a snapshot taken now
        // could combine the old state with the new configuration. A peer that needs one gets it after its
        // next heartbeat reply.
        let (me, empty) = (common.id(), if advanced { Empty::Allowed } else { Empty::NotAllowed });
        let mut cache = ReadCache::default();
        for (id, peer) in self.progress.iter_mut().filter(|(id, _)| *id != me) {
            sending::send_log(common, id, peer, empty, &mut cache);
        }
        // With fewer voters, the replies received so far may be a quorum.
        self.release_confirmed(common);
        self.end_transfer_to_outsider(common);
        Next::Stay
    }

    /// Ends the leadership transfer if its target is no longer a voter.
    fn end_transfer_to_outsider<S: Storage>(&mut self, common: &mut Common<S>) {
        if self.transferee.is_some_and(|to| !common.membership.is_voter(to)) {
            self.end_transfer(common, TransferEnd::TargetRemoved);
        }
    }

    /// Keeps the progress of the remaining members. New members start without any, but count as active.
    fn rebuild_progress<S: Storage>(&mut self, common: &Common<S>, renewed: &[NodeId]) {
        let window = super::window(&common.config);
        let next = common.log.last().index.max(Index::new(1));
        // If this node led on after its removal, it can be added again. It has forgotten nothing.
        let stays = |id| id == common.id() || !renewed.contains(&id);
        self.progress.update(&common.membership.members(), stays, |id| {
            if id == common.id() {
                return Progress::of_leader(common.log.durable(), window);
            }
            let mut progress = Progress::new(next, window);
            progress.mark_active(common.clock.now());
            if common.rules().doubts_peers {
                progress.must_catch_up();
            }
            progress
        });
    }

    /// Leaves a joint configuration with auto-leave as soon as its entry is applied, even if an earlier
    /// leader proposed it. If a leadership transfer prevents this, it is tried again after the transfer.
    pub(crate) fn leave_joint_if_due<S: Storage>(&mut self, common: &mut Common<S>) {
        if common.membership.leaves_by_itself() && common.log.applied() >= self.pending_conf_index {
            self.leave_joint(common);
        }
    }

    /// Leaves the joint configuration, unless new voters that respond still have to catch up. Until then, the
    /// old ones can replace a lost leader.
    #[cold]
    fn leave_joint<S: Storage>(&mut self, common: &mut Common<S>) {
        let is_coming =
            |id: &NodeId| self.progress.counted_match(*id).is_zero() && self.is_active(common, *id);
        let is_early = common.membership.voters().incoming.voters().iter().any(is_coming);
        // This is checked again when a peer catches up, and with every heartbeat.
        let next = common.membership.leave_joint();
        if is_early || next.is_ok_and(|next| check_caught_up(common, self, &next).is_err()) {
            return;
        }
        let mut leave = alloc::vec![Entry { payload: Payload::LeaveJoint, ..Entry::default() }];
        match self.propose(common, &mut leave) {
            Ok(_) => info!(common.trace, "leaving the joint configuration", "term" => common.term()),
            Err(error) => debug!(common.trace, "joint configuration not left yet", "why" => error),
        }
    }
}
