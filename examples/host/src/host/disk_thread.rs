//! The thread that writes to disk.
//!
//! It takes everything that waits in its queue and writes it with one flush. Only then does it send the votes
//! and acknowledgements that depend on the write, and report to the event loop. Of several acknowledgements
//! to the same peer, it sends only the last.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender};
use std::time::{Duration, Instant};

use raft_driver::disk::{DiskError, LogWriter, Need, SnapshotStore, WriteBatch, WriteRefusal};
use raft_driver::driver::{DiskWrite, StoredSnapshot};
use raft_driver::{GroupId, Machine};
use raft_proto::{AppendEntriesReply, Body, Entry, Index, Message, Snapshot};
use slog::{Logger, debug, error, info, warn};
use tokio::sync::mpsc;

use super::input::{Input, Persisted};
use super::metrics::Measured;
use crate::transport::{PeerEvent, Transport};

/// A job for the disk thread.
///
/// The queue has no limit of its own, because the event loop must never wait for the disk. The core's limits
/// on in-flight data also bound the data in the queue.
pub(super) enum Job {
    /// Data to store, and the messages to send once it is durable.
    Write(DiskWrite),
    /// A snapshot made by this node. The group's log up to it can be discarded, except for the entries after
    /// this index.
    Record(GroupId, Snapshot, Option<Index>),
    /// Groups that have stopped, and whose data can be discarded.
    Delete(Vec<GroupId>),
    /// A step of healing. The sender gets the snapshots that it waits for.
    Heal(Sender<Vec<Need>>),
}

/// The maximum number of batches in one write, and the number of bytes after which no more are added.
const AT_ONCE: usize = 1024;
const BYTES_AT_ONCE: u64 = 8 << 20;

/// How often to store the commit indexes, and to look for space while the disk is full.
pub(super) const RETRY: Duration = Duration::from_millis(500);

pub(super) struct DiskThread<M: Machine> {
    /// The jobs of a turn arrive together, so that they share a flush.
    pub(super) jobs: Receiver<Vec<Job>>,
    /// The jobs that have arrived, in order.
    pub(super) next: VecDeque<Job>,
    pub(super) writer: LogWriter,
    pub(super) snapshots: SnapshotStore,
    pub(super) transport: Arc<Transport>,
    pub(super) inbox: mpsc::Sender<Input<M>>,
    pub(super) peers: mpsc::Sender<PeerEvent>,
    pub(super) measured: Measured,
    pub(super) log: Logger,
    /// The time of the last search for space, if the disk is full.
    pub(super) full_at: Option<Instant>,
}

/// Jobs of any groups that are written together.
#[derive(Default)]
pub(super) struct Jobs {
    /// The last write of each group.
    numbers: BTreeMap<GroupId, u64>,
    batches: Vec<WriteBatch>,
    bytes: u64,
    sync: bool,
    messages: Vec<(GroupId, Message)>,
    record: Option<(GroupId, Snapshot, Option<Index>)>,
    deleted: Vec<GroupId>,
    heal: Option<Sender<Vec<Need>>>,
}

impl Jobs {
    /// Adds a job. Returns whether another may follow.
    fn add(&mut self, job: Job) -> bool {
        match job {
            Job::Write(DiskWrite { number, batch, sync, messages }) => {
                let (group, last) = (batch.group, batch.snapshot.is_some());
                self.bytes += batch.entries.iter().map(Entry::encoded_len).sum::<u64>();
                self.numbers.insert(group, number);
                self.sync |= sync;
                messages.into_iter().for_each(|message| self.add_message(group, message));
                if !batch.is_empty() {
                    self.batches.push(batch);
                }
                !last
            }
            Job::Delete(groups) => {
                self.deleted = groups;
                false
            }
            Job::Heal(answer) => {
                self.heal = Some(answer);
                true
            }
            Job::Record(group, snapshot, keep_after) => {
                self.record = Some((group, snapshot, keep_after));
                false
            }
        }
    }

