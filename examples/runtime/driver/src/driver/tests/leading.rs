//! The leader policy, on drivers whose disks and state machines take as long as a test says.

use raft_core::{Ready, StorageError};

use super::*;

/// Whether the leader gets a write in each tick.
#[derive(Clone, Copy, PartialEq)]
enum Load {
    Busy,
    Idle,
}
use Load::{Busy, Idle};

fn with_priority(priority: i32) -> Program {
    Program { policy: Some(LeaderPolicy::new().priority(priority)), ..CURRENT }
}

fn led_by_first(programs: &[Program]) -> Cluster {
    let mut cluster = Cluster::start(Plan { programs: programs.to_vec(), ..Plan::default() });
    cluster.driver(1).campaign().unwrap();
    assert_eq!(cluster.next_leader(SECOND, Busy), Some(1));
    cluster.stays(2 * SECOND, Busy);
    cluster
}

fn preferring<const N: usize>(priorities: [i32; N]) -> Cluster {
    led_by_first(&priorities.map(with_priority))
}

fn has_entries_of_first(message: &Message) -> bool {
    message.from == id(1) && matches!(&message.body, Body::AppendEntries(it) if !it.entries.is_empty())
}

impl Cluster {
    /// Returns the next node that leads, if there is one in time.
    fn next_leader(&mut self, ticks: u64, load: Load) -> Option<u64> {
        let before = self.leader();
        let next = |it: &Cluster| it.leader().filter(|next| Some(*next) != before);
        (0..ticks).find_map(|_| {
            if let Some(leader) = self.leader().filter(|_| load == Busy) {
                drop(self.write(leader));
            }
            self.within(1, |it| next(it).is_some());
            next(self)
        })
    }

    #[track_caller]
    fn stays(&mut self, ticks: u64, load: Load) {
        let leader = self.leader().unwrap();
        let before = self.driver(leader).view();
        assert_eq!((self.next_leader(ticks, load), self.driver(leader).view()), (None, before));
    }
}

#[test]
fn leadership_leaves_a_preferred_node_while_it_has_a_problem() {
    let full: fn(&mut Cluster, bool) = |it, on| it.driver(1).disk_full(on);
    for (fault, limit) in [
        (full, 1),
        (|it, on| it.hang_machine(1, on), 4 * SECOND),
        (|it, on| it.set_sync_time(1, if on { 3..=3 } else { 0..=0 }), 8 * SECOND),
        (|it, on| it.set_sync_time(1, if on { 15..=15 } else { 0..=0 }), 10 * SECOND),
        (|it, on| it.hang_disk(1, on), 4 * SECOND),
    ] {
        let mut cluster = preferring([2, 0, 1]);
        fault(&mut cluster, true);
        assert_eq!(cluster.next_leader(limit, Busy), Some(3));
        cluster.stays(30 * SECOND, Busy);
        fault(&mut cluster, false);
        cluster.stays(9 * SECOND, Busy);
        assert_eq!(cluster.next_leader(8 * SECOND, Busy), Some(1));
    }
}

#[test]
fn a_leader_whose_entries_get_lost_is_replaced_within_six_seconds() {
    for phase in 0..SECOND {
        let mut cluster = preferring([2, 0, 1]);
        cluster.stays(phase, Busy);
        cluster.withhold(has_entries_of_first);
        assert_eq!(cluster.next_leader(6 * SECOND, Busy), Some(3));
    }
}

#[test]
fn a_leader_stays_if_entries_are_lost_briefly_or_wait_for_disks() {
    let mut cluster = preferring([0; 3]);
    cluster.withhold(has_entries_of_first);
    cluster.stays(SECOND + SECOND / 2, Busy);
    cluster.withhold(|_| false);
    cluster.stays(5 * SECOND, Busy);
    (2..=3).for_each(|node| cluster.set_sync_time(node, 4 * SECOND..=4 * SECOND));
    cluster.stays(20 * SECOND, Busy);
}

