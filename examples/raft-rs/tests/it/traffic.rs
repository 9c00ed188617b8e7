//! The number, the order and the timing of messages.

use raft::eraftpb::MessageType::*;
use raft::prelude::*;
use raft::storage::MemStorage;
use raft::{ProgressState, StateRole};

use crate::helpers::*;

#[test]
fn batched_appends_are_one_message_before_the_heartbeat() {
    for by_config in [false, true] {
        let (mut one, mut two) = pair(Config { batch_append: by_config, ..Config::default() });
        if !by_config {
            one.set_batch_append(true);
        }
        (0..50).for_each(|number| one.propose(vec![], vec![number]).unwrap());
        one.ping();
        let [append, heartbeat] = work(&mut one, true).0.try_into().unwrap();
        assert_eq!((append.entries.len(), heartbeat.get_msg_type()), (50, MsgHeartbeat));
        two.step(append).unwrap();
        assert_eq!(settle(&mut [&mut one, &mut two])[&2].len(), 50);
    }
}

#[test]
fn a_window_of_zero_stops_entries_until_it_is_raised() {
    let (mut one, mut two) = pair(Config::default());
    one.propose(vec![], vec![7]).unwrap();
    for (window, last) in [(0, 1), (0, 1), (8, 2)] {
        one.raft.adjust_max_inflight_msgs(2, window);
        one.ping();
        settle(&mut [&mut one, &mut two]);
        assert_eq!(two.raft.raft_log.last_index(), last);
    }
}

#[test]
fn a_voter_confirms_reads_before_its_first_snapshot() {
    let (mut one, mut two) = (founder(1, &[1]), start(Config::new(2), &MemStorage::new()));
    one.campaign().unwrap();
    one.propose_conf_change(vec![], change(ConfChangeType::AddNode, 2)).unwrap();
    work(&mut one, true);
    one.store().wl().compact(3).unwrap();
    one.read_index(vec![7]);
    work(&mut one, true).0.into_iter().for_each(|it| two.step(it).unwrap());
    work(&mut two, true).0.into_iter().for_each(|it| one.step(it).unwrap());
    assert_eq!(one.raft.prs().get(2).unwrap().state, ProgressState::Snapshot);
    assert_eq!((one.raft.ready_read_count(), one.ready().read_states().len()), (1, 1));

    one.raft.step(Message { reject: true, ..message(MsgSnapStatus, 2, 0, 0) }).unwrap();
    assert_eq!(one.raft.prs().get(2).unwrap().state, ProgressState::Probe);
}

#[test]
fn the_inner_step_takes_local_messages() {
    let (mut one, mut two) = pair(Config::default());
    one.raft.step(message(MsgBeat, 0, 0, 0)).unwrap();
    assert_eq!(work(&mut one, true).0[0].get_msg_type(), MsgHeartbeat);
    one.raft.step(message(MsgUnreachable, 2, 0, 0)).unwrap();
    assert_eq!(one.raft.prs().get(2).unwrap().state, ProgressState::Probe);
    two.raft.step(message(MsgHup, 0, 0, 0)).unwrap();
    assert_eq!(two.raft.state, StateRole::Candidate);
}

#[test]
fn the_quorum_is_checked_once_per_election_timeout() {
    let (mut one, _) = pair(Config { check_quorum: true, ..Config::default() });
    let steps_down = (1..100).find(|_| one.tick() && one.raft.state != StateRole::Leader);
    assert_eq!(steps_down, Some(2 * Config::default().election_tick));
}