    /// Adds a message. An acknowledgement covers all entries up to its index, so it replaces an earlier one
    /// for the same peer if nothing came in between.
    fn add_message(&mut self, group: GroupId, message: Message) {
        match self.messages.last_mut() {
            Some((of, last)) if *of == group && supersedes(&message, last) => *last = message,
            Some(_) | None => self.messages.push((group, message)),
        }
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

impl<M: Machine> DiskThread<M> {
    /// Writes until the queue is empty.
    ///
    /// # Errors
    /// Returns the reason if data couldn't be written.
    pub(super) fn write_queued(&mut self) -> Result<(), String> {
        loop {
            if self.full_at.is_some_and(|at| at.elapsed() >= RETRY) {
                self.look_for_space();
            }
            let Some(jobs) = self.next_jobs() else { return Ok(()) };
            self.write(jobs)
                .inspect_err(|reason| error!(self.log, "disk write failed"; "reason" => reason))?;
        }
    }

    /// Stores the commit indexes that no write has taken along, unless the space is needed for votes.
    pub(super) fn store_commits(&mut self) -> Result<(), String> {
        let _unfinished = self.measured.begin_write();
        if self.full_at.is_none()
            && let Err(error) = self.writer.flush_commits()
            && !error.is_temporary()
        {
            error!(self.log, "disk write failed"; "reason" => %error);
            return Err(error.to_string());
        }
        Ok(())
    }

    /// Stores the commit index, and closes the log.
    pub(super) fn close(self) -> Result<(), String> {
        self.writer.close().map_err(|error| {
            error!(self.log, "disk write failed"; "reason" => %error);
            error.to_string()
        })
    }

    /// Returns the jobs for the next write, or `None` if the queue is empty.
    pub(super) fn next_jobs(&mut self) -> Option<Jobs> {
        self.next.extend(self.jobs.try_iter().flatten());
        if self.next.is_empty() {
            return None;
        }
        let mut jobs = Jobs::default();
        while let Some(job) = self.next.pop_front()
            && jobs.add(job)
            && jobs.batches.len() < AT_ONCE
            && jobs.bytes < BYTES_AT_ONCE
        {}
        Some(jobs)
    }

    /// Fills the reserve again. If that fails, the disk counts as full.
    pub(super) fn look_for_space(&mut self) {
        match self.writer.fill_reserve() {
            Ok(()) => self.set_full(false),
            Err(DiskError::Full { .. }) => self.set_full(true),
            Err(error) => warn!(self.log, "no space can be reserved"; "reason" => %error),
        }
    }

    fn set_full(&mut self, full: bool) {
        let before = std::mem::replace(&mut self.full_at, full.then(Instant::now));
        if before.is_some() != full {
            if full {
                error!(self.log, "the disk is full; free some space, and this node goes on by itself");
            } else {
                info!(self.log, "the disk has space again");
            }
            // Sending fails only if the event loop has stopped, and then the process is about to end.
            let _ = self.inbox.blocking_send(Input::DiskFull(full));
        }
    }

    /// Writes, and returns how long the successful attempt took. If the disk is full, gives up the reserve,
    /// and then waits for space.
    pub(super) fn store(
        &mut self,
        mut write: impl FnMut(&mut LogWriter) -> Result<(), DiskError>,
    ) -> Result<Duration, String> {
        let _unfinished = self.measured.begin_write();
        loop {
            let start = Instant::now();
            let Err(error) = write(&mut self.writer) else { return Ok(start.elapsed()) };
            if let DiskError::Full { .. } = error
                && !self.inbox.is_closed()
            {
                self.set_full(true);
                if self.writer.release_reserve() {
                    continue;
                }
            }
            self.wait(error)?;
        }
    }

    /// Opens a received snapshot for the state machine. It stays readable even if a later one replaces it.
    fn open(&self, group: GroupId, snapshot: &Snapshot) -> Result<StoredSnapshot, String> {
        let snapshots = self.snapshots.group(group);
        loop {
            match StoredSnapshot::open(&snapshots, snapshot) {
                Ok(opened) => return Ok(opened),
                Err(error) => self.wait(error)?,
            }
        }
    }

    /// Waits before another attempt. If that can't help, or the node stops, returns the reason for the
    /// failure.
    fn wait(&self, error: DiskError) -> Result<(), String> {
        if matches!(error, DiskError::Corrupt { .. } | DiskError::Refused(WriteRefusal::SnapshotMissing(_))) {
            // A new snapshot was damaged before it was used. Without the mark, the node only ends.
            let _ = self.snapshots.marks().damaged(&error.to_string());
        }
        if !error.is_temporary() || self.inbox.is_closed() {
            return Err(error.to_string());
        }
        if self.full_at.is_none() {
            warn!(self.log, "a disk write waits"; "reason" => %error);
        }
        std::thread::sleep(RETRY);
        Ok(())
    }

    /// Makes the jobs durable, then sends their messages and reports to the event loop.
    pub(super) fn write(&mut self, jobs: Jobs) -> Result<(), String> {
        if !jobs.batches.is_empty() {
            let took = self.store(|writer| writer.write(&jobs.batches, jobs.sync))?;
            if jobs.sync {
                self.measured.flush(took);
            }
            self.trace(&jobs);
        }
        let mut received = None;
        if let Some(WriteBatch { group, snapshot: Some(snapshot), .. }) = jobs.batches.last() {
            received = Some((*group, self.open(*group, snapshot)?));
        }
        if !jobs.messages.is_empty() {
            self.send(jobs.messages);
        }
        let persisted = jobs.numbers.into_iter().map(|(group, number)| {
            let received = received.take_if(|(of, _)| *of == group);
            (group, number, received.map(|(_, snapshot)| snapshot))
        });
        let persisted: Vec<Persisted> = persisted.collect();
        if !persisted.is_empty() {
            // Sending fails only if the event loop has stopped, and then the process is about to end.
            let _ = self.inbox.blocking_send(Input::Persisted(persisted));
        }
        if let Some((group, snapshot, keep_after)) = jobs.record {
            self.store(|writer| writer.record_snapshot(group, &snapshot, keep_after))?;
            let index = snapshot.metadata.index.get();
            info!(self.log, "compacted the log"; "group" => group.0, "snapshot" => index);
        }
        if !jobs.deleted.is_empty() {
            self.store(|writer| writer.delete_groups(&jobs.deleted))?;
        }
        // Copies would use up the space that is left for votes.
        if let Some(answer) = jobs.heal.filter(|_| self.full_at.is_none()) {
            let _unfinished = self.measured.begin_write();
            match self.writer.heal() {
                Ok(needs) => drop(answer.send(needs)),
                Err(error) if error.is_temporary() => {}
                Err(error) => return Err(error.to_string()),
            }
        }
        Ok(())
    }

    /// Writes the messages to the connections, and tells the event loop of those that are dropped.
    fn send(&self, messages: Vec<(GroupId, Message)>) {
        for (group, message) in messages {
            for peer in self.transport.send(group, [message]) {
                let _ = self.peers.blocking_send(PeerEvent::Dropped(group, peer));
            }
        }
        self.transport.flush();
    }

    fn trace(&self, jobs: &Jobs) {
        for batches in jobs.batches.chunk_by(|a, b| a.group == b.group) {
            let entries = || batches.iter().flat_map(|batch| &batch.entries);
            let Some(last) = entries().last() else { continue };
            let first = entries().map(|entry| entry.index).min().unwrap_or(Index::ZERO);
            debug!(self.log, "entries durable"; "first" => first.get(), "last" => last.index.get(),
                "term" => last.term.get(), "readies" => batches.len());
        }
    }
}
