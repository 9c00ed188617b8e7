//! Runs three nodes whose disk writes don't block the loop. Each node has a writer thread, which processes
//! its `Ready`s in order. While one sync runs, further `Ready`s queue up, and the next sync covers all of
//! them.
//!
//! ```text
//! cargo run -p raft-example-async-writer            use a temporary directory
//! cargo run -p raft-example-async-writer DIR        use DIR; a second run continues where the first ended
//! ```
//!
//! If you delete the file of one node between two runs, that node catches up from the others.
//!
//! ```text
//!   the loop                                     a writer
//!   ────────                                     ────────
//!   ready 7 ── entries, hard state ────────────▶ write 7, sync
//!     │  └──── messages ──▶ network                 │
//!   ready 8 ──────────────────────────────────▶ ┐   │
//!   ready 9 ──────────────────────────────────▶ ├ (queued during the sync)
//!   ready 10 ─────────────────────────────────▶ ┘   │
//!   on_persisted(7) ◀── persisted_messages of 7 ────┘
//!     └──────▶ network                           write 8, 9, 10, sync once
//!   on_persisted(10) ◀── persisted_messages of 8, 9, 10 ┘
//! ```

mod file;
#[cfg(test)]
mod tests;
mod writer;

use std::collections::VecDeque;
use std::error::Error;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender, SyncSender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use raft_core::{
    Bytes, ConfState, Config, Index, LogPosition, MemoryStorage, Message, NodeId, Pending, RawNode, RoleKind,
    Snapshot, Storage,
};

use file::LogFile;
use writer::{Job, Report, Syncs};

const COMMANDS: u32 = 2_000;

/// The maximum number of commands that the client has in flight.
const WINDOW: usize = 64;

/// The interval between ticks.
const TICK: Duration = Duration::from_millis(10);

/// The capacity of a writer's queue, in `Ready`s. When it is full, the loop waits for the writer.
const QUEUE: usize = 1_024;

fn main() -> Result<(), Box<dyn Error>> {
    let given = std::env::args_os().nth(1).map(PathBuf::from);
    let temporary = std::env::temp_dir().join(format!("raft-async-writer-{}", std::process::id()));
    let directory = given.as_ref().unwrap_or(&temporary);
    let outcome = run(directory, COMMANDS)?;
    for (id, applied, syncs) in &outcome {
        println!("node {id} applied {applied} commands; {syncs}", applied = applied.len());
    }
    if given.is_none() {
        std::fs::remove_dir_all(&temporary)?;
    }
    Ok(())
}

/// A server's id, all commands that it applied since its log began, and its writer's statistics.
type Outcome = (NodeId, Vec<Bytes>, Syncs);

/// Starts the servers with the logs in `directory`, and runs until all of them have applied `commands` new
/// commands.
fn run(directory: &Path, commands: u32) -> Result<Vec<Outcome>, Box<dyn Error>> {
    let (reporter, reports) = mpsc::channel();
    let mut servers = Vec::new();
    for disk in open_disks(directory)? {
        servers.push(Server::start(disk, reporter.clone())?);
    }
    drop(reporter);
    let mut client = Client::with(commands);
    let mut network: Vec<Message> = Vec::new();
    let mut next_tick = Instant::now();

    while servers.iter().any(|server| server.node.applied_index() < client.last || !client.is_done()) {
        // 1. Inputs: time, messages, and at most one command. The loop runs many times during one sync, so
        //    many small `Ready`s queue up for the next sync.
        let now = Instant::now();
        if now >= next_tick {
            next_tick = now + TICK;
            for server in &mut servers {
                server.node.tick();
            }
        }
        let mut idle = network.is_empty();
        for message in std::mem::take(&mut network) {
            if let Some(server) = servers.iter_mut().find(|server| server.node.id() == message.to) {
                match server.node.step(message) {
                    Err(error) if error.is_fatal() => return Err(error.into()),
                    Err(error) => eprintln!("node {} rejected a message: {error}", server.node.id()),
                    Ok(()) => {}
                }
            }
        }
        let leaders = servers.iter_mut().filter(|server| server.node.role() == RoleKind::Leader);
        if let Some(leader) = leaders.max_by_key(|server| server.node.term()) {
            idle &= !client.propose(leader);
        }
        for server in &mut servers {
            server.work(&mut network, &mut client)?;
        }
        // 5 and 7. Send the messages of durable `Ready`s and acknowledge them. If there was no other input,
        // wait for this one until the next tick.
        let timeout = if idle { next_tick.saturating_duration_since(Instant::now()) } else { Duration::ZERO };
        if let Some(report) = next_report(&reports, timeout)? {
            for server in servers.iter_mut().filter(|server| server.node.id() == report.node) {
                network.extend(report.messages.iter().cloned());
                server.node.on_persisted(report.number)?;
            }
        }
    }
    servers.into_iter().map(Server::stop).collect()
}

