//! Queues the attempts of a write, and waits for them. [`WriteAttempts`] decides about them, as on a `Node`.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{ProposeError, ReadError};
use raft_driver::driver::View;
use raft_driver::internal::{
    Attempt, Claim, Condition, Interruption, LeaderWatch, Write, WriteAttempts, oneshot,
};
use raft_driver::{Applied, GroupId, Machine, RequestId, WriteError};
use raft_proto::{Index, NodeId, Term};
use tokio::time::{Instant, timeout_at};

use super::call_options::{Consistency, WriteOptions};
use super::waiting::{Reserved, await_attempt};
use crate::deadline::after;
use crate::host::handle::{Common, Host, SyncBoxed};
use crate::host::input::LoopInput;

/// The result of [`Host::write_with`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Written<T> {
    /// The term of the command's entry.
    pub term: Term,
    /// The index of that entry.
    pub index: Index,
    /// The state machine's answer.
    pub output: T,
    /// The leader, as this node knew it when it sent the command.
    pub leader: Option<NodeId>,
    /// Whether an earlier attempt had an unknown outcome, so that the log may have the command again.
    pub is_resent: bool,
}

/// # Writing
impl<M: Machine> Host<M> {
    /// Replicates a command, and returns the state machine's answer once a majority has stored it and it is
    /// applied here. A command has at most [`MAX_COMMAND`](crate::MAX_COMMAND) bytes, and must pass the state
    /// machine's `check`.
    ///
    /// Waits if no leader is known, for example right after the start. A node that has started empty also
    /// waits until it has the group's data. If the time runs out, the error is [`ProposeError::NoLeader`] or
    /// [`WriteError::CatchingUp`].
    ///
    /// Under [overload](crate::node#overload), the write waits before the log, and fails with
    /// [`WriteError::Overloaded`] if it can't finish in time. Any other write that has certainly had no
    /// effect is retried until [`Settings::timeout`](crate::NodeSettings::timeout). If the handle [doesn't
    /// forward](Host::without_forwarding) and another node leads, this fails at once with
    /// [`ProposeError::NotLeader`].
    ///
    /// # Errors
    /// Returns a [`WriteError`]. Only after [`WriteError::Unknown`] may the command have taken effect, or do
    /// so later.
    pub async fn write(&self, command: impl Into<Bytes>) -> Result<M::Output, WriteError> {
        Ok(self.write_with(command, WriteOptions::new()).await?.output)
    }

    /// Returns the id for a new [`write_once`](Host::write_once) of a client. Keep the id for the retries,
    /// also on other nodes: a new one with the same numbers is recognised only while the client is
    /// remembered.
    ///
    /// The first call under each leader waits until this node has caught up. The others return at once.
    ///
    /// # Errors
    /// Returns a [`ReadError`] in the same cases as [`read`](Host::read).
    pub async fn request_id(&self, client: u64, serial: u64) -> Result<RequestId, ReadError> {
        let (View { term, leader, .. }, confirmed) = (self.view(), &self.group.confirmed_term);
        if leader.is_none() || confirmed.load(Ordering::Acquire) != term.get() {
            self.confirm(Consistency::Linearizable).await?;
            confirmed.store(term.get(), Ordering::Release);
        }
        Ok(RequestId { client, serial, since: self.applied_index() })
    }

    /// Like [`write`](Host::write), but a command with the same `id` takes effect only once, and later calls
    /// return the same output. It retries by itself if the outcome is unknown. A client whose node has failed
    /// can repeat its write on another one. A handle [without forwarding](Host::without_forwarding) stops
    /// retrying once another node leads.
    ///
    /// The state machine needs an [`OUTPUT_CODEC`](crate::StateMachine::OUTPUT_CODEC). If you add one to a
    /// running service, raise [`COMMAND_VERSION`](crate::StateMachine::COMMAND_VERSION) too, and call this
    /// only once all members know that version.
    ///
    /// A group remembers only the last write of each client, so a client must have one write in progress at a
    /// time. For one key per request, use the key as the client, with serial 1.
    ///
    /// A retry is recognised while its client is among the
    /// [`remembered_clients`](crate::Settings::remembered_clients). After that it is `Expired`.
    ///
    /// # Errors
    /// Returns a [`WriteError`]. After [`WriteError::Unknown`], repeat the call with the same `id` and
    /// command. After [`WriteError::Expired`], the command has taken effect once or not at all. Another
    /// command with the same `id` gets [`WriteError::IdReused`]. Commands are compared as bytes, so if an
    /// upgrade changes their encoding, try the other encoding then.
    pub async fn write_once(
        &self,
        id: RequestId,
        command: impl Into<Bytes>,
    ) -> Result<M::Output, WriteError> {
        Ok(self.write_with(command, WriteOptions::new().id(id)).await?.output)
    }

