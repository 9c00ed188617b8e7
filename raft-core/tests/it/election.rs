//! Leader election (§5.2) and the election restriction (§5.4.1).

use std::collections::BTreeSet;

use raft_core::proto::RequestVote;
use raft_core::{
    BasicStatus, Body, CampaignError, ConfChangeKind, Config, HardState, MemoryStorage, Message, RawNode,
    RoleKind, Storage,
};

use crate::cluster::{Cluster, Disk, figure_2};
use crate::helpers::*;

/// Returns the receiver, the term and the contents of each vote request.
fn requests(messages: &[Message]) -> Vec<(u64, u64, RequestVote)> {
    let request = |message: &Message| match message.body {
        Body::RequestVote(request) => Some((message.to.get(), message.term.get(), request)),
        _ => None,
    };
    messages.iter().filter_map(request).collect()
}

// -- timeouts

#[test]
fn an_isolated_node_campaigns_after_a_new_random_timeout_each_time() {
    let mut cluster = Cluster::plain(3);
    let mut waits = Vec::new();
    for campaign in 1..=300 {
        let mut waited = 0;
        while cluster.term(1) < campaign {
            cluster.tick(1);
            waited += 1;
            assert!(waited < 20, "no campaign within two election timeouts");
        }
        waits.push(waited);
        cluster.take_all();
    }
    let distinct: BTreeSet<i32> = waits.iter().copied().collect();
    assert_eq!(distinct, (10..20).collect(), "the timeouts are exactly those in [10, 20)");
    assert!(waits.windows(2).any(|pair| pair[0] != pair[1]), "each campaign has a new timeout");
}

#[test]
fn an_isolated_pre_candidate_retries_within_two_timeouts() {
    let mut cluster = Cluster::new(3);
    for _ in 0..50 {
        let waited = (1..).find(|_| {
            cluster.tick(1);
            cluster.take_all().iter().any(is_pre_vote) && cluster.status(1).election_elapsed == 0
        });
        assert!((10..20).contains(&waited.unwrap()));
        assert_eq!(cluster.term(1), 0, "no node replied");
    }
}

#[test]
fn nodes_with_the_same_seed_draw_different_timeouts() {
    let draws = |n| {
        let mut config = Config::new(id(n), 0);
        figure_2(&mut config);
        let mut node = RawNode::builder(config).start(MemoryStorage::new_cluster(ids(&[1, 2, 3]))).unwrap();
        let draw = |_| {
            let term = node.term();
            while node.term() == term {
                node.tick();
            }
            node.status().election_timeout
        };
        (0..20).map(draw).collect::<Vec<u32>>()
    };
    assert_ne!(draws(1), draws(2));
    assert_ne!(draws(2), draws(3));
    assert_eq!(draws(1), draws(1), "equal inputs give equal outputs");
}

#[test]
fn heartbeats_keep_followers_from_campaigning() {
    let mut cluster = Cluster::plain(3);
    cluster.elect(2);
    cluster.rounds(200);
    assert_eq!((cluster.leader(), cluster.term(1)), (Some(2), 1));
    cluster.isolate(2);
    cluster.rounds(60);
    assert!(cluster.term(1) > 1, "without heartbeats a follower campaigns");
}

#[test]
fn a_leader_sends_heartbeats_every_heartbeat_interval() {
    let mut cluster = Cluster::elected(3, |config| config.heartbeat_ticks = 3);
    let beats = |cluster: &mut Cluster| {
        cluster.tick(1);
        cluster.take_if(is_heartbeat).len()
    };
    let sent: Vec<usize> = (0..9).map(|_| beats(&mut cluster)).collect();
    assert_eq!(sent, [0, 0, 2, 0, 0, 2, 0, 0, 2]);
}

// -- candidates

