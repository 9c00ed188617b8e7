//! Requests for the leader that aren't commands.

use std::sync::PoisonError;

use bytes::Bytes;
use raft_driver::Machine;
use raft_driver::driver::AdminError;
use raft_driver::internal::Operation;
use tokio::sync::mpsc;

use crate::host::handle::Host;
use crate::host::request::{Call, MAX_CALL};

/// The maximum number of calls that wait for the service.
const QUEUE: usize = 4096;

/// The calls that reach this node while it leads, from [`Host::calls`].
#[derive(Debug)]
pub struct Calls(mpsc::Receiver<Call>);

impl Calls {
    /// Waits for the next call. Returns `None` once the node has ended, or [`Host::calls`] was called again.
    pub async fn next(&mut self) -> Option<Call> {
        self.0.recv().await
    }
}

/// # Calling the leader
impl<M: Machine> Host<M> {
    /// Sends a request of your service to the leader, and returns the reply that the service gives there: see
    /// [`calls`](Host::calls). Works on any node. Use it for state that only the leader has, such as timers.
    /// Nothing is written to the log. The request and the reply may have up to 1 MiB each.
    ///
    /// # Errors
    /// Returns an [`AdminError`]. Only after [`AdminError::Unknown`] may the service have seen the request.
    pub async fn call_leader(&self, request: impl Into<Bytes>) -> Result<Bytes, AdminError> {
        let (request, deadline) = (request.into(), self.deadline());
        if request.len() > MAX_CALL {
            return Err(AdminError::Refused(format!(
                "the request has {} bytes (limit {MAX_CALL})",
                request.len()
            )));
        }
        self.carry_out(Operation::Service(request), Some(deadline), |_| ()).await
    }

    /// Returns the requests from [`call_leader`](Host::call_leader). Call this once on every node, and answer
    /// them in a task.
    ///
    /// A leader learns late that it was replaced. If the reply must not be outdated, call
    /// [`confirm`](Host::confirm) first, and check that the [`view`](Host::view) is still the same. The
    /// leader may also apply a write later than the node that has acknowledged it, so call `confirm` if the
    /// reply must reflect the caller's writes.
    pub fn calls(&self) -> Calls {
        let (sender, calls) = mpsc::channel(QUEUE);
        let mut current = self.group.calls.lock().unwrap_or_else(PoisonError::into_inner);
        *current = (!self.group.published.borrow().has_ended).then_some(sender);
        Calls(calls)
    }
}
