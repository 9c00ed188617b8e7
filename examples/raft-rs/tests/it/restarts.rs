//! Kills between two writes, and what programs do with their log at the next start.

use raft::StateRole;
use raft::eraftpb::ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
use raft::eraftpb::MessageType::{MsgHeartbeat, MsgRequestPreVote, MsgRequestVote, MsgSnapshot};
use raft::native::with_seed;
use raft::prelude::*;
use raft::storage::MemStorage;

use crate::helpers::*;

/// Returns a storage in term 1 whose log has exactly these changes.
fn log_of(voters: &[u64], changes: &[ConfChange], commit: u64) -> MemStorage {
    let storage = MemStorage::new_with_conf_state((voters.to_vec(), vec![]));
    for (change, index) in changes.iter().zip(1..) {
        let data = protobuf::Message::write_to_bytes(change).unwrap().into();
        let mut entry = Entry { term: 1, index, data, ..Entry::default() };
        entry.set_entry_type(EntryType::EntryConfChange);
        storage.wl().append(&[entry]).unwrap();
    }
    storage.wl().mut_hard_state().term = 1;
    storage.wl().mut_hard_state().commit = commit;
    storage
}

fn learners(node: &Node) -> Vec<u64> {
    node.raft.prs().conf().to_conf_state().learners
}

#[test]
fn the_only_voter_goes_on_after_a_kill_before_its_hard_state() {
    let mut node = founder(1, &[1]);
    for term in 1..4 {
        node.campaign().unwrap();
        assert_eq!((node.raft.state, node.raft.term), (StateRole::Leader, term));
        let ready = node.ready();
        node.store().wl().append(ready.entries()).unwrap();
        node = start(Config::new(1), node.store());
    }
    node.campaign().unwrap();
    assert_eq!(work(&mut node, true).1.len(), 4);
}

#[test]
fn a_node_stores_the_term_of_its_log_and_grants_no_vote_in_it() {
    let storage = log_of(&[1, 2, 3], &[], 0);
    storage.wl().append(&[Entry { term: 5, index: 1, ..Entry::default() }]).unwrap();
    let mut node = start(Config::new(1), &storage);
    node.step(Message { log_term: 5, index: 1, ..message(MsgRequestVote, 2, 1, 5) }).unwrap();
    let ready = node.ready();
    assert_eq!((ready.hs().unwrap().term, ready.must_sync()), (5, true));
    assert!(ready.persisted_messages()[0].reject);
}

#[test]
fn a_node_never_campaigns_with_voters_that_are_two_changes_old() {
    let storage = log_of(&[1, 2, 3], &[4, 5, 6].map(|id| change(AddNode, id)), 0);
    let mut node = start(Config::new(1), &storage);
    node.campaign().unwrap();
    assert_eq!(work(&mut node, true).0, []);
    assert_eq!(node.raft.prs().conf().to_conf_state().voters, [1, 2, 3, 4, 5]);
}

#[test]
fn a_requested_snapshot_covers_every_acknowledged_entry() {
    let (mut one, mut two) = pair(Config::default());
    two.request_snapshot().unwrap();
    work(&mut two, true).0.into_iter().for_each(|it| one.step(it).unwrap());
    let delayed = work(&mut one, true).0.into_iter().find(|it| it.get_msg_type() == MsgSnapshot).unwrap();
    one.propose(vec![], vec![7]).unwrap();
    settle(&mut [&mut one, &mut two]);
    two.step(delayed).unwrap();
    assert_eq!(two.ready().snapshot().get_metadata().index, one.raft.prs().get(2).unwrap().matched);
}

/// The same change is in the backlog and after it.
#[test]
fn a_change_is_applied_whatever_the_program_did_with_its_backlog() {
    let changes = [change(AddLearnerNode, 3), change(RemoveNode, 3), change(AddLearnerNode, 3)];
    for (limit, repeats, compacted) in combinations(&[1, u64::MAX], &[false, true], &[0, 1, 2]) {
        let storage = log_of(&[1, 2], &changes, 2);
        let mut node = start(Config { max_committed_size_per_ready: limit, ..Config::new(1) }, &storage);
        changes[..2].iter().for_each(|change| _ = node.apply_conf_change(change).unwrap());
        storage.wl().compact(compacted + 1).unwrap();
        node.step(Message { commit: 3, ..message(MsgHeartbeat, 2, 1, 1) }).unwrap();
        let delivered = work_with(&mut node, |entry| repeats || entry.index > 2).1;
        assert!(delivered.iter().map(|entry| entry.index).eq(compacted + 1..=3));
        assert_eq!((learners(&node), node.raft.raft_log.applied), (vec![3], 3));
    }
}

