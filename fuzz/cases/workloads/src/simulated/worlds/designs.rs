//! The kinds of world in which raft-core is behind by design. Each excuses only the price of that design.

use super::draw::{Bulk, Disturbance, IMPORT_COMMANDS, World};
use super::judge::Excess;
use super::measures::{Measure, Phase};
use crate::simulated::model::{Log, MILLISECOND};
use crate::simulated::store::SNAPSHOT_TIMEOUTS;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Design {
    /// A large append may be slow rather than lost, so the leader waits up to a timeout before it sends a
    /// copy, or three for several. Copies at once would jam a slow link.
    PatientWithLargeAppends,
    /// A leader without a quorum is replaced after one timeout, and not after up to two. So an outage of
    /// about that length costs an election, which others may be spared.
    PromptFailover,
    /// A leader that loses its quorum again and again may be the cause, so it lets the others go first. If it
    /// isn't, each outage lasts up to a timeout longer. If it is, the others write on during its outages, so
    /// it can need a snapshot after each.
    SuspectedLeader,
    /// The first successors campaign at short intervals, and overlap if a round trip is longer than those.
    OrderedSuccession,
    /// A forwarded write is valid in one term, so that no later leader appends a write that was reported as
    /// lost. So those in flight to a leader aren't appended if it transfers leadership, whereas a plain
    /// proposal would be forwarded again. The worlds' clients don't retry them.
    TicketsOfOneTerm,
}

impl Design {
    pub(super) fn explaining(world: &World, excess: &Excess) -> Option<Design> {
        use Disturbance::{Broken, Crash, Dark, Deaf, Delay, Down, Loss, Mute, Reset};
        use Measure::{
            ApplyLag, BytesSent, CatchUpTime, Elections, FailedWrites, LongestPause, PausedTime, ReadP99,
            StorageReads, UnknownWrites, WriteP99,
        };

        if is_price_of_tickets(world, excess.phase, excess.measure, excess.own - excess.other) {
            return Some(Design::TicketsOfOneTerm);
        }
        if excess.phase != Phase::During || matches!(excess.measure, BytesSent | StorageReads) {
            return None;
        }
        let loses = matches!(world.disturbance, Broken | Reset | Deaf | Mute | Dark | Loss);
        let (tick, timeout) = (world.model.timing.tick, world.model.timing.timeout());
        let waits = match excess.measure {
            LongestPause | CatchUpTime | ApplyLag | WriteP99 | ReadP99 => 1,
            PausedTime => world.count,
            FailedWrites | UnknownWrites | BytesSent | StorageReads | Elections => 0,
        };
        let cuts_leader = world.disturbance == Delay
            || world.hits_leader && matches!(world.disturbance, Broken | Deaf | Mute | Dark | Down | Crash);
        let is_short_wait = excess.own - excess.other <= waits * timeout / MILLISECOND;
        let recurs = cuts_leader && world.count > 1 && world.length >= timeout * 8 / 10;
        let is_one_snapshot = world.model.log == Log::Compacted
            && excess.measure == CatchUpTime
            && excess.own - excess.other <= (u64::from(SNAPSHOT_TIMEOUTS) * timeout + tick) / MILLISECOND;
        let is_shared_wait = excess.own - excess.other <= 3 * waits * timeout / MILLISECOND;
        if loses && world.has_large_appends() && is_shared_wait {
            Some(Design::PatientWithLargeAppends)
        } else if recurs && (is_short_wait || is_one_snapshot) {
            Some(Design::SuspectedLeader)
        } else if cuts_leader && world.is_slow() {
            Some(Design::OrderedSuccession)
        } else if cuts_leader && (timeout * 8 / 10..2 * timeout).contains(&world.length) {
            // The writes that the old leader has taken meanwhile are lost with it.
            matches!(excess.measure, Elections | FailedWrites | UnknownWrites)
                .then_some(Design::PromptFailover)
        } else {
            None
        }
    }
}

/// Returns whether the `rise` of a cost is at most the import that was in flight at each transfer, and the
/// writes of a round trip.
fn is_price_of_tickets(world: &World, phase: Phase, measure: Measure, rise: u64) -> bool {
    let is_import = phase == Phase::During && matches!(world.bulk, Bulk::Import(_));
    if !(world.model.precommits && world.disturbance == Disturbance::Transfer && is_import) {
        return false;
    }
    let in_flight = IMPORT_COMMANDS + world.model.round_trip.div_ceil(world.interval);
    let is_failure = matches!(measure, Measure::FailedWrites | Measure::UnknownWrites);
    // The bytes are divided by those that are committed, which then lack the import.
    measure == Measure::BytesSent || is_failure && rise <= world.count * in_flight
}
