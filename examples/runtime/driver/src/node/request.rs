//! The requests of a user's clients and operators.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{ReadError, ReadMode};
use raft_disk::{AddressBook, GroupId};
use raft_proto::{ConfChangeSingle, ConfChangeV2, Index, NodeId};
use serde::de::DeserializeOwned;

use super::admin::operation::{Operation, from_json};
use super::admin::{Administering, Caller};
use super::calls::context::{OpenRequest, Scope};
use super::calls::identifying::Identifying;
use super::calls::reading::Reading;
use super::calls::snapshotting::Snapshotting;
use super::calls::writing::Writing;
use crate::machine::{Machine, RequestId};
use crate::parts::membership::steps::Member;
use crate::request::admin::{AdminError, Changed};
use crate::request::write_attempts::WriteAttempts;
use crate::request::write_policy::WritePolicy;
use crate::write::{Applied, WriteError};

/// A write, a read or a change of the cluster, for [`Input::Request`](super::Input::Request).
///
/// The node retries a request through elections as long as that is safe, until its
/// [deadline](Request::deadline). It calls `done` exactly once, also if it stops or restarts first. `done` runs
/// on the node's thread, so it must not block: send the result to a channel, or queue a response.
///
/// Requests that are in progress together take effect in any order. A node refuses those beyond its
/// [limits](super#overload).
#[must_use = "pass the request to `Node::handle`"]
pub struct Request<M: Machine> {
    pub(super) any: AnyRequest,
    machine: PhantomData<fn() -> M>,
}

/// A [`Request`] without the type of its state machine.
pub struct AnyRequest {
    pub(super) scope: Scope,
    pub(super) call: Box<dyn OpenRequest>,
}

impl AnyRequest {
    fn new(call: Box<dyn OpenRequest>) -> AnyRequest {
        AnyRequest { scope: Scope { group: GroupId::FIRST, deadline: None, forwards: true }, call }
    }

    /// Returns the request that carries out an operation.
    pub fn admin(operation: Operation, caller: Box<dyn Caller>) -> AnyRequest {
        AnyRequest::new(Box::new(Administering::new(operation, caller)))
    }

    /// See [`Request::snapshot`].
    pub fn snapshot(done: Box<dyn FnOnce(Result<Index, AdminError>) + Send>) -> AnyRequest {
        AnyRequest::new(Box::new(Snapshotting::new(done)))
    }

    /// Sets the options that each [`Request`] has.
    pub fn scoped(self, group: GroupId, deadline: Option<Duration>, forwards: bool) -> AnyRequest {
        AnyRequest { scope: Scope { group, deadline, forwards }, ..self }
    }
}

impl<M: Machine> Request<M> {
    /// Replicates a command through any node. The result is the state machine's output, once a majority has
    /// stored the command and this node has applied it. A command has at most
    /// [`MAX_COMMAND`](crate::MAX_COMMAND) bytes, and must pass the machine's `check`.
    ///
    /// A node that has started empty holds the write until it has the group's data. If the time runs out
    /// first, the error is [`WriteError::CatchingUp`].
    ///
    /// Only after [`WriteError::Unknown`] may a failed write have taken effect, or do so later.
    pub fn write(
        command: impl Into<Bytes>,
        done: impl FnOnce(Result<M::Output, WriteError>) + Send + 'static,
    ) -> Self {
        Request::write_with(command, WritePolicy::new(), |result| done(result.map(|it| it.output)))
    }

    /// Returns the id for a new [`write_once`](Request::write_once) of a client. It costs a read, which a
    /// client saves if it takes [`since`](RequestId::since) from a recent [`Applied`].
    pub fn request_id(
        client: u64,
        serial: u64,
        done: impl FnOnce(Result<RequestId, ReadError>) + Send + 'static,
    ) -> Self {
        Request::new(Identifying::new(client, serial, Box::new(done)))
    }

    /// Like [`write`](Request::write), but a command with the same `id` takes effect only once, and a
    /// repetition gets the same output. So the node also retries if the outcome is unknown, and a client may
    /// repeat the request on another node.
    ///
    /// The machine needs an [`OUTPUT_CODEC`](crate::StateMachine::OUTPUT_CODEC). A group remembers the last
    /// write of 65,536 clients, so a client must have one write in progress at a time. A retry that it
    /// may have forgotten is [`WriteError::Expired`].
    pub fn write_once(
        id: RequestId,
        command: impl Into<Bytes>,
        done: impl FnOnce(Result<M::Output, WriteError>) + Send + 'static,
    ) -> Self {
        Request::write_with(command, WritePolicy::new().id(id), |result| done(result.map(|it| it.output)))
    }

    /// Like [`write`](Request::write), with a choice of retries. The result also has the command's term and
    /// index.
    pub fn write_with(
        command: impl Into<Bytes>,
        policy: WritePolicy,
        done: impl FnOnce(Result<Applied<M::Output>, WriteError>) + Send + 'static,
    ) -> Self {
        let attempts = WriteAttempts::new(command.into(), policy);
        Request::new(Writing::<M>::new(attempts, Box::new(done)))
    }

    /// Reads the state machine on any node. The state includes every write that was acknowledged before.
    /// [`ReadMode::Quorum`] relies on no clock.
    pub fn read(mode: ReadMode, done: impl FnOnce(Result<&M::State, ReadError>) + Send + 'static) -> Self {
        Request::new(Reading::<M>::new(mode, Box::new(done)))
    }

