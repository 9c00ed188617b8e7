//! Entries and membership changes.
//!
//! The core's entries have no context. So an entry with more than plain data is *packed* while it is in the
//! core: the mark, the type, the flag `sync_log`, the length of the padding, that of the context as eight
//! bytes, the context, the data, and the padding. A membership change keeps that in its own context, and so
//! comes back byte for byte. No packed entry is ever stored or sent.

use std::borrow::Cow;
use std::mem::take;
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use protobuf::Message as _;
use raft_core::{
    ConfChangeKind, ConfChangeSingle, ConfChangeTransition, ConfChangeV2, Entries, Entry, Index, NodeId,
    Payload, Term,
};
use tikv_proto::ConfChangeI;
use tikv_proto::eraftpb::{self as pb, EntryType};

use super::Field;

/// The beginning of a packed entry. Plain data that [looks packed](looks_packed) is packed too.
const MARK: [u8; 8] = *b"\xff\x00packed";
const HEADER: usize = 19;
/// The length of a packed entry is one less than a multiple of this.
const BLOCK: usize = 16;
const TYPES: [EntryType; 3] =
    [EntryType::EntryNormal, EntryType::EntryConfChange, EntryType::EntryConfChangeV2];

/// Returns whether the entry isn't a command.
#[inline]
pub(crate) fn is_change(entry: &pb::Entry) -> bool {
    entry.entry_type as i32 != EntryType::EntryNormal as i32
}

/// Returns false for the types that only prost decodes.
#[inline]
pub(crate) fn has_known_type(entry: &pb::Entry) -> bool {
    (entry.entry_type as usize) < TYPES.len()
}

/// Returns the bytes that stand for an entry in the core.
#[inline(always)]
pub(crate) fn bytes_of(entry: &mut pb::Entry) -> Bytes {
    if has_only_data(entry) && !looks_packed(&entry.data) {
        take(&mut entry.data).into()
    } else {
        pack(entry)
    }
}

/// Returns whether an entry has nothing but a term, an index and a command.
#[inline(always)]
pub(crate) fn has_only_data(entry: &pb::Entry) -> bool {
    !is_change(entry) && entry.context.is_empty() && !entry.sync_log
}

/// Nearly always the length decides. Reading the data would miss the cache when a follower catches up.
#[inline(always)]
fn looks_packed(data: &[u8]) -> bool {
    data.len() % BLOCK == BLOCK - 1 && data.starts_with(&MARK)
}

#[inline(never)]
fn pack(entry: &pb::Entry) -> Bytes {
    let len = HEADER + entry.context.len() + entry.data.len();
    let padding = BLOCK - 1 - len % BLOCK;
    let mut packed = Vec::with_capacity(len + padding);
    packed.put_slice(&MARK);
    packed.put_slice(&[entry.entry_type as u8, u8::from(entry.sync_log), padding as u8]);
    packed.put_u64(entry.context.len() as u64);
    packed.put_slice(&entry.context);
    packed.put_slice(&entry.data);
    packed.put_bytes(0, padding);
    packed.into()
}

fn unpack(packed: &Bytes, entry: &mut pb::Entry) -> Option<()> {
    let ([.., kind, sync_log, padding], rest) = packed.split_first_chunk::<11>()?;
    let start = usize::try_from(u64::from_be_bytes(*rest.first_chunk()?)).ok()?.checked_add(HEADER)?;
    let data = start..packed.len().checked_sub(usize::from(*padding))?;
    packed.get(data.clone())?;
    entry.set_entry_type(*TYPES.get(usize::from(*kind))?);
    entry.sync_log = *sync_log != 0;
    entry.context = Field::of(&packed.slice(HEADER..start));
    entry.data = Field::of(&packed.slice(data));
    Some(())
}

/// Returns the membership change in an entry, or `None` if it can't be decoded.
pub(crate) fn change_in(entry: &pb::Entry) -> Option<ConfChangeV2> {
    let mut change = pb::ConfChangeV2::default();
    if entry.entry_type as i32 == EntryType::EntryConfChange as i32 {
        let mut single = pb::ConfChange::default();
        single.merge_from_bytes(&entry.data).ok()?;
        kind(single.change_type as i32)?;
        change = single.into_v2();
    } else if entry.entry_type as i32 == EntryType::EntryConfChangeV2 as i32 {
        change.merge_from_bytes(&entry.data).ok()?;
    } else {
        return None;
    }
    Some(ConfChangeV2 { context: pack(entry), ..change_to_core(&change)? })
}

