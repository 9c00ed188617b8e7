//! Carries the table on `Node`s, in one loop with virtual time.

use std::sync::mpsc::{Sender, channel};
use std::thread::{self, JoinHandle};

use raft_driver::internal::{Cluster, Site};
use raft_host::disk::MemoryDisk;
use raft_host::node::{self, Done, Input, Job, JobKind, WritePolicy};
use raft_host::slog::{Discard, Logger, o};
use raft_host::{AddressBook, Node, NodeSettings, ReadMode, Status};

use super::requests::{Operation, Request, describe, describe_change, transfer};
use super::steps::Carrier;
use crate::nodes::*;

const FIRST: GroupId = GroupId::FIRST;

pub(super) struct Nodes(Cluster<Durable, Machines>);

struct Machines {
    voters: usize,
    disks: [MemoryDisk; 5],
    places: [Place; 5],
    /// The jobs that wait at a closed gate, with their nodes.
    stuck: Vec<(u64, JoinHandle<Done>)>,
}

impl Machines {
    fn settings(&self, number: usize) -> NodeSettings {
        let members = (1..=self.voters).chain([number]).map(|it| (it as u64, format!("node:{it}")));
        let mut settings = NodeSettings::new(number as u64, "unused", members);
        (settings.timeout, settings.log) = (LIMIT, Logger::root(Discard, o!()));
        settings.service_addr = format!("service:{number}");
        settings.in_memory(self.disks[number - 1].clone())
    }

    /// Waits until a job has ended or is stuck, so that its thread can't change the order of events.
    fn await_job(&mut self, node: u64, job: JoinHandle<Done>) -> Option<Done> {
        let place = &self.places[node as usize - 1];
        while !job.is_finished() {
            if [&place.applying, &place.installing].iter().any(|gate| gate.is_closed() && gate.waiting() > 0)
            {
                self.stuck.push((node, job));
                return None;
            }
            thread::yield_now();
        }
        Some(job.join().unwrap())
    }
}

impl Site<Durable> for Machines {
    fn run(&mut self, _: Duration, node: u64, job: Job) -> Option<(Duration, Done)> {
        let place = &self.places[node as usize - 1];
        if job.kind() == JobKind::Apply && (place.applying.is_closed() || place.installing.is_closed()) {
            Some((Duration::ZERO, self.await_job(node, thread::spawn(|| job.run()))?))
        } else {
            Some((Duration::ZERO, job.run()))
        }
    }

    fn resume(&mut self, _: Duration, node: u64, _: &Node<Durable>) -> Option<(Duration, Done)> {
        let (_, job) = self.stuck.remove(self.stuck.iter().position(|(of, _)| *of == node)?);
        Some((Duration::ZERO, self.await_job(node, job)?))
    }
}

impl Nodes {
    fn step_until(&mut self, mut holds: impl FnMut(&Cluster<Durable, Machines>) -> bool) {
        self.0.within(LIMIT, |it| holds(it).then_some(())).expect("the nodes don't settle");
    }
}

fn is_ready(node: &Node<Durable>) -> bool {
    node.health().is_healthy() && node.machine(FIRST).is_some_and(|it| it.command_version() == 2)
}

impl Carrier for Nodes {
    const IS_HOST: bool = false;

    async fn new(voters: usize) -> Nodes {
        let disks = [1, 2, 3, 4, 5].map(MemoryDisk::new);
        let site = Machines { voters, disks, places: Default::default(), stuck: Vec::new() };
        (1..=voters).for_each(|number| site.settings(number).bootstrap().unwrap());
        Nodes(Cluster::on(site))
    }

    async fn start(&mut self, number: usize, campaigns: bool) {
        let Cluster { nodes, site, now, .. } = &mut self.0;
        let mut settings = site.settings(number);
        settings.election_ticks = if campaigns { 10 } else { 100 };
        let node = Node::start(settings, Durable::source(&site.places[number - 1]), *now);
        nodes.insert(number as u64, node.unwrap());
    }

    async fn stop(&mut self, number: usize) {
        self.0.discard(|_, input| matches!(input, Input::Datagram(it) if it.from() == id(number)));
        let Cluster { nodes, now, .. } = &mut self.0;
        nodes.remove(&(number as u64)).unwrap().stop().unwrap();
        nodes.values_mut().for_each(|node| node.handle(*now, Input::Disconnected(id(number))));
    }

    fn wipe_log(&mut self, number: usize) {
        self.0.site.disks[number - 1].wipe();
    }

    fn place(&mut self, number: usize) -> &mut Place {
        &mut self.0.site.places[number - 1]
    }

    async fn settle(&mut self) {
        let leader = |node: &Node<Durable>| node.view(FIRST)?.leader;
        self.step_until(|it| it.nodes.values().all(is_ready));
        if leader(&self.0.nodes[&1]) != Some(id(1)) {
            let (answer, answered) = channel();
            self.begin(1, transfer(1), answer);
            self.step_until(|_| answered.try_recv().is_ok());
        }
        self.step_until(|it| it.nodes.values().all(|node| is_ready(node) && leader(node) == Some(id(1))));
    }

    fn isolate(&mut self, number: Option<usize>) {
        self.0.loses =
            Box::new(move |it| number.is_some_and(|number| [it.from(), it.to()].contains(&id(number))));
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
            made = made.deadline(self.0.now + time);
        }
        if !request.forwards {
            made = made.without_forwarding();
        }
        self.0.nodes.get_mut(&(number as u64)).unwrap().handle(self.0.now, Input::Request(made));
    }

    async fn status(&self, number: usize) -> Status {
        self.0.nodes[&(number as u64)].status(FIRST).unwrap()
    }

    fn now(&self) -> Duration {
        self.0.now
    }

    async fn pass_time(&mut self) {
        self.0.step();
    }
}
