//! Elections during membership changes (thesis §4.2): which nodes campaign, and which configuration they use.

use raft_core::ConfChangeKind::{AddLearner, AddVoter, Remove};
use raft_core::{
    Body, CampaignError, ConfChange, ConfChangeError, ConfChangeKind, Config, Entry, MemoryStorage, Payload,
    RawNode, RoleKind,
};

use crate::cluster::{Cluster, disk_with, figure_2};
use crate::helpers::*;
use crate::setups::{disk_with_change, elected_with};

// -- campaigns

#[test]
fn no_node_campaigns_while_a_committed_change_is_unapplied() {
    // B050, and B052 for both formats of a change.
    let payloads = [
        Payload::ConfChange(ConfChange { node: Some(id(4)), ..ConfChange::default() }.into()),
        Payload::ConfChangeV2(change(&[(AddVoter, 4)]).into()),
    ];
    for payload in payloads {
        let mut disk = MemoryStorage::with_conf_state(conf_state(&[1, 2, 3], &[]));
        disk.append(&[entry(1, 1), Entry { term: term(1), index: index(2), payload }].into()).unwrap();
        disk.set_hard_state(hard_state(1, None, 2));
        let mut node = RawNode::builder(Config::new(id(1), 0)).start(disk).unwrap();
        assert!(matches!(node.campaign(), Err(CampaignError::UnappliedConfChange)));
        for _ in 0..40 {
            node.tick();
        }
        node.step(message(2, 1, 1, Body::TimeoutNow)).unwrap();
        assert_eq!((node.role(), node.term()), (RoleKind::Follower, term(1)));
        let ready = node.ready();
        for entry in &ready.committed_entries {
            if let Some(change) = entry.payload.as_conf_change() {
                node.apply_conf_change(&change).unwrap();
            }
        }
        node.advance(ready).unwrap();
        node.campaign().unwrap();
        let asked: Vec<u64> = node.ready().messages.iter().map(|message| message.to.get()).collect();
        assert_eq!(asked, [2, 3, 4], "it uses the new configuration");
    }
}

#[test]
fn an_uncommitted_change_does_not_prevent_campaigns() {
    let mut cluster = elected_with(&[1, 2, 3], &[4], figure_2);
    cluster.propose_change(1, change(&[(AddVoter, 4)]));
    cluster.deliver_if(is_append);
    cluster.take_all();
    cluster.crash(1);
    cluster.elect(2);
}

#[test]
fn a_new_member_can_win_votes_of_nodes_that_do_not_know_it() {
    // B094. Only nodes 1 and 3 have applied the change that adds node 3, and node 1 is down.
    let mut cluster = elected_with(&[1, 2], &[3], figure_2);
    cluster.propose_change(1, change(&[(AddVoter, 3)]));
    cluster.settle_without(|message| message.to == id(2) && is_append(message) && !has_entries(message));
    assert_eq!(cluster.conf_state(3), conf_state(&[1, 2, 3], &[]));
    assert_eq!(cluster.conf_state(2), conf_state(&[1, 2], &[]));
    cluster.crash(1);
    cluster.elect(3);
}

/// Node 1 needs the vote of node 3, which knows only an older configuration without node 1. So the campaigns
/// of node 3 raise the term, but never tell it to node 1.
#[test]
fn a_candidate_that_only_missed_the_term_campaigns_again_at_once() {
    let newer = disk_with(&[1, 3], &[1, 1], 2);
    let mut older = disk_with(&[2, 3], &[1], 1);
    older.set_hard_state(hard_state(7, Some(3), 1));
    let mut cluster = Cluster::from_disks([(1, newer), (3, older)], figure_2);
    while cluster.term(1) < 7 {
        cluster.tick(1);
        cluster.settle();
    }
    assert_eq!(cluster.role(1), RoleKind::Follower);
    cluster.tick(1);
    cluster.settle();
    assert_eq!((cluster.role(1), cluster.term(1)), (RoleKind::Leader, 8));
}

// -- a candidate and its configuration

/// Node 1 of four has the entry that removes or demotes it, and doesn't know that this entry is committed.
fn about_to_leave(kind: ConfChangeKind, pre_vote: bool) -> Cluster {
    let disk = disk_with_change(&[1, 2, 3, 4], (kind, 1), 1);
    let mut cluster = Cluster::from_disks([(1, disk)], |config| {
        figure_2(config);
        config.pre_vote = pre_vote;
    });
    cluster.campaign(1);
    cluster
}

