//! The requests of a user's clients and operators, and their retries.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use raft_core::{ProposeError, ReadError, ReadMode};
use raft_proto::{ConfChangeV2, NodeId};

use super::group::{Group, GroupDriver};
use super::settings::NodeSettings;
use crate::disk::GroupId;
use crate::driver::{
    AdminError, Change, Changed, Member, Read, SetMember, Transfer, Write, WriteRetries, is_transient,
};
use crate::machine::{Machine, RequestId};
use crate::oneshot::{self, Receiver, Sender};
use crate::request::write::{Applied, MAX_COMMAND, WriteError};

const NO_LEADER: WriteError = WriteError::NotProposed(ProposeError::NoLeader);
const UNFINISHED: WriteError =
    WriteError::Unknown("the write was not applied on this node in time; it may be committed nevertheless");

/// A write, a read or a change of the cluster, for [`Input::Request`](super::Input::Request).
///
/// The node retries a request through elections as long as that is safe, until
/// [`NodeSettings::timeout`]. It calls `done` exactly once, also if it stops or restarts first. `done` runs on
/// the node's thread, so it must not block: send the result to a channel, or queue a response.
///
/// Requests that are in progress together take effect in any order. A node holds at most 65,536 of them, and
/// refuses more.
#[must_use = "pass the request to `Node::handle`"]
pub struct Request<M: Machine> {
    pub(super) group: GroupId,
    pub(super) call: Box<dyn Call<M>>,
}

impl<M: Machine> Request<M> {
    /// Replicates a command through any node. The result is the state machine's output, once a majority has
    /// stored the command and this node has applied it. A command has at most [`MAX_COMMAND`] bytes, and must
    /// pass the machine's `check`.
    ///
    /// Only after [`WriteError::Unknown`] may a failed write have taken effect, or do so later.
    pub fn write(
        command: impl Into<Bytes>,
        done: impl FnOnce(Result<M::Output, WriteError>) + Send + 'static,
    ) -> Self {
        Request::new(Writing::new(None, command.into(), Box::new(done)))
    }

    /// Like [`write`](Request::write), but a command with the same `id` takes effect only once, and a
    /// repetition gets the same output. So the node also retries if the outcome is unknown, and a client may
    /// repeat the request on another node.
    ///
    /// The machine needs an [`OUTPUT_CODEC`](crate::StateMachine::OUTPUT_CODEC). A group remembers the last
    /// write of 65,536 clients, so a client must have one write in progress at a time.
    pub fn write_once(
        id: RequestId,
        command: impl Into<Bytes>,
        done: impl FnOnce(Result<M::Output, WriteError>) + Send + 'static,
    ) -> Self {
        Request::new(Writing::new(Some(id), command.into(), Box::new(done)))
    }

    /// Reads the state machine on any node. The state includes every write that was acknowledged before.
    /// [`ReadMode::Quorum`] relies on no clock.
    pub fn read(mode: ReadMode, done: impl FnOnce(Result<&M::State, ReadError>) + Send + 'static) -> Self {
        let (pending, last) = (Pending(None), Err(ReadError::NoLeader));
        Request::new(Reading::<M> { mode, pending, last, done: Some(Box::new(done)) })
    }

    /// Adds or replaces a member, or changes its role or address. Works only on the
    /// [leader](super::Node::view).
    ///
    /// Start a new node with an empty directory first, and give its [address](Member::addr) here. It is a
    /// learner until it has caught up: after [`AdminError::StillLearner`], repeat the request. A node joins
    /// the first group before any other.
    pub fn set_member(
        member: Member,
        done: impl FnOnce(Result<Changed, AdminError>) + Send + 'static,
    ) -> Self {
        Request::admin(done, move |driver, ticks, answer| {
            driver.set_member(SetMember { member: member.clone(), ticks, answer });
        })
    }

    /// Removes a member, which you can stop once this succeeds. Works only on the leader. Remove a node from
    /// its further groups before the first: this doesn't check that.
    pub fn remove(id: NodeId, done: impl FnOnce(Result<Changed, AdminError>) + Send + 'static) -> Self {
        Request::admin(done, move |driver, _, answer| {
            let changes = ConfChangeV2::remove(id).changes;
            driver.change(Change { changes, book: Default::default(), force: false, answer });
        })
    }

    /// Transfers leadership to a voter, or with `None` to the best one. Works only on the leader.
    pub fn transfer(to: Option<NodeId>, done: impl FnOnce(Result<(), AdminError>) + Send + 'static) -> Self {
        Request::admin(done, move |driver, _, answer| driver.transfer(Transfer { to, answer }))
    }

    /// Deletes a further group **with all its data**, on all nodes. Its id can never be used again. This is a
    /// request to the first group, on any member. Remove the files of a machine on disk yourself.
    pub fn delete_group(id: GroupId, done: impl FnOnce(Result<(), AdminError>) + Send + 'static) -> Self {
        Request::admin(done, move |driver, _, answer| driver.delete_group(id, answer))
    }

