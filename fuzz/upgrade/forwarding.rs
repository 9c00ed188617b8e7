//! Judges the outcome of each write by the committed log, while nodes change between today's core and the
//! last release. `.ci/released-core` builds and runs this program.
//!
//! All messages travel encoded. They get lost, arrive twice or out of order, and return long after their
//! term.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use fastrand::Rng;

/// A node's hard state and entries, encoded.
#[derive(Clone, Default)]
struct Disk(Bytes, Vec<Bytes>);

/// The answer that a client got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Answer {
    Done(u64),
    NotDone,
    Unknown,
}

/// Everything that the nodes have sent, committed and answered. A write is known by its number.
#[derive(Default)]
struct Record {
    sent: Vec<(usize, Bytes)>,
    log: BTreeMap<u64, Option<Bytes>>,
    answers: BTreeMap<u64, Answer>,
}

impl Record {
    fn answer(&mut self, write: u64, answer: Answer) {
        assert_eq!(self.answers.insert(write, answer), None, "write {write} gets two answers");
    }
}

trait Node {
    fn step(&mut self, message: Bytes);
    fn tick(&mut self);
    /// Returns whether the write is forwarded.
    fn write(&mut self, write: u64) -> bool;
    fn transfer(&mut self, to: usize);
    fn work(&mut self, record: &mut Record);
    fn disk(&self) -> Disk;
}

fn encoded<T>(value: &T, encode: fn(&T, &mut BytesMut)) -> Bytes {
    let mut bytes = BytesMut::new();
    encode(value, &mut bytes);
    bytes.freeze()
}

/// Defines a node on one version of the core.
macro_rules! version {
    ($module:ident, $core:ident) => {
        mod $module {
            use $core::proto::wire;
            use $core::{
                Config, Index, MemoryStorage, NodeId, Pending, RawNode, RoleKind, Storage, WriteFailure,
            };

            use super::*;

            struct Server(RawNode<MemoryStorage>, Pending<u64>);

            fn id(at: usize) -> NodeId {
                NodeId::new(at as u64 + 1).unwrap()
            }

            pub fn start(at: usize, size: usize, disk: Disk, rng: &mut Rng) -> Box<dyn Node> {
                let mut log = MemoryStorage::new_cluster((0..size).map(id));
                log.set_hard_state(wire::decode_hard_state(disk.0).unwrap());
                log.append(&disk.1.into_iter().map(|it| wire::decode_entry(it).unwrap()).collect()).unwrap();
                let config = Config::new(id(at), rng.u64(..));
                let config = Config { forward_proposals: true, max_uncommitted_bytes: 40, ..config };
                let node = RawNode::builder(config).commit_on_followers(rng.bool()).start(log).unwrap();
                Box::new(Server(node, Pending::new()))
            }

            impl Node for Server {
                fn step(&mut self, message: Bytes) {
                    let result = self.0.step(wire::decode_message(message).unwrap());
                    assert!(!result.is_err_and(|error| error.is_fatal() || error.is_fatal_for_sender()));
                }

                fn tick(&mut self) {
                    self.0.tick();
                }

                fn write(&mut self, write: u64) -> bool {
                    self.1.propose(&mut self.0, write.to_be_bytes().to_vec().into(), write);
                    self.0.role() == RoleKind::Follower && self.0.leader().is_some()
                }

                fn transfer(&mut self, to: usize) {
                    let _ = self.0.transfer_leader(id(to));
                }

                fn work(&mut self, record: &mut Record) {
                    let Server(node, pending) = self;
                    while node.has_ready() {
                        let ready = node.ready();
                        node.storage_mut().persist(&ready).unwrap();
                        for message in ready.messages.iter().chain(&ready.persisted_messages) {
                            let to = message.to.get() as usize - 1;
                            record.sent.push((to, encoded(message, wire::encode_message)));
                        }
                        pending.on_ready(&ready);
                        for entry in &ready.committed_entries {
                            let (index, data) = (entry.index.get(), entry.data().cloned());
                            assert_eq!(*record.log.entry(index).or_insert(data.clone()), data);
                            if let Some(write) = pending.on_entry(entry.position()) {
                                record.answer(write, Answer::Done(index));
                            }
                        }
                        node.advance(ready).unwrap();
                    }
                    while let Some((write, failure)) = pending.next_failed_write() {
                        let answer = match failure {
                            WriteFailure::Applied { index } => Answer::Done(index.get()),
                            _ if failure.can_retry() => Answer::NotDone,
                            _ => Answer::Unknown,
                        };
                        record.answer(write, answer);
                    }
                }

                fn disk(&self) -> Disk {
                    let log = self.0.storage();
                    let entries = (1..=log.last_index().unwrap().get()).map(Index::new).map(|index| {
                        encoded(&log.entries(index..index.next(), 0).unwrap()[0], wire::encode_entry)
                    });
                    Disk(encoded(&log.hard_state(), wire::encode_hard_state), entries.collect())
                }
            }
        }
    };
}

version!(new, today);
version!(old, released);

fn is_ticket(message: &Bytes) -> bool {
    matches!(today::proto::wire::decode_message(message.clone()).unwrap().body, today::Body::Ticket(_))
}

/// A write that a node has accepted or forwarded.
struct Write {
    node: usize,
    is_forwarded: bool,
    has_crashed: bool,
}

