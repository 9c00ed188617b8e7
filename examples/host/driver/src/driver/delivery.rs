//! Hands committed entries to the applier, and tells the core what it has applied.
//!
//! The driver applies all entries without a command itself, once the applier has finished the earlier ones.
//! So the configuration changes in the same order as if a single thread applied everything.

use std::collections::VecDeque;
use std::io;

use raft_core::{EntryBatches, Ready, RoleKind, Storage};
use raft_proto::{Body, Entry, Index, LogPosition, Message, Payload, SnapshotMetadata};
use slog::info;

use super::{Driver, admin, divergence};
use crate::address_book::{AddressBook, Layout};
use crate::applier::{SnapshotJob, Task};
use crate::fatal::Fatal;
use crate::machine::{Command, Machine};

/// The entries between the log and the state machine.
#[derive(Debug, Default)]
pub(super) struct Delivery {
    /// The committed entries that the applier hasn't got yet. The core's `max_committed_bytes` bounds them,
    /// together with those that it has.
    pub(super) committed: VecDeque<Entry>,
    /// The last entry that the applier has got.
    pub(super) handed: LogPosition,
    /// The last entry that the applier has finished.
    pub(super) applied: Index,
    /// The last entry that has changed the members or their roles.
    pub(super) members_since: Index,
    /// The index of the last snapshot that this node has received as a learner.
    learned: Index,
    /// The last index and the bytes of each part of the log that isn't applied yet, and the sum of the bytes.
    backlog: VecDeque<(Index, u64)>,
    backlog_bytes: u64,
}

impl Delivery {
    pub(super) fn new(applied: LogPosition) -> Delivery {
        Delivery { handed: applied, applied: applied.index, ..Delivery::default() }
    }

    /// Notes new entries in the log.
    pub(super) fn on_appended(&mut self, entries: &EntryBatches) {
        for batch in entries.batches() {
            let (Some(first), Some(last)) = (batch.first(), batch.last()) else { continue };
            while let Some((_, replaced)) = self.backlog.back().filter(|(end, _)| *end >= first.index) {
                self.backlog_bytes -= replaced;
                self.backlog.pop_back();
            }
            let bytes = batch.iter().map(|entry| entry.payload.len()).sum();
            self.backlog.push_back((last.index, bytes));
            self.backlog_bytes += bytes;
        }
    }

