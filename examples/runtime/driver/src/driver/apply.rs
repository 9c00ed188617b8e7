//! Hands committed entries to the applier, and tells the core what it has applied.
//!
//! The driver applies all entries without a command itself, once the applier has finished the earlier ones.
//! So the configuration changes in the same order as if a single thread applied everything.

use std::io;

use raft_core::{SnapshotStatus, Storage};
use raft_disk::AddressBook;
use raft_disk::internal::{Need, change_of};
use raft_proto::{Entry, Index, LogPosition, NodeId, Payload, Snapshot, SnapshotMetadata};
use slog::{error, info, warn};

use super::Driver;
use crate::applier::{SnapshotJob, Task};
use crate::fatal::Fatal;
use crate::health::ProblemKind;
use crate::machine::Command;
use crate::parts::disk_state::Room;
use crate::parts::divergence::term_id;
use crate::parts::membership::describe;
use crate::parts::raft_ext::RaftExt;
use crate::parts::snapshots::Footprint;
use crate::parts::snapshots::offers::OfferStep;

/// The most commands for which a task gets room at once. A snapshot or a digest may end the task early.
const RESERVED_COMMANDS: usize = 256;

/// # The state machine and its snapshots
impl Driver {
    /// Takes the applier's reports, and hands it the entries that may follow.
    pub(super) fn deliver(&mut self) -> Result<(), Fatal> {
        let handed = self.delivery.handed().index;
        if self.digests.begin(handed) {
            self.mailbox.push(Task::Digest(handed));
        }
        loop {
            self.upgrades.check(&self.roster, &self.peers)?;
            self.take_reports()?;
            if !self.pass_on()? {
                self.forwarding.pass_on_outputs();
                return Ok(());
            }
        }
    }

    /// Returns whether tasks wait for [`Applier::run_next`](super::Applier::run_next).
    pub(crate) fn has_tasks(&self) -> bool {
        self.mailbox.is_unclaimed()
    }

    /// Returns whether the applier has a task of this driver, or a report for it. Most turns of most groups
    /// can spare the lock of the mailbox.
    pub(crate) fn uses_applier(&self) -> bool {
        self.delivery.is_applying()
            || self.snapshots.is_busy()
            || self.digests.is_running()
            || self.screening.is_busy()
    }

    /// Catches up with the applier.
    pub(crate) fn take_reports(&mut self) -> Result<(), Fatal> {
        if !self.uses_applier() {
            self.answer_reads();
            return Ok(());
        }
        let (applied, failure) = self.mailbox.reports(|reports| (reports.applied, reports.failure.clone()));
        if let Some(failure) = failure {
            return Err(failure);
        }
        if applied > self.delivery.applied() {
            self.delivery.on_applied(applied);
            self.raft.on_applied(applied)?;
        }
        self.answer_reads();
        Ok(())
    }

    /// Passes entries to the applier until one has to wait for it. Returns whether there were any.
    fn pass_on(&mut self) -> Result<bool, Fatal> {
        let (before, mut commands) = (self.delivery.handed(), Vec::new());
        while let Some(next) = self.delivery.committed().front() {
            if !matches!(next.payload, Payload::Normal(_))
                && (self.delivery.applied() != self.delivery.handed().index
                    || self.barrier.holds_back(next, &mut self.raft, &self.roster))
            {
                break;
            }
            let previous = self.delivery.handed();
            let Some(entry) = self.delivery.pop() else { break };
            let position = entry.position();
            let caller = self.callers.on_entry(position);
            if previous.term != position.term {
                self.roster.timeline_mut().begin_term(position);
            }
            self.note_handed(previous, position);
            self.snapshots.on_applied(entry.encoded_len());
            if let Payload::Normal(bytes) = entry.payload {
                self.membership.applied(position, None);
                let caller = match caller {
                    Some((number, answer)) => Some((Some(number), answer)),
                    None => self.forwarding.keep_output(position, &bytes).map(|answer| (None, answer)),
                };
                if commands.is_empty() {
                    commands.reserve(RESERVED_COMMANDS.min(self.delivery.committed().len() + 1));
                }
                commands.push(Command { position, bytes, caller });
            } else {
                self.apply_own(&entry)?;
                self.upgrades.check(&self.roster, &self.peers)?;
            }
            // All nodes decide this at the same entries, so their snapshots have the same bytes. If a leader
            // fails while it sends one, the next leader can continue.
            if self.snapshots.begin_on_schedule(position.index) {
                self.push_commands(std::mem::take(&mut commands));
                self.push_at_position(Task::Snapshot);
            }
            if self.digests.begin(position.index) {
                self.push_commands(std::mem::take(&mut commands));
                self.mailbox.push(Task::Digest(position.index));
            }
        }
        self.push_commands(commands);
        self.answer_failed_writes();
        Ok(self.delivery.handed() != before)
    }

