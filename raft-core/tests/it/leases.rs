//! Lease reads (thesis §6.4.1). A quorum promises not to elect another leader for a while. The leader asks
//! for these promises only while clients use lease reads.

use raft_core::ConfChangeKind::AddVoter;
use raft_core::{Body, CampaignError, ConfChangeV2, Config, ConfigError, Message, ReadMode, RoleKind};

use crate::cluster::{Cluster, Disk, asynchronous, leases};
use crate::helpers::*;

/// A cluster with a lease. A lease read makes the leader ask for promises for an election timeout.
fn with_lease(configure: impl Fn(&mut Config)) -> Cluster {
    let mut cluster = Cluster::elected(3, configure);
    assert!(!serves(&mut cluster, 1), "there is no promise yet");
    cluster.settle();
    cluster.slot_mut(1).reads.clear();
    cluster
}

/// Starts a lease read. Returns whether it is answered at once.
fn serves(cluster: &mut Cluster, n: u64) -> bool {
    let before = cluster.slot(n).reads.len();
    cluster.read(n, "lease", ReadMode::Lease).unwrap();
    cluster.slot(n).reads.len() > before
}

fn answered(cluster: &mut Cluster, n: u64) -> usize {
    cluster.slot(n).reads.len()
}

#[test]
fn a_lease_read_sends_no_heartbeats_while_the_lease_holds() {
    let mut cluster = with_lease(leases);
    cluster.sent.clear();
    assert!(serves(&mut cluster, 1), "the heartbeats for the first read were answered");
    cluster.round();
    cluster.sent.clear();
    assert!(serves(&mut cluster, 1));
    assert_eq!(cluster.sent, []);
}

#[test]
fn a_quorum_read_is_not_answered_from_a_lease() {
    let mut cluster = with_lease(leases);
    cluster.isolate(1);
    assert!(serves(&mut cluster, 1), "the leader holds a lease");
    let before = answered(&mut cluster, 1);
    cluster.read(1, "quorum", ReadMode::Quorum).unwrap();
    cluster.settle();
    assert_eq!(answered(&mut cluster, 1), before, "a quorum read must not rely on clocks");
}

#[test]
fn a_lease_ends_before_the_followers_promise_does() {
    for (election_ticks, drift, last) in [(10, 1, 7), (10, 0, 8), (20, 3, 15)] {
        let mut cluster = with_lease(|config| {
            leases(config);
            config.election_ticks = election_ticks;
            config.lease_drift_ticks = drift;
        });
        cluster.round();
        cluster.isolate(1);
        for _ in 0..last {
            cluster.tick(1);
            assert!(serves(&mut cluster, 1));
        }
        cluster.tick(1);
        assert!(!serves(&mut cluster, 1), "more than {last} ticks after the heartbeats were sent");
        assert_eq!(cluster.role(1), RoleKind::Leader);
    }
}

#[test]
fn a_lease_starts_when_its_heartbeats_are_sent() {
    let mut cluster = with_lease(leases);
    cluster.rounds(2);
    cluster.tick(1);
    let beats = cluster.take_if(is_heartbeat);
    cluster.isolate(1);
    cluster.ticks(1, 7);
    cluster.heal();
    assert!(!serves(&mut cluster, 1), "the previous round was sent eight ticks ago");
    cluster.take_all();
    for beat in beats {
        cluster.deliver(beat);
    }
    cluster.deliver_if(is_heartbeat_reply);
    cluster.tick(1);
    cluster.take_all();
    assert!(!serves(&mut cluster, 1), "this round was sent eight ticks ago");
}

#[test]
fn a_lease_needs_a_quorum_of_voters() {
    let mut cluster = Cluster::of(&[1, 2, 3, 4, 5], &[6, 7], leases);
    cluster.elect(1);
    for voter in [3, 4, 5] {
        cluster.cut_link(1, voter);
    }
    assert!(!serves(&mut cluster, 1));
    cluster.rounds(2);
    let asked =
        |message: &&Message| matches!(&message.body, Body::Heartbeat(beat) if !beat.context.is_empty());
    assert!(
        cluster.sent.iter().filter(asked).count() >= 12,
        "the heartbeats to all six peers ask for promises"
    );
    assert!(!serves(&mut cluster, 1), "node 2 and the learners aren't a quorum");
}

