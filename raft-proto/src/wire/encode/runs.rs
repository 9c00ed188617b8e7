//! A fast path for batches of commands, which are nearly all entries.
//!
//! A run consists of commands of one term whose indexes differ only in the last seven bits. Its first command
//! is written field by field. The others get a copy of its term and index, with those bits replaced. If they
//! also have its size, they get a copy of all its bytes up to the data.

use bytes::BytesMut;

use super::sink::{MAX_NUMBER_FIELD, Sink};
use crate::entry::{bytes_field_len, varint_len};
use crate::wire::FAST_PATHS;
use crate::wire::numbers::{entry, message};
use crate::{Entry, Payload, Term};

/// The most bytes that are copied from the first command.
const MAX_COPIED: usize = 16;

/// Writes the entries at the start of `rest` that are in one run with `first`, with which the buffer ends.
/// Returns the other entries.
#[cfg_attr(not(target_os = "none"), inline(always))]
pub(super) fn continue_run<'a>(first: &Entry, rest: &'a [Entry], buf: &mut BytesMut) -> &'a [Entry] {
    match rest.first() {
        Some(next) if FAST_PATHS && Run::of(first).data(next).is_some() => write_run(first, rest, buf),
        Some(_) | None => rest,
    }
}

#[inline(never)]
fn write_run<'a>(first: &Entry, rest: &'a [Entry], buf: &mut BytesMut) -> &'a [Entry] {
    let Some(len) = first.data().map(|data| data.len()) else { return rest };
    // Distances from the end of the buffer.
    let data_key = bytes_field_len(len as u64) as usize;
    let index = data_key.wrapping_add(varint_len(first.index.get()) as usize);
    let term_key = first.encoded_len() as usize;
    let entry_key = bytes_field_len(term_key as u64) as usize;

    let is_same_size = rest.first().and_then(Entry::data).is_some_and(|next| next.len() == len);
    if is_same_size && let Some(head) = Template::copy(buf, entry_key, index, len) {
        Run::of(first).write(head, Some(len), rest, buf)
    } else if let Some(position) = Template::copy(buf, term_key, index, data_key) {
        Run::of(first).write(position, None, rest, buf)
    } else {
        rest
    }
}

/// The term and the index of a run's first command.
#[derive(Clone, Copy)]
struct Run {
    term: Term,
    index: u64,
}

impl Run {
    #[cfg_attr(not(target_os = "none"), inline(always))]
    fn of(first: &Entry) -> Run {
        Run { term: first.term, index: first.index.get() }
    }

    /// Returns the entry's data if the entry belongs to the run.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    fn data(self, entry: &Entry) -> Option<&[u8]> {
        let Payload::Normal(data) = &entry.payload else { return None };
        (entry.term == self.term && (entry.index.get() ^ self.index) < 0x80).then_some(data)
    }

    /// Writes the first entries, as far as they belong to the run, and returns the others. The template holds
    /// the term and the index. With a `size`, it holds all bytes before data of that size, and another size
    /// ends the run.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    fn write<'a>(
        self,
        template: Template,
        size: Option<usize>,
        mut entries: &'a [Entry],
        buf: &mut BytesMut,
    ) -> &'a [Entry] {
        // A template is written with its padding, which must not grow a buffer that was reserved for exactly
        // this message.
        let room = if size.is_some() { MAX_COPIED } else { MAX_NUMBER_FIELD + MAX_COPIED };
        while let [entry, rest @ ..] = entries
            && let Some(data) = self.data(entry)
            && size.is_none_or(|size| size == data.len())
            && buf.capacity().wrapping_sub(buf.len()) >= room
        {
            if size.is_some() {
                template.write(entry, buf);
                buf.extend_from_slice(data);
            } else {
                let len = bytes_field_len(data.len() as u64).wrapping_add(template.len as u64);
                buf.number(message::ENTRIES, len);
                template.write(entry, buf);
                buf.bytes(entry::DATA, data);
            }
            entries = rest;
        }
        entries
    }
}

/// Bytes of a command's encoding that include its index.
#[derive(Clone, Copy)]
struct Template {
    /// The bytes, the first one lowest. The last seven bits of the index are zero.
    bytes: u128,
    len: usize,
    /// The position of those bits, which is below 64.
    index_shift: u32,
}

impl Template {
    /// Copies the bytes from `start` to `end`, among which an index starts at `index`. All three are
    /// distances from the end of the buffer. Returns `None` if the bytes are too many, or if the index starts
    /// too late.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    fn copy(buf: &[u8], start: usize, index: usize, end: usize) -> Option<Template> {
        let len = start.checked_sub(end)?;
        let mut bytes = [0; MAX_COPIED];
        bytes.get_mut(..len)?.copy_from_slice(buf.get(buf.len().checked_sub(start)?..)?.get(..len)?);
        let index_shift = u32::try_from(start.checked_sub(index)?).ok()?.checked_mul(8)?;
        let index_bits = 0x7f_u64.checked_shl(index_shift)?;
        Some(Template { bytes: u128::from_le_bytes(bytes) & !u128::from(index_bits), len, index_shift })
    }

    #[cfg_attr(not(target_os = "none"), inline(always))]
    fn write(self, entry: &Entry, buf: &mut BytesMut) {
        let index = (entry.index.get() & 0x7f).wrapping_shl(self.index_shift);
        let end = buf.len().wrapping_add(self.len);
        // Write all sixteen bytes at once, then cut off the padding.
        buf.extend_from_slice(&(self.bytes | u128::from(index)).to_le_bytes());
        buf.truncate(end);
    }
}