#[test]
fn a_leader_that_cannot_read_its_log_is_replaced() {
    let mut cluster = preferring([2, 0, 1]);
    let mut ready = Ready::default();
    ready.storage_error = Some(StorageError::Unreadable("a wrong checksum".into()));
    cluster.driver(1).report(&ready);
    assert_eq!(cluster.next_leader(3 * SECOND, Busy), Some(3));
    cluster.stays(30 * SECOND, Busy);
}

#[test]
fn a_machine_that_hangs_outside_a_command_is_noticed_in_an_idle_group() {
    let mut cluster = preferring([0, 0, 0]);
    cluster.hang_machine(1, true);
    cluster.driver(1).mailbox.push(crate::applier::Task::CheckOwn(Vec::new()));
    assert_eq!(cluster.next_leader(4 * SECOND, Idle), Some(2));
}

#[test]
fn leadership_stays_if_all_disks_are_slow_or_full() {
    let mut cluster = preferring([0, 0, 0]);
    for ticks in [3, 0, 8, 25, 0] {
        (1..=3).for_each(|node| cluster.set_sync_time(node, ticks..=ticks));
        cluster.stays(20 * SECOND, Busy);
    }
    for node in [3, 2, 1] {
        cluster.driver(node).disk_full(true);
        cluster.stays(15 * SECOND, Busy);
    }
}

#[test]
fn leadership_stays_during_a_long_command_that_the_leader_finishes_last() {
    let mut cluster = preferring([0, 0, 0]);
    (1..=3).for_each(|node| cluster.hang_machine(node, true));
    cluster.stays(20 * SECOND, Busy);
    for node in [3, 2, 1] {
        cluster.hang_machine(node, false);
        cluster.stays(4 * SECOND, Busy);
    }
}

#[test]
fn an_idle_group_moves_to_its_preferred_node_and_then_sleeps() {
    let mut cluster = preferring([0, 1, 2]);
    assert_eq!(cluster.next_leader(10 * SECOND, Idle), Some(3));
    cluster.stays(5 * SECOND, Idle);
    assert!(cluster.is_asleep());
    assert_eq!(cluster.driver(3).report_of(id(1)).cloned().unwrap().applied, cluster.driver(1).applied());
}

#[test]
fn a_requested_transfer_outweighs_the_priority_for_five_minutes() {
    let mut cluster = preferring([2, 0, 1]);
    drop(cluster.transfer(1, Some(2)));
    assert_eq!(cluster.next_leader(SECOND, Idle), Some(2));
    cluster.stays(299 * SECOND, Idle);
    assert_eq!(cluster.next_leader(2 * SECOND, Idle), Some(1));
}

#[test]
fn the_best_voter_follows_a_leader_that_stops_dies_or_is_removed() {
    let stop: fn(&mut Cluster) = |it| drop(it.transfer(1, None));
    let remove = |it: &mut Cluster| drop(it.change(1, ConfChangeV2::remove(id(1)), false));
    for end in [stop, |it| it.kill(1), remove] {
        for (priorities, is_full, best) in
            [([2, 1, 0], false, 2), ([2, 0, 1], false, 3), ([2, 0, 1], true, 2)]
        {
            let mut cluster = preferring(priorities);
            cluster.driver(3).disk_full(is_full);
            cluster.stays(SECOND, Busy);
            end(&mut cluster);
            assert_eq!(cluster.next_leader(6, Busy), Some(best));
        }
    }
}

#[test]
fn without_a_policy_only_a_failed_disk_moves_leadership() {
    let mut cluster = led_by_first(&[CURRENT, with_priority(0), with_priority(1)]);
    cluster.hang_machine(1, true);
    cluster.set_sync_time(1, 3..=3);
    cluster.stays(30 * SECOND, Busy);
    cluster.driver(1).disk_full(true);
    assert_eq!(cluster.next_leader(SECOND, Busy), Some(2));
}

#[test]
fn a_node_that_catches_up_is_not_asked_to_lead() {
    for program in [CURRENT, with_priority(0)] {
        let mut cluster = led_by_first(&[program; 3]);
        cluster.until(|it| it.driver(1).raft.inspect().progress().iter().all(|peer| peer.recently_active));
        let leader = cluster.driver(1);
        let mut peers = leader.raft.inspect().progress();
        peers[1].caught_up = false;
        let asked: Vec<_> = leader.followers(&peers, &leader.peers).iter().map(|it| it.id).collect();
        assert_eq!(asked, [id(3)]);
    }
}

