//! The work that a node returns to its program.

use std::cell::Cell;
use std::mem::take;

use tikv_proto::eraftpb::{Entry, HardState, Message, Snapshot};

use crate::convert::message::{self, Sender};
use crate::convert::{self, entry};
use crate::status::{SoftState, StateRole};

/// The number of items above which the memory of a list isn't kept.
const KEEP_CAPACITY: usize = 256;

thread_local! {
    /// The memory for the next `Ready`, which all nodes of a thread share.
    static FINISHED: Cell<Option<Box<Work>>> = const { Cell::new(None) };
}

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
pub struct Ready(pub(crate) Box<Work>);

/// The contents of a [`Ready`]. They stay in one place, because a `Ready` is often moved.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Work {
    pub(crate) number: u64,
    pub(crate) ss: Option<SoftState>,
    pub(crate) hs: Option<HardState>,
    pub(crate) read_states: Vec<ReadState>,
    pub(crate) entries: Vec<Entry>,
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
    ($($what:literal $field:ident $(in $inner:tt)?, $take:ident: $item:ty => $borrowed:ty;)+) => {$(
        #[doc = concat!("Returns ", $what, ".")]
        #[inline]
        pub fn $field(&self) -> &$borrowed {
            &self$(.$inner)?.$field
        }

        #[doc = concat!("Takes ", $what, ".")]
        #[inline]
        pub fn $take(&mut self) -> Vec<$item> {
            take(&mut self$(.$inner)?.$field)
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
        self.0.number
    }

    /// Returns the role and the leader if they have changed.
    #[inline]
    pub fn ss(&self) -> Option<&SoftState> {
        self.0.ss.as_ref()
    }

    /// Returns the hard state to store, if it has changed.
    #[inline]
    pub fn hs(&self) -> Option<&HardState> {
        self.0.hs.as_ref()
    }

    /// Returns the snapshot that replaces the log and the state machine, or an empty one.
    #[inline]
    pub fn snapshot(&self) -> &Snapshot {
        self.0.snapshot.as_deref().unwrap_or_else(|| protobuf::Message::default_instance())
    }

    /// Returns whether the write must reach the disk before it is acknowledged.
    #[inline]
    pub fn must_sync(&self) -> bool {
        self.0.must_sync
    }

    lists! {
        "the confirmed reads" read_states in 0, take_read_states: ReadState => Vec<ReadState>;
        "the entries to store" entries in 0, take_entries: Entry => Vec<Entry>;
        "the entries to apply, which are stored already" committed_entries in 0, take_committed_entries: Entry => Vec<Entry>;
        "the messages to send at once" messages in 0, take_messages: Message => [Message];
        "the messages to send after the write" persisted_messages in 0, take_persisted_messages: Message => [Message];
    }
}

impl Work {
    /// Returns no work, if possible in the memory of the last that was finished on this thread.
    #[inline]
    pub(crate) fn none() -> Box<Work> {
        FINISHED.try_with(Cell::take).ok().flatten().unwrap_or_default()
    }

    /// Drops the work, and keeps its memory.
    #[inline]
    pub(crate) fn finish(mut self: Box<Work>) {
        let Work {
            number: _,
            ss,
            hs,
            read_states,
            entries,
            snapshot,
            must_sync,
            messages,
            persisted_messages,
            committed_entries,
        } = &mut *self;
        (*ss, *hs, *snapshot, *must_sync) = (None, None, None, false);
        clear(read_states);
        clear(entries);
        clear(messages);
        clear(persisted_messages);
        clear(committed_entries);
        _ = FINISHED.try_with(|finished| finished.set(Some(self)));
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
            self.entries.truncate(self.entries.partition_point(|entry| entry.index < first.index.get()));
            for batch in next.entries.batches() {
                append(&mut self.entries, batch.iter().map(entry::from_core));
            }
            next.entries = Default::default();
            self.must_sync = true;
        }
        if !next.committed_entries.is_empty() {
            let mut entries = entry::all_from_core(take(&mut next.committed_entries));
            if self.committed_entries.is_empty() {
                self.committed_entries = entries;
            } else {
                self.committed_entries.append(&mut entries);
            }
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
        let before = into.len();
        append(into, from.iter().map(|_| Message::default()));
        for (message, empty) in from.iter_mut().zip(into.iter_mut().skip(before)) {
            message::from_core(message, empty, node);
        }
        from.clear();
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

#[inline(always)]
fn clear<T>(list: &mut Vec<T>) {
    if list.capacity() > KEEP_CAPACITY {
        *list = Vec::new();
    } else if !list.is_empty() {
        list.clear();
    }
}
