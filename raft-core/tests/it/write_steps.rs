//! `Ready::steps`: a node may crash between any two steps of a write.

use raft_core::{
    AppendEntriesReply, Body, ConfChangeV2, Config, Entries, Entry, MemoryStorage, Payload, RawNode,
    ReadIndexReply, Ready, Standing, Storage,
};

use crate::cluster::disk_with;
use crate::helpers::*;
use crate::node::{finish, finish_all};

fn start(disk: MemoryStorage) -> RawNode<MemoryStorage> {
    let state = state_on(&disk, disk.first_index().unwrap().prev());
    RawNode::builder(Config::new(id(1), 7)).applied(state).start(disk).unwrap()
}

fn follower(terms: &[u64], commit: u64) -> RawNode<MemoryStorage> {
    let mut node = start(disk_with(&[1, 2, 3], terms, commit));
    finish_all(&mut node);
    node
}

fn add_voter(t: u64, i: u64, voter: u64) -> Entry {
    Entry { payload: Payload::ConfChangeV2(ConfChangeV2::add_voter(id(voter)).into()), ..entry(t, i) }
}

/// Finishes the next `Ready`. Returns the node that would restart after each of its steps.
fn restarts(node: &mut RawNode<MemoryStorage>) -> Vec<RawNode<MemoryStorage>> {
    let taken = node.clone().ready().take_write().unwrap();
    let (ready, mut disk) = (node.ready(), node.storage().clone());
    let write = |step: &Ready| {
        disk.persist(step).unwrap();
        start(disk.clone())
    };
    assert_eq!((taken.number, taken.must_sync), (ready.number, ready.must_sync));
    let nodes = taken.steps().iter().map(write).collect();
    finish(node, ready);
    let contents = |disk: &MemoryStorage| {
        let all = disk.first_index().unwrap()..disk.last_index().unwrap().next();
        (disk.initial_state().unwrap(), disk.entries(all, u64::MAX).ok())
    };
    assert_eq!(contents(&disk), contents(node.storage()));
    nodes
}

fn steps_as_text(node: &mut RawNode<MemoryStorage>) -> Vec<String> {
    let text =
        |ready: &Ready| ready.steps().iter().map(|step| step.to_string().replace("Ready 0: ", "")).collect();
    let (write, ready) = (node.clone().ready().take_write().unwrap_or_default(), node.ready());
    let steps: Vec<String> = text(&ready);
    assert_eq!(text(&write), steps, "a write keeps its steps when it is taken out");
    finish(node, ready);
    steps
}

fn standings(nodes: &[RawNode<MemoryStorage>]) -> Vec<Standing> {
    nodes.iter().map(|node| node.status().standing).collect()
}

#[test]
fn an_ordinary_write_needs_one_sync() {
    let mut node = follower(&[1, 1], 1);
    node.step(message(2, 1, 1, append(at(1, 2), entries(3, &[1]), 2))).unwrap();
    node.step(message(2, 1, 1, append(at(1, 3), entries(4, &[1]), 2))).unwrap();
    let steps = node.ready().steps();
    let shapes: Vec<_> = steps.iter().map(|step| (step.entries.len(), step.must_sync)).collect();
    assert_eq!(shapes, [(2, true), (0, false)]);
}

#[test]
fn the_term_precedes_the_entries_and_the_commit_index_follows_them() {
    let mut node = follower(&[1, 1], 1);
    node.step(message(2, 1, 2, append(at(1, 1), entries(2, &[2]), 2))).unwrap();
    let state = |node: &RawNode<MemoryStorage>| {
        (node.term().get(), node.storage().term(index(2)).unwrap().get(), node.commit_index().get())
    };
    assert_eq!(restarts(&mut node).iter().map(state).collect::<Vec<_>>(), [(2, 1, 1), (2, 2, 1), (2, 2, 2)]);
}

#[test]
fn a_wiped_node_has_full_standing_only_with_its_fence() {
    let mut node = start(MemoryStorage::joining());
    node.step(message(2, 1, 3, install(snapshot(at(3, 9), conf_state(&[1, 2, 3], &[]))))).unwrap();
    assert_eq!(standings(&restarts(&mut node)), [Standing::CatchingUp; 3]);

    node.step(message(2, 1, 3, heartbeat(9))).unwrap();
    let answer = finish_all(&mut node).into_iter().find_map(|message| match message.body {
        Body::ReadIndex(read) => {
            Some(ReadIndexReply { id: read.id, context: read.context, index: index(10) })
        }
        _ => None,
    });
    node.step(message(2, 1, 3, Body::ReadIndexReply(answer.unwrap()))).unwrap();
    node.step(message(2, 1, 3, append(at(3, 9), entries(10, &[3]), 10))).unwrap();
    assert_eq!(standings(&restarts(&mut node)), [Standing::CatchingUp, Standing::Full]);
}

