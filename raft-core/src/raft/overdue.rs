//! Notices requests that wait for a commit or a disk write which doesn't come, so that the caller can give
//! them up.
//!
//! The node keeps no list of requests, only the highest position for which any waits. That position is due at
//! the second check after it was noted, or at the first if nothing else was waiting.
//!
//! The core counts this time for `Pending`, which has no clock, so no loop can forget a call. It drops no
//! request, because a leader's waiting reads are its evidence of a stall.

use raft_proto::{Index, LogPosition, Term};

use super::common::Common;
use crate::outcome::Overdue;
use crate::storage::Storage;

/// The number of election timeouts between two checks. It is well above the time in which a stalled leader is
/// replaced.
const PERIOD: u64 = 10;

/// The oldest round for which a leader's reads wait, with its term.
pub(super) type ReadRound = Option<(Term, u64)>;

/// What requests wait for.
#[derive(Clone, Debug, Default)]
pub(super) struct Watch {
    /// `None` while nothing waits.
    check_at: Option<u64>,
    /// What was waiting when this period began.
    position: LogPosition,
    round: ReadRound,
    /// The highest position that was noted since.
    later: LogPosition,
}

/// Returns the last index that only the state machine has yet to apply.
pub(super) fn delivered<S: Storage>(common: &Common<S>) -> Index {
    // A received snapshot counts as delivered, but can be restored only once it is durable.
    if common.log.has_pending_snapshot() { common.log.applied() } else { common.log.delivered() }
}

/// Returns the last index that the node can deliver without the help of another node, or of its disk.
fn deliverable<S: Storage>(common: &Common<S>) -> Index {
    let log = &common.log;
    let is_stopped =
        log.snapshot_request().is_some() || log.awaits_commit_sync() || log.has_pending_snapshot();
    if is_stopped { delivered(common) } else { log.apply_limit() }
}

impl Watch {
    pub(super) fn next_due(&self) -> u64 {
        self.check_at.unwrap_or(u64::MAX)
    }

    /// Notes that requests may wait for this position, and for this round.
    pub(super) fn note<S: Storage>(
        &mut self,
        common: &mut Common<S>,
        position: LogPosition,
        round: ReadRound,
    ) {
        if self.check_at.is_some() {
            self.later = self.later.max(position);
            return;
        }
        let period = u64::from(common.clock.election_ticks()).saturating_mul(PERIOD);
        let check_at = Some(common.clock.now().saturating_add(period));
        *self = Watch { check_at, position, round, later: LogPosition::ZERO };
        common.clock.wake();
    }

    /// Reports what has waited for a whole period. `round` is the one for which reads wait now.
    pub(super) fn tick<S: Storage>(&mut self, common: &mut Common<S>, round: ReadRound) {
        if common.clock.now() < self.next_due() {
            return;
        }
        let watched = core::mem::take(self);
        // An entry of a later term decides all requests of earlier ones.
        let position = |index| LogPosition::new(common.log.term(index).unwrap_or_default(), index);
        let (reached, delivered) = (position(deliverable(common)), position(delivered(common)));
        let unconfirmed_reads = round.is_some() && round == watched.round;
        let is_overdue = watched.position > reached;
        if is_overdue || unconfirmed_reads {
            common.outbox.events().overdue =
                Some(Overdue { after: reached.index, through: watched.position, unconfirmed_reads });
        }
        // Until an entry is delivered, the disk can still hang, or the caller can request a snapshot.
        let open = watched.later.max(watched.position);
        let ended = if is_overdue { watched.position } else { delivered };
        if open > ended || round.is_some() {
            self.note(common, if open > ended { open } else { LogPosition::ZERO }, round);
        }
    }
}
