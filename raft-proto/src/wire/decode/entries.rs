//! Decodes entries: single ones, and those of a message directly into their final memory.

use alloc::sync::Arc;
use core::ops::Range;

use bytes::{Buf, Bytes};

use super::changes::{read_conf_change, read_conf_change_v2};
use super::{NESTED, Result, index, term};
use crate::entries::Sums;
use crate::entry::bytes_field_len;
use crate::wire::numbers::{entry, entry_type, message};
use crate::wire::reader::Reader;
use crate::wire::{DecodeError, FAST_PATHS, Flaw};
use crate::{Entries, Entry, Index, Payload, Term};

/// The entries of a message, not yet decoded.
#[derive(Clone, Copy, Default)]
pub(super) struct RawEntries {
    /// The position of the first entry's key in the input.
    start: usize,
    pub(super) count: usize,
}

impl RawEntries {
    /// Counts and skips the entries that are next in the reader, as far as their keys take a single byte.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(super) fn count(&mut self, reader: &mut Reader<'_>) -> Result<(), Flaw> {
        loop {
            let here = *reader;
            if !reader.eat(message::ENTRIES) {
                return Ok(());
            }
            reader.bytes()?;
            self.note(here);
            // The start of the next entry is known only after this one's length has been read, so the
            // processor would wait for each length. It needn't if the next entry turns out to start with the
            // same bytes, including the length.
            let len = reader.position().wrapping_sub(here.position());
            let head: Option<&[u8; 4]> =
                here.peek().filter(|head| head.last().is_some_and(|last| *last < 0x80));
            while head.is_some() && reader.peek() == head && reader.advance(len).is_some() {
                self.note(here);
            }
        }
    }

    /// Records one more entry. `here` is the position of its key.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(super) fn note(&mut self, here: Reader<'_>) {
        if self.count == 0 {
            self.start = here.position();
        }
        self.count = self.count.wrapping_add(1);
    }

    /// Returns a reader that is positioned before the first entry.
    pub(super) fn reader(self, source: &[u8]) -> Reader<'_> {
        Reader::of(source, self.start..source.len())
    }

    pub(super) fn check(self, source: &[u8]) -> Result<(), Flaw> {
        let mut reader = self.reader(source);
        (0..self.count).try_for_each(|_| RawEntry::read(next_entry(&mut reader)?, NESTED).map(drop))
    }

    /// Reads the entries of an append. A lone command takes `source` for its data, which saves two changes of
    /// the reference count. No entries are left to check then.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(super) fn read(&mut self, source: &mut Bytes) -> Result<Entries> {
        if self.count == 0 {
            return Ok(Entries::default());
        }
        if FAST_PATHS
            && self.count == 1
            && let Some(Command { term, index, data, .. }) =
                Command::read(next_entry(&mut self.reader(source))?)
            && !data.is_empty()
        {
            self.count = 0;
            return Ok(Entries::lone(Entry::normal(term, index, take_slice(source, data))));
        }
        self.read_batch(source)
    }

    #[inline(never)]
    fn read_batch(self, source: &Bytes) -> Result<Entries> {
        let mut reader = EntriesReader {
            reader: self.reader(source),
            source,
            last_len: 0,
            template: RunTemplate::NEVER,
            sums: Sums::default(),
        };
        Entries::filled(self.count, |entries| {
            // Slice four payloads before moving the first one into its entry. A processor that reads back
            // data it has just written, with another access size, stalls until the write is done.
            let (fours, rest) = entries.as_chunks_mut::<4>();
            for [a, b, c, d] in fours {
                let (at_a, at_b) = (reader.next(a)?, reader.next(b)?);
                let (at_c, at_d) = (reader.next(c)?, reader.next(d)?);
                let (of_a, of_b) = (source.slice(at_a), source.slice(at_b));
                let (of_c, of_d) = (source.slice(at_c), source.slice(at_d));
                put(a, of_a);
                put(b, of_b);
                put(c, of_c);
                put(d, of_d);
            }
            for entry in rest {
                let at = reader.next(entry)?;
                put(entry, source.slice(at));
            }
            Ok(reader.sums)
        })
    }

    pub(super) fn read_proposals(self, source: &Bytes) -> Result<Entries> {
        let mut reader = self.reader(source);
        Entries::filled(self.count, |entries| {
            let mut sums = Sums::default();
            for entry in entries {
                *entry = RawEntry::read(next_entry(&mut reader)?, NESTED)?.proposal(source)?;
                sums.add_entry(entry);
            }
            Ok(sums)
        })
    }
}