    /// Directs the request to a [further group](super::Node::add_group) instead of the first. It fails at
    /// once if that group doesn't run on this node.
    pub fn in_group(self, group: GroupId) -> Self {
        Request { group, ..self }
    }

    fn new(call: impl Call<M> + 'static) -> Self {
        Request { group: GroupId::FIRST, call: Box::new(call) }
    }

    fn admin<T: Send + 'static>(
        done: impl FnOnce(Result<T, AdminError>) + Send + 'static,
        begin: impl Fn(&mut GroupDriver<M>, u64, Sender<Result<T, AdminError>>) + Send + 'static,
    ) -> Self {
        let last = Some(Err(AdminError::NotLeader));
        Request::new(Administering { begin, pending: Pending(None), last, done: Some(Box::new(done)) })
    }
}

impl<M: Machine> fmt::Debug for Request<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Request").field("group", &self.group).finish_non_exhaustive()
    }
}

/// A request in progress. Dropping it reports its result, or its last error.
pub(super) trait Call<M: Machine>: Send {
    /// Looks at the attempt in flight, or begins the next.
    fn advance(&mut self, group: &mut Group<M>, attempt: &Attempt<'_>) -> Next;

    /// Notes why the request ends without another attempt.
    fn refuse(&mut self, why: Refusal);
}

pub(super) struct Attempt<'a> {
    pub(super) number: u64,
    pub(super) now: Duration,
    pub(super) deadline: Duration,
    pub(super) settings: &'a NodeSettings,
    /// Tells the node that the attempt has ended.
    pub(super) waker: &'a Waker,
}

pub(super) enum Next {
    End,
    /// Wait for the end of the attempt, or for a tick.
    Wait,
    AwaitMachine,
}

impl Next {
    fn retry_if(may_retry: bool) -> Next {
        if may_retry { Next::Wait } else { Next::End }
    }
}

pub(super) enum Refusal {
    Overloaded,
    NoGroup(GroupId),
}

fn no_group(id: GroupId) -> String {
    format!("group {id} doesn't run on this node")
}

/// The attempt in flight, if there is one.
struct Pending<T>(Option<Receiver<T>>);

impl<T> Pending<T> {
    fn begin(&mut self, attempt: &Attempt<'_>) -> Sender<T> {
        let (sender, receiver) = oneshot::channel();
        self.0 = Some(receiver);
        self.poll(attempt);
        sender
    }

    /// Returns the result once the attempt has ended, or `Some(None)` if it has none.
    fn poll(&mut self, attempt: &Attempt<'_>) -> Option<Option<T>> {
        let receiver = self.0.as_mut()?;
        // Within a busy task, polling tokio's receiver may postpone a result that has arrived.
        let result = match receiver.try_recv() {
            Err(oneshot::error::TryRecvError::Empty) => {
                let context = &mut Context::from_waker(attempt.waker);
                let Poll::Ready(result) = Pin::new(receiver).poll(context) else { return None };
                result.ok()
            }
            result => result.ok(),
        };
        self.0 = None;
        Some(result)
    }

    /// Gives up the attempt, with a result like that of `poll`.
    fn abandon(&mut self) -> Option<Option<T>> {
        Some(self.0.take()?.try_recv().ok())
    }
}

type Callback<T, E> = Box<dyn FnOnce(Result<T, E>) + Send>;

struct Writing<T> {
    command: Bytes,
    retries: WriteRetries,
    pending: Pending<Result<Applied<T>, WriteError>>,
    last: Result<T, WriteError>,
    done: Option<Callback<T, WriteError>>,
}

impl<T> Writing<T> {
    fn new(id: Option<RequestId>, command: Bytes, done: Callback<T, WriteError>) -> Writing<T> {
        let mut retries = WriteRetries::default();
        (retries.id, retries.forwards) = (id, true);
        Writing { command, retries, pending: Pending(None), last: Err(NO_LEADER), done: Some(done) }
    }

    fn on_ended(&mut self, result: Option<Result<Applied<T>, WriteError>>) -> Next {
        self.last = result.unwrap_or(Err(UNFINISHED)).map(|applied| applied.output);
        Next::retry_if(self.last.as_ref().is_err_and(|error| self.retries.may_retry(error)))
    }

    fn begin<M: Machine<Output = T>>(
        &mut self,
        group: &mut Group<M>,
        attempt: &Attempt<'_>,
    ) -> Result<Next, WriteError> {
        if self.command.len() > MAX_COMMAND {
            return Err(WriteError::TooLarge { bytes: self.command.len(), limit: MAX_COMMAND });
        }
        let command = self.retries.prepare(&group.machine, group.driver.applied(), &self.command)?;
        if group.machine.try_check(&self.command).transpose()?.is_none() {
            self.last = Err(WriteError::Overloaded);
            return Ok(Next::AwaitMachine);
        }
        group.driver.view().leader.ok_or(NO_LEADER)?;
        group.write(Write { number: attempt.number, command, answer: self.pending.begin(attempt) }, true);
        Ok(Next::Wait)
    }
}

