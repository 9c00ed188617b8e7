//! The writes that wait for the log, and the writer that makes them durable.
//!
//! The writer takes everything that waits, and stores it with one sync. Only then does it release the votes
//! and acknowledgements that depend on the write. Of several acknowledgements to the same peer, it releases
//! only the last.
//!
//! The queue has no limit of its own, because the node must never wait for the disk. The core's limits on
//! in-flight data bound it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft_disk::internal::{Need, Trim};
use raft_disk::{DiskError, GroupId, LogWriter, SnapshotStore, WriteBatch, WriteRefusal};
use raft_proto::{AppendEntriesReply, Body, Entry, Index, Message, Snapshot};
use slog::{Logger, debug, error, info, warn};

use crate::applier::StoredSnapshot;
use crate::driver::DiskWrite;
use crate::fatal::Fatal;
use crate::machine::Stopwatch;
use crate::node::settings::NodeSettings;

/// The maximum number of batches in one write, and the number of bytes after which no more are added.
const MAX_BATCHES: usize = 1024;
const MAX_BYTES: u64 = 8 << 20;

/// Work for the writer. `W` is one write in the queue, or several that share a sync.
pub enum LogTask<W = DiskWrite> {
    /// Data to store, and the messages to send once it is durable.
    Write(W),
    /// A snapshot of this node. The group's log up to it can be discarded, except after this index.
    Record(GroupId, Snapshot, Option<Index>),
    /// Groups that have stopped, and whose data can be discarded.
    Delete(Vec<GroupId>),
    /// A step towards the budget.
    Trim(Trim),
    /// A step of healing.
    Heal,
    /// Fills the reserve, and stores the commit indexes that no write has taken along.
    Maintain,
}

/// Writes of any groups that share a sync.
#[derive(Default)]
struct Joined {
    /// The last write of each group.
    numbers: BTreeMap<GroupId, u64>,
    batches: Vec<WriteBatch>,
    bytes: u64,
    sync: bool,
    messages: Vec<(GroupId, Message)>,
    is_stored: bool,
}

impl Joined {
    /// Adds a write. Returns whether another may follow.
    fn add(&mut self, DiskWrite { number, batch, sync, messages }: DiskWrite) -> bool {
        let (group, is_last) = (batch.group, batch.snapshot.is_some());
        self.bytes += batch.entries.iter().map(Entry::encoded_len).sum::<u64>();
        self.numbers.insert(group, number);
        self.sync |= sync;
        for message in messages {
            match self.messages.last_mut() {
                Some((of, last)) if *of == group && supersedes(&message, last) => *last = message,
                Some(_) | None => self.messages.push((group, message)),
            }
        }
        if !batch.is_empty() {
            self.batches.push(batch);
        }
        !is_last && self.batches.len() < MAX_BATCHES && self.bytes < MAX_BYTES
    }
}

/// Returns whether both messages are acknowledgements and the new one includes the old one.
fn supersedes(new: &Message, old: &Message) -> bool {
    let accepted = |message: &Message| match message.body {
        Body::AppendEntriesReply(AppendEntriesReply::Accepted { index }) => Some(index),
        _ => None,
    };
    let (Some(old_index), Some(new_index)) = (accepted(old), accepted(new)) else { return false };
    (new.from, new.to, new.term) == (old.from, old.to, old.term) && old_index <= new_index
}

/// The result of one task of the writer. The node must get them in order.
#[derive(Default)]
pub struct LogWritten {
    /// The messages that may leave now. The node sends those that the writer's thread doesn't take.
    pub messages: Vec<(GroupId, Message)>,
    /// The data that is durable now.
    pub batches: Vec<WriteBatch>,
    /// The duration of the successful attempt, if it needed a sync.
    pub sync_time: Option<Duration>,
    /// Whether the task waits for space or for a file descriptor, and is repeated later.
    pub is_stalled: bool,
    pub(crate) is_full: bool,
    pub(crate) log_bytes: u64,
    /// After a trim: whether another may free more.
    pub(crate) may_free_more: Option<bool>,
    pub(crate) numbers: BTreeMap<GroupId, u64>,
    pub(crate) received: Option<Box<(GroupId, StoredSnapshot)>>,
    /// After a step of healing: the snapshots that it waits for.
    pub(crate) needs: Option<Vec<Need>>,
}

/// Connects a node with its writer, which may run on another thread.
pub struct LogQueue {
    /// Never locked during a write.
    waiting: Mutex<Waiting>,
    /// `None` after a failure or the end.
    writer: Mutex<Option<Writer>>,
}

struct Waiting {
    tasks: VecDeque<LogTask>,
    /// Whether it is time to repeat a stalled task, or else for maintenance.
    is_due: bool,
    /// The number of tasks that have gone before the maintenance that is due.
    postponed: u8,
    is_stalled: bool,
}

/// The number of tasks that go before maintenance. It is always due if jobs wait long for their thread.
const MAX_POSTPONED: u8 = 8;