    fn push_commands(&self, commands: Vec<Command>) {
        if !commands.is_empty() {
            self.mailbox.push(Task::Apply(commands));
        }
    }

    /// Queues a task that concerns the state after all entries that the applier has got.
    fn push_at_position(&self, task: fn(SnapshotMetadata, AddressBook) -> Task) {
        let LogPosition { term, index } = self.delivery.handed();
        let metadata = SnapshotMetadata { conf_state: self.roster.conf_state().clone(), index, term };
        self.mailbox.push(task(metadata, self.roster.book().clone()));
    }

    /// Notes the latest committed entry. If it begins a term, no later entry can have an earlier term, which
    /// decides the forwarded writes that still wait for one.
    fn note_handed(&mut self, previous: LogPosition, position: LogPosition) {
        if previous.term < position.term {
            self.forwarding.outdated(position, self.raft.storage());
        }
    }

    /// Applies an entry without a command.
    fn apply_own(&mut self, entry: &Entry) -> Result<(), Fatal> {
        if !self.barrier.is_confirmed(entry, &self.raft, &self.roster) {
            self.membership.unconfirmed(entry.position());
        }
        let changed = change_of(entry).map(|change| {
            let changed = self.raft.apply_conf_change(&change);
            if let Some(id) = term_id(entry) {
                self.roster.timeline_mut().identify(entry.term, id);
                self.membership.on_changed(self.ticks);
                return changed;
            }
            if let Ok(now) = &changed {
                self.roster.on_change_applied(entry.index, now, AddressBook::decode(&change.context));
                self.barrier.on_change_applied();
                self.membership.on_changed(self.ticks);
                self.membership.review_book();
                self.digests.hurry();
                self.on_book_changed(entry.index);
            }
            info!(self.log, "membership change applied"; "index" => entry.index.get(),
                "refused" => changed.as_ref().err().map(ToString::to_string),
                "now" => describe(self.roster.conf_state()));
            changed
        });
        self.trace.applied(entry);
        self.mailbox.set_applied(entry.index);
        self.delivery.on_applied(entry.index);
        self.raft.on_applied(entry.index)?;
        self.membership.applied(entry.position(), changed);
        Ok(())
    }

    pub(super) fn on_book_changed(&mut self, index: Index) {
        self.machine.publish(self.roster.book());
        self.listing.on_list_changed(index, &self.roster.book().groups);
    }

    /// Handles that a received snapshot has replaced the log. The state machine gets it next.
    pub(super) fn skip_to(&mut self, metadata: &SnapshotMetadata, book: &AddressBook) {
        let (index, previous) = (metadata.index, self.delivery.handed());
        let position = LogPosition::new(metadata.term, index);
        self.delivery.skip_to(position);
        self.roster.replace(metadata.conf_state.clone(), book.clone(), position);
        self.on_book_changed(index);
        self.snapshots.on_restored(index);
        self.digests.on_restored(index);
        self.membership.covered(position);
        self.callers.on_snapshot(position);
        self.answer_failed_writes();
        self.note_handed(previous, position);
    }

    /// Returns the index that the applier must reach before this driver has something to do.
    pub(crate) fn awaited(&self) -> Option<Index> {
        let (handed, applied) = (self.delivery.handed(), self.delivery.applied());
        let is_new_leader = self.raft.leads() && !self.raft.inspect().has_applied_in_term();
        let waits = !self.delivery.committed().is_empty()
            || self.raft.commit_index() > handed.index
            || is_new_leader
            || self.forwarding.awaits_outputs()
            || self.screening.has_passed()
            || self.has_admin_requests();
        let index = if waits { Some(applied.next()) } else { self.callers.awaited_index() };
        index.filter(|_| self.delivery.is_applying())
    }

    /// Has the applier freeze the state for a [backup](crate::backup::Writer), and pass
    /// it to `done`. If the state machine has failed, `done` is dropped instead.
    pub(crate) fn back_up(&mut self, done: impl FnOnce(io::Result<SnapshotJob>) + Send + 'static) {
        self.mailbox.push(Task::Backup(self.delivery.handed(), self.roster.book().clone(), Box::new(done)));
    }

    /// Returns a snapshot to make, if enough was applied since the last one or a peer needs one.
    pub(crate) fn due_snapshot(&mut self) -> Option<SnapshotJob> {
        if self.snapshots.begin(self.delivery.handed().index, self.ticks) {
            self.push_at_position(Task::Snapshot);
        }
        self.snapshots.is_busy().then(|| self.mailbox.reports(|reports| reports.snapshot.take()))?
    }

    /// Makes a snapshot of the applied entries [due](Driver::due_snapshot), unless one is in progress.
    pub(crate) fn request_snapshot(&mut self) {
        self.snapshots.request(self.delivery.handed().index);
    }

    pub(crate) fn footprint(&self) -> Footprint {
        let is_behind = self.raft.commit_index() > self.delivery.applied();
        self.snapshots.footprint(if is_behind { self.delivery.backlog_bytes() } else { 0 })
    }