/// The stored commit index may be behind what the program has applied.
#[test]
fn entries_are_delivered_from_the_first_index_on() {
    for (limit, commit, campaigns_first) in combinations(&[1, u64::MAX], &[10, 5_000], &[false, true]) {
        let storage = log_of(&[1], &[], commit);
        let entries: Vec<_> = (1..=5_000).map(|index| Entry { term: 1, index, ..Entry::default() }).collect();
        storage.wl().append(&entries).unwrap();
        let mut node = start(Config { max_committed_size_per_ready: limit, ..Config::new(1) }, &storage);
        if campaigns_first {
            node.campaign().unwrap();
        }
        storage.wl().compact(4_998).unwrap();
        node.campaign().unwrap();
        assert_eq!(node.raft.state, StateRole::Leader);
        assert!(work(&mut node, true).1.iter().map(|entry| entry.index).eq(4_998..=5_001));
    }
}

#[test]
fn an_applied_index_beyond_the_stored_commit_index_stops_only_the_original() {
    let entries = [1, 2].map(|index| Entry { term: 1, index, ..Entry::default() });
    let storage = log_of(&[1, 2, 3], &[], 1);
    storage.wl().append(&entries).unwrap();
    let node = start(Config { applied: 2, ..Config::new(1) }, &storage);
    assert_eq!(node.raft.raft_log.committed, 2);

    let original_starts = |applied| {
        let copy = original::storage::MemStorage::new_with_conf_state((vec![1, 2, 3], vec![]));
        copy.wl().append(&entries).unwrap();
        copy.wl().set_hardstate(storage.rl().hard_state().clone());
        let (config, logger) = (original::Config { applied, ..original::Config::new(1) }, &node.raft.logger);
        std::panic::catch_unwind(|| original::RawNode::new(&config, copy, logger).unwrap()).is_ok()
    };
    assert_eq!([1, 2].map(original_starts), [true, false]);
}

#[test]
fn a_refused_start_has_the_error_of_the_core() {
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let result = RawNode::new(&Config::new(1), log_of(&[1], &[], 1), &logger);
    let Err(raft::Error::Io(error)) = result else { panic!("the commit index is outside the log") };
    assert!(error.get_ref().unwrap().is::<raft_core::StartError>());
}

#[test]
fn a_seed_decides_the_election_timeouts_only_within_its_call() {
    for max_election_tick in [0, 70] {
        let terms = || {
            let mut node = start(Config { max_election_tick, ..Config::new(1) }, &log_of(&[1, 2], &[], 0));
            let tick = |_| {
                node.tick();
                work(&mut node, true);
                node.raft.term
            };
            (0..1000).map(tick).collect::<Vec<_>>()
        };
        assert_eq!(with_seed(1, terms), with_seed(1, terms));
        assert_ne!(with_seed(1, terms), with_seed(2, terms));
        assert_ne!(terms(), terms());
    }
}

#[test]
fn a_lease_does_not_delay_the_only_voter() {
    let read_only_option = ReadOnlyOption::LeaseBased;
    let mut node =
        start(Config { read_only_option, check_quorum: true, ..Config::new(1) }, &log_of(&[1], &[], 0));
    node.raft.become_leader();
    assert_eq!((node.raft.state, node.raft.term), (StateRole::Leader, 2));
}

#[test]
fn the_only_voter_leads_after_its_replay_unless_that_adds_another() {
    for (kind, role) in [(AddLearnerNode, StateRole::Leader), (AddNode, StateRole::Follower)] {
        let mut node = start(Config::new(1), &log_of(&[1], &[change(kind, 2)], 1));
        node.raft.become_leader();
        work(&mut node, true);
        assert_eq!(node.raft.state, role);
    }
}

/// Node 1 has two of four votes in term 2. They would be enough without node 4, whose removal was committed
/// in a later term. Another node may have won term 2.
#[test]
fn a_commit_index_from_a_later_term_ends_a_campaign() {
    for (kind, term) in [(MsgRequestPreVote, 6), (MsgRequestVote, 5)] {
        let mut node = start(Config::new(1), &log_of(&[1, 2, 3, 4], &[change(RemoveNode, 4)], 0));
        node.campaign().unwrap();
        work(&mut node, true);
        let request =
            Message { commit: 1, commit_term: 1, log_term: 4, index: 2, ..message(kind, 3, 1, term) };
        node.step(request).unwrap();
        let storage = node.store().clone();
        work_with(&mut node, |_| {
            assert_eq!(storage.rl().hard_state().term, 5, "the term is stored before the new voters");
            true
        });
        node.step(message(MessageType::MsgRequestVoteResponse, 2, 1, 2)).unwrap();
        assert_eq!((node.raft.state, node.raft.prs().conf().voters().len()), (StateRole::Follower, 3));
    }
}

#[test]
fn a_refused_request_for_a_vote_commits_nothing() {
    let mut node = start(Config::new(1), &log_of(&[1, 2, 3], &[change(RemoveNode, 3)], 0));
    node.step(Message { commit: 1, commit_term: 1, ..message(MsgRequestVote, 2, 9, 5) }).unwrap_err();
    assert_eq!(node.raft.raft_log.committed, 0);
}

fn combinations<A: Copy, B: Copy, C: Copy>(a: &[A], b: &[B], c: &[C]) -> Vec<(A, B, C)> {
    a.iter().flat_map(|a| b.iter().flat_map(move |b| c.iter().map(move |c| (*a, *b, *c)))).collect()
}
