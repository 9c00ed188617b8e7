//! Gives the node's administration the connections and the service of a host.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::{Arc, PoisonError};

use raft_driver::GroupId;
use raft_driver::driver::AdminError;
use raft_driver::internal::{Link, Probe, Runtime, ServiceCall, Transfers, Untyped, oneshot};
use raft_proto::NodeId;

use super::publisher::Publisher;
use crate::host::handle::{Common, Host, SharedNode};
use crate::host::input::LoopInput;
use crate::host::request::{Call, MAX_CALL};
use crate::transport::PeerLink;

pub(super) struct HostRuntime<'a> {
    pub(super) common: &'a Arc<Common>,
    pub(super) groups: &'a BTreeMap<GroupId, Publisher>,
}

impl HostRuntime<'_> {
    /// Passes on the result of `work` while the node waits for it, and wakes the event loop.
    fn answer<T: Send + 'static>(
        &self,
        mut answer: oneshot::Sender<T>,
        work: impl Future<Output = T> + Send + 'static,
    ) {
        let inputs = self.common.inputs.clone();
        self.common.transport.spawn(async move {
            tokio::select! {
                result = work => drop(answer.send(result)),
                () = answer.cancellation() => return,
            }
            // If the queue is full, the loop is awake.
            let _ = inputs.try_send(LoopInput::Answered);
        });
    }
}

impl Runtime for HostRuntime<'_> {
    fn links(&self) -> Vec<Link> {
        self.common.transport.reachability()
    }

    fn transfers(&self, group: GroupId, to: NodeId) -> Transfers {
        self.common.transport.transfers(group, to)
    }

    fn probe(&mut self, Probe { id, addr, is_member, time, answer }: Probe) {
        let common = SharedNode(self.common.clone());
        self.answer(answer, async move {
            if is_member {
                return common.transport.identify(id, &addr, time).await;
            }
            let found = common.transport.greet(id, &addr, time).await;
            let stranger = found.judge_new(id, &addr).err().map(|error| stranger(id, addr, &error));
            *common.stranger.lock().unwrap_or_else(PoisonError::into_inner) = stranger;
            found
        });
    }

    fn call_service(&mut self, call: ServiceCall) {
        let calls = self.groups.get(&call.group).map(|group| &group.shared.calls);
        let service = calls.and_then(|calls| calls.lock().unwrap_or_else(PoisonError::into_inner).clone());
        let Some(service) = service.filter(|service| !service.is_closed()) else { return call.refuse() };
        let (answer, answered) = oneshot::channel();
        if service.try_send(Call { from: call.from, request: call.request, answer }).is_err() {
            return drop(
                call.answer.send(Err(AdminError::NotDone("too many requests are waiting".to_owned()))),
            );
        }
        self.answer(call.answer, async {
            match answered.await {
                Ok(reply) if reply.len() <= MAX_CALL => Ok(reply),
                Ok(_) => Err(AdminError::Unknown("the service's reply has more than 1 MiB")),
                Err(_) => Err(AdminError::Unknown("the service on the leader did not reply")),
            }
        });
    }

    fn on_new_voter(&mut self, id: NodeId) {
        let (node, group) = (SharedNode(self.common.clone()), self.common.first.clone());
        Host::<Untyped> {
            machine: PhantomData,
            node,
            group,
            forwards: false,
            tenure: None,
            stop_guard: None,
        }
        .check_other_voters(id);
    }
}

/// Describes a node that couldn't be added, for [`Host::links`].
fn stranger(id: NodeId, addr: String, error: &AdminError) -> PeerLink {
    PeerLink {
        id: id.get(),
        raft_addr: Some(addr),
        service_addr: None,
        member: false,
        connected: false,
        error: Some(error.to_string()),
        messages_dropped: 0,
        appends_sent: 0,
        entries_sent: 0,
        snapshots_sent: 0,
        snapshots_failed: 0,
    }
}
