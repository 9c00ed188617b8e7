//! An interval tree: finds the ranges that contain a key, without visiting the others.
//!
//! It is a treap, ordered by the ranges' starts. Each node knows the last end in its subtree.

use std::cmp::Ordering;

use bytes::Bytes;

/// The end of a range.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum End {
    /// The range has the keys before this one.
    Before(Bytes),
    Never,
}

impl End {
    /// Returns the end of the keys that a request selects with these fields.
    pub(super) fn of(key: &[u8], range_end: &Bytes) -> End {
        match range_end.as_ref() {
            b"" => End::Before([key, b"\0"].concat().into()),
            b"\0" => End::Never,
            _ => End::Before(range_end.clone()),
        }
    }

    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            End::Before(end) => key < end,
            End::Never => true,
        }
    }
}

type Tree<T> = Option<Box<Node<T>>>;

#[derive(Debug)]
struct Node<T> {
    start: Bytes,
    end: End,
    owner: T,
    /// No node below has a higher one.
    priority: u64,
    last_end: End,
    children: [Tree<T>; 2],
}

impl<T: Ord> Node<T> {
    fn order(&self, start: &[u8], owner: &T) -> Ordering {
        (start, owner).cmp(&(&self.start, &self.owner))
    }

    fn update(&mut self) {
        let last = self.children.iter().flatten().map(|child| &child.last_end).fold(&self.end, Ord::max);
        if *last != self.last_end {
            self.last_end = last.clone();
        }
    }
}

/// Ranges of keys, each with a different owner.
#[derive(Debug)]
pub(super) struct Ranges<T> {
    root: Tree<T>,
    inserted: u64,
}

impl<T> Default for Ranges<T> {
    fn default() -> Ranges<T> {
        Ranges { root: None, inserted: 0 }
    }
}

impl<T: Copy + Ord> Ranges<T> {
    pub(super) fn is_empty(&self) -> bool {
        self.root.is_none()
    }

    pub(super) fn insert(&mut self, start: Bytes, end: End, owner: T) {
        self.inserted += 1;
        // The finaliser of SplitMix64, so that the priorities look random.
        let mix = |n: u64, (shift, factor): (u32, u64)| (n ^ (n >> shift)).wrapping_mul(factor);
        let steps = [(30, 0xbf58_476d_1ce4_e5b9), (27, 0x94d0_49bb_1331_11eb), (31, 1)];
        let priority = steps.into_iter().fold(self.inserted.wrapping_mul(0x9e37_79b9_7f4a_7c15), mix);
        let node = Node { start, last_end: end.clone(), end, owner, priority, children: [None, None] };
        insert(&mut self.root, Box::new(node));
    }

    pub(super) fn remove(&mut self, start: &[u8], owner: T) {
        remove(&mut self.root, start, &owner);
    }

    /// Adds the owners of the ranges that contain a key. Returns the number of nodes that it visited.
    pub(super) fn find(&self, key: &[u8], owners: &mut Vec<T>) -> usize {
        find(&self.root, key, owners)
    }
}

fn insert<T: Ord>(tree: &mut Tree<T>, mut new: Box<Node<T>>) {
    match tree {
        Some(node) if node.priority > new.priority => {
            if new.end > node.last_end {
                node.last_end = new.end.clone();
            }
            let side = usize::from(node.order(&new.start, &new.owner).is_gt());
            insert(&mut node.children[side], new);
        }
        _ => {
            new.children = split(tree.take(), &new.start, &new.owner);
            new.update();
            *tree = Some(new);
        }
    }
}

/// Returns the nodes before a position, and those after it.
fn split<T: Ord>(tree: Tree<T>, start: &[u8], owner: &T) -> [Tree<T>; 2] {
    let Some(mut node) = tree else { return [None, None] };
    let side = usize::from(node.order(start, owner).is_gt());
    let mut parts = split(node.children[side].take(), start, owner);
    node.children[side] = parts[1 - side].take();
    node.update();
    parts[1 - side] = Some(node);
    parts
}

fn join<T: Ord>(parts: [Tree<T>; 2]) -> Tree<T> {
    let mut top = match parts {
        [Some(mut left), Some(right)] if left.priority > right.priority => {
            left.children[1] = join([left.children[1].take(), Some(right)]);
            left
        }
        [left @ Some(_), Some(mut right)] => {
            right.children[0] = join([left, right.children[0].take()]);
            right
        }
        [left, right] => return left.or(right),
    };
    top.update();
    Some(top)
}

fn remove<T: Ord>(tree: &mut Tree<T>, start: &[u8], owner: &T) {
    let Some(node) = tree else { return };
    match node.order(start, owner) {
        Ordering::Equal => *tree = join(std::mem::take(&mut node.children)),
        order => {
            remove(&mut node.children[usize::from(order.is_gt())], start, owner);
            node.update();
        }
    }
}

fn find<T: Copy>(tree: &Tree<T>, key: &[u8], owners: &mut Vec<T>) -> usize {
    let Some(node) = tree.as_ref().filter(|node| node.last_end.is_after(key)) else { return 0 };
    let mut visited = 1 + find(&node.children[0], key, owners);
    if node.start <= key {
        if node.end.is_after(key) {
            owners.push(node.owner);
        }
        visited += find(&node.children[1], key, owners);
    }
    visited
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Keys;

    #[test]
    fn it_finds_the_same_ranges_as_a_list() {
        let mut rng = fastrand::Rng::with_seed(1);
        let key = |rng: &mut fastrand::Rng| (0..rng.usize(0..3)).map(|_| rng.u8(0..5)).collect::<Bytes>();
        let (mut ranges, mut list) = (Ranges::default(), Vec::new());
        for owner in 0..3_000 {
            let (start, end) = (key(&mut rng), key(&mut rng));
            ranges.insert(start.clone(), End::of(&start, &end), owner);
            list.push((start, end, owner));
            while rng.usize(0..400) < list.len() {
                let (start, _, owner) = list.remove(rng.usize(0..list.len()));
                ranges.remove(&start, owner);
            }
            let (key, mut found) = (key(&mut rng), Vec::new());
            ranges.find(&key, &mut found);
            found.sort_unstable();
            let expected = list.iter().filter(|(start, end, _)| Keys::new(start, end).contains(&key));
            assert_eq!(found, expected.map(|(.., owner)| *owner).collect::<Vec<_>>());
        }
    }

    #[test]
    fn it_visits_few_of_the_ranges_without_the_key() {
        let key = |n: u32| Bytes::copy_from_slice(&n.to_be_bytes());
        let mut ranges = Ranges::default();
        (0..20_000).for_each(|n| ranges.insert(key(2 * n), End::Before(key(2 * n + 1)), n));
        ranges.insert(key(0), End::Never, u32::MAX);
        for n in (0..40_000).step_by(97) {
            let mut found = Vec::new();
            assert!(ranges.find(&key(n), &mut found) < 100);
            assert_eq!(found.len(), if n % 2 == 0 { 2 } else { 1 });
        }
    }
}
