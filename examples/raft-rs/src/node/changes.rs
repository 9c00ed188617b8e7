//! The committed membership changes, by their index.
//!
//! `apply_conf_change` doesn't say which entry it means. Programs decline changes, and some apply them from
//! their own log before they are delivered. Such a program then either skips the entry, or applies it again.

use raft_core::{ConfChangeV2, Entry};

/// The changes that the core has handed out, until the program is done with them.
#[derive(Default)]
pub(super) struct Changes(Vec<Change>);

struct Change {
    index: u64,
    change: ConfChangeV2,
    /// Whether the program applied it before it was delivered.
    is_early: bool,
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
        self.0.extend(entries.iter().filter_map(|entry| {
            Some(Change {
                index: entry.index.get(),
                change: entry.payload.as_conf_change()?,
                is_early: false,
            })
        }));
    }

    /// Matches a call to its entry, if there is one. A program may alter a change that was delivered.
    pub(super) fn claim(&mut self, change: &ConfChangeV2, delivered: u64) -> Option<Call> {
        let is_same =
            |it: &Change| it.change.transition == change.transition && it.change.changes == change.changes;
        if self.0.iter().any(|it| it.is_early && it.index <= delivered && is_same(it)) {
            return Some(Call::Repeated);
        }
        let same = self.0.iter().position(|it| !it.is_early && is_same(it));
        let at = same.or_else(|| self.0.iter().position(|it| !it.is_early && it.index <= delivered))?;
        match self.0.get_mut(at)? {
            found if found.index > delivered => found.is_early = true,
            _ => _ = self.0.remove(at),
        }
        Some(Call::First)
    }

    /// Returns the index of the last change that was applied before it was delivered.
    pub(super) fn last_early(&self) -> Option<u64> {
        self.0.iter().rfind(|it| it.is_early).map(|it| it.index)
    }

    /// Forgets the changes up to `index`.
    #[inline]
    pub(super) fn forget_up_to(&mut self, index: u64) {
        if !self.0.is_empty() {
            self.0.retain(|it| it.index > index);
        }
    }

    /// Forgets the changes that a snapshot makes obsolete. The program may still apply the delivered ones.
    pub(super) fn on_snapshot(&mut self, delivered: u64) {
        self.0.retain(|it| !it.is_early && it.index <= delivered);
    }
}
