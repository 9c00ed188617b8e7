//! Writes: checks them, queues them, and retries those that have had no effect.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use raft_core::ProposeError;
use raft_driver::driver::{Write, WriteRetries};
use raft_driver::internal::{Attempt, Claim, OVERHEAD};
use raft_driver::{Applied, GroupId, Machine, RequestId, WriteError};
use raft_proto::{Index, NodeId, Term};
use tokio::sync::{SemaphorePermit, oneshot};
use tokio::time::{Instant, timeout_at};

use super::call_options::WriteOptions;
use crate::deadline::after;
use crate::host::handle::{Common, Forwarding, Host, SyncBoxed};
use crate::host::input::LoopInput;

/// The time after which a write begins to watch for the loss of its leader. Most have ended by then.
const WATCH_AFTER: Duration = Duration::from_millis(200);

const NO_LEADER: WriteError = WriteError::NotProposed(ProposeError::NoLeader);
const TIMED_OUT: &str = "the write was not applied on this node in time; it may be committed nevertheless";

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
    /// Waits if no leader is known, for example right after the start. Under [overload](crate::node#overload),
    /// it waits before the log, and fails with [`WriteError::Overloaded`] if it can't finish in time. Any
    /// other write that has certainly had no effect is retried until
    /// [`Settings::timeout`](crate::Settings::timeout). If the handle [doesn't
    /// forward](Host::without_forwarding) and another node leads, this fails at once with
    /// [`ProposeError::NotLeader`].
    ///
    /// # Errors
    /// Returns a [`WriteError`]. Only after [`WriteError::Unknown`] may the command have taken effect, or do
    /// so later.
    pub async fn write(&self, command: impl Into<Bytes>) -> Result<M::Output, WriteError> {
        Ok(self.write_with(command, WriteOptions::new()).await?.output)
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
    /// **One call never takes effect twice.** A later call is recognised while its client is among the
    /// [`remembered_clients`](crate::Settings::remembered_clients). After that it is `Expired`, except
    /// that serial 1 looks like a new client unless you pass [`WriteOptions::since`].
    ///
    /// # Errors
    /// Returns a [`WriteError`]. After [`WriteError::Unknown`], repeat the call with the same `id` and
    /// command. After [`WriteError::Expired`], the command has taken effect once or not at all. Another
    /// command with the same `id` gets [`WriteError::IdReused`]. Commands are compared as bytes, so if an
    /// upgrade changes their encoding, try the other encoding then, as `examples/sqlite` does.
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
        let (mut command, start, timing) = (command.into(), Instant::now(), &self.node.settings);
        let deadline = options.deadline.unwrap_or_else(|| after(start, timing.timeout));
        let number = options.number.unwrap_or_else(|| self.next_write());
        let mut retries = self.retries(&options);
        let result = loop {
            let before = self.view();
            let is_leaderless = before.leader.is_none() && !options.single_attempt;
            let tried =
                self.attempt(&mut command, number, &mut retries, is_leaderless, deadline, &options).await;
            let error = match tried {
                Ok(Applied { term, index, output }) => {
                    break Ok(Written {
                        term,
                        index,
                        output,
                        leader: before.leader,
                        is_resent: retries.is_in_doubt(),
                    });
                }
                Err(error) => error,
            };
            if !retries.may_retry(&error) {
                break Err(retries.give_up(error));
            }
            let Some(_reserved) = self.reserve_retry(&command) else {
                break Err(retries.give_up(WriteError::Overloaded));
            };
            if !self.may_resend(before, deadline, options.fail_fast).await {
                break Err(retries.give_up(error));
            }
        };
        self.node.measured.write(start.elapsed(), result.as_ref().err());
        result
    }

    /// Makes the writes and membership changes of this handle and its clones succeed only while this node
    /// leads, whatever their options. A follower then returns an error that names the leader. Only
    /// [`administer`](Host::administer) and [`call_leader`](Host::call_leader) still reach another node.
    #[must_use]
    pub fn without_forwarding(self) -> Host<M> {
        Host { forwarding: Forwarding::Off, ..self }
    }

    /// Reserves the memory of a command that waits for another attempt, unless too many do on this node.
    fn reserve_retry(&self, command: &[u8]) -> Option<SemaphorePermit<'_>> {
        self.node.retrying.try_acquire_many((command.len() / OVERHEAD + 1).try_into().ok()?).ok()
    }

    fn retries(&self, options: &WriteOptions) -> WriteRetries {
        let mut retries = WriteRetries::default();
        retries.forwards = match self.forwarding {
            Forwarding::All => true,
            Forwarding::WritesWithId => options.id.is_some(),
            Forwarding::Off => false,
        };
        retries.clients = self.node.settings.remembered_clients;
        retries.id = options.id;
        retries.since = options.since;
        retries.idempotent = options.idempotent;
        retries.fail_fast = options.fail_fast;
        retries.single_attempt = options.single_attempt;
        retries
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

    async fn attempt(
        &self,
        command: &mut Bytes,
        number: u64,
        retries: &mut WriteRetries,
        is_leaderless: bool,
        deadline: Instant,
        options: &WriteOptions,
    ) -> Result<Applied<M::Output>, WriteError> {
        let (machine, applied) =
            (self.group.machine.shared::<M>(), options.id.map_or(Index::ZERO, |_| self.applied_index()));
        let entry = retries.prepare(machine, applied, command)?;
        WriteRetries::share_memory(command, &entry);
        let is_checked = WriteRetries::check_early(machine, command).transpose()?.is_some();
        if is_leaderless {
            return Err(NO_LEADER);
        }
        let ((answer, answered), claim) = (oneshot::channel(), Claim::default());
        let attempt = Attempt {
            write: Write { number, command: entry, answer }.into(),
            unchecked: (!is_checked).then(|| command.clone()),
            forwards: retries.forwards,
            is_urgent: options.urgent,
            // The event loop converts the deadline to the node's clock.
            deadline: Duration::MAX,
            claim: claim.clone(),
        };
        if let Some(queued) = enqueue(&self.node, self.group.id, attempt, deadline) {
            queued.await?;
        }
        self.outcome(answered, deadline, options.leaderless_timeout).await.map_err(|error| {
            match retries.conclude(&claim, error) {
                WriteError::Overloaded if self.view().leader.is_none() => NO_LEADER,
                error => error,
            }
        })
    }

    async fn outcome(
        &self,
        mut answered: oneshot::Receiver<Result<Applied<M::Output>, WriteError>>,
        deadline: Instant,
        leaderless_timeout: Option<Duration>,
    ) -> Result<Applied<M::Output>, WriteError> {
        let until = leaderless_timeout.map_or(deadline, |_| deadline.min(Instant::now() + WATCH_AFTER));
        let mut outcome = timeout_at(until, &mut answered).await;
        if let Some(timeout) = leaderless_timeout.filter(|_| outcome.is_err()) {
            outcome = tokio::select! {
                biased;
                outcome = timeout_at(deadline, answered) => outcome,
                () = self.leaderless_for(timeout) => {
                    return Err(WriteError::Unknown("the leader was lost before the write was committed"));
                }
            };
        }
        match outcome {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(WriteError::Unknown("the server stopped before it had applied the write")),
            Err(_) => Err(WriteError::Unknown(TIMED_OUT)),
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
        place.map_err(|_| NO_LEADER)?.send(LoopInput::Write(group, attempt, deadline));
        Ok(())
    }))
}
