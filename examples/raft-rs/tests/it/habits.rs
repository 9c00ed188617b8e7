//! The habits of programs for tikv's crate, which the core alone doesn't allow.

use raft::prelude::*;
use raft::storage::MemStorage;
use raft::{Error, GetEntriesContext, ReadOnlyOption, ReadState, StateRole};

use crate::decode;
use crate::helpers::*;

#[test]
fn the_only_voter_leads_at_once() {
    let ways: [fn(&mut Node); 3] = [
        |node| node.campaign().unwrap(),
        |node| while !node.tick() {},
        |node| {
            node.raft.become_candidate();
            node.raft.become_leader();
        },
    ];
    for (way, pre_vote) in ways.into_iter().flat_map(|way| [(way, false), (way, true)]) {
        let storage = MemStorage::new_with_conf_state((vec![1], vec![2]));
        let mut node = start(Config { pre_vote, ..Config::new(1) }, &storage);
        way(&mut node);
        assert_eq!((node.raft.state, node.raft.term, node.raft.leader_id), (StateRole::Leader, 1, 1));
        node.propose(vec![], vec![7]).unwrap();
        let ready = node.ready();
        assert_eq!((ready.hs().unwrap().vote, ready.must_sync(), ready.entries().len()), (1, true, 2));
        assert_eq!(ready.ss().unwrap().raft_state, StateRole::Leader);
        assert!(ready.messages().is_empty(), "the learner hears nothing before the vote is durable");
        assert!(!ready.persisted_messages().is_empty() && ready.committed_entries().is_empty());
    }
}

#[test]
fn one_of_several_voters_cannot_be_made_leader() {
    let mut node = founder(1, &[1, 2, 3]);
    node.raft.become_candidate();
    node.raft.become_leader();
    assert_eq!((node.raft.state, node.raft.term), (StateRole::Candidate, 1));
    assert!(node.raft.why_not_leader().is_some());
}

#[test]
fn a_new_cluster_elects_a_leader_without_one_of_its_voters() {
    let (mut one, mut two) = (founder(1, &[1, 2, 3]), founder(2, &[1, 2, 3]));
    one.campaign().unwrap();
    settle(&mut [&mut one, &mut two]);
    assert_eq!((two.raft.leader_id, two.raft.raft_log.committed), (1, 1));
    assert_eq!(
        one.status().progress.unwrap().iter().map(|(_, it)| it.matched).collect::<Vec<_>>(),
        [1, 1, 0]
    );
}

#[test]
fn a_program_can_make_a_follower_forget_its_leader_but_not_choose_one() {
    let (mut one, mut two) = (founder(1, &[1, 2, 3]), founder(2, &[1, 2, 3]));
    one.campaign().unwrap();
    settle(&mut [&mut one, &mut two]);
    two.raft.leader_id = 3;
    two.tick();
    assert_eq!(two.raft.leader_id, 1);
    two.raft.leader_id = raft::INVALID_ID;
    assert_eq!(two.propose(vec![], vec![7]), Err(Error::ProposalDropped));
}

/// The snapshots of this storage have no data, so one would lose the command.
#[test]
fn a_node_without_members_joins_by_the_log() {
    let (mut one, mut two) = (founder(1, &[1]), start(Config::new(2), &MemStorage::new()));
    one.campaign().unwrap();
    one.propose(vec![], b"x".to_vec()).unwrap();
    for id in [1, 2] {
        one.propose_conf_change(vec![], change(ConfChangeType::AddNode, id)).unwrap();
        work(&mut one, true);
    }
    one.ping();
    assert_eq!(settle(&mut [&mut one, &mut two])[&2], [b"x"]);
    assert_eq!(two.raft.prs().conf().to_conf_state().voters, [1, 2]);
    assert_eq!(two.raft.raft_log.applied, 4);
}

#[test]
fn a_voter_is_added_before_the_last_one_has_responded() {
    let mut node = founder(1, &[1]);
    node.campaign().unwrap();
    for id in [2, 3] {
        work(&mut node, true);
        node.propose_conf_change(b"address".to_vec(), change(ConfChangeType::AddNode, id)).unwrap();
    }
    assert!(node.raft.has_pending_conf());
    let entry = node.ready().take_entries().pop().unwrap();
    assert_eq!((entry.get_entry_type(), entry.get_context()), (EntryType::EntryConfChange, &b"address"[..]));
}

