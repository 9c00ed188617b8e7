//! Leadership transfer (thesis §3.10), and `forget_leader`.

use raft_core::ConfChangeKind::{AddLearner, Remove};
use raft_core::{
    Body, CampaignError, Config, ForgetLeaderError, Message, ProposeError, ReadMode, RequestVote, RoleKind,
    TransferEnd, TransferError, TransferLeader, TransferOutcome,
};

use crate::cluster::{Cluster, figure_2};
use crate::helpers::*;

fn elected(configure: impl Fn(&mut Config)) -> Cluster {
    let mut cluster = Cluster::elected(3, configure);
    cluster.rounds(2);
    cluster
}

fn transfer(cluster: &mut Cluster, n: u64, to: u64) -> Result<(), TransferError> {
    let result = cluster.node_mut(n).transfer_leader(id(to));
    cluster.pump(n);
    result
}

fn ended(to: u64, end: TransferEnd) -> TransferOutcome {
    TransferOutcome { to: id(to), end }
}

fn timeout_now_receivers(cluster: &Cluster) -> Vec<u64> {
    cluster.sent.iter().filter(|message| is_timeout_now(message)).map(|message| message.to.get()).collect()
}

// -- starting a transfer

#[test]
fn a_caught_up_voter_takes_over_at_once() {
    // B117: with check-quorum, the other nodes vote even though node 1 is active.
    let mut cluster = elected(|_| {});
    transfer(&mut cluster, 1, 3).unwrap();
    assert_eq!(timeout_now_receivers(&cluster), [3]);
    assert_eq!(cluster.status(1).transferee, Some(id(3)));
    cluster.settle();
    assert_eq!((cluster.leader(), cluster.term(3)), (Some(3), 2));
    assert_eq!(cluster.slot(1).transfers, [ended(3, TransferEnd::SteppedDown)]);
    assert_eq!(cluster.status(1).transferee, None);
    let asked =
        |message: &Message| matches!(message.body, Body::RequestVote(RequestVote { by_transfer: true, .. }));
    assert!(cluster.sent.iter().any(asked) && !cluster.sent.iter().any(is_pre_vote_of_3));
}

fn is_pre_vote_of_3(message: &Message) -> bool {
    is_pre_vote(message) && message.from == id(3)
}

#[test]
fn a_lagging_voter_catches_up_first() {
    // B149, B120. With one entry per message, node 3 needs several messages to catch up.
    let mut cluster = elected(|config| config.max_message_bytes = 0);
    cluster.isolate(3);
    cluster.propose_all(1, &["a", "b", "c"]);
    cluster.settle();
    cluster.heal();
    transfer(&mut cluster, 1, 3).unwrap();
    assert_eq!(timeout_now_receivers(&cluster), [], "its log lacks entries");
    for _ in 0..40 {
        let Some(from_3) = cluster.network.iter().position(|message| message.to == id(1)) else {
            if !cluster.deliver_next() {
                cluster.tick(1);
            }
            continue;
        };
        let told = timeout_now_receivers(&cluster).len();
        cluster.deliver_at(from_3);
        let caught_up =
            cluster.role(1) != RoleKind::Leader || cluster.peer(1, 3).match_index == cluster.status(1).last;
        assert!(timeout_now_receivers(&cluster).len() == told || caught_up, "too early");
        if timeout_now_receivers(&cluster).len() > told {
            break;
        }
    }
    assert_eq!(timeout_now_receivers(&cluster), [3]);
    cluster.settle();
    assert_eq!((cluster.leader(), cluster.applied(3)), (Some(3), cluster.applied(1)));
}

