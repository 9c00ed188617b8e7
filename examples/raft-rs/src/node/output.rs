//! The cycle of `Ready`, `LightReady` and acknowledgements, on top of the core's single kind of `Ready`.
//!
//! The work of the core is collected in a *pending* `Ready`. That usually goes to the program at once. After
//! a write, the part that needs no further write becomes the `LightReady`, and the rest stays pending.

use std::cell::Cell;
use std::mem::take;

use bytes::Bytes;
use raft_core::{AckError, ConfChangeError, ConfChangeV2, ConfState, Index, NodeId, RoleKind, Term};
use slog::{error, warn};

use super::Raft;
use crate::convert::entry;
use crate::log::Core;
use crate::ready::{LightReady, Ready, Work};
use crate::status::StateRole;
use crate::storage::Storage;

thread_local! {
    /// The buffers of the core's last `Ready`, which all nodes of a thread share.
    static SPARE: Cell<Option<Box<raft_core::Ready>>> = const { Cell::new(None) };
}

/// The work that the program hasn't taken or finished.
pub(super) struct Output {
    pending: Option<Box<Work>>,
    /// The term and the vote that were last collected.
    promise: (Term, Option<NodeId>),
    /// If the core already counts on a vote: the number of the `Ready` until whose write no message may
    /// leave. `u64::MAX` while that `Ready` is pending, and otherwise zero.
    held_until: u64,
    /// The number of the last `Ready` that the program has taken.
    number: u64,
    /// The last index that the program has taken to apply.
    delivered: u64,
    /// The last index that the program has acknowledged as applied. The core may be behind.
    applied: u64,
    /// The membership changes that the program has applied before it was given their entries.
    applied_early: usize,
}

impl Output {
    pub(super) fn new<T: Storage>(core: &Core<T>) -> Output {
        let (state, applied) = (core.hard_state(), core.applied_index().get());
        let promise = (state.term, state.vote);
        Output {
            pending: None,
            promise,
            held_until: 0,
            number: 0,
            delivered: applied,
            applied,
            applied_early: 0,
        }
    }
}

impl<T: Storage> Raft<T> {
    #[inline]
    pub(crate) fn has_ready(&self) -> bool {
        self.output.pending.is_some() || self.core().has_ready()
    }

    /// Adds the core's work to `ready`.
    fn collect(&mut self, ready: &mut Work) {
        let mut next = SPARE.try_with(Cell::take).ok().flatten().unwrap_or_default();
        self.fields.raft_log.core.ready_into(&mut next);
        if let Some(state) = next.hard_state {
            ready.must_sync |= (state.term, state.vote) != self.output.promise;
            self.output.promise = (state.term, state.vote);
        }
        if next.storage_error.is_some() || !next.dropped_reads.is_empty() {
            self.log_events(&next);
        }
        if next.snapshot.is_some() {
            // Storages set their commit index to that of a snapshot, which is lower if it was requested.
            next.hard_state = Some(self.core().hard_state());
        }
        ready.absorb(&mut next, &self.fields.raft_log);
        if self.output.held_until > 0 {
            ready.persisted_messages.append(&mut ready.messages);
        }
        _ = SPARE.try_with(|spare| spare.set(Some(next)));
        self.forget_tracker();
    }

    /// Logs what programs have no way to receive.
    #[cold]
    fn log_events(&self, ready: &raft_core::Ready) {
        if let Some(why) = &ready.storage_error {
            error!(self.logger, "committed entries can't be read"; "node" => self.id, "why" => %why);
        }
        if let Some(read) = ready.dropped_reads.first() {
            let count = ready.dropped_reads.len();
            warn!(self.logger, "reads dropped"; "node" => self.id, "count" => count, "why" => %read.reason);
        }
    }

    /// Adds the core's work to the pending `Ready`, and returns that.
    fn collect_pending(&mut self) -> &Work {
        let mut pending = self.output.pending.take().unwrap_or_else(Work::none);
        self.collect(&mut pending);
        self.output.pending.insert(pending)
    }

    /// Reads the committed entries of a starting node. Some programs apply them from their own log before the
    /// first `Ready`, and compact them away.
    pub(super) fn collect_unapplied(&mut self) {
        if self.raft_log.committed > self.raft_log.applied {
            self.collect_pending();
        }
    }

    /// Lets the only voter lead as soon as it campaigns, as programs expect. The core waits until its vote is
    /// durable. It is told so early, which is safe because nothing leaves the node before that is true.
    #[inline]
    pub(super) fn lead_if_alone(&mut self) {
        if matches!(self.state, StateRole::Candidate | StateRole::PreCandidate) {
            self.count_own_vote();
        }
    }

    #[cold]
    fn count_own_vote(&mut self) {
        let (core, status) = (self.core(), self.core().basic_status());
        if status.durable < status.last || !core.membership().voters().voters().all(|id| id == status.id) {
            return;
        }
        self.output.held_until = u64::MAX;
        while self.core().role() != RoleKind::Leader && self.core().has_ready() {
            let number = self.collect_pending().number;
            self.tell_persisted(number);
        }
    }

