//! Compares the queue with a list of writes, each with its replies.

#![allow(clippy::arithmetic_side_effects)]

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::vec::Vec;

use proptest::collection::vec;
use proptest::prelude::*;
use raft_proto::{Index, Term};

use super::{SelfAck, SelfAcks, SelfReply};

fn ack(index: u64) -> SelfAck {
    SelfAck { term: Term::new(1), reply: SelfReply::Accepted(Index::new(index)) }
}

fn hash(acks: &SelfAcks) -> u64 {
    let mut state = DefaultHasher::new();
    acks.hash(&mut state);
    state.finish()
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Push,
    Write,
    Persisted,
    Shrink,
}

proptest! {
    #[test]
    fn each_write_releases_the_replies_that_were_queued_before_it(
        events in vec(prop_oneof![Just(Event::Push), Just(Event::Write), Just(Event::Persisted), Just(Event::Shrink)], 0..60),
    ) {
        let (mut acks, mut pushed) = (SelfAcks::default(), 0);
        let (mut writes, mut next) = (VecDeque::<Vec<u64>>::new(), Vec::new());
        for event in events {
            match event {
                Event::Push => {
                    pushed += 1;
                    acks.push(ack(pushed));
                    next.push(pushed);
                }
                Event::Write => {
                    prop_assert_eq!(acks.on_write() as usize, next.len());
                    writes.push_back(core::mem::take(&mut next));
                }
                Event::Persisted => {
                    for index in writes.pop_front().into_iter().flatten() {
                        prop_assert_eq!(acks.pop(), Some(ack(index)));
                    }
                }
                Event::Shrink => acks.shrink_to_fit(),
            }
            let all: Vec<_> = writes.iter().flatten().chain(&next).map(|index| ack(*index)).collect();
            prop_assert_eq!(acks.iter().copied().collect::<Vec<_>>(), all);
            prop_assert_eq!(acks.of_next_write() as usize, next.len());
        }
    }
}

#[test]
fn the_hash_depends_on_the_replies_and_not_on_reserved_memory() {
    let make = |of_a_write: &[u64], of_the_next: &[u64]| {
        let mut acks = SelfAcks::default();
        of_a_write.iter().for_each(|index| acks.push(ack(*index)));
        acks.on_write();
        of_the_next.iter().for_each(|index| acks.push(ack(*index)));
        acks
    };
    assert_eq!(hash(&make(&[5], &[6])), hash(&make(&[5], &[6])));
    assert_ne!(hash(&make(&[5], &[6])), hash(&make(&[4], &[6])));
    assert_ne!(hash(&make(&[5], &[6])), hash(&make(&[5, 6], &[])), "one reply counts earlier");
    let mut drained = make(&[1], &[]);
    assert_eq!(drained.pop(), Some(ack(1)));
    assert_eq!(hash(&drained), hash(&SelfAcks::default()));
}

#[test]
fn memory_is_reserved_for_one_reply_and_freed_when_the_queue_is_empty() {
    let capacity = |acks: &SelfAcks| acks.0.as_ref().map(|queue| queue.list.capacity());
    let mut acks = SelfAcks::default();
    acks.push(ack(1));
    assert_eq!(capacity(&acks), Some(0));
    acks.shrink_to_fit();
    assert_eq!(capacity(&acks), Some(0), "it is in use");
    acks.on_write();
    acks.pop();
    acks.shrink_to_fit();
    assert_eq!(capacity(&acks), None);
}
