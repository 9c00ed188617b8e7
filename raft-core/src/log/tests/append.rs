//! Compares appends (§5.3) with a plain list of terms.

use std::vec::Vec;

use proptest::collection::vec;
use proptest::prelude::*;
use raft_proto::{
    AppendEntries, AppendEntriesReply, Body, Entry, HardState, Index, LogPosition, Message, Term,
};

use super::super::{AppendError, AppendPlan, RaftLog};
use super::{all_of, at, config, entries_after, entry, id, log_of, named, open, position, stored};
use crate::raw_node::RawNode;
use crate::storage::MemoryStorage;

/// A short form of `AppendPlan` and its errors.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Plan {
    BeforeCommit,
    Append(usize),
    Reject(u64, u64),
    /// The leader's log lacks an entry that is committed here.
    Impossible(u64),
}

fn plan(log: &RaftLog<MemoryStorage>, prev: LogPosition, entries: &[Entry]) -> Plan {
    match log.plan_append(prev, &entries.to_vec().into()) {
        Ok(AppendPlan::BeforeCommit) => Plan::BeforeCommit,
        Ok(AppendPlan::Append { known }) => Plan::Append(known),
        Ok(AppendPlan::Reject { hint }) => Plan::Reject(hint.term.get(), hint.index.get()),
        Err(AppendError::Conflict(index)) => Plan::Impossible(index.get()),
        Err(AppendError::Storage(error)) => panic!("{error}"),
    }
}

#[test]
fn a_late_duplicate_truncates_nothing() {
    // B036: the leader sent 2, then 3. A duplicate of 2 arrives last.
    let log = log_of(&[1, 1], &[1, 1]);
    assert_eq!(plan(&log, position(1, 1), &entries_after(1, &[1])), Plan::Append(1));
    assert_eq!(plan(&log, position(1, 1), &[]), Plan::Append(0));
    assert_eq!(named(&all_of(&log)), [(1, 1), (1, 2), (1, 3), (1, 4)]);
}

#[test]
fn a_committed_entry_is_never_replaced() {
    // The gate refuses such entries, and so does the log.
    let mut log = log_of(&[1, 1, 1], &[1]);
    log.commit_to(at(3));
    let error = log.plan_append(position(1, 3), &std::vec![entry(2, 3)].into()).unwrap_err();
    assert!(matches!(error, AppendError::Conflict(index) if index == at(3)));
}

/// Follower 1 of nodes 1 to 3 has nine entries of term 1. Leader 2, of term 2, sends it these entries after
/// the fifth, with commit index 9. Returns the follower's commit index, last index and reply.
fn follow(entries: &[Entry]) -> (Index, Index, AppendEntriesReply) {
    let mut storage = MemoryStorage::new_cluster([id(1), id(2), id(3)]);
    storage.append(&entries_after(0, &[1; 9]).into()).unwrap();
    storage.set_hard_state(HardState { term: Term::new(1), vote: None, commit: at(2), catching_up: false });
    let mut node = RawNode::builder(config()).start(storage).unwrap();
    let entries = entries.iter().cloned().collect();
    let append = AppendEntries { prev: position(1, 5), entries, commit: at(9) };
    let body = Body::AppendEntries(append);
    node.step(Message { from: id(2), to: id(1), term: Term::new(2), body }).unwrap();
    let ready = node.ready();
    match &ready.persisted_messages[..] {
        [Message { body: Body::AppendEntriesReply(reply), .. }] => {
            (node.commit_index(), node.inspect().last_index(), *reply)
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_follower_commits_and_acknowledges_only_what_the_append_covers() {
    // B024, B033: entries 6 to 9 may be stale. B036: they stay nevertheless.
    assert_eq!(follow(&[]), (at(5), at(9), AppendEntriesReply::Accepted { index: at(5) }));
    assert_eq!(
        follow(&entries_after(5, &[1, 1])),
        (at(7), at(9), AppendEntriesReply::Accepted { index: at(7) })
    );
    assert_eq!(
        follow(&entries_after(5, &[1, 2])),
        (at(7), at(7), AppendEntriesReply::Accepted { index: at(7) })
    );
}

/// Returns terms that never decrease.
fn climb(from: u64, steps: &[u64]) -> Vec<u64> {
    let mut term = from;
    steps
        .iter()
        .map(|step| {
            term += step;
            term
        })
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn appends_have_the_same_effect_as_on_a_plain_list(
        before in 0_u64..3,
        own in vec(0_u64..2, 0..10),
        split in any::<prop::sample::Index>(),
        commit in any::<prop::sample::Index>(),
        agreed in any::<prop::sample::Index>(),
        prev_index in 0_u64..12,
        theirs in vec(0_u64..2, 0..12),
    ) {
        let own = climb(1, &own);
        let split = split.index(own.len() + 1);
        let last = before + u64::try_from(own.len()).unwrap();
        let first_term = if before == 0 { 0 } else { 1 };
        let mut log = open(stored(position(first_term, before), &own[..split]), &config(), 0);
        log.append(log.last(), entries_after(log.last().index.get(), &own[split..]));
        let commit = before + u64::try_from(commit.index(own.len() + 1)).unwrap();
        log.commit_to(at(commit));

        // The leader's log has a common beginning with this one, and terms of its own after that.
        let shared = agreed.index(own.len() + 1);
        let mut leader = own[..shared].to_vec();
        leader.extend(climb(leader.last().copied().unwrap_or(1), &theirs));
        let leader_end = before + u64::try_from(leader.len()).unwrap();
        let prev_index = prev_index.clamp(before, leader_end);
        let from = usize::try_from(prev_index - before).unwrap();
        let term_in = |terms: &[u64], index: u64| match index.checked_sub(before) {
            None => None,
            Some(0) => Some(first_term),
            Some(n) => terms.get(usize::try_from(n - 1).unwrap()).copied(),
        };
        let prev = position(term_in(&leader, prev_index).unwrap(), prev_index);
        let entries = entries_after(prev_index, &leader[from..]);
        let has = |entry: LogPosition| term_in(&own, entry.index.get()) == Some(entry.term.get());

        let known = entries.iter().take_while(|entry| has(entry.position())).count();
        let expected = if prev_index < commit {
            Plan::BeforeCommit
        } else if has(prev) {
            Plan::Append(known)
        } else if prev_index == commit && prev_index > 0 {
            Plan::Impossible(commit)
        } else {
            let possible = |index: &u64| term_in(&own, *index).is_none_or(|term| term <= prev.term.get());
            let hint = (0..=prev_index.min(last)).filter(possible).max().unwrap();
            Plan::Reject(term_in(&own, hint).unwrap_or(0), hint)
        };
        prop_assert_eq!(plan(&log, prev, &entries), expected);
        prop_assert_eq!(log.last().index, at(last), "a plan changes nothing");

        if expected == Plan::Append(known) && known < entries.len() {
            let behind = if known == 0 { prev } else { entries[known - 1].position() };
            log.append(behind, entries[known..].to_vec());
            let mut terms = own.clone();
            terms.truncate(from + known);
            terms.extend(entries[known..].iter().map(|entry| entry.term.get()));
            prop_assert_eq!(named(&all_of(&log)), named(&entries_after(before, &terms)));
        }
    }
}
