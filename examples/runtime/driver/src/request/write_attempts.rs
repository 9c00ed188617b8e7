//! Decides whether a write waits, is tried again or ends. The carriers only wait.
//!
//! ```text
//!   begin ──► in flight ──► applied
//!    │ ▲          │
//!    │ │       conclude
//!    │ │          ▼
//!    └─│─────► on_failed ──► give_up
//!      │          ▼             ▲
//!      └─────── resume ─────────┘
//! ```

use std::time::Duration;

use bytes::Bytes;
use raft_core::ProposeError;
use raft_core::sessions::DEFAULT_CLIENTS;
use raft_proto::Term;

use super::attempt::{Attempt, Claim};
use super::class::Class;
use super::condition::{Condition, Step};
use super::write_policy::WritePolicy;
use crate::answer::AnyWrite;
use crate::applier::Shared;
use crate::machine::Machine;
use crate::write::{MAX_COMMAND, WriteError};

/// The time after which an attempt begins to watch for the loss of its leader. Most have ended by then.
const WATCH_AFTER: Duration = Duration::from_millis(200);

const NO_LEADER: WriteError = WriteError::NotProposed(ProposeError::NoLeader);

/// The reason why a carrier stops waiting for an attempt in flight.
#[derive(Clone, Copy, Debug)]
pub enum Interruption {
    /// The deadline has passed.
    Deadline,
    /// The node has known no leader for as long as the [`LeaderWatch`] allows.
    LeaderLost,
    /// The node has dropped the attempt.
    Stopped,
}

impl From<Interruption> for WriteError {
    fn from(interruption: Interruption) -> WriteError {
        WriteError::Unknown(match interruption {
            Interruption::Deadline => {
                "the write was not applied on this node in time; it may be committed nevertheless"
            }
            Interruption::LeaderLost => "the leader was lost before the write was committed",
            Interruption::Stopped => "the server stopped before it had applied the write",
        })
    }
}

/// The condition under which an attempt in flight ends before its deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderWatch {
    /// The time for which the attempt must have been in flight.
    pub after: Duration,
    /// The time for which the node must have known no leader.
    pub timeout: Duration,
}

/// One write, from its first attempt to the caller's result.
#[derive(Debug)]
pub struct WriteAttempts {
    command: Bytes,
    policy: WritePolicy,
    /// Whether a follower forwards the write.
    forwards: bool,
    /// The only term in which the write may be proposed.
    term: Option<Term>,
    leaderless_timeout: Option<Duration>,
    /// Whether the command has passed the machine's `check`, which depends on nothing else.
    is_checked: bool,
    /// Whether the last attempt wasn't allowed to be forwarded, because the node was empty.
    was_withheld: bool,
    /// Whether an attempt has ended in the queue. The write has then waited long enough for its admission.
    has_queued_in_vain: bool,
    /// The reason why the outcome of an earlier attempt is unknown.
    doubt: Option<&'static str>,
    /// The error of the last attempt, or the reason why the next one can't begin.
    last: Option<WriteError>,
}

impl WriteAttempts {
    /// Returns a write that has made no attempt yet.
    #[inline]
    pub fn new(command: Bytes, policy: WritePolicy) -> WriteAttempts {
        WriteAttempts {
            command,
            policy,
            forwards: true,
            term: None,
            leaderless_timeout: None,
            is_checked: false,
            was_withheld: false,
            has_queued_in_vain: false,
            doubt: None,
            last: None,
        }
    }

    /// Ends an attempt in flight once the node has known no leader for this long.
    #[inline]
    pub fn set_leaderless_timeout(&mut self, timeout: Option<Duration>) {
        self.leaderless_timeout = timeout;
    }

    /// Sets whether a follower forwards the write. Default true.
    #[inline]
    pub fn set_forwarding(&mut self, forwards: bool) {
        self.forwards = forwards;
    }

    /// Lets the write be proposed only while this node leads in this term. It is never forwarded then.
    #[inline]
    pub fn bind_to(&mut self, term: Term) {
        (self.term, self.forwards) = (Some(term), false);
    }