/// A node's id, its file, and the contents of that file.
type Disk = (NodeId, LogFile, MemoryStorage);

/// Opens the files of all nodes, and bootstraps the cluster if all are new. Otherwise a node with a new file
/// has lost its disk, and joins without members.
///
/// A node in a process of its own can't see the other disks. It must bootstrap only on an explicit command.
fn open_disks(directory: &Path) -> Result<Vec<Disk>, Box<dyn Error>> {
    std::fs::create_dir_all(directory)?;
    let voters = ConfState::of_voters((1..=3).filter_map(NodeId::new));
    let mut disks = Vec::new();
    for id in &voters.voters {
        // A log without a record of its members belongs to an initial voter.
        let mut storage = MemoryStorage::with_conf_state(voters.clone());
        let path = directory.join(format!("node-{id}.log"));
        let file =
            LogFile::open(&path, &mut storage).map_err(|error| format!("{}: {error}", path.display()))?;
        disks.push((*id, file, storage));
    }
    let members = match disks.iter().filter(|(_, file, _)| file.is_new).count() {
        3 => voters,
        2 => {
            return Err(
                "two of the three logs are lost, so no leader can be elected: use a new directory".into()
            );
        }
        _ => ConfState::default(),
    };
    for (_, file, storage) in disks.iter_mut().filter(|(_, file, _)| file.is_new) {
        file.initialize(&members)?;
        storage.set_conf_state(members.clone());
    }
    Ok(disks)
}

/// Returns the next report of a writer, or `None` after `timeout`.
///
/// # Errors
///
/// Returns the error of a writer that failed. Its `Ready`s may never become durable, so the run must end.
fn next_report(reports: &Receiver<io::Result<Report>>, timeout: Duration) -> io::Result<Option<Report>> {
    match reports.recv_timeout(timeout) {
        Ok(report) => report.map(Some),
        Err(RecvTimeoutError::Timeout) => Ok(None),
        Err(RecvTimeoutError::Disconnected) => Err(io::Error::other("all writers have stopped")),
    }
}

/// A node, its writer, and its state machine: a list of commands.
struct Server {
    node: RawNode<MemoryStorage>,
    jobs: SyncSender<Job>,
    writer: JoinHandle<Syncs>,
    applied: Vec<Bytes>,
    /// The position of the last applied entry.
    position: LogPosition,
    /// The commands that were proposed here, and whose outcome isn't known yet.
    pending: Pending<Bytes>,
}

impl Server {
    fn start(
        (id, file, storage): Disk,
        reports: Sender<io::Result<Report>>,
    ) -> Result<Server, Box<dyn Error>> {
        let (applied, position) = storage.snapshot(Index::ZERO, id).as_ref().map(restore).unwrap_or_default();
        let seed = RandomState::new().hash_one(id);
        let config = Config { async_writes: true, applied: position.index, ..Config::new(id, seed) };
        let node = RawNode::builder(config).verify_storage(true).start(storage)?;
        let (jobs, queue) = mpsc::sync_channel(QUEUE);
        let name = format!("writer {id}");
        let writer =
            thread::Builder::new().name(name).spawn(move || writer::run(id, file, &queue, &reports))?;
        Ok(Server { node, jobs, writer, applied, position, pending: Pending::new() })
    }

