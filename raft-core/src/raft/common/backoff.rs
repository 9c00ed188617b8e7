//! More patience while the cluster is too slow for the configured timeouts, and a turn for the others while
//! this node can't commit.
//!
//! A node doubles a factor for each term that ended too early, until writes are committed. The factor only
//! limits a wait. The node checks at each election timeout that the reason still holds, so a cluster whose
//! network recovers is hardly later than one that never backed off.

use alloc::boxed::Box;

use raft_proto::{Index, NodeId, Term};

use super::{Common, Survey};
use crate::raft::context::Route;
use crate::storage::Storage;

const MAX_FACTOR: u32 = 16;

/// The number of election timeouts after which the campaigns of others no longer defer a node's own.
const MAX_DEFERRAL: u64 = 5;

/// The factor for timeouts, with the term and the commit index at which it was last doubled.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Backoff {
    factor: u32,
    term: Term,
    commit: Index,
    /// After giving way: how many campaigns the node has skipped, and the survey that decides the next.
    yields: Option<(u64, Survey)>,
}

impl<S: Storage> Common<S> {
    fn current_backoff(&self) -> Option<&Backoff> {
        // Leaders that lose all large messages still commit the empty entry of each term.
        let terms = |backoff: &Backoff| self.log.last().term.get().saturating_sub(backoff.term.get());
        self.backoff.as_deref().filter(|backoff| self.log.committed().since(backoff.commit) <= terms(backoff))
    }

    /// Returns how many times longer than usual this node may wait for an election or for progress.
    pub(crate) fn backoff_factor(&self) -> u32 {
        self.current_backoff().map_or(1, |backoff| backoff.factor)
    }

    /// Doubles the factor, at most once per term.
    #[cold]
    pub(crate) fn back_off(&mut self) {
        if self.rules().judges_progress
            && self.current_backoff().is_none_or(|backoff| backoff.term != self.term())
        {
            let factor = self.backoff_factor().saturating_mul(2).min(MAX_FACTOR);
            let (term, commit) = (self.term(), self.log.committed());
            self.backoff = Some(Box::new(Backoff { factor, term, commit, yields: None }));
        }
    }

    /// Backs off because this leader makes no progress, and lets the others campaign first.
    #[cold]
    pub(crate) fn give_way(&mut self, evidence: Survey) {
        self.back_off();
        self.yield_again(0, evidence);
    }

    fn yield_again(&mut self, skipped: u64, mut survey: Survey) {
        survey.renew(self);
        if let Some(backoff) = &mut self.backoff {
            backoff.yields = Some((skipped, survey));
        }
    }

    /// Returns the term in which this node has given way, if it still lets the others campaign first.
    pub(super) fn yields_after(&self) -> Option<Term> {
        self.current_backoff().filter(|backoff| backoff.yields.is_some()).map(|backoff| backoff.term)
    }

    pub(crate) fn is_yielding(&self) -> bool {
        self.yields_after().is_some()
    }

    /// Handles a note that returns to this node after it has given way.
    pub(crate) fn on_survey_return(&mut self, hub: NodeId, route: Route) {
        if let Some(Backoff { yields: Some((_, survey)), .. }) = self.backoff.as_deref_mut() {
            survey.on_return(hub, route);
        }
    }

    /// Handles an election timeout. Returns whether the node leaves the campaign to the others.
    pub(crate) fn keeps_yielding(&mut self) -> bool {
        if !self.is_yielding() {
            return false;
        }
        // The campaigns of a broken node may defer the only one that can win.
        if let Some((skipped, survey)) = self.backoff.as_mut().and_then(|it| it.yields.take())
            && skipped < MAX_DEFERRAL.saturating_mul(self.backoff_factor().into())
            && survey.has_quorum(self)
        {
            self.yield_again(skipped.saturating_add(1), survey);
        }
        self.is_yielding()
    }

    /// Returns whether the node is still writing its vote. It then neither begins nor supports another
    /// campaign, which would end the present one before the vote has counted.
    pub(crate) fn is_casting_vote(&self) -> bool {
        !self.is_term_durable()
            && self.vote().is_some()
            && self.log.is_writing()
            && self.rules().judges_progress
    }

    /// Returns whether another node's campaign defers this node's own. It doesn't forever: a candidate with a
    /// short timeout may be unable to win.
    pub(crate) fn may_defer(&mut self) -> bool {
        let now = self.clock.now();
        let limit = u64::from(self.clock.election_ticks()).saturating_mul(MAX_DEFERRAL);
        if self.election.defers_until == 0 {
            self.election.defers_until = now.saturating_add(limit);
        }
        now < self.election.defers_until
    }

    /// Restarts the election timer for another node's campaign (§5.2).
    pub(crate) fn defer_campaign(&mut self) {
        if self.may_defer() {
            self.clock.restart_election();
        } else if !self.rules().judges_progress {
            // As in etcd, the node gets its turn by drawing a shorter timeout than the candidate.
            self.clock.restart(&mut self.rng);
        }
    }
}