/// Otherwise it would lead a configuration without itself. It would refuse all proposals and never step down.
#[test]
fn a_candidate_that_learns_of_its_removal_steps_down() {
    for kind in [Remove, AddLearner] {
        for pre_vote in [false, true] {
            let mut cluster = about_to_leave(kind, pre_vote);
            let grant = || if pre_vote { pre_granted() } else { granted() };
            let refusal =
                if pre_vote { pre_refused_with_commit(at(1, 2)) } else { refused_with_commit(at(1, 2)) };
            // It gives up at once, not only when it has applied the change.
            let refused = message(2, 1, if pre_vote { 1 } else { 2 }, refusal);
            cluster.node_mut(1).step(refused).unwrap();
            assert_eq!(cluster.role(1), RoleKind::Follower, "{kind:?}, pre-vote {pre_vote}");
            cluster.pump(1);
            cluster.step(message(3, 1, 2, grant())).unwrap();
            cluster.step(message(4, 1, 2, grant())).unwrap();
            assert_eq!(cluster.role(1), RoleKind::Follower, "{kind:?}, pre-vote {pre_vote}");
            assert_eq!(cluster.conf_state(1).voters, ids(&[2, 3, 4]));
            cluster.ticks(1, 100);
            assert_eq!(cluster.role(1), RoleKind::Follower, "it has no vote");
        }
    }
}

#[test]
fn an_uncommitted_change_cannot_be_applied() {
    for kind in [Remove, AddLearner] {
        let mut cluster = about_to_leave(kind, false);
        let applied = cluster.node_mut(1).apply_conf_change(&change(&[(kind, 1)]));
        assert_eq!(applied, Err(ConfChangeError::NotCommitted));
        assert_eq!(cluster.role(1), RoleKind::Candidate);
    }
}

/// Three voters promote learners. The learners get the change and one more write, but not the commit index.
/// Nodes 2 and 3 get the commit index, but not that write. Then the leader stops, or loses its disk.
#[test]
fn a_learner_that_missed_its_promotion_learns_of_it_from_a_candidate() {
    use raft_core::ConfChangeKind::{AddVoter, Remove};
    let add: &[_] = &[(AddVoter, 4)];
    let replace_one: &[_] = &[(AddVoter, 4), (Remove, 3)];
    let replace_two: &[_] = &[(AddVoter, 4), (AddVoter, 5), (Remove, 2), (Remove, 3)];
    for (steps, is_wiped) in [(add, false), (replace_one, false), (replace_two, true)] {
        for configure in [figure_2, |_: &mut raft_core::Config| {}] {
            let mut cluster = Cluster::of(&[1, 2, 3], &[4, 5], configure);
            cluster.elect(1);
            cluster.propose_change(1, change(steps));
            cluster.deliver_if(is_append);
            let acknowledgements = cluster.take_if(is_append_reply);
            cluster.propose(1, "w").unwrap();
            cluster.deliver_if(|message| message.to >= id(4));
            cluster.take_all();
            acknowledgements.into_iter().for_each(|late| cluster.deliver(late));
            cluster.tick(1);
            cluster.deliver_if(|message| is_heartbeat(message) && message.to <= id(3));
            cluster.take_all();
            assert!(
                cluster.conf_state(2).voters.contains(&id(4))
                    && cluster.conf_state(4).learners.contains(&id(4))
            );
            cluster.crash(1);
            if is_wiped {
                cluster.wipe(1, raft_core::MemoryStorage::joining());
            }
            cluster.elect_among(&[4, 5]);
        }
    }
}

/// A leader of etcd's raft 3.7 reads the first eight bytes of every heartbeat reply as the number of reads
/// that its sender confirms. A large number makes it serve stale reads, or panic.
#[test]
fn a_commit_index_for_a_voter_that_named_none_confirms_no_read() {
    let mut cluster = Cluster::of(&[1, 2, 3], &[4], figure_2);
    cluster.elect(1);
    cluster.propose_change(1, change(&[(AddVoter, 4)]));
    cluster.deliver_if(is_append);
    cluster.deliver_if(is_append_reply);
    cluster.deliver_if(|message| message.to == id(2));
    cluster.campaign(2);
    cluster.take_all();
    cluster.deliver(message(3, 2, cluster.term(2), refused()));

    let note = cluster.take_if(is_heartbeat_reply).remove(0);
    assert!(
        matches!(&note.body, Body::HeartbeatReply(reply) if reply.context.starts_with(&[0; 8])),
        "{note}"
    );
    assert!(cluster.commit(3) < cluster.commit(2));
    cluster.deliver(note);
    assert_eq!(cluster.commit(3), cluster.commit(2), "a node of this library still understands the note");
}

#[test]
fn a_survey_confirms_no_read_either() {
    let mut cluster = Cluster::elected(3, |_| {});
    cluster.lose_if(is_append);
    cluster.propose(1, "stuck").unwrap();
    cluster.rounds(20);
    let note =
        cluster.sent.iter().find(|message| message.to != id(1) && is_heartbeat_reply(message)).unwrap();
    assert!(
        matches!(&note.body, Body::HeartbeatReply(reply) if reply.context.starts_with(&[0; 8])),
        "{note}"
    );
}