    /// Returns the share of the node's memory in which the write counts.
    #[inline]
    pub fn class(&self) -> Class {
        if self.policy.is_urgent { Class::UrgentWrite } else { Class::Write }
    }

    pub(crate) fn is_checked(&self) -> bool {
        self.is_checked
    }

    /// Returns whether an attempt has failed, or couldn't begin.
    pub(crate) fn has_failed(&self) -> bool {
        self.last.is_some()
    }

    /// Returns the size of the command, in bytes.
    pub fn bytes(&self) -> usize {
        self.command.len()
    }

    /// Returns whether an earlier attempt may have taken effect, or still may.
    #[inline]
    pub fn is_in_doubt(&self) -> bool {
        self.doubt.is_some()
    }

    /// Returns the entry for an [`attempt`](WriteAttempts::attempt). If
    /// the caller has no time for the machine's `check`, the applier runs it.
    ///
    /// # Errors
    /// Returns the error for [`on_failed`](WriteAttempts::on_failed) if the node can't make an attempt now.
    pub fn begin<M: Machine>(
        &mut self,
        machine: &Shared<M>,
        may_check: bool,
        now: Condition,
    ) -> Result<Bytes, WriteError> {
        let may_begin = self.may_begin(now);
        let entry = self.entry(machine).map_err(|error| match error {
            // An empty node doesn't know its cluster's identity either.
            NO_LEADER if self.awaits_data(now) => WriteError::CatchingUp,
            error => error,
        })?;
        // An entry with a request id ends with a copy of the command, so the original can be freed.
        if entry.len() > self.command.len() {
            self.command = entry.slice(entry.len() - self.command.len()..);
        }
        // While writes queue, this one may well be refused, which would waste the check.
        if may_check && !self.is_checked && !machine.is_congested() {
            self.is_checked = machine.try_check(&self.command).transpose()?.is_some();
        }
        may_begin.map(|()| entry)
    }

    /// Returns the command, in an envelope if it has an id.
    fn entry<M: Machine>(&self, machine: &Shared<M>) -> Result<Bytes, WriteError> {
        if let Some(failure) = machine.failure() {
            return Err(WriteError::MachineFailed(failure.to_string()));
        }
        if self.command.len() > MAX_COMMAND {
            return Err(WriteError::TooLarge { bytes: self.command.len(), limit: MAX_COMMAND });
        }
        let WritePolicy { id: Some(id), clients, .. } = self.policy else {
            return Ok(self.command.clone());
        };
        let refuse = |why: &str| Err(WriteError::Refused(why.to_owned()));
        if M::OUTPUTS.is_none() {
            return refuse("`write_once` needs the state machine's `OUTPUT_CODEC`");
        }
        // A new cluster enables stamps together with its identity.
        if machine.cluster().is_none() {
            return Err(NO_LEADER);
        } else if !machine.has_stamps() {
            return refuse("`write_once` works only once the upgrade of all members is complete");
        }
        Ok(id.wrap_with_clients(clients.unwrap_or(DEFAULT_CLIENTS), &self.command))
    }

    #[inline]
    fn may_begin(&mut self, now: Condition) -> Result<(), WriteError> {
        self.was_withheld = self.is_withheld(now);
        match now.leader {
            // The core refuses a single attempt with the exact reason.
            None if !self.policy.single_attempt => Err(NO_LEADER),
            _ if self.awaits_data(now) => Err(WriteError::CatchingUp),
            _ => Ok(()),
        }
    }

    /// Returns whether the write may not be forwarded yet. An empty node is about to get a snapshot, which
    /// would cover the write, and so hide its outcome.
    #[inline]
    fn is_withheld(&self, now: Condition) -> bool {
        self.forwards && now.data.is_empty()
    }

    #[inline]
    fn awaits_data(&self, now: Condition) -> bool {
        now.leader.is_some() && !now.leads && self.is_withheld(now)
    }

