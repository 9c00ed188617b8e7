//! The nodes of a tree, and their recursive changes.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use super::heads::{Heads, WIDTH};

/// The number of slots by which a node grows. Doubling would leave a third of the memory unused.
const GROWTH: usize = 8;
/// The distance between the slots that a search compares first.
const STRIDE: usize = 5;

/// A key of a tree.
pub(in crate::machine) trait Key: Clone {
    /// Returns the bytes by which keys are ordered first. Keys with equal bytes may have a further order.
    fn bytes(&self) -> &[u8];
}

/// A node. All leaves have the same depth, only the root can be empty, and a branch has at least two
/// children.
#[derive(Clone)]
pub(super) struct Node<K, V> {
    /// The heads of a leaf's keys, or of the bounds of all children except the first.
    heads: Heads,
    pub(super) slots: Slots<K, V>,
}

#[derive(Clone)]
pub(super) enum Slots<K, V> {
    Leaf(Vec<(K, V)>),
    Branch(Vec<Child<K, V>>),
}

#[derive(Clone)]
pub(super) struct Child<K, V> {
    /// A key that is above all keys of earlier children, and not above any key of this child. It has no
    /// meaning at the left edge of the tree.
    pub(super) bound: K,
    /// The number of entries below this child.
    pub(super) len: usize,
    pub(super) node: Arc<Node<K, V>>,
}

impl<K, V> Node<K, V> {
    /// Creates a node without heads. Unless it is an empty leaf, it must be [refreshed](Node::refresh).
    pub(super) fn new(slots: Slots<K, V>) -> Node<K, V> {
        Node { heads: Heads::default(), slots }
    }

    /// Returns the number of entries or children.
    pub(super) fn width(&self) -> usize {
        match &self.slots {
            Slots::Leaf(entries) => entries.len(),
            Slots::Branch(children) => children.len(),
        }
    }

    /// Returns the leaf that has a position, and the position in that leaf.
    pub(super) fn leaf(&self, mut position: usize) -> (&[(K, V)], usize) {
        let mut node = self;
        loop {
            match &node.slots {
                Slots::Branch(children) => node = &children[locate(children, &mut position)].node,
                Slots::Leaf(entries) => return (entries, position),
            }
        }
    }

    /// Returns the child that a search continues in, or the number of a leaf's keys for which `before` holds.
    /// `before` must hold for keys with lower bytes than these, and must not hold for those with higher ones.
    pub(super) fn route(&self, bytes: &[u8], before: impl Fn(&K) -> bool) -> usize {
        let Range { start, end } = self.heads.ties(bytes);
        start
            + match &self.slots {
                Slots::Leaf(entries) => partition(&entries[start..end], |(key, _)| before(key)),
                Slots::Branch(children) => {
                    partition(&children[start + 1..=end], |child| before(&child.bound))
                }
            }
    }

    /// Returns the slot in which a key is or belongs, and whether this is a leaf that has the key.
    pub(super) fn search(&self, bytes: &[u8], probe: &impl Fn(&K) -> Ordering) -> (usize, bool) {
        let Slots::Leaf(entries) = &self.slots else {
            return (self.route(bytes, |key| probe(key).is_le()), false);
        };
        let ties = self.heads.ties(bytes);
        let at = ties.start + partition(&entries[ties.clone()], |(key, _)| probe(key).is_lt());
        (at, at < ties.end && probe(&entries[at].0).is_eq())
    }
}

impl<K: Key, V: Clone> Node<K, V> {
    /// Implements [`Tree::upsert`](super::Tree::upsert). If an entry was added, returns the slot of this node
    /// that grew or was added. The caller must then [split](Node::split) this node.
    pub(super) fn upsert(
        &mut self,
        bytes: &[u8],
        probe: &impl Fn(&K) -> Ordering,
        change: impl FnOnce(Option<(&K, &mut V)>) -> Option<(K, V)>,
    ) -> Option<usize> {
        let (at, found) = self.search(bytes, probe);
        match &mut self.slots {
            Slots::Leaf(entries) if found => {
                let (key, value) = &mut entries[at];
                change(Some((key, value)));
                None
            }
            Slots::Leaf(entries) => {
                insert(entries, at, change(None)?);
                self.heads.insert(at, bytes);
                Some(at)
            }
            Slots::Branch(children) => {
                let child = &mut children[at];
                let node = Arc::make_mut(&mut child.node);
                let grown = node.upsert(bytes, probe, change)?;
                child.len += 1;
                let Some(right) = node.split(grown) else { return Some(at) };
                self.adopt(at, Some(right));
                Some(at + 1)
            }
        }
    }

    /// Splits off a right sibling if this node is too wide. `grown` is the slot that was added last. The
    /// parent must [adopt](Node::adopt) the sibling.
    pub(super) fn split(&mut self, grown: usize) -> Option<Child<K, V>> {
        let width = self.width();
        if width < WIDTH {
            return None;
        }
        // Ascending keys leave almost full nodes behind.
        let at = if grown + 1 == width { width - 2 } else { width / 2 };
        let (bound, len, slots) = match &mut self.slots {
            Slots::Leaf(entries) => {
                let right = split_off(entries, at);
                (right[0].0.clone(), right.len(), Slots::Leaf(right))
            }
            Slots::Branch(children) => {
                let right = split_off(children, at);
                (right[0].bound.clone(), right.iter().map(|child| child.len).sum(), Slots::Branch(right))
            }
        };
        Some(Child { bound, len, node: Arc::new(Node::new(slots)) })
    }

