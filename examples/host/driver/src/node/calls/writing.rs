//! A write in progress. [`WriteRetries`] decides about its attempts.

use std::task::Poll;

use bytes::Bytes;
use raft_core::ProposeError;

use super::context::{Call, Context, Next, Pending, Scope, no_group};
use crate::driver::{Applied, Write, WriteError, WriteRetries};
use crate::machine::Machine;

const NO_LEADER: WriteError = WriteError::NotProposed(ProposeError::NoLeader);
const UNFINISHED: WriteError =
    WriteError::Unknown("the write was not applied on this node in time; it may be committed nevertheless");

type Outcome<T> = Result<Applied<T>, WriteError>;
type Callback<T> = Box<dyn FnOnce(Outcome<T>) + Send>;

pub(crate) struct Writing<T> {
    command: Bytes,
    retries: WriteRetries,
    pending: Option<Pending<Outcome<T>>>,
    /// The outcome of the last attempt.
    last: Option<Outcome<T>>,
    done: Option<Callback<T>>,
}

impl<T> Writing<T> {
    pub(crate) fn new(command: Bytes, retries: WriteRetries, done: Callback<T>) -> Writing<T> {
        Writing { command, retries, pending: None, last: None, done: Some(done) }
    }

    fn on_ended(&mut self, outcome: Option<Outcome<T>>) -> Next {
        self.pending = None;
        let last = self.last.insert(outcome.unwrap_or(Err(UNFINISHED)));
        Next::retry_if(last.as_ref().is_err_and(|error| self.retries.may_retry(error)))
    }

    /// Begins an attempt, unless the state machine is too busy to check the command.
    fn begin<M: Machine<Output = T>>(
        &mut self,
        cx: &mut Context<'_, M>,
        scope: &Scope,
    ) -> Result<(), WriteError> {
        self.retries.forwards = scope.forwards;
        let group = cx.groups.touch(scope.group).ok_or_else(|| WriteError::Refused(no_group(scope.group)))?;
        let command = self.retries.prepare(&group.machine, group.driver.applied(), &self.command)?;
        if group.machine.try_check(&self.command).transpose()?.is_none() {
            self.last = Some(Err(WriteError::Overloaded));
            return Ok(());
        }
        group.driver.view().leader.ok_or(NO_LEADER)?;
        let number = cx.current.number;
        self.pending =
            Some(Pending::begin(|answer| group.write(Write { number, command, answer }, scope.forwards)));
        Ok(())
    }
}

impl<M: Machine> Call<M> for Writing<M::Output> {
    fn advance(&mut self, cx: &mut Context<'_, M>, scope: &Scope) -> Next {
        if self.pending.is_none() {
            if self.last.is_some() && !WriteRetries::has_time(cx.time_until(cx.current.deadline)) {
                return Next::End;
            }
            if let Err(error) = self.begin(cx, scope) {
                return self.on_ended(Some(Err(error)));
            }
        }
        match self.pending.as_mut().map(|pending| pending.poll(&cx.current)) {
            None => Next::AwaitMachine,
            Some(Poll::Pending) => Next::Wait,
            Some(Poll::Ready(outcome)) => self.on_ended(outcome),
        }
    }

    fn refuse(&mut self) {
        self.last = Some(Err(WriteError::Overloaded));
    }
}

impl<T> Drop for Writing<T> {
    fn drop(&mut self) {
        if let Some(pending) = self.pending.take() {
            self.on_ended(pending.abandon());
        }
        if let Some(done) = self.done.take() {
            done(self.last.take().unwrap_or(Err(NO_LEADER)).map_err(|error| self.retries.give_up(error)));
        }
    }
}