#[test]
fn a_change_is_written_after_the_commit_index_of_the_one_before() {
    let mut node = follower(&[1], 1);
    let batch = Entries::from(vec![add_voter(1, 2, 4), entry(1, 3), add_voter(1, 4, 5)]);
    node.step(message(2, 1, 1, append(at(1, 1), batch, 4))).unwrap();
    let steps = node.ready().steps();
    assert!(steps.iter().all(|step| step.must_sync));
    let shape = |step: &Ready| (step.hard_state.map(|state| state.commit.get()), step.entries.len());
    let expected = [(Some(1), 0), (None, 2), (Some(3), 0), (None, 1), (Some(4), 0)];
    assert_eq!(steps.iter().map(shape).collect::<Vec<_>>(), expected);
}

/// A node that requests a covering snapshot acknowledges its log without an append, which would repeat the
/// commit index.
#[test]
fn a_restarted_node_acknowledges_a_later_entry_only_with_the_commit_index_of_a_change() {
    let log = Entries::from(vec![add_voter(1, 2, 4), entry(1, 3), entry(1, 4)]);
    let acceptance = Body::AppendEntriesReply(AppendEntriesReply::Accepted { index: index(4) });
    for (stored, is_withheld) in (0..3).flat_map(|stored| [(stored, false), (stored, true)]) {
        let mut node = follower(&[1], 1);
        if is_withheld {
            node.request_snapshot().unwrap();
        }
        node.step(message(2, 1, 1, append(at(1, 1), log.slice(..stored), 1))).unwrap();
        finish_all(&mut node);
        node.step(message(2, 1, 1, append(at(1, 1), log.clone(), 2))).unwrap();

        let (mut disk, mut commits) = (node.storage().clone(), Vec::new());
        for step in node.ready().steps().iter().filter(|step| step.must_sync) {
            disk.persist(step).unwrap();
            let mut restarted = start(disk.clone());
            restarted.request_covering_snapshot().unwrap();
            restarted.step(message(2, 1, 1, heartbeat(1))).unwrap();
            if finish_all(&mut restarted).iter().any(|message| message.body == acceptance) {
                commits.push(disk.hard_state().commit.get());
            }
        }
        assert_eq!(commits, [2], "stored: {stored}, withheld: {is_withheld}");
    }
}

#[test]
fn the_commit_index_of_a_change_is_synced_once_between_committed_and_uncommitted_entries() {
    let mut node = follower(&[1], 1);
    node.step(message(2, 1, 1, append(at(1, 1), Entries::from(vec![add_voter(1, 2, 4)]), 1))).unwrap();
    finish_all(&mut node);
    node.step(message(2, 1, 1, append(at(1, 2), entries(3, &[1, 1, 1]), 3))).unwrap();
    let shape = |step: &Ready| (step.hard_state.map(|state| state.commit.get()), step.entries.len());
    let shapes: Vec<_> = node.ready().steps().iter().map(shape).collect();
    assert_eq!(shapes, [(None, 1), (Some(3), 0), (None, 2)]);
}

#[test]
fn a_vote_and_the_first_commit_index_are_synced() {
    let mut node = follower(&[1], 0);
    node.step(message(2, 1, 1, append(at(1, 1), entries(2, &[1]), 1))).unwrap();
    assert!(steps_as_text(&mut node)[1].ends_with("commit 1, must_sync"));
    node.step(message(2, 1, 1, append(at(1, 2), entries(3, &[1]), 1))).unwrap();
    node.step(message(2, 1, 1, Body::TimeoutNow)).unwrap();
    assert_eq!(steps_as_text(&mut node)[2], "hard_state: term 2 vote 1 commit 1, must_sync");
}

#[test]
fn a_node_has_no_standing_while_a_requested_snapshot_removes_acknowledged_entries() {
    let mut node = follower(&[1, 1, 1], 2);
    node.request_snapshot().unwrap();
    node.step(message(2, 1, 1, heartbeat(3))).unwrap();
    finish_all(&mut node);
    node.step(message(2, 1, 1, install(snapshot(at(1, 2), conf_state(&[1, 2, 3], &[]))))).unwrap();
    let (without, full) = (Standing::CatchingUp, Standing::Full);
    assert_eq!(standings(&restarts(&mut node)), [without, without, without, full]);

    // The entries after this snapshot are new.
    node.step(message(2, 1, 1, install(snapshot(at(1, 8), conf_state(&[1, 2, 3], &[]))))).unwrap();
    node.step(message(2, 1, 1, append(at(1, 8), entries(9, &[1]), 8))).unwrap();
    assert_eq!(standings(&restarts(&mut node)), [full; 3]);
}
