//! Reads of the state machine. [`ReadAttempts`] decides about their attempts, as on a `Node`.

use std::pin::pin;
use std::time::Duration;

use raft_core::{ReadError, ReadMode};
use raft_driver::Machine;
use raft_driver::internal::{Class, HostEvent, Read, ReadAttempts, Untyped, oneshot};
use raft_proto::Index;
use tokio::time::{Instant, timeout_at};

use super::call_options::{Consistency, ReadOptions};
use super::waiting::{Reserved, await_attempt};
use crate::host::handle::{Boxed, Host};
use crate::host::input::LoopInput;

/// The time after which a read stops relying on a shared round trip alone. The caller that makes it may have
/// stopped polling.
const SHARED_TIMEOUT: Duration = Duration::from_millis(500);

/// # Reading
impl<M: Machine> Host<M> {
    /// Reads the state machine. Works on every node, and retries through elections and transfers until
    /// [`Settings::timeout`](crate::NodeSettings::timeout). Concurrent reads share their round trips.
    ///
    /// The call waits for a busy state machine without blocking. Then `read` runs on the caller's thread. The
    /// group applies no commands on this node meanwhile, but heartbeats and replication continue. Don't call
    /// the `Host` from it.
    ///
    /// # Errors
    /// Returns a [`ReadError`] if the read can't be confirmed in time, or after an error or a panic in
    /// `apply`.
    pub async fn read<T>(
        &self,
        consistency: Consistency,
        read: impl FnOnce(&M::State) -> T,
    ) -> Result<T, ReadError> {
        self.read_with(ReadOptions::new(consistency), read).await
    }

    /// Like [`read`](Host::read), with options such as a deadline.
    ///
    /// # Errors
    /// Returns a [`ReadError`] in the same cases.
    pub async fn read_with<T>(
        &self,
        options: ReadOptions,
        read: impl FnOnce(&M::State) -> T,
    ) -> Result<T, ReadError> {
        self.confirm_with(options).await?;
        let mut read = Some(read);
        let mut attempt = || {
            let result =
                self.group.machine.shared::<M>().try_read(|state| read.take().map(|read| read(state)));
            let result = result.map(Option::flatten).transpose();
            if M::IS_ON_DISK && result.is_some() {
                self.group.readers.wake_next();
            }
            result
        };
        if let Some(result) = attempt() {
            return result;
        }
        let waited = Box::pin(self.group.readers.wait(attempt));
        match options.deadline {
            Some(deadline) => timeout_at(deadline, waited).await.unwrap_or(Err(ReadError::TimedOut)),
            None => waited.await,
        }
    }

    /// Waits as [`read`](Host::read) does, but takes no lock. Afterwards you can query a
    /// [database](crate::DurableMachine) through a connection of your own.
    ///
    /// # Errors
    /// Returns a [`ReadError`] if the read can't be confirmed in time.
    pub async fn confirm(&self, consistency: Consistency) -> Result<(), ReadError> {
        self.confirm_with(ReadOptions::new(consistency)).await
    }

    /// Like [`confirm`](Host::confirm), with options such as a deadline.
    ///
    /// # Errors
    /// Returns a [`ReadError`] in the same cases as [`read`](Host::read).
    pub async fn confirm_with(&self, options: ReadOptions) -> Result<(), ReadError> {
        self.confirm_as(Class::Read, options).await
    }

    /// Confirms a read for an operator, who must get through although the clients' reads are at their limit.
    pub(crate) async fn confirm_for_operator(&self, options: ReadOptions) -> Result<(), ReadError> {
        self.confirm_as(Class::Administration, options).await
    }

