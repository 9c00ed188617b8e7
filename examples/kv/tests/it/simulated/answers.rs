//! Checks that no client is told an untrue outcome.
//!
//! Simulated servers pass writes on to their leader, like the real ones. Disks are full for a while, answers
//! get lost and leaders change. Each write sets a key of its own, so the final state shows which ones took
//! effect.

use std::collections::{BTreeMap, VecDeque};
use std::mem;

use bytes::Bytes;
use fastrand::Rng;
use raft_core::{Config, MemoryStorage, NodeId, RoleKind};
use raft_host::driver::{
    Applied, DiskWrite, Driver, DriverOptions, State, Write, WriteError,
    oneshot::{self, error::TryRecvError},
};
use raft_host::{AddressBook, Uid};
use raft_kv::attempts::{Attempt, Attempts};
use raft_kv::command::{ClientId, Command, Operation, Session};
use raft_kv::machine::{Machine, Outcome};
use raft_proto::{ConfState, Message, SnapshotMetadata};

const SERVERS: u64 = 3;
const CLIENTS: u64 = 6;
/// The time after which a server gives up on a request. All times are in ticks.
const TIMEOUT: u64 = 60;

/// The outcome that a response claims.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    Done,
    /// The write has no effect and never will.
    None,
    /// As `None`, for the server that took this one for the leader.
    NotLeader,
    Unknown,
}

/// A write, and the key that only this write sets.
#[derive(Clone, Debug)]
struct Request {
    key: Bytes,
    command: Bytes,
}

/// A request at a server.
struct Handler {
    at: usize,
    request: Request,
    /// Whether another server forwarded the request.
    forwarded: bool,
    deadline: u64,
    attempts: Attempts<Answer>,
    attempt: Option<Running>,
    /// Whether an attempt was refused after one whose outcome is unknown.
    was_in_doubt: bool,
}

/// An attempt that hasn't ended.
enum Running {
    Here(oneshot::Receiver<Result<Applied<Outcome>, WriteError>>),
    At { leader: NodeId, handler: Box<Handler> },
}

struct Server {
    id: NodeId,
    driver: Driver<Machine, MemoryStorage>,
    /// Writes that aren't durable yet.
    pending: VecDeque<DiskWrite>,
    is_full: bool,
}

struct Cluster {
    rng: Rng,
    now: u64,
    servers: Vec<Server>,
    network: Vec<Message>,
    /// A server that no other one reaches.
    cut_off: Option<NodeId>,
    /// Forwarded requests whose sender has given up. They may still be carried out.
    abandoned: Vec<Handler>,
}

impl Handler {
    fn new(at: usize, request: Request, forwarded: bool, deadline: u64) -> Handler {
        let attempts = Attempts::default();
        Handler { at, request, forwarded, deadline, attempts, attempt: None, was_in_doubt: false }
    }
}

impl Cluster {
    fn new(seed: u64) -> Cluster {
        let conf_state = ConfState::of_voters((1..=SERVERS).filter_map(NodeId::new));
        let server = |id: NodeId| {
            let metadata = SnapshotMetadata { conf_state: conf_state.clone(), ..SnapshotMetadata::default() };
            let state = State { metadata, book: AddressBook::default(), machine: Machine::new() };
            let options = DriverOptions {
                snapshot_every: u64::MAX,
                ..DriverOptions::new(Config::new(id, seed), Uid(id.get()))
            };
            let storage = MemoryStorage::with_conf_state(conf_state.clone());
            let driver = Driver::new(options, storage, state).unwrap();
            Server { id, driver, pending: VecDeque::new(), is_full: false }
        };
        Cluster {
            rng: Rng::with_seed(seed),
            now: 0,
            servers: (1..=SERVERS).filter_map(NodeId::new).map(server).collect(),
            network: Vec::new(),
            cut_off: None,
            abandoned: Vec::new(),
        }
    }

    fn place(&self, id: NodeId) -> usize {
        self.servers.iter().position(|server| server.id == id).unwrap()
    }

    fn leads(&self, at: usize) -> bool {
        self.servers[at].driver.view().role == RoleKind::Leader
    }

