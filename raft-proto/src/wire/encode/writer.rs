//! Writes fields to a buffer.
//!
//! Each write checks the buffer's capacity and stores its length, and a write of variable length calls
//! `memcpy`. So a number and the last byte of its key are put together in registers, and take one write of
//! constant length.

use bytes::{BufMut, BytesMut};

use super::runs;
use super::sink::{Fields, Sink};
use crate::wire::numbers::{Key, message};
use crate::{Entries, Entry};

/// A buffer that grows, or that has enough space.
trait Buffer {
    fn write(&mut self, bytes: &[u8]);

    /// Writes the first entries of `rest` if they resemble the entry just written, and if the buffer has a
    /// faster way for them. Returns the other entries.
    #[inline]
    fn continue_run<'a>(&mut self, _written: &Entry, rest: &'a [Entry]) -> &'a [Entry] {
        rest
    }
}

impl Buffer for BytesMut {
    #[cfg_attr(not(target_os = "none"), inline(always))]
    fn write(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }

    #[inline]
    fn continue_run<'a>(&mut self, written: &Entry, rest: &'a [Entry]) -> &'a [Entry] {
        runs::continue_run(written, rest, self)
    }
}

/// A buffer of the caller's choice, whose bytes can't be read back.
pub(super) struct AnyBuffer<'a, B>(pub(super) &'a mut B);

impl<B: BufMut> Buffer for AnyBuffer<'_, B> {
    #[cfg_attr(not(target_os = "none"), inline(always))]
    fn write(&mut self, bytes: &[u8]) {
        self.0.put_slice(bytes);
    }
}

impl<B: Buffer> Sink for B {
    #[cfg_attr(not(target_os = "none"), inline(always))]
    fn number(&mut self, key: Key, number: u64) {
        // A key takes at most two bytes.
        let key = match key.get() {
            key @ 0..0x80 => key as u8,
            key => {
                self.write(&[key as u8 | 0x80]);
                (key >> 7) as u8
            }
        };
        let (low, middle, high) = (number as u8, (number >> 7) as u8, (number >> 14) as u8);
        match number {
            0..0x80 => self.write(&[key, low]),
            0x80..0x4000 => self.write(&[key, low | 0x80, middle]),
            0x4000..0x20_0000 => self.write(&[key, low | 0x80, middle | 0x80, high]),
            _ => write_long(self, key, number),
        }
    }

    #[cfg_attr(not(target_os = "none"), inline(always))]
    fn bytes(&mut self, key: Key, bytes: &[u8]) {
        self.number(key, bytes.len() as u64);
        self.write(bytes);
    }

    #[cfg_attr(not(target_os = "none"), inline(always))]
    fn message(&mut self, key: Key, fields: &impl Fields) {
        self.number(key, fields.len() as u64);
        fields.put(self);
    }

    #[inline]
    fn entries(&mut self, entries: &Entries) {
        if !entries.is_empty() {
            write_entries(self, entries);
        }
    }
}

fn write_entries(buf: &mut impl Buffer, mut entries: &[Entry]) {
    while let [entry, rest @ ..] = entries {
        buf.message(message::ENTRIES, entry);
        entries = buf.continue_run(entry, rest);
    }
}

/// Writes the last byte of a key, and a number of at least four bytes.
#[inline(never)]
fn write_long(buf: &mut impl Buffer, key: u8, number: u64) {
    // Spread the low 56 bits over eight bytes: into two groups of 28 bits, four of 14, and eight of 7.
    let word = (number & 0x0fff_ffff) | (number << 4 & 0x0fff_ffff_0000_0000);
    let word = (word & 0x0000_3fff_0000_3fff) | (word << 2 & 0x3fff_0000_3fff_0000);
    let word = word.wrapping_add(word & 0x3f80_3f80_3f80_3f80);
    // The highest bit of a byte says that another one follows. Bit 63 is the highest bit of the ninth byte,
    // and also the only bit of the tenth.
    let (continued, ninth) = (0x8080_8080_8080_8080_u64, (number >> 56) as u8);
    // Indexes are mostly at the short end, and ids that are hashes at the long one.
    match number {
        _ if number >> 28 == 0 => write_first::<5>(buf, key, word | continued >> 40, 0),
        _ if number >> 35 == 0 => write_first::<6>(buf, key, word | continued >> 32, 0),
        _ if number >> 63 != 0 => write_first::<11>(buf, key, word | continued, ninth),
        _ if number >> 56 != 0 => write_first::<10>(buf, key, word | continued, ninth),
        _ if number >> 49 != 0 => write_first::<9>(buf, key, word | continued >> 8, 0),
        _ if number >> 42 != 0 => write_first::<8>(buf, key, word | continued >> 16, 0),
        _ => write_first::<7>(buf, key, word | continued >> 24, 0),
    }
}

/// Writes the first `LEN` bytes of a key's last byte and a number of ten bytes.
#[cfg_attr(not(target_os = "none"), inline(always))]
fn write_first<const LEN: usize>(buf: &mut impl Buffer, key: u8, first_eight: u64, ninth: u8) {
    let mut bytes = [key, 0, 0, 0, 0, 0, 0, 0, 0, ninth, 1];
    let [_, middle @ .., _, _] = &mut bytes;
    *middle = first_eight.to_le_bytes();
    buf.write(bytes.get(..LEN).unwrap_or_default());
}