#[test]
fn a_declined_change_has_no_effect_and_blocks_nothing() {
    let mut node = founder(1, &[1]);
    node.campaign().unwrap();
    node.propose_conf_change(vec![], change(ConfChangeType::AddNode, 2)).unwrap();
    work(&mut node, false);
    assert_eq!((node.raft.has_pending_conf(), node.raft.raft_log.applied), (false, 2));

    let node = start(Config { applied: 2, ..Config::new(1) }, node.store());
    assert!(node.raft.prs().is_singleton());
}

/// The program applies its log at the start, and may compact it, before it asks for a `Ready`.
#[test]
fn changes_may_be_applied_before_they_are_delivered() {
    use ConfChangeType::{AddLearnerNode, RemoveNode};
    let changes = [change(AddLearnerNode, 2), change(RemoveNode, 2), change(AddLearnerNode, 3)];
    for (early, compacted) in [(2, 0), (2, 2), (3, 4)] {
        let mut node = founder(1, &[1]);
        node.campaign().unwrap();
        for change in &changes {
            node.propose_conf_change(vec![], change.clone()).unwrap();
            work(&mut node, false);
        }
        let mut node = start(Config::new(1), node.store());
        changes[..early].iter().for_each(|change| _ = node.apply_conf_change(change).unwrap());
        node.store().wl().compact(compacted + 1).unwrap();
        assert_eq!(work(&mut node, true).1.len() as u64, 4 - compacted);
        assert_eq!(
            (node.raft.prs().conf().to_conf_state().learners, node.raft.raft_log.applied),
            (vec![3], 4)
        );
    }
}

#[test]
fn a_change_that_is_not_in_the_log_is_refused_unless_it_changes_nothing() {
    let mut node = founder(1, &[1]);
    assert_eq!(node.apply_conf_change(&change(ConfChangeType::AddNode, 1)).unwrap().voters, [1]);
    let refused = node.apply_conf_change(&change(ConfChangeType::AddNode, 2));
    assert!(matches!(refused, Err(Error::ConfChangeError(why)) if why.contains("no committed")));
}

/// Node 3 has the entry of its promotion, and the longest log.
#[test]
fn a_request_for_a_vote_tells_a_learner_of_its_promotion() {
    let members = || MemStorage::new_with_conf_state((vec![1, 2], vec![3]));
    let [mut one, mut two, mut three] = [1, 2, 3].map(|id| start(Config::new(id), &members()));
    one.campaign().unwrap();
    settle(&mut [&mut one, &mut two, &mut three]);
    one.propose_conf_change(vec![], change(ConfChangeType::AddNode, 3)).unwrap();
    for message in work(&mut one, true).0 {
        [&mut two, &mut three][message.to as usize - 2].step(message).unwrap();
    }
    settle(&mut [&mut one, &mut two]);
    assert!(!three.raft.promotable());
    two.campaign().unwrap();
    let request = work(&mut two, true).0.into_iter().find(|message| message.to == 3).unwrap();
    three.step(request).unwrap();
    work(&mut three, true);
    assert!(three.raft.promotable());
}

/// tikv's crate panics on the heartbeat.
#[test]
fn a_follower_that_lost_its_log_gets_it_again() {
    let [mut one, mut two, mut three] = [1, 2, 3].map(|id| founder(id, &[1, 2, 3]));
    one.campaign().unwrap();
    settle(&mut [&mut one, &mut two, &mut three]);
    one.propose(vec![], b"x".to_vec()).unwrap();
    settle(&mut [&mut one, &mut two, &mut three]);
    let mut two = founder(2, &[1, 2, 3]);
    one.ping();
    assert_eq!(settle(&mut [&mut one, &mut two, &mut three])[&2], [b"x"]);
}

/// Qdrant's operators ask all followers to recover, and then the leader fails.
#[test]
fn followers_that_wait_for_snapshots_elect_a_leader() {
    let ways: [fn(&mut Node); 3] = [
        |node| assert!((0..40).any(|_| node.tick())),
        |node| node.campaign().unwrap(),
        |node| {
            let mut order = Message { from: 1, to: 2, term: 1, ..Message::default() };
            order.set_msg_type(MessageType::MsgTimeoutNow);
            node.step(order).unwrap();
        },
    ];
    for way in ways {
        let [mut one, mut two, mut three] = [1, 2, 3].map(|id| founder(id, &[1, 2, 3]));
        one.campaign().unwrap();
        settle(&mut [&mut one, &mut two, &mut three]);
        for node in [&mut two, &mut three] {
            node.request_snapshot().unwrap();
            work(node, true);
        }
        way(&mut two);
        // The next snapshot would answer the other follower.
        two.store().wl().trigger_snap_unavailable();
        for _ in 0..2 {
            work(&mut two, true).0.into_iter().filter(|it| it.to == 3).for_each(|it| three.step(it).unwrap());
            work(&mut three, true).0.into_iter().for_each(|it| two.step(it).unwrap());
        }
        assert_eq!((two.raft.state, two.raft.raft_log.committed), (StateRole::Leader, 2));
        assert!(
            work(&mut two, true).1.iter().any(|entry| entry.index == 2),
            "the new leader applies entries"
        );
    }
}