impl Waiting {
    fn next(&mut self) -> Option<LogTask<Joined>> {
        if self.is_due && (self.tasks.is_empty() || self.postponed == MAX_POSTPONED) {
            self.is_due = false;
            self.postponed = 0;
            return Some(LogTask::Maintain);
        }
        self.postponed += u8::from(self.is_due);
        Some(match self.tasks.pop_front()? {
            LogTask::Write(mut write) => {
                let mut joined = Joined::default();
                while joined.add(write)
                    && matches!(self.tasks.front(), Some(LogTask::Write(_)))
                    && let Some(LogTask::Write(next)) = self.tasks.pop_front()
                {
                    write = next;
                }
                LogTask::Write(joined)
            }
            LogTask::Record(group, snapshot, kept) => LogTask::Record(group, snapshot, kept),
            LogTask::Delete(groups) => LogTask::Delete(groups),
            LogTask::Trim(trim) => LogTask::Trim(trim),
            LogTask::Heal => LogTask::Heal,
            LogTask::Maintain => LogTask::Maintain,
        })
    }
}

fn lock<T>(state: &Mutex<T>) -> MutexGuard<'_, T> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl LogQueue {
    pub(crate) fn new(files: LogWriter, snapshots: SnapshotStore, settings: &NodeSettings) -> LogQueue {
        let (log, simulated_cost) = (settings.log.clone(), settings.tuning.command_cost);
        let writer = Writer {
            files,
            snapshots,
            current: None,
            is_full: false,
            lacks_reserve: true,
            simulated_cost,
            log,
        };
        let waiting = Waiting { tasks: VecDeque::new(), is_due: false, postponed: 0, is_stalled: false };
        LogQueue { waiting: Mutex::new(waiting), writer: Mutex::new(Some(writer)) }
    }

    /// Queues tasks together, so that their writes share a sync.
    pub fn push(&self, tasks: impl IntoIterator<Item = LogTask>) {
        lock(&self.waiting).tasks.extend(tasks);
    }

    /// Lets the writer repeat a stalled task, or else do its maintenance.
    pub(crate) fn remind(&self) {
        lock(&self.waiting).is_due = true;
    }

    pub fn has_work(&self) -> bool {
        let waiting = lock(&self.waiting);
        waiting.is_due || !(waiting.is_stalled || waiting.tasks.is_empty())
    }

    /// Chooses the next task now, so that later writes don't join it. Returns whether it needs a sync.
    #[cfg(feature = "simulation")]
    pub(crate) fn begin(&self) -> bool {
        let Some(Writer { current, .. }) = &mut *lock(&self.writer) else { return false };
        *current = current.take().or_else(|| lock(&self.waiting).next());
        matches!(
            current,
            Some(LogTask::Write(Joined { sync: true, .. }) | LogTask::Record(..) | LogTask::Delete(_))
        )
    }

    /// Lets the next maintenance find out whether the disk is full, as after a write has used the reserve.
    #[cfg(feature = "simulation")]
    pub(crate) fn lose_reserve(&self) {
        if let Some(writer) = &mut *lock(&self.writer) {
            writer.lacks_reserve = true;
        }
        self.remind();
    }

    /// Performs the next task, and blocks meanwhile. After an error, nothing is written any more.
    pub fn write_next(&self) -> Result<LogWritten, Fatal> {
        let mut slot = lock(&self.writer);
        let writer = slot.as_mut().ok_or_else(|| Fatal::other("the log is closed"))?;
        let mut written = LogWritten::default();
        if let Some(mut task) = writer.current.take().or_else(|| lock(&self.waiting).next()) {
            match writer.attempt(&mut task, &mut written) {
                Ok(()) => {}
                Err(error) if error.is_temporary() => {
                    if !writer.is_full && !lock(&self.waiting).is_stalled {
                        warn!(writer.log, "a disk write waits"; "reason" => %error);
                    }
                    writer.current = Some(task);
                    written.is_stalled = true;
                }
                Err(error) => {
                    let failure = writer.explain(&error);
                    *slot = None;
                    return Err(failure);
                }
            }
        }
        let mut waiting = lock(&self.waiting);
        waiting.is_stalled = written.is_stalled;
        waiting.is_due &= !written.is_stalled;
        Ok(LogWritten { is_full: writer.is_full, log_bytes: writer.files.bytes(), ..written })
    }

    /// Performs the remaining tasks without waiting for space, stores the commit indexes, and closes the log.
    pub fn close(&self) -> Result<(), Fatal> {
        let Some(mut writer) = lock(&self.writer).take() else { return Ok(()) };
        while let Some(mut task) = writer.current.take().or_else(|| lock(&self.waiting).next()) {
            writer.attempt(&mut task, &mut LogWritten::default()).map_err(|error| writer.explain(&error))?;
        }
        writer.files.flush_commits().map_err(|error| writer.explain(&error))
    }
}

