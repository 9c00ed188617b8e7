//! Nodes that lose their disks and start again at once, while messages from before the loss are still in
//! flight, and while the clocks of candidates stand still. The rule is in `src/quorum/promises.rs`.

use raft_core::{
    Body, CampaignError, Config, HeartbeatReply, MemoryStorage, Message, ReadIndex, ReadMode, RoleKind,
    Standing, VoteReply,
};

use crate::cluster::{Cluster, figure_2};
use crate::helpers::*;
use crate::setups::{founder, lead};

/// Node 1 leads `n` voters. It has a snapshot from which an empty node learns the members.
fn led(n: u64, configure: impl Fn(&mut Config)) -> Cluster {
    let mut cluster = Cluster::elected(n, configure);
    cluster.rounds(1);
    cluster.compact(1);
    cluster
}

fn wipe_and_catch_up(cluster: &mut Cluster, n: u64) {
    cluster.wipe(n, MemoryStorage::joining());
    lead(cluster, 1);
    assert_eq!(cluster.status(n).standing, Standing::Full, "node {n}");
}

/// Lets a node campaign. Returns its requests, of which none is delivered.
fn campaign(cluster: &mut Cluster, n: u64) -> Vec<Message> {
    cluster.campaign(n);
    cluster.take_if(is_vote_request)
}

/// Delivers the request for this voter. Returns its reply, which isn't delivered.
fn vote_of(cluster: &mut Cluster, voter: u64, requests: &[Message]) -> Message {
    cluster.deliver(requests.iter().find(|request| request.to == id(voter)).unwrap().clone());
    cluster.take_if(is_vote_reply).remove(0)
}

fn is_answer(message: &Message) -> bool {
    matches!(message.body, Body::ReadIndexReply(_))
}

/// Only node 2 has acknowledged "x". After the loss, it gets everything that the leader ever sent it, but the
/// leader never hears that entries are missing.
#[test]
fn a_node_has_no_full_standing_without_an_entry_that_its_leader_counts() {
    for disk in [MemoryStorage::joining(), founder(&[1, 2, 3, 4, 5])] {
        let mut cluster = led(5, figure_2);
        let old: Vec<Message> = cluster.sent.iter().filter(|message| message.to == id(2)).cloned().collect();
        cluster.propose(1, "x").unwrap();
        cluster.settle_without(|message| message.to != id(1) && message.to != id(2));
        assert_eq!((cluster.peer(1, 2).match_index, cluster.commit(1)), (index(2), 1));

        cluster.wipe(2, disk);
        for late in old.iter().chain(&old) {
            cluster.deliver(late.clone());
            cluster
                .settle_without(|message| is_append(message) || is_heartbeat(message) && message.to == id(2));
        }
        assert!(cluster.sent.iter().any(is_read_request));
        assert_eq!((cluster.status(2).standing, cluster.last(2)), (Standing::CatchingUp, 1));
        lead(&mut cluster, 1);
        assert_eq!((cluster.status(2).standing, cluster.applied(2)), (Standing::Full, vec!["x".to_owned()]));
    }
}

/// The first answer named an entry before "x".
#[test]
fn the_answer_to_an_earlier_incarnation_gives_no_full_standing() {
    let mut cluster = led(3, figure_2);
    wipe_and_catch_up(&mut cluster, 2);
    let old = cluster.sent.clone();
    assert!(old.iter().any(is_answer));
    cluster.propose_and_settle(1, "x");
    cluster.wipe(2, MemoryStorage::joining());
    for late in old.iter().chain(&old).filter(|message| message.to == id(2)) {
        cluster.deliver(late.clone());
        cluster.take_all();
    }
    assert_eq!((cluster.status(2).standing, cluster.last(2)), (Standing::CatchingUp, 2));

    // Its own request needs a new entry.
    let own = cluster.sent.iter().rfind(|message| is_read_request(message)).unwrap().clone();
    cluster.deliver(own);
    cluster.settle_without(|message| is_append(message) && message.to == id(2));
    assert_eq!((cluster.status(2).standing, cluster.last(1)), (Standing::CatchingUp, 4));
}

