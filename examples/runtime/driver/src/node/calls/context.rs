//! The interface between a request in progress and its node.

use std::pin::Pin;
use std::task::{Poll, Waker};
use std::time::Duration;

use futures_channel::oneshot::{self, Receiver, Sender};
use raft_disk::GroupId;

use crate::driver::Driver;
use crate::handshake::{Identity, Known};
use crate::node::admin::runtime::Runtime;
use crate::node::files::budget::Budget;
use crate::node::files::storage::Storage;
use crate::node::settings::NodeSettings;
use crate::node::state::groups::Groups;
use crate::request::admin::AdminError;
use crate::request::class::Class;

/// A request in progress. Dropping it reports its result, or its last error.
pub(crate) trait OpenRequest: Send {
    /// Looks at the attempt in flight, or begins the next.
    fn advance(&mut self, cx: &mut Context<'_>, scope: &Scope) -> Next;

    /// Notes that the request ends at once, because the node has too many.
    fn refuse(&mut self);

    fn class(&self) -> Class;

    /// Returns the size of its command, in bytes.
    fn bytes(&self) -> usize {
        0
    }
}

/// The options that every kind of request has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scope {
    pub(crate) group: GroupId,
    pub(crate) deadline: Option<Duration>,
    pub(crate) forwards: bool,
}

pub(crate) enum Next {
    End,
    /// Wait for the end of the attempt, for an alarm or for a tick.
    Wait,
    AwaitMachine,
}

impl Next {
    pub(super) fn retry_if(may_retry: bool) -> Next {
        if may_retry { Next::Wait } else { Next::End }
    }
}

pub(crate) struct Context<'a> {
    pub(in crate::node) groups: &'a mut Groups,
    pub(in crate::node) budget: &'a mut Budget,
    pub(in crate::node) storage: Option<&'a Storage>,
    pub(crate) runtime: &'a mut dyn Runtime,
    pub(crate) own: &'a Identity,
    pub(crate) known: &'a Known,
    pub(crate) settings: &'a NodeSettings,
    pub(crate) now: Duration,
    pub(crate) current: Current,
    /// The number of commands that this turn has checked.
    pub(crate) checks: usize,
}

/// The request that is being served.
pub(crate) struct Current {
    pub(super) number: u64,
    /// Its own deadline, or else that of the settings.
    pub(super) deadline: Duration,
    /// Tells the node that an attempt has ended.
    pub(super) waker: Waker,
    pub(super) alarm: Option<Duration>,
}

impl Default for Current {
    fn default() -> Current {
        Current { number: 0, deadline: Duration::MAX, waker: Waker::noop().clone(), alarm: None }
    }
}

impl Context<'_> {
    /// Returns whether this time has come. Otherwise the node looks at the request again then.
    pub(crate) fn has_passed(&mut self, time: Duration) -> bool {
        if self.now < time {
            self.current.alarm = Some(self.current.alarm.unwrap_or(time).min(time));
        }
        self.now >= time
    }

    /// Returns the end of a timeout that begins now.
    pub(crate) fn timeout(&self) -> Duration {
        self.now.saturating_add(self.settings.timeout)
    }

    pub(crate) fn time_until(&self, deadline: Duration) -> Duration {
        deadline.saturating_sub(self.now)
    }

    /// Returns the driver of a group, and lets the next turn look at it.
    pub(crate) fn driver(&mut self, id: GroupId) -> Result<&mut Driver, AdminError> {
        Ok(self.groups.touch(id).ok_or_else(|| AdminError::Refused(no_group(id)))?.current())
    }
}

pub(super) fn no_group(id: GroupId) -> String {
    format!("group {id} doesn't run on this node")
}

/// An attempt in flight. Poll it at once, so that its end wakes the request.
pub(crate) struct Pending<T>(Receiver<T>);

impl<T> Pending<T> {
    pub(crate) fn begin(start: impl FnOnce(Sender<T>)) -> Pending<T> {
        let (sender, receiver) = oneshot::channel();
        start(sender);
        Pending(receiver)
    }

    /// Returns the result once the attempt has ended, or `None` if it has none.
    pub(crate) fn poll(&mut self, request: &Current) -> Poll<Option<T>> {
        Pin::new(&mut self.0).poll(&mut std::task::Context::from_waker(&request.waker)).map(Result::ok)
    }

    /// Gives up the attempt. Returns its result if it has one.
    pub(super) fn abandon(mut self) -> Option<T> {
        self.0.try_recv().ok()?
    }
}

impl<T> Pending<Result<T, AdminError>> {
    /// Like `poll`, but the outcome is unknown at the deadline.
    pub(crate) fn poll_until(
        &mut self,
        cx: &mut Context<'_>,
        deadline: Duration,
    ) -> Poll<Result<T, AdminError>> {
        match self.poll(&cx.current) {
            Poll::Ready(Some(result)) => Poll::Ready(result),
            Poll::Pending if !cx.has_passed(deadline) => Poll::Pending,
            _ => Poll::Ready(Err(AdminError::Unknown("it did not finish in time"))),
        }
    }
}
