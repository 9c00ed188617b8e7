//! A simulated node: the real core with a disk, a small key-value store, and the requests that it answers.

use std::collections::VecDeque;

use crate::view::{self, EventKind, NodeState};
use bytes::Bytes;
use raft_core::{Config, MemoryStorage, Pending, RawNode, ReadMode, Ready, RoleKind, Storage, WriteFailure};
use raft_proto::{Entry, Index, Message, NodeId};
use raft_status::Status;

use super::clients::Answer;
use super::details::{Described, Details, LogEntry};
use super::intervention::Request;
use super::machine::{Machine, pair};
use super::network::Cargo;
use super::settings::{Change, Settings};

/// The number of entries and of `Ready`s in a node's details.
const ENTRIES: usize = 64;
const READIES: usize = 8;

/// The consequences of an input to a node.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// The current time in milliseconds.
    pub(super) now: u64,
    pub(super) messages: Vec<Message>,
    pub(super) answers: Vec<(u64, Answer)>,
    pub(super) events: Vec<(EventKind, String)>,
    /// The number of disk writes that begin.
    pub(super) writes: usize,
}

/// A node, running or not.
#[derive(Debug)]
pub(super) struct Node {
    id: NodeId,
    /// The core's options, for the next start.
    config: Config,
    /// The core, while the node runs.
    pub(super) raw: Option<RawNode<MemoryStorage>>,
    /// The contents of the disk while the node is down.
    disk: MemoryStorage,
    /// An empty disk, with the cluster's first configuration.
    empty: MemoryStorage,
    /// The state that is left on the disk while the node is down.
    left: Status,
    pub(super) paused: bool,
    /// While the node is paused: the messages that it has received, and the number of finished disk writes.
    pub(super) held: Vec<Cargo>,
    pub(super) held_writes: usize,
    /// Whether the disk was wiped, and the node hasn't started since.
    wiped: bool,
    /// Whether the disk holds everything that the node ever promised.
    intact: bool,
    /// Counts starts, so that each has other random timeouts.
    incarnation: u64,
    machine: Machine,
    /// The disk writes in progress, oldest first.
    writing: VecDeque<Ready>,
    /// The numbers of the clients' requests that wait, and the keys of the reads.
    pending: Pending<u64, (u64, String)>,
    /// The latest `Ready`s, newest first.
    readies: VecDeque<Described>,
}

impl Node {
    /// Returns a node with an empty disk that isn't running. `intact` says whether it founds the cluster.
    pub(super) fn new(config: Config, empty: MemoryStorage, intact: bool) -> Node {
        Node {
            id: config.id,
            config,
            raw: None,
            disk: empty.clone(),
            empty,
            left: Status::default(),
            paused: false,
            held: Vec::new(),
            held_writes: 0,
            wiped: false,
            intact,
            incarnation: 0,
            machine: Machine::default(),
            writing: VecDeque::new(),
            pending: Pending::new(),
            readies: VecDeque::new(),
        }
    }

    /// Starts the core from the disk.
    ///
    /// # Errors
    /// Returns the reason if the core refuses the settings or the disk.
    pub(super) fn start(&mut self) -> Result<(), String> {
        let disk = self.disk.clone();
        self.machine = Machine::default();
        let snapshot = disk.snapshot(Index::ZERO, self.id);
        if let Ok(snapshot) = &snapshot {
            self.machine = Machine::restore(snapshot);
        }
        self.incarnation = self.incarnation.saturating_add(1);
        let seed = self.config.seed.wrapping_mul(1_000).wrapping_add(self.incarnation);
        let builder = RawNode::builder(Config { seed, ..self.config.clone() }).vouch_for_storage(self.intact);
        let builder = builder.applied(snapshot.unwrap_or_default().metadata);
        let raw = raft_core::repeatable(|| builder.start(disk)).map_err(|error| error.to_string())?;
        (self.raw, self.paused, self.wiped) = (Some(raw), false, false);
        Ok(())
    }

    /// Stops the node at once. Only finished disk writes survive.
    pub(super) fn kill(&mut self) {
        let Some(raw) = self.raw.take() else { return };
        self.disk = raw.storage().clone();
        self.writing.clear();
        self.pending = Pending::new();
        self.held.clear();
        self.readies.clear();
        (self.paused, self.held_writes) = (false, 0);
        self.look_at_disk();
    }

