//! Runs three nodes whose disk writes don't block the loop. Each node has a writer thread, which processes
//! its `Ready`s in order. While one sync runs, further `Ready`s queue up, and the next sync covers all of
//! them.
//!
//! ```text
//! cargo run -p raft-example-async-writer            use a temporary directory
//! cargo run -p raft-example-async-writer DIR        use DIR; a second run continues where the first ended
//! ```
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
use std::hash::{BuildHasher, Hasher, RandomState};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender, SyncSender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_core::{
    Config, Entry, Index, LogPosition, MemoryStorage, Message, NodeId, Proposal, RawNode, RoleKind,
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
    std::fs::create_dir_all(directory)?;
    let ids: Vec<NodeId> = (1..=3).filter_map(NodeId::new).collect();
    let (reporter, reports) = mpsc::channel();
    let mut servers = Vec::new();
    for id in &ids {
        servers.push(Server::start(*id, &ids, directory, reporter.clone())?);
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
                server.node.step(message)?;
            }
        }
        let leaders = servers.iter_mut().filter(|server| server.node.role() == RoleKind::Leader);
        if let Some(leader) = leaders.max_by_key(|server| server.node.term()) {
            idle &= !client.propose(&mut leader.node)?;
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
}

impl Server {
    fn start(
        id: NodeId,
        voters: &[NodeId],
        directory: &Path,
        reports: Sender<io::Result<Report>>,
    ) -> Result<Server, Box<dyn Error>> {
        let mut storage = MemoryStorage::new_cluster(voters.iter().copied());
        let file = LogFile::open(&directory.join(format!("node-{id}.log")), &mut storage)?;
        let config =
            Config { async_writes: true, ..Config::new(id, RandomState::new().build_hasher().finish()) };
        let node = RawNode::builder(config).start(storage)?;
        let (jobs, queue) = mpsc::sync_channel(QUEUE);
        let name = format!("writer {id}");
        let writer =
            thread::Builder::new().name(name).spawn(move || writer::run(id, file, &queue, &reports))?;
        Ok(Server { node, jobs, writer, applied: Vec::new() })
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
            // 6 and 7. Apply the committed entries and acknowledge them. With `async_writes` they are already
            // durable on this node, so there is nothing to wait for.
            for entry in &ready.committed_entries {
                if let Some(command) = entry.data() {
                    self.applied.push(command.clone());
                }
                client.on_applied(entry);
                self.node.on_applied(entry.index)?;
            }
            // The node reads its log from memory, which may be ahead of the disk.
            self.node.storage_mut().persist(&ready)?;
            // 4 and 5. Pass the rest to the writer, in order.
            if ready.needs_acknowledgement() {
                let job = Job {
                    number: ready.number,
                    entries: ready.entries,
                    hard_state: ready.hard_state,
                    must_sync: ready.must_sync,
                    messages: ready.persisted_messages,
                };
                self.jobs.send(job)?;
            }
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

/// A client that replicates each of its commands exactly once.
struct Client {
    to_propose: VecDeque<Bytes>,
    /// Commands whose outcome isn't known yet, in log order.
    in_flight: VecDeque<(LogPosition, Bytes)>,
    /// The index of the last command that is known to be applied somewhere.
    last: Index,
}

impl Client {
    fn with(commands: u32) -> Client {
        let to_propose = (0..commands).map(|number| format!("command {number}").into()).collect();
        Client { to_propose, in_flight: VecDeque::new(), last: Index::ZERO }
    }

    fn is_done(&self) -> bool {
        self.to_propose.is_empty() && self.in_flight.is_empty()
    }

    /// Proposes the next command if there is one and the window isn't full. Returns whether it proposed one.
    fn propose(&mut self, leader: &mut RawNode<MemoryStorage>) -> Result<bool, Box<dyn Error>> {
        if self.in_flight.len() >= WINDOW {
            return Ok(false);
        }
        let Some(command) = self.to_propose.pop_front() else { return Ok(false) };
        if let Proposal::Appended { term, last, .. } = leader.propose(command.clone())? {
            self.in_flight.push_back((LogPosition::new(term, last), command));
        }
        Ok(true)
    }

    /// Records that an entry was applied. This decides every command up to its position: the command was
    /// applied, or entries of a later term replaced it, and it is proposed again.
    fn on_applied(&mut self, entry: &Entry) {
        let decided = self.in_flight.partition_point(|(position, _)| *position <= entry.position());
        for (position, command) in self.in_flight.drain(..decided) {
            if position == entry.position() {
                self.last = entry.index;
            } else {
                self.to_propose.push_back(command);
            }
        }
    }
}
