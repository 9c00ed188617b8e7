//! The moments that raft-host's table of situations can't bring about with real clocks.

use raft_proto::Index;
use raft_proto::Term;

use super::*;
use crate::answer::Answer;
use crate::fixtures::id;

const TIME: Duration = Duration::from_secs(1);
const LOST: WriteError = WriteError::Unknown("lost");

fn write(policy: WritePolicy) -> WriteAttempts {
    WriteAttempts::new(Bytes::new(), policy)
}

fn once() -> WriteAttempts {
    write(WritePolicy::new().id(crate::RequestId { client: 1, serial: 1, since: Index::ZERO }))
}

#[test]
fn a_write_that_could_take_effect_twice_is_not_repeated() {
    assert_eq!([write(WritePolicy::new()), once()].map(|mut write| write.on_failed(LOST)), [false, true]);
}

#[test]
fn a_refusal_does_not_hide_an_unknown_outcome() {
    let mut write = write(WritePolicy::new().idempotent(true).fail_fast(true));
    assert!(!write.on_failed(WriteError::Overloaded));
    assert_eq!(write.give_up(), WriteError::Overloaded);
    assert!(write.on_failed(LOST) && write.on_failed(WriteError::Overloaded));
    assert_eq!(write.give_up(), LOST);
}

#[test]
fn an_expired_write_ends_as_such_after_an_unknown_outcome() {
    let (mut write, expired) = (once(), WriteError::Expired("forgotten"));
    assert!(write.on_failed(LOST) && !write.on_failed(expired.clone()));
    assert_eq!(write.give_up(), expired);
}

#[test]
fn a_write_that_ends_in_the_queue_names_the_cause() {
    for (has_leader, cause) in [(true, WriteError::Overloaded), (false, NO_LEADER)] {
        let mut write = write(WritePolicy::new());
        assert_eq!(write.conclude(&Claim::default(), Interruption::Deadline.into(), has_leader), cause);
    }
}

#[test]
fn a_write_queues_only_once_but_still_waits_on_a_removed_node() {
    let mut write = write(WritePolicy::new());
    assert!(write.on_failed(WriteError::Overloaded), "the leader has refused it");
    let error = write.conclude(&Claim::default(), WriteError::Overloaded, false);
    assert!(write.on_failed(error));
    assert_eq!(write.resume(Condition::following().leaderless().removed(), TIME), Step::Wait);
    assert!(!write.on_failed(WriteError::Overloaded));
}

#[test]
fn a_write_keeps_its_last_error_while_no_leader_is_known() {
    let superseded = WriteError::Superseded { term: Term::new(2), index: Index::new(5) };
    let mut write = write(WritePolicy::new());
    assert!(write.on_failed(superseded.clone()));
    assert_eq!(write.resume(Condition::following().leaderless(), TIME), Step::Wait);
    assert_eq!(write.give_up(), superseded);
}

#[test]
fn no_attempt_begins_just_before_the_deadline() {
    let steps =
        [TIME, TIME / 1_000].map(|left| write(WritePolicy::new()).resume(Condition::following(), left));
    assert_eq!(steps, [Step::Attempt, Step::End]);
}

#[test]
fn a_write_on_an_empty_node_reports_the_reason_for_its_last_wait() {
    let (led, leaderless) = (Condition::following().empty(), Condition::following().empty().leaderless());
    for (first, last, reason) in [(leaderless, led, WriteError::CatchingUp), (led, leaderless, NO_LEADER)] {
        let mut write = write(WritePolicy::new());
        let error = write.may_begin(first).unwrap_err();
        assert!(write.on_failed(error));
        assert_eq!(write.resume(last, TIME), Step::Wait);
        assert_eq!(write.give_up(), reason);
    }
}

#[test]
fn the_wait_for_the_data_outlasts_old_members_but_a_single_attempt_ends_with_its_leader() {
    let empty = Condition::following().empty();
    let mut write = write(WritePolicy::new().single_attempt(true).fail_fast(true));
    assert_eq!(write.may_begin(empty), Err(WriteError::CatchingUp));
    assert!(write.on_failed(WriteError::CatchingUp));
    let steps =
        [empty.removed(), Condition::following(), empty.leaderless()].map(|now| write.resume(now, TIME));
    assert_eq!(steps, [Step::Wait, Step::Attempt, Step::End]);
}

#[test]
fn an_empty_node_that_has_just_stopped_leading_forwards_nothing() {
    let mut write = write(WritePolicy::new());
    assert_eq!(write.may_begin(Condition { leads: true, ..Condition::following().empty() }), Ok(()));
    let entry = AnyWrite { number: 1, command: Bytes::new(), answer: Answer::closed() };
    let claim = Claim::default();
    assert!(!write.attempt(entry, TIME, &claim).forwards);
    let refusal = WriteError::NotProposed(ProposeError::NotLeader { leader: id(2) });
    assert_eq!(write.conclude(&claim, refusal, true), WriteError::CatchingUp);
}
