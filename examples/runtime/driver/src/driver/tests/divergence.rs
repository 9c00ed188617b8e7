//! Nodes that compare their timelines and digests.

use super::*;

const DETECTING: Program = Program { detects_divergence: true, ..CURRENT };

/// Returns a cluster whose disks have just been copied, and its leader.
fn copied(program: Program) -> (Cluster, u64) {
    let (mut cluster, [leader, ..]) = led(three(program));
    cluster.allow_divergence();
    (1..=3).for_each(|node| cluster.copy_disk(node));
    (cluster, leader)
}

impl Cluster {
    /// Restarts all nodes, some with copies of their disks, and elects a leader without the `absent` node.
    fn restart_with(&mut self, copies: &[u64], leader: u64, absent: u64) {
        copies.iter().for_each(|node| self.restore_disk(*node));
        self.restart_all();
        self.isolate(absent);
        self.run(2);
        // The candidate has its votes confirmed by notes, so it loses if `is_from_leader` misses their mark.
        self.driver(leader).campaign().unwrap();
        self.run(2);
        assert_eq!(self.driver(leader).view().role, RoleKind::Leader);
    }

    /// Ends the partition, and checks that the third node stops with its log unchanged.
    #[track_caller]
    fn assert_third_stops(&mut self) {
        let before = self.history(3);
        self.revive(3);
        self.run(4 * SECOND);
        assert_eq!(self.diverged(), [3]);
        assert_eq!(self.history(3), before);
    }
}

#[test]
fn a_follower_that_is_ahead_of_its_leader_stops() {
    for (old, new) in [(3, 0), (9, 3), (50, 3)] {
        let (mut cluster, leader) = copied(CURRENT);
        cluster.write_many(leader, old);
        // A commit index reaches the disk with the next entry.
        cluster.write_many(leader, 1);
        cluster.restart_with(&[1, 2], 1, 3);
        cluster.write_many(1, new);
        cluster.assert_third_stops();
    }
}

#[test]
fn a_term_that_was_used_twice_is_found_in_the_log_and_in_snapshots() {
    for (old, new) in [(3, 0), (3, 6), (3, 90), (50, 90)] {
        for is_committed in [true, false] {
            let (mut cluster, _) = copied(DETECTING);
            if !is_committed {
                cluster.withhold(|it| it.from == id(3) && matches!(it.body, Body::AppendEntries(_)));
            }
            cluster.restart_with(&[], 3, 2);
            cluster.write_many(3, old);
            let term = cluster.driver(3).view().term;
            cluster.restart_with(&[1, 2], 1, 3);
            cluster.write_many(1, new);
            assert_eq!(cluster.driver(1).view().term, term);
            cluster.assert_third_stops();
        }
    }
}

#[test]
fn no_snapshot_overwrites_the_last_copy_of_acknowledged_writes() {
    let (mut cluster, _) = copied(DETECTING);
    cluster.restart_with(&[], 1, 2);
    cluster.write_many(1, 1);
    cluster.copy_disk(1);
    (0..3).for_each(|_| cluster.write_many(1, 3));
    cluster.restart_with(&[1], 1, 3);
    (0..4).for_each(|_| cluster.write_many(1, 30));
    cluster.restart_with(&[], 2, 3);
    (0..4).for_each(|_| cluster.write_many(2, 30));
    assert!(cluster.log(2).first_index() > cluster.last_index(3));
    cluster.assert_third_stops();
}

#[test]
fn a_late_snapshot_of_another_history_is_dropped() {
    // With many new writes, both histories have the snapshot's term at its index.
    for new in [3, 200] {
        let (mut cluster, _) = copied(DETECTING);
        cluster.restart_with(&[], 3, 2);
        (0..4).for_each(|_| cluster.write_many(3, 30));
        let end_transfer = cluster.begin_transfer(3, 2);
        cluster.withhold(|it| matches!(it.body, Body::InstallSnapshot(_)) && it.to == id(2));

        // Nodes 1 and 3 use the term again without node 2, and then begin another.
        cluster.restart_with(&[1, 3], 1, 2);
        cluster.write_many(1, new);
        cluster.restart_with(&[], 1, 2);
        cluster.revive(2);
        cluster.run(2 * SECOND);
        assert_eq!(cluster.driver(2).view().leader, Some(id(1)));
        let before = cluster.last_index(2);
        end_transfer(&mut cluster);
        cluster.run(2 * SECOND);
        assert_eq!((cluster.last_index(2), cluster.diverged()), (before, vec![]));
    }
}

#[test]
fn a_node_with_a_later_term_of_another_history_deposes_no_leader() {
    let (mut cluster, _) = copied(DETECTING);
    for _ in 0..3 {
        cluster.restart_with(&[], 3, 2);
        cluster.write_many(3, 2);
    }
    cluster.restart_with(&[1, 2], 1, 3);
    cluster.write_many(1, 2);
    cluster.assert_third_stops();
    assert_eq!(cluster.leader(), Some(1));
}

