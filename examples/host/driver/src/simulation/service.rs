//! Runs the user's code around the state machine, such as a leader's timer.

use std::fmt::Debug;
use std::time::Duration;

use bytes::Bytes;
use raft_proto::{NodeId, Term};

use super::cluster::Cluster;
use super::node::Node;
use super::outcome::Check;
use super::place::Place;
use super::replica::Replica;
use super::subject::Comparable;
use crate::disk::{GroupId, Uid};
use crate::machine::Machine;
use crate::node::{Input, WritePolicy};
use crate::oneshot::{self, Receiver, Sender};
use crate::request::write::{Applied, WriteError};

/// The simulated time between two turns of a [service](super::Simulation::service).
pub const TURN_INTERVAL: Duration = Duration::from_millis(10);

pub(super) type Service<'a, M> = dyn Fn(&mut Turn<'_, M>) + 'a;
type Outcome<M> = Result<Applied<<M as Machine>::Output>, WriteError>;

/// The first group at one moment, as a [service](super::Simulation::service) sees it.
pub struct Turn<'a, M: Machine> {
    now: Duration,
    calm: Option<Duration>,
    nodes: &'a [Node<M>],
    members: Vec<Place>,
    reference: &'a M,
    writes: Vec<(NodeId, Bytes, Sender<Outcome<M>>)>,
}

impl<M: Machine<Output: Debug>> Turn<'_, M> {
    /// Returns the time since the start of the run.
    pub fn now(&self) -> Duration {
        self.now
    }

    /// Returns for how long the cluster has been calm: all faults have ended, and all members have recovered.
    pub fn calm(&self) -> Option<Duration> {
        self.calm
    }

    /// Returns the running nodes, each with the id of its process, which changes at a restart.
    pub fn running(&self) -> Vec<(NodeId, Uid)> {
        let running = self.nodes.iter().filter_map(Node::running);
        running.map(|it| it.node.engine.identity()).map(|own| (own.id, own.process)).collect()
    }

    /// Returns whether there is a leader that has this node among its members.
    pub fn is_member(&self, id: NodeId) -> bool {
        self.members.contains(&Place { id, group: 0 })
    }

    /// Returns the term in which a node considers itself the leader.
    pub fn leads(&self, id: NodeId) -> Option<Term> {
        self.replica(id).filter(|it| it.leads()).map(|it| it.driver.view().term)
    }

    /// Reads a node's state, which may be stale. Returns `None` if the node is down.
    pub fn read<T>(&self, id: NodeId, read: impl FnOnce(&M::State) -> T) -> Option<T> {
        Some(M::lend_state(&self.replica(id)?.machine.shared::<M>().read(), read))
    }

    /// Reads the state after all committed commands.
    pub fn read_committed<T>(&self, read: impl FnOnce(&M::State) -> T) -> T {
        M::lend_state(self.reference, read)
    }

    /// Makes one attempt at a write on a node, after this turn. The channel closes without an outcome if the
    /// node is down, crashes or abandons its calls.
    pub fn write(&mut self, id: NodeId, command: Bytes) -> Receiver<Outcome<M>> {
        let (caller, outcome) = oneshot::channel();
        if self.replica(id).is_some() {
            self.writes.push((id, command, caller));
        }
        outcome
    }

    fn replica(&self, id: NodeId) -> Option<&Replica> {
        self.nodes.get(id.get() as usize - 1)?.running()?.node.engine.group(GroupId::FIRST)
    }
}

/// Lets time pass, with the turns of the service if there is one.
pub(super) fn run_for<M: Machine<Output: Debug>, V: Comparable>(
    cluster: &mut Cluster<'_, M, V>,
    service: Option<&Service<'_, M>>,
    micros: u64,
    is_calm: bool,
) -> Check {
    let Some(service) = service else { return cluster.run_for(micros) };
    let (start, interval) = (cluster.now(), TURN_INTERVAL.as_micros() as u64);
    for now in (start.next_multiple_of(interval)..start + micros).step_by(interval as usize) {
        cluster.run_for(now - cluster.now())?;
        let mut turn = Turn {
            now: Duration::from_micros(now),
            calm: is_calm.then(|| Duration::from_micros(now - start)),
            nodes: &cluster.nodes,
            members: cluster.members(),
            reference: &cluster.groups[0].reference.machine,
            writes: Vec::new(),
        };
        service(&mut turn);
        for (id, command, caller) in turn.writes {
            let at = Place { id, group: 0 };
            if cluster.replica(at).is_some() {
                let request = cluster.write_request(at, &command, WritePolicy::new().single_attempt(true));
                cluster.groups[0].clients.report_last_to(caller);
                cluster.input(id, Input::Request(request.deadline(Duration::MAX)))?;
            }
        }
    }
    cluster.run_for(start + micros - cluster.now())
}
