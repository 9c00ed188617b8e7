//! A read in progress. [`ReadAttempts`] decides about its attempts.

use std::task::{Poll, ready};
use std::time::Duration;

use raft_core::{ReadError, ReadMode};
use raft_disk::GroupId;

use super::context::{Context, Next, OpenRequest, Pending, Scope};
use crate::machine::Machine;
use crate::request::class::Class;
use crate::request::condition::Step;
use crate::request::read::Read;
use crate::request::read_attempts::ReadAttempts;

/// The attempts to confirm that a group on this node has all acknowledged writes and changes.
pub(crate) struct Confirmation {
    mode: ReadMode,
    attempts: ReadAttempts,
    pending: Option<Pending<Result<(), ReadError>>>,
    is_confirmed: bool,
}

impl Confirmation {
    pub(crate) fn new(mode: ReadMode) -> Confirmation {
        Confirmation { mode, attempts: ReadAttempts::default(), pending: None, is_confirmed: false }
    }

    /// Returns the error for a caller whose time is up.
    fn error(&self) -> ReadError {
        if self.pending.is_some() || self.is_confirmed {
            ReadError::TimedOut
        } else {
            self.attempts.give_up()
        }
    }

    pub(crate) fn poll_until(
        &mut self,
        cx: &mut Context<'_>,
        id: GroupId,
        deadline: Duration,
    ) -> Poll<Result<(), ReadError>> {
        match self.poll(cx, id, deadline) {
            Poll::Pending if cx.has_passed(deadline) => Poll::Ready(Err(self.error())),
            other => other,
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>, id: GroupId, deadline: Duration) -> Poll<Result<(), ReadError>> {
        let left = cx.time_until(deadline);
        let group = cx.groups.touch(id).ok_or(ReadError::NoLeader)?;
        if self.is_confirmed {
            return Poll::Ready(Ok(()));
        }
        if self.pending.is_none() {
            let now = group.condition();
            if self.attempts.has_waited() || !self.attempts.begin(now) {
                match self.attempts.resume(now, left) {
                    Step::Attempt => {}
                    Step::Wait => return Poll::Pending,
                    Step::End => return Poll::Ready(Err(self.attempts.give_up())),
                }
            }
        }
        let begin = || Pending::begin(|answer| group.read(Read { mode: self.mode, answer }));
        let result = ready!(self.pending.get_or_insert_with(begin).poll(&cx.current));
        let result = result.unwrap_or(Err(ReadError::NoLeader));
        (self.pending, self.is_confirmed) = (None, result.is_ok());
        match result {
            Err(error) if self.attempts.on_failed(error) => Poll::Pending,
            result => Poll::Ready(result),
        }
    }
}

type Callback<S> = Box<dyn FnOnce(Result<&S, ReadError>) + Send>;

pub(crate) struct Reading<M: Machine> {
    confirmation: Confirmation,
    done: Option<Callback<M::State>>,
}

impl<M: Machine> Reading<M> {
    pub(crate) fn new(mode: ReadMode, done: Callback<M::State>) -> Reading<M> {
        Reading { confirmation: Confirmation::new(mode), done: Some(done) }
    }

    fn end(&mut self, result: Result<&M::State, ReadError>) -> Next {
        if let Some(done) = self.done.take() {
            done(result);
        }
        Next::End
    }
}

impl<M: Machine> OpenRequest for Reading<M> {
    fn advance(&mut self, cx: &mut Context<'_>, scope: &Scope) -> Next {
        let deadline = cx.current.deadline;
        let Poll::Ready(confirmed) = self.confirmation.poll(cx, scope.group, deadline) else {
            return Next::Wait;
        };
        let group = confirmed.and(cx.groups.all.get(&scope.group).ok_or(ReadError::NoLeader));
        match group.and_then(|group| group.machine.shared::<M>().try_read(|state| self.end(Ok(state)))) {
            Ok(next) => next.unwrap_or(Next::AwaitMachine),
            Err(error) => self.end(Err(error)),
        }
    }

    fn class(&self) -> Class {
        Class::Read
    }

    fn refuse(&mut self) {
        self.end(Err(ReadError::TooManyPending));
    }
}

impl<M: Machine> Drop for Reading<M> {
    fn drop(&mut self) {
        self.end(Err(self.confirmation.error()));
    }
}