    /// Replaces the disk of a node that is down by an empty one.
    pub(super) fn wipe(&mut self) {
        self.disk = self.empty.clone();
        (self.wiped, self.intact, self.machine) = (true, false, Machine::default());
        self.look_at_disk();
    }

    /// Erases the disk of a node that is down, and also the cluster's first configuration.
    pub(super) fn forget_members(&mut self) {
        self.empty = MemoryStorage::default();
        self.disk = self.empty.clone();
        self.look_at_disk();
    }

    /// Lets the core read the disk, to show what is left after a crash.
    fn look_at_disk(&mut self) {
        let applied = self.disk.snapshot(Index::ZERO, self.id).unwrap_or_default().metadata;
        let left = RawNode::builder(self.config.clone()).applied(applied).start(self.disk.clone());
        self.left = left.map_or_else(|_| Status::default(), |raw| Status::of(&raw));
    }

    /// Returns the state. That of a node that is down shows what is on its disk.
    pub(super) fn view(&self) -> view::Node {
        let state = match (&self.raw, self.paused, self.wiped) {
            (Some(_), false, _) => NodeState::Running,
            (Some(_), true, _) => NodeState::Paused,
            (None, _, true) => NodeState::Wiped,
            (None, _, false) => NodeState::Stopped,
        };
        let (waiting_writes, waiting_reads) = (self.pending.write_count(), self.pending.reads().count());
        let status = self.raw.as_ref().map_or_else(|| self.left.clone(), Status::of);
        let status = Status { id: self.id.get(), waiting_writes, waiting_reads, ..status };
        view::Node { state, status }
    }

    /// Returns whether the node runs and isn't paused.
    pub(super) fn is_active(&self) -> bool {
        self.raw.is_some() && !self.paused
    }

    pub(super) fn leads(&self) -> bool {
        self.raw.as_ref().is_some_and(|raw| raw.role() == RoleKind::Leader)
    }

    /// Returns the log, the data and the latest `Ready`s.
    pub(super) fn details(&self) -> Details {
        let disk = self.raw.as_ref().map_or(&self.disk, RawNode::storage);
        let mut entries: Vec<(&Entry, bool)> = disk.all_entries().map(|entry| (entry, true)).collect();
        for entry in self.writing.iter().flat_map(|write| write.entries.iter()) {
            entries.retain(|(older, _)| older.index < entry.index);
            entries.push((entry, false));
        }
        let hidden = entries.len().saturating_sub(ENTRIES);
        Details {
            id: self.id.get(),
            entries: entries
                .iter()
                .skip(hidden)
                .map(|(entry, durable)| LogEntry::new(entry, *durable))
                .collect(),
            values: self.machine.values.clone(),
            readies: self.readies.iter().cloned().collect(),
        }
    }

    /// Calls the core, and then does everything that it asks for.
    pub(super) fn call<T>(
        &mut self,
        effects: &mut Effects,
        call: impl FnOnce(&mut RawNode<MemoryStorage>) -> T,
    ) -> Option<T> {
        let result = call(self.raw.as_mut()?);
        self.work(effects);
        Some(result)
    }

    /// Changes an option of the core, now and for later starts.
    ///
    /// # Errors
    /// Returns the reason if the core refuses it.
    pub(super) fn set(&mut self, change: Change, effects: &mut Effects) -> Result<(), String> {
        let mut settings = Settings { core: self.config.clone(), ..Settings::default() };
        settings.set(change);
        settings.core.validate().map_err(|error| error.to_string())?;
        self.config = settings.core;
        let core = self.config.clone();
        let keep = |now: &Config| Config { seed: now.seed, ..core };
        let result = self.call(effects, |raw| raw.reconfigure(|config| *config = keep(config)));
        result.unwrap_or(Ok(())).map_err(|error| error.to_string())
    }

    /// Handles a client's request.
    pub(super) fn ask(&mut self, number: u64, request: &Request, effects: &mut Effects) {
        let Some(raw) = &mut self.raw else { return };
        match request {
            Request::Write(key, value) => self.pending.propose(raw, Bytes::from(pair(key, value)), number),
            Request::StaleRead(key) => effects.answers.push((number, Answer::Done(self.machine.read(key)))),
            Request::Read(key) => self.pending.read(raw, ReadMode::Quorum, (number, key.clone())),
            Request::LeaseRead(key) => self.pending.read(raw, ReadMode::Lease, (number, key.clone())),
        }
        self.reply(effects);
        self.work(effects);
    }