#[test]
fn a_candidate_increments_its_term_votes_for_itself_and_requests_votes() {
    let mut cluster = Cluster::with_logs(&[&[1, 1, 2], &[], &[]], figure_2);
    cluster.campaign(1);
    let BasicStatus { term: now, vote, role, leader, .. } = cluster.node(1).inspect().basic_status();
    assert_eq!((now, vote, role, leader), (term(3), Some(id(1)), RoleKind::Candidate, None));
    let request = RequestVote { last: at(2, 3), by_transfer: false, priority: 0 };
    assert_eq!(requests(&cluster.take_all()), [(2, 3, request), (3, 3, request)]);
    // It refuses a rival, because it has already voted.
    cluster.step(message(2, 1, 3, request_vote(at(9, 9)))).unwrap();
    assert_eq!(cluster.take_all(), [message(1, 2, 3, refused())]);
}

#[test]
fn vote_requests_wait_until_the_candidates_own_vote_is_durable() {
    let mut cluster = Cluster::plain(3);
    cluster.set_disk(1, Disk::Held);
    cluster.campaign(1);
    assert_eq!(cluster.take_all(), [], "a crash could lose the vote");
    cluster.crash_and_restart(1);
    assert_eq!(cluster.term(1), 0);
    cluster.campaign(1);
    cluster.persist_all(1);
    assert_eq!(requests(&cluster.take_all()).len(), 2);
    assert_eq!(cluster.hard_state(1).vote, Some(id(1)));
}

#[test]
fn a_candidates_own_vote_counts_only_when_it_is_durable() {
    let mut cluster = Cluster::plain(3);
    cluster.set_disk(1, Disk::Held);
    cluster.campaign(1);
    cluster.step(message(2, 1, 1, granted())).unwrap();
    assert_eq!(cluster.role(1), RoleKind::Candidate, "only one of three votes is durable");
    cluster.persist_all(1);
    assert_eq!(cluster.role(1), RoleKind::Leader);
}

#[test]
fn a_majority_elects_a_leader_and_repeated_votes_count_once() {
    let mut cluster = Cluster::plain(5);
    cluster.campaign(1);
    for _ in 0..3 {
        cluster.step(message(2, 1, 1, granted())).unwrap();
        assert_eq!(cluster.role(1), RoleKind::Candidate);
    }
    cluster.step(message(3, 1, 1, granted())).unwrap();
    assert_eq!(cluster.role(1), RoleKind::Leader);
}

#[test]
fn only_the_first_reply_of_each_voter_counts() {
    let mut cluster = Cluster::plain(5);
    cluster.campaign(1);
    for body in [refused(), granted()] {
        cluster.step(message(2, 1, 1, body)).unwrap();
    }
    cluster.step(message(3, 1, 1, granted())).unwrap();
    assert_eq!(cluster.role(1), RoleKind::Candidate);
}

#[test]
fn votes_of_learners_do_not_count() {
    let mut cluster = Cluster::of(&[1, 2, 3], &[4, 5], figure_2);
    cluster.campaign(1);
    assert_eq!(requests(&cluster.take_all()).len(), 2, "learners get no vote requests");
    for learner in [4, 5] {
        cluster.step(message(learner, 1, 1, granted())).unwrap();
    }
    assert_eq!(cluster.role(1), RoleKind::Candidate);
}

#[test]
fn each_election_starts_with_an_empty_tally() {
    let mut cluster = Cluster::plain(5);
    for (campaign, voter) in [(1, 2), (2, 3), (3, 4)] {
        cluster.campaign(1);
        cluster.step(message(voter, 1, campaign, granted())).unwrap();
        assert_eq!(cluster.role(1), RoleKind::Candidate, "two votes of five in term {campaign}");
    }
    // Refusals of an earlier election are cleared too.
    cluster.step(message(5, 1, 3, refused())).unwrap();
    cluster.campaign(1);
    for voter in [5, 2] {
        cluster.step(message(voter, 1, 4, granted())).unwrap();
    }
    assert_eq!(cluster.role(1), RoleKind::Leader);
}

