//! A write in progress. [`WriteRetries`] decides about its attempts.

use std::task::Poll;

use bytes::Bytes;
use raft_core::ProposeError;

use super::context::{Class, Context, Next, OpenRequest, Pending, Scope, no_group};
use crate::driver::{Write, WriteError, WriteRetries};
use crate::machine::Machine;
use crate::request::answer::WriteResult;
use crate::request::attempt::{Attempt, Claim};

/// The number of commands that a turn checks itself. A job checks the others, because `check` may be slow.
const CHECKS_PER_TURN: usize = 8;

const NO_LEADER: WriteError = WriteError::NotProposed(ProposeError::NoLeader);
const UNFINISHED: WriteError =
    WriteError::Unknown("the write was not applied on this node in time; it may be committed nevertheless");
type Callback<T> = Box<dyn FnOnce(WriteResult<T>) + Send>;

pub(crate) struct Writing<M: Machine> {
    command: Bytes,
    retries: WriteRetries,
    is_urgent: bool,
    is_checked: bool,
    pending: Option<(Pending<WriteResult<M::Output>>, Claim)>,
    /// The outcome of the last attempt.
    last: Option<WriteResult<M::Output>>,
    done: Option<Callback<M::Output>>,
}

impl<M: Machine> Writing<M> {
    pub(crate) fn new(
        command: Bytes,
        retries: WriteRetries,
        is_urgent: bool,
        done: Callback<M::Output>,
    ) -> Writing<M> {
        Writing {
            command,
            retries,
            is_urgent,
            is_checked: false,
            pending: None,
            last: None,
            done: Some(done),
        }
    }

    fn on_ended(&mut self, outcome: WriteResult<M::Output>) -> Next {
        let last = self.last.insert(outcome);
        Next::retry_if(last.as_ref().is_err_and(|error| self.retries.may_retry(error)))
    }

    fn conclude(&mut self, outcome: Option<WriteResult<M::Output>>, claim: &Claim) -> Next {
        let outcome = outcome.unwrap_or(Err(UNFINISHED)).map_err(|error| self.retries.conclude(claim, error));
        self.on_ended(outcome)
    }

    fn begin(&mut self, cx: &mut Context<'_>, scope: &Scope) -> Result<(), WriteError> {
        self.retries.forwards = scope.forwards;
        let group = cx.groups.touch(scope.group).ok_or_else(|| WriteError::Refused(no_group(scope.group)))?;
        let command =
            self.retries.prepare(group.machine.shared::<M>(), group.driver.applied(), &self.command)?;
        WriteRetries::share_memory(&mut self.command, &command);
        if !self.is_checked && cx.checks < CHECKS_PER_TURN {
            cx.checks += 1;
            self.is_checked =
                WriteRetries::check_early(group.machine.shared::<M>(), &self.command).transpose()?.is_some();
        }
        group.driver.view().leader.ok_or(NO_LEADER)?;
        let claim = Claim::default();
        let pending = Pending::begin(|answer| {
            let attempt = Attempt {
                write: Write { number: cx.current.number, command, answer }.into(),
                unchecked: (!self.is_checked).then(|| self.command.clone()),
                forwards: scope.forwards,
                is_urgent: self.is_urgent,
                deadline: cx.current.deadline,
                claim: claim.clone(),
            };
            cx.groups.write(scope.group, attempt, cx.now);
        });
        self.pending = Some((pending, claim));
        Ok(())
    }
}

impl<M: Machine> OpenRequest for Writing<M> {
    fn advance(&mut self, cx: &mut Context<'_>, scope: &Scope) -> Next {
        if self.pending.is_none() {
            if self.last.is_some() && !WriteRetries::has_time(cx.time_until(cx.current.deadline)) {
                return Next::End;
            }
            if let Err(error) = self.begin(cx, scope) {
                return self.on_ended(Err(error));
            }
        }
        let Some(Poll::Ready(outcome)) = self.pending.as_mut().map(|(pending, _)| pending.poll(&cx.current))
        else {
            return Next::Wait;
        };
        self.pending.take().map_or(Next::End, |(_, claim)| self.conclude(outcome, &claim))
    }

    fn class(&self) -> Class {
        if self.is_urgent { Class::UrgentWrite } else { Class::Write }
    }

    fn bytes(&self) -> usize {
        self.command.len()
    }

    fn refuse(&mut self) {
        self.last = Some(Err(WriteError::Overloaded));
    }
}

impl<M: Machine> Drop for Writing<M> {
    fn drop(&mut self) {
        if let Some((pending, claim)) = self.pending.take() {
            self.conclude(pending.abandon(), &claim);
        }
        if let Some(done) = self.done.take() {
            done(self.last.take().unwrap_or(Err(NO_LEADER)).map_err(|error| self.retries.give_up(error)));
        }
    }
}
