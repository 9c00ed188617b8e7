//! The order of succession, which lets the voters replace a leader at the same time without splitting the
//! vote.
//!
//! The paper avoids split votes by spreading the timeouts widely (§5.2), so a failover waits for the luck of
//! the draw. A pre-vote commits no node to anything, so rivals can use it to find out which goes first. The
//! followers of a leader therefore draw short timeouts. A follower that grants a rival its pre-vote stands
//! back for a few ticks, and so does a pre-candidate if the rival has the higher [`Rank`]. A rival that has
//! won its pre-vote goes first in any case, so a follower that refuses its vote stands back too.
//!
//! No voter has a turn of its own, so a dead or outdated one delays no other, and the draw spreads the
//! leaders of many groups. A node acts once for each rival and term, because the rival may be unable to
//! receive votes. If a campaign fails, the next timeout is the paper's.
//!
//! After a short outage, no node waits for another timeout. A leader that steps down without a successor asks
//! for pre-votes at once, and its followers don't ignore it. If it loses its quorum again soon, it may be the
//! cause, and lets the others go first. A pre-candidate repeats unanswered requests in each heartbeat
//! interval, for [`EAGER_CAMPAIGNS`].

use raft_proto::{Body, LogPosition, NodeId, RequestVote, Term};

use super::common::Common;
use super::rng::Rng;
use crate::storage::Storage;

/// The number of campaigns in a row in which a pre-candidate repeats its requests. In a longer outage, the
/// traffic of many groups matters more than one timeout.
pub(crate) const EAGER_CAMPAIGNS: u8 = 8;

/// The number of election timeouts after a lost quorum within which another loss is no coincidence.
const RECURRENCE_TIMEOUTS: u64 = 30;

/// A pre-candidate's place in the order of succession. The fields are compared from top to bottom, and the
/// higher rank goes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    last: LogPosition,
    priority: i64,
    term: Term,
    /// A number that all nodes compute alike, and that favours no id.
    lot: u64,
}

impl Rank {
    pub(crate) fn of(id: NodeId, term: Term, RequestVote { last, priority, .. }: RequestVote) -> Rank {
        let lot = Rng::new(term.get().rotate_left(32) ^ last.index.get(), id).next();
        Rank { last, priority, term, lot }
    }
}

/// Returns a fifth of the election timeout. That is twice the time which the guide allows for a round trip
/// and a sync.
fn fifth<S>(common: &Common<S>) -> u32 {
    common.clock.election_ticks().div_ceil(5)
}

/// Draws a short election timeout, because this node has found a leader.
#[cold]
pub(crate) fn on_leader_found<S: Storage>(common: &mut Common<S>) {
    if common.rules().orders_successors {
        let count = fifth(common).saturating_mul(2);
        common.clock.draw(&mut common.rng, count);
    }
}

/// Notes that this leader has lost its quorum. Returns whether it may ask for pre-votes at once. It would
/// always win, even if it is the only node that can't receive.
#[cold]
pub(crate) fn returns_at_once<S: Storage>(common: &mut Common<S>) -> bool {
    let now = common.clock.now();
    let is_rare = now >= common.election.returns_from;
    let pause = u64::from(common.clock.election_ticks()).saturating_mul(RECURRENCE_TIMEOUTS);
    common.election.returns_from = now.saturating_add(pause);
    is_rare && common.rules().orders_successors
}

/// Returns whether a message of this node's leader shows that it has stepped down. A delayed request from
/// before its election can't name an entry of its term.
pub(crate) fn has_resigned<S: Storage>(common: &Common<S>, body: &Body) -> bool {
    let (Body::PreVote(request) | Body::RequestVote(request)) = body else { return false };
    common.rules().orders_successors && request.last.term == common.term()
}

/// Returns whether this node acts on the request of a rival.
pub(crate) fn meets<S: Storage>(common: &mut Common<S>, rival: NodeId) -> bool {
    let halves = common.membership.voters();
    let place = halves.incoming.voters().iter().chain(halves.outgoing.voters()).position(|id| *id == rival);
    common.rules().orders_successors && place.is_some_and(|place| common.election.meet_rival(place))
}

/// Returns the tick until which this node stands back. By then, a rival that can win has asked for votes.
pub(crate) fn end_of_turn<S: Storage>(common: &mut Common<S>) -> u64 {
    // The next tick may come at once.
    let least = fifth(common).saturating_add(1);
    common.clock.now().saturating_add(least.saturating_add(common.rng.below(least)).into())
}
