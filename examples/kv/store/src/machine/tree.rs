//! An ordered map that is cloned in constant time, and finds entries by key or by position.
//!
//! It is a B+ tree whose clones share their nodes. A change copies the shared nodes on its path, and modifies
//! the other nodes in place. Branches count the entries below each child, so counting a range takes two
//! descents.

mod heads;
mod node;
#[cfg(test)]
mod tests;

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;
use std::{fmt, slice};

pub(super) use node::Key;
use node::{Child, Node, Slots, locate};

/// The map.
///
/// A search takes the [bytes](Key::bytes) of the key that it looks for, and a function that compares a key of
/// the tree with that key. The function must agree with the order of the bytes.
#[derive(Clone)]
pub(super) struct Tree<K, V> {
    root: Arc<Node<K, V>>,
    len: usize,
}

impl<K, V> Default for Tree<K, V> {
    fn default() -> Self {
        Tree { root: Arc::new(Node::new(Slots::Leaf(Vec::new()))), len: 0 }
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for Tree<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter().map(|(key, value)| (key, value))).finish()
    }
}

impl<K, V> Tree<K, V> {
    /// Returns the number of entries.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Returns the entry with a key.
    pub(super) fn find(&self, bytes: &[u8], probe: impl Fn(&K) -> Ordering) -> Option<&(K, V)> {
        let mut node = &*self.root;
        loop {
            let (at, found) = node.search(bytes, &probe);
            match &node.slots {
                Slots::Branch(children) => node = &children[at].node,
                Slots::Leaf(entries) => return entries.get(at).filter(|_| found),
            }
        }
    }

    /// Returns the number of keys for which `before` holds. These keys must precede all others, and include
    /// all with lower bytes and none with higher ones.
    pub(super) fn rank(&self, bytes: &[u8], before: impl Fn(&K) -> bool) -> usize {
        let (mut node, mut rank) = (&*self.root, 0);
        loop {
            let at = node.route(bytes, &before);
            let Slots::Branch(children) = &node.slots else { return rank + at };
            rank += children[..at].iter().map(|child| child.len).sum::<usize>();
            node = &children[at].node;
        }
    }

    /// Returns the entry at the [`rank`](Tree::rank), usually in one descent.
    pub(super) fn seek(&self, bytes: &[u8], before: impl Fn(&K) -> bool) -> Option<&(K, V)> {
        let mut node = &*self.root;
        loop {
            let at = node.route(bytes, &before);
            match &node.slots {
                Slots::Branch(children) => node = &children[at].node,
                Slots::Leaf(entries) => return entries.get(at).or_else(|| self.at(self.rank(bytes, before))),
            }
        }
    }

    /// Returns the entry at a position.
    pub(super) fn at(&self, position: usize) -> Option<&(K, V)> {
        let (entries, at) = self.root.leaf(position);
        entries.get(at)
    }

    /// Returns the entries at these positions, as far as they exist.
    pub(super) fn slice(&self, positions: Range<usize>) -> Iter<'_, K, V> {
        let rest = positions.start..positions.end.min(self.len);
        Iter { root: &self.root, front: [].iter(), rest, back: [].iter() }
    }

    /// Returns all entries.
    pub(super) fn iter(&self) -> Iter<'_, K, V> {
        self.slice(0..self.len)
    }
}

impl<K: Key, V: Clone> Tree<K, V> {
    /// Changes or adds the entry with a key.
    ///
    /// `change` receives the entry if it exists, and must return `None` then. Otherwise it may return an
    /// entry with that key, which is added.
    pub(super) fn upsert(
        &mut self,
        bytes: &[u8],
        probe: impl Fn(&K) -> Ordering,
        change: impl FnOnce(Option<(&K, &mut V)>) -> Option<(K, V)>,
    ) {
        let root = Arc::make_mut(&mut self.root);
        let Some(grown) = root.upsert(bytes, &probe, change) else { return };
        self.len += 1;
        if let Some(right) = root.split(grown) {
            let node = Arc::new(std::mem::replace(root, Node::new(Slots::Leaf(Vec::new()))));
            root.slots = Slots::Branch(vec![Child { bound: right.bound.clone(), len: self.len, node }]);
            root.adopt(0, Some(right));
        }
    }