#[test]
fn a_leader_ignores_a_request_for_a_snapshot_from_before_the_last_acknowledgement() {
    let (mut one, mut two) = (founder(1, &[1, 2]), founder(2, &[1, 2]));
    one.campaign().unwrap();
    settle(&mut [&mut one, &mut two]);
    one.propose(vec![], vec![7]).unwrap();
    settle(&mut [&mut one, &mut two]);
    for (index, is_answered) in [(1, false), (2, true)] {
        let mut request = Message { from: 2, to: 1, term: 1, index, reject: true, ..Message::default() };
        request.set_msg_type(MessageType::MsgAppendResponse);
        one.step(Message { request_snapshot: index, ..request }).unwrap();
        let sent = work(&mut one, true).0;
        assert_eq!(sent.iter().any(|it| it.get_msg_type() == MessageType::MsgSnapshot), is_answered);
    }
}

#[test]
fn a_request_for_a_snapshot_outlasts_a_lost_campaign() {
    let [mut one, mut two, mut three] = [1, 2, 3].map(|id| {
        start(Config { pre_vote: true, ..Config::new(id) }, &MemStorage::new_with_conf_state((1..=3, [])))
    });
    one.campaign().unwrap();
    settle(&mut [&mut one, &mut two, &mut three]);
    two.request_snapshot().unwrap();
    (0..40).for_each(|_| _ = two.tick());
    work(&mut two, true);
    assert_eq!(two.raft.state, StateRole::PreCandidate);
    one.ping();
    settle(&mut [&mut one, &mut two, &mut three]);
    two.tick();
    assert!(work(&mut two, true).0.iter().any(|message| message.request_snapshot > 0));
}

/// Qdrant forgets the address of a removed peer at once, and may give it to a new one.
#[test]
fn a_removed_node_learns_that_from_the_append_for_its_successor() {
    let [mut one, mut two, mut three] = [1, 2, 3].map(|id| founder(id, &[1, 2, 3]));
    one.campaign().unwrap();
    settle(&mut [&mut one, &mut two, &mut three]);
    one.propose_conf_change(vec![], change(ConfChangeType::RemoveNode, 3)).unwrap();
    for message in work(&mut one, true).0 {
        [&mut two, &mut three][message.to as usize - 2].step(message).unwrap();
    }
    settle(&mut [&mut one, &mut two]);
    one.propose_conf_change(vec![], change(ConfChangeType::AddLearnerNode, 4)).unwrap();
    work(&mut one, true).0.into_iter().for_each(|message| two.step(message).unwrap());
    work(&mut two, true).0.into_iter().for_each(|message| one.step(message).unwrap());
    let append = work(&mut one, true).0.into_iter().find(|message| message.to == 4).unwrap();

    let mut heartbeat = Message { from: 1, to: 4, term: 1, commit: 2, ..Message::default() };
    heartbeat.set_msg_type(MessageType::MsgHeartbeat);
    assert!(three.step(heartbeat).is_err() && three.step(Message { term: 2, ..append.clone() }).is_err());
    three.step(append).unwrap();
    work(&mut three, true);
    assert!(!three.raft.promotable());
}

#[test]
fn a_lease_confirms_reads_without_heartbeats_until_it_ends() {
    let [mut one, mut two] = [1, 2].map(|id| {
        let config =
            Config { read_only_option: ReadOnlyOption::LeaseBased, check_quorum: true, ..Config::new(id) };
        start(config, &MemStorage::new_with_conf_state((vec![1, 2], vec![])))
    });
    one.campaign().unwrap();
    settle(&mut [&mut one, &mut two]);
    // The first read obtains the lease.
    one.read_index(vec![0]);
    settle(&mut [&mut one, &mut two]);
    let reads = |node: &mut Node| {
        let mut ready = node.ready();
        let found = (ready.take_read_states(), ready.take_messages());
        node.advance(ready);
        found
    };
    let confirmed = |context: u8| vec![ReadState { index: 1, request_ctx: vec![context] }];
    one.read_index(vec![1]);
    assert_eq!(reads(&mut one), (confirmed(1), vec![]));

    two.read_index(vec![2]);
    work(&mut two, true).0.into_iter().for_each(|request| one.step(request).unwrap());
    let [response] = work(&mut one, true).0.try_into().unwrap();
    two.step(response).unwrap();
    assert_eq!(reads(&mut two).0, confirmed(2));

    for _ in 0..Config::default().election_tick {
        one.tick();
    }
    one.read_index(vec![3]);
    assert_eq!(reads(&mut one).0, []);
}

