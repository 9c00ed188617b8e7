//! A leader that makes no progress gives way if the other voters might do better.
//!
//! Heartbeat replies prove little: their sender may be catching up, its disk may hang, or appends may not
//! reach it. Meanwhile the heartbeats keep it from electing another leader. So once per election timeout,
//! the leader checks whether it still waits for the same thing. If so, it starts to ask the voters whether
//! they are *busy*: writing or catching up.
//!
//! Another leader would have to wait for a busy voter too. Each further timeout therefore counts against the
//! leader only if the remaining voters are a quorum without it. Unresponsive voters are among these, because
//! they may be partitioned from the leader alone.

use alloc::boxed::Box;

use bytes::Bytes;
use raft_proto::{Heartbeat, Index, LogPosition};

use super::Leader;
use crate::membership::PendingChange;
use crate::progress::{Progress, Promises};
use crate::raft::common::{BUSY_QUERY, Common};
use crate::storage::Storage;

/// The number of election timeouts that must count against a leader until it gives way.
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
    /// A second commit group for an entry that a quorum has.
    Group,
    /// A quorum for a round of reads.
    Round,
}

/// The result of the leader's last check of its progress.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct Stall {
    awaited: Option<Awaited>,
    /// The index of the entry, or the number of the round.
    number: u64,
    /// Whether the check before had the same result.
    is_repeated: bool,
    /// Whether a follower has reached another commit group since that check.
    is_group_reachable: bool,
    strikes: u32,
}

impl Stall {
    fn awaits_entry(&self) -> bool {
        matches!(self.awaited, Some(Awaited::Entry | Awaited::Group))
    }
}

impl Leader {
    /// Notes that a follower reaches a voter of another commit group.
    pub(crate) fn on_group_reachable(&mut self) {
        self.stall.is_group_reachable = true;
    }

    /// Checks the progress of the last election timeout. Returns whether this leader must give way.
    pub(super) fn must_give_way<S: Storage>(&mut self, common: &mut Common<S>) -> bool {
        let (awaited, number) = self.awaited(common).map_or((None, 0), |(what, at)| (Some(what), at));
        if awaited.is_none() || (awaited, number) != (self.stall.awaited, self.stall.number) {
            self.stall = Stall { awaited, number, ..Stall::default() };
            return false;
        }
        if self.stall.is_repeated && self.could_others_lead(common) {
            self.stall.strikes = self.stall.strikes.saturating_add(1);
        }
        (self.stall.is_repeated, self.stall.is_group_reachable) = (true, false);
        self.stall.strikes >= MAX_STRIKES.saturating_mul(common.backoff_factor())
            && !self.may_be_in_transit(common)
    }

    /// Returns whether the append with the awaited entry is so large that a slow link may still carry it.
    #[cold]
    fn may_be_in_transit<S: Storage>(&self, common: &mut Common<S>) -> bool {
        let carried = MIN_LINK_BYTES.saturating_mul(u64::from(self.stall.strikes));
        let (next, limit) = (common.log.committed().next(), common.config.max_message_bytes);
        self.stall.awaits_entry()
            && common.log.batch_from(next, limit).is_ok_and(|entries| entries.payload_len() > carried)
    }

    fn awaited<S: Storage>(&self, common: &Common<S>) -> Option<(Awaited, u64)> {
        if !(common.config.check_quorum && common.judges_progress()) {
            return None;
        }
        let (durable, last) = (common.log.durable(), common.log.last().index);
        let committed = common.log.committed();
        let next = committed.next().max(self.term_start);
        let is_held = || self.progress.committed_index(common.membership.voters()) >= Some(next);
        if durable < committed {
            Some((Awaited::Disk, durable.next().get()))
        } else if common.log.awaits_commit_sync() {
            Some((Awaited::CommitSync, common.log.delivered().next().get()))
        } else if committed < last {
            let what = if common.groups.is_some() && is_held() { Awaited::Group } else { Awaited::Entry };
            Some((what, next.get()))
        } else {
            self.reads.oldest_round().map(|round| (Awaited::Round, round))
        }
    }

    /// Returns whether another leader might make progress.
    fn could_others_lead<S: Storage>(&self, common: &Common<S>) -> bool {
        let (now, timeout) = (common.clock.now(), common.clock.election_ticks());
        let is_occupied = |peer: &Progress| {
            let is_slow = peer.is_busy && (!peer.has_advanced || peer.promises() == Promises::Provisional);
            let is_behind = peer.has_advanced && peer.match_index().get() < self.stall.number;
            // The first timeout of each transfer counts, because this leader's snapshots may all get lost.
            let restores =
                peer.is_snapshot() && peer.recently_active && peer.is_snapshot_overdue(now, timeout);
            is_slow || restores || (is_behind && self.stall.awaits_entry())
        };
        if self.stall.awaited == Some(Awaited::Group) {
            let is_awaited =
                |(id, peer): (_, &Progress)| common.may_be_awaited(id, common.id()) && is_occupied(peer);
            let own_disk_hangs = common.log.durable().get() < self.stall.number;
            return own_disk_hangs
                || (self.stall.is_group_reachable && !self.progress.iter().any(is_awaited));
        }
        let is_free = |id| id != common.id() && !self.progress.get(id).is_some_and(is_occupied);
        // Other nodes may know that an inherited change is committed, and so need only its new voters.
        let inherited = self.change_before(common, self.term_start);
        common.membership.voters().is_quorum(is_free)
            || inherited.is_some_and(|change| change.voters.is_quorum(|id| id == common.id() || is_free(id)))
            || self.committed_change(common).is_some_and(|change| change.voters.is_quorum(is_free))
    }

    /// Returns the committed change of the voters that other nodes may have applied before this one.
    fn committed_change<S: Storage>(&self, common: &Common<S>) -> Option<Box<PendingChange>> {
        if !self.has_pending_conf_change(common) {
            return None;
        }
        common.pending_change(common.log.committed().min(self.pending_conf_index)).ok()?
    }

    /// Returns whether this leader has waited for the same thing for a whole election timeout.
    #[inline]
    pub(super) fn is_stalled(&self) -> bool {
        self.stall.is_repeated
    }

    /// Asks the other voters whether they are busy.
    #[cold]
    pub(super) fn query_voters<S: Storage>(&self, common: &mut Common<S>) {
        for (id, _) in self.progress.iter() {
            if id != common.id() && common.membership.is_voter(id) {
                common.send_heartbeat(id, || Heartbeat {
                    commit: Index::ZERO,
                    match_position: LogPosition::ZERO,
                    context: Bytes::from_static(BUSY_QUERY),
                });
            }
        }
    }
}