#[test]
fn a_candidate_follows_a_leader_of_its_term_or_a_later_one() {
    for body in [append(at(0, 0), entries(1, &[1]), 0), heartbeat(0)] {
        for leaders_term in [1, 5] {
            let mut cluster = Cluster::plain(3);
            cluster.campaign(1);
            cluster.step(message(2, 1, leaders_term, body.clone())).unwrap();
            let status = cluster.status(1);
            assert_eq!((status.role, status.leader), (RoleKind::Follower, Some(id(2))));
            assert_eq!(status.vote, if leaders_term == 1 { Some(id(1)) } else { None }, "one vote per term");
        }
    }
}

#[test]
fn a_candidate_that_lost_keeps_its_vote() {
    let mut cluster = Cluster::plain(3);
    cluster.campaign(1);
    for voter in [2, 3] {
        cluster.step(message(voter, 1, 1, refused())).unwrap();
    }
    assert_eq!((cluster.role(1), cluster.status(1).vote), (RoleKind::Follower, Some(id(1))));
    cluster.take_all();
    cluster.step(message(2, 1, 1, request_vote(at(0, 0)))).unwrap();
    assert_eq!(cluster.take_all(), [message(1, 2, 1, refused())]);
}

// -- voters

#[test]
fn a_node_votes_once_per_term_and_repeats_its_reply_to_the_same_candidate() {
    let mut cluster = Cluster::plain(3);
    let mut ask = |candidate, t| {
        cluster.step(message(candidate, 1, t, request_vote(at(1, 1)))).unwrap();
        cluster.take_all()
    };
    assert_eq!(ask(2, 1), [message(1, 2, 1, granted())]);
    assert_eq!(ask(3, 1), [message(1, 3, 1, refused())]);
    assert_eq!(ask(2, 1), [message(1, 2, 1, granted())], "the first reply may be lost");
    assert_eq!(ask(3, 2), [message(1, 3, 2, granted())], "a new term allows a new vote");
    assert_eq!(ask(2, 1), [], "requests of an earlier term get no reply");
}

#[test]
fn a_vote_is_durable_before_it_is_sent() {
    let mut cluster = Cluster::plain(3);
    cluster.set_disk(1, Disk::Held);
    cluster.step(message(2, 1, 1, request_vote(at(0, 0)))).unwrap();
    assert_eq!(cluster.take_all(), []);
    cluster.persist_all(1);
    assert_eq!(cluster.take_all(), [message(1, 2, 1, granted())]);
    assert_eq!(cluster.hard_state(1), hard_state(1, Some(2), 0));
}

#[test]
fn a_restarted_node_remembers_its_vote() {
    let mut cluster = Cluster::plain(3);
    // The term is synced before the vote, so the vote alone must cause another sync.
    cluster.step(message(2, 1, 7, heartbeat_reply())).unwrap();
    cluster.step(message(2, 1, 7, request_vote(at(0, 0)))).unwrap();
    assert_eq!(cluster.take_all(), [message(1, 2, 7, granted())]);
    cluster.crash_and_restart(1);
    assert_eq!((cluster.term(1), cluster.status(1).vote), (7, Some(id(2))));
    cluster.step(message(3, 1, 7, request_vote(at(0, 0)))).unwrap();
    assert_eq!(cluster.take_all(), [message(1, 3, 7, refused())]);
}

#[test]
fn a_voter_refuses_a_log_that_is_less_up_to_date() {
    let mut cluster = Cluster::with_logs(&[&[1, 2, 2]], figure_2);
    let mut asked = 2;
    let cases = [
        (at(0, 0), false),
        (at(1, 1), false),
        (at(1, 9), false), // longer, but of an earlier term
        (at(2, 2), false), // same term, shorter
        (at(2, 3), true),  // equal
        (at(2, 4), true),
        (at(3, 1), true), // shorter, but of a later term
    ];
    for (last, expected) in cases {
        asked += 1;
        cluster.step(message(2, 1, asked, request_vote(last))).unwrap();
        let body = if expected { granted() } else { refused() };
        assert_eq!(cluster.take_all(), [message(1, 2, asked, body)], "the candidate's log ends at {last}");
    }
}

