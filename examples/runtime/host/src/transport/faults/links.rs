//! Faults of the links between nodes, for tests and demonstrations.
//!
//! A link has a direction. Both ends enforce a cut, so it holds even if one of them doesn't know about it
//! yet. The connections stay open: as with a broken cable, neither end is told.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{PoisonError, RwLock, RwLockReadGuard};
use std::time::Duration;

use raft_driver::GroupId;
use raft_driver::internal::{Packet, PeerEvent};
use raft_proto::{Body, Message, NodeId};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::Instant;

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
pub(in crate::transport) struct DelayLine {
    pub(in crate::transport) queue: mpsc::Sender<(Instant, NodeId, Packet)>,
    pub(in crate::transport) task: AbortHandle,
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

    /// Returns the faults in force.
    pub(in crate::transport) fn faults(&self) -> LinkFaults {
        self.read().0.clone()
    }

    /// Replaces all faults. Calls `delay_line` for each link from node `own` that starts to delay messages.
    pub(in crate::transport) fn replace(
        &self,
        own: NodeId,
        faults: LinkFaults,
        mut delay_line: impl FnMut() -> DelayLine,
    ) {
        let mut state = self.state.write().unwrap_or_else(PoisonError::into_inner);
        let (known, lines) = &mut *state;
        lines.retain(|to, _| matches!(faults.get(&(own, *to)), Some(LinkFault::Delay(_))));
        for (from, to) in faults.keys().filter(|(from, _)| *from == own) {
            if matches!(faults.get(&(*from, *to)), Some(LinkFault::Delay(_))) {
                lines.entry(*to).or_insert_with(&mut delay_line);
            }
        }
        self.any.store(!faults.is_empty(), Ordering::Release);
        *known = faults;
    }

    /// Returns the message if its link from node `own` works. Otherwise drops or delays it.
    pub(in crate::transport) fn pass(
        &self,
        own: NodeId,
        events: &mpsc::Sender<PeerEvent>,
        group: GroupId,
        message: Message,
    ) -> Option<Message> {
        if !self.any.load(Ordering::Acquire) {
            return Some(message);
        }
        // The core waits for the result of a snapshot. If the queue is full, it asks again later.
        if matches!(message.body, Body::InstallSnapshot(_)) && self.is_cut(own, message.to) {
            let _ = events.try_send(PeerEvent::SnapshotSent { group, to: message.to, ok: false });
            return None;
        }
        match self.pass_packet(own, message.to, Packet::Message(group, message)) {
            Some(Packet::Message(_, message)) => Some(message),
            _ => None,
        }
    }

    /// Returns the packet if its link works. Otherwise drops or delays it.
    pub(in crate::transport) fn pass_packet(
        &self,
        own: NodeId,
        to: NodeId,
        packet: Packet,
    ) -> Option<Packet> {
        if !self.any.load(Ordering::Acquire) {
            return Some(packet);
        }
        let state = self.read();
        match (state.0.get(&(own, to)), state.1.get(&to)) {
            (None, _) => return Some(packet),
            // A packet that doesn't fit is lost, as in a congested network.
            (Some(LinkFault::Delay(time)), Some(line)) => {
                drop(line.queue.try_send((crate::deadline::after(Instant::now(), *time), to, packet)))
            }
            (Some(_), _) => {}
        }
        None
    }
}
