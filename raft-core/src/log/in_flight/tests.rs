//! Tests of the ledger of writes.

use std::hash::{DefaultHasher, Hash, Hasher};

use raft_proto::{Index, Term};

use super::{InFlight, Write};

fn write(number: u64, self_acks: u32) -> Write {
    Write { number, term: Term::new(1), covers: Index::new(7), self_acks, ..Write::default() }
}

fn ledger(writes: &[Write]) -> InFlight {
    let mut ledger = InFlight::default();
    writes.iter().for_each(|write| ledger.push(*write));
    ledger
}

fn hash(writes: &[Write]) -> u64 {
    let mut state = DefaultHasher::new();
    ledger(writes).hash(&mut state);
    state.finish()
}

#[test]
fn the_hash_ignores_the_numbers_of_writes() {
    let one = hash(&[write(1, 2)]);
    assert_eq!(one, hash(&[write(100, 2)]));
    assert_ne!(one, hash(&[write(1, 1)]));
    assert_ne!(one, hash(&[Write { covers: Index::new(8), ..write(1, 2) }]));
    assert_ne!(one, hash(&[Write { term: Term::new(2), ..write(1, 2) }]));
    assert_ne!(one, hash(&[Write { snapshot: true, ..write(1, 2) }]));
}

#[test]
fn replies_are_found_by_the_number_of_their_write() {
    // Some numbers are missing, because writes that needn't be acknowledged aren't in the ledger.
    let ledger = ledger(&[write(2, 1), write(5, 0), write(6, 2)]);
    let found = [1, 2, 3, 5, 6, 7].map(|number| ledger.self_acks(number));
    assert_eq!(found, [0..0, 0..1, 1..1, 1..1, 1..3, 3..3]);
}

#[test]
fn memory_is_reserved_from_the_second_write_and_freed_when_none_is_in_flight() {
    let mut ledger = ledger(&[write(1, 0)]);
    assert_eq!(ledger.writes.capacity(), 0);
    ledger.push(write(2, 0));
    ledger.shrink_to_fit();
    assert!(ledger.writes.capacity() > 0, "it is in use");
    while ledger.acknowledge(2).is_some() {}
    ledger.shrink_to_fit();
    assert_eq!(ledger.writes.capacity(), 0);
}