#[test]
fn only_a_voter_can_take_over() {
    let mut cluster = Cluster::of(&[1, 2], &[3], |_| {});
    assert_eq!(transfer(&mut cluster, 1, 2), Err(TransferError::NoLeader), "a follower that knows no leader");
    cluster.node_mut(1).campaign().unwrap();
    assert_eq!(transfer(&mut cluster, 1, 2), Err(TransferError::NoLeader), "a candidate");
    cluster.settle();
    let before = cluster.status(1);
    assert_eq!(transfer(&mut cluster, 1, 9), Err(TransferError::UnknownNode(id(9))));
    assert_eq!(transfer(&mut cluster, 1, 3), Err(TransferError::NotAVoter(id(3))));
    assert_eq!(transfer(&mut cluster, 1, 1), Err(TransferError::AlreadyLeader));
    assert_eq!(cluster.status(1), before);
    cluster.step(message(1, 3, 1, Body::TimeoutNow)).unwrap();
    assert_eq!(cluster.role(3), RoleKind::Follower, "a learner ignores `TimeoutNow`");
}

#[test]
fn a_follower_forwards_a_transfer_request() {
    let mut cluster = elected(|_| {});
    transfer(&mut cluster, 2, 3).unwrap();
    assert_eq!(
        cluster.network,
        [message(2, 1, 1, Body::TransferLeader(TransferLeader { transferee: id(3) }))]
    );
    cluster.settle();
    assert_eq!(cluster.leader(), Some(3));
    assert_eq!(cluster.slot(1).transfers, [ended(3, TransferEnd::SteppedDown)]);
    assert_eq!(cluster.slot(2).transfers, []);
    // An invalid request is dropped.
    cluster.step(message(2, 3, 2, Body::TransferLeader(TransferLeader { transferee: id(9) }))).unwrap();
    assert_eq!(cluster.status(3).transferee, None);
}

// -- the end of a transfer

#[test]
fn proposals_are_refused_during_a_transfer() {
    // B150.
    let mut cluster = elected(|_| {});
    cluster.isolate(3);
    transfer(&mut cluster, 1, 3).unwrap();
    let last = cluster.last(1);
    assert_eq!(cluster.propose(1, "x"), Err(ProposeError::Transferring { to: id(3) }));
    assert_eq!(cluster.change(1, change(&[(Remove, 2)])), Err(ProposeError::Transferring { to: id(3) }));
    assert_eq!(cluster.last(1), last);
}

#[test]
fn a_transfer_times_out_after_an_election_timeout() {
    // B118.
    let mut cluster = elected(|_| {});
    cluster.isolate(3);
    transfer(&mut cluster, 1, 3).unwrap();
    cluster.rounds(9);
    assert_eq!((cluster.slot(1).transfers.len(), cluster.status(1).transferee), (0, Some(id(3))));
    cluster.round();
    assert_eq!(cluster.slot(1).transfers, [ended(3, TransferEnd::TimedOut)]);
    cluster.propose_and_settle(1, "x");
    assert_eq!(cluster.applied(2), ["x"]);
}

#[test]
fn a_transfer_to_another_node_supersedes_the_first() {
    let mut cluster = elected(|_| {});
    cluster.isolate(3);
    transfer(&mut cluster, 1, 3).unwrap();
    cluster.rounds(5);
    transfer(&mut cluster, 1, 3).unwrap();
    assert_eq!(cluster.slot(1).transfers, []);
    cluster.rounds(5);
    assert_eq!(cluster.slot(1).transfers.len(), 1, "the timeout starts with the first transfer");
    transfer(&mut cluster, 1, 3).unwrap();
    transfer(&mut cluster, 1, 2).unwrap();
    assert_eq!(cluster.slot(1).transfers[1..], [ended(3, TransferEnd::Superseded)]);
    cluster.settle();
    assert_eq!(cluster.leader(), Some(2));
}

#[test]
fn a_transfer_to_the_leader_itself_cancels_the_pending_one() {
    let mut cluster = elected(|_| {});
    cluster.isolate(3);
    transfer(&mut cluster, 1, 3).unwrap();
    assert_eq!(transfer(&mut cluster, 1, 1), Ok(()));
    assert_eq!(cluster.slot(1).transfers, [ended(3, TransferEnd::Superseded)]);
    assert_eq!(transfer(&mut cluster, 1, 1), Err(TransferError::AlreadyLeader), "no transfer is pending");
    cluster.propose(1, "x").unwrap();
}

