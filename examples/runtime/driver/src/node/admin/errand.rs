//! Takes an operation to the leader of its group, which may be this node, and retries through elections.

use std::task::{Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use raft_disk::GroupId;

use super::local::Local;
use super::operation::{Operation, decode_reply};
use crate::node::calls::context::{Context, Pending, Scope};
use crate::request::admin::AdminError;
use crate::request::admin_retries::{AdminRetries, SHORT_PAUSE};

enum State {
    PausedUntil(Duration),
    /// The leader has refused the operation, and would do so again.
    Refused,
    Here(Box<Local>),
    Forwarded(Pending<Result<Bytes, AdminError>>),
}

pub(super) struct Errand {
    group: GroupId,
    operation: Box<Operation>,
    deadline: Duration,
    retries: AdminRetries,
    state: State,
}

impl Errand {
    pub(super) fn new(cx: &Context<'_>, scope: &Scope, operation: Operation, persists: bool) -> Errand {
        let forwards = scope.forwards && !matches!(operation, Operation::DeleteGroup(_));
        // Each step for a member follows from the present members, and a second hold changes nothing.
        let idempotent = matches!(operation, Operation::SetMember(_) | Operation::Upgrade { hold: true });
        Errand {
            group: scope.group,
            deadline: scope.deadline.unwrap_or(cx.timeout()),
            retries: AdminRetries::new(forwards, persists, idempotent),
            operation: Box::new(operation),
            state: State::PausedUntil(Duration::ZERO),
        }
    }

    /// Returns whether it has ended with a refusal, which the error of an earlier attempt may hide.
    pub(super) fn is_refused(&self) -> bool {
        matches!(self.state, State::Refused)
    }

    /// Begins again after its end. A later error still accounts for the earlier attempts.
    pub(super) fn repeat(&mut self, now: Duration, deadline: Duration) {
        self.deadline = deadline;
        self.state = State::PausedUntil(now + SHORT_PAUSE);
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<Bytes, AdminError>> {
        loop {
            let error = match ready!(self.attempt(cx)) {
                Ok(reply) => return Poll::Ready(Ok(reply)),
                Err(error) => error,
            };
            let Some(pause) = self.retries.pause_after(&error, cx.time_until(self.deadline)) else {
                if matches!(error, AdminError::Refused(_) | AdminError::Unreachable(_)) {
                    self.state = State::Refused;
                }
                return Poll::Ready(Err(self.retries.give_up(error)));
            };
            self.state = State::PausedUntil(cx.now + pause);
        }
    }

    fn attempt(&mut self, cx: &mut Context<'_>) -> Poll<Result<Bytes, AdminError>> {
        if matches!(self.state, State::PausedUntil(time) if cx.has_passed(time)) {
            self.state = self.begin(cx)?;
        }
        match &mut self.state {
            State::PausedUntil(_) | State::Refused => Poll::Pending,
            State::Here(local) => local.poll(cx, self.group, self.deadline),
            State::Forwarded(reply) => reply.poll_until(cx, self.deadline).map(|reply| decode_reply(reply?)),
        }
    }

    fn begin(&mut self, cx: &mut Context<'_>) -> Result<State, AdminError> {
        let leader = cx.driver(self.group)?.view().leader;
        if leader == Some(cx.own.id) || !self.retries.forwards {
            let local = Local::begin(cx, self.group, cx.own.id, (*self.operation).clone(), self.deadline)?;
            return Ok(State::Here(Box::new(local)));
        }
        // The leader gives up a little earlier, because only it knows the outcome.
        let request = self.operation.encode(cx.time_until(self.deadline) / 8 * 7);
        let driver = cx.driver(self.group)?;
        Ok(State::Forwarded(Pending::begin(|answer| driver.call(request, answer))))
    }
}