#[test]
fn without_a_lease_a_lease_read_waits_for_heartbeat_replies() {
    let mut cluster = Cluster::elected(3, leases);
    assert!(!serves(&mut cluster, 1));
    assert_eq!(cluster.network.iter().filter(|message| is_heartbeat(message)).count(), 2);
    cluster.settle();
    assert_eq!(answered(&mut cluster, 1), 1);
}

#[test]
fn a_lease_promise_waits_until_its_term_is_durable() {
    let mut cluster = Cluster::with(3, |config| {
        leases(config);
        asynchronous(config);
    });
    cluster.set_disk(3, Disk::Held);
    let beat = |n| message(n, 3, 1, heartbeat_of_round(1));
    // The first heartbeat brings the term. When the second one arrives, the write is in flight.
    for _ in 0..2 {
        cluster.step(beat(1)).unwrap();
        assert_eq!(cluster.take_if(is_heartbeat_reply), [], "term 1 is not durable yet");
    }
    cluster.persist_all(3);
    assert_eq!(cluster.take_if(is_heartbeat_reply).len(), 2);
    cluster.step(beat(1)).unwrap();
    assert_eq!(cluster.take_if(is_heartbeat_reply).len(), 1, "later replies are sent at once");

    // After a crash the node keeps its promise: it doesn't vote for an election timeout.
    cluster.crash_and_restart(3);
    cluster.step(message(2, 3, 2, request_vote(raft_core::LogPosition::ZERO))).unwrap();
    cluster.persist_all(3);
    assert_eq!((cluster.term(3), cluster.status(3).vote), (1, None));
}

#[test]
fn a_new_leader_has_no_lease() {
    let mut cluster = with_lease(leases);
    cluster.rounds(3);
    assert!(serves(&mut cluster, 1));
    cluster.step(message(3, 1, 5, heartbeat_reply())).unwrap();
    assert_eq!(cluster.role(1), RoleKind::Follower);
    cluster.rounds(1);
    cluster.step(message(1, 2, 1, heartbeat_reply())).unwrap();
    cluster.elect_among(&[1, 2, 3]);
    let leader = cluster.leader().unwrap();
    cluster.settle();
    cluster.take_all();
    assert!(!serves(&mut cluster, leader), "no heartbeat of this term was answered");
}

#[test]
fn a_followers_lease_read_uses_the_leaders_lease() {
    let mut cluster = with_lease(leases);
    cluster.round();
    cluster.read(2, "r", ReadMode::Lease).unwrap();
    cluster.sent.clear();
    cluster.settle();
    assert_eq!((answered(&mut cluster, 2), cluster.sent.len()), (1, 1), "one message, and no heartbeats");
}

#[test]
fn no_other_leader_is_elected_during_a_lease_even_if_clocks_drift() {
    for seed in 0..cases::of(60) as u32 {
        let mut cluster = Cluster::elected(3, |config| {
            leases(config);
            config.election_ticks = 20;
            config.lease_drift_ticks = 2;
        });
        // Different histories give different phases and timeouts.
        cluster.rounds(1 + seed % 23);
        for n in [2, 3] {
            for _ in 0..seed / 23 {
                cluster.crash_and_restart(n);
            }
        }
        cluster.rounds(21);
        serves(&mut cluster, 1);
        cluster.settle();
        let beats: Vec<Message> = {
            cluster.tick(1);
            cluster.take_all()
        };
        for beat in beats {
            cluster.deliver(beat);
        }
        cluster.deliver_if(is_heartbeat_reply);
        cluster.isolate(1);
        let mut served = 0;
        for ticked in 0_u32..60 {
            if serves(&mut cluster, 1) {
                assert!(
                    [2, 3].iter().all(|n| cluster.term(*n) == 1),
                    "a node campaigned during a lease, seed {seed}"
                );
                served += 1;
            }
            // The followers' clocks run a tenth faster.
            cluster.tick(1);
            for _ in 0..(if ticked % 10 == 9 { 2 } else { 1 }) {
                for n in [2, 3] {
                    cluster.tick(n);
                    let settled = |message: &Message| message.from == id(1) || message.to == id(1);
                    cluster.settle_without(settled);
                }
            }
            if cluster.role(1) != RoleKind::Leader {
                break;
            }
        }
        assert!(served >= 15, "the lease was too short, seed {seed}");
        cluster.rounds(60);
        assert!(cluster.leader().is_some_and(|leader| leader != 1));
    }
}