#[test]
fn a_transfer_ends_when_its_target_is_removed_or_demoted() {
    // B147.
    for kind in [Remove, AddLearner] {
        let mut cluster = elected(|_| {});
        cluster.isolate(3);
        cluster.propose_change(1, change(&[(kind, 3)]));
        transfer(&mut cluster, 1, 3).unwrap();
        cluster.settle();
        assert_eq!(cluster.slot(1).transfers, [ended(3, TransferEnd::TargetRemoved)]);
        cluster.propose(1, "x").unwrap();
    }
}

#[test]
fn a_leader_without_a_vote_ends_a_transfer_to_a_removed_node() {
    // Found by simulation (seed 203430).
    let mut cluster = Cluster::of(&[1, 2, 3, 4], &[], |config| config.step_down_on_removal = false);
    cluster.elect(1);
    cluster.change_and_settle(1, change(&[(AddLearner, 1)]));
    cluster.isolate(3);
    cluster.propose_change(1, change(&[(Remove, 3)]));
    transfer(&mut cluster, 1, 3).unwrap();
    cluster.settle();
    assert_eq!(cluster.role(1), RoleKind::Leader);
    assert_eq!(cluster.slot(1).transfers, [ended(3, TransferEnd::TargetRemoved)]);
}

#[test]
fn an_unfinished_transfer_does_not_block_a_leader_that_is_elected_again() {
    let mut cluster = elected(figure_2);
    cluster.isolate(3);
    transfer(&mut cluster, 1, 3).unwrap();
    cluster.elect(2);
    cluster.elect(1);
    cluster.propose_and_settle(1, "a");
    assert_eq!(cluster.applied(1), ["a"]);
}

// -- leases

#[test]
fn no_lease_follows_a_transfer_that_sent_timeout_now() {
    let mut cluster = elected(|config| config.lease_reads = true);
    cluster.lose_if(is_timeout_now);
    transfer(&mut cluster, 1, 3).unwrap();
    for _ in 0..12 {
        cluster.read(1, "r", ReadMode::Lease).unwrap();
        cluster.round();
    }
    assert_eq!(cluster.slot(1).transfers, [ended(3, TransferEnd::TimedOut)]);
    let answered = cluster.slot(1).reads.len();
    cluster.read(1, "by a round", ReadMode::Lease).unwrap();
    assert_eq!(cluster.slot(1).reads.len(), answered);
    cluster.settle();
    assert_eq!(cluster.slot(1).reads.len(), answered + 1);
}

#[test]
fn a_lease_resumes_after_a_transfer_that_sent_no_timeout_now() {
    let mut cluster = elected(|config| config.lease_reads = true);
    cluster.isolate(3);
    cluster.propose_and_settle(1, "x");
    for answered in [0, 1] {
        cluster.read(1, "r", ReadMode::Lease).unwrap();
        assert_eq!(cluster.slot(1).reads.len(), answered * 2, "the lease starts with the first round");
        cluster.settle();
    }
    transfer(&mut cluster, 1, 3).unwrap();
    cluster.read(1, "r", ReadMode::Lease).unwrap();
    assert_eq!(cluster.slot(1).reads.len(), 2, "no lease reads during a transfer");
    for _ in 0..12 {
        cluster.read(1, "r", ReadMode::Lease).unwrap();
        cluster.round();
    }
    assert_eq!(timeout_now_receivers(&cluster), [], "`TimeoutNow` was never sent");
    let answered = cluster.slot(1).reads.len();
    cluster.read(1, "by lease", ReadMode::Lease).unwrap();
    assert_eq!(cluster.slot(1).reads.len(), answered + 1);
}

// -- forgetting the leader

