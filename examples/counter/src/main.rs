//! A counter that three processes replicate. Start each in a terminal of its own:
//!
//! ```text
//! cargo run -p raft-example-counter -- 1 counter-data 127.0.0.1:7401 127.0.0.1:7402 127.0.0.1:7403
//! cargo run -p raft-example-counter -- 2 counter-data 127.0.0.1:7401 127.0.0.1:7402 127.0.0.1:7403
//! cargo run -p raft-example-counter -- 3 counter-data 127.0.0.1:7401 127.0.0.1:7402 127.0.0.1:7403
//! ```
//!
//! Type `+1` or `get`. Kill any process with `kill -9`, continue on the other two, and start it again.

mod log;
mod network;

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;
use std::time::{Duration, Instant};

use raft_core::{
    Config, Entry, Index, LogPosition, MemoryStorage, Message, NodeId, Proposal, ProposeError, RawNode,
    ReadMode, ReadState, Snapshot, Storage,
};

use log::LogFile;

const TICK: Duration = Duration::from_millis(50);

/// The capacity of each queue.
const QUEUE: usize = 1024;

/// The number of log entries after which a node saves a snapshot.
const LOG_LENGTH: u64 = 100;

enum Input {
    Message(Message),
    /// A line that was typed.
    Line(String),
}

struct Server {
    node: RawNode<MemoryStorage>,
    log: LogFile,
    peers: BTreeMap<NodeId, SyncSender<Message>>,
    count: u64,
    /// The position of the last entry that is applied to `count`.
    applied: LogPosition,
    /// Lines to process, some of them again.
    lines: VecDeque<String>,
    /// The positions of the `+1`s that aren't applied yet.
    writes: VecDeque<LogPosition>,
    /// The reads whose index isn't applied yet.
    reads: Vec<ReadState>,
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [id, directory, addresses @ ..] = arguments.as_slice() else {
        return Err("usage: raft-example-counter ID DIRECTORY ADDRESS...".into());
    };
    let id: NodeId = id.parse()?;
    let addresses: Vec<SocketAddr> =
        addresses.iter().map(|address| address.parse()).collect::<Result<_, _>>()?;
    let mut nodes: BTreeMap<NodeId, SocketAddr> = (1..).filter_map(NodeId::new).zip(addresses).collect();

    std::fs::create_dir_all(directory)?;
    let mut storage = MemoryStorage::new_cluster(nodes.keys().copied());
    let log = LogFile::open(Path::new(directory).join(format!("{id}.log")), &mut storage)?;

    let (sender, inputs) = mpsc::sync_channel(QUEUE);
    let own = nodes.remove(&id).ok_or("there is no address for this id")?;
    let peers = network::start(own, nodes.into_iter(), &sender)?;
    thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            let _ = sender.send(Input::Line(line));
        }
    });
    Server::start(id, storage, log, peers)?.run(&inputs)
}

impl Server {
    fn start(
        id: NodeId,
        storage: MemoryStorage,
        log: LogFile,
        peers: BTreeMap<NodeId, SyncSender<Message>>,
    ) -> Result<Server, Box<dyn Error>> {
        let (count, applied) = match storage.snapshot(Index::ZERO, id) {
            Ok(snapshot) => (decode(&snapshot)?, snapshot.position()),
            Err(_) => (0, LogPosition::ZERO),
        };
        let seed = RandomState::new().build_hasher().finish();
        let config = Config { applied: applied.index, ..Config::new(id, seed) };
        let node = RawNode::builder(config).start(storage)?;
        let (lines, writes, reads) = Default::default();
        Ok(Server { node, log, peers, count, applied, lines, writes, reads })
    }

