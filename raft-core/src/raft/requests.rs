//! The caller's proposals, and the requests that outlive the role in which they began.

use alloc::vec::Vec;

use raft_proto::{Body, Entry, LogPosition, NodeId, Propose, ReadIndexReply, Receipt, Term};

use super::context::Greeting;
use super::leader::{Appended, Leader};
use super::overdue::{self, ReadRound, Watch};
use super::tickets::Forwards;
use super::{Raft, Role};
use crate::error::ProposeError;
use crate::report::{ConfChangeRefusal, Proposal};
use crate::storage::Storage;

/// The requests that wait for another node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Waits {
    forwards: Forwards,
    watch: Watch,
}

impl Waits {
    pub(super) fn next_due(&self) -> u64 {
        self.forwards.next_due().min(self.watch.next_due())
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.forwards.shrink_to_fit();
    }
}

impl<S: Storage> Raft<S> {
    /// Proposes entries of this node's caller, and drains their buffer.
    #[inline(never)]
    pub(crate) fn propose(
        &mut self,
        entries: &mut Vec<Entry>,
    ) -> Result<(Proposal, Option<ConfChangeRefusal>), ProposeError> {
        if entries.is_empty() {
            return Err(ProposeError::Empty);
        }
        let Role::Leader(leader) = &mut self.role else {
            return self.forward(entries).map(|to| (Proposal::Forwarded { to }, None));
        };
        let Appended { first, last, refused } = leader.propose(&mut self.common, entries)?;
        Ok((Proposal::Appended { term: self.common.term(), first, last }, refused))
    }

    /// Forwards proposals of this node's caller. Returns the leader.
    #[inline(never)]
    fn forward(&mut self, entries: &mut Vec<Entry>) -> Result<NodeId, ProposeError> {
        let (common, members) = (&self.common, &self.common.membership);
        // A node that knows no members is still joining.
        let is_removed = !members.is_empty() && !members.contains(common.id());
        if is_removed && common.config.forward_proposals && common.rules().uses_tickets {
            return Err(ProposeError::NotInConfiguration);
        }
        let to = self.forwards_to()?;
        let forwards = &mut self.waits.get_or_insert_default().forwards;
        forwards.propose(&mut self.common, to, entries.drain(..).collect()).map(|()| to)
    }

    /// Returns the leader to which this node forwards proposals, although it doesn't lead.
    fn forwards_to(&self) -> Result<NodeId, ProposeError> {
        let Role::Follower(follower) = &self.role else { return Err(ProposeError::Campaigning) };
        let leader = follower.leader.ok_or(ProposeError::NoLeader)?;
        if self.common.config.forward_proposals {
            Ok(leader)
        } else {
            Err(ProposeError::NotLeader { leader })
        }
    }

    /// Handles a proposal without a ticket: appends it, or passes it on.
    pub(super) fn on_proposal(&mut self, from: NodeId, propose: &Propose) -> Result<(), ProposeError> {
        if let Role::Leader(leader) = &mut self.role {
            return leader.propose(&mut self.common, &mut propose.entries.to_vec()).map(drop);
        }
        let leader = self.forwards_to()?;
        self.common.forward(from, leader, Body::Propose(propose.clone()));
        Ok(())
    }

    /// Returns the number of the last proposal that was forwarded, or zero.
    pub(crate) fn last_forward(&self) -> u64 {
        self.waits.as_ref().map_or(0, |waits| waits.forwards.last())
    }

    /// Returns whether a forwarded proposal has no outcome yet.
    pub(crate) fn awaits_receipt(&self) -> bool {
        self.waits.as_ref().is_some_and(|waits| waits.forwards.next_due() != u64::MAX)
    }

    /// Greets the leader before the first proposal needs its answer.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(super) fn on_leader_heard(&mut self, leader: NodeId) {
        if self.common.config.forward_proposals {
            self.greet(leader);
        }
    }

    #[inline(never)]
    fn greet(&mut self, leader: NodeId) {
        if self.common.rules().uses_tickets {
            self.waits.get_or_insert_default().forwards.greet(&mut self.common, leader);
        }
    }

    pub(super) fn on_receipt(&mut self, term: Term, receipt: &Receipt) {
        let Some(waits) = &mut self.waits else { return self.common.count_dropped() };
        if let Some(position) = waits.forwards.on_receipt(&mut self.common, term, receipt) {
            self.watch(position, None);
        }
    }

    /// Handles the leader's answer to a read, or the greeting that a leader without tickets repeats.
    pub(super) fn on_read_reply(&mut self, from: NodeId, reply: &ReadIndexReply) {
        let Raft { common, role: Role::Follower(follower), waits } = self else {
            return self.common.count_dropped();
        };
        if let Some(waits) = waits
            && Greeting::decode(&reply.context).is_some()
        {
            return waits.forwards.on_greeted(common, false);
        }
        follower.on_read_reply(common, from, reply);
        self.watch(LogPosition::new(self.common.term(), reply.index), None);
    }

    /// Notes what the writes and reads of a leader wait for.
    pub(super) fn watch_leader(&mut self) {
        self.watch(self.common.log.last(), self.read_round());
    }

    /// Notes that the caller waits for an entry. A leader watches its own entries by itself.
    #[inline]
    pub(crate) fn watch_write(&mut self, position: LogPosition) {
        if self.leader().is_none() || position.term != self.common.term() {
            self.watch(position, None);
        }
    }

    fn read_round(&self) -> ReadRound {
        Some((self.common.term(), self.leader().and_then(Leader::awaited_round)?))
    }

    fn watch(&mut self, position: LogPosition, round: ReadRound) {
        let waits = position.index > overdue::delivered(&self.common) || round.is_some();
        if waits && self.common.rules().reports_overdue {
            self.waits.get_or_insert_default().watch.note(&mut self.common, position, round);
        }
    }

    /// Handles the end of a role, or of a follower's trust in its leader.
    pub(super) fn on_leader_gone(&mut self) {
        if self.leader().is_some() {
            self.watch(self.common.log.last(), None);
        }
        if let Some(waits) = &mut self.waits {
            waits.forwards.drop_held(&mut self.common);
        }
    }

    /// Serves a follower's reads that waited for a precommitted index, and decides the tickets of earlier
    /// terms. Many messages can raise the commit index, so this runs once, for the `Ready` that reports it.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(crate) fn on_commit_reported(&mut self) {
        if let Role::Follower(follower) = &mut self.role {
            follower.release_reads(&mut self.common);
        }
        if self.waits.is_some() {
            self.decide_tickets();
        }
    }

    #[inline(never)]
    fn decide_tickets(&mut self) {
        self.waits.iter_mut().for_each(|waits| waits.forwards.on_committed(&mut self.common));
    }

    /// Runs the timers of the requests.
    #[cold]
    pub(super) fn tick_waits(&mut self) {
        let round = self.read_round();
        let Some(waits) = &mut self.waits else { return };
        waits.forwards.tick(&mut self.common);
        waits.watch.tick(&mut self.common, round);
        // Most nodes never forward, and need this memory only for a moment.
        self.waits.take_if(|waits| waits.forwards.is_unused() && waits.next_due() == u64::MAX);
        let next = self.next_due();
        self.common.clock.sleep_until(next);
    }

    /// Hashes the forwarded proposals. Overdue requests only concern the caller.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn hash_waits(&self, state: &mut impl core::hash::Hasher) {
        let forwards = self.waits.as_ref().map(|waits| &waits.forwards);
        core::hash::Hash::hash(&forwards.filter(|forwards| !forwards.is_unused()), state);
    }
}
