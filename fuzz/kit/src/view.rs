//! The part of a node's state that should outlast a crash.

use std::any::type_name;
use std::rc::Rc;

use raft_core::{HardState, Index, LogPosition, MemoryStorage, RawNode, Standing, Storage, Term};

use crate::duty::{Duty, Verdict, require};

/// More entries than a run appends. It keeps a wrong first index from exhausting the memory.
const MAX_TERMS: usize = 100_000;

/// The hard state and the shape of the log.
#[derive(Clone, Debug)]
pub(crate) struct View {
    pub(crate) hard_state: HardState,
    pub(crate) is_full: bool,
    pub(crate) applied: Index,
    /// The last index that is compacted.
    pub(crate) compacted: Index,
    pub(crate) last: LogPosition,
    /// The last index that the loop has acknowledged as durable.
    pub(crate) durable: Index,
    /// Whether the loop has taken each `Ready`, and acknowledged its write.
    pub(crate) is_acknowledged: bool,
    /// The terms that the node can read, from `last` backwards.
    terms: Rc<[Term]>,
}

/// Returns whether a storage is the loop's own, so that it may be durable by itself.
pub(crate) fn is_own<S>() -> bool {
    type_name::<S>() != type_name::<MemoryStorage>()
}

fn compacted<S: Storage>(node: &RawNode<S>) -> Index {
    node.storage().first_index().unwrap_or_default().prev()
}

impl View {
    pub(crate) fn of<S: Storage>(node: &RawNode<S>) -> View {
        let (inspect, compacted) = (node.inspect(), compacted(node));
        let (last, status) = (inspect.last_position(), inspect.basic_status());
        let indexes = (compacted.get()..=last.index.get()).rev().take(MAX_TERMS);
        View {
            hard_state: inspect.hard_state(),
            is_full: status.standing == Standing::Full,
            applied: node.applied_index(),
            compacted,
            last,
            durable: status.durable,
            is_acknowledged: status.writes_in_flight == 0 && !node.has_ready(),
            terms: indexes.map_while(|index| inspect.term_at(Index::new(index))).collect(),
        }
    }

    /// Returns whether the node hasn't changed.
    pub(crate) fn shows<S: Storage>(&self, node: &RawNode<S>) -> bool {
        self.hard_state == node.inspect().hard_state()
            && self.last == node.inspect().last_position()
            && self.applied == node.applied_index()
            && self.compacted == compacted(node)
    }

    pub(crate) fn position(&self, index: Index) -> Option<LogPosition> {
        let term = self.terms.get(usize::try_from(self.last.index.get().checked_sub(index.get())?).ok()?)?;
        Some(LogPosition::new(*term, index))
    }

    /// Returns whether the log has this entry, or has compacted its index.
    pub(crate) fn holds(&self, position: LogPosition) -> bool {
        position.index < self.compacted || self.position(position.index) == Some(position)
    }

    /// Returns the last durable entry that is known to be in a later log, too.
    pub(crate) fn kept_in(&self, later: &View) -> LogPosition {
        let positions = (0..=self.durable.get()).rev().map_while(|index| self.position(Index::new(index)));
        let mut kept = positions
            .filter(|it| it.index <= self.hard_state.commit || later.position(it.index) == Some(*it));
        kept.next().unwrap_or_default()
    }

    /// Checks that this restarted node remembers a term and the vote in it.
    pub(crate) fn remembers(&self, promised: HardState) -> Verdict {
        let HardState { term, vote, .. } = self.hard_state;
        require!(term >= promised.term, Duty::StoreHardState, "has term {term} instead of {}", promised.term);
        if let Some(candidate) = promised.vote.filter(|_| term == promised.term) {
            require!(
                vote == promised.vote,
                Duty::StoreHardState,
                "has forgotten its vote for node {candidate} in term {term}"
            );
        }
        Ok(())
    }

    /// Checks that this restarted node has all that the running one takes for durable. `change` is the index
    /// of the last applied membership change.
    pub(crate) fn equals(&self, running: &View, change: Index) -> Verdict {
        self.remembers(running.hard_state)?;
        let HardState { commit, catching_up, .. } = self.hard_state;
        require!(
            catching_up == running.hard_state.catching_up,
            Duty::StoreHardState,
            "has `catching_up: {catching_up}` instead of `{}`",
            !catching_up
        );
        require!(
            self.last == running.last,
            None,
            "has a log that ends at {} instead of {}",
            self.last,
            running.last
        );
        require!(
            commit >= change,
            Duty::StoreHardState,
            "has the commit index {commit}, although it has applied the membership change at index {change}"
        );
        Ok(())
    }

    /// Checks that this node, restarted in the middle of a turn, keeps the promises from before the turn.
    pub(crate) fn is_between(&self, before: &View, after: &View, kept: LogPosition) -> Verdict {
        self.remembers(before.hard_state)?;
        require!(self.holds(kept) || self.hard_state.catching_up, None, "has lost the entry {kept}");
        require!(
            !self.is_full || before.is_full || after.is_full,
            None,
            "has full standing, although it hasn't caught up"
        );
        Ok(())
    }
}
