//! Injects faults into the links of a running transport.

use std::sync::Arc;

use raft_driver::internal::{Packet, PeerEvent};
use raft_proto::NodeId;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::faults::{DelayLine, LinkFaults};
use super::lane::QUEUE;
use super::state::Transport;

impl Transport {
    /// Returns the faults in force.
    pub(crate) fn link_faults(&self) -> LinkFaults {
        self.links.faults()
    }

    /// Replaces all faults.
    pub(crate) fn set_link_faults(self: &Arc<Transport>, faults: LinkFaults) {
        self.links.replace(self.own.id, faults, || self.delay_line());
    }

    /// Returns whether no message from this node can reach the other one, or the other way round.
    pub(crate) fn is_cut_off(&self, other: NodeId) -> bool {
        self.links.is_cut(self.own.id, other) || self.links.is_cut(other, self.own.id)
    }

    /// Starts to deliver messages when they are due. Keeps their order.
    fn delay_line(self: &Arc<Transport>) -> DelayLine {
        let (queue, mut messages) = mpsc::channel::<(Instant, NodeId, Packet)>(QUEUE);
        let transport = Arc::downgrade(self);
        let task = self.runtime.spawn(async move {
            while let Some((due, to, packet)) = messages.recv().await {
                sleep_until(due).await;
                let Some(transport) = transport.upgrade() else { return };
                if let Packet::Message(group, message) = packet {
                    for peer in transport.deliver(group, [message]) {
                        let _ = transport.events.send(PeerEvent::Dropped(group, peer)).await;
                    }
                } else if let Some(peer) = transport.peer(to) {
                    peer.appends.push(packet);
                }
                transport.flush();
            }
        });
        DelayLine { queue, task: task.abort_handle() }
    }
}
