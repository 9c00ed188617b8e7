//! Tests of the timers.

#![allow(clippy::arithmetic_side_effects)]

use std::vec::Vec;

use proptest::prelude::*;
use raft_proto::NodeId;

use super::Clock;
use crate::raft::rng::Rng;

fn rng(seed: u64, id: u64) -> Rng {
    Rng::new(seed, NodeId::new(id).unwrap())
}

/// Returns the first random timeouts of this node.
fn timeouts(election_ticks: u32, seed: u64, id: u64, count: usize) -> Vec<u32> {
    let mut rng = rng(seed, id);
    let mut clock = Clock::new(election_ticks, &mut rng);
    (0..count)
        .map(|_| {
            let timeout = clock.election_timeout();
            clock.restart(&mut rng);
            timeout
        })
        .collect()
}

/// Counts the ticks until it is time to campaign.
fn ticks_to_campaign(clock: &mut Clock) -> u32 {
    let mut ticks = 0;
    while !clock.election_due() {
        clock.tick();
        ticks += 1;
    }
    ticks
}

#[test]
fn contact_with_a_leader_restarts_the_election_timer() {
    let mut rng = rng(1, 1);
    let mut clock = Clock::new(10, &mut rng);
    let timeout = clock.election_timeout();
    for _ in 1..timeout {
        clock.tick();
        assert!(!clock.election_due());
    }
    clock.restart_election();
    assert_eq!(
        (clock.election_timeout(), clock.election_elapsed()),
        (timeout, 0),
        "the timeout is unchanged"
    );
    assert_eq!(ticks_to_campaign(&mut clock), timeout);
    assert!(clock.election_due(), "it stays due until the timer restarts");
    clock.restart(&mut rng);
    assert!(!clock.election_due());
}

#[test]
fn a_sleeping_clock_reports_nothing_due_until_it_wakes() {
    let mut rng = rng(1, 1);
    let mut clock = Clock::new(10, &mut rng);
    assert!(clock.tick(), "a new clock is awake");
    clock.sleep_until(4);
    assert_eq!([clock.tick(), clock.tick(), clock.tick(), clock.tick()], [false, false, true, true]);
    for wakes in [Clock::wake, |clock: &mut Clock| clock.set_election_timeout(3)] {
        clock.sleep_until(100);
        assert!(!clock.tick());
        wakes(&mut clock);
        assert!(clock.tick());
    }
    clock.sleep_until(100);
    clock.restart(&mut rng);
    assert!(clock.tick(), "the new timeout may end before the old one");
}

proptest! {
    #[test]
    fn a_random_timeout_is_less_than_twice_the_election_timeout(
        election_ticks in 2_u32..=1_000_000,
        seed: u64,
        id in 1_u64..,
    ) {
        for timeout in timeouts(election_ticks, seed, id, 20) {
            prop_assert!((election_ticks..2 * election_ticks).contains(&timeout));
        }
    }

}
