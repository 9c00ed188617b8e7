//! Carries out the calls of followers on the leader.

use std::sync::Arc;

use bytes::Bytes;
use raft_driver::Machine;
use raft_driver::driver::{AdminError, ReceivedCall};
use raft_proto::NodeId;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;

use crate::host::handle::{Common, Forwarding, Host};
use crate::host::remote::{self, Operation, to_json};
use crate::host::request::Request;
use crate::host::shared_group::SharedGroup;

/// The maximum number of calls in progress.
const AT_ONCE: usize = 8192;

/// Serves calls until the node stops.
pub(crate) async fn calls<M: Machine>(
    node: Arc<Common<M>>,
    mut calls: mpsc::Receiver<(Arc<SharedGroup<M>>, ReceivedCall)>,
) {
    let slots = Arc::new(Semaphore::new(AT_ONCE));
    while let Some((group, ReceivedCall { from, id, request, .. })) = calls.recv().await {
        let host = Host { node: node.clone(), group, forwarding: Forwarding::Off, stop_guard: None };
        let slot = slots.clone().acquire_owned().await;
        node.transport.spawn(async move {
            let reply = remote::encode_reply(carry_out(&host, from, request).await);
            let reply = Request::with(move |driver| driver.reply(from, id, reply));
            // Sending fails only if the node has stopped.
            let _ = host.node.inputs.send(host.request(reply)).await;
            drop(slot);
        });
    }
}

async fn carry_out<M: Machine>(host: &Host<M>, from: NodeId, request: Bytes) -> Result<Bytes, AdminError> {
    let unknown = || AdminError::Refused("the leader doesn't know this request: update it first".to_owned());
    let (operation, timeout) = Operation::decode(request).ok_or_else(unknown)?;
    let deadline = Instant::now() + timeout;
    Ok(match operation {
        Operation::Service(request) => host.call_here(from, request, deadline).await?,
        Operation::SetMember(member) => to_json(&host.set_member_here(member, deadline).await?),
        Operation::Change { changes, book, force } => {
            to_json(&host.change_here(changes, book, force, deadline).await?)
        }
        Operation::Upgrade { hold } => to_json(&host.upgrade_here(hold, deadline).await?),
        Operation::Transfer(to) => to_json(&host.transfer_here(to, deadline).await?),
        Operation::Leave(leave) => to_json(&host.leave_here(leave, deadline).await),
        Operation::CatchUp(id) => to_json(&host.catch_up_here(id).await?),
    })
}
