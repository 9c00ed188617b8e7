//! Lab 3A: leader election.

use super::lab::{ELECTION_TIMEOUT, lab};

#[test]
fn initial_election() {
    lab(3, |lab| {
        lab.check_one_leader();
        lab.sleep(50);
        let term = lab.check_terms();
        lab.sleep(2 * ELECTION_TIMEOUT);
        assert_eq!(lab.check_terms(), term, "the term changed without a fault");
        lab.check_one_leader();
    });
}

#[test]
fn election_after_network_failure() {
    lab(3, |lab| {
        let leader = lab.check_one_leader();
        lab.disconnect(&[leader]);
        lab.check_one_leader();

        // The old leader must not disturb the new one.
        lab.connect(&[leader]);
        let leader = lab.check_one_leader();

        // Without a majority there is no leader.
        let other = (leader + 1) % 3;
        lab.disconnect(&[leader, other]);
        lab.sleep(2 * ELECTION_TIMEOUT);
        lab.check_no_leader();

        lab.connect(&[other]);
        lab.check_one_leader();
        lab.connect(&[leader]);
        lab.check_one_leader();
    });
}

#[test]
fn multiple_elections() {
    lab(7, |lab| {
        lab.check_one_leader();
        for _ in 0..10 {
            let three = [lab.rng.usize(0..7), lab.rng.usize(0..7), lab.rng.usize(0..7)];
            lab.disconnect(&three);
            lab.check_one_leader();
            lab.connect(&three);
        }
        lab.check_one_leader();
    });
}
