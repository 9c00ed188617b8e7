//! Runs the lab's nodes and clients on the simulator's hardware.

mod interventions;

use std::collections::{BTreeMap, VecDeque};

use crate::view::{self, Event, EventKind, Frame, events_between};
use fastrand::Rng;
use raft_core::{Config, MemoryStorage, RawNode};
use raft_proto::NodeId;
use raft_sim::program::{self, Hardware};

use super::clients::{Answer, Clients};
use super::details::Details;
use super::intervention::{Intervention, Request};
use super::network::{Cargo, describe};
use super::node::{Effects, Node};
use super::operator::{Operator, Task};
use super::run::Run;
use super::settings::Settings;

/// The time between two frames in milliseconds.
pub(super) const FRAME: u64 = 20;

/// The most things that can happen in a run, and the most messages in flight.
const EVENTS: u64 = 200_000;
const MESSAGES: usize = 5_000;

/// A timer of the clients.
#[derive(Clone, Copy, Debug)]
enum Timer {
    /// The end of a client's patience.
    GiveUp(u64),
    /// The next write of the busy client, and its number.
    Load(u64),
}

/// A simulated cluster at a moment.
#[derive(Debug)]
pub(super) struct World {
    hardware: Hardware<Cargo, Timer>,
    settings: Settings,
    /// The interventions that are still to come.
    interventions: VecDeque<(u64, Intervention)>,
    rng: Rng,
    nodes: BTreeMap<NodeId, Node>,
    clients: Clients,
    operator: Operator,
    /// Whether a disk with committed entries was erased.
    has_lost_commits: bool,
    /// The events since the previous frame.
    events: Vec<Event>,
    /// The messages that were sent, lost or delayed since then, and have arrived already.
    arrived: Vec<view::Message>,
}

impl World {
    /// Starts a run.
    pub(super) fn new(run: Run) -> World {
        let Run { settings, interventions } = run;
        let mut world = World {
            hardware: Hardware::default(),
            interventions: interventions.into(),
            rng: Rng::with_seed(settings.core.seed),
            nodes: BTreeMap::new(),
            arrived: Vec::new(),
            clients: Clients::default(),
            operator: Operator::default(),
            has_lost_commits: false,
            events: Vec::new(),
            settings,
        };
        for id in world.founders() {
            world.create(id, world.settings.vouch);
        }
        if world.settings.load > 0 {
            world.hardware.set_timer(world.settings.load, Timer::Load(1));
        }
        world.run_until(0);
        world
    }

    /// Returns the simulated time in milliseconds.
    pub(super) fn now(&self) -> u64 {
        self.hardware.now()
    }

    /// Advances to the next frame.
    ///
    /// # Errors
    /// Returns a sentence for the user if the run has become too expensive.
    pub(super) fn advance(&mut self) -> Result<(), String> {
        self.events.clear();
        self.arrived.clear();
        self.run_until(self.now().saturating_add(FRAME));
        if self.hardware.scheduled() > EVENTS || self.hardware.flights().len() > MESSAGES {
            return Err(format!(
                "the run ends at {} s, because too much happens in it; use longer ticks, fewer nodes or a lower latency",
                self.now() as f64 / 1e3
            ));
        }
        Ok(())
    }

    /// Lets everything happen up to this time. An intervention acts after all else that happens at its time.
    fn run_until(&mut self, end: u64) {
        let start = self.now();
        loop {
            let next = self.interventions.front().map_or(u64::MAX, |(at, _)| *at);
            if let Some(event) = self.hardware.next_until(next.min(end)) {
                self.happen(event, start);
            } else if next <= end
                && let Some((_, intervention)) = self.interventions.pop_front()
            {
                self.intervene(intervention);
            } else {
                return;
            }
        }
    }

    /// Describes this moment: all messages in flight, and no events.
    pub(super) fn first_frame(&self) -> Frame {
        Frame {
            at: self.now() as f64 / 1e3,
            tick_ms: self.settings.tick,
            nodes: self.nodes.values().map(Node::view).collect(),
            messages: self.hardware.flights().map(describe).collect(),
            events: Vec::new(),
            writes: None,
        }
    }

    /// Describes this moment, and what has happened since the previous frame.
    pub(super) fn next_frame(&self, previous: &Frame) -> Frame {
        let news = self.hardware.flights().filter(|flight| flight.changed.saturating_add(FRAME) > self.now());
        let messages = self.arrived.iter().cloned().chain(news.map(describe)).collect();
        let mut frame = Frame { messages, events: self.events.clone(), ..self.first_frame() };
        for node in &frame.nodes {
            let before = previous.nodes.iter().find(|before| before.status.id == node.status.id);
            let events = before.map(|before| events_between(before, node, frame.at));
            frame.events.extend(events.into_iter().flatten());
        }
        frame
    }

    /// Returns the details of a node, or `None` if there is no such node.
    pub(super) fn details(&self, id: NodeId) -> Option<Details> {
        self.nodes.get(&id).map(Node::details)
    }

    fn event(&mut self, node: Option<NodeId>, kind: EventKind, text: impl Into<String>) {
        let (at, node) = (self.now() as f64 / 1e3, node.map(NodeId::get));
        self.events.push(Event { at, node, kind, text: text.into() });
    }

