//! Two voters go on after one of them has lost its disk. That is safe because the configurations before and
//! after a pair are out of use: see `src/quorum/promises.rs`.

use raft_core::ConfChangeKind::{AddVoter, Remove};
use raft_core::{Body, MemoryStorage, RoleKind, Standing, WhyNotCommitted, WhyNotLeader};

use crate::cluster::Disk;
use crate::helpers::*;
use crate::setups::led;

#[test]
fn a_pair_survives_a_lost_disk_without_knowing_its_past() {
    let mut cluster = led(&[1, 2, 3], &[], |_| {});
    cluster.change_and_settle(1, change(&[(Remove, 3)]));
    cluster.compact(2);
    cluster.restart_as_new_cluster();
    cluster.crash(3);
    cluster.wipe(1, MemoryStorage::joining());
    cluster.elect(2);
    cluster.propose(2, "x").unwrap();
    cluster.rounds(5);
    assert_eq!(cluster.applied(1), ["x"]);
}

/// Node 1 can't campaign, so without pre-vote only its refusal tells node 2 the term.
#[test]
fn a_voter_that_is_catching_up_tells_a_candidate_of_a_lower_term() {
    let mut cluster = led(&[1, 2, 3], &[], |_| {});
    cluster.isolate(3);
    cluster.change_and_settle(1, change(&[(Remove, 3)]));
    cluster.elect(2);
    cluster.compact(2);
    cluster.wipe(1, MemoryStorage::joining());
    cluster.lose_if(|message| matches!(message.body, Body::ReadIndex(_)));
    cluster.rounds(5);
    assert_eq!(cluster.status(1).standing, Standing::CatchingUp);
    assert_eq!(cluster.conf_state(1), conf_state(&[1, 2], &[]));

    // Node 3 doesn't know that it was removed.
    cluster.crash(2);
    cluster.heal();
    for _ in 0..20 {
        cluster.node_mut(3).campaign().unwrap();
        cluster.settle();
    }
    cluster.restart(2);
    assert!(cluster.term(1) > cluster.term(2) + 10);
    cluster.crash(3);
    cluster.rounds(40);
    assert_eq!(cluster.leader(), Some(2));
}

/// Node 3 needs both voters of the pair to commit, whereas node 2 can restore node 1.
#[test]
fn a_leader_that_has_missed_its_removal_gives_way_to_the_survivor_of_a_pair() {
    for each_tick in [true, false] {
        let mut cluster = led(&[1, 2, 3], &[], |config| {
            config.check_quorum = true;
            config.check_quorum_each_tick = each_tick;
        });
        cluster.propose_change(1, change(&[(Remove, 3)]));
        cluster.deliver_if(|message| message.to == id(3));
        cluster.settle_without(|message| message.to == id(3));
        cluster.compact(2);
        cluster.compact(3);
        for n in [1, 2] {
            cluster.crash(n);
            cluster.restart(n);
        }
        cluster.node_mut(3).campaign().unwrap();
        cluster.settle_without(is_append);
        assert_eq!((cluster.leader(), cluster.commit(3), cluster.commit(2)), (Some(3), 1, 2));

        cluster.wipe(1, MemoryStorage::joining());
        cluster.rounds(150);
        assert_eq!((cluster.role(2), cluster.status(1).standing), (RoleKind::Leader, Standing::Full));
    }
}

/// Otherwise node 2 would go on without "x" if node 1 lost its disk.
#[test]
fn the_entries_after_a_change_to_a_pair_need_both_its_voters() {
    for (voters, step) in [(&[1, 2, 3][..], (Remove, 3)), (&[1], (AddVoter, 2))] {
        let mut cluster = led(voters, &[], |_| {});
        cluster.lose_if(|message| message.to == id(2));
        propose_change(cluster.node_mut(1), change(&[step]));
        cluster.node_mut(1).propose("x".into()).unwrap();
        let waits = WhyNotCommitted::NotOnQuorum { have: Vec::new(), lack: ids(&[1, 2]) };
        assert_eq!(cluster.node(1).inspect().why_not_committed(index(3)), Some(waits));
        cluster.pump(1);
        cluster.settle();
        assert_eq!((cluster.conf_state(1), cluster.commit(1)), (conf_state(&[1, 2], &[]), 2));
    }
}

