//! The leader policy, on drivers whose disks and state machines take as long as a test says.

use std::time::Duration;

use raft_proto::{ConfChangeKind, ConfChangeSingle};

use super::*;
use crate::health::ClusterHealth;

const TICK: Duration = Duration::from_millis(100);
const SECOND: u32 = 10;

struct Server {
    driver: Driver<List, Offering<Disk>>,
    applier: Applier<List>,
    disk: Disk,
    /// The writes that aren't durable, and the tick at which their sync ends.
    syncing: (Vec<DiskWrite>, u32),
    queued: Vec<DiskWrite>,
    sync_ticks: u32,
    syncs: SyncTimes,
    hangs: bool,
    is_down: bool,
    loses_entries: bool,
}

/// Servers, of which the first leads at the start.
struct Site {
    servers: Vec<Server>,
    now: u32,
    is_idle: bool,
    /// The senders and receivers between which nothing arrives.
    partitions: Vec<[usize; 2]>,
}

impl Site {
    fn new<const N: usize>(priorities: [i32; N]) -> Site {
        Site::with(priorities.map(Some), PROTOCOL)
    }

    fn with<const N: usize>(priorities: [Option<i32>; N], protocol: u32) -> Site {
        let mut site = Site::leaderless(priorities, protocol);
        site.driver(0).campaign().unwrap();
        site.until_led_by(0, SECOND);
        site.stays(2 * SECOND);
        site
    }

    fn leaderless<const N: usize>(priorities: [Option<i32>; N], protocol: u32) -> Site {
        let server = |(number, priority): (u64, Option<i32>)| {
            let disk = Disk(Rc::new(RefCell::new(MemoryStorage::new_cluster((1..=N as u64).map(id)))));
            let config = Config { lease_reads: false, ..Config::new(id(number), number) };
            let options = DriverOptions::new(config, Uid(number));
            let (mut driver, applier) =
                Driver::open_storage(options, disk.clone(), None, List::default()).unwrap();
            driver.replace_lost_leaders();
            if let Some(priority) = priority {
                driver.set_leader_policy(LeaderPolicy::new().priority(priority), TICK);
            }
            for other in (1..=N as u64).filter(|other| *other != number) {
                driver.knows_protocol(id(other), protocol);
                driver.on_connected(id(other), Uid(other));
            }
            let (syncing, queued, sync_ticks, syncs, hangs, is_down, loses_entries) = Default::default();
            Server {
                driver,
                applier,
                disk,
                syncing,
                queued,
                sync_ticks,
                syncs,
                hangs,
                is_down,
                loses_entries,
            }
        };
        let servers = (1..).zip(priorities).map(server).collect();
        Site { servers, now: 0, is_idle: false, partitions: Vec::new() }
    }

    fn driver(&mut self, at: usize) -> &mut Driver<List, Offering<Disk>> {
        &mut self.servers[at].driver
    }

    fn leader(&self) -> Option<usize> {
        self.servers.iter().position(|it| !it.is_down && it.driver.view().role == RoleKind::Leader)
    }

    /// Does the work of a server, and delivers its messages. Returns whether there was any.
    fn work(&mut self, at: usize) -> bool {
        let (server, mut messages, mut has_worked) = (&mut self.servers[at], Vec::new(), false);
        if server.is_down {
            return false;
        }
        while let Some(work) = server.driver.work().unwrap() {
            messages.extend(work.messages);
            server.queued.extend(work.write);
            has_worked = true;
        }
        has_worked |= !server.hangs && server.applier.run_next();
        if let Some(job) = server.driver.due_digest() {
            server.driver.digest_made(job.run(|| false));
        }
        if server.syncing.0.is_empty() {
            server.syncing = (std::mem::take(&mut server.queued), self.now + server.sync_ticks);
        }
        if server.syncing.1 <= self.now && !server.syncing.0.is_empty() {
            server.syncs.record(TICK * self.now, TICK * server.sync_ticks);
            for write in server.syncing.0.drain(..) {
                server.disk.write(&write.batch);
                server.driver.written(write.number, None).unwrap();
                messages.extend(write.messages);
            }
            has_worked = true;
        }
        if server.loses_entries {
            messages
                .retain(|it| !matches!(&it.body, Body::AppendEntries(append) if !append.entries.is_empty()));
        }
        let arrives = |to: NodeId| !self.partitions.contains(&[at, to.get() as usize - 1]);
        let relays: Vec<_> = server.driver.relays().into_iter().filter(|(to, _)| arrives(*to)).collect();
        messages.retain(|it| arrives(it.to));
        for (to, relay) in relays {
            self.driver(to.get() as usize - 1).on_relay(id(at as u64 + 1), relay);
        }
        messages.into_iter().for_each(|message| self.driver(message.to.get() as usize - 1).step(message));
        has_worked
    }