#[test]
fn a_voter_compares_its_whole_log_even_the_part_that_is_not_durable() {
    let mut cluster = Cluster::plain(3);
    cluster.set_disk(1, Disk::Held);
    cluster.step(message(2, 1, 1, append(at(0, 0), entries(1, &[1, 1]), 0))).unwrap();
    cluster.step(message(3, 1, 2, request_vote(at(1, 1)))).unwrap();
    cluster.persist_all(1);
    let answers: Vec<Message> = cluster.take_all();
    assert_eq!(answers, [message(1, 2, 1, accepted(2)), message(1, 3, 2, refused())]);
}

#[test]
fn the_log_with_the_committed_entry_wins_over_a_longer_one() {
    // Node 1 has more entries. Node 2 has a committed entry of a later term, and so did node 3, which is
    // down.
    let mut cluster = Cluster::with_logs(&[&[1, 1, 1], &[1, 2], &[1, 2]], figure_2);
    cluster.crash(3);
    cluster.rounds(120);
    assert_eq!(cluster.leader(), Some(2));
}

#[test]
fn granting_a_vote_restarts_the_timer_and_refusing_does_not() {
    let mut cluster = Cluster::with_logs(&[&[1, 1], &[], &[]], figure_2);
    cluster.ticks(1, 7);
    cluster.step(message(2, 1, 2, request_vote(at(0, 0)))).unwrap();
    assert_eq!(
        cluster.status(1).election_elapsed,
        7,
        "otherwise a candidate that can't win could block the others"
    );
    cluster.step(message(2, 1, 3, request_vote(at(1, 2)))).unwrap();
    assert_eq!(cluster.status(1).election_elapsed, 0);
}

#[test]
fn a_node_that_knows_the_leader_refuses_to_vote_in_that_term() {
    let mut cluster = Cluster::plain(3);
    cluster.step(message(2, 1, 1, heartbeat(0))).unwrap();
    cluster.step(message(3, 1, 1, request_vote(at(5, 5)))).unwrap();
    assert!(cluster.take_all().contains(&message(1, 3, 1, refused())));
    assert_eq!(cluster.status(1).vote, None);
}

// -- terms (§5.1)

#[test]
fn every_role_becomes_a_follower_at_a_higher_term() {
    let bodies =
        [append(at(9, 9), entries(10, &[9]), 0), heartbeat(0), accepted(0), heartbeat_reply(), refused()];
    for body in bodies {
        for role in [RoleKind::Follower, RoleKind::Candidate, RoleKind::Leader] {
            let mut cluster = Cluster::plain(3);
            match role {
                RoleKind::Leader => cluster.elect(1),
                RoleKind::Candidate => cluster.node_mut(1).campaign().unwrap(),
                _ => {}
            }
            cluster.pump(1);
            assert_eq!(cluster.role(1), role);
            cluster.step(message(2, 1, 9, body.clone())).unwrap();
            let status = cluster.status(1);
            assert_eq!((status.role, status.term, status.vote), (RoleKind::Follower, term(9), None));
            assert_eq!(cluster.hard_state(1).term, term(9), "the new term is stored");
        }
    }
}

#[test]
fn a_heartbeat_reply_tells_a_deposed_leader_the_new_term() {
    // Without check-quorum, an isolated leader doesn't step down on its own.
    let mut cluster = Cluster::elected(3, |config| config.check_quorum = false);
    cluster.isolate(1);
    cluster.rounds(9);
    cluster.elect_among(&[2, 3]);
    assert_eq!(cluster.role(1), RoleKind::Leader);
    cluster.heal();
    cluster.tick(1);
    cluster.settle();
    assert_eq!(cluster.role(1), RoleKind::Follower);
    assert_eq!(cluster.term(1), cluster.term(2));
}

// -- which nodes may campaign