#[test]
fn a_restarted_follower_is_still_bound_by_its_promise() {
    for ballot in [request_vote(at(9, 9)), pre_vote(at(9, 9))] {
        let mut cluster = Cluster::elected(3, leases);
        cluster.rounds(2);
        cluster.crash_and_restart(2);
        for _ in 0..10 {
            cluster.step(message(3, 2, 7, ballot.clone())).unwrap();
            assert_eq!((cluster.take_all(), cluster.term(2)), (vec![], 1));
            cluster.tick(2);
        }
        cluster.take_all();
        cluster.step(message(3, 2, 7, ballot.clone())).unwrap();
        assert_eq!(cluster.take_all().len(), 1);
    }
}

#[test]
fn a_new_node_is_not_bound_by_a_promise() {
    let mut cluster = Cluster::with(3, leases);
    cluster.step(message(3, 2, 1, request_vote(at(0, 0)))).unwrap();
    assert_eq!(cluster.take_all(), [message(2, 3, 1, granted())]);
}

#[test]
fn a_promise_outlives_the_term_in_which_it_was_given() {
    // Node 2 promised not to vote for ten ticks, and node 1's lease relies on that. Then a late reply tells
    // node 2 about a higher term. It leaves node 1, which doesn't know that and still serves lease reads.
    for (late, ballot) in [
        (message(3, 2, 5, refused()), message(3, 2, 5, request_vote(at(9, 9)))), // a candidate of the same term
        (message(3, 2, 5, refused()), message(3, 2, 6, request_vote(at(9, 9)))), // and of a later term
        (message(3, 2, 5, pre_refused()), message(3, 2, 6, pre_vote(at(9, 9)))),
        (message(3, 2, 5, heartbeat_reply()), message(3, 2, 5, request_vote(at(9, 9)))),
    ] {
        let mut cluster = with_lease(leases);
        cluster.rounds(3);
        cluster.step(late).unwrap();
        assert_eq!((cluster.term(2), cluster.node(2).leader()), (5, None));
        for _ in 0..8 {
            assert!(serves(&mut cluster, 1));
            cluster.take_all();
            cluster.step(ballot.clone()).unwrap();
            let answers: Vec<Message> = cluster.take_all();
            let grants = answers.iter().any(|m| m.body == granted() || m.body == pre_granted());
            assert!(!grants, "{ballot:?} was granted while node 1 has a lease");
            for n in [1, 2] {
                cluster.node_mut(n).tick();
            }
            cluster.isolate(1);
            cluster.pump(1);
            cluster.pump(2);
            cluster.take_all();
        }
    }
}

// -- leases exist only while clients use them

#[test]
fn leases_cost_nothing_without_lease_reads() {
    let mut cluster = Cluster::elected(3, leases);
    cluster.propose(1, "x").unwrap();
    cluster.rounds(30);
    let asks =
        |message: &&Message| matches!(&message.body, Body::Heartbeat(beat) if !beat.context.is_empty());
    assert_eq!(cluster.sent.iter().filter(asks).count(), 0, "no heartbeat asked for a promise");
    cluster.node_mut(2).campaign().unwrap();
}

#[test]
fn a_quorum_read_does_not_delay_an_election() {
    let mut cluster = Cluster::elected(3, leases);
    cluster.read(1, "quorum", ReadMode::Quorum).unwrap();
    cluster.settle();
    assert_eq!(answered(&mut cluster, 1), 1);
    cluster.node_mut(2).campaign().unwrap();
}

/// The heartbeats for the lease are lost, and the followers promise nothing for those of the quorum read.
#[test]
fn a_quorum_read_does_not_renew_a_lease() {
    let mut cluster = with_lease(leases);
    for _ in 0..10 {
        cluster.tick(1);
        cluster.take_if(is_heartbeat);
        // Otherwise the leader would step down.
        cluster.propose_and_settle(1, "x");
    }
    cluster.read(1, "quorum", ReadMode::Quorum).unwrap();
    cluster.settle();
    assert_eq!(answered(&mut cluster, 1), 1);
    assert!(!serves(&mut cluster, 1));
}

