//! Writes: checks them, queues them, and retries those that have had no effect.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use raft_core::ProposeError;
use raft_driver::driver::Write;
use raft_driver::internal::Answer;
use raft_driver::{Applied, MAX_COMMAND, Machine, RequestId, WriteError};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::handle::Host;
use super::input::Input;
use super::request::Request;

/// The number of bytes of a group's writes that may wait for a busy state machine to check them.
const UNCHECKED_BYTES: usize = 256 << 20;
/// The approximate memory of such a write without its command, in bytes.
const OVERHEAD: usize = 512;

/// The number of election timeouts after which [`Host::write_once`] sends a write again.
const REPEAT: u32 = 2;

/// A write, before it is checked.
#[derive(Clone)]
struct Attempt {
    number: u64,
    command: Bytes,
    once: Option<RequestId>,
    forwards: bool,
}

impl Attempt {
    /// Returns whether another attempt is safe, and may succeed.
    fn is_worth_repeating(&self, error: &WriteError) -> bool {
        match error {
            WriteError::NotProposed(
                ProposeError::NoLeader
                | ProposeError::Campaigning
                | ProposeError::OverUncommittedLimit { .. },
            )
            | WriteError::Overloaded => true,
            WriteError::NotProposed(ProposeError::Transferring { .. } | ProposeError::NotInConfiguration)
            | WriteError::Superseded { .. } => self.forwards,
            WriteError::Unknown(_) => self.once.is_some(),
            _ => false,
        }
    }

    fn into_request<M: Machine>(self, answer: Answer<M::Output>) -> Request<M> {
        let command = match self.once {
            Some(id) => id.wrap(&self.command),
            None => self.command,
        };
        Request::Write(Write { number: self.number, command, answer }, self.forwards)
    }
}

/// # Writing
impl<M: Machine> Host<M> {
    /// Replicates a command, and returns the state machine's answer once a majority has stored it and it is
    /// applied here. A command has at most [`MAX_COMMAND`] bytes, and must pass the state machine's `check`.
    ///
    /// Waits if no leader is known, for example right after the start, and while 256 MiB of commands wait for
    /// the leader's state machine. If another node leads, this fails at once with
    /// [`ProposeError::NotLeader`], unless the handle [forwards](crate::HostBuilder::forwarding).
    /// Such a handle also retries a write that has certainly had no effect, until
    /// [`Options::timeout`](crate::Options::timeout).
    ///
    /// # Errors
    /// Returns a [`WriteError`]. Only after [`WriteError::Unknown`] may the command have taken effect, or do
    /// so later.
    pub async fn write(&self, command: impl Into<Bytes>) -> Result<M::Output, WriteError> {
        let attempt = Attempt {
            number: self.next_write(),
            command: command.into(),
            once: None,
            forwards: self.forwards,
        };
        self.insist(attempt).await
    }

    /// Like [`write`](Host::write), but a command with the same `id` takes effect only once, and later calls
    /// return the same output. It works on any node, and retries by itself if the outcome is unknown. A
    /// client whose node has failed can repeat its write on another one.
    ///
    /// The state machine needs an [`OUTPUT_CODEC`](crate::StateMachine::OUTPUT_CODEC). If you add one to a
    /// running service, raise [`COMMAND_VERSION`](crate::StateMachine::COMMAND_VERSION) too, and call this
    /// only once all members know that version.
    ///
    /// A group remembers only the last write of each client, so a client must have one write in progress at a
    /// time. It remembers the 65,536 clients that wrote last, and 32 MiB of their outputs. It refuses the
    /// later writes of a client that it has forgotten, but would take a repetition of serial 1 for a new
    /// client.
    ///
    /// # Errors
    /// Returns a [`WriteError`]. After [`WriteError::Unknown`], repeat the call with the same `id` and
    /// command.
    pub async fn write_once(
        &self,
        id: RequestId,
        command: impl Into<Bytes>,
    ) -> Result<M::Output, WriteError> {
        if M::OUTPUTS.is_none() {
            return Err(WriteError::Refused(
                "`write_once` needs the state machine's `OUTPUT_CODEC`".to_owned(),
            ));
        }
        self.insist(Attempt {
            number: self.next_write(),
            command: command.into(),
            once: Some(id),
            forwards: true,
        })
        .await
    }