    /// Adds or replaces a member, or changes its role or address, through any node.
    ///
    /// Start a new node with an empty directory first, and give its [address](Member::addr) here. Nothing
    /// changes if it doesn't respond there, unless it [may be down](Member::may_be_down). It is a learner until
    /// it has caught up. After [`AdminError::StillLearner`] or [`AdminError::Unknown`], repeat the request.
    ///
    /// A node joins the first group before any other. If it replaces a node there, it also gets that node's
    /// role in all other groups, so it must [add](super::Node::add_group) them.
    pub fn set_member(
        member: Member,
        done: impl FnOnce(Result<Changed, AdminError>) + Send + 'static,
    ) -> Self {
        Request::admin(Operation::SetMember(member), done)
    }

    /// Removes a member, through any node. You can stop it once this succeeds. After
    /// [`AdminError::Unknown`], repeat the request: [`AdminError::NotAMember`] then means that it is done.
    ///
    /// A node that leaves the first group leaves all others before. Each group that has it needs a leader and
    /// another voter, and any other group needs one member that responds. All groups are checked before the
    /// first one changes. If one fails later, the error is [`AdminError::NotDone`]: repeat the request.
    pub fn remove(id: NodeId, done: impl FnOnce(Result<Changed, AdminError>) + Send + 'static) -> Self {
        Request::change(ConfChangeV2::remove(id).changes, AddressBook::default(), false, done)
    }

    /// Makes a change of one member, or a joint change of several, through any node. `book` has the addresses
    /// of the added nodes, which aren't checked. A joint change returns the joint configuration, which still
    /// needs its outgoing voters.
    ///
    /// With `force`, it is made even if too few of the next voters respond, and a removed node stays in the
    /// other groups.
    pub fn change(
        changes: Vec<ConfChangeSingle>,
        book: AddressBook,
        force: bool,
        done: impl FnOnce(Result<Changed, AdminError>) + Send + 'static,
    ) -> Self {
        Request::admin(Operation::Change { changes, book, force }, done)
    }

    /// Transfers leadership to a voter, or with `None` to the best one, through any node. The node that you
    /// ask is chosen only if no other voter is fit.
    ///
    /// Before you stop a node, ask it [`without_forwarding`](Request::without_forwarding), so that leadership
    /// moves only if that node leads.
    pub fn transfer(to: Option<NodeId>, done: impl FnOnce(Result<(), AdminError>) + Send + 'static) -> Self {
        Request::admin(Operation::Transfer(to), done)
    }

    /// Keeps the version of commands from rising in all groups until
    /// [`confirm_upgrade`](Request::confirm_upgrade), so that upgraded nodes can still be rolled back. This is
    /// a request to the first group.
    pub fn hold_upgrade(done: impl FnOnce(Result<(), AdminError>) + Send + 'static) -> Self {
        Request::admin(Operation::Upgrade { hold: true }, done)
    }

    /// Ends a hold, after which earlier programs refuse to run. It is refused unless all members know the
    /// same version of commands.
    pub fn confirm_upgrade(done: impl FnOnce(Result<(), AdminError>) + Send + 'static) -> Self {
        Request::admin(Operation::Upgrade { hold: false }, done)
    }

    /// Deletes a further group **with all its data**, on all nodes. Its id can never be used again. This is a
    /// request to the first group, on any member. Remove the files of a machine on disk yourself.
    pub fn delete_group(id: GroupId, done: impl FnOnce(Result<(), AdminError>) + Send + 'static) -> Self {
        Request::admin(Operation::DeleteGroup(id), done)
    }

    /// Takes a snapshot of the group on this node now, and discards the log before it. The result is its
    /// index, once the space of the earlier files is free. A leader keeps the entries that its followers
    /// still need.
    ///
    /// It has no timeout by default, and fails with [`AdminError::NotDone`] if the snapshot can't be written.
    pub fn snapshot(done: impl FnOnce(Result<Index, AdminError>) + Send + 'static) -> Self {
        Request { any: AnyRequest::snapshot(Box::new(done)), machine: PhantomData }
    }

    /// Directs the request to a [further group](super::Node::add_group) instead of the first. It fails at
    /// once if that group doesn't run on this node.
    pub fn in_group(mut self, group: GroupId) -> Self {
        self.any.scope.group = group;
        self
    }

    /// Ends the request within a tick after this time on the clock of [`handle`](super::Node::handle).
    ///
    /// By default it ends after [`NodeSettings::timeout`](super::NodeSettings::timeout). A change of the
    /// members then continues as long as it makes progress.
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.any.scope.deadline = Some(deadline);
        self
    }

    /// Lets a write, a change or a transfer succeed only while this node leads. Otherwise it fails with
    /// `NotLeader`.
    pub fn without_forwarding(mut self) -> Self {
        self.any.scope.forwards = false;
        self
    }

    /// Hides the type, for a node that runs an `M` behind an untyped handle.
    #[cfg(feature = "simulation")]
    pub(crate) fn untyped(self) -> Request<crate::machine::Untyped> {
        Request { any: self.any, machine: PhantomData }
    }

    fn new(call: impl OpenRequest + 'static) -> Self {
        Request { any: AnyRequest::new(Box::new(call)), machine: PhantomData }
    }

    fn admin<T: DeserializeOwned>(
        operation: Operation,
        done: impl FnOnce(Result<T, AdminError>) + Send + 'static,
    ) -> Self {
        let done = |result: Result<Bytes, AdminError>| done(result.and_then(|reply| from_json(&reply)));
        Request { any: AnyRequest::admin(operation, Box::new(done)), machine: PhantomData }
    }
}

impl<M: Machine> fmt::Debug for Request<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Request").field("group", &self.any.scope.group).finish_non_exhaustive()
    }
}
