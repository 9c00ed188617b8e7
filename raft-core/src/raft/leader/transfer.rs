//! Leadership transfer (thesis §3.10).
//!
//! The leader stops accepting proposals, brings the target's log up to date and sends it a `TimeoutNow`. The
//! target campaigns at once, and its vote requests override every lease. The `TimeoutNow` may arrive late. So
//! after sending it, the leader serves no more lease reads in this term.
//!
//! The target ignores the `TimeoutNow` while it has a membership change to apply, so the leader repeats it
//! after each heartbeat.

use core::cmp::Reverse;

use raft_proto::{Body, NodeId};

use super::Leader;
use super::sending::{self, Empty, ReadCache};
use crate::error::TransferError;
use crate::progress::{Progress, Promises};
use crate::raft::common::Common;
use crate::report::TransferEnd;
use crate::storage::Storage;
use crate::trace::{debug, info};

impl Leader {
    /// Returns the target of the leadership transfer in progress.
    pub(crate) fn transferee(&self) -> Option<NodeId> {
        self.transferee
    }

    /// Returns whether the target of the transfer is worth stopping the proposals for: it has responded since
    /// the last heartbeats before the transfer began.
    pub(super) fn may_take_over<S: Storage>(&self, common: &Common<S>, to: NodeId) -> bool {
        let since = common.clock.election_since().saturating_sub(u64::from(common.config.heartbeat_ticks));
        !common.rules().judges_progress
            || self.progress.get(to).is_some_and(|peer| peer.last_active() >= since)
    }

    /// Transfers leadership to a voter.
    pub(crate) fn transfer<S: Storage>(
        &mut self,
        common: &mut Common<S>,
        to: NodeId,
    ) -> Result<(), TransferError> {
        if self.progress.get(to).is_none() {
            return Err(TransferError::UnknownNode(to));
        }
        if common.membership.is_learner(to) {
            return Err(TransferError::NotAVoter(to));
        }
        if self.transferee == Some(to) {
            return Ok(());
        }
        if to == common.id() {
            return match self.transferee {
                Some(_) => {
                    self.end_transfer(common, TransferEnd::Superseded);
                    Ok(())
                }
                None => Err(TransferError::AlreadyLeader),
            };
        }
        if let Some(before) = self.transferee.take() {
            common.outbox.push_transfer(before, TransferEnd::Superseded);
        }
        info!(common.trace, "transfer begins", "to" => to, "term" => common.term());
        self.transferee = Some(to);
        common.clock.restart_election();
        if self.may_take_over(common, to) && self.is_ready_to_lead(common, to) {
            self.send_timeout_now(common, to);
        } else if let Some(peer) = self.progress.get_mut(to) {
            sending::send_append(common, to, peer, Empty::Allowed, &mut ReadCache::default());
        }
        Ok(())
    }

    /// Returns whether a node has the whole log, may campaign, and can be elected. A node that is catching up
    /// may not campaign. If too many voters are catching up, they can't elect any node.
    #[cold]
    fn is_ready_to_lead<S: Storage>(&self, common: &mut Common<S>, id: NodeId) -> bool {
        let last = common.log.last().index;
        let is_full = |id| self.progress.get(id).is_some_and(|peer| peer.promises() != Promises::Provisional);
        self.progress.counted_match(id) == last
            && common.membership.electorate(self.change_before(common, last.next())).supports(id, is_full)
    }

    /// Returns the voter that needs the least to take over: among those that were active within an election
    /// timeout and needn't catch up, the one with the longest log.
    pub(crate) fn best_successor<S: Storage>(&self, common: &Common<S>) -> Option<NodeId> {
        let fit = |(id, peer): &(NodeId, &Progress)| {
            let is_active = peer.recently_active && self.is_active(common, *id);
            let may_campaign = common.membership.is_voter(*id) && peer.promises() != Promises::Provisional;
            *id != common.id() && is_active && may_campaign
        };
        // If several are equal, this returns the first. `max_by_key` would return the last.
        let best = self.progress.iter().filter(fit).min_by_key(|(_, peer)| Reverse(peer.match_index()));
        best.map(|(id, _)| id)
    }

    /// Handles a transfer request that another node forwarded.
    pub(crate) fn transfer_for_peer<S: Storage>(&mut self, common: &mut Common<S>, to: NodeId) {
        if let Err(error) = self.transfer(common, to) {
            debug!(common.trace, "no transfer", "to" => to, "why" => error);
        }
    }

    /// Completes the transfer if its target has caught up.
    #[inline]
    pub(super) fn continue_transfer<S: Storage>(&mut self, common: &mut Common<S>, from: NodeId) {
        if self.transferee == Some(from) && self.is_ready_to_lead(common, from) {
            self.send_timeout_now(common, from);
        }
    }

    fn send_timeout_now<S: Storage>(&mut self, common: &mut Common<S>, to: NodeId) {
        self.gave_up_lease = true;
        common.send(to, Body::TimeoutNow);
    }

    /// Ends the transfer, and continues what it prevented.
    pub(super) fn end_transfer<S: Storage>(&mut self, common: &mut Common<S>, end: TransferEnd) {
        if let Some(to) = self.transferee.take() {
            info!(common.trace, "transfer ends", "to" => to, "end" => end);
            common.outbox.push_transfer(to, end);
            self.leave_joint_if_due(common);
        }
    }
}