/// Takes the bytes, and returns a range of them.
#[cfg_attr(not(target_os = "none"), inline(always))]
fn take_slice(source: &mut Bytes, range: Range<usize>) -> Bytes {
    let mut bytes = core::mem::take(source);
    bytes.truncate(range.end);
    bytes.advance(range.start.min(bytes.len()));
    bytes
}

/// Returns a reader for the next entry of a message. Skips other fields before it.
#[cfg_attr(not(target_os = "none"), inline(always))]
pub(super) fn next_entry<'a>(reader: &mut Reader<'a>) -> Result<Reader<'a>, Flaw> {
    if !reader.eat(message::ENTRIES) {
        reader.pass_until(message::ENTRIES)?;
    }
    reader.message()
}

/// Puts a command's data into its entry. An entry without data is already complete.
#[cfg_attr(not(target_os = "none"), inline(always))]
fn put(entry: &mut Entry, data: Bytes) {
    if !data.is_empty() {
        // The old payload owns no memory, so it needn't be dropped.
        core::mem::forget(core::mem::replace(&mut entry.payload, Payload::Normal(data)));
    }
}

/// The state of decoding the entries of a message.
struct EntriesReader<'a> {
    /// Positioned before the first entry that hasn't been read.
    reader: Reader<'a>,
    source: &'a Bytes,
    /// The length of the previous entry.
    last_len: usize,
    template: RunTemplate,
    sums: Sums,
}

impl EntriesReader<'_> {
    /// Reads an entry. Returns the range of the data that must still be put into it, which is empty if the
    /// entry is complete.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    fn next(&mut self, entry: &mut Entry) -> Result<Range<usize>> {
        if let Some((index, data)) = self.template.read(&mut self.reader) {
            entry.term = self.template.term;
            entry.index = index;
            self.sums.add(self.template.encoded_len, data.len() as u64);
            return Ok(data);
        }
        self.next_of_any_kind(entry)
    }

    #[inline(never)]
    fn next_of_any_kind(&mut self, entry: &mut Entry) -> Result<Range<usize>> {
        let start = self.reader;
        let reader = next_entry(&mut self.reader)?;
        // An entry without data is complete. The empty range tells the caller.
        let command = Command::read(reader).filter(|command| !command.data.is_empty());
        let Some(command) = command else {
            *entry = RawEntry::read(reader, NESTED)?.entry(self.source)?;
            self.sums.add_entry(entry);
            return Ok(0..0);
        };
        entry.term = command.term;
        entry.index = command.index;
        let data_len = command.data.len() as u64;
        let encoded_len = entry.position_len().wrapping_add(bytes_field_len(data_len));
        self.sums.add(encoded_len, data_len);
        // Two entries of equal length may be the start of a run.
        let len = self.reader.position().wrapping_sub(start.position());
        if len == self.last_len {
            self.template = RunTemplate::new(start, len, &command, encoded_len).unwrap_or(RunTemplate::NEVER);
        }
        self.last_len = len;
        Ok(command.data)
    }
}

/// An entry of the usual form: a command whose fields have the order in which this crate writes them.
struct Command {
    term: Term,
    index: Index,
    /// The position of the index in the input.
    index_at: usize,
    data: Range<usize>,
}

impl Command {
    /// Returns `None` if the entry has another form or is invalid.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    fn read(mut reader: Reader<'_>) -> Option<Command> {
        if !reader.eat(entry::TERM) {
            return None;
        }
        let raw_term = reader.varint().ok()?;
        if !reader.eat(entry::INDEX) {
            return None;
        }
        let index_at = reader.position();
        let raw_index = reader.varint().ok()?;
        if !reader.eat(entry::DATA) {
            return None;
        }
        let data = reader.bytes().ok()?;
        if !reader.is_at_end() {
            return None;
        }
        Some(Command { term: term(raw_term).ok()?, index: index(raw_index).ok()?, index_at, data })
    }
}

/// The common properties of commands whose encodings differ, before the data, only in the last seven bits of
/// the index. In a batch of commands of one size, that is nearly all of them.
struct RunTemplate {
    /// The first sixteen bytes, the first one lowest, and a mask of the bits that must match.
    head: u128,
    mask: u128,
    data_at: usize,
    len: usize,
    /// The length of each command as this crate encodes it.
    encoded_len: u64,
    term: Term,
    /// The index without its last seven bits, and the position of those bits in `head`.
    index: u64,
    index_shift: u32,
}