    async fn confirm_as(&self, class: Class, options: ReadOptions) -> Result<(), ReadError> {
        let mode = match options.consistency {
            Consistency::Linearizable => ReadMode::Quorum,
            Consistency::Lease => ReadMode::Lease,
            Consistency::Stale if options.allow_incomplete || self.group.confirm_stale().is_ok() => {
                return self.group.machine.facts.check_intact();
            }
            Consistency::Stale => return confirm_data(self.untyped(), options).await,
        };
        let _reserved =
            Reserved::new(&self.node, self.group.id, class, 0).ok_or(ReadError::TooManyPending)?;
        let deadline = options.deadline.unwrap_or_else(|| self.deadline());
        let mut read =
            ReadAttempts::default().fail_fast(options.fail_fast).single_attempt(options.single_attempt);
        let confirmed = loop {
            let before @ (_, condition) = self.group.state();
            if read.begin(condition) {
                let confirmed = match mode {
                    ReadMode::Quorum if !options.single_attempt => self.confirm_shared(deadline).await,
                    _ => self.confirm_once(mode, deadline).await,
                };
                if !confirmed.is_err_and(|error| read.on_failed(error)) {
                    break confirmed;
                }
            }
            let resume = &mut |now, left| read.resume(now, left);
            if !await_attempt(&self.node, &self.group, before, deadline, resume).await {
                break Err(read.give_up());
            }
        };
        self.group.machine.facts.check_intact().and(confirmed)
    }

    async fn confirm_shared(&self, deadline: Instant) -> Result<(), ReadError> {
        let mut shared = pin!(self.group.rounds.join(|| request_round(self.untyped())));
        if let Ok(confirmed) = timeout_at(deadline.min(Instant::now() + SHARED_TIMEOUT), &mut shared).await {
            return confirmed;
        }
        self.group.rounds.close();
        tokio::select! {
            confirmed = shared => confirmed,
            confirmed = self.confirm_once(ReadMode::Quorum, deadline) => confirmed,
        }
    }

    /// Returns the index up to which this node has applied the log.
    pub fn applied_index(&self) -> Index {
        self.group.progress.borrow().applied
    }

    /// Reads the state machine from code that can't await. The state may be old or still empty, and the call
    /// blocks while a batch is applied. In async code, use [`read`](Host::read) with [`Consistency::Stale`].
    ///
    /// # Panics
    /// Panics if `apply` has panicked, because the state may include a part of a command.
    pub fn read_stale<T>(&self, read: impl FnOnce(&M::State) -> T) -> T {
        self.group.machine.shared::<M>().with_state(read)
    }

    /// Makes one attempt to confirm a read, with a round trip of its own.
    pub(crate) async fn confirm_once(&self, mode: ReadMode, deadline: Instant) -> Result<(), ReadError> {
        confirm_once(self.untyped(), mode, deadline).await
    }
}

fn confirm_data(host: Host<Untyped>, options: ReadOptions) -> Boxed<'static, Result<(), ReadError>> {
    Box::pin(async move {
        let _ =
            timeout_at(options.deadline.unwrap_or_else(|| host.deadline()), host.group.await_data()).await;
        host.group.machine.facts.check_intact().and(host.group.confirm_stale())
    })
}

fn confirm_once(
    host: Host<Untyped>,
    mode: ReadMode,
    deadline: Instant,
) -> Boxed<'static, Result<(), ReadError>> {
    Box::pin(async move {
        let confirmed = timeout_at(deadline, send_read(&host, mode)).await;
        host.group.machine.facts.check_intact().and(confirmed.unwrap_or(Err(ReadError::TimedOut)))
    })
}

fn request_round(host: Host<Untyped>) -> Boxed<'static, Result<(), ReadError>> {
    Box::pin(async move { send_read(&host, ReadMode::Quorum).await })
}

async fn send_read(host: &Host<Untyped>, mode: ReadMode) -> Result<(), ReadError> {
    let (answer, answered) = oneshot::channel();
    let read = HostEvent::Read { group: host.group.id, read: Read { mode, answer } };
    // If the node has stopped, this drops the answer.
    drop(host.node.inputs.send(LoopInput::Event(read)).await);
    answered.await.unwrap_or(Err(ReadError::NoLeader))
}
