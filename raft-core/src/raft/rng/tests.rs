//! Tests of the random numbers.

#![allow(clippy::arithmetic_side_effects)]

use std::vec::Vec;

use proptest::prelude::*;
use raft_proto::NodeId;

use super::Rng;

fn rng(seed: u64, id: u64) -> Rng {
    Rng::new(seed, NodeId::new(id).unwrap())
}

fn first(mut rng: Rng, count: usize) -> Vec<u64> {
    (0..count).map(|_| rng.next()).collect()
}

#[test]
fn the_generator_is_splitmix64() {
    // The reference values for seed 1234567.
    let expected = [6457827717110365317, 3203168211198807973, 9817491932198370423, 4593380528125082431];
    assert_eq!(first(Rng { state: 1_234_567 }, 4), expected);
}

#[test]
fn a_bound_of_zero_or_one_gives_zero() {
    let mut rng = rng(1, 1);
    for _ in 0..100 {
        assert_eq!(rng.below(0), 0);
        assert_eq!(rng.below(1), 0);
    }
}

#[test]
fn numbers_below_a_bound_are_equally_likely() {
    let mut rng = rng(3, 2);
    let mut drawn = [0_u32; 10];
    for _ in 0..10_000 {
        drawn[usize::try_from(rng.below(10)).unwrap()] += 1;
    }
    assert!(drawn.iter().all(|count| (850..1150).contains(count)), "{drawn:?}");
}

proptest! {
    #[test]
    fn a_number_is_below_its_bound(seed: u64, bound in 1_u32..) {
        let mut rng = rng(seed, 1);
        for _ in 0..20 {
            prop_assert!(rng.below(bound) < bound);
        }
    }
}
