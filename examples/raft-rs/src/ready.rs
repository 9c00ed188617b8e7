//! The work that a node returns to its program.

use std::mem::take;

use tikv_proto::eraftpb::{Entry, HardState, Message, Snapshot};

use crate::convert::message::{self, Sender};
use crate::convert::{self, entry};
use crate::status::{SoftState, StateRole};

/// A confirmed read. Serve it once the state machine has applied `index`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadState {
    /// The index to wait for.
    pub index: u64,
    /// The bytes that were passed to [`read_index`](crate::RawNode::read_index).
    pub request_ctx: Vec<u8>,
}

/// A batch of work to send, store and apply. When that is done, pass it to
/// [`advance`](crate::RawNode::advance).
#[derive(Debug, Default, PartialEq)]
pub struct Ready {
    pub(crate) number: u64,
    pub(crate) ss: Option<SoftState>,
    pub(crate) hs: Option<HardState>,
    pub(crate) read_states: Vec<ReadState>,
    pub(crate) entries: Vec<Entry>,
    /// Boxed, because it is rare and a `Ready` is often moved.
    pub(crate) snapshot: Option<Box<Snapshot>>,
    pub(crate) must_sync: bool,
    pub(crate) messages: Vec<Message>,
    pub(crate) persisted_messages: Vec<Message>,
    pub(crate) committed_entries: Vec<Entry>,
}

/// The work that follows from a durable [`Ready`].
#[derive(Debug, Default, PartialEq)]
pub struct LightReady {
    pub(crate) commit_index: Option<u64>,
    pub(crate) messages: Vec<Message>,
    pub(crate) committed_entries: Vec<Entry>,
}

/// Defines the two methods that return a list and that take it.
macro_rules! lists {
    ($($what:literal $field:ident, $take:ident: $item:ty => $borrowed:ty;)+) => {$(
        #[doc = concat!("Returns ", $what, ".")]
        #[inline]
        pub fn $field(&self) -> &$borrowed {
            &self.$field
        }

        #[doc = concat!("Takes ", $what, ".")]
        #[inline]
        pub fn $take(&mut self) -> Vec<$item> {
            take(&mut self.$field)
        }
    )+};
}

impl LightReady {
    /// Returns the commit index if it has grown. It needs no sync.
    #[inline]
    pub fn commit_index(&self) -> Option<u64> {
        self.commit_index
    }

    lists! {
        "the messages to send" messages, take_messages: Message => [Message];
        "the entries to apply" committed_entries, take_committed_entries: Entry => Vec<Entry>;
    }
}

impl Ready {
    /// Returns the number for [`on_persist_ready`](crate::RawNode::on_persist_ready). The numbers grow, but
    /// not always by one.
    #[inline]
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Returns the role and the leader if they have changed.
    #[inline]
    pub fn ss(&self) -> Option<&SoftState> {
        self.ss.as_ref()
    }

    /// Returns the hard state to store, if it has changed.
    #[inline]
    pub fn hs(&self) -> Option<&HardState> {
        self.hs.as_ref()
    }

    /// Returns the snapshot that replaces the log and the state machine, or an empty one.
    #[inline]
    pub fn snapshot(&self) -> &Snapshot {
        self.snapshot.as_deref().unwrap_or_else(|| protobuf::Message::default_instance())
    }

    /// Returns whether the write must reach the disk before it is acknowledged.
    #[inline]
    pub fn must_sync(&self) -> bool {
        self.must_sync
    }

    lists! {
        "the confirmed reads" read_states, take_read_states: ReadState => Vec<ReadState>;
        "the entries to store" entries, take_entries: Entry => Vec<Entry>;
        "the entries to apply, which are stored already" committed_entries, take_committed_entries: Entry => Vec<Entry>;
        "the messages to send at once" messages, take_messages: Message => [Message];
        "the messages to send after the write" persisted_messages, take_persisted_messages: Message => [Message];
    }

    /// Adds the work of the core's next `Ready`, and takes what it can from that.
    pub(crate) fn absorb(&mut self, next: &mut raft_core::Ready, node: &impl Sender) {
        self.number = next.number;
        if let Some(state) = next.soft_state {
            let (leader_id, raft_state) = (convert::number(state.leader), StateRole::of(state.role));
            self.ss = Some(SoftState { leader_id, raft_state });
        }
        if let Some(state) = next.hard_state {
            self.hs = Some(convert::hard_state_from_core(state));
        }
        if let Some(snapshot) = next.snapshot.take() {
            self.snapshot = Some(Box::new(convert::snapshot_from_core(snapshot)));
            self.entries.clear();
            self.committed_entries.clear();
            self.must_sync = true;
        }
        if let Some(first) = next.entries.first() {
            self.entries.retain(|entry| entry.index < first.index.get());
            for batch in next.entries.batches() {
                append(&mut self.entries, batch.iter().map(entry::from_core));
            }
            next.entries = Default::default();
            self.must_sync = true;
        }
        if !next.committed_entries.is_empty() {
            append(
                &mut self.committed_entries,
                take(&mut next.committed_entries).iter().map(entry::from_core),
            );
        }
        if !next.read_states.is_empty() {
            let read = |read: raft_core::ReadState| ReadState {
                index: read.index.get(),
                request_ctx: read.context.into(),
            };
            self.read_states.extend(next.read_states.drain(..).map(read));
        }
        translate(&mut next.messages, &mut self.messages, node);
        translate(&mut next.persisted_messages, &mut self.persisted_messages, node);
    }
}

#[inline]
fn translate(from: &mut Vec<raft_core::Message>, into: &mut Vec<Message>, node: &impl Sender) {
    if !from.is_empty() {
        append(into, from.drain(..).map(|message| message::from_core(message, node)));
    }
}

/// Extends a list, which is nearly always empty. Collecting is quicker then.
#[inline]
fn append<T>(list: &mut Vec<T>, items: impl Iterator<Item = T>) {
    if list.capacity() == 0 {
        *list = items.collect();
    } else {
        list.extend(items);
    }
}
