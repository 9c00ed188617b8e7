//! Everything that leaves the core: messages, replies of the node to itself, and events for the caller.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::mem::ManuallyDrop;

use raft_proto::{Index, Message, NodeId};

use super::message_kind::MessageKind;
use super::self_acks::SelfAcks;
use crate::outcome::{ForwardOutcome, Overdue};
use crate::report::{DataLoss, DroppedRead, ReadState, TransferEnd, TransferOutcome};

/// Everything that waits for the next `Ready`.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Outbox {
    /// Messages that may be sent at once.
    pub(crate) messages: Vec<Message>,
    /// Messages that may be sent once the next `Ready` is durable.
    pub(crate) held: Vec<Message>,
    /// Replies of the node to itself. Each counts once the write on which it depends is durable.
    pub(crate) self_acks: SelfAcks,
    /// Events for the caller. `None` until there is one.
    pub(crate) events: Option<Box<Events>>,
}

/// Events for the caller. Most `Ready`s have none.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Events {
    pub(crate) read_states: Vec<ReadState>,
    pub(crate) dropped_reads: Vec<DroppedRead>,
    pub(crate) transfers: Vec<TransferOutcome>,
    pub(crate) forwards: Vec<ForwardOutcome>,
    pub(crate) overdue: Option<Overdue>,
    pub(crate) data_loss: Option<DataLoss>,
    pub(crate) snapshot_needed: Option<Index>,
    /// A description of the entries that a peer needs and that can't be read.
    pub(crate) unreadable: Option<Box<str>>,
}

impl Events {
    /// Returns whether there are buffers to reuse. A node that had such events will have more of them.
    pub(crate) fn has_buffers(&self) -> bool {
        self.read_states.capacity() > 0
            || self.dropped_reads.capacity() > 0
            || self.transfers.capacity() > 0
            || self.forwards.capacity() > 0
    }

    fn is_empty(&self) -> bool {
        self.read_states.is_empty()
            && self.dropped_reads.is_empty()
            && self.transfers.is_empty()
            && self.forwards.is_empty()
            && self.overdue.is_none()
            && self.data_loss.is_none()
            && self.snapshot_needed.is_none()
            && self.unreadable.is_none()
    }
}

impl Outbox {
    /// Frees the memory of empty lists.
    pub(crate) fn shrink_to_fit(&mut self) {
        self.messages.shrink_to_fit();
        self.held.shrink_to_fit();
        self.self_acks.shrink_to_fit();
        self.events.take_if(|events| events.is_empty());
    }

    /// Queues a message. Its kind decides whether it waits for the disk.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(crate) fn push(&mut self, message: Message) {
        if MessageKind::of(&message.body).waits_for_disk {
            push_tight(&mut self.held, message);
        } else {
            push_tight(&mut self.messages, message);
        }
    }

    /// Queues a heartbeat, which may be sent at once. It is created in place, after its memory is reserved.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(crate) fn push_heartbeat(&mut self, make: impl FnOnce() -> Message) {
        self.messages.extend(core::iter::once_with(make));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.messages.is_empty()
            && self.held.is_empty()
            && self.events.as_ref().is_none_or(|events| events.is_empty())
    }

    /// Reports how a leadership transfer ended.
    pub(crate) fn push_transfer(&mut self, to: NodeId, end: TransferEnd) {
        self.events().transfers.push(TransferOutcome { to, end });
    }

    /// Returns the events for the caller, to add one.
    pub(crate) fn events(&mut self) -> &mut Events {
        self.events.get_or_insert_default()
    }
}

/// Reserves memory for exactly as many messages as are expected, unless there is some already.
pub(crate) fn reserve(queue: &mut Vec<Message>, messages: usize) {
    if queue.capacity() == 0 {
        queue.reserve_exact(messages);
    }
}

/// Reserves memory for a single item at first. Most nodes never have two at a time, and there may be many
/// nodes.
#[cfg_attr(not(target_os = "none"), inline(always))]
fn push_tight<T>(list: &mut Vec<T>, one: T) {
    // With nothing to drop if the allocation panics, the item is built in place instead of on the stack.
    let one = ManuallyDrop::new(one);
    while list.len() == list.capacity() {
        make_room(list);
    }
    list.push(ManuallyDrop::into_inner(one));
}

#[cold]
fn make_room<T>(list: &mut Vec<T>) {
    if list.is_empty() { list.reserve_exact(1) } else { list.reserve(1) }
}