    /// Advances everything by a tick.
    fn tick(&mut self) {
        self.now += 1;
        for message in mem::take(&mut self.network) {
            let is_cut = self.cut_off.is_some_and(|id| [message.from, message.to].contains(&id));
            match self.rng.u32(0..100) {
                _ if is_cut => {}
                0..2 => {}
                2..30 => self.network.push(message),
                _ => {
                    let to = self.place(message.to);
                    self.servers[to].driver.step(message);
                }
            }
        }
        for server in &mut self.servers {
            server.driver.tick();
            server.driver.disk_full(server.is_full && !server.pending.is_empty());
            while !server.is_full && self.rng.u32(0..4) > 0 {
                let Some(write) = server.pending.pop_front() else { break };
                let storage = server.driver.storage_mut();
                for entries in write.batch.entries.batches() {
                    storage.append(entries).unwrap();
                }
                if let Some(hard_state) = write.batch.hard_state {
                    storage.set_hard_state(hard_state);
                }
                self.network.extend(write.messages);
                server.driver.persisted(write.number, None).unwrap();
            }
            while let Some(work) = server.driver.work().unwrap() {
                self.network.extend(work.messages);
                server.pending.extend(work.write);
            }
        }
        for mut handler in mem::take(&mut self.abandoned) {
            if self.advance(&mut handler).is_none() {
                self.abandoned.push(handler);
            }
        }
    }

    /// Breaks or repairs something.
    fn disturb(&mut self) {
        let at = self.rng.usize(0..self.servers.len());
        match self.rng.u32(0..5) {
            0 | 1 => self.servers[at].is_full ^= true,
            2 => self.cut_off = Some(self.servers[at].id),
            3 => self.cut_off = None,
            _ => drop(self.servers[at].driver.campaign()),
        }
    }

    /// Continues a request, as the real server does. Returns the answer once there is one.
    fn advance(&mut self, handler: &mut Handler) -> Option<Answer> {
        let attempt = match handler.attempt.take() {
            None => self.attempt(handler)?,
            Some(Running::Here(mut answer)) => match answer.try_recv() {
                Ok(Ok(_)) => Attempt::Decided(Answer::Done),
                Ok(Err(error)) => match Attempt::of_write(&error, Answer::None, true) {
                    Attempt::Unknown { repeatable, .. } => {
                        Attempt::Unknown { answer: Answer::Unknown, repeatable }
                    }
                    known => known,
                },
                Err(TryRecvError::Empty) if self.now < handler.deadline => {
                    handler.attempt = Some(Running::Here(answer));
                    return None;
                }
                Err(_) => Attempt::Unknown { answer: Answer::Unknown, repeatable: true },
            },
            Some(Running::At { leader, handler: mut there }) => {
                let view = self.servers[handler.at].driver.view();
                let changed = view.leader.is_some_and(|now| now != leader);
                let is_late = self.now > handler.deadline;
                if changed || is_late || self.cut_off == Some(leader) || self.rng.u32(0..50) == 0 {
                    self.abandoned.push(*there);
                    Attempt::Unknown { answer: Answer::Unknown, repeatable: true }
                } else {
                    match self.advance(&mut there) {
                        Some(Answer::Done) => Attempt::Decided(Answer::Done),
                        Some(Answer::None) => Attempt::Refused(Answer::None),
                        Some(Answer::NotLeader) => Attempt::NotDone(Answer::None),
                        Some(Answer::Unknown) => {
                            Attempt::Unknown { answer: Answer::Unknown, repeatable: true }
                        }
                        None => {
                            handler.attempt = Some(Running::At { leader, handler: there });
                            return None;
                        }
                    }
                }
            }
        };
        let moved = handler.forwarded && !self.leads(handler.at);
        let attempt = match attempt {
            Attempt::NotDone(_) if moved => Attempt::NotDone(Answer::NotLeader),
            attempt => attempt,
        };
        let is_refused = matches!(attempt, Attempt::Refused(_) | Attempt::NotDone(_));
        handler.was_in_doubt |= is_refused && matches!(handler.attempts, Attempts::InDoubt(_));
        handler.attempts.after(attempt, moved || self.now >= handler.deadline)
    }