    fn tick(&mut self) {
        let all = self.servers.len();
        self.now += 1;
        if let Some(leader) = self.leader().filter(|_| !self.is_idle) {
            self.driver(leader).wake();
            let _ = self.driver(leader).append(vec![Bytes::from_static(&[0; 8])]);
        }
        for at in 0..all {
            let Server { driver, syncs, .. } = &mut self.servers[at];
            if driver.is_asleep() {
                continue;
            }
            driver.set_sync_time(syncs.summary());
            match driver.fall_asleep() {
                Some(sleep) => (0..all).for_each(|other| self.driver(other).sleep(id(at as u64 + 1), sleep)),
                None => driver.tick(),
            }
        }
        while (0..all).filter(|at| self.work(*at)).count() > 0 {}
    }

    /// Runs until a server leads, and checks that no third one leads before.
    #[track_caller]
    fn until_led_by(&mut self, at: usize, ticks: u32) {
        let (before, end) = (self.leader(), self.now + ticks);
        while self.now < end && [before, None].contains(&self.leader()) {
            self.tick();
        }
        assert_eq!(self.leader(), Some(at));
    }

    #[track_caller]
    fn stays(&mut self, ticks: u32) {
        let leader = self.leader().unwrap();
        let before = self.driver(leader).view();
        (0..ticks).for_each(|_| self.tick());
        assert_eq!(self.driver(leader).view(), before);
    }

    fn partition(&mut self, from: usize, to: usize) {
        self.partitions.push([from, to]);
        self.driver(to).on_disconnected(id(from as u64 + 1));
    }

    fn transfer(&mut self, to: Option<NodeId>) {
        self.driver(0).transfer(Transfer { to, answer: oneshot::channel().0 });
    }
}

#[test]
fn leadership_leaves_a_preferred_node_while_it_has_a_problem() {
    let full: fn(&mut Server, bool) = |server, on| server.driver.disk_full(on);
    for (fault, limit) in [
        (full, 1),
        (|server, on| server.hangs = on, 4 * SECOND),
        (|server, on| server.sync_ticks = 3 * u32::from(on), 8 * SECOND),
        (|server, on| server.sync_ticks = 15 * u32::from(on), 10 * SECOND),
        (|server, on| (server.sync_ticks, server.syncing.1) = (9_999 * u32::from(on), 0), 4 * SECOND),
    ] {
        let mut site = Site::new([2, 0, 1]);
        fault(&mut site.servers[0], true);
        site.until_led_by(2, limit);
        site.stays(30 * SECOND);
        fault(&mut site.servers[0], false);
        site.stays(9 * SECOND);
        site.until_led_by(0, 8 * SECOND);
    }
}

#[test]
fn a_leader_whose_entries_get_lost_is_replaced_within_four_seconds() {
    for phase in 0..SECOND {
        let mut site = Site::new([2, 0, 1]);
        site.stays(phase);
        site.servers[0].loses_entries = true;
        site.until_led_by(2, 4 * SECOND);
    }
}

#[test]
fn a_leader_stays_if_entries_are_lost_briefly_or_wait_for_disks() {
    let mut site = Site::new([0; 3]);
    site.servers[0].loses_entries = true;
    site.stays(SECOND + SECOND / 2);
    site.servers[0].loses_entries = false;
    site.stays(5 * SECOND);
    site.servers[1..].iter_mut().for_each(|server| server.sync_ticks = 4 * SECOND);
    site.stays(20 * SECOND);
}

