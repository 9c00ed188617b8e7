//! Four bytes of each key in a node, which decide most comparisons.
//!
//! Keys are behind pointers, so comparing them misses the cache. All keys that are routed to a node lie
//! between two bounds, and so share the prefix of these bounds. The head of a key is the four bytes after
//! that prefix.

use std::ops::Range;

/// The number of slots at which a node is split. Tests use narrow nodes, so that few keys make a deep tree.
pub(super) const WIDTH: usize = if cfg!(test) { 8 } else { 32 };

/// The heads of the keys of a node, in order.
#[derive(Clone, Default)]
pub(super) struct Heads {
    /// The length of the shared prefix, in bytes.
    pub(super) prefix: usize,
    len: usize,
    heads: [u32; WIDTH],
}

impl Heads {
    /// Returns the heads of at most [`WIDTH`] keys that share a prefix of this length.
    pub(super) fn of<'a>(prefix: usize, keys: impl Iterator<Item = &'a [u8]>) -> Heads {
        let mut heads = Heads { prefix, ..Heads::default() };
        keys.for_each(|key| heads.insert(heads.len, key));
        heads
    }

    /// Returns the head of a key. A lower head means a lower key, because a short key is padded with zeros.
    fn head(&self, key: &[u8]) -> u32 {
        u32::from_be_bytes(match key.get(self.prefix..) {
            Some(&[a, b, c, d, ..]) => [a, b, c, d],
            Some(&[a, b, c]) => [a, b, c, 0],
            Some(&[a, b]) => [a, b, 0, 0],
            Some(&[a]) => [a, 0, 0, 0],
            Some([]) | None => [0; 4],
        })
    }

    /// Returns the positions of the keys that have the same head as this one. Earlier keys are lower, and
    /// later keys are higher.
    pub(super) fn ties(&self, key: &[u8]) -> Range<usize> {
        // Counters as narrow as the heads let the compiler compare several at once.
        let (head, mut lower, mut higher) = (self.head(key), 0_u32, 0_u32);
        for other in &self.heads[..self.len] {
            lower += u32::from(*other < head);
            higher += u32::from(*other > head);
        }
        lower as usize..self.len - higher as usize
    }

    /// Adds the head of a key at a position.
    pub(super) fn insert(&mut self, at: usize, key: &[u8]) {
        self.heads.copy_within(at..self.len, at + 1);
        self.heads[at] = self.head(key);
        self.len += 1;
    }

    /// Removes the heads at these positions.
    pub(super) fn remove(&mut self, positions: Range<usize>) {
        self.heads.copy_within(positions.end..self.len, positions.start);
        self.len -= positions.len();
    }
}
