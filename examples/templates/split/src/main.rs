//! Splits a group of counters while clients write, and then restarts all machines:
//!
//! ```text
//! cargo run -p raft-example-split
//! ```
//!
//! The three machines are threads, each with its own files.

mod files;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use raft_core::{Message, NodeId};
use raft_example_split::{Answer, Command, FIRST, Failure, GroupId, Machine};

use files::Files;

const TICK: Duration = Duration::from_millis(20);

/// The counters. Each has a client of its own.
const KEYS: [&str; 4] = ["apple", "fig", "pear", "plum"];

enum Input {
    Message(GroupId, Message),
    Request(GroupId, Command, Sender<Answer>),
    Stop,
}

struct Server {
    machine: Machine,
    files: Files,
    inbox: Receiver<Input>,
    peers: BTreeMap<NodeId, Sender<Input>>,
}

impl Server {
    fn run(mut self) -> Result<(), Failure> {
        // The clients that wait, by the number of their request.
        let mut clients: BTreeMap<u64, Sender<Answer>> = BTreeMap::new();
        let (mut requests, mut next_tick) = (0, Instant::now() + TICK);
        loop {
            let first = self.inbox.recv_timeout(next_tick.saturating_duration_since(Instant::now())).ok();
            for input in first.into_iter().chain(self.inbox.try_iter()) {
                match input {
                    Input::Message(group, message) => self.machine.step(group, message),
                    Input::Request(group, command, client) => {
                        requests += 1;
                        clients.insert(requests, client);
                        self.machine.request(requests, group, &command)?;
                    }
                    Input::Stop => return Ok(()),
                }
            }
            if Instant::now() >= next_tick {
                self.machine.tick();
                next_tick = Instant::now() + TICK;
            }
            // First write, then send. Sending fails if the receiver has stopped, which does no harm.
            let work = self.machine.work()?;
            work.writes.iter().try_for_each(|(group, ready)| self.files.write(*group, ready))?;
            for (group, message) in work.messages {
                let _ = self.peers[&message.to].send(Input::Message(group, message));
            }
            for (number, answer) in work.answers {
                let _ = clients.remove(&number).map(|client| client.send(answer));
            }
        }
    }
}

struct Cluster {
    machines: Vec<Sender<Input>>,
    threads: Vec<JoinHandle<Result<(), Failure>>>,
}

fn ids() -> Vec<NodeId> {
    (1..=3).filter_map(NodeId::new).collect()
}

impl Cluster {
    /// Creates the files of a new cluster. A start never does that, because it can't tell a new machine from
    /// one that has lost its disk.
    fn bootstrap(directory: &Path) -> Result<(), Failure> {
        let first = Machine::bootstrap(&ids())?;
        ids().iter().try_for_each(|id| Files::open(&directory.join(id.to_string()))?.0.write(FIRST, &first))
    }

    fn start(directory: &Path) -> Result<Cluster, Failure> {
        let ids = ids();
        let (machines, inboxes): (Vec<_>, Vec<_>) = ids.iter().map(|_| mpsc::channel()).unzip();
        let mut threads = Vec::new();
        for (id, inbox) in ids.iter().zip(inboxes) {
            let (files, storages) = Files::open(&directory.join(id.to_string()))?;
            let machine = Machine::start(*id, fastrand::u64(..), storages)?;
            let peers = ids.iter().copied().zip(machines.iter().cloned()).collect();
            threads.push(thread::spawn(|| Server { machine, files, inbox, peers }.run()));
        }
        Ok(Cluster { machines, threads })
    }

    fn stop(self) -> Result<(), Failure> {
        self.machines.iter().try_for_each(|machine| machine.send(Input::Stop))?;
        self.threads.into_iter().try_for_each(|thread| thread.join().map_err(|_| "a machine panicked")?)
    }
}

struct Client {
    machines: Vec<Sender<Input>>,
    /// The machine and the group that answered last.
    machine: usize,
    group: GroupId,
}

impl Client {
    fn new(cluster: &Cluster) -> Client {
        Client { machines: cluster.machines.clone(), machine: 0, group: FIRST }
    }

    /// Sends a command until it has a result.
    fn run(&mut self, command: &Command) -> Result<Answer, Failure> {
        loop {
            let (sender, answer) = mpsc::channel();
            self.machines[self.machine].send(Input::Request(self.group, command.clone(), sender))?;
            match answer.recv_timeout(Duration::from_secs(1)) {
                Ok(Answer::Elsewhere(group)) => self.group = group,
                Ok(Answer::Again) | Err(_) => {
                    self.machine = (self.machine + 1) % self.machines.len();
                    thread::sleep(TICK);
                }
                Ok(answer) => return Ok(answer),
            }
        }
    }
}

fn main() -> Result<(), Failure> {
    let directory = tempfile::tempdir()?;
    Cluster::bootstrap(directory.path())?;
    let cluster = Cluster::start(directory.path())?;
    let end = Instant::now() + Duration::from_secs(2);
    let mut writers = Vec::new();
    for (id, key) in (1..).zip(KEYS) {
        let mut client = Client::new(&cluster);
        writers.push(thread::spawn(move || {
            let mut count = 0;
            while Instant::now() < end {
                count += 1;
                client.run(&Command::Increment { key: key.to_owned(), client: id, sequence: count })?;
            }
            Ok::<u64, Failure>(count)
        }));
    }
    thread::sleep(Duration::from_secs(1));
    Client::new(&cluster).run(&Command::Split { key: "m".to_owned(), group: 2 })?;
    let mut counts = Vec::new();
    for writer in writers {
        counts.push(writer.join().map_err(|_| "a client panicked")??);
    }
    cluster.stop()?;

    let cluster = Cluster::start(directory.path())?;
    for (key, count) in KEYS.into_iter().zip(counts) {
        let mut client = Client::new(&cluster);
        let answer = client.run(&Command::Read { key: key.to_owned() })?;
        if answer != Answer::Count(count) {
            return Err(format!("{key} was incremented {count} times, but the answer is {answer:?}").into());
        }
        println!("group {} has {key}, which was incremented {count} times", client.group);
    }
    cluster.stop()
}
