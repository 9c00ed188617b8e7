//! A fast path for batches of similar commands, which are nearly all entries.

use bytes::{BufMut, BytesMut};

use super::super::numbers::{Key, entry, message};
use crate::{Entry, Payload, Term};

/// The common properties of commands whose encodings differ, before the data, only in the last seven bits of
/// the index. In a batch of commands of one size, nearly all commands are in one run.
#[derive(Clone, Copy)]
pub(super) struct Run {
    term: Term,
    index: u64,
    len: usize,
}

impl Run {
    /// Returns the run that the entry belongs to, or `None` if it isn't a command.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(super) fn of(entry: &Entry) -> Option<Run> {
        let Payload::Normal(data) = &entry.payload else { return None };
        Some(Run { term: entry.term, index: entry.index.get(), len: data.len() })
    }

    /// Returns whether the entry belongs to the run.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(super) fn has(&self, entry: &Entry) -> bool {
        let Payload::Normal(data) = &entry.payload else { return false };
        data.len() == self.len && entry.term == self.term && (entry.index.get() ^ self.index) < 0x80
    }
}

/// The encoding of a run's commands up to their data: at most sixteen bytes, the first one lowest.
pub(super) struct Head {
    bytes: u128,
    len: usize,
    /// The position of the last seven bits of the index, counted in bits. They are zero in `bytes`.
    index_shift: u32,
}

impl Head {
    /// Returns `None` if the entry isn't a command, has little data, or has unusually large numbers.
    #[inline]
    pub(super) fn new(entry: &Entry) -> Option<Head> {
        let Payload::Normal(data) = &entry.payload else { return None };
        let term = Varint::new(entry.term.get())?;
        let index = Varint::new(entry.index.get() & !0x7f)?;
        let data_len = Varint::new(data.len() as u64)?;
        // The inner part has three keys, three numbers and the data.
        let numbers = term.len.wrapping_add(index.len).wrapping_add(data_len.len).wrapping_add(3);
        let len = Varint::new(u64::from(numbers).wrapping_add(data.len() as u64))?;

        let mut head = Varint { bytes: 0, len: 0 };
        head.push(message::ENTRIES, len)?;
        head.push(entry::TERM, term)?;
        let index_at = head.len.wrapping_add(1);
        head.push(entry::INDEX, index)?;
        head.push(entry::DATA, data_len)?;
        // The index must start in the lower half, the only part that `put` changes. `put` writes sixteen
        // bytes at once, so the entry must have at least as many. Otherwise a buffer reserved for exactly
        // this message could be too short at its end.
        (index_at < 8 && data.len().saturating_add(head.len as usize) >= 16).then_some(Head {
            bytes: head.bytes,
            len: head.len as usize,
            index_shift: index_at.wrapping_mul(8),
        })
    }

    #[inline]
    pub(super) fn put(&self, entry: &Entry, buf: &mut BytesMut) {
        let Payload::Normal(data) = &entry.payload else { return };
        let index = (entry.index.get() & 0x7f).wrapping_shl(self.index_shift);
        let end = buf.len().wrapping_add(self.len);
        // Write all sixteen bytes at once, then cut off the unused ones.
        buf.put_u128_le(self.bytes | u128::from(index));
        buf.truncate(end);
        buf.put_slice(data);
    }
}

/// Up to sixteen bytes of an encoding, the first one lowest.
#[derive(Clone, Copy)]
struct Varint {
    bytes: u128,
    len: u32,
}

impl Varint {
    /// Encodes a number, or returns `None` if it takes more than eight bytes.
    #[inline]
    fn new(number: u64) -> Option<Varint> {
        let mut bytes = 0;
        let mut rest = number;
        for len in 0..8_u32 {
            let shift = len.wrapping_mul(8);
            if rest < 0x80 {
                return Some(Varint {
                    bytes: u128::from(bytes | rest.wrapping_shl(shift)),
                    len: len.wrapping_add(1),
                });
            }
            bytes |= (rest & 0x7f | 0x80).wrapping_shl(shift);
            rest >>= 7;
        }
        None
    }

    /// Appends a field, or returns `None` if there is no space left.
    #[inline]
    fn push(&mut self, key: Key, number: Varint) -> Option<()> {
        let shift = self.len.wrapping_mul(8);
        let len = self.len.wrapping_add(number.len).wrapping_add(1);
        self.bytes |= (u128::from(key.get()) | number.bytes << 8).checked_shl(shift)?;
        self.len = len;
        (len <= 16).then_some(())
    }
}