impl RunTemplate {
    /// Matches no entry, because it is longer than any input.
    const NEVER: RunTemplate = RunTemplate {
        head: 0,
        mask: u128::MAX,
        data_at: 0,
        len: usize::MAX,
        encoded_len: 0,
        term: Term::ZERO,
        index: 0,
        index_shift: 0,
    };

    /// Returns the template of commands like this one, or `None` if its data starts too late. `start` is the
    /// position of the entry's key, and `len` the length of the entry from there.
    fn new(start: Reader<'_>, len: usize, command: &Command, encoded_len: u64) -> Option<RunTemplate> {
        let bits = |place: usize| place.checked_sub(start.position())?.checked_mul(8)?.try_into().ok();
        let index_shift: u32 = bits(command.index_at)?;
        let ignored = u128::MAX.checked_shl(bits(command.data.start)?).unwrap_or_default();
        let data_at = command.data.start.checked_sub(start.position())?;
        (data_at <= 16 && index_shift < 64).then_some(RunTemplate {
            head: u128::from_le_bytes(*start.peek()?),
            mask: !(ignored | 0x7f_u128.wrapping_shl(index_shift)),
            data_at,
            len,
            encoded_len,
            term: command.term,
            index: command.index.get() & !0x7f,
            index_shift,
        })
    }

    /// Reads an entry that matches the template. Returns its index, and the range of its data.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    fn read(&self, reader: &mut Reader<'_>) -> Option<(Index, Range<usize>)> {
        let head = u128::from_le_bytes(*reader.peek()?);
        if (head ^ self.head) & self.mask != 0 {
            return None;
        }
        let start = reader.position();
        reader.advance(self.len)?;
        let index = self.index | (head as u64).wrapping_shr(self.index_shift) & 0x7f;
        Some((Index::new(index), start.wrapping_add(self.data_at)..reader.position()))
    }
}

/// The field values of an entry. Only here does a missing field differ from a zero one.
#[derive(Default)]
pub(super) struct RawEntry {
    kind: Option<i32>,
    term: u64,
    index: u64,
    pub(super) data: Option<Range<usize>>,
}

impl RawEntry {
    #[inline(never)]
    pub(super) fn read(mut reader: Reader<'_>, depth: u8) -> Result<RawEntry, Flaw> {
        let mut raw = RawEntry::default();
        while let Some(key) = reader.key()? {
            match key {
                entry::TYPE => raw.kind = Some(reader.int32()?),
                entry::TERM => raw.term = reader.varint()?,
                entry::INDEX => raw.index = reader.varint()?,
                entry::DATA => raw.data = Some(reader.bytes()?),
                key => reader.other(key, entry::has, depth)?,
            }
        }
        Ok(raw)
    }

    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(super) fn entry(self, source: &Bytes) -> Result<Entry> {
        Ok(Entry {
            term: term(self.term)?,
            index: index(self.index)?,
            payload: payload(self.kind, self.data, source)?,
        })
    }

    /// Returns an entry without a position in the log. Clients propose only commands and membership changes,
    /// so missing data counts as empty data.
    fn proposal(self, source: &Bytes) -> Result<Entry> {
        let data = Some(self.data.unwrap_or_default());
        Ok(Entry { payload: payload(self.kind, data, source)?, ..Entry::default() })
    }
}

/// Returns the payload. An entry without data was written by a leader itself, and its type tells which one it
/// is.
#[cfg_attr(not(target_os = "none"), inline(always))]
fn payload(kind: Option<i32>, data: Option<Range<usize>>, source: &Bytes) -> Result<Payload> {
    Ok(match (kind.unwrap_or_default(), data) {
        (entry_type::NORMAL, Some(data)) => Payload::Normal(source.slice(data)),
        (entry_type::NORMAL, None) if kind.is_some() => Payload::RefusedChange,
        (entry_type::NORMAL, None) => Payload::TermStart,
        (entry_type::CONF_CHANGE, data) => Payload::ConfChange(Arc::new(read_conf_change(
            Reader::of(source, data.unwrap_or_default()),
            source,
        )?)),
        (entry_type::CONF_CHANGE_V2, Some(data)) => {
            Payload::ConfChangeV2(Arc::new(read_conf_change_v2(Reader::of(source, data), source)?))
        }
        (entry_type::CONF_CHANGE_V2, None) => Payload::LeaveJoint,
        (unknown, _) => return Err(DecodeError::UnknownEntryType(unknown)),
    })
}