/// Node 1 may have applied the change, and could then win the same term once node 2 has lost its disk.
#[test]
fn a_change_to_a_pair_binds_the_next_leader() {
    let mut cluster = led(&[1, 2, 3], &[], |_| {});
    cluster.propose_change(1, change(&[(Remove, 3)]));
    cluster.settle_without(is_append_reply);
    cluster.node_mut(2).campaign().unwrap();
    cluster.settle_without(|message| message.to == id(1));
    assert_eq!(cluster.role(2), RoleKind::Candidate);

    cluster.lose_if(|message| is_append(message) && message.to == id(1));
    cluster.elect(2);
    assert_eq!((cluster.last(3), cluster.commit(2)), (3, 1));
}

#[test]
fn a_change_to_a_pair_does_not_bind_a_candidate_that_vouches_for_its_peers() {
    let mut cluster = led(&[1, 2, 3], &[], |_| {});
    cluster.propose_change(1, change(&[(Remove, 3)]));
    cluster.settle_without(is_append_reply);
    cluster.crash(1);
    cluster.node_mut(2).interop().vouch_for_peers();
    cluster.elect(2);
}

/// Node 2 may know that it was promoted, and could then win the same term once node 1 has lost its disk.
#[test]
fn the_only_voter_commits_a_change_to_a_pair_before_it_leads_again() {
    let mut cluster = led(&[1], &[2], |_| {});
    cluster.isolate(2);
    cluster.set_disk(1, Disk::Held);
    cluster.propose_change(1, change(&[(AddVoter, 2)]));
    cluster.persist_one(1);
    cluster.restart_with_working_disk(1);
    assert_eq!((cluster.last(1), cluster.commit(1)), (2, 1));
    cluster.rounds(50);
    assert_eq!((cluster.conf_state(1), cluster.last(1)), (conf_state(&[1, 2], &[]), 2));
    cluster.heal();
    cluster.elect_among(&[1]);
}

#[test]
fn the_exception_ends_with_the_next_change_in_the_log() {
    let mut cluster = led(&[1, 2], &[3], |_| {});
    cluster.propose_change(1, change(&[(AddVoter, 3)]));
    cluster.take_all();
    cluster.wipe(2, MemoryStorage::joining());
    cluster.rounds(8);
    assert_eq!((cluster.status(2).standing, cluster.last(2)), (Standing::CatchingUp, 3));

    cluster.crash_and_restart(1);
    cluster.node_mut(1).campaign().unwrap();
    cluster.settle();
    let why = cluster.node(1).inspect().why_not_leader().unwrap();
    assert!(matches!(why, WhyNotLeader::ChangeInDoubt { .. }), "{why}");
    assert!(why.to_string().starts_with("[2] lost data during the membership change at index 2"), "{why}");
}

/// Node 2 could go on without that fence.
#[test]
fn a_learner_of_a_pair_needs_a_fence_that_both_voters_hold() {
    let mut cluster = led(&[1, 2], &[3], |_| {});
    cluster.crash(2);
    cluster.wipe(3, MemoryStorage::joining());
    cluster.rounds(8);
    assert_eq!((cluster.status(3).standing, cluster.last(3)), (Standing::CatchingUp, 2));
}

#[test]
fn the_fence_of_a_pair_is_durable_on_the_leader() {
    let mut cluster = led(&[1, 2], &[], |_| {});
    cluster.set_disk(1, Disk::Held);
    cluster.wipe(2, MemoryStorage::joining());
    cluster.rounds(8);
    assert!(cluster.sent.iter().any(|message| matches!(message.body, Body::ReadIndex(_))));
    assert_eq!(cluster.status(2).standing, Standing::CatchingUp);
    cluster.persist_all(1);
    cluster.settle();
    assert_eq!(cluster.status(2).standing, Standing::Full);
}
