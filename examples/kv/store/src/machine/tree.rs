//! An ordered map that is cloned in constant time, and finds entries by key or by position.
//!
//! It is a B+ tree whose clones share their nodes. A change copies the shared nodes on its path, and modifies
//! the other nodes in place. Branches count the entries below each child, so counting a range takes two
//! descents.

#[cfg(test)]
mod tests;

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;
use std::{fmt, mem, slice};

/// The number of slots by which a node grows. Doubling would leave a third of the memory unused.
const GROWTH: usize = 8;

/// The map. A node has at most `WIDTH` entries or children, which must be at least 8.
#[derive(Clone)]
pub(super) struct Tree<K, V, const WIDTH: usize = 32> {
    root: Arc<Node<K, V>>,
    len: usize,
}

/// A node. All leaves have the same depth, only the root can be empty, and a branch has at least two children.
#[derive(Clone)]
enum Node<K, V> {
    Leaf(Vec<(K, V)>),
    Branch(Vec<Child<K, V>>),
}

#[derive(Clone)]
struct Child<K, V> {
    /// A key that is above all keys of earlier children, and not above any key of this child. Searches ignore
    /// it in the first child of a branch.
    bound: K,
    /// The number of entries below this child.
    len: usize,
    node: Arc<Node<K, V>>,
}

impl<K, V, const WIDTH: usize> Default for Tree<K, V, WIDTH> {
    fn default() -> Self {
        Tree { root: Arc::new(Node::Leaf(Vec::new())), len: 0 }
    }
}

impl<K: fmt::Debug, V: fmt::Debug, const WIDTH: usize> fmt::Debug for Tree<K, V, WIDTH> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter().map(|(key, value)| (key, value))).finish()
    }
}

impl<K, V, const WIDTH: usize> Tree<K, V, WIDTH> {
    /// Returns the number of entries.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Returns the entry with a key. `probe` compares its argument with that key.
    pub(super) fn find(&self, probe: impl Fn(&K) -> Ordering) -> Option<&(K, V)> {
        let mut node = &*self.root;
        loop {
            match node {
                Node::Branch(children) => node = &children[route(children, |key| probe(key).is_le())].node,
                Node::Leaf(entries) => {
                    return entries.get(entries.binary_search_by(|(key, _)| probe(key)).ok()?);
                }
            }
        }
    }