    pub(super) fn on_applied(&mut self, index: Index) {
        self.applied = index;
        while let Some((_, bytes)) = self.backlog.front().filter(|(end, _)| *end <= index) {
            self.backlog_bytes -= bytes;
            self.backlog.pop_front();
        }
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.committed.shrink_to_fit();
        self.backlog.shrink_to_fit();
    }
}

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Takes the applier's reports, and hands it the entries that may follow.
    pub(super) fn deliver(&mut self) -> Result<(), Fatal> {
        self.begin_digest();
        loop {
            self.check_version()?;
            self.take_reports()?;
            if !self.pass_on()? {
                return Ok(());
            }
        }
    }

    /// Returns whether tasks wait for [`Applier::run_next`](super::Applier::run_next).
    pub fn has_tasks(&self) -> bool {
        self.mailbox.is_unclaimed()
    }

    /// Returns whether the applier has a task of this driver, or a report for it. Most turns of most groups
    /// can spare the lock of the mailbox.
    #[doc(hidden)]
    pub fn uses_applier(&self) -> bool {
        self.delivery.applied < self.delivery.handed.index
            || self.snapshots.is_busy()
            || self.digests.is_running()
            || self.screening.is_busy()
    }

    /// Catches up with the applier. Runs it first, if it belongs to this driver.
    #[doc(hidden)]
    pub fn take_reports(&mut self) -> Result<(), Fatal> {
        if !self.uses_applier() {
            self.answer_reads();
            return Ok(());
        }
        if let Some(applier) = &mut self.applier {
            while applier.run_next() {}
        }
        let (applied, failure) = self.mailbox.reports(|reports| (reports.applied, reports.failure.clone()));
        if let Some(failure) = failure {
            return Err(failure);
        }
        if applied > self.delivery.applied {
            self.delivery.on_applied(applied);
            self.raft.on_applied(applied)?;
        }
        self.answer_reads();
        Ok(())
    }

    /// Passes entries to the applier until one has to wait for it. Returns whether there were any.
    fn pass_on(&mut self) -> Result<bool, Fatal> {
        let (before, mut commands) = (self.delivery.handed, Vec::new());
        while let Some(next) = self.delivery.committed.front()
            && (matches!(next.payload, Payload::Normal(_))
                || (self.delivery.applied == self.delivery.handed.index && !self.waits_for_barrier()))
            && let Some(entry) = self.delivery.committed.pop_front()
        {
            let position = entry.position();
            let caller = self.callers.on_entry(position);
            if self.delivery.handed.term != position.term {
                self.roster.book.timeline.begin_term(position);
            }
            self.note_handed(position);
            self.snapshots.on_applied(entry.encoded_len());
            if let Payload::Normal(bytes) = entry.payload {
                self.admin.applied(position, None);
                commands.push(Command { position, bytes, caller });
            } else {
                self.apply_own(&entry)?;
                self.check_version()?;
            }
            // All nodes decide this at the same entries, so their snapshots have the same bytes. If a leader
            // fails while it sends one, the next leader can continue.
            if self.snapshots.begin_on_schedule(position.index) {
                self.push_commands(std::mem::take(&mut commands));
                self.push_at_position(Task::Snapshot);
            }
            if self.digests.wanted == Some(position.index) {
                self.push_commands(std::mem::take(&mut commands));
                self.begin_digest();
            }
        }
        self.push_commands(commands);
        self.answer_failed_writes();
        Ok(self.delivery.handed != before)
    }

    fn push_commands(&self, commands: Vec<Command<M::Output>>) {
        if !commands.is_empty() {
            self.mailbox.push(Task::Apply(commands));
        }
    }

    /// Queues a task that concerns the state after all entries that the applier has got.
    pub(super) fn push_at_position(&self, task: fn(SnapshotMetadata, AddressBook) -> Task<M::Output>) {
        let LogPosition { term, index } = self.delivery.handed;
        let metadata = SnapshotMetadata { conf_state: self.roster.conf_state.clone(), index, term };
        self.mailbox.push(task(metadata, self.roster.book.clone()));
    }

    /// Has the applier freeze the state for a [backup](crate::backup::Writer), and pass
    /// it to `done`. If the state machine has failed, `done` is dropped instead.
    pub fn back_up(&mut self, done: impl FnOnce(io::Result<SnapshotJob>) + Send + 'static) {
        self.mailbox.push(Task::Backup(self.delivery.handed, self.roster.book.clone(), Box::new(done)));
        if let Some(applier) = &mut self.applier {
            while applier.run_next() {}
        }
    }

    /// Notes the latest committed entry. If it begins a term, no later entry can have an earlier term, which
    /// decides the forwarded writes that still wait for one.
    fn note_handed(&mut self, position: LogPosition) {
        if std::mem::replace(&mut self.delivery.handed, position).term < position.term {
            self.forwarding.outdated(position, self.raft.storage());
        }
    }

    /// Applies an entry without a command.
    fn apply_own(&mut self, entry: &Entry) -> Result<(), Fatal> {
        if !self.is_confirmed(entry) {
            self.admin.unconfirmed(entry.position());
        }
        let changed = admin::change_of(entry).map(|change| {
            let changed = self.raft.apply_conf_change(&change);
            if let Some(id) = divergence::term_id(entry) {
                self.roster.book.timeline.identify(entry.term, id);
                self.roster.changed_tick = self.ticks;
                return changed;
            }
            if let Ok(now) = &changed {
                if *now != self.roster.conf_state {
                    self.delivery.members_since = entry.index;
                }
                self.digests.hurry();
                self.roster.on_change_applied(now, AddressBook::decode(&change.context), self.ticks);
                self.machine.publish(&self.roster.book);
                self.on_list_changed(entry.index);
            }
            info!(self.log, "membership change applied"; "index" => entry.index.get(),
                "refused" => changed.as_ref().err().map(ToString::to_string),
                "now" => admin::describe(&self.roster.conf_state));
            changed
        });
        self.trace.applied(entry);
        self.mailbox.set_applied(entry.index);
        self.delivery.on_applied(entry.index);
        self.raft.on_applied(entry.index)?;
        self.admin.applied(entry.position(), changed);
        Ok(())
    }

    /// Handles that a received snapshot has replaced the log. The state machine gets it next.
    pub(super) fn skip_to(&mut self, metadata: &SnapshotMetadata, book: &AddressBook) {
        let index = metadata.index;
        let position = LogPosition::new(metadata.term, index);
        self.delivery.committed.retain(|entry| entry.index > index);
        let book = AddressBook { layout: Layout::State, ..book.clone() };
        self.roster.replace(metadata.conf_state.clone(), book, position);
        self.machine.publish(&self.roster.book);
        self.on_list_changed(index);
        self.snapshots.on_restored(index);
        self.digests.replaced = index;
        self.admin.covered(position);
        self.callers.on_snapshot(position);
        self.answer_failed_writes();
        self.note_handed(position);
    }

    /// Returns a snapshot to make, if enough was applied since the last one or a peer needs one.
    pub fn due_snapshot(&mut self) -> Option<SnapshotJob> {
        if self.snapshots.begin(self.delivery.handed.index, self.ticks) {
            self.push_at_position(Task::Snapshot);
            if let Some(applier) = &mut self.applier {
                while applier.run_next() {}
            }
        }
        self.snapshots.is_busy().then(|| self.mailbox.reports(|reports| reports.snapshot.take()))?
    }

    /// Returns the index that the applier must reach before this driver has something to do.
    #[doc(hidden)]
    pub fn awaited(&self) -> Option<Index> {
        let Delivery { handed, applied, committed, .. } = &self.delivery;
        let is_new_leader = self.raft.role() == RoleKind::Leader && !self.raft.has_applied_in_term();
        let waits = !committed.is_empty()
            || self.raft.commit_index() > handed.index
            || is_new_leader
            || self.admin.is_waiting();
        let index = if waits { Some(applied.next()) } else { self.callers.awaited_index() };
        index.filter(|_| *applied < handed.index)
    }

    /// Drops a learner's acknowledgements until its state machine has installed a received snapshot.
    /// Otherwise the leader would make a voter of a node that may fail at that. No commit waits for a
    /// learner, and the leader asks again after each heartbeat.
    pub(super) fn withhold_acknowledgements(&mut self, ready: &mut Ready) {
        if let Some(SnapshotMetadata { conf_state, index, .. }) =
            ready.snapshot.as_ref().map(|it| &it.metadata)
        {
            // The caller of a driver with its own applier restores the state before it sends them.
            let is_learner = self.applier.is_none() && conf_state.learners.contains(&self.raft.id());
            self.delivery.learned = if is_learner { *index } else { Index::ZERO };
        }
        if self.delivery.applied < self.delivery.learned {
            for messages in [&mut ready.messages, &mut ready.persisted_messages] {
                messages.retain(|message| !matches!(message.body, Body::AppendEntriesReply(_)));
            }
        }
    }

    /// Returns whether to ignore a message because its entries would make the backlog of a slow state machine
    /// too long. The leader sends them again, and slows down if it needs this node for a majority.
    pub(super) fn exceeds_backlog(&self, message: &Message) -> bool {
        // Twice the leader's own limit, so that a node which keeps up with the leader never gets here.
        self.delivery.backlog_bytes > self.raft.config().max_uncommitted_bytes.saturating_mul(2)
            && self.raft.commit_index() > self.delivery.applied
            && matches!(&message.body, Body::AppendEntries(append) if !append.entries.is_empty())
    }
}