    async fn insist(&self, attempt: Attempt) -> Result<M::Output, WriteError> {
        let (start, deadline, options) = (Instant::now(), self.deadline(), &self.node.starter.options);
        let mut patience = options.tick.saturating_mul(options.election_ticks.saturating_mul(REPEAT));
        let mut unknown = None;
        let result = loop {
            // A forwarded write can get lost with its connection.
            let until =
                if attempt.once.is_some() { deadline.min(Instant::now() + patience) } else { deadline };
            let before = self.view();
            let error = match self.propose(until, attempt.clone()).await {
                Ok(applied) => break Ok(applied.output),
                Err(error) => error,
            };
            if let WriteError::Unknown(_) = error {
                (unknown, patience) = (Some(error.clone()), patience.saturating_mul(2).min(options.timeout));
            }
            if !attempt.is_worth_repeating(&error) || !self.may_retry(before, deadline).await {
                // An earlier attempt may still take effect.
                break Err(unknown.filter(|_| !matches!(error, WriteError::Expired(_))).unwrap_or(error));
            }
        };
        self.node.measured.write(start.elapsed(), result.is_ok());
        result
    }

    /// Like [`write`](Host::write), with a deadline and a number from [`next_write`](Host::next_write). Also
    /// returns the position of the command in the log. Makes one attempt, so it fails at once if no leader is
    /// known.
    ///
    /// # Errors
    /// Returns a [`WriteError`], which says whether the command may still take effect.
    pub async fn write_by(
        &self,
        deadline: Instant,
        number: u64,
        command: Bytes,
    ) -> Result<Applied<M::Output>, WriteError> {
        let start = Instant::now();
        let result =
            self.propose(deadline, Attempt { number, command, once: None, forwards: self.forwards }).await;
        self.node.measured.write(start.elapsed(), result.is_ok());
        result
    }

    /// Returns a number for the next write, which identifies it in the log lines.
    pub fn next_write(&self) -> u64 {
        self.node.writes.fetch_add(1, Ordering::Relaxed).wrapping_add(1)
    }

    /// Returns the latest version of commands that all members know. Encode no command that needs a later
    /// one: see [`StateMachine::COMMAND_VERSION`](crate::StateMachine::COMMAND_VERSION).
    pub fn command_version(&self) -> u32 {
        self.group.machine.command_version()
    }

    async fn propose(&self, deadline: Instant, attempt: Attempt) -> Result<Applied<M::Output>, WriteError> {
        if attempt.command.len() > MAX_COMMAND {
            return Err(WriteError::TooLarge { bytes: attempt.command.len(), limit: MAX_COMMAND });
        }
        let (answer, answered) = oneshot::channel();
        // A write doesn't overtake those that wait for their check.
        let is_first = self.group.unchecked.load(Ordering::Acquire) == 0;
        if let Some(checked) = is_first.then(|| self.group.machine.try_check(&attempt.command)).flatten() {
            checked?;
            match timeout_at(deadline, self.node.inputs.reserve()).await {
                Ok(Ok(place)) => place.send(self.request(attempt.into_request(answer))),
                Ok(Err(_)) => return Err(WriteError::NotProposed(ProposeError::NoLeader)),
                Err(_) => return Err(WriteError::Overloaded),
            }
        } else {
            self.check_later(attempt, answer)?;
        }
        match timeout_at(deadline, answered).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(WriteError::Unknown("the server stopped before the write was committed")),
            Err(_) => Err(WriteError::Unknown("the write was not committed in time")),
        }
    }

    /// Lets the pool check and queue a write, because the caller's thread must not wait for the state
    /// machine.
    fn check_later(&self, attempt: Attempt, answer: Answer<M::Output>) -> Result<(), WriteError> {
        match self.view().leader {
            None => return Err(WriteError::NotProposed(ProposeError::NoLeader)),
            Some(leader) if leader != self.node.starter.node && !attempt.forwards => {
                return Err(WriteError::NotProposed(ProposeError::NotLeader { leader }));
            }
            Some(_) if self.group.unchecked.load(Ordering::Acquire) >= UNCHECKED_BYTES => {
                return Err(WriteError::Overloaded);
            }
            Some(_) => {}
        }
        let bytes = attempt.command.len() + OVERHEAD;
        self.group.unchecked.fetch_add(bytes, Ordering::AcqRel);
        let (group, inputs) = (self.group.clone(), self.node.inputs.clone());
        self.group.mailbox.push_run(move || {
            match group.machine.check(&attempt.command) {
                Err(refusal) => drop(answer.send(Err(refusal))),
                Ok(()) if answer.is_closed() => {}
                // If the node has stopped, the caller notices that the answer is dropped.
                Ok(()) => drop(inputs.blocking_send(Input::Request(group.id, attempt.into_request(answer)))),
            }
            group.unchecked.fetch_sub(bytes, Ordering::AcqRel);
        });
        self.node.pool.schedule(&self.group);
        Ok(())
    }
}