    /// Returns the attempt for a `write` with the entry from [`begin`](WriteAttempts::begin). Keep the new
    /// `claim` for [`conclude`](WriteAttempts::conclude).
    #[inline]
    pub fn attempt(&self, write: AnyWrite, deadline: Duration, claim: &Claim) -> Attempt {
        Attempt {
            write,
            unchecked: (!self.is_checked).then(|| self.command.clone()),
            // The core may follow another leader by the time that it gets the attempt.
            forwards: self.forwards && !self.was_withheld,
            term: self.term,
            is_urgent: self.policy.is_urgent,
            deadline,
            claim: claim.clone(),
        }
    }

    /// Returns when an attempt in flight ends with [`Interruption::LeaderLost`]. By default it waits for the
    /// next leader, which usually decides the outcome.
    #[inline]
    pub fn leader_watch(&self) -> Option<LeaderWatch> {
        self.leaderless_timeout.map(|timeout| LeaderWatch { after: WATCH_AFTER, timeout })
    }

    /// Returns the error of an attempt that has failed or was interrupted, which is definite if it has never
    /// left the queue.
    pub fn conclude(&mut self, claim: &Claim, mut error: WriteError, has_leader: bool) -> WriteError {
        if matches!(error, WriteError::Unknown(_) | WriteError::Overloaded) && claim.take() {
            self.has_queued_in_vain = true;
            error = WriteError::Overloaded;
        }
        match error {
            WriteError::Overloaded if !has_leader => NO_LEADER,
            WriteError::NotProposed(ProposeError::NotLeader { .. }) if self.was_withheld => {
                WriteError::CatchingUp
            }
            error => error,
        }
    }

    /// Notes an attempt that has failed, or couldn't begin. Returns whether the write goes on to
    /// [`resume`](WriteAttempts::resume).
    pub fn on_failed(&mut self, error: WriteError) -> bool {
        let goes_on = self.may_retry(&error);
        self.last = Some(error);
        goes_on
    }

    /// Returns whether another attempt after this error is safe, and may succeed.
    fn may_retry(&mut self, error: &WriteError) -> bool {
        match error {
            // The wait for the data is no retry, so a single attempt waits too.
            WriteError::CatchingUp => true,
            _ if self.policy.single_attempt => false,
            WriteError::NotProposed(
                ProposeError::NoLeader
                | ProposeError::Campaigning
                | ProposeError::OverUncommittedLimit { .. },
            ) => true,
            WriteError::NotProposed(ProposeError::Transferring { .. } | ProposeError::NotInConfiguration)
            | WriteError::Superseded { .. } => self.forwards || self.term.is_some(),
            WriteError::Overloaded if !(self.policy.fail_fast || self.has_queued_in_vain) => true,
            // Another attempt may reveal the outcome.
            WriteError::Overloaded | WriteError::DiskFull => self.is_in_doubt(),
            WriteError::Unknown(why) => {
                self.doubt = Some(why);
                self.policy.idempotent || self.policy.id.is_some()
            }
            _ => false,
        }
    }

    /// Notes that the node has no memory for this write.
    pub(crate) fn on_no_memory(&mut self) {
        self.last = Some(WriteError::Overloaded);
    }

    /// Returns the next step of a write that waits, and has this time `left`.
    pub fn resume(&mut self, now: Condition, left: Duration) -> Step {
        let (is_leaderless, awaits_data) = (now.leader.is_none(), self.awaits_data(now));
        // The caller learns the reason for the last wait, which can change between two attempts.
        if awaits_data {
            self.last = Some(WriteError::CatchingUp);
        } else if is_leaderless && self.last == Some(WriteError::CatchingUp) {
            self.last = Some(NO_LEADER);
        }
        // While an empty node catches up, it may see members from before its addition.
        let is_removed = now.is_removed && !awaits_data;
        if (self.policy.fail_fast && is_removed) || (self.policy.single_attempt && is_leaderless) {
            return Step::End;
        }
        Step::until_deadline(is_leaderless || awaits_data, left)
    }

    /// Returns the caller's error. A refusal of the last attempt says nothing about an earlier one.
    pub fn give_up(&mut self) -> WriteError {
        match self.last.take().unwrap_or(NO_LEADER) {
            last @ (WriteError::Expired(_) | WriteError::IdReused) => last,
            last => self.doubt.map_or(last, WriteError::Unknown),
        }
    }
}

#[cfg(test)]
mod tests;
