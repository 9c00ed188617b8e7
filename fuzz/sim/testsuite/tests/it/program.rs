//! Runs an event loop in simulated clusters, as it should be and with typical mistakes.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ops::Range;

use bytes::{Buf, Bytes};
use raft_core::{ConfState, Config, Index, Message, NodeId, Proposal, RawNode, Ready, Term};
use raft_sim::Failure;
use raft_sim::disk::Disk;
use raft_sim::invariant::Invariant;
use raft_sim::parts::{Command, StateMachine};
use raft_sim::program::{DiskWrite, Program, Service, Work, run, run_bytes};

use crate::inputs::inputs;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mistake {
    /// Sends votes and acknowledgements before the disk has what they promise.
    SendsTooEarly,
    /// Doesn't notice that another leader has replaced a client's command.
    IgnoresTerms,
    /// Forgets the messages that wait for the disk.
    LosesMessages,
}

/// Each mistake, and an invariant that it violates.
const MISTAKES: [(Mistake, Invariant); 3] = [
    (Mistake::SendsTooEarly, Invariant::StateMachineSafety),
    (Mistake::IgnoresTerms, Invariant::Linearizability),
    (Mistake::LosesMessages, Invariant::Convergence),
];

/// Numbers the commands in the order in which they take effect.
#[derive(Default)]
struct Queue {
    count: u64,
    /// The last command of each client, with its number.
    sessions: BTreeMap<u8, (u32, u64)>,
}

impl StateMachine for Queue {
    type Error = Infallible;

    fn write(command: Command, _: usize) -> Bytes {
        [&[command.client][..], &command.sequence.to_be_bytes()].concat().into()
    }

    fn apply(&mut self, _: Index, mut command: Bytes) -> Bytes {
        let (client, sequence) = (command.get_u8(), command.get_u32());
        let (last, mut number) = self.sessions.get(&client).copied().unwrap_or_default();
        if sequence > last {
            self.count += 1;
            number = self.count;
            self.sessions.insert(client, (sequence, number));
        }
        Bytes::copy_from_slice(&number.to_be_bytes())
    }

    fn read(&self) -> Option<u64> {
        None
    }

    /// The servers keep their whole log, and need no snapshots.
    fn snapshot(&mut self) -> Bytes {
        Bytes::new()
    }

    fn restore(&mut self, _: &[u8]) -> Result<(), Infallible> {
        Ok(())
    }
}

struct Server {
    raft: RawNode<Disk>,
    queue: Queue,
    /// The requests whose commands are in the log, by index.
    requests: BTreeMap<Index, (Term, u64)>,
    answers: Vec<(u64, Option<Bytes>)>,
    mistake: Option<Mistake>,
}

impl Program for Server {
    type Disk = (Disk, Option<Mistake>);
    type Write = Ready;

    fn start(id: NodeId, (disk, mistake): &Self::Disk, seed: u64) -> Result<Server, String> {
        let config = Config { async_writes: true, ..Config::new(id, seed) };
        let raft = RawNode::builder(config).start(disk.clone()).map_err(|error| error.to_string())?;
        let (queue, requests) = (Queue::default(), BTreeMap::new());
        Ok(Server { raft, queue, requests, answers: Vec::new(), mistake: *mistake })
    }

    fn tick(&mut self) {
        self.raft.tick();
    }

    fn step(&mut self, message: Message) {
        // A message that is refused counts as lost.
        let _ = self.raft.step(message);
    }

    fn work(&mut self) -> Result<Option<Work<Ready>>, String> {
        if !self.raft.has_ready() {
            return Ok(None);
        }
        let mut ready = self.raft.ready();
        let mut applied = Vec::new();
        for entry in &*ready.committed_entries {
            let request = self.requests.remove(&entry.index);
            let command = entry.data().filter(|command| !command.is_empty()).cloned();
            let answer = command.clone().map(|command| self.queue.apply(entry.index, command));
            applied.extend(command.map(|command| (entry.index, command)));
            if let Some((term, number)) = request {
                let is_it = term == entry.term || self.mistake == Some(Mistake::IgnoresTerms);
                self.answers.push((number, answer.filter(|_| is_it)));
            }
        }
        if let Some(last) = ready.committed_entries.last() {
            self.raft.on_applied(last.index).map_err(|error| error.to_string())?;
        }
        let mut messages = std::mem::take(&mut ready.messages);
        let mut later = std::mem::take(&mut ready.persisted_messages);
        match self.mistake {
            Some(Mistake::SendsTooEarly) => messages.append(&mut later),
            Some(Mistake::LosesMessages) => later.clear(),
            Some(Mistake::IgnoresTerms) | None => {}
        }
        let write = Some(DiskWrite { write: ready, messages: later });
        Ok(Some(Work { messages, write, restored: None, applied }))
    }

