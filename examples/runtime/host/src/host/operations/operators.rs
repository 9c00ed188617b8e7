//! Requests of operators: changes of the members and of the leader.

use raft_driver::driver::{AdminError, Changed};
use raft_driver::internal::{Operation, Query, from_json};
use raft_driver::{AddressBook, Machine};
use raft_proto::{ConfChangeSingle, ConfChangeV2, NodeId};
use tokio::time::{Instant, timeout_at};

use crate::host::handle::Host;

pub(super) fn removal(id: NodeId, force: bool) -> Operation {
    Operation::Change { changes: ConfChangeV2::remove(id).changes, book: AddressBook::default(), force }
}

/// # Changing the members and the leader
///
/// A follower forwards these requests to the leader. If the leader is new or another change is in progress,
/// they are retried until their deadline.
impl<M: Machine> Host<M> {
    /// Removes a node. Stop it once this succeeds: the others then don't need it, even if they all crash. It
    /// can't return with its data.
    ///
    /// A mistyped id gets [`AdminError::NotAMember`]. If you repeat the call after [`AdminError::Unknown`],
    /// that error means that the removal is done.
    ///
    /// A node that leaves the first group leaves all others before, however long that takes while there is
    /// progress. Each group that has it needs a leader and another voter, and any other group needs one
    /// member that responds. All groups are checked before the first one changes. If one fails later, the
    /// error is [`AdminError::NotDone`]: repeat the request. Use [`set_member_with`](Host::set_member_with)
    /// to keep the number of voters.
    ///
    /// # Errors
    /// Returns an [`AdminError`], for example `NotLeader` if no leader can be reached, or if this handle
    /// doesn't forward and its node is a follower.
    pub async fn remove(&self, id: NodeId) -> Result<Changed, AdminError> {
        from_json(&self.carry_out(removal(id, false), None, |_| ()).await?)
    }

    /// Proposes a change of one member, or a joint change of several, and waits until the leader has applied
    /// it. `book` has the addresses of the added nodes. The change is refused if too few of the next voters
    /// respond, unless you `force` it.
    ///
    /// A joint change returns the joint configuration, which still needs its outgoing voters. Keep them
    /// running until the leader has left it. [`set_member_with`](Host::set_member_with) waits for that.
    ///
    /// # Errors
    /// Returns an [`AdminError`] if the change isn't applied by the deadline.
    pub async fn change(
        &self,
        changes: Vec<ConfChangeSingle>,
        book: AddressBook,
        force: bool,
        deadline: Instant,
    ) -> Result<Changed, AdminError> {
        self.operate(Operation::Change { changes, book, force }, deadline).await
    }

    /// Transfers leadership and waits until the other node is known to lead. `None` chooses the active voter
    /// with the longest log, or the best one by the [`LeaderPolicy`](crate::LeaderPolicy). The policy
    /// [suspends the priorities](crate::LeaderPolicy::respect_transfer_for) afterwards, but still moves
    /// leadership away from a node with a problem.
    ///
    /// # Errors
    /// Returns an [`AdminError`] if the transfer doesn't finish by the deadline, or if a third node becomes
    /// leader.
    pub async fn transfer(&self, to: Option<NodeId>, deadline: Instant) -> Result<(), AdminError> {
        self.operate(Operation::Transfer(to), deadline).await
    }

    /// Transfers leadership to the best voter if this node leads this group, and does nothing otherwise. It
    /// is never forwarded. Call it before [`stop`](Host::stop), so that the others needn't time out.
    ///
    /// # Errors
    /// Returns an [`AdminError`] if no other voter takes over by the deadline. You can still stop the node.
    pub async fn step_down(&self, deadline: Instant) -> Result<(), AdminError> {
        let own = self.node.directory.id;
        match self.clone().without_forwarding().transfer(None, deadline).await {
            Err(AdminError::NotLeader) => return Ok(()),
            Err(AdminError::TakenBy(leader)) if leader != own => {}
            outcome => outcome?,
        }
        // The driver responds before the event loop publishes the view.
        let replaced = self.when(|now| now.view.leader.is_some_and(|leader| leader != own));
        let _ = timeout_at(deadline, replaced).await;
        Ok(())
    }

    /// Starts an election now, as if the election timeout had passed.
    ///
    /// # Errors
    /// Returns an [`AdminError`] if this node leads already or may not campaign.
    pub async fn campaign(&self) -> Result<(), AdminError> {
        let answer = timeout_at(self.deadline(), self.query(Query::Campaign)).await;
        let answer = answer.map_err(|_| AdminError::Unknown("it did not finish in time"))?;
        answer.unwrap_or(Err(AdminError::Unknown("the server stopped")))
    }
}