#[test]
fn learners_and_non_members_do_not_campaign() {
    let mut cluster = Cluster::of(&[1, 2], &[3], |_| {});
    cluster.ticks(3, 100);
    assert_eq!((cluster.role(3), cluster.term(3)), (RoleKind::Follower, 0));
    assert!(matches!(cluster.node_mut(3).campaign(), Err(CampaignError::NotAVoter)));

    let mut outsider = Cluster::from_disks([(9, MemoryStorage::new_cluster(ids(&[1, 2, 3])))], figure_2);
    outsider.ticks(9, 100);
    assert_eq!((outsider.role(9), outsider.term(9)), (RoleKind::Follower, 0));
    assert!(matches!(outsider.node_mut(9).campaign(), Err(CampaignError::NotAVoter)));
    assert_eq!(outsider.take_all(), []);
}

#[test]
fn a_leader_does_not_campaign() {
    let mut cluster = Cluster::elected(3, |_| {});
    assert!(matches!(cluster.node_mut(1).campaign(), Err(CampaignError::AlreadyLeader)));
    assert_eq!((cluster.role(1), cluster.term(1)), (RoleKind::Leader, 1));
}

#[test]
fn a_node_does_not_campaign_before_its_snapshot_is_durable() {
    let mut cluster = Cluster::plain(3);
    cluster.set_disk(1, Disk::Held);
    cluster.step(message(2, 1, 2, install(snapshot(at(1, 7), conf_state(&[1, 2, 3], &[]))))).unwrap();
    assert!(matches!(cluster.node_mut(1).campaign(), Err(CampaignError::SnapshotPending)));
    cluster.ticks(1, 40);
    assert_eq!(cluster.role(1), RoleKind::Follower);
}

#[test]
fn a_node_at_the_highest_term_does_not_campaign() {
    let mut disk = MemoryStorage::new_cluster(ids(&[1, 2, 3]));
    disk.set_hard_state(HardState { term: raft_core::Term::LIMIT, ..HardState::default() });
    let mut cluster = Cluster::from_disks([(1, disk)], figure_2);
    assert!(matches!(cluster.node_mut(1).campaign(), Err(CampaignError::TermsExhausted)));
}

#[test]
fn a_single_node_elects_itself_and_commits_once_its_writes_are_durable() {
    let mut cluster = Cluster::new(1);
    cluster.set_disk(1, Disk::Held);
    cluster.ticks(1, 20);
    let mut roles = vec![cluster.role(1)];
    while cluster.persist_one(1) {
        roles.push(cluster.role(1));
    }
    roles.dedup();
    assert_eq!(roles, [RoleKind::PreCandidate, RoleKind::Candidate, RoleKind::Leader]);
    assert_eq!((cluster.commit(1), cluster.disk(1).last_index().unwrap()), (1, index(1)));
    assert_eq!(cluster.sent, [], "there are no peers");
}

/// Node 1 refuses its vote, since its log is longer, and the refusal contains the commit index.
#[test]
fn a_candidate_that_learns_of_a_new_learner_can_still_win() {
    let mut cluster = Cluster::with_spares(&[1, 2, 3], &[4], figure_2);
    cluster.elect(1);
    cluster.rounds(2);
    cluster.propose_change(1, change(&[(ConfChangeKind::AddLearner, 4)]));
    cluster.deliver_if(|message| message.to != id(1));
    let replies = cluster.take_if(|message| message.to == id(1));
    cluster.propose(1, "x").unwrap();
    replies.into_iter().for_each(|reply| cluster.deliver(reply));
    cluster.take_all();
    assert_eq!((cluster.commit(1), cluster.commit(3)), (2, 1));
    cluster.campaign(3);
    cluster.settle_without(|message| message.to == id(4));
    assert_eq!(cluster.leader(), Some(3));
}

#[test]
fn a_candidate_that_lost_waits_for_a_new_election_timeout() {
    let mut cluster = Cluster::plain(3);
    let almost = Config::new(id(1), 0).election_ticks - 1;
    // Each term has another random timeout.
    for t in 1..=5 {
        cluster.node_mut(1).campaign().unwrap();
        cluster.ticks(1, almost);
        for voter in [2, 3] {
            cluster.deliver(message(voter, 1, t, refused()));
        }
        cluster.ticks(1, almost);
        assert_eq!((cluster.role(1), cluster.term(1)), (RoleKind::Follower, t));
    }
}
