//! Runs three nodes whose disk writes don't block the loop. Each node has a writer thread, which processes
//! its `Ready`s in order. While one sync runs, further `Ready`s queue up, and the next sync covers all of
//! them.
//!
//! ```text
//! cargo run -p raft-example-async-writer                  use a new cluster in a temporary directory
//! cargo run -p raft-example-async-writer bootstrap DIR    create a cluster in DIR, once
//! cargo run -p raft-example-async-writer start DIR        run it; each run continues the last one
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

use raft_core::{Bytes, ConfState, Config, Index, MemoryStorage, Message, NodeId, Ready, RoleKind};
use raft_example_async_writer::log::LogFile;
use raft_example_async_writer::server::{Output, Server};

use writer::{QUEUE, Report, Syncs};

const COMMANDS: u32 = 2_000;

/// The maximum number of commands that the client has in flight.
const WINDOW: usize = 64;

/// The interval between ticks.
const TICK: Duration = Duration::from_millis(10);

fn main() -> Result<(), Box<dyn Error>> {
    match &std::env::args_os().skip(1).collect::<Vec<_>>()[..] {
        [verb, directory] if verb == "bootstrap" => bootstrap(directory.as_ref()),
        [verb, directory] if verb == "start" => run_and_print(directory.as_ref()),
        [] => {
            let temporary = std::env::temp_dir().join(format!("raft-async-writer-{}", std::process::id()));
            bootstrap(&temporary)?;
            run_and_print(&temporary)?;
            Ok(std::fs::remove_dir_all(&temporary)?)
        }
        _ => Err("usage: raft-example-async-writer [bootstrap|start DIRECTORY]".into()),
    }
}

fn run_and_print(directory: &Path) -> Result<(), Box<dyn Error>> {
    for (id, applied, syncs) in run(directory, COMMANDS)? {
        println!("node {id} applied {applied} commands; {syncs}", applied = applied.len());
    }
    Ok(())
}

/// A server's id, all commands that it applied since its log began, and its writer's statistics.
type Outcome = (NodeId, Vec<Bytes>, Syncs);

/// Starts the servers with the logs in `directory`, and runs until all of them have applied `commands` new
/// commands.
fn run(directory: &Path, commands: u32) -> Result<Vec<Outcome>, Box<dyn Error>> {
    let (reporter, reports) = mpsc::channel();
    let mut hosts = Vec::new();
    for disk in open_disks(directory)? {
        hosts.push(Host::start(disk, reporter.clone())?);
    }
    drop(reporter);
    let mut client = Client::with(commands);
    let mut network: Vec<Message> = Vec::new();
    let mut next_tick = Instant::now();

    while hosts.iter().any(|host| host.server.node.applied_index() < client.last || !client.is_done()) {
        // Inputs: time, messages, and at most one command. The loop runs many times during one sync, so
        // many small `Ready`s queue up for the next sync.
        let now = Instant::now();
        if now >= next_tick {
            next_tick = now + TICK;
            for host in &mut hosts {
                host.server.node.tick();
            }
        }
        let mut idle = network.is_empty();
        for message in std::mem::take(&mut network) {
            if let Some(host) = hosts.iter_mut().find(|host| host.server.node.id() == message.to) {
                host.server.step(message)?;
            }
        }
        let leaders = hosts.iter_mut().filter(|host| host.server.node.role() == RoleKind::Leader);
        if let Some(leader) = leaders.max_by_key(|host| host.server.node.term()) {
            idle &= !client.propose(&mut leader.server);
        }
        for host in &mut hosts {
            host.work(Vec::new(), &mut network, &mut client)?;
        }
        // Send the messages of durable `Ready`s and acknowledge them. If there was no other input,
        // wait for this one until the next tick.
        let timeout = if idle { next_tick.saturating_duration_since(Instant::now()) } else { Duration::ZERO };
        if let Some((id, written)) = next_report(&reports, timeout)?
            && let Some(host) = hosts.iter_mut().find(|host| host.server.node.id() == id)
        {
            host.work(written, &mut network, &mut client)?;
        }
    }
    hosts.into_iter().map(Host::stop).collect()
}

/// A node's id, its file, and the contents of that file.
type Disk = (NodeId, LogFile<PathBuf>, MemoryStorage);