impl<M: Machine> Call<M> for Writing<M::Output> {
    fn advance(&mut self, group: &mut Group<M>, attempt: &Attempt<'_>) -> Next {
        if self.pending.0.is_none() {
            return self.begin(group, attempt).unwrap_or_else(|error| self.on_ended(Some(Err(error))));
        }
        self.pending.poll(attempt).map_or(Next::Wait, |result| self.on_ended(result))
    }

    fn refuse(&mut self, why: Refusal) {
        self.last = Err(match why {
            Refusal::Overloaded => WriteError::Overloaded,
            Refusal::NoGroup(id) => WriteError::Refused(no_group(id)),
        });
    }
}

impl<T> Drop for Writing<T> {
    fn drop(&mut self) {
        if let Some(result) = self.pending.abandon() {
            self.on_ended(result);
        }
        if let Some(done) = self.done.take() {
            done(
                std::mem::replace(&mut self.last, Err(NO_LEADER))
                    .map_err(|error| self.retries.give_up(error)),
            );
        }
    }
}

type ReadCallback<S> = Box<dyn FnOnce(Result<&S, ReadError>) + Send>;

struct Reading<M: Machine> {
    mode: ReadMode,
    pending: Pending<Result<(), ReadError>>,
    /// `Ok` once the read is confirmed.
    last: Result<(), ReadError>,
    done: Option<ReadCallback<M::State>>,
}

impl<M: Machine> Call<M> for Reading<M> {
    fn advance(&mut self, group: &mut Group<M>, attempt: &Attempt<'_>) -> Next {
        if let Some(result) = self.pending.poll(attempt) {
            self.last = result.unwrap_or(Err(ReadError::NoLeader));
        } else if self.last.is_err() && self.pending.0.is_none() && group.driver.view().leader.is_some() {
            self.last = Err(ReadError::TimedOut);
            group.read(Read { mode: self.mode, answer: self.pending.begin(attempt) });
        }
        match self
            .last
            .and_then(|()| group.machine.try_read(|state| self.done.take().map(|done| done(Ok(state)))))
        {
            Ok(Some(_)) => Next::End,
            Ok(None) => Next::AwaitMachine,
            Err(error) => {
                self.last = Err(error);
                Next::retry_if(is_transient(error))
            }
        }
    }

    fn refuse(&mut self, why: Refusal) {
        self.last = Err(match why {
            Refusal::Overloaded => ReadError::TooManyPending,
            Refusal::NoGroup(_) => ReadError::NoLeader,
        });
    }
}

impl<M: Machine> Drop for Reading<M> {
    fn drop(&mut self) {
        if let Some(done) = self.done.take() {
            done(Err(self.last.err().unwrap_or(ReadError::TimedOut)));
        }
    }
}

struct Administering<F, T> {
    /// Begins an attempt that may take this many ticks.
    begin: F,
    pending: Pending<Result<T, AdminError>>,
    /// `None` if the outcome is unknown.
    last: Option<Result<T, AdminError>>,
    done: Option<Callback<T, AdminError>>,
}

impl<M: Machine, T: Send, F> Call<M> for Administering<F, T>
where
    F: Fn(&mut GroupDriver<M>, u64, Sender<Result<T, AdminError>>) + Send,
{
    fn advance(&mut self, group: &mut Group<M>, attempt: &Attempt<'_>) -> Next {
        if let Some(result) = self.pending.poll(attempt) {
            self.last = result;
            return Next::retry_if(matches!(self.last, Some(Err(AdminError::NotDone(_)))));
        }
        if self.pending.0.is_none() && group.driver.view().leader.is_some() {
            // The driver gives up before the deadline, because only it knows the outcome.
            let ticks =
                attempt.deadline.saturating_sub(attempt.now).div_duration_f64(attempt.settings.tick) as u64;
            (self.begin)(group.current(), ticks.saturating_sub(2), self.pending.begin(attempt));
        }
        Next::Wait
    }

    fn refuse(&mut self, why: Refusal) {
        self.last = Some(Err(match why {
            Refusal::Overloaded => AdminError::NotDone(WriteError::Overloaded.to_string()),
            Refusal::NoGroup(id) => AdminError::Refused(no_group(id)),
        }));
    }
}

impl<F, T> Drop for Administering<F, T> {
    fn drop(&mut self) {
        let result = self.pending.abandon().unwrap_or(self.last.take());
        if let Some(done) = self.done.take() {
            done(result.unwrap_or(Err(AdminError::Unknown("it did not finish in time"))));
        }
    }
}
