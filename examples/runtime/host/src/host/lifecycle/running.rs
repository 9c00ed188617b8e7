//! Stops a node, and changes one that runs.

use std::sync::Arc;

use raft_driver::internal::{NewMachine, Query, Untyped, oneshot};
use raft_driver::node::StartError;
use raft_driver::{GroupId, Machine};
use raft_proto::{ConfState, NodeId};

use super::start::with_machine;
use crate::files::TlsFiles;
use crate::host::handle::{Boxed, Host, SyncBoxed};
use crate::host::input::LoopInput;
use crate::host::shared_group::SharedGroup;
use crate::transport::Tls;

/// # Stopping, groups and certificates
impl<M: Machine> Host<M> {
    /// Finishes the pending disk writes and the running commands, and stops the node. The port and the data
    /// directory are free afterwards, but the state machine lives as long as any handle. Call
    /// [`step_down`](Host::step_down) first, so that the cluster needs no election.
    ///
    /// # Errors
    /// Returns the reason if the node has failed.
    pub async fn stop(&self) -> Result<(), String> {
        stop(self.untyped()).await
    }

    /// Waits until the node has stopped.
    ///
    /// # Errors
    /// Returns the reason if the node has failed, for example because the disk has.
    pub async fn ended(&self) -> Result<(), String> {
        ended(self.untyped()).await
    }

    /// Starts another group on this node, which shares the threads, the disk and the connections. Returns a
    /// handle to it, which has its own commands, leader and members.
    ///
    /// Call this at each start, for each group of this node. If the group isn't in the data directory yet, it
    /// begins with these voters, and with `machine` as the state before the first command. Pass the same
    /// voters on all of them, which must be members of the first group.
    ///
    /// You may pass the voters at each start, because the first group ensures that each group is bootstrapped
    /// once. So a new group needs a majority of the first group.
    ///
    /// This waits for no other node. For a group without data, it waits until the first group has applied
    /// its stored log.
    ///
    /// # Errors
    /// Returns a [`StartError`] if the group runs already or was deleted, if the list of groups is full, or
    /// if its data can't be used. Unusable files also end the node, which then
    /// [needs a repair](Host::needs_repair).
    pub async fn group(
        &self,
        id: GroupId,
        voters: impl IntoIterator<Item = NodeId>,
        machine: M,
    ) -> Result<Host<M>, StartError> {
        let stopped = || StartError::Options("the node has stopped".to_owned());
        // Another node may be using the directory by now.
        if self.node.inputs.is_closed() {
            return Err(stopped());
        }
        let voters = Vec::from_iter(voters);
        if self.node.directory.reader.group(id, &ConfState::default()).is_blank()
            && self.has_deleted(id).await
        {
            return Err(StartError::Deleted(id));
        }
        let machine = NewMachine::new(machine);
        let directory = &self.node.directory;
        let group = match with_machine(M::IS_ON_DISK, || directory.open_group(id, voters, machine)) {
            Ok(group) => group,
            Err(error) => return Err(self.group_failed(id, error).await),
        };
        let host = Host { group: Arc::new(SharedGroup::new(group.handle())), ..self.clone() };
        let (answer, answered) = oneshot::channel();
        let _ = self.node.inputs.send(LoopInput::Start(group, host.group.clone(), answer)).await;
        answered.await.map_err(|_| stopped())?.map(|()| host)
    }

    /// Requests a repair if that would let the group start. Returns the error.
    async fn group_failed(&self, id: GroupId, error: StartError) -> StartError {
        // The deletion may have taken the files away meanwhile.
        if self.has_deleted(id).await {
            return StartError::Deleted(id);
        }
        if self.node.directory.repair_helps(&error) {
            // A second machine for a running group doesn't fit its log either. Only a running group responds.
            if self.query_in(id, Query::Commit).await.is_none() && !self.node.inputs.is_closed() {
                self.report_damage(&format!("group {id}: {error}")).await;
            }
        }
        error
    }

    /// Uses these certificates for new connections to other nodes. Existing connections stay open.
    ///
    /// # Errors
    /// Returns an error if a file can't be used, if the other nodes would refuse the new certificate but
    /// accept the old one, or if the node was started without [`Settings::tls`](crate::Settings::tls).
    /// Nothing has changed then.
    pub fn set_certificates(&self, files: &TlsFiles) -> Result<(), StartError> {
        let set = Tls::load(files).and_then(|tls| self.node.transport.set_tls(tls));
        set.map_err(StartError::Options)
    }
}

fn stop(host: Host<Untyped>) -> Boxed<'static, Result<(), String>> {
    Box::pin(async move {
        // Fails if the node has stopped already.
        let _ = host.node.inputs.send(LoopInput::Stop).await;
        host.ended().await
    })
}

fn ended(host: Host<Untyped>) -> SyncBoxed<'static, Result<(), String>> {
    Box::pin(async move {
        let mut ended = host.node.ended.clone();
        let result = ended.wait_for(Option::is_some).await.map(|ended| ended.clone());
        host.node.transport.ended().await;
        let panicked = || Err("the node's thread panicked; see standard error for details".to_owned());
        result.ok().flatten().unwrap_or_else(panicked)
    })
}
