//! Carries the table on `Node`s, in one loop with virtual time.

use std::collections::BTreeMap;
use std::sync::mpsc::{Sender, channel};
use std::thread::{self, JoinHandle};

use raft_host::disk::MemoryDisk;
use raft_host::node::{self, Action, Datagram, Done, Input, Job, JobKind, WritePolicy};
use raft_host::slog::{Discard, Logger, o};
use raft_host::{AddressBook, Node, NodeSettings, ReadMode, Status};

use super::requests::{Operation, Request, describe, describe_change, transfer};
use super::steps::Carrier;
use crate::nodes::*;

const FIRST: GroupId = GroupId::FIRST;

pub(super) struct Nodes {
    nodes: BTreeMap<usize, Node<Durable>>,
    voters: usize,
    disks: [MemoryDisk; 5],
    places: [Place; 5],
    now: Duration,
    in_flight: Vec<(usize, Datagram)>,
    isolated: Option<usize>,
    /// The jobs that wait at a closed gate, with their nodes.
    stuck: Vec<(usize, JoinHandle<Done>)>,
}

impl Nodes {
    fn settings(&self, number: usize) -> NodeSettings {
        let members = (1..=self.voters).chain([number]).map(|it| (it as u64, format!("node:{it}")));
        let mut settings = NodeSettings::new(number as u64, "unused", members);
        (settings.timeout, settings.log) = (LIMIT, Logger::root(Discard, o!()));
        settings.hosted.service_addr = format!("service:{number}");
        settings.in_memory(self.disks[number - 1].clone())
    }

    fn step(&mut self) {
        let next = self.nodes.values().map(Node::next_deadline).min().unwrap_or(Duration::MAX);
        let soon = self.now + Duration::from_millis(1);
        self.now = if self.in_flight.is_empty() && next != Duration::MAX { next.max(soon) } else { soon };
        for (to, datagram) in std::mem::take(&mut self.in_flight) {
            let is_lost = self.isolated.is_some_and(|it| it == to || id(it) == datagram.from());
            if let Some(node) = self.nodes.get_mut(&to).filter(|_| !is_lost) {
                node.handle(self.now, Input::Datagram(datagram));
            }
        }
        for (number, job) in std::mem::take(&mut self.stuck) {
            self.await_job(number, job);
        }
        for number in Vec::from_iter(self.nodes.keys().copied()) {
            while let Some(action) = self.nodes.get_mut(&number).unwrap().poll(self.now).unwrap() {
                match action {
                    Action::Send(addr, datagram) => {
                        let to = addr.strip_prefix("node:").and_then(|to| to.parse().ok());
                        self.in_flight.extend(to.map(|to| (to, datagram)));
                    }
                    Action::Run(job) => self.run(number, job),
                    other => panic!("node {number} asks for {other:?}"),
                }
            }
        }
    }

    fn run(&mut self, number: usize, job: Job) {
        let place = &self.places[number - 1];
        if job.kind() == JobKind::Apply && (place.applying.is_closed() || place.installing.is_closed()) {
            self.await_job(number, thread::spawn(|| job.run()));
        } else {
            self.nodes.get_mut(&number).unwrap().handle(self.now, Input::Done(job.run()));
        }
    }

    /// Waits until a job has ended or is stuck, so that its thread can't change the order of events.
    fn await_job(&mut self, number: usize, job: JoinHandle<Done>) {
        let place = &self.places[number - 1];
        while !job.is_finished() {
            if [&place.applying, &place.installing].iter().any(|gate| gate.is_closed() && gate.waiting() > 0)
            {
                return self.stuck.push((number, job));
            }
            thread::yield_now();
        }
        self.nodes.get_mut(&number).unwrap().handle(self.now, Input::Done(job.join().unwrap()));
    }

    fn step_until(&mut self, mut holds: impl FnMut(&Nodes) -> bool) {
        let end = self.now + LIMIT;
        while !holds(self) {
            assert!(self.now < end, "the nodes don't settle");
            self.step();
        }
    }

