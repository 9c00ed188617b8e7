//! Bytes whose clones share their pages, so that each version of a file costs only what has changed.

use std::ops::Range;
use std::sync::Arc;

const PAGE: usize = 4096;
const CHILDREN: usize = 8;

/// A sparse array whose clones share their elements. The digits of an index are the path to its node.
#[derive(Clone, Debug, Default)]
pub(super) struct Trie<T> {
    value: T,
    children: [Option<Arc<Trie<T>>>; CHILDREN],
}

impl<T: Clone + Default> Trie<T> {
    pub(super) fn get(&self, index: usize) -> Option<&T> {
        if index == 0 {
            Some(&self.value)
        } else {
            self.children[index % CHILDREN].as_ref()?.get(index / CHILDREN)
        }
    }

    pub(super) fn get_mut(&mut self, index: usize) -> &mut T {
        if index == 0 {
            return &mut self.value;
        }
        Arc::make_mut(self.children[index % CHILDREN].get_or_insert_default()).get_mut(index / CHILDREN)
    }
}

/// The bytes of a file. Those that no page holds are zero.
#[derive(Clone, Debug, Default)]
pub(super) struct Pages {
    pages: Arc<Trie<Option<Arc<Vec<u8>>>>>,
    length: usize,
}

impl Pages {
    pub(super) fn len(&self) -> usize {
        self.length
    }

    fn page(&self, number: usize) -> &[u8] {
        self.pages.get(number).and_then(Option::as_deref).map_or(&[], Vec::as_slice)
    }

    fn page_mut(&mut self, number: usize) -> &mut Vec<u8> {
        Arc::make_mut(Arc::make_mut(&mut self.pages).get_mut(number).get_or_insert_default())
    }

    /// Returns the bytes in a range, with zeros after the end.
    pub(super) fn read(&self, range: Range<usize>) -> Vec<u8> {
        let mut bytes = vec![0; range.len()];
        for (number, start, part) in parts(range) {
            let held = self.page(number).get(start..).unwrap_or_default();
            let count = held.len().min(part.len());
            bytes[part][..count].copy_from_slice(&held[..count]);
        }
        bytes
    }

    pub(super) fn write(&mut self, offset: usize, bytes: &[u8]) {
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
    pub(super) fn copy_from(&mut self, other: &Pages, range: Range<usize>) {
        self.write(range.start, &other.read(range.start..range.end.min(self.length)));
    }

    pub(super) fn set_len(&mut self, length: usize) {
        for (number, start, _) in parts(length..self.length) {
            if self.page(number).len() > start {
                self.page_mut(number).truncate(start);
            }
        }
        self.length = length;
    }
}

/// Splits a range. Returns each part's page, its offset in that page, and its place within the range.
fn parts(Range { start, end }: Range<usize>) -> impl Iterator<Item = (usize, usize, Range<usize>)> {
    (start / PAGE..end.div_ceil(PAGE)).filter(move |_| start < end).map(move |number| {
        let first = start.max(number * PAGE);
        (number, first % PAGE, first - start..end.min((number + 1) * PAGE) - start)
    })
}
