//! A read in progress.

use std::task::Poll;
use std::time::Duration;

use raft_core::{ReadError, ReadMode};

use super::context::{Class, Context, Next, OpenRequest, Pending, Scope};
use crate::disk::GroupId;
use crate::driver::{Read, is_transient};
use crate::machine::Machine;

/// The attempts to confirm that a group on this node has all acknowledged writes and changes.
pub(crate) struct Confirmation {
    mode: ReadMode,
    pending: Option<Pending<Result<(), ReadError>>>,
    last: Result<(), ReadError>,
}

impl Confirmation {
    pub(crate) fn new(mode: ReadMode) -> Confirmation {
        Confirmation { mode, pending: None, last: Err(ReadError::NoLeader) }
    }

    /// Returns the error for a caller whose time is up.
    fn error(&self) -> ReadError {
        self.last.err().unwrap_or(ReadError::TimedOut)
    }

    pub(crate) fn poll_until(
        &mut self,
        cx: &mut Context<'_>,
        id: GroupId,
        deadline: Duration,
    ) -> Poll<Result<(), ReadError>> {
        match self.poll(cx, id) {
            Poll::Pending if cx.has_passed(deadline) => Poll::Ready(Err(self.error())),
            other => other,
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>, id: GroupId) -> Poll<Result<(), ReadError>> {
        let group = cx.groups.touch(id).ok_or(ReadError::NoLeader)?;
        if self.last.is_err() && self.pending.is_none() && group.driver.view().leader.is_some() {
            self.last = Err(ReadError::TimedOut);
            self.pending = Some(Pending::begin(|answer| group.read(Read { mode: self.mode, answer })));
        }
        if let Some(Poll::Ready(result)) = self.pending.as_mut().map(|pending| pending.poll(&cx.current)) {
            self.pending = None;
            self.last = result.unwrap_or(Err(ReadError::NoLeader));
        }
        if self.last.is_err_and(is_transient) { Poll::Pending } else { Poll::Ready(self.last) }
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
        let Poll::Ready(confirmed) = self.confirmation.poll(cx, scope.group) else { return Next::Wait };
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
