//! A leader that makes no progress gives way, on evidence that the other voters can do better.
//!
//! Heartbeat replies prove little: their sender may be catching up, its disk may hang, or appends may not
//! reach it. Meanwhile the heartbeats keep it from electing another leader. So once per election timeout,
//! the leader checks whether it still waits for the same thing. If so, it holds one [`Survey`] after another.
//!
//! Each survey that finds a quorum of others puts one question to the leader: **will the work that it has in
//! flight end the wait?** If so, another leader would only have to begin that work again. After the third
//! no, the leader steps down. etcd's nodes don't reply to a survey, so a leader never gives way to them.

use alloc::boxed::Box;
use alloc::vec::Vec;

use raft_proto::NodeId;

use super::{Leader, sending};
use crate::progress::{Progress, Promises};
use crate::raft::common::{Common, Survey};
use crate::raft::context::Route;
use crate::storage::Storage;

/// The number of surveys that must count against a leader until it gives way.
const MAX_STRIKES: u32 = 3;

/// A link that carries this many bytes per election timeout is slow, not broken.
const MIN_LINK_BYTES: u64 = 128 << 10;

/// The oldest thing that a leader waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Awaited {
    /// Its own write of an entry that a quorum has.
    Disk,
    /// Its own write of the commit index, without which it can't apply a membership change.
    CommitSync,
    /// A quorum for an entry.
    Entry,
    /// A quorum for a round of reads.
    Round,
}

/// The result of the leader's last check of its progress.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Stall {
    awaited: Option<Awaited>,
    /// The index of the entry, or the number of the round.
    number: u64,
    /// The number of nodes that have the entry.
    holders: u16,
    /// `None` unless the check before had the same result.
    survey: Option<Box<Survey>>,
    /// The number of surveys that have found a quorum. Each has taken at least one election timeout.
    surveys: u32,
    /// The number of those that count against the leader.
    strikes: u8,
}

/// Returns how many strikes a leader takes, and for how many snapshot transfers it waits.
fn patience<S: Storage>(common: &Common<S>) -> u32 {
    MAX_STRIKES.saturating_mul(common.backoff_factor())
}

impl Leader {
    /// Checks the progress of the last election timeout. Returns the evidence if this leader must give way.
    pub(super) fn check_progress<S: Storage>(&mut self, common: &mut Common<S>) -> Option<Box<Survey>> {
        // With any settings, a fence may need the followers to know of the stall.
        let awaited = if common.rules().judges_progress || self.catch_ups.is_some() {
            self.awaited(common)
        } else {
            None
        };
        let Some((awaited, number)) = awaited.map(|(what, at)| (Some(what), at)) else {
            self.stall = Stall::default();
            return None;
        };
        let holds = |(_, peer): &(NodeId, &Progress)| peer.match_index().get() >= number;
        let holders =
            if awaited == Some(Awaited::Entry) { self.progress.iter().filter(holds).count() } else { 0 };
        let holders = u16::try_from(holders).unwrap_or(u16::MAX);
        if (awaited, number) != (self.stall.awaited, self.stall.number) || holders > self.stall.holders {
            self.stall = Stall { awaited, number, holders, ..Stall::default() };
            return None;
        }
        self.continue_surveys(common)
    }

    /// Repeats the survey until it has found a quorum, and then begins the next.
    #[cold]
    fn continue_surveys<S: Storage>(&mut self, common: &mut Common<S>) -> Option<Box<Survey>> {
        let done = self.stall.survey.take_if(|survey| survey.has_quorum(common));
        if let Some(survey) = &done
            // Even with etcd's settings, outdated voters must not keep a node from catching up.
            && (common.rules().judges_progress || common.config.check_quorum && survey.has_missed_change(common))
        {
            self.stall.surveys = self.stall.surveys.saturating_add(1);
            if !self.expects_quorum(common) {
                self.stall.strikes = self.stall.strikes.saturating_add(1);
            }
            if u32::from(self.stall.strikes) >= patience(common) {
                return done;
            }
        }
        let survey = self.stall.survey.get_or_insert_with(|| {
            self.progress.iter_mut().for_each(|(_, peer)| peer.begin_survey());
            Box::new(Survey::new(common))
        });
        survey.send(common);
        None
    }

    /// Returns whether the work in flight will end the wait: this leader's disk works, and a quorum has what
    /// the leader waits for, or is receiving it.
    fn expects_quorum<S: Storage>(&self, common: &mut Common<S>) -> bool {
        let (me, number) = (common.id(), self.stall.number);
        let has = |peer: &Progress| match self.stall.awaited {
            Some(Awaited::Round) => peer.answers_fully() && peer.acked_round() >= number,
            _ => peer.counted_match().get() >= number,
        };
        let disk_works = matches!(self.stall.awaited, Some(Awaited::Entry | Awaited::Round))
            && (common.log.durable() == common.log.last().index
                || self.progress.get(me).is_some_and(|own| own.has_advanced));
        let lacking = self.progress.iter().filter(|(id, peer)| *id != me && !has(peer));
        let receiving: Vec<NodeId> =
            lacking.filter(|(id, peer)| self.is_receiving(common, *id, peer)).map(|(id, _)| id).collect();
        let will_have = |id| id == me || receiving.contains(&id) || self.progress.get(id).is_some_and(has);
        disk_works && !receiving.is_empty() && common.commits(common.membership.voters(), will_have)
    }

    /// Returns whether a peer that counts is advancing, needs more than could have arrived by now, or only
    /// waits for the caller to end its pause.
    fn is_receiving<S: Storage>(&self, common: &mut Common<S>, id: NodeId, peer: &Progress) -> bool {
        if !peer.recently_active || peer.promises() == Promises::Provisional {
            return false;
        }
        let timeouts = u64::from(self.stall.surveys);
        if common.is_paused(id) || (peer.has_advanced && self.stall.awaited == Some(Awaited::Entry)) {
            return true;
        }
        match sending::next_entries(common, peer.first_unacknowledged()) {
            Ok(append) if !peer.is_snapshot() => {
                append.payload_len() > MIN_LINK_BYTES.saturating_mul(timeouts)
            }
            Ok(_) | Err(_) => {
                // The transport may send one snapshot after the other, so any will do that doesn't fail soon.
                let (now, timeout) = (common.clock.now(), common.clock.election_ticks());
                let is_running = |(_, any): (_, &Progress)| {
                    any.recently_active
                        && (any.lacks_snapshot()
                            || any.snapshot_end().is_none() && any.is_snapshot_overdue(now, timeout))
                };
                let limit =
                    u64::from(common.config.snapshot_retry_ticks).saturating_mul(patience(common).into());
                self.progress.iter().any(is_running) && timeouts.saturating_mul(timeout.into()) < limit
            }
        }
    }

    fn awaited<S: Storage>(&self, common: &Common<S>) -> Option<(Awaited, u64)> {
        let (durable, committed) = (common.log.durable(), common.log.committed());
        if durable < committed {
            Some((Awaited::Disk, durable.next().get()))
        } else if common.log.awaits_commit_sync() {
            Some((Awaited::CommitSync, common.log.delivered().next().get()))
        } else if committed < common.log.last().index {
            Some((Awaited::Entry, committed.next().max(self.term_start).get()))
        } else {
            self.reads.oldest_round().map(|round| (Awaited::Round, round))
        }
    }

    pub(crate) fn on_survey_return(&mut self, hub: NodeId, route: Route) {
        if let Some(survey) = &mut self.stall.survey {
            survey.on_return(hub, route);
        }
    }
}
