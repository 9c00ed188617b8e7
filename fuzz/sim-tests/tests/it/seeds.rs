//! Runs the simulator with fixed seeds, and checks that a seed determines the whole run.

use raft_sim::coverage::Mark;
use raft_sim::invariant::Invariant;
use raft_sim::simulation::{Schedule, replay, with_remarks};
use raft_sim::{Fault, Options, Report, run};

/// Runs `count` seeds, starting with `from`, and returns their combined report.
fn all_hold(from: u64, count: u64, nodes: Option<u64>, changes: bool) -> Report {
    let options = Options { nodes, changes: Some(changes), ..Options::default() };
    let mut sum = Report::default();
    for seed in from..from + count {
        sum.add(&run(seed, &options).unwrap_or_else(|failure| panic!("{failure}")));
    }
    sum
}

#[test]
fn clusters_of_any_size_violate_no_invariant() {
    let sum = all_hold(1, 25, None, false);
    assert!(sum.crashes > 200 && sum.terms_led > 100 && sum.reads > 500, "{sum:?}");
}

#[test]
fn clusters_of_three_violate_no_invariant() {
    all_hold(10_000, 20, Some(3), false);
}

#[test]
fn a_single_node_violates_no_invariant() {
    all_hold(20_000, 10, Some(1), false);
}

/// The longer runs of `simulate` in CI must reach all coverage marks.
#[test]
fn membership_changes_violate_no_invariant_and_reach_most_coverage_marks() {
    let sum = all_hold(30_000, 60, None, true);
    assert!(sum.changes > 200 && sum.transfers > 50, "{sum:?}");
    let missing: Vec<_> = sum.coverage.missing().map(|mark| mark.text()).collect();
    assert!(missing.len() < Mark::ALL.len() / 5, "not reached: {missing:#?}");
}

#[test]
fn a_seed_determines_the_whole_run() {
    let options = Options { seconds: 20, ..Options::default() };
    for seed in [3, 17, 4242] {
        let (first, second) = (run(seed, &options), run(seed, &options));
        let (Ok(first), Ok(second)) = (first, second) else { panic!("seed {seed} fails") };
        assert_eq!(first, second);
        let other = run(seed + 1, &options).map(|report| report.fingerprint);
        assert_ne!(other.ok(), Some(first.fingerprint));
    }
}

/// Uses disks that lose votes, so that a node can vote twice.
#[test]
fn a_failure_is_reduced_to_a_short_schedule() {
    let options =
        Options { faults: vec![Fault::Lie], nodes: Some(3), changes: Some(false), ..Options::default() };
    // A run that fails soon has little to leave out.
    let mut failures = (200..600).filter_map(|seed| run(seed, &options).err());
    let is_long = |all: &Schedule| all.len() > 200;
    let failure = failures.find(|failure| failure.schedule.as_ref().is_some_and(is_long)).unwrap();
    assert_eq!(failure.violation.invariant, Invariant::VoteOnce, "{failure}");
    assert!((50..=100).contains(&failure.trail.len()), "{}", failure.trail.len());
    let whole = failure.schedule.as_ref().unwrap();
    let short = failure.shrink().unwrap();
    assert!(short.len() < whole.len() / 10, "{} of {}:\n{short}", short.len(), whole.len());
    let text = with_remarks(&short, &failure.violation.to_string());
    let read: Schedule = text.parse().unwrap();
    assert_eq!(read.to_string(), short.to_string());
    assert_eq!(replay(&read).unwrap_err().violation.invariant, Invariant::VoteOnce);
}
