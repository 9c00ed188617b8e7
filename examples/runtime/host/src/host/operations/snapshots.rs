//! Takes a snapshot on request.

use raft_driver::Machine;
use raft_driver::driver::AdminError;
use raft_driver::internal::AnyRequest;
use raft_driver::internal::oneshot;
use raft_proto::Index;

use crate::host::handle::Host;
use crate::host::input::LoopInput;

/// # Snapshots
impl<M: Machine> Host<M> {
    /// Takes a snapshot of this group on this node now, and discards the log before it. Returns its index,
    /// once the space of the earlier files is free. Call it on each node, for example after deleting much
    /// data.
    ///
    /// The snapshot has all that this node has applied, and needs no leader. A leader keeps the entries that
    /// its followers still need. The call has no timeout, and the snapshot continues if you drop it.
    ///
    /// # Errors
    /// Returns [`AdminError::NotDone`] if the snapshot can't be written, or if the node stops.
    pub async fn take_snapshot(&self) -> Result<Index, AdminError> {
        let (answer, answered) = oneshot::channel();
        let request = AnyRequest::snapshot(Box::new(|result| drop(answer.send(result))));
        let request = request.scoped(self.group.id, None, true);
        // If the node has stopped, this ends the request.
        drop(self.node.inputs.send(LoopInput::Request(request)).await);
        answered.await.unwrap_or_else(|_| Err(AdminError::NotDone("the node has stopped".to_owned())))
    }
}