#[test]
fn a_full_node_returns_each_requested_transfer_at_once() {
    let mut cluster = preferring([0, 0, 0]);
    (2..=3).for_each(|node| cluster.driver(node).disk_full(true));
    for _ in 0..3 {
        cluster.stays(SECOND, Busy);
        drop(cluster.transfer(1, Some(2)));
        assert_eq!(cluster.next_leader(SECOND, Busy), Some(2));
        assert_eq!(cluster.next_leader(SECOND, Busy), Some(1));
    }
}

#[test]
fn a_full_leader_refuses_writes_for_good_only_if_no_node_can_take_over() {
    let retried = WriteError::NotProposed(raft_core::ProposeError::Transferring { to: id(2) });
    for (are_all_full, error) in [(false, retried), (true, WriteError::DiskFull)] {
        let mut cluster = preferring([0, 0, 0]);
        (2..=3).for_each(|node| cluster.driver(node).disk_full(are_all_full));
        cluster.stays(SECOND, Busy);
        cluster.driver(1).disk_full(true);
        assert_eq!(cluster.driver(1).append(vec![vec![0].into()]), Err(error));
    }
}

#[test]
fn a_working_leader_stays_until_the_better_node_reaches_all_of_its_followers() {
    for [from, to] in [[2, 3], [3, 2]] {
        let mut cluster = preferring([0, 1, 0]);
        cluster.partition(from, to);
        cluster.set_sync_time(1, 3..=3);
        cluster.stays(30 * SECOND, Busy);
        let health = cluster.health();
        assert!(health.can_stop(id(1)).unwrap_err().contains("node 2 has no link with node 3"));
        assert_eq!((health.tolerance, health.can_stop(id(2))), (Some(0), Ok(())));
        cluster.revive(to);
        assert_eq!(cluster.next_leader(4 * SECOND, Busy), Some(2));
    }
}

#[test]
fn a_dead_member_does_not_keep_the_preferred_node_from_leading() {
    let mut cluster = preferring([0, 1, 0]);
    cluster.kill(3);
    assert_eq!(cluster.next_leader(11 * SECOND, Busy), Some(2));
}

#[test]
fn a_failing_leader_asks_only_a_node_that_reaches_a_majority() {
    let mut cluster = preferring([0, 1, 0, 0, 0]);
    for node in 3..=5 {
        cluster.partition(2, node);
        cluster.driver(node).disk_full(true);
    }
    cluster.stays(SECOND, Busy);
    cluster.driver(1).disk_full(true);
    cluster.stays(5 * SECOND, Busy);
    cluster.driver(4).disk_full(false);
    assert_eq!(cluster.next_leader(SECOND, Busy), Some(4));
}

#[test]
fn a_sleeping_leader_knows_which_successor_has_all_links() {
    let mut cluster = preferring([1, 1, 0, 0]);
    cluster.stays(5 * SECOND, Idle);
    cluster.partition(2, 3);
    cluster.stays(SECOND, Idle);
    assert!(cluster.is_asleep());
    drop(cluster.transfer(1, None));
    assert_eq!(cluster.next_leader(SECOND, Idle), Some(4));
}

#[test]
fn a_new_group_sleeps_within_a_second_unless_it_prefers_another_leader() {
    for (priority, ticks, leader) in [(0, SECOND, 2), (1, 12 * SECOND, 3)] {
        let programs = [0, 0, priority].map(|it| Program { detects_divergence: true, ..with_priority(it) });
        let mut cluster = Cluster::start(Plan { programs: programs.into(), group: 1, ..Plan::default() });
        cluster.until(|it| !it.driver(2).awaits_bootstrap);
        cluster.run(ticks);
        assert_eq!((cluster.is_asleep(), cluster.leader()), (true, Some(leader)));
    }
}
