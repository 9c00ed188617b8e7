//! Log entries (§5.3) and their size.

use alloc::sync::Arc;

use bytes::Bytes;

use crate::{ConfChange, ConfChangeV2, Index, LogPosition, Term};

/// The kind of an entry's payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EntryKind {
    /// A command for the state machine, or nothing to apply ([`Payload::TermStart`],
    /// [`Payload::RefusedChange`]).
    Normal,
    /// A membership change in the older format.
    ConfChange,
    /// A membership change in the newer format.
    ConfChangeV2,
}

/// The contents of an entry. Membership changes are already decoded: bytes that don't decode never become an
/// entry.
///
/// Entries that only a leader writes have variants of their own, so that a client's empty command is never
/// mistaken for one of them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Payload {
    /// A command for the state machine.
    Normal(Bytes),
    /// A membership change in the older format.
    ConfChange(Arc<ConfChange>),
    /// A membership change in the newer format.
    ConfChangeV2(Arc<ConfChangeV2>),
    /// Nothing to apply. A leader starts its term with this entry, to find out which entries are committed
    /// (§8). It appends another one for each node that catches up.
    TermStart,
    /// Nothing to apply. This entry replaces a membership change that wasn't allowed when it was proposed.
    /// (etcd versions that always write an entry's type start their terms with this one.)
    RefusedChange,
    /// Leaves a joint configuration. A leader appends this entry if the configuration has `auto_leave` set.
    /// It is equivalent to an empty [`ConfChangeV2`](Payload::ConfChangeV2) (thesis §4.3).
    LeaveJoint,
}

impl Default for Payload {
    fn default() -> Payload {
        Payload::Normal(Bytes::new())
    }
}

impl Payload {
    /// Returns the length of the encoded payload in bytes. The limits on uncommitted and in-flight bytes
    /// count this length.
    #[inline]
    pub fn len(&self) -> u64 {
        match self {
            Payload::Normal(data) => count(data.len()),
            Payload::ConfChange(change) => conf_change_len(change),
            Payload::ConfChangeV2(change) => conf_change_v2_len(change),
            Payload::TermStart | Payload::RefusedChange | Payload::LeaveJoint => 0,
        }
    }

    /// Returns the payload's length, and how many bytes it adds to an encoded entry: the type, if it is
    /// written, and the data with its key and length.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(crate) fn lens(&self) -> (u64, u64) {
        if let Payload::Normal(data) = self {
            let len = count(data.len());
            return (len, bytes_field_len(len));
        }
        self.rare_lens()
    }

    #[inline(never)]
    fn rare_lens(&self) -> (u64, u64) {
        let len = self.len();
        let field_len = match self {
            Payload::Normal(_) => bytes_field_len(len),
            Payload::ConfChange(_) | Payload::ConfChangeV2(_) => bytes_field_len(len).saturating_add(2),
            Payload::TermStart => 0,
            Payload::RefusedChange | Payload::LeaveJoint => 2,
        };
        (len, field_len)
    }

    /// Returns whether the payload has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the membership change in the newer format, or `None` if the payload isn't one.
    pub fn as_conf_change(&self) -> Option<ConfChangeV2> {
        match self {
            Payload::Normal(_) | Payload::TermStart | Payload::RefusedChange => None,
            Payload::ConfChange(change) => Some(change.to_v2()),
            Payload::ConfChangeV2(change) => Some(ConfChangeV2::clone(change)),
            Payload::LeaveJoint => Some(ConfChangeV2::default()),
        }
    }

    /// Returns whether the payload is a membership change.
    #[inline]
    pub fn is_conf_change(&self) -> bool {
        matches!(self, Payload::ConfChange(_) | Payload::ConfChangeV2(_) | Payload::LeaveJoint)
    }

    /// Returns the kind of the payload.
    pub fn kind(&self) -> EntryKind {
        match self {
            Payload::Normal(_) | Payload::TermStart | Payload::RefusedChange => EntryKind::Normal,
            Payload::ConfChange(_) => EntryKind::ConfChange,
            Payload::ConfChangeV2(_) | Payload::LeaveJoint => EntryKind::ConfChangeV2,
        }
    }
}

/// An entry of the replicated log (§5.3).
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Entry {
    /// The term of the leader that created it.
    pub term: Term,
    /// The index of the entry in the log.
    pub index: Index,
    /// The contents.
    pub payload: Payload,
}

impl Entry {
    /// Returns an entry that holds a command.
    pub fn normal(term: Term, index: Index, data: Bytes) -> Entry {
        Entry { term, index, payload: Payload::Normal(data) }
    }

    /// Returns the kind of the payload.
    pub fn kind(&self) -> EntryKind {
        self.payload.kind()
    }

    /// Returns the term and index of the entry.
    pub fn position(&self) -> LogPosition {
        LogPosition { term: self.term, index: self.index }
    }

    /// Returns the bytes of the command, or `None` if the entry isn't one.
    pub fn data(&self) -> Option<&Bytes> {
        match &self.payload {
            Payload::Normal(data) => Some(data),
            Payload::ConfChange(_)
            | Payload::ConfChangeV2(_)
            | Payload::TermStart
            | Payload::RefusedChange
            | Payload::LeaveJoint => None,
        }
    }

    /// Returns the length of the entry's protobuf encoding in bytes. The limits on message size and on
    /// batches of committed entries count this length.
    #[inline]
    pub fn encoded_len(&self) -> u64 {
        self.position_len().saturating_add(self.payload.lens().1)
    }

    /// Returns the part of [`encoded_len`](Entry::encoded_len) that the term and the index take.
    #[inline]
    pub(crate) fn position_len(&self) -> u64 {
        varint_len(self.term.get()).saturating_add(varint_len(self.index.get())).saturating_add(2)
    }
}

#[inline]
fn count(len: usize) -> u64 {
    u64::try_from(len).unwrap_or(u64::MAX)
}

/// Returns the length of a number as a varint, which holds seven bits per byte.
#[inline]
pub(crate) const fn varint_len(value: u64) -> u64 {
    // Equals `bits.div_ceil(7)` for 1 to 64 bits, without a division.
    let bits = 64_u32.wrapping_sub((value | 1).leading_zeros());
    (bits.wrapping_mul(9).wrapping_add(64) >> 6) as u64
}

/// Returns the length of a field that holds `len` bytes. It can't wrap if `len` is the length of something in
/// memory.
#[inline]
pub(crate) const fn bytes_field_len(len: u64) -> u64 {
    len.wrapping_add(varint_len(len)).wrapping_add(1)
}

fn context_len(context: &Bytes) -> u64 {
    if context.is_empty() { 0 } else { bytes_field_len(count(context.len())) }
}

fn node_len(node: Option<crate::NodeId>) -> u64 {
    varint_len(node.map_or(0, crate::NodeId::get)).saturating_add(1)
}

fn conf_change_len(change: &ConfChange) -> u64 {
    let id = if change.id == 0 { 0 } else { varint_len(change.id).saturating_add(1) };
    node_len(change.node).saturating_add(2).saturating_add(id).saturating_add(context_len(&change.context))
}

fn conf_change_v2_len(change: &ConfChangeV2) -> u64 {
    change.changes.iter().fold(context_len(&change.context).saturating_add(2), |len, single| {
        len.saturating_add(bytes_field_len(node_len(single.node).saturating_add(2)))
    })
}
