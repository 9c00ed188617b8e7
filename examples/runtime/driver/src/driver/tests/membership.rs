//! Requests about members that meet crashes, upgrades, or a leader whose configuration is outdated.

use super::*;
use crate::parts::membership::steps::SetMember;
use crate::parts::upgrades::check_applied_versions;

impl Cluster {
    fn remove(&mut self, on: u64, node: u64) -> Outcome<Changed> {
        self.change(on, ConfChangeV2::remove(id(node)), true)
    }

    /// Runs until only the leader knows that its own removal is committed.
    fn commit_removal_of_leader(&mut self, leader: u64) -> Outcome<Changed> {
        let outcome = self.remove(leader, leader);
        let index = self.last_index(leader);
        self.until(|it| it.driver(leader).raft.commit_index() >= index);
        outcome
    }

    /// Asks for a node to be a voter, without an address. That is only valid for a member.
    fn keep_voter(&mut self, on: u64, node: u64) -> Result<Changed, AdminError> {
        let (answer, outcome) = oneshot::channel();
        self.driver(on).set_member(SetMember { member: Member::new(id(node), true), ticks: 100, answer });
        self.result_of(outcome)
    }
}

#[test]
fn a_new_leader_does_not_take_a_removed_node_for_a_member() {
    let (mut cluster, [removed, ..]) = led(three(CURRENT));
    drop(cluster.commit_removal_of_leader(removed));
    let new = cluster.depose(removed);
    assert!(cluster.driver(new).roster.contains(id(removed)));
    let refused = AdminError::Refused(format!("node {removed} is new, so its address is required"));
    assert_eq!(cluster.keep_voter(new, removed), Err(refused));
}

#[test]
fn a_node_that_left_before_it_learned_the_identity_returns_with_a_new_directory() {
    let mut cluster = Cluster::start(Plan { checks_peers: true, ..three(CURRENT) });
    cluster.until(|it| it.leader().is_some_and(|leader| !it.driver(leader).raft.commit_index().is_zero()));
    let leader = cluster.leader().unwrap();
    let gone = leader % 3 + 1;
    cluster.until(|it| it.driver(gone).founders().is_some());
    cluster.kill(gone);
    cluster.settle();
    let removal = cluster.remove(leader, gone);
    cluster.result_of(removal).unwrap();
    // A running peer would remember its directory.
    for other in cluster.voters().filter(|it| *it != gone) {
        cluster.kill(other);
        cluster.revive(other);
    }
    let leader = cluster.settle();
    let addition = cluster.change(leader, ConfChangeV2::add_learner(id(gone)), true);
    cluster.result_of(addition).unwrap();
    cluster.revive(gone);
    cluster.run(10 * SECOND);
    assert!(cluster.driver(gone).founders().is_some(), "its old directory is refused");
    cluster.assert_liveness();
}

#[test]
fn a_leader_without_a_majority_confirms_no_member() {
    let (mut cluster, [leader, other, _]) = led(three(CURRENT));
    cluster.keep_voter(leader, other).unwrap();
    cluster.isolate(leader);
    assert_eq!(cluster.keep_voter(leader, other), Err(AdminError::NotLeader));
}

#[test]
fn a_reported_removal_survives_a_crash_of_all_nodes() {
    // The first and the second removal each hit the leader or a follower.
    for (seed, removes_leader) in (0..16).map(|seed| (seed, [seed & 1 == 0, seed & 2 == 0])) {
        let mut cluster = Cluster::start(Plan { seed, ..three(CURRENT) });
        let mut voters = vec![1, 2, 3];
        voters.iter().for_each(|node| cluster.set_sync_time(*node, 0..=1));
        for removes_leader in removes_leader {
            let leader = cluster.settle();
            let gone = voters.remove(voters.iter().position(|it| (*it == leader) == removes_leader).unwrap());
            let outcome = cluster.remove(leader, gone);
            let index = cluster.result_of(outcome).unwrap().index;
            assert!(
                voters.iter().any(|it| cluster.log(*it).initial_state().0.commit >= index),
                "seed {seed}"
            );
            (1..=3).for_each(|node| cluster.kill(node));
            voters.iter().for_each(|node| cluster.revive(*node));
        }
        assert_eq!([cluster.settle()], voters[..], "seed {seed}");
    }
}

