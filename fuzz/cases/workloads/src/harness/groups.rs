//! W7 and W13: the cost of many idle groups.

use super::cluster::Cluster;
use super::{Meter, Node, Setup, Workload};

/// The number of ticks after which a node receives messages from the others of its group.
const HEARD_EVERY: u64 = 5;

/// The nodes and the work that are measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// W7a: leaders tick and send two heartbeats.
    Leaders,
    /// W7b: followers step a heartbeat, reply, and tick.
    Followers,
    /// W7c: followers tick and have nothing to do.
    Idle,
    /// W7d: leaders tick, send two heartbeats, and step two replies.
    AnsweredLeaders,
}

impl Part {
    fn leads(self) -> bool {
        match self {
            Part::Leaders | Part::AnsweredLeaders => true,
            Part::Followers | Part::Idle => false,
        }
    }

    /// Returns the position of the measured process.
    fn place(self) -> usize {
        if self.leads() { 0 } else { 1 }
    }
}

/// Many groups of three nodes, spread over three processes. One process is measured.
pub struct Groups<N: Node> {
    processes: [Vec<N>; 3],
    /// The messages that a node receives in each tick: one heartbeat, or two replies. They are the same in
    /// every tick and every group, because nothing changes.
    incoming: Vec<N::Message>,
    /// The messages that arrive in the current tick.
    inbox: Vec<N::Message>,
    buffer: N::Buffer,
    part: Part,
}

/// Handles every `Ready` and drops the messages. Always inlined, because otherwise the decision would depend
/// on the other core in the program.
#[inline(always)]
fn drain<N: Node>(node: &mut N, buffer: &mut N::Buffer) {
    while node.handle(buffer, |_, _| ()) {}
}

/// Handles every `Ready` and returns the messages.
fn sent<N: Node>(node: &mut N, buffer: &mut N::Buffer) -> Vec<N::Message> {
    let mut messages = Vec::new();
    while node.handle(buffer, |_, message| messages.push(message)) {}
    messages
}

impl<N: Node + 'static> Groups<N> {
    /// Creates `count` groups, of which `part` is measured.
    pub fn boxed(count: usize, part: Part) -> Box<dyn Workload> {
        let mut buffers: [N::Buffer; 3] = Default::default();
        let mut processes: [Vec<N>; 3] = [(); 3].map(|()| Vec::with_capacity(count));
        for _ in 0..count {
            let mut group = Cluster::start(&Setup::of(3));
            group.elect_in(&mut buffers);
            processes.iter_mut().zip(group.nodes).for_each(|(nodes, node)| nodes.push(node));
        }
        let [leading, second, third] = &mut processes;
        let [buffer, second_buffer, third_buffer] = &mut buffers;
        leading[0].tick();
        let heartbeats = sent(&mut leading[0], buffer);
        let mut incoming = Vec::from([heartbeats[0].clone()]);
        if part.leads() {
            incoming.clear();
            let followers = [(&mut second[0], second_buffer), (&mut third[0], third_buffer)];
            for ((node, buffer), heartbeat) in followers.into_iter().zip(heartbeats) {
                node.step(heartbeat);
                incoming.extend(sent(node, buffer));
            }
        }
        let [leading, following, _] = buffers;
        let buffer = if part.leads() { leading } else { following };
        Box::new(Groups::<N> { processes, incoming, inbox: Vec::new(), buffer, part })
    }
}

impl<N: Node> Workload for Groups<N> {
    fn round(&mut self, meter: &mut dyn Meter) -> u64 {
        for tick in 1..=HEARD_EVERY {
            let Groups { processes, incoming, inbox, buffer, part } = self;
            let nodes = &mut processes[part.place()];
            inbox.clear();
            nodes.iter().for_each(|_| inbox.extend_from_slice(incoming));
            let mut arrived = inbox.drain(..);
            let mut hear = |node: &mut N, messages| {
                arrived.by_ref().take(messages).for_each(|message| node.step(message))
            };
            meter.measure(&mut || match part {
                Part::Leaders | Part::Idle => nodes.iter_mut().for_each(|node| {
                    node.tick();
                    drain(node, buffer);
                }),
                Part::Followers => nodes.iter_mut().for_each(|node| {
                    hear(node, 1);
                    drain(node, buffer);
                    node.tick();
                }),
                Part::AnsweredLeaders => nodes.iter_mut().for_each(|node| {
                    node.tick();
                    drain(node, buffer);
                    hear(node, 2);
                    drain(node, buffer);
                }),
            });
            if tick == HEARD_EVERY {
                for node in nodes.iter_mut() {
                    incoming.iter().for_each(|message| node.step(message.clone()));
                    drain(node, buffer);
                }
            }
        }
        HEARD_EVERY * self.processes[0].len() as u64
    }

    fn check(&mut self) {
        let Groups { processes, incoming, buffer, part, .. } = self;
        for node in &mut processes[part.place()] {
            assert_eq!(node.leads(), part.leads(), "an idle group keeps its leader");
            incoming.iter().for_each(|message| node.step(message.clone()));
            let answers = if part.leads() { 0 } else { 1 };
            assert_eq!(sent(node, buffer).len(), answers, "only heartbeats are answered");
        }
    }
}
