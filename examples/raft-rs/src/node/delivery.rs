//! Committed entries: their delivery, their acknowledgement, and the membership changes among them.
//!
//! The program usually gets each entry when the core hands it out. In three cases the core runs ahead, and
//! leaves a *backlog* that is read from the storage again:
//!
//! - The program applies a membership change from its own log, before it is delivered.
//! - It compacts entries that weren't delivered since the start.
//! - A membership change waits until the term is stored. Programs apply before they write, and a node must
//!   not restart with new voters in a term before the one that committed them.

use bytes::Bytes;
use raft_core::{AckError, ConfChangeError, ConfChangeV2, ConfState, Index};
use slog::error;

use super::Raft;
use super::changes::{Call, Changes};
use crate::convert::entry;
use crate::log::Reason;
use crate::ready::Work;
use crate::storage::{GetEntriesContext, Storage};

/// How far the committed entries have come: `applied ≤ delivered ≤ handed`.
#[derive(Default)]
pub(super) struct Delivery {
    /// The last index that the program has acknowledged as applied. The core may be behind.
    applied: u64,
    /// The last index that the program has taken to apply.
    pub(super) delivered: u64,
    /// The last index that the core has handed out.
    handed: u64,
    changes: Changes,
    pub(super) has_backlog: bool,
    /// The number of the `Ready` for whose write the backlog waits, or zero.
    waits_for: u64,
    /// Whether the backlog couldn't be read since the last tick.
    pub(super) read_failed: bool,
}

impl Delivery {
    pub(super) fn after(applied: u64) -> Delivery {
        Delivery { applied, delivered: applied, handed: applied, ..Delivery::default() }
    }

    /// Notes what the core hands out. `term_write` is the number of the `Ready` with the current term, or
    /// zero if that is stored.
    #[inline]
    pub(super) fn on_handed_out(&mut self, ready: &raft_core::Ready, term_write: u64) {
        if let Some(snapshot) = &ready.snapshot {
            self.handed = snapshot.metadata.index.get();
            self.changes.on_snapshot(self.delivered);
        }
        if let Some(last) = ready.committed_entries.last() {
            self.handed = last.index.get();
            if ready.committed_entries.has_conf_change() {
                self.changes.add(&ready.committed_entries);
                self.waits_for = term_write;
                self.has_backlog |= term_write > 0;
            }
        }
    }

    #[inline]
    pub(super) fn on_persisted(&mut self, number: u64) {
        if number >= self.waits_for {
            self.waits_for = 0;
        }
    }

    /// Returns whether a page of the backlog can be delivered.
    #[inline]
    pub(super) fn is_due(&self) -> bool {
        self.has_backlog && self.waits_for == 0 && !self.read_failed && self.delivered < self.page_end()
    }

    /// Returns the last index that may be delivered. Changes that were applied early are acknowledged before
    /// any later one is delivered, so that a new change is never taken for a repeated one.
    fn page_end(&self) -> u64 {
        self.changes.last_early().filter(|early| *early > self.applied).unwrap_or(self.handed)
    }
}

impl<T: Storage> Raft<T> {
    /// Puts the next page of the backlog into `ready`.
    #[cold]
    pub(super) fn deliver_backlog(&mut self, ready: &mut Work) {
        self.skip_compacted();
        if self.delivery.is_due() {
            let (first, end) = (self.delivery.delivered + 1, self.delivery.page_end() + 1);
            let limit = self.core().inspect().config().max_committed_bytes;
            match self.store().entries(first, end, limit, GetEntriesContext::empty(false)) {
                Ok(entries) => ready.committed_entries = entries,
                Err(why) => {
                    error!(self.logger, "committed entries can't be read"; "node" => self.id, "why" => %why)
                }
            }
            self.delivery.read_failed = ready.committed_entries.is_empty();
            self.tell_applied(true);
        }
        let delivery = &mut self.delivery;
        let last = ready.committed_entries.last().map_or(delivery.delivered, |entry| entry.index);
        delivery.has_backlog = last < delivery.handed || delivery.changes.last_early().is_some();
    }

    /// Counts the compacted entries of the backlog as applied.
    fn skip_compacted(&mut self) {
        let gone = self.store().first_index().unwrap_or(0).saturating_sub(1).min(self.delivery.handed);
        if gone > self.delivery.delivered {
            (self.delivery.delivered, self.delivery.applied) = (gone, gone);
            self.tell_applied(true);
        }
    }

