//! Reads protobuf field by field, without knowing any message type.

use core::ops::Range;

use super::Flaw;
use super::numbers::{Key, WireType};

type Result<T> = core::result::Result<T, Flaw>;

/// The number of levels to which messages and groups may nest, as in most implementations.
pub(super) const DEPTH: u8 = 100;

/// Reads the fields of one message in the order in which they were written.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reader<'a> {
    /// The input, up to the end of the message.
    bytes: &'a [u8],
    /// The position of the next byte to read.
    at: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader { bytes, at: 0 }
    }

    #[inline]
    pub(super) fn is_at_end(&self) -> bool {
        self.at == self.bytes.len()
    }

    /// Returns the key of the next field, or `None` at the end. The caller must then read the field's value.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(super) fn key(&mut self) -> Result<Option<Key>> {
        if self.is_at_end() {
            return Ok(None);
        }
        let key = u32::try_from(self.varint()?).map_err(|_| Flaw::FieldNumber)?;
        Ok(Some(Key::read(key)))
    }

    /// Skips the key of the next field if it is `key`, and returns whether it was. `key` must take a single
    /// byte. This is a quick way to read fields in their usual order.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(super) fn eat(&mut self, key: Key) -> bool {
        let is_next = self.bytes.get(self.at).is_some_and(|byte| u32::from(*byte) == key.get());
        if is_next {
            self.at = self.at.wrapping_add(1);
        }
        is_next
    }

    /// Reads a number.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(super) fn varint(&mut self) -> Result<u64> {
        let mut value = 0;
        for place in 0..10_u32 {
            let at = self.at.wrapping_add(place as usize);
            let byte = *self.bytes.get(at).ok_or(Flaw::Truncated)?;
            value |= u64::from(byte & 0x7f).wrapping_shl(place.wrapping_mul(7));
            // Only one bit of the tenth byte fits into 64 bits.
            if byte < if place == 9 { 2 } else { 0x80 } {
                self.at = at.wrapping_add(1);
                return Ok(value);
            }
        }
        Err(Flaw::VarintTooLong)
    }

    /// Reads a number if the next field has this key, which must take a single byte. Returns zero otherwise.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(super) fn number_if_next(&mut self, key: Key) -> Result<u64> {
        if self.eat(key) { self.varint() } else { Ok(0) }
    }

    /// Reads an `int32` or an enum. Bits that don't fit are cut off.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(super) fn int32(&mut self) -> Result<i32> {
        Ok(self.varint()? as i32)
    }

    /// Reads a `sint64` (zigzag), whose lowest bit is the sign.
    pub(super) fn sint64(&mut self) -> Result<i64> {
        let value = self.varint()?;
        Ok((value >> 1).cast_signed() ^ (value & 1).cast_signed().wrapping_neg())
    }

    pub(super) fn bool(&mut self) -> Result<bool> {
        Ok(self.varint()? != 0)
    }

    /// Reads a length, skips that many bytes, and returns their range in the input.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(super) fn bytes(&mut self) -> Result<Range<usize>> {
        let len = self.varint()?;
        self.take(len)
    }

    /// Returns a reader for a nested message.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(super) fn message(&mut self) -> Result<Reader<'a>> {
        let range = self.bytes()?;
        Ok(Reader::of(self.bytes, range))
    }

    /// Returns the position of the next byte in the input.
    pub(super) fn position(&self) -> usize {
        self.at
    }

    /// Returns the next `N` bytes, or `None` if fewer are left.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(super) fn peek<const N: usize>(&self) -> Option<&'a [u8; N]> {
        self.bytes.get(self.at..)?.first_chunk()
    }

    /// Skips `len` bytes, or returns `None` if fewer are left.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(super) fn advance(&mut self, len: usize) -> Option<()> {
        let end = self.at.checked_add(len)?;
        if end > self.bytes.len() {
            return None;
        }
        self.at = end;
        Some(())
    }

    /// Returns a reader for the message in this range of the input.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(super) fn of(bytes: &'a [u8], range: Range<usize>) -> Reader<'a> {
        Reader { bytes: bytes.get(..range.end).unwrap_or_default(), at: range.start }
    }

    /// Skips a field that the message type doesn't define, as a later version might write. Returns an error
    /// if the field number is known, because then its wire type is wrong. `depth` limits how deep groups may
    /// nest in the field.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(super) fn other(&mut self, key: Key, is_known: fn(u32) -> bool, depth: u8) -> Result<()> {
        self.at = other(self.bytes, self.at, key, is_known, depth)?;
        Ok(())
    }

    /// Skips fields up to the first one with this key, and skips its key.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(super) fn pass_until(&mut self, key: Key) -> Result<()> {
        self.at = pass_until(self.bytes, self.at, key)?;
        Ok(())
    }

    /// Skips the value of a field. Recurses at most [`DEPTH`] times, in small frames.
    fn skip(&mut self, key: Key, depth: u8) -> Result<()> {
        let depth = depth.checked_sub(1).ok_or(Flaw::TooDeep)?;
        match wire_type(key)? {
            WireType::Varint => self.varint().map(drop),
            WireType::Fixed64 => self.take(8).map(drop),
            WireType::Delimited => self.bytes().map(drop),
            WireType::Fixed32 => self.take(4).map(drop),
            WireType::GroupStart => loop {
                let inner = self.key()?.ok_or(Flaw::Truncated)?;
                if wire_type(inner)? == WireType::GroupEnd && inner.field() == key.field() {
                    return Ok(());
                }
                self.skip(inner, depth)?;
            },
            WireType::GroupEnd => Err(Flaw::GroupEnd),
        }
    }

    #[cfg_attr(not(target_os = "none"), inline(always))]
    fn take(&mut self, len: u64) -> Result<Range<usize>> {
        let start = self.at;
        usize::try_from(len).ok().and_then(|len| self.advance(len)).ok_or(Flaw::Truncated)?;
        Ok(start..self.at)
    }
}

#[cold]
#[inline(never)]
fn other(bytes: &[u8], at: usize, key: Key, is_known: fn(u32) -> bool, depth: u8) -> Result<usize> {
    let mut reader = Reader { bytes, at };
    wire_type(key)?;
    if is_known(key.field()) {
        return Err(Flaw::WrongWireType);
    }
    reader.skip(key, depth)?;
    Ok(reader.at)
}

#[cold]
#[inline(never)]
fn pass_until(bytes: &[u8], at: usize, wanted: Key) -> Result<usize> {
    let mut reader = Reader { bytes, at };
    loop {
        let key = reader.key()?.ok_or(Flaw::Truncated)?;
        if key == wanted {
            return Ok(reader.at);
        }
        reader.skip(key, DEPTH)?;
    }
}

fn wire_type(key: Key) -> Result<WireType> {
    if key.field() == 0 {
        return Err(Flaw::FieldNumber);
    }
    key.wire_type().ok_or(Flaw::UnknownWireType)
}