#[test]
fn a_follower_that_forgot_its_leader_may_vote_at_once() {
    let mut cluster = elected(|_| {});
    let ask = |cluster: &mut Cluster| {
        cluster.step(message(3, 2, 2, pre_vote(at(9, 9)))).unwrap();
        cluster.take_all()
    };
    assert_eq!(ask(&mut cluster), [], "the leader is active");
    let before = cluster.status(2);
    cluster.node_mut(2).forget_leader().unwrap();
    cluster.pump(2);
    let after = cluster.status(2);
    assert_eq!((after.leader, after.term, after.vote), (None, before.term, before.vote));
    assert_eq!(after.election_elapsed, before.election_elapsed);
    assert_eq!(ask(&mut cluster), [message(2, 3, 2, pre_granted())]);
    cluster.step(message(1, 2, 1, heartbeat(0))).unwrap();
    cluster.take_all();
    assert_eq!(cluster.node(2).leader(), Some(id(1)), "any message from the leader revokes it");
    assert_eq!(ask(&mut cluster), []);
}

#[test]
fn forget_leader_needs_a_follower_without_leases() {
    // B070.
    let mut cluster = elected(|config| config.lease_reads = true);
    assert_eq!(cluster.node_mut(2).forget_leader(), Err(ForgetLeaderError::BoundByLease));
    assert_eq!(cluster.node(2).leader(), Some(id(1)));
    let mut cluster = elected(|_| {});
    assert_eq!(cluster.node_mut(1).forget_leader(), Err(ForgetLeaderError::NotAFollower));
    cluster.node_mut(2).campaign().unwrap();
    assert_eq!(cluster.node_mut(2).forget_leader(), Err(ForgetLeaderError::NotAFollower));
    assert!(matches!(cluster.node_mut(1).campaign(), Err(CampaignError::AlreadyLeader)));
}

// -- choosing the successor

#[test]
fn the_best_successor_is_the_active_voter_with_the_longest_log() {
    let mut cluster = Cluster::of(&[1, 2, 3, 4], &[5], figure_2);
    cluster.elect(1);
    cluster.isolate(2);
    cluster.propose_and_settle(1, "x");
    cluster.heal();
    assert_eq!(cluster.node_mut(2).transfer_leader_to_best(), Err(TransferError::NotLeader));
    assert_eq!(
        cluster.node_mut(1).transfer_leader_to_best(),
        Ok(id(3)),
        "node 2 lacks an entry, node 5 is a learner"
    );
    cluster.pump(1);
    cluster.settle();
    assert_eq!(cluster.role(3), RoleKind::Leader);
}

#[test]
fn a_leader_without_active_voters_has_no_successor() {
    let mut cluster = Cluster::elected(1, figure_2);
    assert_eq!(cluster.node_mut(1).transfer_leader_to_best(), Err(TransferError::NobodyFit));
    assert_eq!(cluster.status(1).transferee, None);

    // Without the quorum check, the leader continues to lead although both followers are down.
    let mut cluster = Cluster::elected(3, figure_2);
    cluster.crash(2);
    cluster.crash(3);
    cluster.ticks(1, 100);
    assert_eq!(cluster.node_mut(1).transfer_leader_to_best(), Err(TransferError::NobodyFit));
}

/// A transfer request has the transferee as its sender, as in etcd. Here that is the leader itself.
#[test]
fn a_follower_can_cancel_a_transfer() {
    let mut cluster = elected(|_| {});
    cluster.cut_link(1, 3);
    transfer(&mut cluster, 1, 3).unwrap();
    assert_eq!(cluster.node(1).inspect().transferee(), Some(id(3)));
    let body = Body::TransferLeader(TransferLeader { transferee: id(1) });
    cluster.step(message(1, 1, 1, body)).unwrap();
    assert_eq!(cluster.node(1).inspect().transferee(), None);
}

#[test]
fn the_target_needs_the_uncommitted_entries_too() {
    let mut cluster = Cluster::elected(3, |_| {});
    cluster.propose(1, "x").unwrap();
    cluster.node_mut(1).transfer_leader(id(2)).unwrap();
    cluster.pump(1);
    assert_eq!(cluster.take_if(is_timeout_now), []);
    cluster.settle();
    assert_eq!(cluster.leader(), Some(2));
}
