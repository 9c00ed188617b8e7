//! The tasks of an applier, and its reports.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use raft_disk::AddressBook;
use raft_proto::{Index, LogPosition, SnapshotMetadata};

use super::digest::DigestJob;
use super::stored::StoredSnapshot;
use crate::fatal::Fatal;
use crate::machine::{Command, WriteSnapshot};
use crate::naive;
use crate::write::WriteError;

/// A snapshot to write to a file.
pub struct SnapshotJob {
    /// The position and the configuration.
    pub metadata: SnapshotMetadata,
    /// The addresses of the members.
    pub book: AddressBook,
    /// Writes the state.
    pub write: WriteSnapshot,
}

/// Work that calls the state machine.
pub(crate) enum Task {
    /// Apply these commands, in as few batches as their time allows.
    Apply(Vec<Command>),
    /// Prepare a snapshot after which the log can be discarded. A machine on disk only syncs its files.
    Snapshot(SnapshotMetadata, AddressBook),
    /// Prepare a snapshot of a machine on disk for a peer.
    Offer(SnapshotMetadata, AddressBook),
    /// Prepare the state for a backup, and pass it to the function.
    Backup(LogPosition, AddressBook, Box<dyn FnOnce(io::Result<SnapshotJob>) + Send>),
    /// Replace the state with a received snapshot.
    Install(StoredSnapshot),
    /// Prepare a digest of the state at this index.
    Digest(Index),
    /// Check commands that a follower has forwarded.
    Check(Vec<Bytes>),
    /// Check the commands of this node's own clients.
    CheckOwn(Vec<Bytes>),
}

impl Task {
    fn is_check(&self) -> bool {
        matches!(self, Task::Check(_) | Task::CheckOwn(_))
    }
}

/// The results of tasks that the driver hasn't taken yet.
#[derive(Default)]
pub(crate) struct Reports {
    /// The index up to which the state machine includes the log.
    pub(crate) applied: Index,
    /// The index of the last snapshot from another node, or zero.
    pub(crate) restored: Index,
    /// The outcome of a [`Task::Offer`].
    pub(crate) offer: Option<Result<SnapshotJob, String>>,
    /// The outcome of a [`Task::Snapshot`].
    pub(crate) snapshot: Option<SnapshotJob>,
    /// The outcome of a [`Task::Digest`].
    pub(crate) digest: Option<io::Result<Option<DigestJob>>>,
    /// The refused commands of each [`Task::Check`], in order.
    pub(crate) checked: Vec<Vec<(u32, String)>>,
    /// The outcome of a [`Task::CheckOwn`].
    pub(crate) own_checked: Option<Vec<Result<(), WriteError>>>,
    /// The reason why the applier has stopped.
    pub(crate) failure: Option<Fatal>,
}

/// The progress of a state machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The index up to which it includes the log.
    pub applied: Index,
    /// The index of the last snapshot from another node, or zero.
    pub restored: Index,
}

/// The state of an applier's work. It changes whenever the applier makes progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Activity {
    pub(crate) applied: Index,
    /// The number of tasks that it has begun.
    pub(crate) begun: u64,
    /// Whether tasks wait, or a thread has claimed them.
    pub(crate) is_busy: bool,
    /// Whether the last task that it has begun is a [`Task::Offer`].
    pub(crate) is_offering: bool,
}

/// Connects a driver with its applier, which may run on another thread. Its lock is never held while the
/// state machine runs.
pub struct Mailbox {
    contents: Mutex<Contents>,
    observer: OnceLock<Box<dyn Fn(Progress) + Send + Sync>>,
    /// Each state that is frozen for a peer or a digest holds a clone.
    frozen: Arc<()>,
}

