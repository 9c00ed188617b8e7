//! Passes an operator's request to the node, and waits for its outcome.

use std::time::Duration;

use bytes::Bytes;
use raft_driver::Machine;
use raft_driver::driver::AdminError;
use raft_driver::internal::{AnyRequest, Caller, CatchUp, Operation, from_json};
use raft_driver::node::uptime;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use crate::deadline::after;
use crate::host::handle::Host;
use crate::host::input::LoopInput;

/// The time by which the event loop may be late with the outcome at a deadline.
const GRACE: Duration = Duration::from_millis(500);

const STOPPED: AdminError = AdminError::Unknown("the server stopped");

enum News {
    Progress(CatchUp),
    Outcome(Result<Bytes, AdminError>),
}

struct Waiter(mpsc::UnboundedSender<News>);

impl Caller for Waiter {
    fn finish(self: Box<Self>, result: Result<Bytes, AdminError>) {
        let _ = self.0.send(News::Outcome(result));
    }

    fn report(&mut self, now: &CatchUp) {
        let _ = self.0.send(News::Progress(now.clone()));
    }

    fn is_gone(&self) -> bool {
        self.0.is_closed()
    }
}

impl<M: Machine> Host<M> {
    pub(crate) async fn operate<T: DeserializeOwned>(
        &self,
        operation: Operation,
        deadline: Instant,
    ) -> Result<T, AdminError> {
        from_json(&self.carry_out(operation, Some(deadline), |_| ()).await?)
    }

    /// Returns the encoded reply. Without a deadline, the node continues as long as it makes progress.
    pub(crate) async fn carry_out(
        &self,
        operation: Operation,
        deadline: Option<Instant>,
        mut report: impl FnMut(&CatchUp),
    ) -> Result<Bytes, AdminError> {
        let (sender, mut news) = mpsc::unbounded_channel();
        let forwards =
            (self.forwards && self.tenure().is_none()) || matches!(operation, Operation::Service(_));
        let end = deadline.map(|deadline| uptime().saturating_add(deadline - Instant::now()));
        let request =
            AnyRequest::admin(operation, Box::new(Waiter(sender))).scoped(self.group.id, end, forwards);
        let limit = || deadline.unwrap_or_else(|| self.deadline());
        match timeout_at(limit(), self.node.inputs.reserve()).await {
            Ok(place) => place.map_err(|_| STOPPED)?.send(LoopInput::Request(request)),
            Err(_) => return Err(AdminError::NotDone("too many requests are waiting".to_owned())),
        }
        loop {
            match timeout_at(after(limit(), GRACE), news.recv()).await {
                Ok(Some(News::Progress(now))) => report(&now),
                Ok(Some(News::Outcome(outcome))) => return outcome,
                Ok(None) => return Err(STOPPED),
                Err(_) if deadline.is_none() && self.group_status().await.is_some() => {}
                Err(_) => return Err(AdminError::Unknown("it did not finish in time")),
            }
        }
    }
}