    /// Adds an entry whose key is above all others.
    pub(super) fn push(&mut self, key: K, value: V) {
        self.upsert(key.bytes(), |_| Ordering::Less, |_| Some((key.clone(), value)));
    }

    /// Returns the value at a position, for changing it.
    pub(super) fn at_mut(&mut self, mut position: usize) -> Option<&mut V> {
        let mut node = Arc::make_mut(&mut self.root);
        loop {
            match &mut node.slots {
                Slots::Branch(children) => {
                    let at = locate(children, &mut position);
                    node = Arc::make_mut(&mut children[at].node);
                }
                Slots::Leaf(entries) => return entries.get_mut(position).map(|(_, value)| value),
            }
        }
    }

    /// Removes the entries at these positions, as far as they exist, and passes them to `take` in order.
    pub(super) fn drain(&mut self, positions: Range<usize>, mut take: impl FnMut(K, V)) {
        let mut left = positions.end.min(self.len).saturating_sub(positions.start);
        while left > 0 {
            let mut position = positions.start;
            let choose = move |node: &Node<K, V>| match &node.slots {
                Slots::Branch(children) => locate(children, &mut position)..children.len(),
                Slots::Leaf(entries) => position..entries.len().min(position + left),
            };
            left -= self.remove_chosen(choose, &mut take);
        }
    }

    /// Removes the entry with a key, and returns it.
    pub(super) fn remove(&mut self, bytes: &[u8], probe: impl Fn(&K) -> Ordering) -> Option<(K, V)> {
        let choose = |node: &Node<K, V>| {
            let (at, found) = node.search(bytes, &probe);
            at..at + usize::from(found)
        };
        let mut removed = None;
        self.remove_chosen(choose, |key, value| removed = Some((key, value)));
        removed
    }

    /// Removes the entry at a position, and returns it.
    pub(super) fn remove_at(&mut self, position: usize) -> Option<(K, V)> {
        let mut removed = None;
        self.drain(position..position + 1, |key, value| removed = Some((key, value)));
        removed
    }

    /// Calls [`Node::remove`] on the root.
    fn remove_chosen(
        &mut self,
        mut choose: impl FnMut(&Node<K, V>) -> Range<usize>,
        mut take: impl FnMut(K, V),
    ) -> usize {
        let root = Arc::make_mut(&mut self.root);
        let removed = root.remove(&mut choose, &mut take);
        self.len -= removed;
        if let Slots::Branch(children) = &root.slots
            && let [only] = &children[..]
        {
            self.root = Arc::clone(&only.node);
        }
        removed
    }
}

/// An iterator over consecutive entries. It descends from the root for each leaf, so it allocates nothing.
#[derive(Clone)]
pub(super) struct Iter<'a, K, V> {
    root: &'a Node<K, V>,
    front: slice::Iter<'a, (K, V)>,
    /// The positions between `front` and `back`.
    rest: Range<usize>,
    back: slice::Iter<'a, (K, V)>,
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = &'a (K, V);

    fn next(&mut self) -> Option<&'a (K, V)> {
        if self.front.len() == 0 && !self.rest.is_empty() {
            let (entries, at) = self.root.leaf(self.rest.start);
            self.front = entries[at..entries.len().min(at + self.rest.len())].iter();
            self.rest.start += self.front.len();
        }
        self.front.next().or_else(|| self.back.next())
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let len = self.front.len() + self.rest.len() + self.back.len();
        (len, Some(len))
    }
}

impl<K, V> DoubleEndedIterator for Iter<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.back.len() == 0 && !self.rest.is_empty() {
            let (entries, at) = self.root.leaf(self.rest.end - 1);
            self.back = entries[(at + 1).saturating_sub(self.rest.len())..=at].iter();
            self.rest.end -= self.back.len();
        }
        self.back.next_back().or_else(|| self.front.next_back())
    }
}

impl<K, V> ExactSizeIterator for Iter<'_, K, V> {}
