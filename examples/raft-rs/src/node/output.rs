//! The cycle of `Ready`, `LightReady` and acknowledgements, on top of the core's single kind of `Ready`.
//!
//! The work of the core is collected in a *pending* `Ready`. That usually goes to the program at once. After
//! a write, the part that needs no further write becomes the `LightReady`, and the rest stays pending.

use std::cell::Cell;
use std::mem::{swap, take};

use raft_core::{NodeId, RoleKind, StorageError, Term};
use slog::{error, warn};

use super::Raft;
use crate::convert;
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
    /// The number of the `Ready` with the current term, or zero if that is stored.
    term_write: u64,
}

impl Output {
    pub(super) fn new<T: Storage>(core: &Core<T>) -> Output {
        let state = core.inspect().hard_state();
        let pending = core.storage().repaired.is_some().then(|| {
            Box::new(Work {
                hs: Some(convert::hard_state_from_core(state)),
                must_sync: true,
                ..Work::default()
            })
        });
        Output { pending, promise: (state.term, state.vote), held_until: 0, number: 0, term_write: 0 }
    }
}

impl<T: Storage> Raft<T> {
    #[inline]
    pub(crate) fn has_ready(&self) -> bool {
        self.output.pending.is_some() || self.core().has_ready() || self.delivery.is_due()
    }

    /// Returns the number of confirmed reads that the next `Ready` has.
    pub fn ready_read_count(&self) -> usize {
        self.inspect().confirmed_reads() + self.output.pending.as_ref().map_or(0, |it| it.read_states.len())
    }

    /// Adds the core's work to `ready`.
    #[inline]
    fn collect(&mut self, ready: &mut Work) {
        if self.collect_once(ready) {
            self.bridge_gap(ready);
        }
    }

    /// Adds one `Ready` of the core. Returns whether the next committed entry is compacted away.
    pub(super) fn collect_once(&mut self, ready: &mut Work) -> bool {
        let mut next = SPARE.try_with(Cell::take).ok().flatten().unwrap_or_default();
        self.core_mut().ready_into(&mut next);
        if let Some(state) = next.hard_state {
            if state.term != self.output.promise.0 {
                self.output.term_write = next.number;
            }
            ready.must_sync |= (state.term, state.vote) != self.output.promise;
            self.output.promise = (state.term, state.vote);
        }
        let has_gap = next.storage_error.take_if(|error| matches!(error, StorageError::Compacted)).is_some();
        if next.storage_error.is_some() || !next.dropped_reads.is_empty() {
            self.log_events(&next);
        }
        self.delivery.on_handed_out(&next, self.output.term_write);
        if self.delivery.has_backlog {
            (next.committed_entries, ready.committed_entries) = Default::default();
        }
        ready.absorb(&mut next, &self.r.raft_log);
        let leads = self.state == StateRole::Leader;
        if leads {
            self.appends.arrange(&mut ready.messages);
        }
        // Programs expect only a leader to send before the write.
        if (!leads || self.output.held_until > 0) && !ready.messages.is_empty() {
            if ready.persisted_messages.is_empty() {
                swap(&mut ready.persisted_messages, &mut ready.messages);
            } else {
                ready.persisted_messages.append(&mut ready.messages);
            }
        }
        _ = SPARE.try_with(|spare| spare.set(Some(next)));
        self.forget_tracker();
        has_gap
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
    pub(super) fn collect_pending(&mut self) -> &Work {
        let mut pending = self.output.pending.take().unwrap_or_else(Work::none);
        self.collect(&mut pending);
        self.output.pending.insert(pending)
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
        let status = self.core().inspect().basic_status();
        if status.durable < status.last || !self.is_alone() {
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
        if let Some(entry) = ready.committed_entries.first() {
            self.delivery.has_backlog |= self.store().first_index().is_ok_and(|first| first > entry.index);
        }
        self.collect(&mut ready);
        let output = &mut self.output;
        output.number = ready.number;
        output.held_until = if output.held_until == u64::MAX { ready.number } else { output.held_until };
        if let Some(snapshot) = &ready.snapshot {
            self.delivery.delivered = snapshot.get_metadata().index;
        }
        if self.delivery.has_backlog {
            self.deliver_backlog(&mut ready);
        }
        self.delivery.delivered =
            ready.committed_entries.last().map_or(self.delivered(), |entry| entry.index);
        Ready(ready)
    }

    /// Acknowledges the `Ready`s up to `number` as durable.
    #[inline]
    pub(crate) fn on_persisted(&mut self, number: u64) {
        let number = number.min(self.output.number);
        if number >= self.output.held_until {
            self.output.held_until = 0;
        }
        if number >= self.output.term_write {
            self.output.term_write = 0;
        }
        self.delivery.on_persisted(number);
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
            self.delivery.delivered = light.committed_entries.last().map_or(self.delivered(), |it| it.index);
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
}