#[test]
fn a_lease_is_renewed_for_an_election_timeout_after_the_last_read() {
    let mut cluster = with_lease(leases);
    let asks =
        |message: &&Message| matches!(&message.body, Body::Heartbeat(beat) if !beat.context.is_empty());
    let mut kept = 0;
    for _ in 0..30 {
        cluster.sent.clear();
        cluster.round();
        kept += usize::from(cluster.sent.iter().any(|message| asks(&message)));
    }
    assert_eq!(kept, 9, "only the heartbeats before the tenth tick ask for promises");
    assert!(cluster.node_mut(2).campaign().is_ok(), "node 2 isn't bound any more");
}

#[test]
fn only_a_heartbeat_with_a_round_number_asks_for_a_promise() {
    for (beat, binds) in [(heartbeat(0), false), (heartbeat_of_round(1), true)] {
        let mut cluster = Cluster::with(3, leases);
        cluster.step(message(1, 2, 1, beat)).unwrap();
        let bound = matches!(cluster.node_mut(2).campaign(), Err(CampaignError::BoundByLease));
        assert_eq!(bound, binds);
    }
}

#[test]
fn a_promise_holds_even_if_the_election_timeout_is_shortened() {
    let mut cluster = with_lease(leases);
    cluster.node_mut(2).set_election_timeout(0);
    cluster.tick(2);
    assert_eq!(cluster.role(2), RoleKind::Follower);
    assert!(matches!(cluster.node_mut(2).campaign(), Err(CampaignError::BoundByLease)));
}

#[test]
fn lease_reads_cannot_change_while_a_node_runs() {
    // A leader with leases would mistake the heartbeat reply of a follower without them for a promise.
    for on in [true, false] {
        let mut cluster = Cluster::elected(3, |config| config.lease_reads = !on);
        let switched = cluster.node_mut(1).reconfigure(|config| config.lease_reads = on);
        assert_eq!(switched, Err(ConfigError::FixedAtStart));
    }
}

/// Only nodes 1 and 2 made promises. They are a quorum of the old configuration, but not of five voters.
#[test]
fn a_lease_does_not_outlive_a_membership_change() {
    let mut cluster = Cluster::with_spares(&[1, 2, 3], &[4, 5], leases);
    cluster.elect(1);
    cluster.rounds(1);
    cluster.cut_link(1, 3);
    cluster.read(1, "first", ReadMode::Lease).unwrap();
    cluster.settle();
    assert!(serves(&mut cluster, 1));
    cluster.heal();
    cluster.change_and_settle(1, change(&[(AddVoter, 4)]));
    assert!(!serves(&mut cluster, 1), "a quorum of the new configuration must promise first");
    cluster.settle();
    assert!(serves(&mut cluster, 1));
    cluster.change_and_settle(1, change(&[(AddVoter, 5)]));
    assert!(!serves(&mut cluster, 1));
}

#[test]
fn a_lease_lasts_only_as_long_as_a_quorum_has_promised() {
    for (timeouts, ticks) in [([20, 10, 10], 8), ([20, 10, 15], 13), ([10, 20, 20], 8)] {
        let mut cluster = with_lease(|config| {
            leases(config);
            config.election_ticks = timeouts[config.id.get() as usize - 1];
        });
        cluster.isolate(1);
        cluster.ticks(1, ticks - 1);
        assert!(serves(&mut cluster, 1), "{timeouts:?}");
        cluster.tick(1);
        assert!(!serves(&mut cluster, 1), "{timeouts:?}");
    }
}

/// Such nodes repeat the context of a heartbeat, as those of other libraries do.
#[test]
fn followers_without_leases_confirm_reads_but_give_no_lease() {
    let mut cluster = with_lease(|config| config.lease_reads = config.id == id(1));
    assert!(!serves(&mut cluster, 1));
    cluster.settle();
    assert_eq!(answered(&mut cluster, 1), 1);
}

/// The pair could elect a leader with the vote of a node that has lost its disk, and with it its promise.
#[test]
fn no_lease_is_held_while_a_change_to_two_voters_is_unapplied() {
    for (voters, holds) in [(3, false), (4, true)] {
        let mut cluster = Cluster::elected(voters, |config| config.lease_reads = true);
        cluster.read(1, "first", ReadMode::Lease).unwrap();
        cluster.settle();
        cluster.propose_change(1, ConfChangeV2::remove(id(1)));
        assert_eq!(cluster.node(1).inspect().holds_lease(), holds);
    }
}