    /// Returns the number of keys for which `before` holds. These keys must precede all others.
    pub(super) fn rank(&self, before: impl Fn(&K) -> bool) -> usize {
        let (mut node, mut rank) = (&*self.root, 0);
        loop {
            match node {
                Node::Branch(children) => {
                    let at = route(children, &before);
                    rank += children[..at].iter().map(|child| child.len).sum::<usize>();
                    node = &children[at].node;
                }
                Node::Leaf(entries) => return rank + entries.partition_point(|(key, _)| before(key)),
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

impl<K: Clone, V: Clone, const WIDTH: usize> Tree<K, V, WIDTH> {
    /// Changes or adds the entry with a key. `probe` compares its argument with that key.
    ///
    /// `change` receives the entry if it exists, and must return `None` then. Otherwise it may return an entry
    /// with that key, which is added.
    pub(super) fn upsert(
        &mut self,
        probe: impl Fn(&K) -> Ordering,
        change: impl FnOnce(Option<(&K, &mut V)>) -> Option<(K, V)>,
    ) {
        let root = Arc::make_mut(&mut self.root);
        let Some(at) = root.upsert::<WIDTH>(&probe, change) else { return };
        self.len += 1;
        if let Some(right) = root.split::<WIDTH>(at) {
            let node = Arc::new(mem::replace(root, Node::Leaf(Vec::new())));
            let left = Child { bound: right.bound.clone(), len: self.len - right.len, node };
            *root = Node::Branch(vec![left, right]);
        }
    }

    /// Adds an entry whose key is above all others.
    pub(super) fn push(&mut self, key: K, value: V) {
        self.upsert(|_| Ordering::Less, |_| Some((key, value)));
    }

    /// Returns the value at a position, for changing it.
    pub(super) fn at_mut(&mut self, mut position: usize) -> Option<&mut V> {
        let mut node = Arc::make_mut(&mut self.root);
        loop {
            match node {
                Node::Branch(children) => {
                    let at = locate(children, &mut position);
                    node = Arc::make_mut(&mut children[at].node);
                }
                Node::Leaf(entries) => return entries.get_mut(position).map(|(_, value)| value),
            }
        }
    }

    /// Removes the entries at these positions, as far as they exist, and passes them to `take` in order.
    pub(super) fn drain(&mut self, positions: Range<usize>, mut take: impl FnMut(K, V)) {
        let mut left = positions.end.min(self.len).saturating_sub(positions.start);
        while left > 0 {
            let root = Arc::make_mut(&mut self.root);
            let removed = root.drain_leaf::<WIDTH>(positions.start, left, &mut take);
            left -= removed;
            self.len -= removed;
            if let Node::Branch(children) = root
                && let [only] = &children[..]
            {
                self.root = Arc::clone(&only.node);
            }
        }
    }

    /// Removes the entry with a key, and returns it. `probe` compares its argument with that key.
    pub(super) fn remove(&mut self, probe: impl Fn(&K) -> Ordering) -> Option<(K, V)> {
        let position = self.rank(|key| probe(key).is_lt());
        self.at(position).filter(|(key, _)| probe(key).is_eq())?;
        self.remove_at(position)
    }

    /// Removes the entry at a position, and returns it.
    pub(super) fn remove_at(&mut self, position: usize) -> Option<(K, V)> {
        let mut removed = None;
        self.drain(position..position + 1, |key, value| removed = Some((key, value)));
        removed
    }
}

impl<K, V> Node<K, V> {
    /// Returns the number of entries or children.
    fn width(&self) -> usize {
        match self {
            Node::Leaf(entries) => entries.len(),
            Node::Branch(children) => children.len(),
        }
    }

    /// Returns the leaf that has a position, and the position in that leaf.
    fn leaf(&self, mut position: usize) -> (&[(K, V)], usize) {
        let mut node = self;
        loop {
            match node {
                Node::Branch(children) => node = &children[locate(children, &mut position)].node,
                Node::Leaf(entries) => return (entries, position),
            }
        }
    }
}

impl<K: Clone, V: Clone> Node<K, V> {
    /// Implements [`Tree::upsert`]. If an entry was added, returns the slot of this node that grew or was
    /// added. The caller must then [split](Node::split) this node.
    fn upsert<const WIDTH: usize>(
        &mut self,
        probe: &impl Fn(&K) -> Ordering,
        change: impl FnOnce(Option<(&K, &mut V)>) -> Option<(K, V)>,
    ) -> Option<usize> {
        match self {
            Node::Leaf(entries) => match entries.binary_search_by(|(key, _)| probe(key)) {
                Ok(at) => {
                    let (key, value) = &mut entries[at];
                    change(Some((key, value)));
                    None
                }
                Err(at) => {
                    insert::<_, WIDTH>(entries, at, change(None)?);
                    Some(at)
                }
            },
            Node::Branch(children) => {
                let at = route(children, |key| probe(key).is_le());
                let child = &mut children[at];
                let node = Arc::make_mut(&mut child.node);
                let grown = node.upsert::<WIDTH>(probe, change)?;
                child.len += 1;
                let Some(right) = node.split::<WIDTH>(grown) else { return Some(at) };
                child.len -= right.len;
                insert::<_, WIDTH>(children, at + 1, right);
                Some(at + 1)
            }
        }
    }

    /// Splits off a right sibling if this node is too wide. `grown` is the slot that was added last.
    fn split<const WIDTH: usize>(&mut self, grown: usize) -> Option<Child<K, V>> {
        let width = self.width();
        if width <= WIDTH {
            return None;
        }
        // Ascending keys leave almost full nodes behind.
        let at = if grown + 1 == width { width - 2 } else { width / 2 };
        Some(match self {
            Node::Leaf(entries) => {
                let right = split_off(entries, at);
                Child { bound: right[0].0.clone(), len: right.len(), node: Arc::new(Node::Leaf(right)) }
            }
            Node::Branch(children) => {
                let right = split_off(children, at);
                let len = right.iter().map(|child| child.len).sum();
                Child { bound: right[0].bound.clone(), len, node: Arc::new(Node::Branch(right)) }
            }
        })
    }

    /// Removes at most `most` entries from a position on, up to the end of their leaf. Returns their number.
    fn drain_leaf<const WIDTH: usize>(
        &mut self,
        mut position: usize,
        most: usize,
        take: &mut impl FnMut(K, V),
    ) -> usize {
        match self {
            Node::Leaf(entries) => {
                let removed = most.min(entries.len() - position);
                entries.drain(position..position + removed).for_each(|(key, value)| take(key, value));
                if entries.capacity() > entries.len() + 2 * GROWTH {
                    entries.shrink_to_fit();
                }
                removed
            }
            Node::Branch(children) => {
                let at = locate(children, &mut position);
                let child = &mut children[at];
                let node = Arc::make_mut(&mut child.node);
                let removed = node.drain_leaf::<WIDTH>(position, most, take);
                child.len -= removed;
                if node.width() < WIDTH / 4 {
                    rebalance::<K, V, WIDTH>(children, at.min(children.len() - 2));
                }
                removed
            }
        }
    }
}

/// Merges the child at `at` with the next one, and splits the result evenly if it is too wide.
fn rebalance<K: Clone, V: Clone, const WIDTH: usize>(children: &mut Vec<Child<K, V>>, at: usize) {
    let right = children.remove(at + 1);
    let left = &mut children[at];
    left.len += right.len;
    let node = Arc::make_mut(&mut left.node);
    match (&mut *node, Arc::unwrap_or_clone(right.node)) {
        (Node::Leaf(entries), Node::Leaf(more)) => append(entries, more),
        (Node::Branch(nodes), Node::Branch(more)) => append(nodes, more),
        // Siblings have the same depth.
        (Node::Leaf(_), Node::Branch(_)) | (Node::Branch(_), Node::Leaf(_)) => {}
    }
    if let Some(right) = node.split::<WIDTH>(0) {
        left.len -= right.len;
        children.insert(at + 1, right);
    }
}

/// Returns the last child for whose bound `before` holds, or the first child.
fn route<K, V>(children: &[Child<K, V>], before: impl Fn(&K) -> bool) -> usize {
    children[1..].partition_point(|child| before(&child.bound))
}

/// Returns the child that has a position, or the last child. Makes the position relative to that child.
fn locate<K, V>(children: &[Child<K, V>], position: &mut usize) -> usize {
    let last = children.len() - 1;
    for (at, child) in children[..last].iter().enumerate() {
        if *position < child.len {
            return at;
        }
        *position -= child.len;
    }
    last
}

fn insert<T, const WIDTH: usize>(slots: &mut Vec<T>, at: usize, slot: T) {
    if slots.len() == slots.capacity() {
        slots.reserve_exact(GROWTH.min(WIDTH + 1 - slots.len()));
    }
    slots.insert(at, slot);
}

fn split_off<T>(slots: &mut Vec<T>, at: usize) -> Vec<T> {
    let right = slots.split_off(at);
    if slots.capacity() > at + GROWTH {
        slots.shrink_to_fit();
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