/// The leader's commit index is old, because only the wiped node receives its entries.
#[test]
fn a_node_does_not_catch_up_before_the_others_hold_a_newer_entry() {
    let mut cluster = led(3, figure_2);
    cluster.lose_if(|message| is_append(message) && message.to == id(3));
    cluster.wipe(2, MemoryStorage::joining());
    lead(&mut cluster, 1);
    assert_eq!((cluster.commit(2), cluster.last(2)), (cluster.commit(1), cluster.last(1)));
    assert_eq!(cluster.status(2).standing, Standing::CatchingUp);
    assert_eq!(cluster.last(1), 2, "repeated requests add no entries");
    cluster.heal();
    lead(&mut cluster, 1);
    assert_eq!(cluster.status(2).standing, Standing::Full);
}

/// Node 5 has the vote of node 2, and is paused. Node 2 loses its disk, catches up and helps to commit "x".
#[test]
fn a_paused_candidate_does_not_win_with_a_forgotten_vote() {
    let mut cluster = led(5, figure_2);
    let requests = campaign(&mut cluster, 5);
    let vote = vote_of(&mut cluster, 2, &requests);
    cluster.deliver(vote);
    cluster.isolate(5);
    wipe_and_catch_up(&mut cluster, 2);
    cluster.isolate(4);
    cluster.propose_and_settle(1, "x");
    assert_eq!(cluster.applied(1), ["x"]);

    cluster.heal();
    let vote = vote_of(&mut cluster, 4, &requests);
    assert!(matches!(vote.body, Body::RequestVoteReply(VoteReply::Refused { .. })), "{vote}");
}

/// The vote of node 2 is late. Both nodes lose their disks, and node 5 campaigns in the same term again.
#[test]
fn a_vote_for_an_earlier_incarnation_of_the_candidate_elects_no_leader() {
    for (restarts, writes) in [(false, true), (true, true), (false, false)] {
        let mut cluster = led(5, figure_2);
        let requests = campaign(&mut cluster, 5);
        let late = vote_of(&mut cluster, 2, &requests);
        cluster.isolate(5);
        wipe_and_catch_up(&mut cluster, 2);
        cluster.heal();
        wipe_and_catch_up(&mut cluster, 5);
        if restarts {
            cluster.crash_and_restart(5);
        }
        if writes {
            cluster.propose(1, "x").unwrap();
            cluster.settle_without(|message| message.to >= id(4));
            assert_eq!(cluster.applied(1), ["x"]);
        }

        let requests = campaign(&mut cluster, 5);
        assert_eq!(requests[0].term, late.term);
        let vote = vote_of(&mut cluster, 4, &requests);
        cluster.deliver(vote);
        cluster.deliver(late);
        cluster.settle();
        assert_eq!(cluster.role(5), RoleKind::Candidate, "node 2 still helps node 1 to commit");
    }
}

/// Node 4 has the vote of node 3, which then loses its disk. Half of the voters hold its fence, and the other
/// half could elect node 4 with a provisional vote if that counted.
#[test]
fn half_of_four_voters_neither_commit_a_fence_nor_elect_a_leader() {
    let mut cluster = led(4, figure_2);
    let requests = campaign(&mut cluster, 4);
    let vote = vote_of(&mut cluster, 3, &requests);
    cluster.deliver(vote);
    cluster.isolate(4);
    cluster.wipe(3, MemoryStorage::joining());
    lead(&mut cluster, 1);
    assert_eq!((cluster.status(3).standing, cluster.last(3)), (Standing::CatchingUp, cluster.last(1)));

    cluster.wipe(2, MemoryStorage::joining());
    cluster.heal();
    let vote = vote_of(&mut cluster, 2, &requests);
    cluster.deliver(vote);
    cluster.settle();
    assert_eq!(cluster.role(4), RoleKind::Candidate);
}

