//! Lists and deletes the groups of a cluster.

use raft_driver::driver::AdminError;
use raft_driver::internal::{Operation, Query, oneshot};
use raft_driver::{GroupId, GroupList, Machine};
use tokio::time::sleep;

use crate::host::clients::call_options::{Consistency, ReadOptions};
use crate::host::handle::Host;
use crate::host::input::LoopInput;

/// # Listing and deleting groups
impl<M: Machine> Host<M> {
    /// Returns the cluster's [groups](Host::group), including those that don't run on this node. Works on any
    /// member, and with a handle to any group.
    ///
    /// A group is in the list before its first
    /// election. Any other group appears a few ticks after that, or after the upgrade of its nodes.
    ///
    /// # Errors
    /// Returns [`AdminError::NotDone`] if the first group can't confirm a read in time.
    pub async fn groups(&self) -> Result<GroupList, AdminError> {
        let first = self.first();
        let confirmed = first.confirm_for_operator(ReadOptions::new(Consistency::Linearizable)).await;
        confirmed.map_err(|error| AdminError::NotDone(format!("can't list the groups: {error}")))?;
        let list = first.query(Query::Groups).await;
        list.ok_or_else(|| AdminError::NotDone("the node has stopped".to_owned()))
    }

    /// Deletes a group **with all its data**. Its id can never be used again, even if no group had it. Works
    /// on any member, and needs a majority of the first group only.
    ///
    /// Each node stops the group and deletes its log and snapshots when it learns of this, which may be after
    /// a restart or a partition. Until then it keeps serving the group. Afterwards the group's handles fail
    /// as on a stopped node. Remove the files of a [machine on disk](crate::DurableMachine) yourself.
    ///
    /// # Errors
    /// Returns [`AdminError::Refused`] for the first group, and while a member is too old for this. After
    /// [`AdminError::Unknown`], repeat the request.
    pub async fn delete_group(&self, id: GroupId) -> Result<(), AdminError> {
        self.first().operate(Operation::DeleteGroup(id), self.deadline()).await
    }

    /// Returns whether this is the first group, and the node knows of others.
    pub(crate) async fn has_other_groups(&self) -> bool {
        self.group.id == GroupId::FIRST
            && (self.query(Query::Groups).await.is_some_and(|list| list.iter().next().is_some())
                || self.running_groups().await.len() > 1)
    }

    /// Returns a handle to the first group.
    pub(crate) fn first(&self) -> Host<M> {
        Host { group: self.node.first.clone(), ..self.clone() }
    }

    /// Returns a handle to each group that runs on this node, in ascending order.
    pub(crate) async fn running_groups(&self) -> Vec<Host<M>> {
        let (answer, answered) = oneshot::channel();
        let _ = self.node.inputs.send(LoopInput::Groups(answer)).await;
        answered.await.unwrap_or_default().into_iter().map(|group| Host { group, ..self.clone() }).collect()
    }

    /// Returns whether this node has learned that a group is deleted, also before its last start.
    pub(crate) async fn has_deleted(&self, id: GroupId) -> bool {
        let first = self.first();
        loop {
            match first.query(|answer| Query::IsDeleted { id, answer }).await {
                Some(None) => sleep(self.node.settings.tick).await,
                known => return known == Some(Some(true)),
            }
        }
    }
}