    pub(crate) fn ready(&mut self) -> Ready {
        let mut ready = self.output.pending.take().unwrap_or_else(Work::none);
        if self.output.number == 0 && !ready.committed_entries.is_empty() {
            self.skip_compacted(&mut ready);
        }
        self.collect(&mut ready);
        let output = &mut self.output;
        output.number = ready.number;
        output.held_until = if output.held_until == u64::MAX { ready.number } else { output.held_until };
        if let Some(snapshot) = &ready.snapshot {
            (output.delivered, output.applied_early) = (snapshot.get_metadata().index, 0);
        }
        output.delivered = ready.committed_entries.last().map_or(output.delivered, |entry| entry.index);
        Ready(ready)
    }

    /// Drops the committed entries that the program has compacted away since the start.
    #[cold]
    fn skip_compacted(&mut self, ready: &mut Work) {
        let first = self.store().first_index().unwrap_or(0);
        let gone = ready.committed_entries.partition_point(|entry| entry.index < first);
        for entry in ready.committed_entries.drain(..gone) {
            self.output.delivered = entry.index;
            self.output.applied_early =
                self.output.applied_early.saturating_sub(entry::is_change(&entry).into());
        }
    }

    /// Acknowledges the `Ready`s up to `number` as durable.
    #[inline]
    pub(crate) fn on_persisted(&mut self, number: u64) {
        let number = number.min(self.output.number);
        if number >= self.output.held_until {
            self.output.held_until = 0;
        }
        self.tell_persisted(number);
        self.tell_applied(true);
    }

    #[inline]
    fn tell_persisted(&mut self, number: u64) {
        if let Some(why) = self.try_with(|core| core.on_persisted(number)) {
            error!(self.logger, "a Ready isn't stored"; "node" => self.id, "why" => %why);
        }
    }

    /// Acknowledges everything that the program has taken as durable.
    #[inline]
    pub(crate) fn on_all_persisted(&mut self) {
        self.on_persisted(self.output.number);
    }

    /// Returns the work that needs no write, after [`on_all_persisted`](Raft::on_all_persisted).
    #[inline]
    pub(crate) fn light_ready(&mut self) -> LightReady {
        if self.output.pending.is_some() || !self.core().has_ready() {
            return LightReady::default();
        }
        let (mut ready, mut light) = (Work::none(), LightReady::default());
        self.collect(&mut ready);
        let needs_write = ready.must_sync || !ready.persisted_messages.is_empty();
        if !needs_write {
            light.commit_index = ready.hs.take().map(|state| state.commit);
            light.messages = take(&mut ready.messages);
            light.committed_entries = take(&mut ready.committed_entries);
            self.output.delivered =
                light.committed_entries.last().map_or(self.output.delivered, |it| it.index);
        }
        // A pre-candidate's vote for itself counts with the acknowledgement of the `Ready`.
        if needs_write
            || ready.ss.is_some()
            || !ready.read_states.is_empty()
            || self.state == StateRole::PreCandidate
        {
            self.output.pending = Some(ready);
        } else {
            ready.finish();
        }
        light
    }

    /// Returns the last index that the program has taken to apply.
    #[inline]
    pub(crate) fn delivered(&self) -> u64 {
        self.output.delivered
    }

    /// Acknowledges the entries up to `index` as applied. If `is_final`, the program has declined the
    /// membership changes among them that it hasn't applied.
    #[inline]
    pub(crate) fn on_applied(&mut self, index: u64, is_final: bool) {
        if index > self.output.delivered {
            error!(self.logger, "an entry is applied before it was delivered"; "node" => self.id, "index" => index);
        }
        self.output.applied = self.output.applied.max(index.min(self.output.delivered));
        self.tell_applied(is_final);
    }

    #[inline(always)]
    fn tell_applied(&mut self, is_final: bool) {
        while self.output.applied > self.raft_log.applied && self.lacks_change() && is_final {
            self.decline_change();
        }
    }

    /// Tells the core what is applied. Returns whether it refuses that because it waits for a membership
    /// change. It may also wait for the write of a snapshot.
    fn lacks_change(&mut self) -> bool {
        let applied = Index::new(self.output.applied);
        self.with(|core| matches!(core.on_applied(applied), Err(AckError::ConfChangeNotApplied { .. })))
    }

    #[cold]
    fn decline_change(&mut self) {
        _ = self.with(|core| core.apply_conf_change(&entry::no_change(Bytes::new())));
    }

    /// Applies a committed membership change.
    pub(crate) fn apply_change(&mut self, change: &ConfChangeV2) -> Result<ConfState, ConfChangeError> {
        let output = &mut self.output;
        let is_early = output.number == 0;
        if !is_early && output.applied_early > 0 {
            output.applied_early -= 1;
            return Ok(self.core().conf_state());
        }
        let result = self.with(|core| core.apply_conf_change(change));
        if result != Err(ConfChangeError::NotCommitted) {
            self.output.applied_early += usize::from(is_early);
            return result;
        }
        // A change that isn't in the log does no harm if it changes nothing.
        let members = self.core().membership();
        if members.apply(change)? == *members { Ok(members.to_conf_state()) } else { result }
    }
}
