//! Compares the tree with `BTreeMap`.

use std::collections::BTreeMap;

use fastrand::Rng;

use super::*;

/// A key whose bytes share long prefixes with those of its neighbours, vary in length, and are the same for
/// several numbers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Name(Vec<u8>, u32);

impl Key for Name {
    fn bytes(&self) -> &[u8] {
        &self.0
    }
}

fn name(number: u32) -> Name {
    let digits = (0..8).rev().map(|place| (number / 3 / 3_u32.pow(place) % 3) as u8);
    let mut bytes: Vec<u8> = digits.flat_map(|digit| [digit; 2]).collect();
    while bytes.pop_if(|last| *last == 0 && (number / 3).is_multiple_of(2)).is_some() {}
    Name(bytes, number)
}

type Numbers = Tree<Name, u32>;

fn set(tree: &mut Numbers, key: &Name, value: u32) -> Option<u32> {
    let mut before = None;
    tree.upsert(
        &key.0,
        |other| other.cmp(key),
        |entry| {
            before = entry.map(|(_, old)| std::mem::replace(old, value));
            before.is_none().then(|| (key.clone(), value))
        },
    );
    before
}

/// Checks the invariants of a node whose keys must be in `keys`. Returns its depth and its number of entries.
fn check_node(node: &Node<Name, u32>, keys: Range<&Name>) -> (usize, usize) {
    assert!(node.width() < heads::WIDTH);
    match &node.slots {
        Slots::Leaf(entries) => {
            assert!(entries.iter().all(|(key, _)| keys.contains(&key)));
            (0, entries.len())
        }
        Slots::Branch(children) => {
            assert!(children.len() >= 2);
            let depths = children.iter().enumerate().map(|(at, child)| {
                let start = if at == 0 { keys.start } else { &child.bound };
                let end = children.get(at + 1).map_or(keys.end, |next| &next.bound);
                let (depth, len) = check_node(&child.node, start..end);
                assert!(len == child.len && len > 0);
                depth
            });
            let depths: Vec<_> = depths.collect();
            assert!(depths.iter().all(|depth| *depth == depths[0]));
            (depths[0] + 1, children.iter().map(|child| child.len).sum())
        }
    }
}

fn check(tree: &Numbers, map: &BTreeMap<Name, u32>, rng: &mut Rng) -> usize {
    let (depth, len) = check_node(&tree.root, &Name(vec![], 0)..&Name(vec![9], 0));
    assert_eq!((len, tree.len()), (map.len(), map.len()));
    let all: Vec<_> = map.iter().map(|(key, value)| (key.clone(), *value)).collect();
    assert!(tree.iter().eq(&all));
    let (start, end) = (rng.usize(..len + 2), rng.usize(..len + 2));
    assert_eq!(tree.at(start), all.get(start));
    let mut expected = all.get(start..end.min(len)).unwrap_or_default().iter();
    let mut found = tree.slice(start..end);
    for _ in 0..expected.len() + 2 {
        assert_eq!(found.len(), expected.len());
        if rng.bool() {
            assert_eq!(found.next(), expected.next());
        } else {
            assert_eq!(found.next_back(), expected.next_back());
        }
    }
    depth
}

#[test]
fn the_tree_and_its_clones_behave_like_ordered_maps() {
    let mut deepest = 0;
    for seed in 0..cases::of(24) {
        let rng = &mut Rng::with_seed(seed);
        let (mut tree, mut map) = (Numbers::default(), BTreeMap::new());
        let mut clones = Vec::new();
        for step in 0..3_000 {
            // The tree grows, and then shrinks.
            let adds = if step < 2_000 { 90 } else { 20 };
            let key = name(match seed % 3 {
                0 => rng.u32(..3_000),
                1 => step + rng.u32(..4),
                _ => 3_000 - step + rng.u32(..4),
            });
            assert_eq!(tree.find(&key.0, |other| other.cmp(&key)).map(|(_, value)| value), map.get(&key));
            let position = rng.usize(..map.len() + 2);
            match rng.u8(..100) {
                dice if dice < adds => assert_eq!(set(&mut tree, &key, step), map.insert(key.clone(), step)),
                dice if dice < 96 => {
                    assert_eq!(tree.remove(&key.0, |other| other.cmp(&key)), map.remove_entry(&key))
                }
                96 => {
                    tree.at_mut(position).into_iter().for_each(|value| *value = step);
                    map.values_mut().nth(position).into_iter().for_each(|value| *value = step);
                }
                97 => clones.push((tree.clone(), map.clone())),
                _ => {
                    let count = rng.usize(..if step < 2_000 { 20 } else { 400 });
                    let mut expected = map.keys().skip(position).take(count).cloned().collect::<Vec<_>>();
                    expected.reverse();
                    tree.drain(position..position + count, |key, value| {
                        assert_eq!((expected.pop(), map.remove(&key)), (Some(key), Some(value)));
                    });
                    assert!(expected.is_empty());
                }
            }
            if step % 100 == 0 {
                let next = tree.seek(&key.0, |other| *other < key).map(|(next, _)| next);
                assert_eq!(next, map.range(&key..).next().map(|(next, _)| next));
                assert_eq!(tree.rank(&key.0, |other| *other < key), map.range(..key).count());
                deepest = deepest.max(check(&tree, &map, rng));
            }
        }
        tree.drain(0..usize::MAX, |_, _| {});
        clones.push((tree, BTreeMap::new()));
        for (tree, map) in &clones {
            check(tree, map, rng);
        }
    }
    assert!(deepest >= 3);
}

#[test]
fn a_change_copies_only_shared_nodes_on_its_path() {
    let mut tree = Tree::<Name, Arc<()>>::default();
    let value = Arc::new(());
    (0..10_000).for_each(|key| tree.push(Name(vec![], key), Arc::clone(&value)));
    let place = |tree: &Tree<Name, Arc<()>>| tree.at(5_000).map(std::ptr::from_ref);
    let before = place(&tree);
    tree.at_mut(5_000);
    assert_eq!(place(&tree), before);

    let clone = tree.clone();
    tree.at_mut(5_000);
    assert_eq!(place(&clone), before);
    assert!((10_002..=10_008).contains(&Arc::strong_count(&value)));
}

/// An allocator may shrink a block without freeing any of it, so the capacity alone proves nothing.
#[test]
fn an_even_split_moves_the_left_half_to_a_smaller_block() {
    let mut left: Vec<u64> = (0..32).collect();
    let block = left.as_ptr();
    let right = node::split_off(&mut left, 16);
    assert_ne!(left.as_ptr(), block);
    assert_eq!((left.capacity(), right.capacity()), (16, 16));
    assert!(left.into_iter().chain(right).eq(0..32));
}
