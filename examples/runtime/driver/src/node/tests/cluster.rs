//! A user's loop around several nodes, in virtual time. A datagram takes a millisecond, and a job no time.
//!
//! raft-host's tests include this file too, so it uses only the public interface.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Action, Bytes, Datagram, Done, Fatal, Input, Job, Machine, Node};

const DELAY: Duration = Duration::from_millis(1);

/// The machines on which the nodes run. A node with the address `node:N` has the number `N`.
pub(super) trait Site<M: Machine> {
    /// Runs a job of a node. Returns `None` if the job ends later.
    fn run(&mut self, _node: u64, job: Job) -> Option<Done> {
        Some(job.run())
    }

    /// Returns the jobs that have ended later, with their nodes.
    fn finished(&mut self) -> Vec<(u64, Done)> {
        Vec::new()
    }

    fn restart(&mut self, _: Node<M>, _now: Duration) -> Node<M> {
        panic!("a node begins a repair")
    }
}

pub(super) struct Cluster<M: Machine, S> {
    pub(super) nodes: BTreeMap<u64, Node<M>>,
    /// The nodes that have stopped by themselves. A test must take out those that it expects.
    pub(super) failed: BTreeMap<u64, Fatal>,
    pub(super) now: Duration,
    /// Everything that was sent with the number of its address, and how much of it has arrived.
    pub(super) sent: Vec<(u64, Bytes)>,
    pub(super) arrived: usize,
    pub(super) loses: Box<dyn FnMut(&Datagram) -> bool>,
    pub(super) site: S,
}

impl<M: Machine, S> Drop for Cluster<M, S> {
    fn drop(&mut self) {
        assert!(std::thread::panicking() || self.failed.is_empty(), "{:?}", self.failed);
    }
}

impl<M: Machine, S: Site<M>> Cluster<M, S> {
    pub(super) fn on(site: S) -> Cluster<M, S> {
        let (nodes, failed, now, sent) = Default::default();
        Cluster { nodes, failed, now, sent, arrived: 0, loses: Box::new(|_| false), site }
    }

    /// Advances to the next arrival or deadline, and lets all nodes work.
    pub(super) fn step(&mut self) {
        let deadline = self.nodes.values().map(Node::next_deadline).min();
        let has_arrivals = self.arrived < self.sent.len();
        self.now = deadline.filter(|_| !has_arrivals).map_or(self.now + DELAY, |it| it.max(self.now));
        for (addr, bytes) in &self.sent[std::mem::replace(&mut self.arrived, self.sent.len())..] {
            let datagram = Datagram::decode(bytes.clone()).unwrap();
            if let Some(node) = self.nodes.get_mut(addr).filter(|_| !(self.loses)(&datagram)) {
                node.handle(self.now, Input::Datagram(datagram));
            }
        }
        for (addr, done) in self.site.finished() {
            self.nodes.get_mut(&addr).unwrap().handle(self.now, Input::Done(done));
        }
        for (addr, node) in std::mem::take(&mut self.nodes) {
            match self.poll(addr, node) {
                Ok(node) => drop(self.nodes.insert(addr, node)),
                Err(failure) => drop(self.failed.insert(addr, failure)),
            }
        }
    }

    fn poll(&mut self, addr: u64, mut node: Node<M>) -> Result<Node<M>, Fatal> {
        while let Some(action) = node.poll(self.now)? {
            if let Action::Send(to, datagram) = action {
                let to = to.strip_prefix("node:").and_then(|number| number.parse().ok());
                self.sent.extend(to.map(|to| (to, datagram.encode())));
            } else if let Action::Run(job) = action {
                self.site
                    .run(addr, job)
                    .into_iter()
                    .for_each(|done| node.handle(self.now, Input::Done(done)));
            } else {
                node = self.site.restart(node, self.now);
            }
        }
        assert!(node.next_deadline() > self.now, "the loop would spin");
        Ok(node)
    }

    /// Takes steps until there is a result. Returns `None` if that takes longer than `limit`.
    pub(super) fn within<T>(
        &mut self,
        limit: Duration,
        mut result: impl FnMut(&Self) -> Option<T>,
    ) -> Option<T> {
        let end = self.now + limit;
        loop {
            let result = result(self);
            if result.is_some() || self.now >= end {
                return result;
            }
            self.step();
        }
    }
}