    /// Like [`write`](Host::write), with options such as a deadline or an id. Also returns the position of
    /// the command in the log. The other calls for writing are shorthands for this one.
    ///
    /// # Errors
    /// Returns a [`WriteError`], which says whether the command may still take effect.
    pub async fn write_with(
        &self,
        command: impl Into<Bytes>,
        options: WriteOptions,
    ) -> Result<Written<M::Output>, WriteError> {
        let start = Instant::now();
        let deadline = options.deadline.unwrap_or_else(|| after(start, self.node.settings.timeout));
        let number = options.number.unwrap_or_else(|| self.next_write());
        let clients = self.node.settings.remembered_clients;
        let policy = clients.map_or(options.policy, |count| options.policy.remembered_clients(count));
        let mut write = WriteAttempts::new(command.into(), policy);
        write.set_forwarding(self.forwards);
        if let Some(tenure) = self.tenure() {
            write.bind_to(tenure.term);
        }
        write.set_leaderless_timeout(options.leaderless_timeout);
        let result = match Reserved::new(&self.node, self.group.id, write.class(), write.bytes()) {
            Some(_reserved) => self.attempt_until(&mut write, number, deadline).await,
            None => Err(WriteError::Overloaded),
        };
        if let (Some(tenure), Err(WriteError::Deposed)) = (self.tenure(), &result) {
            tenure.has_refused.store(true, Ordering::Release);
        }
        self.node.measured.write(start.elapsed(), result.as_ref().err());
        result
    }

    /// Makes the writes and membership changes of this handle and its clones succeed only while this node
    /// leads, whatever their options. A follower then returns an error that names the leader. Only
    /// [`administer`](Host::administer) and [`call_leader`](Host::call_leader) still reach another node.
    #[must_use]
    pub fn without_forwarding(self) -> Host<M> {
        Host { forwards: false, ..self }
    }

    /// Returns a number for the next write, which identifies it in the log lines.
    pub fn next_write(&self) -> u64 {
        self.node.writes.fetch_add(1, Ordering::Relaxed).wrapping_add(1)
    }

    /// Returns the latest version of commands that all members know. Encode no command that needs a later
    /// one: see [`StateMachine::COMMAND_VERSION`](crate::StateMachine::COMMAND_VERSION).
    pub fn command_version(&self) -> u32 {
        self.group.machine.facts.command_version()
    }

    /// Makes the attempts of a write, until one succeeds or the write gives up.
    async fn attempt_until(
        &self,
        write: &mut WriteAttempts,
        number: u64,
        deadline: Instant,
    ) -> Result<Written<M::Output>, WriteError> {
        loop {
            let before @ (View { leader, .. }, condition) = self.group.state();
            let error = match self.attempt(write, number, condition, deadline).await {
                Ok(Applied { term, index, output }) => {
                    return Ok(Written { term, index, output, leader, is_resent: write.is_in_doubt() });
                }
                Err(error) => error,
            };
            if !write.on_failed(error) {
                return Err(write.give_up());
            }
            let resume = &mut |now, left| write.resume(now, left);
            if !await_attempt(&self.node, &self.group, before, deadline, resume).await {
                return Err(write.give_up());
            }
        }
    }

    async fn attempt(
        &self,
        write: &mut WriteAttempts,
        number: u64,
        now: Condition,
        deadline: Instant,
    ) -> Result<Applied<M::Output>, WriteError> {
        let command = write.begin(self.group.machine.shared::<M>(), true, now)?;
        let ((answer, answered), claim) = (oneshot::channel(), Claim::default());
        // The event loop converts the deadline to the node's clock.
        let attempt = write.attempt(Write { number, command, answer }.into(), Duration::MAX, &claim);
        if let Some(queued) = enqueue(&self.node, self.group.id, attempt, deadline) {
            queued.await?;
        }
        let outcome = self.outcome(answered, deadline, write.leader_watch()).await;
        outcome.map_err(|error| write.conclude(&claim, error, self.view().leader.is_some()))
    }

    async fn outcome(
        &self,
        mut answered: oneshot::Receiver<Result<Applied<M::Output>, WriteError>>,
        deadline: Instant,
        watch: Option<LeaderWatch>,
    ) -> Result<Applied<M::Output>, WriteError> {
        let until = watch.map_or(deadline, |watch| deadline.min(Instant::now() + watch.after));
        let mut outcome = timeout_at(until, &mut answered).await;
        if let Some(watch) = watch.filter(|_| outcome.is_err()) {
            outcome = tokio::select! {
                biased;
                outcome = timeout_at(deadline, answered) => outcome,
                () = self.leaderless_for(watch.timeout) => return Err(Interruption::LeaderLost.into()),
            };
        }
        match outcome {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(Interruption::Stopped.into()),
            Err(_) => Err(Interruption::Deadline.into()),
        }
    }
}

/// Passes a write to the event loop. If its queue is full, returns a future that does so later.
fn enqueue(
    node: &Common,
    group: GroupId,
    attempt: Attempt,
    deadline: Instant,
) -> Option<SyncBoxed<'_, Result<(), WriteError>>> {
    if let Ok(place) = node.inputs.try_reserve() {
        place.send(LoopInput::Write(group, attempt, deadline));
        return None;
    }
    Some(Box::pin(async move {
        let place = timeout_at(deadline, node.inputs.reserve()).await.map_err(|_| WriteError::Overloaded)?;
        let place = place.map_err(|_| WriteError::NotProposed(ProposeError::NoLeader))?;
        place.send(LoopInput::Write(group, attempt, deadline));
        Ok(())
    }))
}
