//! The call that a service on the leader answers.

use bytes::Bytes;
use raft_driver::internal::oneshot;
use raft_proto::NodeId;

/// The maximum size of a service's request and of its reply, in bytes.
pub(super) const MAX_CALL: usize = 1 << 20;

/// A request from [`Host::call_leader`](crate::Host::call_leader). If you drop it, the caller gets
/// [`AdminError::Unknown`](crate::AdminError::Unknown).
#[derive(Debug)]
pub struct Call {
    pub(super) from: NodeId,
    pub(super) request: Bytes,
    pub(super) answer: oneshot::Sender<Bytes>,
}

impl Call {
    /// Returns the node on which the call was made, which may be this one.
    pub fn caller(&self) -> NodeId {
        self.from
    }

    /// Returns the request.
    pub fn request(&self) -> &Bytes {
        &self.request
    }

    /// Sends the reply. It may have up to 1 MiB.
    pub fn reply(self, reply: impl Into<Bytes>) {
        // The caller may have given up.
        let _ = self.answer.send(reply.into());
    }
}