    /// Handles an event after the frame of the time `since`.
    fn happen(&mut self, event: program::Event<Cargo, Timer>, since: u64) {
        match event {
            program::Event::Tick(id) => self.tick(id),
            program::Event::Written(id) => match self.nodes.get_mut(&id) {
                Some(node) if node.paused => node.held_writes = node.held_writes.saturating_add(1),
                _ => drop(self.with(id, Node::written)),
            },
            program::Event::Arrival(flight) => {
                if flight.changed > since {
                    self.arrived.push(describe(&flight));
                }
                if !flight.is_lost {
                    self.deliver(flight.cargo);
                }
            }
            program::Event::Timer(Timer::GiveUp(request)) => {
                let text = self.clients.give_up(request);
                text.into_iter().for_each(|text| self.event(None, EventKind::Write, text));
            }
            program::Event::Timer(Timer::Load(number)) => {
                self.ask(Request::Write("n".to_owned(), number.to_string()), None);
                self.hardware.set_timer(self.settings.load, Timer::Load(number.saturating_add(1)));
            }
        }
    }

    fn tick(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get(&id) else { return };
        if !node.paused {
            self.with(id, |node, effects| node.call(effects, RawNode::tick));
            if self.leader() == Some(id) {
                self.operate(id);
            }
        }
        self.hardware.tick(id, self.settings.tick);
    }

    /// Lets the operator take the next step towards a membership change.
    fn operate(&mut self, leader: NodeId) {
        let mut operator = std::mem::take(&mut self.operator);
        let done = self.with(leader, |node, effects| node.call(effects, |raw| operator.work(raw)));
        self.operator = operator;
        match done.flatten().flatten() {
            Some(Ok(Task::Remove(old) | Task::Replace(old, _))) => {
                self.nodes.remove(&old);
                self.event(Some(old), EventKind::Membership, "has left the cluster and is switched off");
            }
            Some(Err(why)) => self.event(None, EventKind::Refusal, why),
            Some(Ok(_)) | None => {}
        }
    }

    /// Delivers a message. A paused node receives it later.
    fn deliver(&mut self, cargo: Cargo) {
        let to = match &cargo {
            Cargo::Raft(message) => message.to,
            Cargo::Request(to, ..) => *to,
            Cargo::Answer(from, number, answer) => return self.answer(*number, *from, answer),
        };
        match (self.nodes.get_mut(&to).filter(|node| node.raw.is_some()), cargo) {
            (Some(node), cargo) if node.paused => node.held.push(cargo),
            // The core refuses messages from nodes that have left the cluster.
            (Some(_), Cargo::Raft(message)) => {
                let _ = self.with(to, |node, effects| node.call(effects, |raw| raw.step(message)));
            }
            (Some(_), Cargo::Request(_, number, request)) => {
                self.with(to, |node, effects| node.ask(number, &request, effects));
            }
            (None, Cargo::Request(_, number, _)) => {
                self.answer(number, to, &Answer::Refused(format!("node {to} is down")));
            }
            (None, Cargo::Raft(_)) | (_, Cargo::Answer(..)) => {}
        }
    }

    /// Gives a client its answer.
    fn answer(&mut self, request: u64, from: NodeId, answer: &Answer) {
        let text = self.clients.answer(request, answer);
        text.into_iter().for_each(|text| self.event(Some(from), EventKind::Write, text));
    }

    /// Sends a client's request, to the leader if no node is given.
    fn ask(&mut self, request: Request, to: Option<NodeId>) {
        let running = self.nodes.iter().find(|(_, node)| node.is_active()).map(|(id, _)| *id);
        let Some(to) = to.or_else(|| self.leader()).or(running) else {
            return self.event(None, EventKind::Refusal, format!("{request}: refused (no node is running)"));
        };
        let number = self.clients.ask(request.to_string());
        self.send(Cargo::Request(to, number, request));
        self.hardware.set_timer(self.settings.patience, Timer::GiveUp(number));
    }

    /// Lets a node do something, and then carries out what follows from it.
    fn with<T>(&mut self, id: NodeId, act: impl FnOnce(&mut Node, &mut Effects) -> T) -> Option<T> {
        let mut effects = Effects { now: self.now(), ..Effects::default() };
        let node = self.nodes.get_mut(&id)?;
        let result = act(node, &mut effects);
        node.make_snapshot(self.settings.snapshot_every);
        for _ in 0..effects.writes {
            self.hardware.write(id, self.settings.disk);
        }
        for (kind, text) in effects.events {
            self.event(Some(id), kind, text);
        }
        for message in effects.messages {
            self.send(Cargo::Raft(message));
        }
        for (request, answer) in effects.answers {
            self.send(Cargo::Answer(id, request, answer));
        }
        Some(result)
    }

    fn send(&mut self, cargo: Cargo) {
        let delay = self.settings.latency.saturating_add(self.rng.u64(0..=self.settings.jitter));
        self.hardware.send(cargo.link(), delay, cargo);
    }

    /// Returns the leader of the highest term.
    fn leader(&self) -> Option<NodeId> {
        let leaders = self.nodes.iter().filter(|(_, node)| node.is_active() && node.leads());
        leaders.max_by_key(|(_, node)| node.raw.as_ref().map(RawNode::term)).map(|(id, _)| *id)
    }

    /// Returns the nodes that found the cluster.
    fn founders(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..=self.settings.nodes).filter_map(NodeId::new)
    }

    /// Creates a node with an empty disk, and starts it.
    fn create(&mut self, id: NodeId, intact: bool) {
        let config = Config { id, ..self.settings.core.clone() };
        let empty = MemoryStorage::new_cluster(self.founders());
        // A removed node may have had the same id.
        self.hardware.crash(id);
        self.nodes.insert(id, Node::new(config, empty, intact));
        self.start(id);
    }

    /// Starts a node that is down.
    fn start(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let started = node.start();
        // The nodes' clocks tick in turn.
        let phase = self.settings.tick.saturating_mul(id.get()) / 10;
        match started {
            Ok(()) => self.hardware.tick(id, phase),
            Err(why) => self.event(Some(id), EventKind::Fault, format!("can't start: {why}")),
        }
        self.with(id, |node, effects| node.call(effects, |_| ()));
    }
}
