//! Runs the user's code around the state machine, such as a leader's timer.

use std::any::Any;
use std::cell::RefCell;
use std::fmt::Debug;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use bytes::Bytes;
use raft_disk::{GroupId, Uid};
use raft_proto::{NodeId, Term};

use super::clients::{OnChecked, typed_caller};
use super::cluster::Cluster;
use super::node::Node;
use super::outcome::Check;
use super::place::Place;
use super::replica::Replica;
use crate::machine::Machine;
use crate::node::{Input, WritePolicy};
use crate::write::{Applied, WriteError};

/// The simulated time between two turns of a [service](super::Simulation::service).
pub const TURN_INTERVAL: Duration = Duration::from_millis(10);

/// Takes a turn, given the reference's machine. Returns its writes.
pub(super) type Service<'a> = dyn Fn(Scene<'_>, &dyn Any) -> Vec<ServiceWrite> + 'a;
type ServiceWrite = (NodeId, Bytes, OnChecked);
type Outcome<M> = Result<Applied<<M as Machine>::Output>, WriteError>;

/// The part of a [`Turn`] that doesn't depend on the machine's type.
pub(super) struct Scene<'a> {
    now: Duration,
    calm: Option<Duration>,
    nodes: &'a [Node],
    members: Vec<Place>,
}

/// The first group at one moment, as a [service](super::Simulation::service) sees it.
pub struct Turn<'a, M: Machine> {
    scene: Scene<'a>,
    reference: &'a M,
    writes: Vec<ServiceWrite>,
}

/// Hides the type of the machine that a service uses.
#[expect(clippy::expect_used, reason = "the type of `Simulation` rules it out")]
pub(super) fn untyped<'a, M: Machine>(service: impl FnMut(&mut Turn<'_, M>) + 'a) -> Box<Service<'a>> {
    let service = RefCell::new(service);
    Box::new(move |scene, reference| {
        let reference = reference.downcast_ref().expect("a service has the type of its simulation");
        let mut turn = Turn { scene, reference, writes: Vec::new() };
        service.borrow_mut()(&mut turn);
        turn.writes
    })
}

impl<M: Machine<Output: Debug>> Turn<'_, M> {
    /// Returns the time since the start of the run.
    pub fn now(&self) -> Duration {
        self.scene.now
    }

    /// Returns for how long the cluster has been calm: all faults have ended, and all members have recovered.
    pub fn calm(&self) -> Option<Duration> {
        self.scene.calm
    }

    /// Returns the running nodes, each with the id of its process, which changes at a restart.
    pub fn running(&self) -> Vec<(NodeId, Uid)> {
        let running = self.scene.nodes.iter().filter_map(Node::running);
        running.map(|it| it.node.engine.identity()).map(|own| (own.id, own.process)).collect()
    }

    /// Returns whether there is a leader that has this node among its members.
    pub fn is_member(&self, id: NodeId) -> bool {
        self.scene.members.contains(&Place { id, group: 0 })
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
        let (answer, outcome) = channel();
        if self.replica(id).is_some() {
            self.writes.push((id, command, typed_caller(move |result| drop(answer.send(result)))));
        }
        outcome
    }

    fn replica(&self, id: NodeId) -> Option<&Replica> {
        self.scene.nodes.get(id.get() as usize - 1)?.running()?.node.engine.group(GroupId::FIRST)
    }
}

/// Lets time pass, with the turns of the service if there is one.
pub(super) fn run_for(
    cluster: &mut Cluster<'_>,
    service: Option<&Service<'_>>,
    micros: u64,
    is_calm: bool,
) -> Check {
    let Some(service) = service else { return cluster.run_for(micros) };
    let (start, interval) = (cluster.now(), TURN_INTERVAL.as_micros() as u64);
    for now in (start.next_multiple_of(interval)..start + micros).step_by(interval as usize) {
        cluster.run_for(now - cluster.now())?;
        let scene = Scene {
            now: Duration::from_micros(now),
            calm: is_calm.then(|| Duration::from_micros(now - start)),
            nodes: &cluster.nodes,
            members: cluster.members(),
        };
        for (id, command, caller) in service(scene, cluster.groups[0].reference.model.machine()) {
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
