//! The moments that raft-host's table of situations can't bring about with real clocks.

use raft_proto::Term;

use super::*;
use crate::fixtures::id;
use crate::request::answer::Answer;

const TIME: Duration = Duration::from_secs(1);

/// Returns the result of a trial on `Host` and on `Node`, with a write that may be forwarded.
fn on_both<T>(options: fn(&mut WriteRetries), trial: impl Fn(&mut WriteAttempts) -> T) -> [T; 2] {
    [Carrier::HOST, Carrier::NODE].map(|carrier| {
        let mut retries = WriteRetries::default();
        retries.forwards = true;
        options(&mut retries);
        trial(&mut WriteAttempts::new(carrier, Bytes::new(), retries, false))
    })
}

#[test]
fn only_a_host_blames_a_missing_leader_for_the_queue() {
    for (has_leader, on_host) in [(true, WriteError::Overloaded), (false, NO_LEADER)] {
        let errors =
            on_both(|_| (), |it| it.conclude(&Claim::default(), Interruption::Deadline.into(), has_leader));
        assert_eq!(errors, [on_host, WriteError::Overloaded]);
    }
}

#[test]
fn only_a_host_keeps_the_last_error_while_no_leader_is_known() {
    let superseded = WriteError::Superseded { term: Term::new(2), index: Index::new(5) };
    let errors = on_both(
        |_| (),
        |write| {
            assert!(write.on_failed(superseded.clone(), true));
            assert_eq!(write.resume(Condition::following().leaderless(), TIME), Step::Wait);
            write.give_up()
        },
    );
    assert_eq!(errors, [superseded, NO_LEADER]);
}

#[test]
fn no_attempt_begins_just_before_the_deadline() {
    let steps =
        on_both(|_| (), |it| [TIME, TIME / 1_000].map(|left| it.resume(Condition::following(), left)));
    assert_eq!(steps, [[Step::Attempt, Step::End]; 2]);
}

#[test]
fn the_wait_for_the_data_outlasts_old_members_but_a_single_attempt_ends_with_its_leader() {
    let empty = Condition::following().empty();
    let steps = on_both(
        |it| (it.single_attempt, it.fail_fast) = (true, true),
        |write| {
            assert!(!write.may_begin(empty) && write.on_failed(NO_LEADER, true));
            [empty.removed(), Condition::following(), empty.leaderless()].map(|now| write.resume(now, TIME))
        },
    );
    assert_eq!(steps, [[Step::Wait, Step::Attempt, Step::End]; 2]);
}

#[test]
fn an_empty_node_that_has_just_stopped_leading_forwards_nothing() {
    let errors = on_both(
        |_| (),
        |write| {
            assert!(write.may_begin(Condition { leads: true, ..Condition::following().empty() }));
            let entry = AnyWrite { number: 1, command: Bytes::new(), answer: Answer::closed() };
            let claim = Claim::default();
            assert!(!write.attempt(entry, TIME, &claim).forwards);
            write.conclude(&claim, WriteError::NotProposed(ProposeError::NotLeader { leader: id(2) }), true)
        },
    );
    assert_eq!(errors, [NO_LEADER; 2]);
}