struct Contents {
    /// The checks, and then the other tasks. A check doesn't depend on the state, so it needn't wait for
    /// them.
    tasks: VecDeque<Task>,
    reports: Reports,
    /// Whether a thread runs the tasks, or is about to.
    is_claimed: bool,
    /// The driver has something to do once this index is applied. Waking it for each batch would cost a
    /// thread switch.
    awaited: Option<Index>,
    is_closed: bool,
    /// The time of the last batch, and the time of the checks that no batch has made up for. Checks go first
    /// until they have taken half as long as that batch, so neither kind of work starves the other. A command
    /// is checked again when it is applied, so with equal times a backlog would never shrink.
    batch_time: Duration,
    check_time: Duration,
    /// See [`Activity`].
    begun: u64,
    is_offering: bool,
}

impl Contents {
    fn check_count(&self) -> usize {
        self.tasks.partition_point(|task| task.is_check())
    }

    /// Returns the place of the task whose turn it is.
    fn next(&self) -> usize {
        let is_spent = self.check_time > self.batch_time / 2 && !naive::is_on();
        Some(self.check_count()).filter(|other| is_spent && *other < self.tasks.len()).unwrap_or(0)
    }
}

impl Mailbox {
    pub(super) fn new() -> Mailbox {
        let contents = Contents {
            tasks: VecDeque::new(),
            reports: Reports::default(),
            is_claimed: false,
            awaited: None,
            is_closed: false,
            batch_time: Duration::ZERO,
            check_time: Duration::ZERO,
            begun: 0,
            is_offering: false,
        };
        Mailbox { contents: Mutex::new(contents), observer: OnceLock::new(), frozen: Arc::default() }
    }

    fn contents(&self) -> MutexGuard<'_, Contents> {
        self.contents.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a task. Commands join those that wait already, so a slow machine gets larger batches.
    pub(crate) fn push(&self, task: Task) {
        let mut contents = self.contents();
        if contents.is_closed {
            return;
        }
        let checks = contents.check_count();
        match (contents.tasks.back_mut(), task) {
            (Some(Task::Apply(waiting)), Task::Apply(commands)) => waiting.extend(commands),
            (_, check @ (Task::Check(_) | Task::CheckOwn(_))) => contents.tasks.insert(checks, check),
            (_, task) => contents.tasks.push_back(task),
        }
    }

    /// Notes the time of a check. It counts only if other tasks have waited meanwhile.
    pub(super) fn on_check(&self, time: Duration) {
        let mut contents = self.contents();
        let has_overtaken = contents.check_count() < contents.tasks.len();
        contents.check_time = if has_overtaken { contents.check_time + time } else { Duration::ZERO };
    }

    /// Notes the time of a batch, and takes back the `rest` of its task.
    pub(super) fn on_batch(&self, time: Duration, mut rest: Vec<Command>) {
        let mut contents = self.contents();
        contents.check_time = contents.check_time.saturating_sub(contents.batch_time / 2);
        contents.batch_time = time;
        if rest.is_empty() || contents.is_closed {
            return;
        }
        let first = contents.check_count();
        if let Some(Task::Apply(later)) = contents.tasks.get_mut(first) {
            rest.append(later);
            *later = rest;
        } else {
            contents.tasks.insert(first, Task::Apply(rest));
        }
    }

    /// Returns whether the next task applies commands.
    pub fn applies_next(&self) -> bool {
        let contents = self.contents();
        matches!(contents.tasks.get(contents.next()), Some(Task::Apply(_)))
    }

    /// Counts a frozen state until its function has run or is dropped.
    pub(super) fn track(&self, write: WriteSnapshot) -> WriteSnapshot {
        let frozen = self.frozen.clone();
        Box::new(move |to| write(to).map(|()| drop(frozen)))
    }

    /// Returns whether the next task installs a snapshot, which may wait for a state that is still frozen.
    pub(crate) fn installs_over_frozen_state(&self) -> bool {
        let contents = self.contents();
        let installs = matches!(contents.tasks.get(contents.next()), Some(Task::Install(_)));
        installs && Arc::strong_count(&self.frozen) > 1
    }

    /// Returns whether tasks wait and no thread runs them.
    pub(crate) fn is_unclaimed(&self) -> bool {
        let contents = self.contents();
        !contents.tasks.is_empty() && !contents.is_claimed
    }

