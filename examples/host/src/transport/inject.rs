//! Injects faults into the links of a running transport.

use std::sync::Arc;

use raft_proto::{Message, NodeId};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::event::PeerEvent;
use super::faults::{DelayLine, LinkFaults};
use super::lane::QUEUE;
use super::state::Transport;
use crate::group::GroupId;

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
        let (queue, mut messages) = mpsc::channel::<(Instant, GroupId, Message)>(QUEUE);
        let transport = Arc::downgrade(self);
        let task = self.runtime.spawn(async move {
            while let Some((due, group, message)) = messages.recv().await {
                sleep_until(due).await;
                let Some(transport) = transport.upgrade() else { return };
                let lost = transport.deliver(group, [message]);
                transport.flush();
                for peer in lost {
                    let _ = transport.events.send(PeerEvent::Dropped(group, peer)).await;
                }
            }
        });
        DelayLine { queue, task: task.abort_handle() }
    }
}
