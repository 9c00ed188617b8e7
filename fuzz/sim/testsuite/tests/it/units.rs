//! Tests of single modules of raft-sim.

use fastrand::Rng;
use raft_core::NodeId;
use raft_sim::Report;
use raft_sim::explore::intern::Interner;
use raft_sim::invariant::Invariant;
use raft_sim::program::{Event, Hardware};
use raft_sim::simulation::run_bytes;

#[test]
fn equal_values_get_the_same_number() {
    let interner = Interner::new();
    let ids: Vec<u32> = (0..10_000_u32).map(|n| interner.intern(&n, || n * 2)).collect();
    assert_eq!(ids, (0..10_000).collect::<Vec<_>>());
    assert_eq!(interner.intern(&77, || unreachable!("the value exists")), 77);
    assert!(ids.iter().all(|id| *interner.get(*id) == id * 2));
    assert_eq!(interner.len(), 10_000);
}

#[test]
fn names_of_invariants_are_unique_and_texts_fit_into_a_sentence() {
    for (at, invariant) in Invariant::ALL.iter().enumerate() {
        let (name, text) = (invariant.name(), invariant.text());
        assert!(
            Invariant::ALL[..at].iter().all(|other| other.name() != name),
            "the name {name} is used twice"
        );
        let variant: String = name.chars().filter(|letter| letter.is_alphabetic()).collect();
        assert_eq!(format!("{invariant:?}"), variant);
        assert!(!text.ends_with('.') && !text.starts_with(char::is_uppercase), "{name}: {text}");
    }
}

#[test]
fn writes_finish_in_order_unless_their_node_crashes() {
    let [one, two] = [1, 2].map(|id| NodeId::new(id).unwrap());
    let mut hardware = Hardware::<(), ()>::default();
    for node in [one, two] {
        hardware.write(node, 5);
        hardware.write(node, 1);
        hardware.tick(node, 3);
    }
    hardware.crash(one);
    let events: Vec<_> = std::iter::from_fn(|| hardware.next_until(9)).collect();
    assert_eq!(events, [Event::Tick(two), Event::Written(two), Event::Written(two)]);
    assert_eq!(hardware.now(), 9);
}

#[test]
fn bytes_lead_to_elections_commits_crashes_and_changes() {
    let mut sum = Report::default();
    for seed in 0..40 {
        let mut rng = Rng::with_seed(seed);
        let data: Vec<u8> = (0..3_000).map(|_| rng.u8(..)).collect();
        sum.add(&run_bytes(&data).unwrap_or_else(|failure| panic!("{failure}")));
    }
    assert!(sum.terms_led > 40 && sum.committed > 100 && sum.crashes > 500 && sum.changes > 5, "{sum:?}");
}
