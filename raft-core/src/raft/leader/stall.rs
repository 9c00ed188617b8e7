//! A leader that makes no progress gives way, on evidence that the other voters can do better.
//!
//! Heartbeat replies prove little: their sender may be catching up, its disk may hang, or appends may not
//! reach it. Meanwhile the heartbeats keep it from electing another leader. So once per election timeout,
//! the leader checks whether it still waits for the same thing. If so, it holds one [`Survey`] after another.
//!
//! A survey counts against the leader if it finds a quorum of others. Voters that the leader is still
//! bringing up to date are left out, because another leader would have to wait for them too.

use alloc::boxed::Box;

use raft_proto::NodeId;

use super::Leader;
use crate::progress::Progress;
use crate::raft::common::{Common, Survey};
use crate::raft::note::Route;
use crate::storage::Storage;

/// The number of surveys that must count against a leader until it gives way.
const MAX_STRIKES: u32 = 3;

/// The number of snapshots for a peer after which they seem to get lost.
const MAX_SNAPSHOT_ATTEMPTS: u8 = 3;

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
    /// `None` unless the check before had the same result.
    survey: Option<Box<Survey>>,
    strikes: u32,
}

impl Leader {
    /// Checks the progress of the last election timeout. Returns the evidence if this leader must give way.
    pub(super) fn check_progress<S: Storage>(&mut self, common: &mut Common<S>) -> Option<Box<Survey>> {
        let judges = common.config.check_quorum && common.judges_progress();
        // With any settings, a fence may need the followers to know of the stall.
        let awaited = if judges || self.catch_ups.is_some() { self.awaited(common) } else { None };
        let (awaited, number) = awaited.map_or((None, 0), |(what, at)| (Some(what), at));
        if awaited.is_none() || (awaited, number) != (self.stall.awaited, self.stall.number) {
            self.stall = Stall { awaited, number, ..Stall::default() };
            return None;
        }
        self.continue_surveys(common)
    }

    /// Repeats the survey until it has found a quorum, and then begins the next.
    #[cold]
    fn continue_surveys<S: Storage>(&mut self, common: &mut Common<S>) -> Option<Box<Survey>> {
        let is_new = !self.is_stalled();
        for (_, peer) in self.progress.iter_mut().filter(|(_, peer)| is_new || !peer.recently_active) {
            peer.snapshot_attempts = 0;
        }
        let done = self.stall.survey.take_if(|survey| survey.has_quorum(common, |_| true));
        let is_free = |id| self.progress.get(id).is_none_or(|peer| !self.is_updating(peer));
        if let Some(survey) = &done
            && common.config.check_quorum
            // Even with etcd's settings, outdated voters must not keep a node from catching up.
            && (common.judges_progress() || survey.has_missed_change(common))
            && survey.has_quorum(common, is_free)
        {
            self.stall.strikes = self.stall.strikes.saturating_add(1);
            if self.stall.strikes >= MAX_STRIKES.saturating_mul(common.backoff_factor())
                && !self.may_be_in_transit(common)
            {
                return done;
            }
        }
        let survey = self.stall.survey.get_or_insert_with(|| {
            self.progress.iter_mut().for_each(|(_, peer)| peer.is_served = false);
            Box::new(Survey::new(common))
        });
        survey.send(common);
        None
    }

    /// Returns whether this leader is bringing a peer up to date.
    fn is_updating(&self, peer: &Progress) -> bool {
        let restores =
            peer.is_snapshot() && peer.recently_active && peer.snapshot_attempts < MAX_SNAPSHOT_ATTEMPTS;
        restores || (peer.is_served && self.waits_for(peer))
    }

    fn waits_for(&self, peer: &Progress) -> bool {
        self.stall.awaited == Some(Awaited::Entry) && peer.match_index().get() < self.stall.number
    }

    /// Returns whether the next append to an awaited voter is so large that a slow link may still carry it.
    #[cold]
    fn may_be_in_transit<S: Storage>(&self, common: &mut Common<S>) -> bool {
        let carried = MIN_LINK_BYTES.saturating_mul(u64::from(self.stall.strikes));
        let limit = common.config.max_message_bytes;
        self.progress.iter().any(|(id, peer)| {
            let next = if peer.is_probe() { peer.next_index() } else { peer.match_index().next() };
            common.membership.is_voter(id)
                && peer.recently_active
                && self.waits_for(peer)
                && common.log.batch_from(next, limit).is_ok_and(|entries| entries.payload_len() > carried)
        })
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

    /// Returns whether this leader has waited for the same thing for a whole election timeout.
    pub(super) fn is_stalled(&self) -> bool {
        self.stall.survey.is_some()
    }

    pub(crate) fn on_survey_return(&mut self, hub: NodeId, route: Route) {
        if let Some(survey) = &mut self.stall.survey {
            survey.on_return(hub, route);
        }
    }
}
