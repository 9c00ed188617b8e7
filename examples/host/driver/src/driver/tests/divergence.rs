//! Nodes that compare their timelines and digests.

use super::*;

impl Cluster {
    fn detecting(seed: u64) -> Cluster {
        let mut cluster = Cluster::new(seed);
        (cluster.programs, cluster.diverged) = ([Program::Detecting; 3], Some(Vec::new()));
        (0..3).for_each(|at| cluster.start(at));
        cluster.pass_rounds(60);
        cluster
    }

    /// Runs so many rounds, or until a node has diverged.
    fn pass_rounds(&mut self, rounds: u32) {
        for _ in 0..rounds {
            (0..self.news.len()).for_each(|_| self.learn());
            if self.stopped().is_empty() {
                self.round();
            }
        }
    }

    fn stopped(&self) -> Vec<usize> {
        self.diverged.iter().flatten().map(|id| id.get() as usize - 1).collect()
    }

    fn running(&mut self, at: usize) -> &mut Driver<List, Disk> {
        self.nodes[at].driver.as_mut().unwrap()
    }

    fn write_zeros(&mut self, at: usize, count: u32) {
        for _ in 0..count {
            // Equal commands leave the digests nothing to find.
            let command = Bytes::from_static(&[0; 8]);
            self.running(at).write(vec![Write { number: 0, command, answer: oneshot::channel().0 }]);
        }
        self.pass_rounds(8);
    }

    fn copy_of(&self, at: usize) -> MemoryStorage {
        self.nodes[at].disk.0.borrow().clone()
    }

    /// Restarts all nodes, some with copies of their disks, and elects a leader without the `absent` node.
    fn restart_with(&mut self, copies: &[MemoryStorage], leader: usize, absent: usize) {
        (0..3).for_each(|at| self.crash(at));
        for (node, copy) in self.nodes.iter().zip(copies) {
            *node.disk.0.borrow_mut() = copy.clone();
        }
        self.network.clear();
        self.cut_off = Some(self.nodes[absent].id);
        (0..3).for_each(|at| self.start(at));
        self.pass_rounds(2);
        // The candidate has its votes confirmed by notes, so it loses if `is_from_leader` misses their mark.
        self.running(leader).campaign().unwrap();
        for _ in 0..12 {
            if self.running(leader).view().role != RoleKind::Leader {
                self.pass_rounds(1);
            }
        }
        assert_eq!(self.running(leader).view().role, RoleKind::Leader);
    }

    /// Ends the partition, and checks that the third node stops with its log unchanged.
    fn assert_third_stops(&mut self) {
        let bounds = |log: MemoryStorage| (log.first_index().unwrap(), log.last_index().unwrap());
        let before = bounds(self.copy_of(2));
        self.cut_off = None;
        self.report(2);
        self.pass_rounds(40);
        assert_eq!(self.stopped(), [2]);
        assert_eq!(bounds(self.copy_of(2)), before);
    }
}

#[test]
fn a_term_that_was_used_twice_is_found_in_the_log_and_in_snapshots() {
    for (old, new) in [(3, 0), (3, 6), (3, 90), (50, 90)] {
        for is_committed in [true, false] {
            let mut cluster = Cluster::detecting(1);
            let copies = [0, 1].map(|at| cluster.copy_of(at));
            cluster.restart_with(&[], 2, 1);
            if !is_committed {
                cluster.cut_off = Some(id(3));
            }
            cluster.write_zeros(2, old);
            let term = cluster.running(2).view().term;
            cluster.restart_with(&copies, 0, 2);
            cluster.write_zeros(0, new);
            assert_eq!(cluster.running(0).view().term, term);
            cluster.assert_third_stops();
        }
    }
}

#[test]
fn no_snapshot_overwrites_the_last_copy_of_acknowledged_writes() {
    let mut cluster = Cluster::detecting(2);
    cluster.restart_with(&[], 0, 1);
    cluster.write_zeros(0, 1);
    let copy = cluster.copy_of(0);
    cluster.write_zeros(0, 9);
    cluster.restart_with(&[copy], 0, 2);
    (0..4).for_each(|_| cluster.write_zeros(0, 30));
    cluster.restart_with(&[], 1, 2);
    (0..4).for_each(|_| cluster.write_zeros(1, 30));
    assert!(cluster.copy_of(1).first_index().unwrap() > cluster.copy_of(2).last_index().unwrap());
    cluster.assert_third_stops();
}

