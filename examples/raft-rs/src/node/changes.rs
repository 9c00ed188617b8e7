//! The committed membership changes, by their index.
//!
//! `apply_conf_change` doesn't say which entry it means. Programs decline changes, and some apply them from
//! their own log before they are delivered. Such a program then either skips the entry, or applies it again.

use std::collections::VecDeque;

use raft_core::{ConfChangeV2, Entry};

/// The changes that the core has handed out, until the program is done with them.
#[derive(Default)]
pub(super) struct Changes {
    /// Those that the program hasn't applied, in the order of the log.
    unapplied: VecDeque<Change>,
    /// Those that it has applied before they were delivered.
    early: Vec<Change>,
}

struct Change {
    index: u64,
    change: ConfChangeV2,
}

/// The meaning of a call of `apply_conf_change`.
pub(super) enum Call {
    First,
    /// The program has applied this entry already.
    Repeated,
}

impl Changes {
    #[cold]
    pub(super) fn add(&mut self, entries: &[Entry]) {
        self.unapplied.extend(entries.iter().filter_map(|entry| {
            Some(Change { index: entry.index.get(), change: entry.payload.as_conf_change()? })
        }));
    }

    /// Matches a call to its entry, if there is one. A program may alter a change that was delivered.
    pub(super) fn claim(&mut self, change: &ConfChangeV2, delivered: u64) -> Option<Call> {
        let is_same =
            |it: &Change| it.change.transition == change.transition && it.change.changes == change.changes;
        if self.early.iter().any(|it| it.index <= delivered && is_same(it)) {
            return Some(Call::Repeated);
        }
        let same = self.unapplied.iter().position(is_same);
        let at = same.or_else(|| self.unapplied.iter().position(|it| it.index <= delivered))?;
        self.early.extend(self.unapplied.remove(at).filter(|it| it.index > delivered));
        Some(Call::First)
    }

    /// Returns the index of the last change that was applied before it was delivered.
    pub(super) fn last_early(&self) -> Option<u64> {
        self.early.iter().map(|it| it.index).max()
    }

    /// Forgets the changes up to `index`.
    #[inline]
    pub(super) fn forget_up_to(&mut self, index: u64) {
        if !(self.unapplied.is_empty() && self.early.is_empty()) {
            self.unapplied.drain(..self.unapplied.partition_point(|it| it.index <= index));
            self.early.retain(|it| it.index > index);
        }
    }

    /// Forgets the changes that a snapshot makes obsolete. The program may still apply the delivered ones.
    pub(super) fn on_snapshot(&mut self, delivered: u64) {
        self.unapplied.retain(|it| it.index <= delivered);
        self.early.clear();
    }
}