#[test]
fn a_leader_that_cannot_read_its_log_is_replaced() {
    let mut site = Site::new([2, 0, 1]);
    let mut ready = Ready::default();
    ready.storage_error = Some(StorageError::Unreadable("a wrong checksum".into()));
    site.driver(0).report(&ready);
    site.until_led_by(2, 3 * SECOND);
    site.stays(30 * SECOND);
}

#[test]
fn a_machine_that_hangs_outside_a_command_is_noticed_in_an_idle_group() {
    let mut site = Site::new([0, 0, 0]);
    (site.is_idle, site.servers[0].hangs) = (true, true);
    site.driver(0).mailbox.push_run(|| ());
    site.until_led_by(1, 4 * SECOND);
}

#[test]
fn leadership_stays_if_all_disks_are_slow_or_full() {
    let mut site = Site::new([0, 0, 0]);
    for ticks in [3, 0, 8, 25, 0] {
        site.servers.iter_mut().for_each(|server| server.sync_ticks = ticks);
        site.stays(20 * SECOND);
    }
    for at in [2, 1, 0] {
        site.driver(at).disk_full(true);
        site.stays(15 * SECOND);
    }
}

#[test]
fn leadership_stays_during_a_long_command_that_the_leader_finishes_last() {
    let mut site = Site::new([0, 0, 0]);
    site.servers.iter_mut().for_each(|server| server.hangs = true);
    site.stays(20 * SECOND);
    for at in [2, 1, 0] {
        site.servers[at].hangs = false;
        site.stays(4 * SECOND);
    }
}

#[test]
fn an_idle_group_moves_to_its_preferred_node_and_then_sleeps() {
    let mut site = Site { is_idle: true, ..Site::new([0, 1, 2]) };
    site.until_led_by(2, 10 * SECOND);
    site.stays(5 * SECOND);
    assert!(site.servers.iter().all(|server| server.driver.is_asleep()));
    assert_eq!(site.driver(2).report_of(id(1)).cloned().unwrap().applied, site.driver(0).applied());
}

#[test]
fn a_requested_transfer_outweighs_the_priority_for_five_minutes() {
    let mut site = Site { is_idle: true, ..Site::new([2, 0, 1]) };
    site.transfer(Some(id(2)));
    site.until_led_by(1, SECOND);
    site.stays(299 * SECOND);
    site.until_led_by(0, 2 * SECOND);
}

#[test]
fn the_best_voter_follows_a_leader_that_stops_dies_or_is_removed() {
    let stop: fn(&mut Site) = |site| site.transfer(None);
    let die = |site: &mut Site| {
        site.servers[0].is_down = true;
        (1..3).for_each(|at| site.driver(at).on_disconnected(id(1)));
    };
    let remove = |site: &mut Site| {
        let changes = vec![ConfChangeSingle { kind: ConfChangeKind::Remove, node: Some(id(1)) }];
        let (book, answer) = (AddressBook::default(), oneshot::channel().0);
        site.driver(0).change(Change { changes, book, force: false, answer });
    };
    for end in [stop, die, remove] {
        for (priorities, is_full, best) in
            [([2, 1, 0], false, 1), ([2, 0, 1], false, 2), ([2, 0, 1], true, 1)]
        {
            let mut site = Site::new(priorities);
            site.driver(2).disk_full(is_full);
            site.stays(SECOND);
            end(&mut site);
            site.until_led_by(best, 6);
        }
    }
}

#[test]
fn without_a_policy_or_without_reports_only_a_failed_disk_moves_leadership() {
    for (priority, protocol) in [(None, PROTOCOL), (Some(0), 0)] {
        let mut site = Site::with([priority, Some(0), Some(1)], protocol);
        assert_eq!(site.driver(0).report_of(id(2)).is_some(), protocol > 0);
        (site.servers[0].hangs, site.servers[0].sync_ticks) = (true, 3);
        site.stays(30 * SECOND);
        site.driver(0).disk_full(true);
        site.until_led_by(1, SECOND);
    }
}