#[test]
fn a_node_with_a_later_term_of_another_history_deposes_no_leader() {
    let mut cluster = Cluster::detecting(3);
    let copies = [0, 1].map(|at| cluster.copy_of(at));
    for _ in 0..3 {
        cluster.restart_with(&[], 2, 1);
        cluster.write_zeros(2, 2);
    }
    cluster.restart_with(&copies, 0, 2);
    cluster.write_zeros(0, 2);
    cluster.assert_third_stops();
    assert_eq!(cluster.running(0).view().role, RoleKind::Leader);
}

#[test]
fn crashes_upgrades_rollbacks_and_lost_disks_raise_no_alarm() {
    for seed in 0..12 {
        let mut cluster = Cluster::detecting(seed);
        // A divergence now fails the test.
        cluster.diverged = None;
        for phase in 0..12 {
            (0..600).for_each(|_| cluster.step());
            let at = cluster.rng.usize(..3);
            cluster.crash(at);
            let programs = [Program::Earlier, Program::Undetecting, Program::Detecting, Program::Detecting];
            cluster.programs[at] = programs[cluster.rng.usize(..4)];
            if phase == 5 {
                *cluster.nodes[at].disk.0.borrow_mut() = MemoryStorage::joining();
                cluster.start(at);
            }
            assert!(cluster.nodes.iter().flat_map(|it| &it.driver).all(|it| it.disputed_digest().is_none()));
        }
        cluster.settle();
    }
}

#[test]
fn the_node_with_another_digest_stops_even_if_it_leads() {
    for (odd, writes) in [(0, 1), (1, 1), (2, 1), (0, 80)] {
        let mut cluster = Cluster::detecting(4);
        let leader = cluster.leader().unwrap();
        cluster.running(odd).machine().write().0.push(7);
        for _ in 0..writes {
            if cluster.stopped().is_empty() {
                cluster.write_zeros(leader, 1);
            }
        }
        // A single write is checked before the group falls asleep, and many while they continue.
        cluster.pass_rounds(if writes == 1 { 40 } else { 0 });
        assert_eq!(cluster.stopped(), [odd]);
    }
}

#[test]
fn without_a_majority_all_nodes_continue_and_report_the_dispute() {
    let mut cluster = Cluster::detecting(5);
    let leader = cluster.leader().unwrap();
    for (states, is_disputed) in [([1, 2, 3], true), ([4; 3], false)] {
        (0..3).for_each(|at| cluster.running(at).machine().write().0 = vec![states[at]]);
        cluster.write_zeros(leader, 1);
        cluster.pass_rounds(40);
        assert!(cluster.stopped().is_empty());
        assert!((0..3).all(|at| cluster.running(at).disputed_digest().is_some() == is_disputed));
    }
}

#[test]
fn digests_of_other_versions_and_indexes_are_not_compared() {
    let mut cluster = Cluster::detecting(6);
    let driver = cluster.running(0);
    let last = driver.raft().last_index();
    for (index, version, stops) in [(last, 2, false), (last.next(), 1, false), (last, 1, true)] {
        [2, 3].into_iter().for_each(|peer| driver.on_digest(id(peer), index, Some((version, 0))));
        assert_eq!(driver.work().err(), stops.then_some(Fatal::DigestMismatch { index }));
    }
}

#[test]
fn a_write_during_the_pause_after_a_slow_digest_is_compared_before_the_group_sleeps() {
    for differs in [true, false] {
        let mut cluster = Cluster::detecting(7);
        let leader = cluster.leader().unwrap();
        cluster.write_zeros(leader, 1);
        let driver = cluster.running(leader);
        driver.on_digest_wanted(driver.raft().last_index());
        while driver.work().unwrap().is_some() {}
        let job = driver.due_digest().unwrap();
        cluster.pass_rounds(2);
        cluster.running(leader).digest_made(job.run(|| false));

        cluster.write_zeros(leader, 1);
        cluster.running(0).machine().write().0.extend(differs.then_some(7));
        cluster.pass_rounds(60);
        assert!(cluster.stopped().is_empty(), "the leader still pauses");
        cluster.until(|it| if differs { it.stopped() == [0] } else { it.is_asleep() });
    }
}