    /// Like `is_unclaimed`. The caller must then have the tasks run.
    pub fn claim(&self) -> bool {
        let mut contents = self.contents();
        !contents.tasks.is_empty() && !std::mem::replace(&mut contents.is_claimed, true)
    }

    /// Gives up the claim, unless more tasks wait. Returns whether they do.
    pub fn keep_claim(&self) -> bool {
        let mut contents = self.contents();
        contents.is_claimed = !contents.tasks.is_empty();
        contents.is_claimed
    }

    pub(super) fn pop(&self) -> Option<Task> {
        let mut contents = self.contents();
        let next = contents.next();
        let task = contents.tasks.remove(next)?;
        contents.begun += 1;
        contents.is_offering = matches!(task, Task::Offer(..));
        Some(task)
    }

    pub(crate) fn activity(&self) -> Activity {
        let Contents { ref tasks, ref reports, is_claimed, begun, is_offering, .. } = *self.contents();
        Activity { applied: reports.applied, begun, is_busy: is_claimed || !tasks.is_empty(), is_offering }
    }

    pub(crate) fn shrink_to_fit(&self) {
        self.contents().tasks.shrink_to_fit();
    }

    /// Drops all present and future tasks.
    pub fn close(&self) {
        let mut contents = self.contents();
        contents.is_closed = true;
        let _dropped_without_lock = std::mem::take(&mut contents.tasks);
        drop(contents);
    }

    /// Reads or changes the reports.
    pub(crate) fn reports<R>(&self, access: impl FnOnce(&mut Reports) -> R) -> R {
        access(&mut self.contents().reports)
    }

    /// Reports that the state machine includes the log up to this index.
    pub(crate) fn set_applied(&self, index: Index) {
        let restored = self.reports(|reports| {
            reports.applied = index;
            reports.restored
        });
        if let Some(observer) = self.observer.get() {
            observer(Progress { applied: index, restored });
        }
    }

    /// Sets the only observer, and calls it now and after each change. Calls from the driver and the applier
    /// can overtake each other.
    pub fn observe(&self, observer: impl Fn(Progress) + Send + Sync + 'static) {
        let now = self.reports(|reports| Progress { applied: reports.applied, restored: reports.restored });
        self.observer.get_or_init(|| Box::new(observer))(now);
    }

    /// Sets the index after which the driver has something to do. Returns whether it has already.
    pub fn await_applied(&self, index: Option<Index>) -> bool {
        let mut contents = self.contents();
        contents.awaited = index;
        index.is_some_and(|index| contents.reports.applied >= index)
    }

    /// Returns whether the driver must look at the reports now.
    pub fn must_wake(&self) -> bool {
        let Contents { reports, awaited, .. } = &mut *self.contents();
        let is_applied = awaited.take_if(|index| reports.applied >= *index).is_some();
        let has_job = reports.offer.is_some() || reports.snapshot.is_some() || reports.digest.is_some();
        let has_checked = !reports.checked.is_empty() || reports.own_checked.is_some();
        is_applied || has_job || has_checked || reports.failure.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many checks run beside 100 batches, if both always wait and take these milliseconds.
    fn checks_beside_batches(check: u64, batch: u64) -> u64 {
        let (mailbox, mut checks, mut batches) = (Mailbox::new(), 0, 0);
        mailbox.push(Task::Apply(Vec::new()));
        mailbox.push(Task::Check(Vec::new()));
        while batches < 100 {
            let task = mailbox.pop().unwrap();
            if task.is_check() {
                mailbox.on_check(Duration::from_millis(check));
                checks += 1;
            } else {
                mailbox.on_batch(Duration::from_millis(batch), Vec::new());
                batches += 1;
            }
            mailbox.push(task);
        }
        checks
    }

    #[test]
    fn checks_get_half_the_time_of_batches() {
        for (check, batch) in [(1, 50), (50, 50), (500, 50), (7, 300)] {
            let time = check * checks_beside_batches(check, batch);
            assert!(time.abs_diff(50 * batch) <= check + batch, "{check} ms beside {batch} ms: {time} ms");
        }
    }
}
