//! Faults of the links between nodes, for tests and demonstrations.
//!
//! A link has a direction. Both ends enforce a cut, so it holds even if one of them doesn't know about it
//! yet. The connections stay open: as with a broken cable, neither end is told.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};
use std::time::Duration;

use raft_proto::{Body, Message, NodeId};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until};

use crate::group::GroupId;
use crate::transport::{Packet, PeerEvent, QUEUE, Transport};

/// A fault of the link from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkFault {
    /// All messages are lost.
    Cut,
    /// Messages arrive this much later.
    Delay(Duration),
}

/// The faults by link: from a node, to a node.
pub type LinkFaults = BTreeMap<(NodeId, NodeId), LinkFault>;

/// The messages that are being delayed on the way to one node. Dropping this loses them.
struct DelayLine {
    queue: mpsc::Sender<(Instant, GroupId, Message)>,
    task: AbortHandle,
}

impl Drop for DelayLine {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[derive(Default)]
pub(in crate::transport) struct Links {
    /// Whether there is any fault. Normally that is all that a message needs to know.
    any: AtomicBool,
    state: RwLock<(LinkFaults, BTreeMap<NodeId, DelayLine>)>,
}

impl fmt::Debug for Links {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.read().0.fmt(f)
    }
}

impl Links {
    fn read(&self) -> RwLockReadGuard<'_, (LinkFaults, BTreeMap<NodeId, DelayLine>)> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(in crate::transport) fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.any.load(Ordering::Acquire) && self.read().0.get(&(from, to)) == Some(&LinkFault::Cut)
    }

    /// Returns by how much messages are delayed on this link.
    pub(in crate::transport) fn delay(&self, from: NodeId, to: NodeId) -> Duration {
        if self.any.load(Ordering::Acquire)
            && let Some(LinkFault::Delay(time)) = self.read().0.get(&(from, to))
        {
            return *time;
        }
        Duration::ZERO
    }

    /// Returns whether to send a packet for all nodes through this link. A group must not fall asleep before
    /// its delayed messages arrive.
    pub(in crate::transport) fn admits(&self, from: NodeId, to: NodeId, packet: &Packet) -> bool {
        if !self.any.load(Ordering::Acquire) {
            return true;
        }
        match self.read().0.get(&(from, to)) {
            None => true,
            Some(LinkFault::Delay(_)) => !matches!(packet, Packet::Sleep(..)),
            Some(LinkFault::Cut) => false,
        }
    }
}

impl Transport {
    /// Returns the faults in force.
    pub(crate) fn link_faults(&self) -> LinkFaults {
        self.links.read().0.clone()
    }

    /// Replaces all faults.
    pub(crate) fn set_link_faults(self: &Arc<Transport>, faults: LinkFaults) {
        let mut state = self.links.state.write().unwrap_or_else(PoisonError::into_inner);
        let (known, lines) = &mut *state;
        lines.retain(|to, _| matches!(faults.get(&(self.own.id, *to)), Some(LinkFault::Delay(_))));
        for (from, to) in faults.keys().filter(|(from, _)| *from == self.own.id) {
            if matches!(faults.get(&(*from, *to)), Some(LinkFault::Delay(_))) {
                lines.entry(*to).or_insert_with(|| self.delay_line());
            }
        }
        self.links.any.store(!faults.is_empty(), Ordering::Release);
        *known = faults;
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

    /// Returns the message if its link works. Otherwise drops or delays it.
    pub(in crate::transport) fn pass(&self, group: GroupId, message: Message) -> Option<Message> {
        if !self.links.any.load(Ordering::Acquire) {
            return Some(message);
        }
        let state = self.links.read();
        match state.0.get(&(self.own.id, message.to)) {
            None => return Some(message),
            Some(LinkFault::Delay(time)) => {
                if let Some(line) = state.1.get(&message.to) {
                    // A message that doesn't fit is lost, as in a congested network.
                    let _ = line.queue.try_send((Instant::now() + *time, group, message));
                }
            }
            Some(LinkFault::Cut) => {
                // The core waits for the result of a snapshot. If the queue is full, it asks again later.
                if let Body::InstallSnapshot(_) = message.body {
                    let _ =
                        self.events.try_send(PeerEvent::SnapshotSent { group, to: message.to, ok: false });
                }
            }
        }
        None
    }
}
