//! The runtime of the simulated nodes: passes them their inputs in the order of simulated time, and performs
//! their actions.

mod checks;
mod jobs;
mod lifecycle;
mod traffic;

use std::fmt;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use raft_proto::NodeId;
use raft_sim::program::{Event, Hardware};

use super::clients::{Clients, Ended, unstamped};
use super::files::{Files, unusable};
use super::network::{Envelope, Network};
use super::node::{Node, Process};
use super::outcome::{Check, Mark, Report};
use super::place::Place;
use super::reference::Reference;
use super::replica::Replica;
use super::settings::{QUICK, Settings};
use super::subject::Subject;
use super::trail::Trail;
use crate::machine::{self, Untyped};
use crate::node::{Action, Input, Job, Request, WritePolicy};
use crate::write::Write;

/// Something that happens on a node later.
enum Timer {
    Job(Job),
    /// Its transport notices the end of this peer's process.
    Closed(NodeId),
}

/// The clients of a group, and the truth about it.
pub(super) struct Group<'a> {
    pub(super) clients: Clients,
    pub(super) reference: Reference<'a>,
}

/// The nodes, the network between them, and their clients.
pub(super) struct Cluster<'a> {
    hardware: Hardware<Envelope, (NodeId, Timer)>,
    pub(super) nodes: Vec<Node>,
    pub(super) groups: Vec<Group<'a>>,
    pub(super) subject: &'a dyn Subject,
    pub(super) settings: Settings,
    pub(super) network: Network,
    /// The calls that have ended since the script last took them.
    pub(super) ended: Vec<(Place, Ended)>,
    pub(super) report: Report,
    pub(super) rng: Rng,
    trail: &'a mut Trail,
}

/// Returns the position of a node among all nodes.
fn slot(id: NodeId) -> usize {
    id.get() as usize - 1
}

/// Returns a function that completes a replica's error to a sentence.
fn about(at: Place) -> impl Fn(String) -> String {
    move |problem| format!("{at} {problem}")
}

impl<'a> Cluster<'a> {
    /// Creates nodes that are down, and bootstraps the voters. They keep their files below `root`.
    pub(super) fn new(
        subject: &'a dyn Subject,
        settings: Settings,
        root: &Path,
        trail: &'a mut Trail,
    ) -> Check<Self> {
        let mut rng = Rng::with_seed(settings.seed);
        let node = |id| {
            let is_old = subject.has_versions() && subject.profile().commands > 1 && rng.bool();
            let files = Files(root.join(format!("node-{id}")));
            Node::new(id, files, &settings, subject.profile().commands - u32::from(is_old))
        };
        let group = |group| {
            let directory = Files(root.join("reference")).machine(group).map_err(unusable)?;
            Ok(Group { clients: Clients::new(), reference: Reference::open(subject, &directory)? })
        };
        let mut cluster = Cluster {
            hardware: Hardware::default(),
            nodes: settings.ids().map(node).collect(),
            groups: settings.groups().map(group).collect::<Check<_>>()?,
            subject,
            settings,
            network: Network::reliable(),
            ended: Vec::new(),
            report: Report::default(),
            rng,
            trail,
        };
        let voters = settings.voters();
        voters.iter().try_for_each(|id| cluster.bootstrap(*id, &voters))?;
        Ok(cluster)
    }

    pub(super) fn now(&self) -> u64 {
        self.hardware.now()
    }

    /// Returns the time on the nodes' clocks. It begins a tick early, so that their first ticks can differ.
    pub(super) fn clock(&self) -> Duration {
        Duration::from_micros(self.now() + self.settings.tick)
    }

    pub(super) fn note(&mut self, event: fmt::Arguments<'_>) {
        self.trail.note(self.hardware.now(), event);
    }

    /// Notes an event, and counts it.
    pub(super) fn mark(&mut self, mark: Mark, event: fmt::Arguments<'_>) {
        self.report.add(mark);
        self.note(event);
    }

    pub(super) fn node(&self, id: NodeId) -> &Node {
        &self.nodes[slot(id)]
    }

    pub(super) fn node_mut(&mut self, id: NodeId) -> &mut Node {
        &mut self.nodes[slot(id)]
    }