/// The leader removes itself last. No pause is as long as an election timeout.
#[test]
fn writes_continue_while_the_members_change() {
    let program = Program { policy: Some(LeaderPolicy::new()), ..CURRENT };
    for seed in 0..8 {
        let (mut cluster, [leader, removed, writer]) = led(Plan { seed, has_spare: true, ..three(program) });
        cluster.install(4, program, 2);
        cluster.revive(4);
        let additions = [ConfChangeV2::add_learner(id(4)), ConfChangeV2::add_voter(id(4))];
        for change in additions.into_iter().chain([removed, leader].map(id).map(ConfChangeV2::remove)) {
            let outcome = cluster.change(leader, change.clone(), false);
            for _ in 0..5 {
                let is_applied = (1..SECOND).any(|_| {
                    let mut write = cluster.write(writer);
                    cluster.run(1);
                    matches!(write.try_recv(), Ok(Some(Ok(_))))
                });
                assert!(is_applied, "seed {seed}: {change:?}");
            }
            cluster.result_of(outcome).unwrap();
        }
    }
}

#[test]
fn a_removal_that_only_the_removed_leader_knows_is_not_reported_as_done() {
    let (mut cluster, [leader, ..]) = led(three(CURRENT));
    let outcome = cluster.commit_removal_of_leader(leader);
    cluster.isolate(leader);
    assert!(matches!(cluster.result_of(outcome), Err(AdminError::Unknown(_))));
}

#[test]
fn each_change_needs_a_barrier_of_its_own() {
    let (mut cluster, nodes @ [leader, ..]) = led(Plan { has_spare: true, ..three(CURRENT) });
    let outcome = cluster.change(leader, ConfChangeV2::add_voter(id(4)), true);
    cluster.result_of(outcome).unwrap();
    let outcome = cluster.remove(leader, 4);
    let index = cluster.result_of(outcome).unwrap().index;
    assert!(nodes.into_iter().filter(|node| cluster.log(*node).last_index() > index).count() >= 2);
}

#[test]
fn a_version_of_commands_counts_once_all_members_know_it() {
    let mut cluster = Cluster::start(Plan { has_spare: true, ..three(CURRENT) });
    let versions = |it: &mut Cluster| [1, 2, 3].map(|node| it.driver(node).machine.command_version());
    (1..=4).for_each(|node| cluster.install(node, CURRENT, 1));
    for (upgraded, version) in [(2, 1), (3, 1), (1, 2)] {
        cluster.install(upgraded, CURRENT, 2);
        cluster.restart_all();
        cluster.settle();
        assert_eq!(versions(&mut cluster), [version; 3]);
    }

    // An earlier program doesn't open a machine on disk that has applied this log.
    let log = cluster.log(1);
    let open = |known| check_applied_versions(log, Index::ZERO, log.last_index(), known);
    assert_eq!([1, 2].map(open), [Err(Fatal::Outdated { used: 2, known: 1 }), Ok(())]);

    // The version comes from the log, before there is a leader.
    cluster.restart_all();
    assert_eq!(versions(&mut cluster), [2; 3]);

    let leader = cluster.settle();
    cluster.revive(4);
    let outcome = cluster.change(leader, ConfChangeV2::add_voter(id(4)), false);
    let refused = cluster.result_of(outcome).unwrap_err().to_string();
    assert!(refused.contains("node 4 runs an earlier version"), "{refused}");
}

#[test]
fn a_leader_replaces_a_recorded_directory_only_with_that_of_a_connected_node() {
    let (mut cluster, [leader, next, absent]) = led(three(CURRENT));
    let recorded = |it: &mut Cluster| it.driver(next).roster.book().directory(id(absent));
    let (current, unrecorded) = (recorded(&mut cluster), Uid(99));
    // The next leader has last seen the node with a directory that was lost before any leader recorded it.
    cluster.partition(next, absent);
    cluster.partition(absent, next);
    cluster.run(1);
    cluster.driver(next).on_connected(id(absent), unrecorded);
    cluster.driver(next).on_disconnected(id(absent));
    let transfer = cluster.transfer(leader, Some(next));
    cluster.result_of(transfer).unwrap();
    cluster.run(3 * SECOND);
    assert_eq!(recorded(&mut cluster), current);

    cluster.driver(next).on_connected(id(absent), unrecorded);
    cluster.until(|it| recorded(it) == Some(unrecorded));
}