    pub(crate) fn set_room(&mut self, room: Room) {
        self.disk.set_room(room);
    }

    /// Handles the result of a [`SnapshotJob`].
    pub(crate) fn snapshot_made(&mut self, made: Result<&Snapshot, &str>) {
        let has_failed = self.raised.iter().any(|problem| problem.kind == ProblemKind::SnapshotFailed);
        self.resolve(ProblemKind::SnapshotFailed);
        match made {
            Ok(_) if has_failed => warn!(self.log, "snapshots succeed again"),
            // A machine on disk has only synced its files.
            Ok(_) if self.machine.profile().is_on_disk => {}
            Ok(snapshot) => info!(self.log, "made a snapshot"; "index" => snapshot.metadata.index.get()),
            Err(reason) => {
                if !has_failed {
                    error!(self.log, "can't make a snapshot"; "reason" => reason,
                        "remedy" => "fix the reason, because the log grows until a snapshot succeeds");
                }
                self.raise(
                    ProblemKind::SnapshotFailed,
                    format!("node {} can't make a snapshot: {reason}", self.raft.id()),
                );
            }
        }
        self.snapshots.end(made.ok(), self.ticks, self.raft.inspect().config().election_ticks);
    }

    /// Returns the index after which the log must be kept when a new snapshot is recorded, because a peer
    /// still receives an earlier one.
    pub(crate) fn kept_after(&mut self) -> Option<Index> {
        self.snapshots.kept_after(&self.raft)
    }

    /// Returns the index after which any member needs the log, even one that is down. Only a leader knows it.
    pub(crate) fn missed_after(&self) -> Option<Index> {
        let compacted = self.raft.storage().first_index().ok()?.prev();
        let matched = self.raft.inspect().progress().into_iter().map(|peer| peer.match_index);
        // Zero is unknown. A member that is known to be further behind needs a snapshot in any case.
        matched.filter(|index| index.is_zero() || *index >= compacted).min()
    }

    /// Handles the end of a snapshot transfer.
    pub(crate) fn snapshot_sent(&mut self, to: NodeId, ok: bool) {
        self.raft.report_snapshot(to, if ok { SnapshotStatus::Finished } else { SnapshotStatus::Failed });
    }

    /// Handles that the latest snapshot can't be sent, because its file is damaged. The next one is made at
    /// once.
    pub(crate) fn snapshot_damaged(&mut self) {
        self.snapshots.on_damage();
    }

    /// Handles a result of [`LogWriter::heal`](crate::disk::LogWriter::heal): makes a snapshot
    /// [due](Driver::due_snapshot), unless a suitable one is in progress or complete.
    ///
    /// # Errors
    /// Returns [`Fatal::Damaged`] if an entry that isn't applied has been unreadable for two election
    /// timeouts. Only other nodes can replace it.
    pub(crate) fn heal(&mut self, need: Need) -> Result<(), Fatal> {
        let Need { index, is_snapshot, .. } = need;
        if index <= self.delivery.handed().index {
            self.snapshots.replace_before(if is_snapshot { index.next() } else { index });
            return Ok(());
        }
        if is_snapshot || self.delivery.committed().back().is_some_and(|entry| entry.index >= index) {
            return Ok(());
        }
        if !self.disk.on_lost_entry(index, self.ticks, self.raft.timeouts(1)) {
            return Ok(());
        }
        let reason = format!("log entry {index} of group {} is unreadable and not applied yet", self.group);
        Err(Fatal::Damaged { reason })
    }
}

impl Driver {
    /// Returns the state that belongs to an `InstallSnapshot` message for this peer, if the machine is on
    /// disk. The receiver [creates](crate::disk::SnapshotStore::create) a file from it, and puts the result
    /// in place of the message's snapshot. If the offer has expired, report a failed transfer.
    pub(crate) fn take_offer(&mut self, to: NodeId) -> Option<SnapshotJob> {
        self.raft.storage().take_offer(to)
    }

    /// Asks the applier for a snapshot if a peer needs one, and takes over the result. Call this after
    /// `work`.
    ///
    /// Returns the offers that no peer has taken. Dropping them runs the service's code, and its next
    /// `install` may wait for that, so neither the driver's thread nor the applier may do it.
    pub(crate) fn make_offers(&mut self) -> Vec<SnapshotJob> {
        let (offering, handed) = (self.raft.storage(), self.delivery.handed().index);
        offering.cover(self.roster.members_since());
        let (step, unused) = offering.advance(&self.mailbox, handed, &self.raft, self.ticks, &self.log);
        match step {
            OfferStep::Freeze => {
                self.push_at_position(Task::Offer);
                self.snapshots.set_offered(true);
            }
            OfferStep::Wait => {}
            OfferStep::Release => self.snapshots.set_offered(false),
        }
        unused
    }
}
