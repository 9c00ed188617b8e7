//! A leader is replaced when it has gone, or when it transfers leadership.

use raft_proto::{ConfChangeKind, ConfChangeSingle};

use super::*;
use crate::request::read::Read;

fn clusters(leases: bool) -> impl Iterator<Item = (Cluster, [u64; 3])> {
    (0..20).map(move |seed| {
        println!("seed {seed}");
        led(Plan { seed, leases, ..three(CURRENT) })
    })
}

/// While everything sleeps, only the lost connection tells the others that their leader is gone.
#[test]
fn a_group_wakes_up_when_its_leader_is_gone() {
    for fault in [Cluster::kill, Cluster::isolate] {
        for (mut cluster, [leader, ..]) in clusters(false) {
            assert!(cluster.is_asleep());
            fault(&mut cluster, leader);
            cluster.until(|it| it.leader().is_some_and(|next| next != leader));
            cluster.revive(leader);
            cluster.until(Cluster::is_asleep);
        }
    }
}

/// The connections of a process that ends close at once, so no voter waits for an election timeout.
#[test]
fn a_leader_that_disconnects_is_replaced_within_a_few_ticks() {
    for restarts in [false, true] {
        for (mut cluster, [leader, ..]) in clusters(false) {
            // The group is awake when its leader fails.
            cluster.write_many(leader, 1);
            cluster.kill(leader);
            if restarts {
                cluster.revive(leader);
            }
            assert!(cluster.within(3, |it| it.leader().is_some()), "restarts: {restarts}");
        }
    }
}

/// After a lease read, the followers are bound by their promises.
#[test]
fn after_a_lease_read_a_leader_is_replaced_once_the_promises_have_expired() {
    for (mode, expected) in [(ReadMode::Quorum, 1..=3), (ReadMode::Lease, 9..=12)] {
        for (mut cluster, [leader, ..]) in clusters(true) {
            let (answer, mut answered) = oneshot::channel();
            cluster.driver(leader).read(vec![Read { mode, answer }]);
            cluster.run(1);
            assert_eq!(answered.try_recv(), Ok(Some(Ok(()))));
            cluster.kill(leader);
            let ticks = (1..100).find(|_| cluster.within(1, |it| it.leader().is_some())).unwrap();
            assert!(expected.contains(&ticks), "{mode:?}: {ticks} ticks");
        }
    }
}

#[test]
fn a_leader_that_works_survives_a_lost_connection() {
    for (mut cluster, [leader, follower, _]) in clusters(false) {
        let before = cluster.driver(leader).view();
        cluster.driver(follower).on_disconnected(id(leader));
        (0..10).for_each(|_| cluster.write_many(leader, 1));
        assert_eq!(cluster.driver(leader).view(), before);
    }
}

/// A node can't campaign between the commit of a membership change and its application.
#[test]
fn a_transfer_succeeds_while_a_membership_change_is_in_progress() {
    for (mut cluster, [leader, next, _]) in clusters(false) {
        cluster.set_sync_time(next, 0..=1);
        cluster.write_many(leader, 1);
        let changes = vec![ConfChangeSingle { kind: ConfChangeKind::Update, node: Some(id(leader)) }];
        let change = cluster.change(leader, ConfChangeV2 { changes, ..ConfChangeV2::default() }, false);
        let transfer = cluster.transfer(leader, Some(next));
        let index = cluster.result_of(change).unwrap().index;
        cluster.until(|it| it.driver(leader).raft.inspect().transferee().is_some());
        assert_eq!(cluster.driver(next).applied(), index, "the transfer begins too early");
        cluster.result_of(transfer).unwrap();
    }
}

#[test]
fn the_groups_of_a_leader_that_disconnects_choose_different_successors() {
    let chooses_higher_id = |group| {
        let (mut cluster, [leader, a, b]) = led(Plan { group, ..three(CURRENT) });
        cluster.write_many(leader, 1);
        cluster.kill(leader);
        cluster.until(|it| it.leader().is_some());
        cluster.leader() == Some(a.max(b))
    };
    assert_ne!(chooses_higher_id(0), chooses_higher_id(3));
}