/// Returns the reply of a node that knows no roll calls: it repeats the context, and may add to it.
fn echo(call: &Message, suffix: &[u8]) -> Message {
    let Body::Heartbeat(heartbeat) = &call.body else { panic!("{call} is no call") };
    let context = [&heartbeat.context, suffix].concat().into();
    Message {
        from: call.to,
        to: call.from,
        term: call.term,
        body: Body::HeartbeatReply(HeartbeatReply { context }),
    }
}

#[test]
fn a_founder_that_restarts_between_the_rounds_does_not_count() {
    let mut cluster = Cluster::plain(2);
    cluster.restart_as_new_cluster();
    let requests = campaign(&mut cluster, 1);
    let vote = vote_of(&mut cluster, 2, &requests);
    cluster.deliver(vote);
    cluster.deliver_if(is_roll_call);
    let first = cluster.take_if(is_heartbeat_reply).remove(0);
    cluster.deliver(first.clone());
    cluster.deliver(first);
    cluster.wipe(2, founder(&[1, 2]));
    vote_of(&mut cluster, 2, &requests);
    cluster.settle();
    assert_eq!(cluster.role(1), RoleKind::Candidate);
    cluster.elect_among(&[1, 2]);
}

/// Returns three voters that have restarted, so that none knows whether it ever lost a disk.
fn restarted() -> Cluster {
    let mut cluster = led(3, figure_2);
    cluster.restart_as_new_cluster();
    cluster
}

#[test]
fn lost_calls_are_repeated_and_the_candidate_names_who_is_missing() {
    let mut cluster = restarted();
    cluster.crash(3);
    cluster.node_mut(1).campaign().unwrap();
    cluster.settle_without(is_roll_call);
    assert_eq!(
        cluster.node(1).inspect().why_not_leader().unwrap().to_string(),
        "this node is asking for votes: granted by [1], refused by [], no answer from [2, 3]"
    );
    assert_eq!(cluster.status(2).leader, None);
    cluster.tick(1);
    cluster.settle();
    assert_eq!((cluster.leader(), cluster.term(1)), (Some(1), 2));
}

#[test]
fn a_confirmation_counts_only_in_its_own_roll_call() {
    let mut cluster = restarted();
    cluster.node_mut(1).campaign().unwrap();
    cluster.settle_without(is_heartbeat_reply);
    let late = cluster.take_lost();
    // The same node in the same term, but in another incarnation.
    let mut other = restarted();
    other.restart_as_new_cluster();
    // And the same incarnation in a later term.
    for cluster in [&mut other, &mut cluster] {
        cluster.node_mut(1).campaign().unwrap();
        cluster.settle_without(is_heartbeat_reply);
        late.iter().for_each(|confirmation| cluster.deliver(confirmation.clone()));
        assert_eq!(cluster.role(1), RoleKind::Candidate);
    }
}

#[test]
fn a_voter_that_knows_no_roll_calls_confirms_by_its_heartbeat_reply() {
    let mut cluster = restarted();
    cluster.crash(3);
    cluster.node_mut(1).campaign().unwrap();
    cluster.settle_without(is_roll_call);
    let call = cluster.take_lost().remove(0);
    cluster.deliver(echo(&call, &[]));
    assert_eq!(cluster.leader(), Some(1));
}

#[test]
fn a_context_without_both_marks_is_no_roll_call() {
    for mark in [0, 8] {
        let mut cluster = restarted();
        cluster.campaign(1);
        cluster.settle_without(is_roll_call);
        let mut call = cluster.take_lost().remove(0);
        let Body::Heartbeat(heartbeat) = &mut call.body else { unreachable!() };
        let mut context = heartbeat.context.to_vec();
        context[mark] ^= 1;
        heartbeat.context = context.into();
        cluster.deliver(call);
        assert_eq!(cluster.status(2).leader, Some(id(1)), "an ordinary heartbeat");
    }
}