    /// Handles the pending `Ready`s. Without `async_writes`, the next one waits for the disk.
    fn work(&mut self, effects: &mut Effects) {
        while self.config.async_writes || self.writing.is_empty() {
            let Some(raw) = self.raw.as_mut().filter(|raw| raw.has_ready()) else { break };
            let mut ready = raw.ready();
            self.readies.push_front(Described::new(&ready, effects.now));
            self.readies.truncate(READIES);
            self.pending.on_reads(&ready);
            self.reply(effects);
            effects.messages.append(&mut ready.messages);
            let must_wait = ready.needs_acknowledgement();
            if self.config.async_writes || !must_wait {
                let committed = std::mem::take(&mut ready.committed_entries);
                self.apply(&committed, effects);
            }
            if must_wait {
                self.writing.push_back(ready);
                effects.writes = effects.writes.saturating_add(1);
            }
        }
    }

    /// Completes the oldest disk write.
    pub(super) fn written(&mut self, effects: &mut Effects) {
        let (Some(raw), Some(mut write)) = (&mut self.raw, self.writing.pop_front()) else { return };
        if let Err(error) = raw.storage_mut().persist(&write) {
            effects.events.push((EventKind::Fault, format!("the disk refuses a write: {error}")));
            return;
        }
        if let Some(snapshot) = &write.snapshot {
            self.machine = Machine::restore(snapshot);
            self.pending.on_snapshot(snapshot.position());
        }
        effects.messages.append(&mut write.persisted_messages);
        if let Err(error) = raw.on_persisted(write.number) {
            effects.events.push((EventKind::Fault, error.to_string()));
        }
        self.apply(&write.committed_entries, effects);
        self.work(effects);
        self.reply(effects);
    }

    /// Replies to the failed requests, and to the confirmed reads whose entry is applied.
    fn reply(&mut self, effects: &mut Effects) {
        while let Some((number, failure)) = self.pending.next_failed_write() {
            let why = match failure {
                WriteFailure::Refused(error) => error.to_string(),
                WriteFailure::Superseded { .. } => "another leader has replaced the entry".to_owned(),
                // The client's timeout reports that the outcome is unknown.
                _ => continue,
            };
            effects.answers.push((number, Answer::Refused(why)));
        }
        while let Some(((number, key), result)) = self.pending.next_read(self.machine.applied.index) {
            let answer = match result {
                Ok(()) => Answer::Done(self.machine.read(&key)),
                Err(error) => Answer::Refused(error.to_string()),
            };
            effects.answers.push((number, answer));
        }
    }

    fn apply(&mut self, committed: &[Entry], effects: &mut Effects) {
        let (Some(last), Some(raw)) = (committed.last(), &mut self.raw) else { return };
        for entry in committed {
            self.machine.apply(entry);
            if let Some(Err(error)) =
                entry.payload.as_conf_change().map(|change| raw.apply_conf_change(&change))
            {
                let text = format!("ignores a membership change: {error}");
                effects.events.push((EventKind::Membership, text));
            }
            if let Some(number) = self.pending.on_entry(entry.position()) {
                effects.answers.push((number, Answer::Done(format!("entry {}", entry.index))));
            }
        }
        if let Err(error) = raw.on_applied(last.index) {
            effects.events.push((EventKind::Fault, error.to_string()));
        }
        self.reply(effects);
    }

    /// Makes a snapshot and removes the entries that it covers, if `every` entries were applied since the
    /// last one.
    pub(super) fn make_snapshot(&mut self, every: u64) {
        let Some(raw) = &mut self.raw else { return };
        let first = raw.storage().first_index().unwrap_or_default();
        let applied = self.machine.applied;
        // An entry can be applied before it is on this disk.
        let durable = raw.storage().term(applied.index).is_ok_and(|term| term == applied.term);
        if every > 0
            && applied.index.next().since(first) >= every
            && durable
            && let Some(metadata) = raw.inspect().applied()
        {
            let snapshot = self.machine.snapshot(metadata.conf_state);
            raw.storage_mut().set_snapshot(snapshot);
            // The entry is stored, so it can be removed.
            let _ = raw.storage_mut().compact(applied.index);
        }
    }
}
