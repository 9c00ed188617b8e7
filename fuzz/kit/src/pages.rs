//! Bytes whose clones share their pages, so that each version of a file costs only what has changed.

use std::ops::Range;
use std::sync::Arc;

use crate::hash::{mix_all, mix_bytes};

const PAGE: usize = 4096;
const CHILDREN: usize = 8;

/// A sparse array whose clones share their elements. The digits of an index are the path to its node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trie<T> {
    value: T,
    children: Vec<Option<Arc<Trie<T>>>>,
}

impl<T: Clone + Default> Trie<T> {
    pub(crate) fn get(&self, index: usize) -> Option<&T> {
        if index == 0 {
            Some(&self.value)
        } else {
            self.children.get(index % CHILDREN)?.as_ref()?.get(index / CHILDREN)
        }
    }

    pub(crate) fn get_mut(&mut self, index: usize) -> &mut T {
        if index == 0 {
            return &mut self.value;
        }
        self.children.resize(self.children.len().max(index % CHILDREN + 1), None);
        Arc::make_mut(self.children[index % CHILDREN].get_or_insert_default()).get_mut(index / CHILDREN)
    }
}

/// The bytes of a file. Those that no page holds are zero.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pages {
    pages: Arc<Trie<Option<Arc<Vec<u8>>>>>,
    length: usize,
    digest: u64,
}

impl Pages {
    pub(crate) fn len(&self) -> usize {
        self.length
    }

    /// Returns a hash of the changes that have led to these bytes.
    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    fn page(&self, number: usize) -> &[u8] {
        self.pages.get(number).and_then(Option::as_deref).map_or(&[], Vec::as_slice)
    }

    fn page_mut(&mut self, number: usize) -> &mut Vec<u8> {
        Arc::make_mut(Arc::make_mut(&mut self.pages).get_mut(number).get_or_insert_default())
    }

    /// Returns the bytes in a range, with zeros after the end.
    pub(crate) fn read(&self, range: Range<usize>) -> Vec<u8> {
        let mut bytes = vec![0; range.len()];
        self.read_into(range.start, &mut bytes);
        bytes
    }

    pub(crate) fn read_into(&self, offset: usize, bytes: &mut [u8]) {
        for (number, start, part) in parts(offset..offset + bytes.len()) {
            let held = self.page(number).get(start..).unwrap_or_default();
            let count = held.len().min(part.len());
            let (data, zeros) = bytes[part].split_at_mut(count);
            data.copy_from_slice(&held[..count]);
            zeros.copy_from_slice(&[0; PAGE][..zeros.len()]);
        }
    }

    pub(crate) fn write(&mut self, offset: usize, bytes: &[u8]) {
        self.digest = mix_bytes(mix_all([self.digest, offset as u64]), bytes);
        for (number, start, part) in parts(offset..offset + bytes.len()) {
            self.length = self.length.max(offset + part.end);
            let (page, end) = (self.page_mut(number), start + part.len());
            if page.len() < end {
                page.extend_from_slice(&[0; PAGE][page.len()..end]);
            }
            page[start..end].copy_from_slice(&bytes[part]);
        }
    }

    /// Overwrites a range with the bytes of another version, without growing.
    pub(crate) fn copy_from(&mut self, other: &Pages, range: Range<usize>) {
        self.write(range.start, &other.read(range.start..range.end.min(self.length)));
    }

    pub(crate) fn set_len(&mut self, length: usize) {
        for (number, start, _) in parts(length..self.length) {
            if self.page(number).len() > start {
                self.page_mut(number).truncate(start);
            }
        }
        (self.length, self.digest) = (length, mix_all([self.digest, length as u64]));
    }
}

/// Splits a range. Returns each part's page, its offset in that page, and its place within the range.
fn parts(Range { start, end }: Range<usize>) -> impl Iterator<Item = (usize, usize, Range<usize>)> {
    (start / PAGE..end.div_ceil(PAGE)).filter(move |_| start < end).map(move |number| {
        let first = start.max(number * PAGE);
        (number, first % PAGE, first - start..end.min((number + 1) * PAGE) - start)
    })
}
