//! The public face of an [`Engine`], which ties it to one type of state machine.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use raft_disk::GroupId;
use raft_proto::NodeId;
use raft_status::Status;

use super::engine::Engine;
use super::engine::polling::Action;
use super::engine::polling::network::datagram::Datagram;
use super::engine::status::Backlog;
use super::error::StartError;
use super::job::Done;
use super::request::Request;
use super::settings::NodeSettings;
use super::source::MachineSource;
use crate::applier::Shared;
use crate::driver::View;
use crate::fatal::Fatal;
use crate::health::NodeHealth;
use crate::machine::Machine;

/// An event for [`Node::handle`]. Any thread can create one, and send it to the node's loop.
#[non_exhaustive]
pub enum Input<M: Machine> {
    /// A datagram has arrived.
    Datagram(Datagram),
    /// A client or an operator wants something.
    Request(Request<M>),
    /// A job has ended.
    Done(Done),
    /// The connection on which a peer's [control lane](super::Lane) arrives has closed, so the peer is
    /// probably gone. This is optional. With it, a killed leader is replaced within a few ticks, instead of
    /// after an election timeout.
    Disconnected(NodeId),
    /// The connection that carries the log lane to a peer has broken, so entries may be lost. This is
    /// optional. With it, a lost large entry is sent again within a few ticks.
    Unreachable(NodeId),
}

/// A whole node of a replicated service, without a thread, a socket or a clock. It takes [`Input`]s and the
/// time, and returns [`Action`]s and its next deadline. The [module](super) has the loop.
pub struct Node<M: Machine> {
    pub(crate) engine: Engine,
    machine: PhantomData<fn() -> M>,
}

/// # Starting and stopping
///
/// These methods block while they read or write files.
impl<M: Machine> Node<M> {
    /// Starts a node from its data directory, at the [time](super::uptime) `now`. `machine` is a
    /// [`StateMachine`](crate::StateMachine) in its state before the first command, or a machine
    /// [`on_disk`](super::on_disk).
    ///
    /// This never [creates a cluster](NodeSettings::bootstrap): a node with an empty directory waits for a
    /// leader, and catches up. A node with damaged files starts too, and [repairs itself](super#repair).
    ///
    /// # Errors
    /// Returns a [`StartError`] that says what to do.
    pub fn start<'a>(
        settings: NodeSettings,
        machine: impl Into<MachineSource<'a, M>>,
        now: Duration,
    ) -> Result<Node<M>, StartError> {
        let engine = Engine::start(settings, machine.into().into(), now)?;
        Ok(Node { engine, machine: PhantomData })
    }

    /// Starts the node again, after [`Action::Restart`]. Pass a new `machine`, as
    /// for [`start`](Node::start), and [add](Node::add_group) your further groups again.
    ///
    /// # Errors
    /// Returns a [`StartError`] that says what to do. That includes damage if the node has no peers.
    pub fn restart<'a>(
        self,
        machine: impl Into<MachineSource<'a, M>>,
        now: Duration,
    ) -> Result<Node<M>, StartError> {
        let engine = self.engine.restart(machine.into().into(), now)?;
        Ok(Node { engine, machine: PhantomData })
    }

    /// Starts a further group, which has its own log, leader and members, and shares the node's syncs. Call
    /// this after each start and restart, for each group of this node.
    ///
    /// A new group begins with these `voters`. Pass the same on all of them, which must be members of the
    /// first group. That group ensures that no other is bootstrapped twice. If the group's files are damaged,
    /// the node repairs itself. It starts no group during a repair.
    ///
    /// # Errors
    /// Returns a [`StartError`] if the group runs already, is known to be deleted or can't be restored, or
    /// if the list of groups is full.
    pub fn add_group<'a>(
        &mut self,
        id: GroupId,
        voters: impl IntoIterator<Item = NodeId>,
        machine: impl Into<MachineSource<'a, M>>,
    ) -> Result<(), StartError> {
        self.engine.add_group(id, Vec::from_iter(voters), machine.into().into())
    }

    /// Finishes the pending writes of the log, and ends the requests that wait. The data directory is free
    /// once you have also dropped all jobs and their results. Dropping the node is safe too, like a crash.
    ///
    /// # Errors
    /// Returns the reason if the log can't be written.
    pub fn stop(self) -> Result<(), Fatal> {
        self.engine.stop()
    }
}

/// # The loop
///
/// `now` is the time since any fixed moment, such as [`uptime`](super::uptime). Read it anew for each call.
impl<M: Machine> Node<M> {
    /// Takes an input. Pass all that have arrived before you [`poll`](Node::poll), so that they share their
    /// messages and their sync.
    pub fn handle(&mut self, now: Duration, input: Input<M>) {
        match input {
            Input::Datagram(datagram) => self.engine.handle_datagram(now, datagram),
            Input::Request(request) => self.engine.handle_request(now, request.any),
            Input::Done(done) => self.engine.handle_done(now, done),
            Input::Disconnected(peer) => self.engine.handle_disconnected(now, peer),
            Input::Unreachable(peer) => self.engine.handle_unreachable(now, peer),
        }
    }

    /// Returns the next action. After `None`, wait for an input or until the
    /// [next deadline](Node::next_deadline). The callbacks of finished requests run within this call.
    ///
    /// # Errors
    /// Returns the reason if the node can't continue, and a restart wouldn't help. Report it, and exit.
    pub fn poll(&mut self, now: Duration) -> Result<Option<Action>, Fatal> {
        self.engine.poll(now)
    }

    /// Returns the time at which to call [`poll`](Node::poll) again if no input arrives. It may have passed,
    /// and is at most a tick away.
    pub fn next_deadline(&self) -> Duration {
        self.engine.next_deadline()
    }
}

/// # State
///
/// Each node has the group [`GroupId::FIRST`]. The methods return `None` for a group that doesn't run here,
/// and for all groups during a [repair](super#repair).
impl<M: Machine> Node<M> {
    /// Returns the [health](crate::health) of this node, with all of its groups. Wakes none of them.
    pub fn health(&self) -> NodeHealth {
        self.engine.health()
    }

    /// Returns this node's role in a group, the term and the leader.
    pub fn view(&self, group: GroupId) -> Option<View> {
        self.engine.view(group)
    }

    /// Returns the members of a group, the state of its log, and the reasons for any delay.
    pub fn status(&self, group: GroupId) -> Option<Status> {
        self.engine.status(group)
    }

    /// Returns the queue of a group's writes, for your metrics. Those that wait for a leader count only in
    /// [`Status::waiting_writes`].
    pub fn backlog(&self, group: GroupId) -> Option<Backlog> {
        self.engine.backlog(group)
    }

    /// Returns a handle for reading a group's state machine on any thread. Its state may be old or still
    /// empty: for a current one, use [`Request::read`]. Drop the handle before a
    /// [restart](Node::restart), which replaces the machine.
    pub fn machine(&self, group: GroupId) -> Option<Shared<M>> {
        Some(self.engine.group(group)?.machine.shared().clone())
    }
}

impl<M: Machine> fmt::Debug for Node<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("id", &self.engine.own.id)
            .field("view", &self.view(GroupId::FIRST))
            .finish_non_exhaustive()
    }
}

impl<M: Machine> fmt::Debug for Input<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Input::Datagram(datagram) => datagram.fmt(f),
            Input::Request(request) => request.fmt(f),
            Input::Done(done) => done.fmt(f),
            Input::Disconnected(peer) => f.debug_tuple("Disconnected").field(peer).finish(),
            Input::Unreachable(peer) => f.debug_tuple("Unreachable").field(peer).finish(),
        }
    }
}
