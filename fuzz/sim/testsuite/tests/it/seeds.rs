//! Runs the simulator with fixed seeds, and checks that a seed determines the whole run.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use raft_sim::coverage::{Mark, StepMark};
use raft_sim::invariant::Invariant;
use raft_sim::simulation::{Moment, Schedule, TITLE, observe, replay, with_remarks};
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
    let sum = all_hold(1, 50, None, false);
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

/// Three nodes with different members campaign without pre-votes, and only one of them can win.
#[test]
fn votes_that_plain_raft_would_split_too_violate_no_invariant() {
    run(913_413_932, &Options::default()).unwrap_or_else(|failure| panic!("{failure}"));
}

/// The longer runs of `simulate` in CI must reach all coverage marks.
#[test]
fn membership_changes_violate_no_invariant_and_reach_most_coverage_marks() {
    let sum = all_hold(30_000, 60, None, true);
    assert!(sum.changes > 200 && sum.transfers > 50, "{sum:?}");
    let missing: Vec<_> = sum.coverage.missing().map(|mark| mark.text()).collect();
    assert!(missing.len() < Mark::ALL.len() / 5, "not reached: {missing:#?}");
    let missing: Vec<_> = sum.coverage.step_counts().filter(|(_, count)| *count == 0).collect();
    assert!(missing.len() < StepMark::ALL.len() / 2, "not reached: {missing:?}");
}

/// The guide sets no conditions for a lost disk, so the simulator must not keep any either.
#[test]
fn disks_are_lost_without_regard_to_number_time_or_messages_in_flight() {
    let options = Options { nodes: Some(5), changes: Some(false), ..Options::default() };
    let seen = Rc::new(RefCell::new(BTreeSet::new()));
    for seed in (40_000..40_100).take_while(|_| seen.borrow().len() < 4) {
        let (seen, mut disks_then) = (Rc::clone(&seen), BTreeMap::new());
        let observer = move |moment: &Moment<'_>| {
            let (nodes, mut seen) = (moment.nodes, seen.borrow_mut());
            disks_then.extend(moment.sent().map(|(id, _)| (id, (nodes[id.from].disks, nodes[id.to].disks))));
            let late = moment.arrived.filter(|id| nodes[id.to].raw.is_some()).map(|id| {
                let (from, to) = disks_then[&id];
                (from < nodes[id.from].disks, to < nodes[id.to].disks)
            });
            let recovering = || nodes.iter().take(5).filter(|node| node.is_recovering());
            let at_once =
                recovering().any(|node| node.raw.is_some() && moment.micros < node.empty_until + 10_000);
            let situations = [
                ("a message from a lost disk", late.is_some_and(|(from, _)| from)),
                ("a message to a lost disk", late.is_some_and(|(_, to)| to)),
                ("a restart at once", at_once),
                ("a lost majority", recovering().count() > 2),
            ];
            seen.extend(situations.iter().filter(|(_, is_met)| *is_met).map(|(name, _)| *name));
        };
        observe(seed, &options, observer).unwrap_or_else(|failure| panic!("{failure}"));
    }
    assert_eq!(seen.borrow().len(), 4, "{seen:?}");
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

#[test]
fn a_schedule_keeps_a_crash_between_the_steps_of_a_write() {
    let action = "1200 tear 2 snapshot 5";
    let schedule: Schedule = format!("{TITLE}\nseed 17\n----\n{action}\n").parse().unwrap();
    assert!(schedule.to_string().contains(action), "{schedule}");
}

#[test]
fn a_schedule_keeps_a_cancelled_change() {
    let action = "1200 changes 2 1 0 cancelled-auto voter 4 then auto remove 3";
    let schedule: Schedule = format!("{TITLE}\nseed 17\n----\n{action}\n").parse().unwrap();
    assert!(schedule.to_string().contains(action), "{schedule}");
}

/// Uses disks that lose votes, so that a node can vote twice.
#[test]
fn a_failure_is_reduced_to_a_short_schedule() {
    let options =
        Options { faults: vec![Fault::Lie], nodes: Some(3), changes: Some(false), ..Options::default() };
    // A run that fails soon has little to leave out.
    let mut failures = (201..600).filter_map(|seed| run(seed, &options).err());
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

/// These runs are too rare for a short search: a candidate with outdated members, a reply that the leader
/// refuses before a transfer, a founder that crashes before it rewrites its entries, a peer that loses its
/// log or is added again while it waits for a snapshot, a new cluster that loses a disk while it shrinks,
/// pre-votes that are counted at a tick, a requested snapshot on a cold log, and new limits on a busy node.
#[test]
fn rare_runs_violate_no_invariant() {
    for seed in [
        1_100_522_114,
        1_100_538_213,
        1_300_078_075,
        3_200_002_673,
        910_063_373,
        910_009_436,
        910_067_021,
        910_080_247,
        920_184_850,
        920_193_387,
    ] {
        run(seed, &Options::default()).unwrap_or_else(|failure| panic!("{failure}"));
    }
}