    fn work(&mut self, network: &mut Vec<Message>, client: &mut Client) -> Result<(), Box<dyn Error>> {
        // 2. Outputs: take one `Ready` after another until there are none left.
        while self.node.has_ready() {
            let mut ready = self.node.ready();
            if let Some(now) = ready.soft_state {
                println!("node {}: {} in term {}", self.node.id(), now.role, self.node.term());
            }
            // 3. Send the messages that needn't wait for the disk.
            network.append(&mut ready.messages);
            self.pending.on_ready(&ready);
            if let Some(snapshot) = &ready.snapshot {
                (self.applied, self.position) = restore(snapshot);
            }
            // 6 and 7. Apply the committed entries and acknowledge them. With `async_writes` they are already
            // durable on this node, so there is nothing to wait for.
            for entry in &ready.committed_entries {
                if let Some(command) = entry.data() {
                    self.applied.push(command.clone());
                }
                self.position = entry.position();
                if self.pending.on_entry(self.position).is_some() {
                    client.in_flight -= 1;
                    client.last = client.last.max(entry.index);
                }
                self.node.on_applied(entry.index)?;
            }
            // The node reads its log from memory, which may be ahead of the disk.
            self.node.storage_mut().persist(&ready)?;
            if ready.snapshot_needed.is_some() {
                // It is only for a peer. The log stays complete, so the snapshot needn't be durable.
                let (members, lines) = (self.node.inspect().conf_state(), self.applied.join(&b'\n'));
                self.node.storage_mut().set_snapshot(Snapshot::new(self.position, members, lines));
            }
            // 4 and 5. Pass the rest to the writer, in order.
            if ready.needs_acknowledgement() {
                let job = Job {
                    number: ready.number,
                    snapshot: ready.snapshot,
                    entries: ready.entries,
                    hard_state: ready.hard_state,
                    must_sync: ready.must_sync,
                    messages: ready.persisted_messages,
                };
                self.jobs.send(job)?;
            }
        }
        while let Some((command, failure)) = self.pending.next_failed_write() {
            if !failure.can_retry() {
                return Err(failure.into());
            }
            client.in_flight -= 1;
            client.to_propose.push_back(command);
        }
        Ok(())
    }

    /// Waits until the writer has written everything, and returns the outcome.
    fn stop(self) -> Result<Outcome, Box<dyn Error>> {
        drop(self.jobs);
        match self.writer.join() {
            Ok(syncs) => Ok((self.node.id(), self.applied, syncs)),
            Err(panic) => std::panic::resume_unwind(panic),
        }
    }
}

/// Returns the commands and the position of a snapshot. Each command is one line of text.
fn restore(snapshot: &Snapshot) -> (Vec<Bytes>, LogPosition) {
    let lines = snapshot.data.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
    (lines.map(Bytes::copy_from_slice).collect(), snapshot.position())
}

/// A client that replicates each of its commands exactly once.
struct Client {
    to_propose: VecDeque<Bytes>,
    /// The number of commands whose outcome isn't known yet.
    in_flight: usize,
    /// The index of the last command that is known to be applied somewhere.
    last: Index,
}

impl Client {
    fn with(commands: u32) -> Client {
        let to_propose = (0..commands).map(|number| format!("command {number}").into()).collect();
        Client { to_propose, in_flight: 0, last: Index::ZERO }
    }

    fn is_done(&self) -> bool {
        self.to_propose.is_empty() && self.in_flight == 0
    }

    /// Proposes the next command if there is one and the window isn't full. Returns whether it proposed one.
    fn propose(&mut self, leader: &mut Server) -> bool {
        if self.in_flight >= WINDOW {
            return false;
        }
        let Some(command) = self.to_propose.pop_front() else { return false };
        leader.pending.propose(&mut leader.node, command.clone(), command);
        self.in_flight += 1;
        true
    }
}
