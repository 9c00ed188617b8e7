//! Lets a write or a read wait between its attempts. raft-driver decides for how long.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use raft_driver::GroupId;
use raft_driver::driver::View;
use raft_driver::internal::{Class, Condition, RequestMemory, Reservation, Step};
use tokio::time::{Instant, timeout_at};

use crate::host::handle::{Common, RETRY, SyncBoxed};
use crate::host::shared_group::SharedGroup;

/// Decides on the next step of a request, given the time that is left.
type Resume<'a> = &'a mut (dyn FnMut(Condition, Duration) -> Step + Send + Sync);

/// Waits until a request may make its next attempt. The last one began in the state `before`. Returns false
/// if the request ends, or the node does.
pub(super) fn await_attempt<'a>(
    node: &'a Common,
    group: &'a SharedGroup,
    before: (View, Condition),
    deadline: Instant,
    resume: Resume<'a>,
) -> SyncBoxed<'a, bool> {
    Box::pin(async move {
        let (mut published, pause_end) = (group.published.subscribe(), Instant::now() + RETRY);
        loop {
            let (view, condition, has_ended) = {
                let now = published.borrow_and_update();
                (now.summary.view, now.summary.condition(), now.has_ended)
            };
            if has_ended || node.inputs.is_closed() {
                return false;
            }
            let time = Instant::now();
            let until = match resume(condition, deadline - time) {
                Step::End => return false,
                Step::Attempt if (view, condition) != before || time >= pause_end => return true,
                Step::Attempt => pause_end.min(deadline),
                Step::Wait => deadline,
            };
            let _ = timeout_at(until, published.changed()).await;
        }
    })
}

/// The memory of a request in progress. Dropping it frees the memory, also if the caller gives up.
pub(super) struct Reserved<'a> {
    memory: &'a Mutex<RequestMemory>,
    reservation: Option<Reservation>,
}

impl<'a> Reserved<'a> {
    /// Returns `None` if the node has no room for a request whose command has this size in bytes.
    pub(super) fn new(
        node: &'a Common,
        group: GroupId,
        class: Class,
        command: usize,
    ) -> Option<Reserved<'a>> {
        let memory = &node.requests;
        let reservation =
            memory.lock().unwrap_or_else(PoisonError::into_inner).reserve(group, class, command)?;
        Some(Reserved { memory, reservation: Some(reservation) })
    }
}

impl Drop for Reserved<'_> {
    fn drop(&mut self) {
        if let Some(reservation) = self.reservation.take() {
            self.memory.lock().unwrap_or_else(PoisonError::into_inner).release(reservation);
        }
    }
}