    fn process(&mut self, id: NodeId) -> Option<&mut Process> {
        self.node_mut(id).process.as_deref_mut()
    }

    pub(super) fn replica(&self, at: Place) -> Option<&Replica> {
        self.node(at.id).process.as_ref()?.node.engine.group(at.group_id())
    }

    pub(super) fn replica_mut(&mut self, at: Place) -> Option<&mut Replica> {
        let (now, is_suspended) = (self.clock(), self.suspension(at.id).is_some());
        let node = &mut self.process(at.id)?.node;
        if !is_suspended {
            node.engine.advance(now);
        }
        node.engine.group_mut(at.group_id())
    }

    /// Returns a group's running leader with the highest term.
    pub(super) fn leader(&self, group: usize) -> Option<Place> {
        let running = self.settings.ids().filter_map(|id| Some((id, self.replica(Place { id, group })?)));
        let leader = running.filter(|(_, it)| it.leads()).max_by_key(|(_, it)| it.driver.view().term);
        leader.map(|(id, _)| Place { id, group })
    }

    /// Returns the members of all groups that have a leader.
    pub(super) fn members(&self) -> Vec<Place> {
        let of = |leader: Place| {
            let is_member = move |id: &NodeId| self.replica(leader).is_some_and(|it| it.has_member(*id));
            self.settings.ids().filter(is_member).map(move |id| leader.on(id))
        };
        self.settings.groups().filter_map(|group| self.leader(group)).flat_map(of).collect()
    }

    /// Returns a group's voters, if its leader is current and no membership change is in progress.
    pub(super) fn settled_voters(&self, group: usize) -> Option<Vec<NodeId>> {
        let leader = self.replica(self.leader(group)?)?;
        let (raft, state) = (leader.driver.raft(), leader.conf_state());
        let is_settled = raft.inspect().has_applied_in_term()
            && raft.commit_index() >= self.groups[group].reference.last()
            && !raft.inspect().has_pending_conf_change()
            && state.voters_outgoing.is_empty();
        is_settled.then_some(state.voters)
    }

    /// Ends the faults of a node and of its links, and starts it. Stalled appliers and damage remain.
    pub(super) fn end_faults(&mut self, id: NodeId) -> Check {
        if self.network.reconnect(id) {
            self.note(format_args!("the links of node {id} work again"));
        }
        let node = self.node_mut(id);
        (node.sync_time, node.slowest_task, node.command_cost) = (0..QUICK, QUICK, 0);
        node.process.iter_mut().for_each(|process| process.fault = None);
        self.start(id)
    }

    /// Ends all faults except damage, and starts all nodes.
    pub(super) fn end_all_faults(&mut self) -> Check {
        self.note(format_args!("all faults end"));
        self.network = Network::reliable();
        self.nodes.iter_mut().for_each(|node| node.stalled_until = 0);
        self.settings.ids().try_for_each(|id| self.end_faults(id))
    }

    /// Passes an input to a replica, if it is running, and does the work that results.
    pub(super) fn with(&mut self, at: Place, input: impl FnOnce(&mut Replica)) -> Check {
        self.replica_mut(at).map(input);
        self.work(at.id)
    }

    /// Passes an input to a node, unless it is down, and does the work that results.
    pub(super) fn input(&mut self, id: NodeId, input: Input<Untyped>) -> Check {
        self.inputs(id, [input])
    }

    pub(super) fn inputs(&mut self, id: NodeId, inputs: impl IntoIterator<Item = Input<Untyped>>) -> Check {
        let now = self.clock();
        if let Some(process) = self.process(id) {
            inputs.into_iter().for_each(|input| process.node.handle(now, input));
        }
        self.work(id)
    }

