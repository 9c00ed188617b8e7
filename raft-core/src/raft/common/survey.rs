//! The survey, by which a node that can't commit finds out whether the others could do without it.
//!
//! ```text
//!   origin ──▶ hub ──▶ voter
//!   origin ◀── hub ◀──┘
//! ```
//!
//! The origin sends a note along this route for each two other voters. A node passes it on only if it has
//! full standing and accepts entries, and only once its earlier writes are durable. So a hub whose notes
//! return from a quorum has what a leader needs. Dead, hung and empty nodes return nothing.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use raft_proto::{Body, Heartbeat, HeartbeatReply, Index, Message, NodeId, Term};

use super::Common;
use crate::membership::PendingChange;
use crate::quorum::JointQuorum;
use crate::raft::context::{Context, Route};
use crate::report::Standing;
use crate::storage::Storage;

/// The origin's record of a survey.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Survey {
    /// The term that the origin leads, or has led.
    term: Term,
    /// The tick at which it began, which tells it from earlier ones.
    began: u64,
    /// For each hub and voter, whether the note has returned.
    routes: BTreeMap<(NodeId, NodeId), bool>,
    /// The origin's unapplied change of the voters, which others may have applied.
    change: Option<Box<PendingChange>>,
    /// The highest commit index on any route.
    commit: Index,
}

impl Survey {
    pub(crate) fn new<S: Storage>(common: &mut Common<S>) -> Survey {
        let change = common.pending_change(common.log.last().index).ok().flatten();
        let next = change.iter().flat_map(|change| change.voters.voters());
        let all = common.membership.voters().voters().chain(next);
        let others: Vec<NodeId> = all.filter(|id| *id != common.id()).collect();
        // `collect` would link a sort, which is large.
        let mut routes = BTreeMap::new();
        routes.extend(others.iter().flat_map(|hub| others.iter().map(|voter| ((*hub, *voter), false))));
        Survey {
            term: common.term(),
            began: common.clock.now(),
            routes,
            change,
            commit: common.log.committed(),
        }
    }

    /// Begins again after the origin has given way, on the routes that have worked. A node that knows no
    /// surveys would take a note for a sign that the origin still leads.
    pub(super) fn renew<S: Storage>(&mut self, common: &mut Common<S>) {
        self.began = common.clock.now();
        self.routes.retain(|_, has_returned| core::mem::take(has_returned));
        self.send(common);
    }

    /// Sends the notes that haven't returned, in one heartbeat for each hub.
    pub(crate) fn send<S: Storage>(&self, common: &mut Common<S>) {
        let (origin, began, commit) = (common.id(), self.began, self.commit);
        let open: Vec<_> =
            self.routes.iter().filter(|(_, has_returned)| !**has_returned).map(|(route, _)| *route).collect();
        for routes in open.chunk_by(|a, b| a.0 == b.0) {
            let Some((&(hub, voter), more)) = routes.split_first() else { continue };
            let first = Route { origin, voter, began, commit, returns: false };
            let context = first.encode_with(more.iter().map(|(_, voter)| *voter));
            common.send_in_term(
                hub,
                self.term,
                Body::Heartbeat(Heartbeat { context, ..Heartbeat::default() }),
            );
        }
    }

    pub(crate) fn on_return(&mut self, hub: NodeId, route: Route) {
        // A node that knows no surveys repeats the note as it is.
        if route.returns && route.began == self.began {
            self.routes.entry((hub, route.voter)).and_modify(|has_returned| *has_returned = true);
            self.commit = self.commit.max(route.commit);
        }
    }

    /// Returns whether others know that a change of the voters is committed, and the origin doesn't.
    pub(crate) fn has_missed_change<S: Storage>(&self, common: &Common<S>) -> bool {
        self.change.as_ref().is_some_and(|it| common.log.committed() < it.index && it.index <= self.commit)
    }

    /// Returns whether a hub could commit with the voters that it reaches.
    pub(crate) fn has_quorum<S: Storage>(&self, common: &Common<S>) -> bool {
        let change = self.change.as_ref().filter(|change| change.index <= self.commit);
        let mut hubs = self.routes.keys().filter(|(hub, voter)| hub == voter);
        hubs.any(|&(hub, _)| {
            let helps = |id| self.routes.get(&(hub, id)) == Some(&true);
            let commits_after = |change: &PendingChange| {
                // The origin may lack nothing but the news that the change is committed.
                let is_uninformed = self.has_missed_change(common);
                // In a pair, the hub could also restore the other voter, which returns no notes until then.
                let restores = change.voters.is_pair() && change.voters.contains(hub) && helps(hub);
                let would_help = |id| id == common.id() || restores;
                common.commits(&change.voters, |id| helps(id) || (is_uninformed && would_help(id)))
            };
            common.commits(common.membership.voters(), helps) || change.is_some_and(|it| commits_after(it))
        })
    }
}

/// Returns the message for a note. Nodes that know no surveys ignore it.
fn body(route: Route) -> Body {
    Body::HeartbeatReply(HeartbeatReply { context: Context::Survey(route).encode_for_any() })
}

impl<S: Storage> Common<S> {
    /// Returns whether an entry is committed once these voters hold it.
    pub(crate) fn commits(&self, voters: &JointQuorum, holds: impl Fn(NodeId) -> bool) -> bool {
        let group = |id| self.groups.as_ref().map_or(1, |groups| groups.of(id));
        voters.group_committed_index(|id| (Index::new(holds(id).into()), group(id))) > Some(Index::ZERO)
    }

    /// Passes on the note of another node's survey, in the origin's term.
    pub(crate) fn pass_on(&mut self, from: NodeId, term: Term, route: Route) {
        // Two nodes must not leave the next campaign to each other, so the earlier leader gets no help.
        let both_yield = self.yields_after().is_some_and(|own| term < own);
        if self.standing() != Standing::Full || self.log.is_frozen(self.term()) || both_yield {
            return self.count_dropped();
        }
        let (me, commit) = (self.id(), route.commit.max(self.log.committed()));
        if route.returns {
            return self.send_in_term(route.origin, term, body(route));
        }
        let returns = route.voter == me;
        let to = if returns { from } else { route.voter };
        self.outbox.held.push(Message { from: me, to, term, body: body(Route { commit, returns, ..route }) });
    }
}