#[test]
fn crashes_upgrades_rollbacks_and_lost_disks_raise_no_alarm() {
    for seed in 0..cases::of(12) {
        println!("seed {seed}");
        let (mut cluster, _) = led(Plan { seed, ..three(DETECTING) });
        let mut rng = fastrand::Rng::with_seed(seed);
        for phase in 0..12 {
            cluster.disturb(20);
            let node = rng.u64(1..=3);
            cluster.kill(node);
            cluster.install(node, rng.choice([CURRENT, DETECTING, DETECTING]).unwrap(), 2);
            if phase == 5 {
                cluster.wipe_disk(node);
            }
            for node in 1..=3 {
                cluster.revive(node);
                assert_eq!(cluster.driver(node).disputed_digest(), None);
            }
        }
        cluster.assert_liveness();
        cluster.until(Cluster::is_asleep);
    }
}

#[test]
fn the_node_with_another_digest_stops_even_if_it_leads() {
    for (odd, writes) in [(1, 1), (2, 1), (3, 1), (1, 80)] {
        let (mut cluster, leader) = copied(DETECTING);
        cluster.applier(odd).machine.write().0 = 7;
        for _ in 0..writes {
            if cluster.diverged().is_empty() {
                cluster.write_many(leader, 1);
            }
        }
        // A single write is checked before the group falls asleep, and many while they continue.
        cluster.run(if writes == 1 { 4 * SECOND } else { 0 });
        assert_eq!(cluster.diverged(), [odd]);
    }
}

#[test]
fn without_a_majority_all_nodes_continue_and_report_the_dispute() {
    let (mut cluster, leader) = copied(DETECTING);
    for (states, is_disputed) in [([1, 2, 3], true), ([4; 3], false)] {
        (1..).zip(states).for_each(|(node, state)| cluster.applier(node).machine.write().0 = state);
        drop(cluster.write(leader));
        cluster.run(4 * SECOND);
        assert!((1..=3).all(|node| cluster.driver(node).disputed_digest().is_some() == is_disputed));
    }
}

#[test]
fn a_write_during_the_pause_after_a_slow_digest_is_compared_before_the_group_sleeps() {
    for differs in [true, false] {
        let (mut cluster, leader) = copied(DETECTING);
        // The leader's own round must not have covered the last entry.
        cluster.write_many(leader, 1);
        cluster.write_many(leader, 1);
        let last = cluster.last_index(leader);
        cluster.driver(leader).on_digest_wanted(last);
        assert!(cluster.driver(leader).work().unwrap().is_none());
        while cluster.applier(leader).run_next() {}
        let job = cluster.driver(leader).due_digest().unwrap();
        cluster.run(2);
        cluster.driver(leader).digest_made(job.run(|| false));

        cluster.write_many(leader, 1);
        cluster.applier(1).machine.write().0 += u64::from(differs);
        cluster.run(6 * SECOND);
        assert!(cluster.diverged().is_empty(), "the leader still pauses");
        cluster.until(|it| if differs { it.diverged() == [1] } else { it.is_asleep() });
    }
}

/// Returns a cluster in which node 3 has replayed the log of a group on top of these initial voters.
fn with_other_voters(program: Program, group: usize, voters: &[u64]) -> Cluster {
    let (mut cluster, [leader, ..]) = led(Plan { group, ..three(program) });
    cluster.allow_divergence();
    let voters = raft_proto::ConfState::of_voters(voters.iter().copied().map(id));
    cluster.driver(3).raft.storage().log().set_bootstrap(voters);
    cluster.write_many(leader, 1);
    cluster.restart_all();
    cluster.run(8 * SECOND);
    cluster
}

#[test]
fn a_node_stops_if_a_majority_of_its_voters_counts_others() {
    for group in [0, 1] {
        assert_eq!(with_other_voters(DETECTING, group, &[1, 2]).diverged(), [3]);
    }
}

#[test]
fn a_node_with_other_voters_that_does_not_stop_is_the_only_unhealthy_one() {
    for (program, voters) in [(DETECTING, [1, 3]), (CURRENT, [1, 2])] {
        let mut cluster = with_other_voters(program, 0, &voters);
        for node in 1..=3 {
            let health = format!("{:?}", cluster.driver(node).health());
            assert_eq!(health.contains("different voters"), node == 3, "{health}");
        }
    }
}

#[test]
fn digests_are_not_compared_if_either_node_sees_another_command_version() {
    for knowing in [[(3, 1), (3, 2)], [(1, 3), (2, 3)]] {
        let (mut cluster, leader) = copied(DETECTING);
        knowing.into_iter().for_each(|(node, peer)| cluster.driver(node).knows_commands(id(peer), 99));
        cluster.applier(3).machine.write().0 += 1;
        cluster.write_many(leader, 1);
        cluster.run(4 * SECOND);
        assert!(cluster.diverged().is_empty() && cluster.driver(3).disputed_digest().is_none());
    }
}