struct Writer {
    files: LogWriter,
    snapshots: SnapshotStore,
    /// The task that has begun.
    current: Option<LogTask<Joined>>,
    is_full: bool,
    lacks_reserve: bool,
    simulated_cost: Option<Duration>,
    log: Logger,
}

impl Writer {
    /// Performs a task. If the disk is full, gives up the reserve and tries once more.
    fn attempt(&mut self, task: &mut LogTask<Joined>, written: &mut LogWritten) -> Result<(), DiskError> {
        let result = self.perform(task, written);
        if let Err(DiskError::Full { .. }) = result {
            self.set_full(true);
            if self.files.release_reserve() {
                return self.perform(task, written);
            }
        }
        result
    }

    fn perform(&mut self, task: &mut LogTask<Joined>, written: &mut LogWritten) -> Result<(), DiskError> {
        match task {
            LogTask::Write(joined) => self.write(joined, written)?,
            LogTask::Record(group, snapshot, kept) => {
                self.files.record_snapshot(*group, snapshot, *kept)?;
                info!(self.log, "compacted the log"; "group" => group.0, "snapshot" => snapshot.metadata.index.get());
            }
            LogTask::Delete(groups) => self.files.delete_groups(groups)?,
            LogTask::Trim(trim) => match self.files.trim(trim) {
                Err(error) if error.is_temporary() => written.may_free_more = Some(false),
                trimmed => written.may_free_more = Some(trimmed?),
            },
            LogTask::Heal => written.needs = Some(self.if_possible(LogWriter::heal)?),
            LogTask::Maintain => {
                self.fill_reserve();
                self.if_possible(LogWriter::flush_commits)?;
            }
        }
        Ok(())
    }

    fn write(&mut self, joined: &mut Joined, written: &mut LogWritten) -> Result<(), DiskError> {
        if !joined.batches.is_empty() && !joined.is_stored {
            let start = Stopwatch::start(self.simulated_cost);
            self.files.write(&joined.batches, joined.sync)?;
            joined.is_stored = true;
            written.sync_time = joined.sync.then(|| start.elapsed(0));
            self.trace(&joined.batches);
        }
        // Once it is open, a received snapshot stays readable even if a later one replaces it.
        if let Some(WriteBatch { group, snapshot: Some(snapshot), .. }) = joined.batches.last() {
            let opened = StoredSnapshot::open(&self.snapshots.group(*group), snapshot)?;
            written.received = Some(Box::new((*group, opened)));
        }
        let Joined { numbers, batches, messages, .. } = std::mem::take(joined);
        written.numbers = numbers;
        written.batches = batches;
        written.messages = messages;
        Ok(())
    }

    /// Does work that can wait, unless it would use up the space that is left for votes.
    fn if_possible<T: Default>(
        &mut self,
        work: fn(&mut LogWriter) -> Result<T, DiskError>,
    ) -> Result<T, DiskError> {
        if self.is_full {
            return Ok(T::default());
        }
        work(&mut self.files)
            .or_else(|error| if error.is_temporary() { Ok(T::default()) } else { Err(error) })
    }

    /// Fills the reserve if it is missing. If that fails, the disk counts as full.
    fn fill_reserve(&mut self) {
        if std::mem::take(&mut self.lacks_reserve) || self.is_full {
            match self.files.fill_reserve() {
                Ok(()) => self.set_full(false),
                Err(DiskError::Full { .. }) => self.set_full(true),
                Err(error) => warn!(self.log, "no space can be reserved"; "reason" => %error,
                    "remedy" => "enlarge the volume, because a full disk could soon stop this node"),
            }
        }
    }

    fn set_full(&mut self, is_full: bool) {
        match (std::mem::replace(&mut self.is_full, is_full), is_full) {
            (false, true) => {
                error!(self.log, "the disk is full; enlarge the volume, and never delete log-* or snapshot-*")
            }
            (true, false) => warn!(self.log, "the disk has space again"),
            _ => {}
        }
    }

    fn explain(&self, error: &DiskError) -> Fatal {
        if matches!(error, DiskError::Corrupt { .. } | DiskError::Refused(WriteRefusal::SnapshotMissing(_))) {
            // A new snapshot was damaged before it was used. Without the mark, the node only ends.
            let _ = self.snapshots.marks().damaged(&error.to_string());
        }
        error!(self.log, "disk write failed"; "reason" => %error);
        Fatal::other(error)
    }

    fn trace(&self, batches: &[WriteBatch]) {
        for batches in batches.chunk_by(|a, b| a.group == b.group) {
            let entries = || batches.iter().flat_map(|batch| &batch.entries);
            let Some(last) = entries().last() else { continue };
            let first = entries().map(|entry| entry.index).min().unwrap_or(Index::ZERO);
            debug!(self.log, "entries durable"; "first" => first.get(), "last" => last.index.get(),
                "term" => last.term.get(), "readies" => batches.len());
        }
    }
}