    /// Begins an attempt where the leader is. Returns its end if it ends at once.
    fn attempt(&mut self, handler: &mut Handler) -> Option<Attempt<Answer>> {
        let server = &mut self.servers[handler.at];
        let view = server.driver.view();
        let running = if view.role == RoleKind::Leader {
            let (answer, answered) = oneshot::channel();
            let command = handler.request.command.clone();
            server.driver.write(vec![Write { number: 0, command, answer }]);
            Running::Here(answered)
        } else if let Some(leader) = view.leader.filter(|_| !handler.forwarded) {
            let there = Handler::new(self.place(leader), handler.request.clone(), true, handler.deadline);
            Running::At { leader, handler: Box::new(there) }
        } else {
            return Some(Attempt::NotDone(Answer::None));
        };
        handler.attempt = Some(running);
        None
    }
}

/// A client sends its next write as soon as the last one is answered.
fn write(client: u64, serial: u64) -> Request {
    let key = Bytes::from(format!("{client}-{serial}"));
    let session = Some(Session { client: ClientId::new(client.to_string()).unwrap(), serial });
    let operation = Operation::Put { key: key.clone(), value: Bytes::new() };
    Request { key, command: Command { session, operation }.encode().unwrap() }
}

#[derive(Debug, Default)]
struct Count {
    done: u32,
    refused: u32,
    unknown: u32,
    /// Writes that took effect, although a later attempt was refused.
    nearly_untrue: u32,
}

/// Runs a cluster under faults, then without. Checks all answers against the final state.
fn simulate(seed: u64, count: &mut Count) {
    let mut cluster = Cluster::new(seed);
    let mut clients: BTreeMap<u64, (u64, Option<Handler>)> = (0..CLIENTS).map(|id| (id, (0, None))).collect();
    let mut answers = Vec::new();
    while cluster.now < 3_000 || clients.values().any(|(_, waiting)| waiting.is_some()) {
        let is_troubled = cluster.now < 2_500;
        if is_troubled && cluster.rng.u32(0..25) == 0 {
            cluster.disturb();
        } else if !is_troubled {
            cluster.cut_off = None;
            cluster.servers.iter_mut().for_each(|server| server.is_full = false);
        }
        cluster.tick();
        for (id, (serial, waiting)) in &mut clients {
            if waiting.is_none() && cluster.now < 2_900 {
                *serial += 1;
                let at = cluster.rng.usize(0..cluster.servers.len());
                *waiting = Some(Handler::new(at, write(*id, *serial), false, cluster.now + TIMEOUT));
            }
            let Some(handler) = waiting else { continue };
            if let Some(answer) = cluster.advance(handler) {
                answers.push((handler.request.key.clone(), answer, handler.was_in_doubt));
                *waiting = None;
            }
        }
    }
    // A last write shows that everything before it is settled.
    let last = write(CLIENTS, 1);
    while cluster.servers.iter().any(|server| server.driver.machine().read().get(&last.key).is_none()) {
        assert!(cluster.now < 10_000, "seed {seed}: no progress without faults");
        let mut handler = Handler::new(0, last.clone(), false, cluster.now + TIMEOUT);
        while cluster.advance(&mut handler).is_none() {
            cluster.tick();
        }
    }
    let machine = cluster.servers[0].driver.machine();
    for (key, answer, was_in_doubt) in answers {
        let took_effect = machine.read().get(&key).is_some();
        match answer {
            Answer::Done => count.done += 1,
            Answer::None | Answer::NotLeader => count.refused += 1,
            Answer::Unknown => count.unknown += 1,
        }
        count.nearly_untrue += u32::from(took_effect && was_in_doubt);
        let is_true = answer == Answer::Unknown || took_effect == (answer == Answer::Done);
        assert!(is_true, "seed {seed}: a client was told {answer:?}; {key:?} took effect: {took_effect}");
    }
}

#[test]
fn no_client_is_told_an_untrue_outcome() {
    let mut count = Count::default();
    (1..=12).for_each(|seed| simulate(seed, &mut count));
    let Count { done, refused, unknown, nearly_untrue } = count;
    assert!(done > 1_000 && refused > 100 && unknown > 100 && nearly_untrue > 10, "{count:?}");
}
