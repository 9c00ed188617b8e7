//! Explores small clusters completely, and checks that the search finds deliberate mistakes. `.ci/run` has
//! the larger searches.

use std::time::Duration;

use raft_sim::explore::{Bounds, Budget, Effort, Mistake, Report, Scenario, explore, explore_scenario};
use raft_sim::invariant::Invariant;
use raft_sim::members::Set;

const ALL: Effort = Effort { states: u64::MAX, time: Duration::from_secs(600), threads: 2 };

fn run(bounds: &Bounds, effort: Effort) -> Report {
    explore(bounds, effort, |_| {}).expect("the core starts")
}

/// Checks that no run within these bounds violates an invariant. Returns the number of states.
fn all_hold(bounds: &Bounds) -> u64 {
    let report = run(bounds, ALL);
    if let Some(violation) = report.violation {
        panic!("{}\n{}", violation.broken, violation.schedule.join("\n"));
    }
    assert!(report.exhausted);
    report.progress.states
}

/// Checks that the search finds this mistake, as a violation of this invariant.
fn is_found(mistake: Mistake, bounds: Bounds, invariant: Invariant) {
    let report = run(&Bounds { mistake: Some(mistake), ..bounds.clone() }, ALL);
    let violation = report.violation.unwrap_or_else(|| panic!("{mistake:?} isn't found"));
    assert_eq!(violation.broken.invariant, invariant, "{mistake:?}: {}", violation.broken);
    assert!(violation.schedule[0].contains("node 1 times out"), "{:?}", violation.schedule);
}

/// Small bounds: writes finish at once, and there is one timeout and nothing else.
fn small() -> Bounds {
    Bounds {
        budget: Budget { timeouts: 1, ..Budget::default() },
        in_flight: 3,
        background: false,
        ..Bounds::default()
    }
}

#[test]
fn elections_with_a_crash_violate_no_invariant() {
    let budget = Budget { timeouts: 2, crashes: 1, ..Budget::default() };
    let bounds = Bounds { budget, max_log: 2, ..small() };
    assert!(all_hold(&bounds) > 1_000);
}

#[test]
fn a_proposal_with_background_writes_violates_no_invariant() {
    let budget = Budget { timeouts: 1, proposals: 1, ..Budget::default() };
    assert!(all_hold(&Bounds { budget, background: true, in_flight: 2, ..small() }) > 1_000);
}

#[test]
fn lost_and_duplicated_messages_violate_no_invariant() {
    let budget = Budget { timeouts: 2, drops: 1, duplicates: 1, ..Budget::default() };
    assert!(all_hold(&Bounds { budget, max_log: 2, ..small() }) > 1_000);
}

#[test]
fn a_joint_change_violates_no_invariant() {
    let budget = Budget { timeouts: 2, changes: 1, crashes: 1, ..Budget::default() };
    let bounds = Bounds { budget, max_log: 4, in_flight: 2, apply_late: true, ..small() };
    assert!(all_hold(&bounds) > 10_000);
}

#[test]
fn reads_see_all_committed_entries() {
    let budget = Budget { timeouts: 1, proposals: 1, reads: 1, ..Budget::default() };
    assert!(all_hold(&Bounds { budget, ..small() }) > 10_000);
}

#[test]
fn the_number_of_threads_does_not_change_the_result() {
    let budget = Budget { timeouts: 1, proposals: 1, crashes: 1, ..Budget::default() };
    let bounds = Bounds { budget, in_flight: 2, ..small() };
    let [one, three] = [1, 3].map(|threads| run(&bounds, Effort { threads, ..ALL }).progress);
    assert_eq!(
        (one.states, one.transitions, one.depth, one.node_states),
        (three.states, three.transitions, three.depth, three.node_states)
    );
}

#[test]
fn the_search_stops_at_its_limit() {
    let report = run(&small(), Effort { states: 10, ..ALL });
    assert!(!report.exhausted && report.violation.is_none());
    assert!(report.progress.states >= 10);
}