struct Cluster {
    rng: Rng,
    /// The share of the starts that run the release, in percent.
    share: u8,
    /// Each node, and whether it runs the release.
    nodes: Vec<(Box<dyn Node>, bool)>,
    record: Record,
    writes: BTreeMap<u64, Write>,
    now: u64,
    /// The messages in flight, by the time of their arrival.
    network: BTreeMap<u64, Vec<(usize, Bytes)>>,
    tickets: Vec<(usize, Bytes)>,
    /// A node that receives nothing, and until when.
    deaf: (usize, u64),
    counts: BTreeMap<&'static str, u64>,
}

impl Cluster {
    fn start(&mut self, at: usize, size: usize, disk: Disk) -> (Box<dyn Node>, bool) {
        let is_old = self.rng.u8(..100) < self.share;
        ((if is_old { old::start } else { new::start })(at, size, disk, &mut self.rng), is_old)
    }

    fn deliver(&mut self, (to, message): (usize, Bytes)) {
        if self.deaf.0 != to || self.deaf.1 <= self.now {
            *self.counts.entry("tickets that the release got").or_default() +=
                u64::from(self.nodes[to].1 && is_ticket(&message));
            self.nodes[to].0.step(message);
        }
    }

    fn disturb(&mut self) {
        let (size, now) = (self.nodes.len(), self.now);
        let at = self.rng.usize(..size);
        match self.rng.u32(..1_000) {
            0..400 => {
                let is_forwarded = self.nodes[at].0.write(now);
                self.writes.insert(now, Write { node: at, is_forwarded, has_crashed: false });
            }
            400..408 => {
                self.nodes[at] = self.start(at, size, self.nodes[at].0.disk());
                self.writes.values_mut().for_each(|write| write.has_crashed |= write.node == at);
            }
            408..412 => self.deaf = (at, now + self.rng.u64(..200)),
            412..418 => self.nodes[at].0.transfer(self.rng.usize(..size)),
            418..600 if !self.tickets.is_empty() => {
                let ticket = self.tickets[self.rng.usize(..self.tickets.len())].clone();
                self.deliver(ticket);
            }
            _ => {}
        }
    }

    /// Lets a quarter of a tick pass.
    fn step(&mut self, has_faults: bool) {
        self.now += 1;
        if has_faults {
            self.disturb();
        }
        self.network.remove(&self.now).into_iter().flatten().for_each(|message| self.deliver(message));
        for (node, _) in &mut self.nodes {
            if self.now.is_multiple_of(4) {
                node.tick();
            }
            node.work(&mut self.record);
        }
        for sent in std::mem::take(&mut self.record.sent) {
            self.tickets.extend(is_ticket(&sent.1).then(|| sent.clone()));
            let draw = if has_faults { self.rng.u8(..20) } else { u8::MAX };
            let delays: &[u64] = match draw {
                0 => &[],
                1 => &[1, 1 + self.rng.u64(..25)],
                2 | 3 => &[1 + self.rng.u64(..25)],
                _ => &[1],
            };
            for delay in delays {
                self.network.entry(self.now + delay).or_default().push(sent.clone());
            }
        }
    }

    fn judge(&mut self, seed: u64) {
        let mut places: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
        for (index, data) in &self.record.log {
            let write = data.as_ref().map(|data| u64::from_be_bytes(data[..].try_into().unwrap()));
            write.into_iter().for_each(|write| places.entry(write).or_default().push(*index));
        }
        for (number, write) in &self.writes {
            let (places, answer) =
                (places.remove(number).unwrap_or_default(), self.record.answers.get(number));
            let is_once = places.len() <= 1;
            let (name, is_true) = match answer {
                Some(Answer::Done(index)) => ("done", places == [*index]),
                Some(Answer::NotDone) => ("certainly not done", places.is_empty()),
                Some(Answer::Unknown) => ("unknown", is_once),
                None => ("ended by a crash", write.has_crashed && is_once),
            };
            assert!(is_true, "seed {seed}: write {number} got {answer:?}, and is committed at {places:?}");
            *self.counts.entry(name).or_default() += u64::from(write.is_forwarded);
        }
    }
}

fn run(seed: u64, share: u8, counts: BTreeMap<&'static str, u64>) -> BTreeMap<&'static str, u64> {
    let (rng, size) = (Rng::with_seed(seed), if seed.is_multiple_of(3) { 5 } else { 3 });
    let (nodes, record, writes, network, tickets, deaf) = Default::default();
    let mut cluster = Cluster { rng, share, nodes, record, writes, now: 0, network, tickets, deaf, counts };
    cluster.nodes = (0..size).map(|at| cluster.start(at, size, Disk::default())).collect();
    for (steps, has_faults) in [(120, false), (1_000, true), (400, false)] {
        (0..steps).for_each(|_| cluster.step(has_faults));
    }
    // Each client has its answer by now, which no late copy may make wrong.
    std::mem::take(&mut cluster.tickets).into_iter().for_each(|ticket| cluster.deliver(ticket));
    (0..100).for_each(|_| cluster.step(false));
    cluster.judge(seed);
    cluster.counts
}

fn main() {
    let arguments = Vec::from_iter(std::env::args().skip(1).map(|it| it.parse::<u64>().expect("a number")));
    let [first, count] = arguments[..] else { panic!("usage: forwarding FIRST_SEED COUNT") };
    for share in [0, 40] {
        let mut counts =
            (first..first + count).fold(BTreeMap::new(), |counts, seed| run(seed, share, counts));
        if share == 0 {
            counts.remove("tickets that the release got");
        }
        println!("forwarded writes, if {share} % of the starts run the release: {counts:?}");
        assert!(counts.values().all(|count| *count > 0), "the runs have missed a case");
    }
}
