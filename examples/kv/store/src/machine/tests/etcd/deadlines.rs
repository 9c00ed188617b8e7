//! The replicated clock of the leases. `raft-kv`'s simulation runs it on several nodes.

use std::time::Duration;

use super::*;
use crate::command::leases::{LeaseCommand, Tick};

const NONE: [i64; 0] = [];

impl At {
    fn grant(&mut self, id: i64, ttl: i64) {
        self.write(grant(id, ttl)).unwrap();
        self.write(Write::Put(PutRequest { lease: id, ..put_request(&id.to_string(), "") })).unwrap();
    }

    fn next_tick(&self, seconds: u64) -> Tick {
        Tick { number: self.0.ticks(), elapsed: Duration::from_secs(seconds), seen: self.0.applied() }
    }

    /// Returns the leases that end, or `None` if the tick has no effect.
    fn tick(&mut self, tick: Tick) -> Option<Vec<i64>> {
        match self.answer(&LeaseCommand::Tick(tick).encode()) {
            Answer::Ticked(ticked) => ticked.map(|ticked| ticked.ended),
            answer => panic!("{answer:?}"),
        }
    }

    pub(super) fn pass(&mut self, seconds: u64) -> Vec<i64> {
        self.tick(self.next_tick(seconds)).unwrap()
    }
}

#[test]
fn the_time_of_a_lease_begins_with_a_tick_that_was_made_after_its_renewal() {
    let mut at = At(Machine::new(), 0);
    at.grant(7, 10);
    assert_eq!([at.pass(100), at.pass(100), at.pass(9)], [NONE; 3]);
    let in_flight = at.next_tick(5);
    at.apply(&LeaseCommand::Renew(vec![7]).encode());
    assert_eq!([at.tick(in_flight), at.tick(in_flight)], [Some(vec![]), None]);
    assert_eq!([at.pass(100), at.pass(9), at.pass(1)], [vec![], vec![], vec![7]]);
    assert!(at.0.is_empty());
}

#[test]
fn a_lease_that_was_granted_again_has_its_own_time() {
    let mut at = At(Machine::new(), 0);
    at.grant(7, 10);
    assert_eq!([at.pass(0), at.pass(0)], [NONE; 2]);
    let in_flight = at.next_tick(60);
    at.write(Write::LeaseRevoke(LeaseRevokeRequest { id: 7 })).unwrap();
    at.grant(7, 10);
    assert_eq!(at.tick(in_flight), Some(vec![]));
}

#[test]
fn a_snapshot_keeps_the_remaining_time_and_each_lease_ends_in_its_own_revision() {
    let mut at = At(Machine::new(), 0);
    at.grant(7, 10);
    at.grant(8, 9);
    assert_eq!([at.pass(0), at.pass(0), at.pass(6)], [NONE; 3]);
    at.grant(9, 5);
    at.0 = restored(&mut at.0);
    assert_eq!([7, 8, 9].map(|id| at.0.time_left(id).unwrap().as_secs()), [4, 3, 5]);
    let before = at.view().revision();
    assert_eq!((at.pass(4), at.view().revision()), (vec![8, 7], before + 2));
    assert_eq!([at.pass(4), at.pass(1)], [vec![], vec![9]]);
}

#[test]
fn a_tick_of_another_length_is_refused() {
    let tick = At(Machine::new(), 0).next_tick(1);
    let padded = [&LeaseCommand::Tick(tick).encode()[..], &[0]].concat();
    for len in [padded.len(), padded.len() - 2] {
        assert!(matches!(LeaseCommand::decode(&padded[..len]), Some(Err(_))));
    }
}

#[test]
fn a_tick_ends_a_limited_number_of_leases_and_keys() {
    let mut at = At(Machine::new(), 0);
    (1..=10_001).for_each(|id| at.grant(id, 2));
    assert_eq!([0, 0, 2, 0].map(|seconds| at.pass(seconds).len()), [0, 0, 10_000, 1]);
}