#[test]
fn a_lost_vote_is_found() {
    let budget = Budget { timeouts: 2, crashes: 1, ..Budget::default() };
    is_found(
        Mistake::ForgetVote,
        Bounds { budget, max_term: 1, in_flight: 4, ..small() },
        Invariant::VoteOnce,
    );
}

#[test]
fn a_lost_entry_is_found() {
    let budget = Budget { timeouts: 1, crashes: 1, ..Budget::default() };
    is_found(Mistake::LoseTail, Bounds { budget, in_flight: 4, ..small() }, Invariant::QuorumDurability);
}

#[test]
fn messages_sent_before_the_write_are_found() {
    let budget = Budget { timeouts: 2, crashes: 1, ..Budget::default() };
    let bounds = Bounds { budget, max_term: 1, in_flight: 4, background: true, ..small() };
    is_found(Mistake::SendEarly, bounds, Invariant::VoteOnce);
}

#[test]
fn writes_acknowledged_too_early_are_found() {
    is_found(Mistake::AcknowledgeEarly, Bounds { background: true, ..small() }, Invariant::ReadyContract);
}

#[test]
fn a_commit_index_lost_in_spite_of_a_later_write_is_found() {
    let budget = Budget { timeouts: 2, changes: 1, crashes: 1, ..Budget::default() };
    let bounds = Bounds { budget, max_log: 4, in_flight: 2, apply_late: true, ..small() };
    is_found(Mistake::ForgetCommit, bounds, Invariant::SingleChange);
}

/// Explores the scenario that `change` makes, with one timeout and three messages in flight.
fn search(change: impl FnOnce(&mut Scenario)) -> Result<Report, String> {
    let mut scenario = Scenario::default();
    change(&mut scenario);
    explore_scenario(&Bounds { max_log: 4, ..small() }, &scenario, ALL, |_| {})
}

fn set(digits: &str) -> Set {
    digits.parse().expect("a set of nodes")
}

#[test]
fn a_node_recovers_from_a_wiped_disk_by_a_snapshot() {
    let all =
        |scenario: &mut Scenario| (scenario.wipes, scenario.recovery, scenario.compact) = (1, true, true);
    let report = search(all).unwrap();
    assert!(report.exhausted && report.violation.is_none(), "{:#?}", report.violation);
    assert!(report.progress.states > 1_000);
}

#[test]
fn old_messages_after_a_wiped_disk_violate_no_invariant() {
    let bounds = Bounds { budget: Budget { proposals: 1, ..Budget::default() }, ..small() };
    let [with, without] = [1, 0].map(|echoes| {
        let mut scenario = Scenario::default();
        (scenario.wipes, scenario.echoes) = (1, echoes);
        let report = explore_scenario(&bounds, &scenario, ALL, |_| {}).unwrap();
        assert!(report.exhausted && report.violation.is_none(), "{:#?}", report.violation);
        report.progress.states
    });
    assert!(with > 2 * without, "{with} states with old messages, {without} without");
}

#[test]
fn vouching_for_a_wiped_disk_is_found() {
    let report = search(|scenario| (scenario.wipes, scenario.vouched) = (1, true)).unwrap();
    let violation = report.violation.expect("the disk's entries are lost");
    assert_eq!(violation.broken.invariant, Invariant::MatchAccuracy, "{:#?}", violation.schedule);
}

#[test]
fn a_removed_node_may_return() {
    let past = vec![set("123"), set("12")];
    let report = search(|scenario| (scenario.past, scenario.future) = (past, vec![set("123")])).unwrap();
    assert!(report.exhausted && report.violation.is_none(), "{:#?}", report.violation);
    assert!(report.progress.states > 500);
}

#[test]
fn an_impossible_change_is_refused() {
    let error = search(|scenario| scenario.future = vec![set("123")]).unwrap_err();
    assert_eq!(error, "no change leads from voters 1 2 3 to voters 1 2 3");
}