/// The test plays two founders that vote provisionally, mark their heartbeat replies, and ask for a read
/// index to catch up.
#[test]
fn a_cluster_is_founded_with_voters_that_know_no_roll_calls() {
    let mut cluster = Cluster::from_disks([(1, founder(&[1, 2, 3]))], figure_2);
    cluster.restart_as_new_cluster();
    campaign(&mut cluster, 1);
    for n in [2, 3] {
        cluster.deliver(message(n, 1, 1, Body::RequestVoteReply(VoteReply::Provisional)));
    }
    for _ in 0..2 {
        cluster.take_if(is_roll_call).iter().for_each(|call| cluster.deliver(echo(call, &[0])));
    }
    assert_eq!(cluster.leader(), Some(1));
    for n in [2_u64, 3] {
        let request = ReadIndex { id: n, context: n.to_be_bytes().to_vec().into(), lease: false };
        cluster.deliver(message(n, 1, 0, Body::ReadIndex(request)));
    }
    for n in [2, 3] {
        assert_eq!(cluster.take_if(is_answer), []);
        let reply = raft_core::AppendEntriesReply::AcceptedProvisionally { index: index(3) };
        cluster.deliver(message(n, 1, 1, Body::AppendEntriesReply(reply)));
    }
    assert_eq!(cluster.take_if(is_answer).len(), 2);
}

/// Node 3 has promised the leader not to campaign, and catches up before that promise ends.
#[test]
fn a_node_that_has_caught_up_keeps_the_promise_for_a_lease() {
    let mut cluster = led(3, |config| config.lease_reads = true);
    cluster.read(1, "lease", ReadMode::Lease).unwrap();
    cluster.settle();
    wipe_and_catch_up(&mut cluster, 3);
    cluster.crash(3);
    cluster.replace_disk(3, MemoryStorage::joining());
    // The leader asks for no more promises.
    cluster.lose_if(|message| message.to == id(3));
    (0..3).for_each(|_| lead(&mut cluster, 1));
    cluster.heal();
    wipe_and_catch_up(&mut cluster, 3);
    assert!(matches!(cluster.node_mut(3).campaign(), Err(CampaignError::BoundByLease)));
}

/// An entry would make the target's log too short to win.
#[test]
fn a_request_to_catch_up_waits_for_the_end_of_a_transfer() {
    let mut cluster = led(5, figure_2);
    cluster.node_mut(1).transfer_leader(id(2)).unwrap();
    cluster.pump(1);
    let order = cluster.take_if(is_timeout_now).remove(0);
    cluster.lose_if(is_timeout_now);
    cluster.wipe(3, MemoryStorage::joining());
    lead(&mut cluster, 1);
    assert!(cluster.sent.iter().any(is_read_request));
    assert_eq!(cluster.last(1), 1);
    cluster.deliver(order);
    cluster.rounds(3);
    assert_eq!((cluster.leader(), cluster.status(3).standing), (Some(2), Standing::Full));
}

/// Node 1 follows node 2, which has lost its disk and takes node 1 for the leader because of an old
/// heartbeat. A heartbeat that counts on no entry leaves node 2 blank.
#[test]
fn forwarded_requests_do_not_circle_between_two_former_leaders() {
    for standing in [Standing::CatchingUp, Standing::Blank] {
        let mut cluster = led(3, |config| config.forward_proposals = true);
        let to_2 = |message: &&Message| is_heartbeat(message) && message.to == id(2);
        let mut old = cluster.sent.iter().find(to_2).unwrap().clone();
        if standing == Standing::Blank {
            old.body = Body::Heartbeat(raft_core::Heartbeat::default());
        }
        cluster.network.push_back(message(3, 1, 0, propose(&["x"])));
        cluster.node_mut(3).read_index("r".into(), ReadMode::Quorum).unwrap();
        cluster.pump(3);
        let requests = cluster.take_all();
        assert_eq!(requests.len(), 2);
        cluster.node_mut(1).transfer_leader(id(2)).unwrap();
        cluster.settle();
        cluster.wipe(2, MemoryStorage::joining());
        cluster.deliver(old);
        assert_eq!([1, 2].map(|n| cluster.status(n).leader), [Some(id(2)), Some(id(1))]);
        assert_eq!(cluster.status(2).standing, standing);

        for request in requests {
            cluster.take_all();
            cluster.deliver(request);
            assert!(cluster.deliver_next(), "node 1 forwards the request");
            assert_eq!(cluster.take_all(), []);
        }
    }
}
