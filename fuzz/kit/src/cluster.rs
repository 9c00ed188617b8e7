//! The machines of a run, their clocks and the network between them.
//!
//! Each start and each stretch of time has random numbers of its own. So a step that is added to a plan
//! changes little in the later ones.

use std::collections::VecDeque;
use std::num::NonZeroU64;

use fastrand::Rng;
use raft_core::{Message, NodeId};

use crate::duty::{Verdict, require};
use crate::event_loop::EventLoop;
use crate::hash::mix_all;
use crate::monitor::Shared;
use crate::process::{Machine, Process};

/// The time between two ticks, in microseconds.
const TICK: u64 = 50_000;

enum Event {
    Tick,
    Arrival { from: usize, message: Box<Message> },
}

/// Nodes are numbered from 0. One that isn't an initial voter starts when it is first needed.
pub(crate) struct Cluster<L: EventLoop> {
    pub(crate) machines: Vec<Machine>,
    processes: Vec<Option<Process<L>>>,
    pub(crate) shared: Shared<L>,
    /// The percentage of lost messages, unless the network is reliable.
    pub(crate) loss: Option<u8>,
    /// The future events with their nodes, sorted by time.
    events: VecDeque<(u64, usize, Event)>,
    /// The messages that the network holds back, with their senders.
    delayed: Vec<(usize, Box<Message>)>,
    now: u64,
    seed: u64,
    rng: Rng,
}

impl<L: EventLoop> Cluster<L> {
    pub(crate) fn new(seed: u64, machines: Vec<Machine>, shared: Shared<L>) -> Cluster<L> {
        let (processes, events) = (machines.iter().map(|_| None).collect(), VecDeque::new());
        let (delayed, rng) = (Vec::new(), Rng::with_seed(seed));
        Cluster { machines, processes, shared, loss: None, events, delayed, now: 0, seed, rng }
    }

    pub(crate) fn size(&self) -> usize {
        self.machines.len()
    }

    pub(crate) fn process(&self, at: usize) -> Option<&Process<L>> {
        self.processes.get(at)?.as_ref()
    }

    /// Starts a node unless it runs.
    pub(crate) fn start(&mut self, at: usize) -> Verdict {
        if self.processes[at].is_some() {
            return Ok(());
        }
        let machine = &mut self.machines[at];
        machine.starts += 1;
        let mut rng = Rng::with_seed(mix_all([self.seed, at as u64, machine.starts]));
        self.processes[at] = Some(Process::start(machine, &mut self.shared, rng.u64(..))?);
        self.schedule(rng.u64(0..=TICK), at, Event::Tick);
        self.call(at, |_| ())
    }

    /// Starts a node that has never run.
    pub(crate) fn provide(&mut self, at: usize) -> Verdict {
        if self.machines.get(at).is_some_and(|it| it.starts == 0) { self.start(at) } else { Ok(()) }
    }

    pub(crate) fn stop(&mut self, at: usize) {
        self.shared.clients.on_crash(id(at));
        self.events.retain(|(_, node, event)| *node != at || !matches!(event, Event::Tick));
        self.processes[at].take().into_iter().for_each(Process::discard);
    }

    /// Ends all faults, and starts the nodes that are down.
    pub(crate) fn repair(&mut self) -> Verdict {
        (0..self.size()).try_for_each(|at| self.call(at, Process::heal))?;
        self.loss = None;
        self.machines.iter_mut().for_each(|machine| machine.is_connected = true);
        (0..self.size()).try_for_each(|at| if self.machines[at].starts > 0 { self.start(at) } else { Ok(()) })
    }

    /// Lets the delayed messages arrive before all others, in their order.
    pub(crate) fn release(&mut self) {
        for (from, message) in std::mem::take(&mut self.delayed) {
            self.schedule(0, place(message.to), Event::Arrival { from, message });
        }
    }

    /// Changes a node if it runs, and lets it take a turn if one is due.
    pub(crate) fn call(&mut self, at: usize, change: impl FnOnce(&mut Process<L>)) -> Verdict {
        self.processes[at].as_mut().map(change);
        self.work(at)
    }

    /// Runs the last checks of a node, with this number of pairs of damaged copies.
    pub(crate) fn finish(&mut self, at: usize, damages: usize) -> Verdict {
        let Some(process) = &mut self.processes[at] else { return Ok(()) };
        let verdict = process.finish(&self.machines[at], &self.shared.history, damages);
        verdict.map_err(|neglect| neglect.when(format!("Node {}", id(at))))
    }

    pub(crate) fn run_for(&mut self, ticks: u64) -> Verdict {
        self.shared.journal.tick += ticks;
        let end = self.now + ticks * TICK;
        self.rng.seed(mix_all([self.seed, end]));
        while self.events.front().is_some_and(|(time, ..)| *time <= end)
            && let Some((time, at, event)) = self.events.pop_front()
        {
            self.now = time;
            match event {
                Event::Tick => {
                    self.schedule(TICK, at, Event::Tick);
                    self.call(at, Process::tick)?;
                }
                Event::Arrival { from, message } if self.is_open(from, at) => {
                    self.provide(at)?;
                    let input = self.shared.arrival(*message);
                    self.call(at, |process| process.receive(input))?;
                }
                Event::Arrival { .. } => {}
            }
        }
        self.now = end;
        Ok(())
    }

    fn work(&mut self, at: usize) -> Verdict {
        let Some(process) = &mut self.processes[at] else { return Ok(()) };
        let mut messages = process.work(&mut self.machines[at], &mut self.shared)?;
        messages.try_for_each(|message| self.send(at, message))
    }

    fn is_open(&self, from: usize, to: usize) -> bool {
        self.machines[from].is_connected && self.machines[to].is_connected
    }

    fn send(&mut self, from: usize, message: Box<Message>) -> Verdict {
        let to = place(message.to);
        require!(
            to < self.size(),
            None,
            "Node {} sends to node {}, which doesn't exist",
            id(from),
            message.to
        );
        if !self.is_open(from, to) {
            return Ok(());
        }
        if self.process(from).is_some_and(|it| it.is_delayed) {
            self.delayed.push((from, message));
            return Ok(());
        }
        let Some(percent) = self.loss else {
            let delay = self.rng.u64(100..=1_000);
            self.schedule(delay, to, Event::Arrival { from, message });
            return Ok(());
        };
        let copies = if self.rng.u8(0..100) < percent { 0 } else { 1 + u8::from(self.rng.u8(0..20) == 0) };
        for _ in 0..copies {
            let straggles = self.rng.u8(0..100) == 0;
            let delay = self.rng.u64(100..=TICK) * if straggles { self.rng.u64(1..100) } else { 1 };
            self.schedule(delay, to, Event::Arrival { from, message: message.clone() });
        }
        Ok(())
    }

    fn schedule(&mut self, delay: u64, at: usize, event: Event) {
        let time = self.now + delay;
        self.events.insert(self.events.partition_point(|(other, ..)| *other <= time), (time, at, event));
    }
}

impl<L: EventLoop> Drop for Cluster<L> {
    fn drop(&mut self) {
        self.processes.drain(..).flatten().for_each(Process::discard);
    }
}

/// Returns the id of a node.
pub(crate) fn id(at: usize) -> NodeId {
    NonZeroU64::MIN.saturating_add(at as u64).into()
}

/// Returns the number of the node with this id.
pub(crate) fn place(id: NodeId) -> usize {
    usize::try_from(id.get() - 1).unwrap_or(usize::MAX)
}