    fn is_ready(&self) -> bool {
        let is_ready = |node: &Node<Durable>| {
            node.health().is_healthy() && node.machine(FIRST).is_some_and(|it| it.command_version() == 2)
        };
        self.nodes.values().all(is_ready)
    }
}

impl Carrier for Nodes {
    const IS_HOST: bool = false;

    async fn new(voters: usize) -> Nodes {
        let cluster = Nodes {
            nodes: BTreeMap::new(),
            voters,
            disks: [1, 2, 3, 4, 5].map(MemoryDisk::new),
            places: Default::default(),
            now: Duration::ZERO,
            in_flight: Vec::new(),
            isolated: None,
            stuck: Vec::new(),
        };
        (1..=voters).for_each(|number| cluster.settings(number).bootstrap().unwrap());
        cluster
    }

    async fn start(&mut self, number: usize, campaigns: bool) {
        let mut settings = self.settings(number);
        settings.election_ticks = if campaigns { 10 } else { 100 };
        let node = Node::start(settings, Durable::source(&self.places[number - 1]), self.now);
        self.nodes.insert(number, node.unwrap());
    }

    async fn stop(&mut self, number: usize) {
        self.nodes.remove(&number).unwrap().stop().unwrap();
        self.in_flight.retain(|(_, datagram)| datagram.from() != id(number));
        self.nodes.values_mut().for_each(|node| node.handle(self.now, Input::Disconnected(id(number))));
    }

    fn wipe_log(&mut self, number: usize) {
        self.disks[number - 1].wipe();
    }

    fn place(&mut self, number: usize) -> &mut Place {
        &mut self.places[number - 1]
    }

    async fn settle(&mut self) {
        let leader = |node: &Node<Durable>| node.view(FIRST)?.leader;
        self.step_until(Nodes::is_ready);
        if leader(&self.nodes[&1]) != Some(id(1)) {
            let (answer, answered) = channel();
            self.begin(1, transfer(1), answer);
            self.step_until(|_| answered.try_recv().is_ok());
        }
        self.step_until(|it| it.is_ready() && it.nodes.values().all(|node| leader(node) == Some(id(1))));
    }

    fn isolate(&mut self, number: Option<usize>) {
        self.isolated = number;
    }

    fn begin(&mut self, number: usize, request: Request, result: Sender<String>) {
        let send = move |text| drop(result.send(text));
        let mut made = match request.operation {
            Operation::Write(command) => {
                let policy =
                    WritePolicy::new().single_attempt(request.single_attempt).fail_fast(request.fail_fast);
                let policy = request.id.into_iter().fold(policy, WritePolicy::id);
                node::Request::write_with(command, policy, move |it| send(describe(it.map(|it| it.output))))
            }
            Operation::Read => node::Request::<Durable>::read(ReadMode::Quorum, move |it| {
                send(describe(it.map(Durable::count)))
            }),
            Operation::SetMember(member) => {
                node::Request::set_member(member, move |it| send(describe_change(it)))
            }
            Operation::Remove(id) => node::Request::remove(id, move |it| send(describe_change(it))),
            Operation::Change(changes) => {
                node::Request::change(changes, AddressBook::default(), false, move |it| {
                    send(describe_change(it))
                })
            }
            Operation::Transfer(to) => node::Request::transfer(Some(to), move |it| send(describe(it))),
        };
        if let Some(time) = request.time {
            made = made.deadline(self.now + time);
        }
        if !request.forwards {
            made = made.without_forwarding();
        }
        self.nodes.get_mut(&number).unwrap().handle(self.now, Input::Request(made));
    }

    async fn status(&self, number: usize) -> Status {
        self.nodes[&number].status(FIRST).unwrap()
    }

    fn now(&self) -> Duration {
        self.now
    }

    async fn pass_time(&mut self) {
        self.step();
    }
}