fn voters() -> ConfState {
    ConfState::of_voters((1..=3).filter_map(NodeId::new))
}

/// Opens or creates the files of all nodes.
fn open_files(directory: &Path) -> Result<Vec<Disk>, Box<dyn Error>> {
    let open = |id| {
        // A log without a record of its members belongs to an initial voter.
        let mut storage = MemoryStorage::with_conf_state(voters());
        let file = LogFile::open(directory.to_owned(), format!("node-{id}.log"), &mut storage)
            .map_err(|error| format!("{}: {error}", directory.display()))?;
        Ok((id, file, storage))
    };
    voters().voters.into_iter().map(open).collect()
}

/// Creates the files of a new cluster. A start never does that, because a lost file looks like a new one.
fn bootstrap(directory: &Path) -> Result<(), Box<dyn Error>> {
    std::fs::create_dir_all(directory)?;
    let mut disks = open_files(directory)?;
    if disks.iter().any(|(_, file, _)| !file.is_new) {
        return Err(format!("{} has a cluster already: just start it", directory.display()).into());
    }
    Ok(disks.iter_mut().try_for_each(|(_, file, storage)| file.initialize(voters(), storage))?)
}

/// Opens the files for a start. A node with a new file has lost its disk, and joins without members.
fn open_disks(directory: &Path) -> Result<Vec<Disk>, Box<dyn Error>> {
    let mut disks = open_files(directory)?;
    if disks.iter().filter(|(_, file, _)| file.is_new).count() > 1 {
        return Err(
            "most of the logs are missing, so no leader can be elected: bootstrap a new directory".into()
        );
    }
    for (_, file, storage) in disks.iter_mut().filter(|(_, file, _)| file.is_new) {
        file.initialize(ConfState::default(), storage)?;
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

/// A server with its writer.
struct Host {
    server: Server<Bytes>,
    writes: SyncSender<Ready>,
    writer: JoinHandle<Syncs>,
    /// The last role that was printed.
    role: RoleKind,
}

impl Host {
    fn start((id, file, storage): Disk, reports: Sender<io::Result<Report>>) -> Result<Host, Box<dyn Error>> {
        let server = Server::start(Config::new(id, RandomState::new().hash_one(id)), storage)?;
        let (writes, queue) = mpsc::sync_channel(QUEUE);
        let name = format!("writer {id}");
        let writer =
            thread::Builder::new().name(name).spawn(move || writer::run(id, file, &queue, &reports))?;
        Ok(Host { role: server.node.role(), server, writes, writer })
    }

    fn work(
        &mut self,
        written: Vec<Ready>,
        network: &mut Vec<Message>,
        client: &mut Client,
    ) -> Result<(), Box<dyn Error>> {
        let mut output = Output::default();
        self.server.on_written(written, &mut output)?;
        self.server.work(&mut output)?;
        output.alarms.iter().for_each(|alarm| eprintln!("{alarm}"));
        network.extend(output.messages);
        for write in output.writes {
            self.writes.send(write)?;
        }
        for (command, result) in output.results {
            client.in_flight -= 1;
            match result {
                Ok(index) => client.last = client.last.max(index),
                Err(failure) if failure.can_retry() => client.to_propose.push_back(command),
                Err(failure) => return Err(failure.into()),
            }
        }
        let node = &self.server.node;
        if std::mem::replace(&mut self.role, node.role()) != node.role() {
            println!("node {}: {} in term {}", node.id(), node.role(), node.term());
        }
        Ok(())
    }

    /// Waits until the writer has written everything, and returns the outcome.
    fn stop(self) -> Result<Outcome, Box<dyn Error>> {
        drop(self.writes);
        match self.writer.join() {
            Ok(syncs) => Ok((self.server.node.id(), self.server.applied, syncs)),
            Err(panic) => std::panic::resume_unwind(panic),
        }
    }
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
    fn propose(&mut self, leader: &mut Server<Bytes>) -> bool {
        if self.in_flight >= WINDOW {
            return false;
        }
        let Some(command) = self.to_propose.pop_front() else { return false };
        leader.propose(command.clone(), command);
        self.in_flight += 1;
        true
    }
}