fn kind(number: i32) -> Option<ConfChangeKind> {
    let kinds = [ConfChangeKind::AddVoter, ConfChangeKind::Remove, ConfChangeKind::AddLearner];
    kinds.get(usize::try_from(number).ok()?).copied()
}

/// Returns a change without its context, or `None` if it has an unknown kind or transition.
pub(crate) fn change_to_core(change: &pb::ConfChangeV2) -> Option<ConfChangeV2> {
    use ConfChangeTransition::{Auto, JointExplicit, JointImplicit};
    let step = |step: &pb::ConfChangeSingle| {
        Some(ConfChangeSingle { kind: kind(step.change_type as i32)?, node: NodeId::new(step.node_id) })
    };
    Some(ConfChangeV2 {
        transition: *[Auto, JointImplicit, JointExplicit].get(change.transition as usize)?,
        changes: change.changes.iter().map(step).collect::<Option<_>>()?,
        context: Bytes::new(),
    })
}

/// Returns a membership change without any effect.
pub(crate) fn no_change(context: Bytes) -> ConfChangeV2 {
    ConfChangeV2 { changes: vec![ConfChangeSingle::default()], context, ..ConfChangeV2::default() }
}

/// Translates an entry.
///
/// A node that `joins` knows no members. The core would ask for a snapshot unless the log begins with a
/// membership change, but programs expect the log. So its first entry becomes a change without effect.
#[inline(always)]
pub(crate) fn to_core(entry: &mut pb::Entry, joins: bool) -> Entry {
    let (term, index) = (Term::new(entry.term), Index::new(entry.index));
    let payload = if is_change(entry) || (joins && entry.index == 1) {
        Payload::ConfChangeV2(as_change(entry))
    } else {
        Payload::Normal(bytes_of(entry))
    };
    Entry { term, index, payload }
}

#[cold]
fn as_change(entry: &pb::Entry) -> Arc<ConfChangeV2> {
    Arc::new(change_in(entry).unwrap_or_else(|| no_change(pack(entry))))
}

/// Returns the entry that [`to_core`] was given, or the form of one that the core has appended itself.
#[inline(always)]
pub(crate) fn from_core(entry: &Entry) -> pb::Entry {
    match &entry.payload {
        Payload::Normal(data) if !looks_packed(data) => pb::Entry {
            term: entry.term.get(),
            index: entry.index.get(),
            data: Field::of(data),
            ..pb::Entry::default()
        },
        _ => other_from_core(entry),
    }
}

/// Like [`from_core`]. Takes the data from entries that the core no longer needs.
#[inline]
pub(crate) fn all_from_core(entries: Entries) -> Vec<pb::Entry> {
    entries.map_into(
        #[inline(always)]
        |entry| match entry {
            Cow::Owned(Entry { term, index, payload: Payload::Normal(data) }) if !looks_packed(&data) => {
                pb::Entry { term: term.get(), index: index.get(), data: data.into(), ..pb::Entry::default() }
            }
            other => from_core(&other),
        },
    )
}

#[inline(never)]
fn other_from_core(other: &Entry) -> pb::Entry {
    let mut entry = pb::Entry { term: other.term.get(), index: other.index.get(), ..pb::Entry::default() };
    match &other.payload {
        Payload::Normal(packed) => _ = unpack(packed, &mut entry),
        Payload::ConfChangeV2(change) => _ = unpack(&change.context, &mut entry),
        Payload::LeaveJoint => entry.set_entry_type(EntryType::EntryConfChangeV2),
        Payload::ConfChange(_) | Payload::TermStart | Payload::RefusedChange => {}
    }
    entry
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_entry_comes_back_as_it_was() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..20_000 {
            let mut bytes = || {
                let start =
                    rng.choice([&[][..], &[], &MARK, &MARK[..7], &[0x10, 2, 0x18, 4]]).unwrap().to_vec();
                start
                    .into_iter()
                    .chain((0..rng.choice([0, 0, 6, 7, 12, 23]).unwrap()).map(|_| rng.u8(0..4)))
                    .collect::<Vec<u8>>()
            };
            let mut entry = pb::Entry { data: bytes().into(), context: bytes().into(), ..Default::default() };
            entry.set_entry_type(rng.choice(TYPES).unwrap());
            (entry.term, entry.index, entry.sync_log) = (rng.u64(..), rng.u64(0..3), rng.u8(0..8) == 0);
            let batch = Entries::from([to_core(&mut entry.clone(), rng.bool())]);
            // The first call clones the data, and the second takes it.
            assert_eq!(all_from_core(batch.clone()), [entry.clone()]);
            assert_eq!(all_from_core(batch), [entry]);
        }
    }
}