#[test]
fn a_node_that_catches_up_is_not_asked_to_lead() {
    for priority in [None, Some(0)] {
        let mut site = Site::with([priority; 3], PROTOCOL);
        let leader = site.driver(0);
        let mut peers = leader.raft.progress();
        peers[1].caught_up = false;
        let asked: Vec<_> = leader.followers(&peers, &leader.peers).iter().map(|it| it.id).collect();
        assert_eq!(asked, [id(3)]);
    }
}

#[test]
fn a_full_node_returns_each_requested_transfer_at_once() {
    let mut site = Site::new([0, 0, 0]);
    (1..3).for_each(|at| site.driver(at).disk_full(true));
    for _ in 0..3 {
        site.stays(SECOND);
        site.transfer(Some(id(2)));
        site.until_led_by(1, SECOND);
        site.until_led_by(0, SECOND);
    }
}

#[test]
fn a_full_leader_refuses_writes_for_good_only_if_no_node_can_take_over() {
    let retried = WriteError::NotProposed(raft_core::ProposeError::Transferring { to: id(2) });
    for (are_all_full, error) in [(false, retried), (true, WriteError::DiskFull)] {
        let mut site = Site::new([0, 0, 0]);
        (1..3).for_each(|at| site.driver(at).disk_full(are_all_full));
        site.stays(SECOND);
        site.driver(0).disk_full(true);
        assert_eq!(site.driver(0).append(vec![Bytes::from_static(&[0; 8])]), Err(error));
    }
}

#[test]
fn a_working_leader_stays_until_the_better_node_reaches_all_of_its_followers() {
    for [from, to] in [[1, 2], [2, 1]] {
        let mut site = Site::new([0, 1, 0]);
        site.partition(from, to);
        site.servers[0].sync_ticks = 3;
        site.stays(30 * SECOND);
        let health = ClusterHealth::of(&[0, 1, 2].map(|at| site.driver(at).health()));
        assert!(health.can_stop(id(1)).unwrap_err().contains("node 2 has no link with node 3"));
        assert_eq!((health.tolerance, health.can_stop(id(2))), (Some(0), Ok(())));
        site.partitions.clear();
        site.driver(to).on_connected(id(from as u64 + 1), Uid(from as u64 + 1));
        site.until_led_by(1, 4 * SECOND);
    }
}

#[test]
fn a_dead_member_does_not_keep_the_preferred_node_from_leading() {
    let mut site = Site::new([0, 1, 0]);
    (0..2).for_each(|at| site.partition(2, at));
    site.until_led_by(1, 11 * SECOND);
}

#[test]
fn a_failing_leader_asks_only_a_node_that_reaches_a_majority() {
    let mut site = Site::new([0, 1, 0, 0, 0]);
    for at in 2..5 {
        site.partition(1, at);
        site.driver(at).disk_full(true);
    }
    site.stays(SECOND);
    site.driver(0).disk_full(true);
    site.stays(5 * SECOND);
    site.driver(3).disk_full(false);
    site.until_led_by(3, SECOND);
}

#[test]
fn a_sleeping_leader_knows_which_successor_has_all_links() {
    let mut site = Site { is_idle: true, ..Site::new([1, 1, 0, 0]) };
    site.stays(5 * SECOND);
    site.partition(1, 2);
    site.stays(SECOND);
    assert!(site.servers.iter().all(|server| server.driver.is_asleep()));
    site.transfer(None);
    site.until_led_by(3, SECOND);
}

#[test]
fn a_new_group_sleeps_within_a_second_unless_it_prefers_another_leader() {
    for (priority, ticks, leader) in [(0, SECOND, 1), (1, 12 * SECOND, 2)] {
        let mut site = Site { is_idle: true, ..Site::leaderless([0, 0, priority].map(Some), PROTOCOL) };
        for Server { driver, .. } in &mut site.servers {
            driver.group = GroupId(7);
            driver.detect_divergence();
            driver.succession.plan_first_campaign(driver.raft.id(), driver.group, &driver.roster, 0);
        }
        (0..ticks).for_each(|_| site.tick());
        assert!(site.servers.iter().all(|server| server.driver.is_asleep()));
        assert_eq!(site.leader(), Some(leader));
    }
}