    fn run(mut self, inputs: &Receiver<Input>) -> Result<(), Box<dyn Error>> {
        let mut next_tick = Instant::now() + TICK;
        loop {
            let first = inputs.recv_timeout(next_tick.saturating_duration_since(Instant::now()));
            // Take all inputs that have queued up, so that one `Ready` and one sync cover them.
            for input in first.into_iter().chain(inputs.try_iter().take(QUEUE)) {
                match input {
                    Input::Line(line) => self.process(line),
                    Input::Message(message) => {
                        if let Err(error) = self.node.step(message) {
                            eprintln!("rejected a message: {error}");
                        }
                    }
                }
            }
            if Instant::now() >= next_tick {
                self.node.tick();
                next_tick = Instant::now() + TICK;
                std::mem::take(&mut self.lines).into_iter().for_each(|line| self.process(line));
            }
            self.work()?;
        }
    }

    /// Starts a command. Its answer is printed when it is known.
    fn process(&mut self, line: String) {
        match line.as_str() {
            "+1" => match self.node.propose("+1".into()) {
                Ok(Proposal::Appended { term, last, .. }) => {
                    self.writes.push_back(LogPosition::new(term, last))
                }
                Err(ProposeError::NotLeader { leader }) => println!("node {leader} leads, type it there"),
                // No node leads at the moment.
                Ok(Proposal::Forwarded { .. }) | Err(_) => self.lines.push_back(line),
            },
            "get" => {
                if self.node.read_index("get".into(), ReadMode::Quorum).is_err() {
                    self.lines.push_back(line);
                }
            }
            _ => println!("type +1 or get"),
        }
    }

    fn work(&mut self) -> Result<(), Box<dyn Error>> {
        while self.node.has_ready() {
            let mut ready = self.node.ready();
            self.send(&mut ready.messages);
            self.log.write(&ready)?;
            self.node.storage_mut().persist(&ready)?;
            self.send(&mut ready.persisted_messages);
            if let Some(snapshot) = &ready.snapshot {
                (self.count, self.applied) = (decode(snapshot)?, snapshot.position());
                for _ in self.writes.drain(..) {
                    println!("unknown: this node missed the outcome");
                }
            }
            for entry in &ready.committed_entries {
                self.apply(entry);
            }
            self.reads.append(&mut ready.read_states);
            for _ in self.reads.extract_if(.., |read| read.index <= self.applied.index) {
                println!("{}", self.count);
            }
            self.lines.extend(ready.dropped_reads.iter().map(|_| "get".to_owned()));
            let snapshot_needed = ready.snapshot_needed.is_some();
            self.node.advance(ready)?;
            // The entries that no snapshot covers yet.
            let new = self.applied.index.next().since(self.node.storage().first_index()?);
            if new >= LOG_LENGTH || (snapshot_needed && new > 0) {
                self.save_snapshot()?;
            }
        }
        Ok(())
    }

    fn send(&self, messages: &mut Vec<Message>) {
        for message in messages.drain(..) {
            if let Some(peer) = self.peers.get(&message.to) {
                // Fails if the queue is full. Raft sends again what is lost.
                let _ = peer.try_send(message);
            }
        }
    }

    fn apply(&mut self, entry: &Entry) {
        if entry.data().is_some() {
            self.count += 1;
        }
        self.applied = entry.position();
        let decided = self.writes.partition_point(|write| *write <= entry.position());
        for write in self.writes.drain(..decided) {
            if write == entry.position() {
                println!("{}", self.count);
            } else {
                // Another entry took its place, so it can't be counted twice.
                self.lines.push_back("+1".to_owned());
            }
        }
    }

    fn save_snapshot(&mut self) -> Result<(), Box<dyn Error>> {
        let snapshot = Snapshot::new(self.applied, self.node.conf_state(), self.count.to_be_bytes().to_vec());
        let storage = self.node.storage_mut();
        storage.set_snapshot(snapshot.clone());
        storage.compact(self.applied.index)?;
        Ok(self.log.compact(&snapshot, storage)?)
    }
}

fn decode(snapshot: &Snapshot) -> Result<u64, Box<dyn Error>> {
    Ok(u64::from_be_bytes(snapshot.data[..].try_into()?))
}