    /// Counts all compacted entries as applied, without a `Ready`.
    pub(super) fn skip_to_first_index(&mut self) {
        self.delivery.has_backlog = true;
        self.skip_compacted();
        self.collect_pending();
    }

    /// Moves the core past committed entries that were compacted before it could hand them out. It reads
    /// empty entries in their place, while it has nothing to send.
    #[cold]
    pub(super) fn bridge_gap(&mut self, ready: &mut Work) {
        self.delivery.has_backlog = true;
        loop {
            let before = self.delivery.handed;
            self.with(|core| core.on_entries_fetched());
            self.core_mut().storage_mut().reason = Reason::Gap;
            self.collect_once(ready);
            self.refresh();
            self.skip_compacted();
            if self.delivery.handed == before {
                error!(self.logger, "committed entries were compacted too early"; "node" => self.id, "after" => before);
                return;
            }
            if !self.collect_once(ready) {
                return;
            }
        }
    }

    /// Makes all committed entries that weren't delivered a backlog, to learn the changes among them.
    fn read_ahead(&mut self) {
        let limit = self.core().inspect().config().max_committed_bytes;
        self.reconfigure(|config| config.max_committed_bytes = u64::MAX);
        let mut before = None;
        while self.delivery.handed < self.raft_log.committed && before != Some(self.delivery.handed) {
            (before, self.delivery.has_backlog) = (Some(self.delivery.handed), true);
            // After a page, the core waits for any acknowledgement.
            _ = self.with(|core| core.on_applied(core.applied_index()));
            self.collect_pending();
        }
        self.reconfigure(|config| config.max_committed_bytes = limit);
    }

    /// Returns the last index that the program has taken to apply.
    #[inline]
    pub(crate) fn delivered(&self) -> u64 {
        self.delivery.delivered
    }

    /// Acknowledges the entries up to `index` as applied. If `is_final`, the program has declined the
    /// membership changes among them that it hasn't applied.
    #[inline]
    pub(crate) fn on_applied(&mut self, index: u64, is_final: bool) {
        if index > self.delivery.delivered {
            error!(self.logger, "an entry is applied before it was delivered"; "node" => self.id, "index" => index);
        }
        self.delivery.applied = self.delivery.applied.max(index.min(self.delivery.delivered));
        self.tell_applied(is_final);
        if self.wants_to_lead {
            self.lead_after_replay();
        }
    }

    #[inline(always)]
    pub(super) fn tell_applied(&mut self, is_final: bool) {
        while self.delivery.applied > self.raft_log.applied && self.lacks_change() && is_final {
            self.decline_change();
        }
        if is_final {
            self.delivery.changes.forget_up_to(self.delivery.applied);
        }
    }

    /// Tells the core what is applied. Returns whether it refuses that because it waits for a membership
    /// change. It may also wait for the write of a snapshot.
    fn lacks_change(&mut self) -> bool {
        let applied = Index::new(self.delivery.applied);
        self.with(|core| matches!(core.on_applied(applied), Err(AckError::ConfChangeNotApplied { .. })))
    }

    #[cold]
    fn decline_change(&mut self) {
        _ = self.with(|core| core.apply_conf_change(&entry::no_change(Bytes::new())));
    }

    /// Applies a committed membership change.
    pub(crate) fn apply_change(&mut self, change: &ConfChangeV2) -> Result<ConfState, ConfChangeError> {
        let call = self.claim(change).or_else(|| {
            self.read_ahead();
            self.claim(change)
        });
        self.delivery.has_backlog |= self.delivery.changes.last_early().is_some();
        let members = self.core().membership();
        match call {
            Some(Call::First) => self.with(|core| core.apply_conf_change(change)),
            // A change that isn't in the log does no harm if it changes nothing.
            None if members.apply(change)? != *members => Err(ConfChangeError::NotCommitted),
            Some(Call::Repeated) | None => Ok(members.to_conf_state()),
        }
    }

    fn claim(&mut self, change: &ConfChangeV2) -> Option<Call> {
        self.delivery.changes.claim(change, self.delivery.delivered)
    }
}