    /// Adds the sibling that was split off the child at `at`, if there is one, and refreshes both.
    pub(super) fn adopt(&mut self, at: usize, right: Option<Child<K, V>>) {
        let Slots::Branch(children) = &mut self.slots else { return };
        let last = at + usize::from(right.is_some());
        if let Some(right) = right {
            children[at].len -= right.len;
            self.heads.insert(at, right.bound.bytes());
            insert(children, at + 1, right);
        }
        for at in at..=last {
            let prefix = match children.get(at + 1).filter(|_| at > 0) {
                Some(next) => shared(children[at].bound.bytes(), next.bound.bytes()),
                None => self.heads.prefix,
            };
            Arc::make_mut(&mut children[at].node).refresh(prefix);
        }
    }

    /// Computes the heads. All keys that can be routed to this node share a prefix of this length.
    fn refresh(&mut self, prefix: usize) {
        self.heads = match &self.slots {
            Slots::Leaf(entries) => Heads::of(prefix, entries.iter().map(|(key, _)| key.bytes())),
            Slots::Branch(children) => {
                Heads::of(prefix, children[1..].iter().map(|child| child.bound.bytes()))
            }
        };
    }

    /// Removes entries from one leaf, and passes them to `take`. Returns their number. `choose` returns the
    /// slots to remove from a leaf, or a range that starts at the child to continue in.
    pub(super) fn remove(
        &mut self,
        choose: &mut impl FnMut(&Self) -> Range<usize>,
        take: &mut impl FnMut(K, V),
    ) -> usize {
        let chosen = choose(self);
        match &mut self.slots {
            Slots::Leaf(entries) => {
                entries.drain(chosen.clone()).for_each(|(key, value)| take(key, value));
                if entries.capacity() > entries.len() + 2 * GROWTH {
                    entries.shrink_to_fit();
                }
                self.heads.remove(chosen.clone());
                chosen.len()
            }
            Slots::Branch(children) => {
                let child = &mut children[chosen.start];
                let node = Arc::make_mut(&mut child.node);
                let removed = node.remove(choose, take);
                child.len -= removed;
                if node.width() < WIDTH / 4 {
                    let at = chosen.start.min(children.len() - 2);
                    let right = merge(children, at);
                    self.heads.remove(at..at + 1);
                    self.adopt(at, right);
                }
                removed
            }
        }
    }
}

/// Merges the child at `at` with the next one. Splits the result evenly if it is too wide.
fn merge<K: Key, V: Clone>(children: &mut Vec<Child<K, V>>, at: usize) -> Option<Child<K, V>> {
    let right = children.remove(at + 1);
    let left = &mut children[at];
    left.len += right.len;
    let node = Arc::make_mut(&mut left.node);
    match (&mut node.slots, Arc::unwrap_or_clone(right.node).slots) {
        (Slots::Leaf(entries), Slots::Leaf(more)) => append(entries, more),
        (Slots::Branch(nodes), Slots::Branch(more)) => append(nodes, more),
        // Siblings have the same depth.
        (Slots::Leaf(_), Slots::Branch(_)) | (Slots::Branch(_), Slots::Leaf(_)) => {}
    }
    node.split(0)
}

/// Returns the length of the prefix that two keys share.
fn shared(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}

/// Returns the number of leading slots for which `before` holds.
///
/// The processor overlaps the cache misses of a scan, but not those of a binary search. So this scans in
/// strides, and then within one stride.
fn partition<T>(slots: &[T], before: impl Fn(&T) -> bool) -> usize {
    let mut at = 0;
    while slots.get(at + STRIDE - 1).is_some_and(&before) {
        at += STRIDE;
    }
    at + slots[at..].iter().take(STRIDE - 1).take_while(|slot| before(slot)).count()
}

/// Returns the child that has a position, or the last child. Makes the position relative to that child.
pub(super) fn locate<K, V>(children: &[Child<K, V>], position: &mut usize) -> usize {
    let last = children.len() - 1;
    for (at, child) in children[..last].iter().enumerate() {
        if *position < child.len {
            return at;
        }
        *position -= child.len;
    }
    last
}

fn insert<T>(slots: &mut Vec<T>, at: usize, slot: T) {
    if slots.len() == slots.capacity() {
        slots.reserve_exact(GROWTH - slots.len() % GROWTH);
    }
    slots.insert(at, slot);
}

/// Returns the slots from `at` on, and frees their space.
pub(super) fn split_off<T>(slots: &mut Vec<T>, at: usize) -> Vec<T> {
    let right = slots.split_off(at);
    if slots.capacity() > at + GROWTH {
        // `shrink_to_fit` may free nothing, because mimalloc keeps a block of which half is still in use.
        // In the history's index, the left half rarely grows again.
        let mut left = Vec::with_capacity(at);
        left.append(slots);
        *slots = left;
    }
    right
}

fn append<T>(slots: &mut Vec<T>, mut more: Vec<T>) {
    if slots.is_empty() {
        *slots = more;
    } else {
        slots.reserve_exact(more.len());
        slots.append(&mut more);
    }
}
