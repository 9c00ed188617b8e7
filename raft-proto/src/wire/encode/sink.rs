//! The interface between the types that list their fields and the code that counts or writes them.

use crate::entry::varint_len;
use crate::wire::numbers::{Key, message};
use crate::{Entries, NodeId};

/// The most bytes that a key and a number take.
pub(super) const MAX_NUMBER_FIELD: usize = 12;

/// A type that is encoded as protobuf fields.
pub(super) trait Fields: Sized {
    /// Puts the fields into `sink`, in the order of their numbers.
    fn put(&self, sink: &mut impl Sink);

    /// Returns the length of the fields as a nested message, without the length prefix.
    fn len(&self) -> usize {
        Length::<true>::of(self)
    }
}

/// Counts or writes fields.
pub(super) trait Sink: Sized {
    fn number(&mut self, key: Key, number: u64);
    fn bytes(&mut self, key: Key, bytes: &[u8]);
    fn message(&mut self, key: Key, fields: &impl Fields);
    fn entries(&mut self, entries: &Entries);

    #[cfg_attr(not(target_os = "none"), inline(always))]
    fn enumeration(&mut self, key: Key, value: i32) {
        self.number(key, u64::from(value.unsigned_abs()));
    }

    #[cfg_attr(not(target_os = "none"), inline(always))]
    fn bool(&mut self, key: Key, value: bool) {
        self.number(key, u64::from(value));
    }

    fn node(&mut self, key: Key, node: Option<NodeId>) {
        self.number(key, node.map_or(0, NodeId::get));
    }

    #[cfg_attr(not(target_os = "none"), inline(always))]
    fn number_unless_zero(&mut self, key: Key, number: u64) {
        if number != 0 {
            self.number(key, number);
        }
    }

    fn bytes_unless_empty(&mut self, key: Key, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.bytes(key, bytes);
        }
    }
}

/// Counts bytes. Unless `EXACT`, it counts a few bytes too many for the entries of a message.
pub(super) struct Length<const EXACT: bool>(usize);

impl<const EXACT: bool> Length<EXACT> {
    /// Returns the length of the fields, without a length prefix.
    #[inline]
    pub(super) fn of(fields: &impl Fields) -> usize {
        let mut len = Length::<EXACT>(0);
        fields.put(&mut len);
        len.0
    }

    /// Adds with wrapping. A message that is too long for memory fails anyway when its buffer is reserved or
    /// written.
    #[inline]
    fn add(&mut self, len: usize) {
        self.0 = self.0.wrapping_add(len);
    }
}

impl<const EXACT: bool> Sink for Length<EXACT> {
    #[inline]
    fn number(&mut self, key: Key, number: u64) {
        self.add(varint_len(key.get().into()) as usize);
        self.add(varint_len(number) as usize);
    }

    #[inline]
    fn bytes(&mut self, key: Key, bytes: &[u8]) {
        self.number(key, bytes.len() as u64);
        self.add(bytes.len());
    }

    #[inline]
    fn message(&mut self, key: Key, fields: &impl Fields) {
        let len = fields.len();
        self.number(key, len as u64);
        self.add(len);
    }

    #[inline]
    fn entries(&mut self, entries: &Entries) {
        if entries.is_empty() {
            return;
        }
        if EXACT {
            for entry in entries {
                let len = entry.encoded_len();
                self.number(message::ENTRIES, len);
                self.add(len as usize);
            }
            return;
        }
        let all = entries.encoded_len();
        // No entry is longer than all of them together, so no length prefix takes more bytes than that of the
        // total. This estimate takes a tenth of the time of counting each entry.
        let head = (varint_len(all) as usize).wrapping_add(1);
        self.add((all as usize).wrapping_add(head.wrapping_mul(entries.len())));
    }
}

/// Counts as if each number were present and had the greatest length, which takes only a few instructions.
pub(super) struct Bound(usize);

impl Bound {
    /// Returns a length that the fields don't exceed.
    #[cfg_attr(not(target_os = "none"), inline(always))]
    pub(super) fn of(fields: &impl Fields) -> usize {
        let mut bound = Bound(0);
        fields.put(&mut bound);
        bound.0
    }

    /// Adds a key, a number, and `len` more bytes.
    #[inline]
    fn add_field(&mut self, len: usize) {
        self.0 = self.0.saturating_add(MAX_NUMBER_FIELD).saturating_add(len);
    }
}

impl Sink for Bound {
    #[inline]
    fn number(&mut self, _: Key, _: u64) {
        self.add_field(0);
    }

    #[inline]
    fn number_unless_zero(&mut self, _: Key, _: u64) {
        self.add_field(0);
    }

    #[inline]
    fn bytes(&mut self, _: Key, bytes: &[u8]) {
        self.add_field(bytes.len());
    }

    #[inline]
    fn message(&mut self, _: Key, fields: &impl Fields) {
        self.add_field(fields.len());
    }

    #[inline]
    fn entries(&mut self, entries: &Entries) {
        if !entries.is_empty() {
            let all = usize::try_from(entries.encoded_len()).unwrap_or(usize::MAX);
            self.0 = self.0.saturating_add(all).saturating_add(entries.len().wrapping_mul(MAX_NUMBER_FIELD));
        }
    }
}