#[test]
fn the_log_in_memory_returns_entries_as_they_were_and_limits_their_encoded_size() {
    let mut rng = fastrand::Rng::with_seed(1);
    let entry = |index| {
        let (data, context) =
            (vec![7; rng.choice([0, 1, 127, 128, 20_000]).unwrap()], vec![8; rng.usize(0..2)]);
        let term = rng.u64(..) >> rng.u32(0..64);
        Entry { term, index, data: data.into(), context: context.into(), ..Entry::default() }
    };
    let (entries, storage) = ((1..=300).map(entry).collect::<Vec<_>>(), MemStorage::new());
    storage.wl().append(&entries).unwrap();
    for pair in entries.windows(2) {
        let size: u64 = pair.iter().map(|it| u64::from(protobuf::Message::compute_size(it))).sum();
        let read =
            |limit| storage.entries(pair[0].index, 301, limit, GetEntriesContext::empty(false)).unwrap();
        assert_eq!((&read(size)[..], &read(size - 1)[..]), (pair, &pair[..1]));
    }
}

#[test]
fn election_timeouts_stay_in_their_range() {
    let ticks = |_| {
        let config = Config { min_election_tick: 50, max_election_tick: 53, ..Config::new(1) };
        let mut node = start(config, &MemStorage::new_with_conf_state((vec![1, 2], vec![])));
        (1..).find(|_| node.tick()).unwrap()
    };
    assert_eq!((0..200).map(ticks).collect::<std::collections::BTreeSet<_>>(), [50, 51, 52].into());
}

#[test]
fn invalid_input_gets_an_error_that_says_why() {
    let mut node = founder(1, &[1, 2]);
    let mut message = |kind, from, term| {
        let mut message = Message { from, to: 1, term, ..Message::default() };
        message.set_msg_type(kind);
        node.step(message).unwrap_err()
    };
    assert_eq!(message(MessageType::MsgHup, 2, 0), Error::StepLocalMsg);
    assert_eq!(message(MessageType::MsgAppendResponse, 9, 1), Error::StepPeerNotFound);
    assert!(message(MessageType::MsgSnapshot, 2, 1).to_string().contains("snapshot"));
    assert!(message(MessageType::MsgReadIndexResp, 2, 1).to_string().contains("exactly one entry"));
    assert_eq!(node.propose(vec![], vec![1]), Err(Error::ProposalDropped));
    let error = Config { heartbeat_tick: 20, ..Config::new(1) }.validate().unwrap_err();
    assert_eq!(error.to_string(), "election_tick must be greater than heartbeat_tick");
}

/// Random bytes rarely decode, so this changes the fields of valid messages.
#[test]
fn no_message_makes_a_node_panic() {
    let mut rng = fastrand::Rng::with_seed(1);
    let mut accepted = 0;
    for _ in 0..300 {
        let (mut one, mut two) = (founder(1, &[1, 2]), founder(2, &[1, 2]));
        one.campaign().unwrap();
        settle(&mut [&mut one, &mut two]);
        for _ in 0..100 {
            let mut bytes = vec![0x08, rng.u8(0..21)];
            for field in (2..16).filter(|field| ![7, 9, 12].contains(field)) {
                bytes.extend([field << 3, rng.u8(0..3)]);
            }
            if rng.bool() {
                bytes.extend([
                    0x3a,
                    9,
                    0x08,
                    rng.u8(0..4),
                    0x10,
                    rng.u8(0..3),
                    0x18,
                    rng.u8(0..4),
                    0x22,
                    1,
                    8,
                ]);
            }
            // Only prost decodes unknown types.
            let Ok(message) = decode::<Message>(&bytes) else { continue };
            let node = if rng.bool() { &mut one } else { &mut two };
            accepted += usize::from(node.step(message).is_ok());
            work(node, false);
        }
    }
    assert!(accepted > 1_000, "{accepted}");
}
