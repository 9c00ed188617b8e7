//! A user's loop around several nodes, in virtual time, for the tests of the runtime.
//!
//! The worlds also run this file on released code, so it must use only the public interface.

#![allow(clippy::unwrap_used, clippy::panic, reason = "only tests use this")]

use std::collections::BTreeMap;
use std::time::Duration;

use crate::node::{Action, Datagram, Done, Input, Job, Node};
use crate::{Fatal, Machine};

/// The usual time that a datagram takes.
pub(crate) const DELAY: Duration = Duration::from_millis(1);

/// The machines and links on which the nodes run. A node with the address `node:N` has the number `N`.
///
/// By default, a datagram takes a millisecond, and a job no time.
pub trait Site<M: Machine> {
    /// Takes a datagram for the node with this number. Returns the time that it takes, unless it is lost.
    fn carry(&mut self, _now: Duration, _to: u64, _: &Datagram) -> Option<Duration> {
        Some(DELAY)
    }

    /// Takes a job of a node. Returns its time and its result, unless the job has to wait.
    fn run(&mut self, _now: Duration, _node: u64, job: Job) -> Option<(Duration, Done)> {
        Some((Duration::ZERO, job.run()))
    }

    /// Runs a waiting job of a node that has just been polled, if one can begin. Returns its time and result.
    fn resume(&mut self, _now: Duration, _node: u64, _: &Node<M>) -> Option<(Duration, Done)> {
        None
    }

    /// Restarts a node that begins a repair.
    fn restart(&mut self, _: Node<M>, _now: Duration) -> Node<M> {
        panic!("a node begins a repair")
    }
}

/// The nodes, and the inputs in flight to them.
pub struct Cluster<M: Machine, S> {
    /// The running nodes, by the numbers of their addresses.
    pub nodes: BTreeMap<u64, Node<M>>,
    /// The nodes that have stopped by themselves. A test must take out those that it expects.
    pub failed: BTreeMap<u64, Fatal>,
    /// The virtual time.
    pub now: Duration,
    /// Decides whether a datagram is lost when it arrives.
    pub loses: Box<dyn FnMut(&Datagram) -> bool>,
    /// The inputs with their nodes, in the order of their times and then of their scheduling.
    inputs: BTreeMap<(Duration, u64), (u64, Input<M>)>,
    scheduled: u64,
    /// The machines and links. They outlive the nodes.
    pub site: S,
}

impl<M: Machine, S> Drop for Cluster<M, S> {
    fn drop(&mut self) {
        assert!(std::thread::panicking() || self.failed.is_empty(), "{:?}", self.failed);
    }
}

impl<M: Machine, S: Site<M>> Cluster<M, S> {
    /// Returns a cluster without nodes, at time zero.
    pub fn on(site: S) -> Cluster<M, S> {
        let (nodes, failed, now, inputs) = Default::default();
        Cluster { nodes, failed, now, loses: Box::new(|_| false), inputs, scheduled: 0, site }
    }

    /// Passes an input to a node after this time, if one runs at its address then.
    pub fn schedule(&mut self, after: Duration, node: u64, input: Input<M>) {
        self.scheduled += 1;
        self.inputs.insert((self.now + after, self.scheduled), (node, input));
    }

    /// Drops the inputs in flight that `is_lost` selects by their node and content.
    pub fn discard(&mut self, mut is_lost: impl FnMut(u64, &Input<M>) -> bool) {
        self.inputs.retain(|_, (node, input)| !is_lost(*node, input));
    }

    /// Advances to the next input or deadline, and lets all nodes work.
    pub fn step(&mut self) {
        self.now = self.next_event().unwrap_or(self.now + DELAY);
        self.work();
    }

    /// Lets exactly this time pass. The events at its end are left for the next call.
    pub fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.work();
            self.now = self.next_event().map_or(end, |next| next.min(end));
        }
    }

    /// Takes steps until there is a result. Returns `None` if that takes longer than `limit`.
    pub fn within<T>(&mut self, limit: Duration, mut result: impl FnMut(&Self) -> Option<T>) -> Option<T> {
        let end = self.now + limit;
        loop {
            let result = result(self);
            if result.is_some() || self.now >= end {
                return result;
            }
            self.step();
        }
    }

    fn next_event(&self) -> Option<Duration> {
        let input = self.inputs.keys().next().map(|(at, _)| *at);
        Some(self.nodes.values().map(Node::next_deadline).chain(input).min()?.max(self.now))
    }

    /// Delivers the inputs and polls the nodes, until nothing is due at the present time.
    fn work(&mut self) {
        loop {
            while let Some(next) = self.inputs.first_entry().filter(|it| it.key().0 <= self.now) {
                let (number, input) = next.remove();
                let Some(node) = self.nodes.get_mut(&number) else { continue };
                if !matches!(&input, Input::Datagram(datagram) if (self.loses)(datagram)) {
                    node.handle(self.now, input);
                }
            }
            let mut next = 0;
            while let Some((&number, _)) = self.nodes.range(next..).next() {
                if let Err(failure) = self.poll(number) {
                    self.nodes.remove(&number);
                    self.failed.insert(number, failure);
                }
                next = number + 1;
            }
            if self.inputs.keys().next().is_none_or(|(at, _)| *at > self.now) {
                return;
            }
        }
    }

    fn poll(&mut self, number: u64) -> Result<(), Fatal> {
        let now = self.now;
        while let Some(node) = self.nodes.get_mut(&number).filter(|node| node.next_deadline() <= now) {
            match node.poll(now)? {
                Some(Action::Send(addr, datagram)) => {
                    if let Some(to) = addr.strip_prefix("node:").and_then(|number| number.parse().ok())
                        && let Some(time) = self.site.carry(now, to, &datagram)
                    {
                        self.schedule(time, to, Input::Datagram(datagram));
                    }
                }
                Some(Action::Run(job)) => {
                    if let Some((time, done)) = self.site.run(now, number, job) {
                        self.schedule(time, number, Input::Done(done));
                    }
                }
                Some(Action::Restart) => {
                    let node = self.site.restart(self.nodes.remove(&number).unwrap(), now);
                    self.nodes.insert(number, node);
                }
                None => assert!(node.next_deadline() > now, "the loop would spin"),
            }
        }
        while let Some((time, done)) = self.site.resume(now, number, &self.nodes[&number]) {
            self.schedule(time, number, Input::Done(done));
        }
        Ok(())
    }
}