    fn write((disk, _): &Self::Disk, write: &Ready) -> Result<(), String> {
        disk.write_now(write).map_err(|violation| violation.to_string())
    }

    fn persisted(&mut self, write: Ready) -> Result<(), String> {
        self.raft.on_persisted(write.number).map_err(|error| error.to_string())
    }
}

impl Service for Server {
    fn request(&mut self, number: u64, command: Bytes) {
        match self.raft.propose(command) {
            Ok(Proposal::Appended { term, first, .. }) => drop(self.requests.insert(first, (term, number))),
            Ok(Proposal::Forwarded { .. }) | Err(_) => self.answers.push((number, None)),
        }
    }

    fn answers(&mut self) -> Vec<(u64, Option<Bytes>)> {
        std::mem::take(&mut self.answers)
    }
}

/// Returns the disks of a new cluster of three nodes.
fn disks(mistake: Option<Mistake>) -> Vec<(Disk, Option<Mistake>)> {
    let ids = || (1..=3).filter_map(NodeId::new);
    ids().map(|id| (Disk::new(id, ConfState::of_voters(ids()), ()), mistake)).collect()
}

/// Runs the seeds, and returns those that fail.
fn failures(mistake: Option<Mistake>, seeds: Range<u64>) -> impl Iterator<Item = Box<Failure>> {
    seeds.filter_map(move |seed| run::<Server, Queue>(seed, 60, || disks(mistake), Queue::default).err())
}

fn fuzz(mistake: Option<Mistake>, data: &[u8]) -> Result<u64, Box<Failure>> {
    run_bytes::<Server, Queue>(data, || disks(mistake), Queue::default)
}

#[test]
fn a_correct_event_loop_passes() {
    if let Some(failure) = failures(None, 40..40 + cases::of(15)).next() {
        panic!("{failure}");
    }
}

#[test]
fn mistakes_of_an_event_loop_are_found() {
    for (mistake, invariant) in cases::among(MISTAKES) {
        // A mistake can have several consequences.
        let failure =
            failures(Some(mistake), 40..240).find(|failure| failure.violation.invariant == invariant);
        let failure = failure.unwrap_or_else(|| panic!("{mistake:?} isn't found"));
        assert!(failure.to_string().starts_with(&format!("seed {} at", failure.seed)), "{failure}");
        assert!(!failure.trail.is_empty());
    }
}

#[test]
fn a_correct_event_loop_passes_with_any_bytes() {
    let short = [vec![], vec![0], vec![0; 300], vec![255; 300]];
    for data in short.into_iter().chain(inputs(cases::of(15))) {
        fuzz(None, &data).unwrap_or_else(|failure| panic!("{data:?}: {failure}"));
    }
}

#[test]
fn bytes_find_the_mistakes_of_an_event_loop() {
    for (mistake, invariant) in cases::among(MISTAKES) {
        let fails = |data: &[u8]| fuzz(Some(mistake), data).err();
        let found =
            inputs(1_000).find(|data| fails(data).is_some_and(|it| it.violation.invariant == invariant));
        let data = found.unwrap_or_else(|| panic!("{mistake:?} isn't found"));
        let (first, second) = (fails(&data).unwrap(), fails(&data).unwrap());
        assert!(!first.trail.is_empty());
        assert_eq!(first.to_string(), second.to_string());
    }
}

/// A fuzzer can only build on an input if a change of its end keeps what happened before.
#[test]
fn later_bytes_leave_the_beginning_of_a_run_unchanged() {
    let fails = |data: &[u8]| fuzz(Some(Mistake::IgnoresTerms), data).err().map(|it| it.to_string());
    // The run must fail before it has used all bytes.
    let fails_early =
        |data: &[u8]| fails(data).is_some_and(|it| Some(it) == fails(&data[..data.len() * 9 / 10]));
    let mut data = inputs(1_000).find(|data| fails_early(data)).unwrap();
    let failure = fails(&data);
    assert_eq!(fails(&data[..2]), None, "the failure needs the faults that the bytes choose");
    data.extend(inputs(1).flatten());
    assert_eq!(fails(&data), failure);
}