    /// Returns the request for a write whose outcome is checked. `command` may begin with an id.
    pub(super) fn write_request(
        &mut self,
        at: Place,
        command: &Bytes,
        policy: WritePolicy,
    ) -> Request<Untyped> {
        let is_forwarded = self.replica(at).is_some_and(|it| !it.leads());
        let Group { clients, reference } = &mut self.groups[at.group];
        let Write { number, answer, .. } =
            clients.write(at, unstamped(command), reference.last(), is_forwarded, std::convert::identity);
        let (command, policy) =
            match machine::Envelope::open(command).filter(|_| self.subject.profile().has_codec) {
                Some((envelope, inner)) => {
                    self.note(format_args!("write {number} on {at}: {inner:?}, {:?}", envelope.id));
                    let raft_core::sessions::envelope::WriteKey { client, serial } = envelope.id;
                    let since = envelope.stamp.map(|stamp| stamp.since).unwrap_or_default();
                    (inner, policy.id(machine::RequestId { client, serial, since }))
                }
                None => {
                    self.note(format_args!("write {number} on {at}: {command:?}"));
                    (command.clone(), policy)
                }
            };
        self.subject.write(command, policy, answer).in_group(at.group_id())
    }

    /// Returns the time for which a node remains suspended.
    fn suspension(&self, id: NodeId) -> Option<u64> {
        self.nodes.get(slot(id))?.suspended_until.checked_sub(self.now()).filter(|left| *left > 0)
    }

    /// Lets time pass.
    pub(super) fn run_for(&mut self, micros: u64) -> Check {
        let end = self.now() + micros;
        while self.step(end)? {}
        Ok(())
    }

    /// Handles the next event. Returns false if there is none until `end`.
    pub(super) fn step(&mut self, end: u64) -> Check<bool> {
        let Some(event) = self.hardware.next_until(end) else { return Ok(false) };
        let id = match &event {
            Event::Tick(id) | Event::Written(id) | Event::Timer((id, _)) => *id,
            Event::Arrival(flight) => flight.cargo.datagram.to,
        };
        let (now, delay) = (self.now(), self.suspension(id).map(|left| left + self.rng.u64(1..QUICK)));
        match (event, delay) {
            (Event::Arrival(flight), _) if flight.is_lost => {}
            (Event::Tick(_), Some(delay)) => self.hardware.tick(id, delay),
            (Event::Written(_), Some(delay)) => self.hardware.write(id, delay),
            (Event::Timer(timer), Some(delay)) => self.hardware.set_timer(delay, timer),
            (Event::Arrival(flight), Some(delay)) => self.hardware.send(None, delay, flight.cargo),
            (Event::Tick(_), None) if self.process(id).is_some_and(|it| it.alarm <= now) => self.work(id)?,
            (Event::Tick(_), None) => {}
            (Event::Written(_), None) => self.finish_write(id)?,
            (Event::Timer((_, Timer::Job(job))), None) => self.run_job(id, job)?,
            (Event::Timer((_, Timer::Closed(peer))), None) => self.input(id, Input::Disconnected(peer))?,
            (Event::Arrival(flight), None) if self.network.withholds(&flight.cargo.datagram) => {
                self.network.withheld.push(flight.cargo)
            }
            (Event::Arrival(flight), None) => self.receive(flight.cargo)?,
        }
        Ok(true)
    }

    /// Performs the actions of a node, and checks its commits and its answers.
    pub(super) fn work(&mut self, id: NodeId) -> Check {
        let (now, clock, is_suspended) = (self.now(), self.clock(), self.suspension(id).is_some());
        loop {
            let Some(process) = self.process(id).filter(|_| !is_suspended) else { return Ok(()) };
            match (process.node.poll(clock), process.node.engine.failure().cloned()) {
                (Ok(Some(Action::Send(_, datagram))), _) => self.send(&datagram)?,
                (Ok(Some(Action::Run(job))), _) => self.schedule(id, job),
                (Err(failure), _) | (_, Some(failure)) => return self.stop(id, &failure),
                (Ok(Some(Action::Restart)), None) => return self.end_round(id),
                (Ok(None), None) => {
                    let pause = (process.node.next_deadline() - clock).as_nanos().div_ceil(1_000) as u64;
                    if process.alarm <= now || now + pause < process.alarm {
                        process.alarm = now + pause;
                        self.hardware.tick(id, pause);
                    }
                    return self
                        .settings
                        .places(id)
                        .try_for_each(|at| self.learn_commits(at).and_then(|()| self.collect(at)));
                }
            }
        }
    }
}
