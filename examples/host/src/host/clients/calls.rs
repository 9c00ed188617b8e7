//! Requests for the leader that aren't commands.

use std::sync::PoisonError;

use bytes::Bytes;
use raft_driver::Machine;
use raft_driver::driver::AdminError;
use raft_proto::NodeId;
use serde::de::DeserializeOwned;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

use crate::host::handle::{Forwarding, Host};
use crate::host::remote::{self, Operation};
use crate::host::request::Call;

/// The maximum size of a service's request and of its reply, in bytes.
const MAX_CALL: usize = 1 << 20;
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
        let here = || self.call_here(self.node.directory.id, request.clone(), deadline);
        self.reach_leader(&Operation::Service(request.clone()), deadline, here, Ok).await
    }

    /// Returns the requests from [`call_leader`](Host::call_leader). Call this once on every node, and answer
    /// them in a task.
    ///
    /// A leader learns late that it was replaced. If the reply must not be outdated, call
    /// [`confirm`](Host::confirm) first, and check that the [`view`](Host::view) is still the same.
    pub fn calls(&self) -> Calls {
        let (sender, calls) = mpsc::channel(QUEUE);
        let mut current = self.group.calls.lock().unwrap_or_else(PoisonError::into_inner);
        *current = (!self.group.published.borrow().has_ended).then_some(sender);
        Calls(calls)
    }

    /// Passes a request to the service on this node.
    pub(crate) async fn call_here(
        &self,
        from: NodeId,
        request: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, AdminError> {
        let (answer, answered) = oneshot::channel();
        let service = self.group.calls.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let absent = || AdminError::NotDone("the service on the leader doesn't take calls".to_owned());
        service.ok_or_else(absent)?.try_send(Call { from, request, answer }).map_err(
            |error| match error {
                mpsc::error::TrySendError::Full(_) => {
                    AdminError::NotDone("too many requests are waiting".to_owned())
                }
                mpsc::error::TrySendError::Closed(_) => absent(),
            },
        )?;
        match timeout_at(deadline, answered).await {
            Ok(Ok(reply)) if reply.len() <= MAX_CALL => Ok(reply),
            Ok(Ok(_)) => Err(AdminError::Unknown("the service's reply has more than 1 MiB")),
            Ok(Err(_)) | Err(_) => Err(AdminError::Unknown("the service on the leader did not reply")),
        }
    }

    /// Carries out an operation `here`, or on the leader if this handle forwards.
    pub(crate) async fn operate<T: DeserializeOwned, F: Future<Output = Result<T, AdminError>>>(
        &self,
        operation: Operation,
        deadline: Instant,
        here: impl Fn() -> F,
    ) -> Result<T, AdminError> {
        if self.forwarding != Forwarding::All {
            return here().await;
        }
        self.reach_leader(&operation, deadline, here, |reply| remote::from_json(&reply)).await
    }

    /// Carries out an operation on the leader, which may be `here`.
    async fn reach_leader<T, F: Future<Output = Result<T, AdminError>>>(
        &self,
        operation: &Operation,
        deadline: Instant,
        here: impl Fn() -> F,
        decode: fn(Bytes) -> Result<T, AdminError>,
    ) -> Result<T, AdminError> {
        loop {
            let before = self.view();
            let result = if self.leads() {
                here().await
            } else {
                // The leader gives up a little earlier, because only it knows the outcome.
                let request = operation.encode(deadline.saturating_duration_since(Instant::now()) * 7 / 8);
                let reply = self.admin(deadline, |driver, answer| driver.call(request, answer)).await;
                reply.and_then(remote::decode_reply).and_then(decode)
            };
            if !matches!(result, Err(AdminError::NotLeader)) || !self.may_retry(before, deadline).await {
                return result;
            }
        }
    }
}
