//! A write in progress. [`WriteAttempts`] decides about its attempts.

use std::task::Poll;

use super::context::{Context, Next, OpenRequest, Pending, Scope, no_group};
use crate::answer::WriteResult;
use crate::machine::Machine;
use crate::request::attempt::Claim;
use crate::request::class::Class;
use crate::request::condition::Step;
use crate::request::write_attempts::{Interruption, WriteAttempts};
use crate::write::{Applied, Write, WriteError};

/// The number of commands that a turn checks itself. A job checks the others, because `check` may be slow.
const CHECKS_PER_TURN: usize = 8;

type Callback<T> = Box<dyn FnOnce(WriteResult<T>) + Send>;

pub(crate) struct Writing<M: Machine> {
    attempts: WriteAttempts,
    pending: Option<(Pending<WriteResult<M::Output>>, Claim)>,
    /// Whether a leader was known when the node last looked at this write.
    has_leader: bool,
    applied: Option<Applied<M::Output>>,
    done: Option<Callback<M::Output>>,
}

impl<M: Machine> Writing<M> {
    pub(crate) fn new(attempts: WriteAttempts, done: Callback<M::Output>) -> Writing<M> {
        Writing { attempts, pending: None, has_leader: false, applied: None, done: Some(done) }
    }

    /// Begins an attempt, unless the write must wait or end.
    fn begin(&mut self, cx: &mut Context<'_>, scope: &Scope) -> Result<Step, WriteError> {
        self.attempts.set_forwarding(scope.forwards);
        let left = cx.time_until(cx.current.deadline);
        let group = cx.groups.touch(scope.group).ok_or_else(|| WriteError::Refused(no_group(scope.group)))?;
        let now = group.condition();
        if self.attempts.has_failed()
            && let step @ (Step::Wait | Step::End) = self.attempts.resume(now, left)
        {
            return Ok(step);
        }
        let may_check = !self.attempts.is_checked() && cx.checks < CHECKS_PER_TURN;
        cx.checks += usize::from(may_check);
        let command = self.attempts.begin(group.machine.shared::<M>(), may_check, now)?;
        let claim = Claim::default();
        let pending = Pending::begin(|answer| {
            let write = Write { number: cx.current.number, command, answer };
            let attempt = self.attempts.attempt(write.into(), cx.current.deadline, &claim);
            cx.groups.write(scope.group, attempt, cx.now);
        });
        self.pending = Some((pending, claim));
        Ok(Step::Attempt)
    }

    fn conclude(&mut self, outcome: Option<WriteResult<M::Output>>, claim: &Claim) -> Next {
        match outcome.unwrap_or(Err(Interruption::Deadline.into())) {
            Ok(applied) => {
                self.applied = Some(applied);
                Next::End
            }
            Err(error) => {
                let error = self.attempts.conclude(claim, error, self.has_leader);
                Next::retry_if(self.attempts.on_failed(error))
            }
        }
    }
}

impl<M: Machine> OpenRequest for Writing<M> {
    fn advance(&mut self, cx: &mut Context<'_>, scope: &Scope) -> Next {
        self.has_leader = cx.groups.all.get(&scope.group).is_some_and(|it| it.driver.view().leader.is_some());
        if self.pending.is_none() {
            match self.begin(cx, scope) {
                Ok(Step::Attempt) => {}
                Ok(Step::Wait) => return Next::Wait,
                Ok(Step::End) => return Next::End,
                Err(error) => return Next::retry_if(self.attempts.on_failed(error)),
            }
        }
        let Some(Poll::Ready(outcome)) = self.pending.as_mut().map(|(pending, _)| pending.poll(&cx.current))
        else {
            return Next::Wait;
        };
        self.pending.take().map_or(Next::End, |(_, claim)| self.conclude(outcome, &claim))
    }

    fn class(&self) -> Class {
        self.attempts.class()
    }

    fn bytes(&self) -> usize {
        self.attempts.bytes()
    }

    fn refuse(&mut self) {
        self.attempts.on_no_memory();
    }
}

impl<M: Machine> Drop for Writing<M> {
    fn drop(&mut self) {
        if let Some((pending, claim)) = self.pending.take() {
            self.conclude(pending.abandon(), &claim);
        }
        if let Some(done) = self.done.take() {
            done(self.applied.take().ok_or_else(|| self.attempts.give_up()));
        }
    }
}
