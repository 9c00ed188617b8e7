//! The tasks of an applier, and its reports.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::Bytes;
use raft_proto::{Index, LogPosition, SnapshotMetadata};

use super::digest::DigestJob;
use super::stored::StoredSnapshot;
use crate::disk::AddressBook;
use crate::fatal::Fatal;
use crate::machine::{Command, WriteSnapshot};
use crate::naive;
use crate::request::write::WriteError;

/// The credit that the check of a forwarded command takes, and that an applied command earns.
const CHECK_CREDIT: usize = 5;
const APPLY_CREDIT: usize = 4;

/// A snapshot to write to a file, before [`Driver::snapshot_made`](crate::driver::Driver::snapshot_made).
pub struct SnapshotJob {
    /// The position and the configuration.
    pub metadata: SnapshotMetadata,
    /// The addresses of the members.
    pub book: AddressBook,
    /// Writes the state.
    pub write: WriteSnapshot,
}

/// Work that calls the state machine.
pub(crate) enum Task<T> {
    /// Apply these commands, in as few batches as their time allows.
    Apply(Vec<Command<T>>),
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

impl<T> Task<T> {
    /// Returns the credit that this takes, if it is a check. Admission bounds a node's own commands already.
    fn checks(&self) -> Option<usize> {
        match self {
            Task::Check(commands) => Some(commands.len() * CHECK_CREDIT),
            Task::CheckOwn(_) => Some(1),
            _ => None,
        }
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
pub struct Mailbox<T> {
    contents: Mutex<Contents<T>>,
    observer: OnceLock<Box<dyn Fn(Progress) + Send + Sync>>,
    /// Each state that is frozen for a peer or a digest holds a clone.
    frozen: Arc<()>,
}

struct Contents<T> {
    /// The checks, and then the other tasks. A check doesn't depend on the state, so it needn't wait for
    /// them.
    tasks: VecDeque<Task<T>>,
    reports: Reports,
    /// Whether a thread runs the tasks, or is about to.
    is_claimed: bool,
    /// The driver has something to do once this index is applied. Waking it for each batch would cost a
    /// thread switch.
    awaited: Option<Index>,
    is_closed: bool,
    /// Checks go before the next batch unless this is negative. An applied command earns a little less than a
    /// check takes, so neither kind of work starves the other, and a backlog shrinks.
    credit: isize,
    /// See [`Activity`].
    begun: u64,
    is_offering: bool,
}

impl<T> Contents<T> {
    fn check_count(&self) -> usize {
        self.tasks.partition_point(|task| task.checks().is_some())
    }

    /// Returns the place of the task whose turn it is.
    fn next(&self) -> usize {
        let is_spent = self.credit < 0 && !naive::is_on();
        Some(self.check_count()).filter(|other| is_spent && *other < self.tasks.len()).unwrap_or(0)
    }
}

impl<T> Mailbox<T> {
    pub(super) fn new() -> Mailbox<T> {
        let contents = Contents {
            tasks: VecDeque::new(),
            reports: Reports::default(),
            is_claimed: false,
            awaited: None,
            is_closed: false,
            credit: 0,
            begun: 0,
            is_offering: false,
        };
        Mailbox { contents: Mutex::new(contents), observer: OnceLock::new(), frozen: Arc::default() }
    }

    fn contents(&self) -> MutexGuard<'_, Contents<T>> {
        self.contents.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a task. Commands join those that wait already, so a slow machine gets larger batches.
    pub(crate) fn push(&self, task: Task<T>) {
        let mut contents = self.contents();
        if contents.is_closed {
            return;
        }
        let checks = contents.check_count();
        match (contents.tasks.back_mut(), task) {
            (Some(Task::Apply(waiting)), Task::Apply(commands)) => waiting.extend(commands),
            (_, check @ Task::CheckOwn(_)) => contents.tasks.push_front(check),
            (_, check @ Task::Check(_)) => contents.tasks.insert(checks, check),
            (_, task) => contents.tasks.push_back(task),
        }
    }

    /// Notes that a batch has applied this many commands, and takes back the `rest` of its task.
    pub(super) fn on_batch(&self, applied: usize, mut rest: Vec<Command<T>>) {
        let mut contents = self.contents();
        let earned = (applied * APPLY_CREDIT) as isize;
        contents.credit = contents.credit.min(earned) + earned;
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

    pub(super) fn pop(&self) -> Option<Task<T>> {
        let mut contents = self.contents();
        let (next, overtakes) = (contents.next(), contents.check_count() < contents.tasks.len());
        let task = contents.tasks.remove(next)?;
        contents.begun += 1;
        if let Some(count) = task.checks() {
            contents.credit = if overtakes { contents.credit.saturating_sub_unsigned(count) } else { 0 };
        }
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

    #[test]
    fn a_stream_of_checks_does_not_starve_a_batch() {
        let mailbox = Mailbox::<()>::new();
        mailbox.push(Task::Apply(Vec::new()));
        let applies = [(); 3].map(|()| {
            mailbox.push(Task::Check(vec![Bytes::new()]));
            matches!(mailbox.pop(), Some(Task::Apply(_)))
        });
        assert_eq!(applies, [false, true, false]);
    }
}
