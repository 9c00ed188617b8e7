//! The core inside a database: many groups, cold logs, and the recipes of the guide.

mod add;
mod balance;
mod cold_log;
mod faults;
mod hung_leader;
mod machines;
mod page_cache;
mod replace;
mod replica;
mod sleep;

use std::collections::BTreeMap;

use raft_core::{
    CatchUp, ConfChangeV2, Config, Entries, RawNode, ReadMode, RoleKind, StorageError, WhyPaused,
};

use crate::helpers::*;
use cold_log::ColdLog;
use machines::{BYTES_PER_MICROSECOND, COMMAND, MILLISECOND, Machines, SECOND, TICK, id_of};

/// The commands that a returning machine lacks in each group. They have 4 MiB.
const MISSED: usize = 64;

/// Returns machines of which the last is down and paced, and has missed entries in each group.
fn with_backlog(groups: usize) -> Machines {
    let mut machines = Machines::new(groups, 1);
    machines.all[2].is_up = false;
    for group in 0..groups {
        machines.propose(0, group, MISSED);
        // Only the catching up is of interest, so these entries take no time.
        machines.all[0].links = Default::default();
    }
    // The leaders have taken these entries for sent.
    machines.pace(2);
    machines.run(SECOND / 5);
    machines.all[0].links = Default::default();
    machines.pre_votes = 0;
    machines
}

fn has_caught_up(machines: &Machines, at: usize) -> bool {
    machines.nodes(at).rev().all(|node| node.applied_index().get() > MISSED as u64)
}

fn leaders(machines: &Machines) -> impl Iterator<Item = &RawNode<ColdLog>> {
    let running = (0..3).filter(|at| machines.all[*at].is_up).flat_map(|at| machines.nodes(at));
    running.filter(|node| node.inspect().has_applied_in_term())
}

#[test]
fn a_machine_catches_up_in_many_groups_within_one_budget() {
    let groups = 200;
    let mut machines = with_backlog(groups);
    machines.restart(2);
    let start = machines.now;
    machines.run(SECOND);
    machines.propose(0, groups - 1, 1);
    let write = machines.time_until(|it| it.node(1, groups - 1).applied_index() == index(66));
    assert_eq!(write, 10 * MILLISECOND, "a group that waits for its turn commits without the machine");
    machines.time_until(|it| has_caught_up(it, 2));

    let (link, needed) = (machines.all[0].links[2], (groups * MISSED * COMMAND.len()) as u64);
    assert!(link.most_queued_bytes <= 16 << 20 && link.sent_bytes < needed + needed / 100, "{link:?}");
    assert!((machines.now - start) * BYTES_PER_MICROSECOND * 9 / 10 <= needed, "{} µs", machines.now - start);
    assert_eq!(machines.pre_votes, 0);
}

#[test]
fn no_burst_escapes_when_the_leaders_change_or_restart() {
    for restarts in [false, true] {
        let mut machines = with_backlog(40);
        if restarts {
            machines.restart(0);
            machines.restart(1);
            machines.pace(2);
        } else {
            machines.all[0].is_up = false;
        }
        machines.restart(2);
        machines.time_until(|it| has_caught_up(it, 2) && leaders(it).count() == 40);
        let links = [0, 1].map(|at| machines.all[at].links[2]);
        assert!(links.iter().all(|link| link.most_queued_bytes <= 16 << 20), "{links:?}");
    }
}

fn is_level(machines: &Machines, at: usize, group: usize) -> bool {
    let last = machines.node(machines.leader(group).unwrap(), group).inspect().last_index();
    machines.node(at, group).applied_index() == last
}

/// Returns machines of which the last is stopped, and has missed a few entries in each group.
fn with_short_backlog(groups: usize) -> Machines {
    let config = Config { max_inflight_bytes: 1, max_message_bytes: 1, ..Config::new(id_of(0), 1) };
    let mut machines = Machines::with(3, groups, 0, config);
    machines.stop(2);
    (0..groups).for_each(|group| machines.propose(0, group, 4));
    machines.run(3 * SECOND);
    (0..groups).for_each(|group| machines.node_mut(0, group).storage_mut().cache.clear());
    machines
}

#[test]
fn snapshots_have_a_few_turns_of_their_own() {
    for is_wiped in [false, true] {
        let mut machines = with_short_backlog(20);
        machines.snapshot_times.fill(3 * SECOND);
        for group in 0..10 {
            machines.node_mut(0, group).storage_mut().disk.compact(index(5)).unwrap();
        }
        if is_wiped {
            machines.wipe(2);
            (0..20).for_each(|group| machines.join(2, group));
        }
        machines.start(2);
        machines.run(SECOND);
        assert!(is_wiped || (10..20).all(|group| is_level(&machines, 2, group)));
        machines.time_until(|it| {
            let is_taking = it.all[0].replicas.iter().filter(|replica| replica.is_taking_snapshot);
            assert!(is_taking.count() <= 2);
            (0..20).all(|group| is_level(it, 2, group))
        });
    }
}

#[test]
fn replicas_that_do_not_exist_get_no_turn() {
    let mut machines = with_short_backlog(20);
    (0..19).for_each(|group| machines.delete(2, group));
    machines.start(2);
    assert!(machines.time_until(|it| is_level(it, 2, 19)) <= 3 * TICK);
}

#[test]
fn a_turn_ends_if_the_replica_stops_responding() {
    let mut machines = with_short_backlog(3);
    machines.fetch_time = TICK;
    machines.start(2);
    let is_paused = |it: &Machines, group: usize| {
        it.node(0, group).inspect().why_paused(id_of(2)) == Some(WhyPaused::PausedByCaller)
    };
    machines.time_until(|it| !is_paused(it, 0) && !is_paused(it, 1));
    (0..2).for_each(|group| machines.delete(2, group));
    assert!((SECOND..2 * SECOND).contains(&machines.time_until(|it| !is_paused(it, 2))));
}

#[test]
fn a_turn_ends_although_new_writes_keep_the_replica_behind() {
    let mut machines = with_short_backlog(3);
    machines.fetch_time = TICK / 2;
    machines.start(2);
    for _ in 0..20 {
        (0..2).for_each(|group| machines.propose(0, group, 4));
        machines.run(TICK);
    }
    assert_eq!([0, 1, 2].map(|group| is_level(&machines, 2, group)), [false, false, true]);
}

/// Returns leaders whose peer on the last machine responds, and lacks more than one message of entries.
fn leaders_with_backlog(groups: usize) -> BTreeMap<char, RawNode<ColdLog>> {
    let mut machines = with_short_backlog(groups);
    // No turn ends while the log can't be read. Only the first two groups get one.
    machines.fetch_time = 10 * SECOND;
    machines.start(2);
    machines.run(3 * TICK);
    ('a'..).zip(machines.nodes(0).cloned()).collect()
}

fn resume_all(
    catch_up: &mut CatchUp<char>,
    queued_bytes: u64,
    groups: &mut BTreeMap<char, RawNode<ColdLog>>,
) -> String {
    std::iter::from_fn(|| catch_up.resume_next(queued_bytes, groups, |all, id| all.get_mut(&id))).collect()
}

#[test]
fn the_limits_of_a_catch_up_can_change_and_zero_stops_no_group_forever() {
    type Limit = fn(CatchUp<char>) -> CatchUp<char>;
    let cases: [(Limit, u64, &str); 7] = [
        (|it| it, 0, "ab"),
        (|it| it, 4 << 20, ""),
        (|it| it.max_sending(3), 0, "abc"),
        (|it| it.max_sending(0), 0, "a"),
        (|it| it.max_queued_bytes(8 << 20), 4 << 20, "ab"),
        (|it| it.max_queued_bytes(0), 0, "ab"),
        (|it| it.max_queued_bytes(0), 1, ""),
    ];
    for (limit, queued_bytes, resumed) in cases {
        let mut groups = leaders_with_backlog(4);
        let mut catch_up = limit(CatchUp::begin(id_of(2), groups.iter_mut().map(|(id, node)| (*id, node))));
        assert_eq!(resume_all(&mut catch_up, queued_bytes, &mut groups), resumed);
    }
    for (limit, resumed) in [(0, "a"), (3, "abc")] {
        let mut groups = leaders_with_backlog(4);
        groups.values_mut().for_each(|node| node.storage_mut().disk.compact(index(5)).unwrap());
        let catch_up = CatchUp::begin(id_of(2), groups.iter_mut().map(|(id, node)| (*id, node)));
        assert_eq!(resume_all(&mut catch_up.max_snapshots(limit), 0, &mut groups), resumed);
    }
}

#[test]
fn a_deleted_group_loses_its_turn_and_its_place() {
    let mut groups = leaders_with_backlog(5);
    let mut catch_up = CatchUp::begin(id_of(2), groups.iter_mut().map(|(id, node)| (*id, node)));
    catch_up.on_elected('e');
    assert_eq!(resume_all(&mut catch_up, 0, &mut groups), "ea");
    groups.retain(|id, _| !"ab".contains(*id));
    assert_eq!(resume_all(&mut catch_up, 0, &mut groups), "c");
}

#[test]
fn a_learner_with_a_cold_log_joins_under_load_with_one_snapshot() {
    for fetch_time in [MILLISECOND, 3 * TICK] {
        let config = Config { max_inflight_bytes: 1 << 20, ..Config::new(id_of(0), 1) };
        let mut machines = Machines::with(4, 1, 0, config);
        machines.snapshot_times[0] = 4 * SECOND;
        machines.join(3, 0);
        machines.call_all(0, |_, node| propose_change(node, ConfChangeV2::add_learner(id_of(3))));
        for ticks in 0..200 {
            if ticks == 50 {
                machines.fetch_time = fetch_time;
            }
            machines.propose(0, 0, 1);
            machines.run(TICK);
        }
        assert!(!machines.node(3, 0).applied_index().is_zero());
        assert_eq!(machines.all[0].links[3].snapshots, 1);
    }
}

#[test]
fn an_election_reads_a_cold_log_without_waiting_for_timeouts() {
    for (seed, reports_fetches, committed) in (1..=8).map(|it| (it, it % 4 > 0, it % 2 == 0)) {
        let mut machines = Machines::new(1, seed);
        machines.reports_fetches = reports_fetches;
        (machines.all[1].is_up, machines.all[2].is_up) = (committed, false);
        let mebibytes = if reports_fetches { 60 } else { 4 };
        machines.propose(0, 0, 16 * mebibytes);
        machines.run(SECOND * 8 / 10);
        // With a commit index, the entries are read to apply them too.
        machines.restart_from(0, index(1));
        machines.restart_from(1, index(1));
        let time = machines.time_until(|it| (0..2).any(|at| it.node(at, 0).role() == RoleKind::Leader));
        let limit = if reports_fetches { 2_100 } else { 2_700 } * MILLISECOND;
        assert!(time <= limit, "seed {seed}: {time} µs");
    }
}

#[test]
fn a_leader_that_is_idle_or_reads_asks_the_storage_nothing() {
    for (is_elected_later, is_paused) in [(false, false), (true, false), (false, true)] {
        let mut machines = Machines::new(1, 1);
        machines.all[2].is_up = is_paused;
        machines.call_all(0, |_, node| node.pause_entries(id_of(2), is_paused));
        machines.propose(0, 0, 3);
        machines.run(SECOND);
        if is_elected_later {
            machines.call_all(0, |_, node| node.transfer_leader(id_of(1)).unwrap());
            machines.call_all(1, |_, node| node.pause_entries(id_of(2), true));
            machines.run(SECOND);
            // The new leader learns a match index of an earlier term.
            machines.restart(2);
            machines.run(SECOND);
            machines.all[2].is_up = false;
            assert_eq!(machines.node(1, 0).inspect().peer(id_of(2)).unwrap().match_index, index(1));
        }
        let at = usize::from(is_elected_later);
        machines.node(at, 0).storage().calls.set(0);
        for _ in 0..30 {
            machines.call_all(at, |_, node| node.read_index("r".into(), ReadMode::Quorum).unwrap());
            machines.run(SECOND / 10);
        }
        assert_eq!(machines.node(at, 0).storage().calls.get(), 0, "{is_elected_later}, {is_paused}");
    }
}

#[test]
fn a_cleared_cache_ignores_the_reads_that_were_under_way() {
    let mut cache = page_cache::PageCache::default();
    let read = |cache: &page_cache::PageCache| cache.entries(index(2)..index(4), u64::MAX);
    assert!(read(&cache).is_err() && read(&cache).is_err());
    let [stale] = &cache.take_fetches()[..] else { panic!("one read is enough") };
    cache.clear();
    cache.on_loaded(stale, entries(2, &[1, 1]));
    assert!(matches!(read(&cache), Err(StorageError::Fetching)));
    let (fresh, page): (_, Entries) = (cache.take_fetches().remove(0), entries(2, &[2, 2]));
    cache.on_loaded(&fresh, page.clone());
    assert_eq!(read(&cache).unwrap(), page);
}

/// Returns machines whose groups have agreed to sleep, although the last machine may have missed that.
fn asleep(groups: usize, notified: usize) -> Machines {
    let mut machines = Machines::new(groups, 1);
    machines.run(SECOND / 20);
    for group in 0..groups {
        let notice = machines.node(0, group).inspect().sleep_notice().unwrap();
        assert!((1..3).all(|at| machines.node(at, group).inspect().accepts_sleep(id_of(0), notice)));
    }
    machines.all[..notified].iter_mut().flat_map(|it| &mut it.replicas).for_each(|it| it.is_asleep = true);
    machines.pre_votes = 0;
    machines.run(10 * SECOND);
    machines
}

/// Returns whether a machine follows the leader of the first term in the first group.
fn is_led_by_first(machines: &Machines, at: usize) -> bool {
    (machines.node(at, 0).leader(), machines.node(at, 0).term()) == (Some(id_of(0)), term(1))
}

#[test]
fn sleeping_groups_replace_a_dead_leader_within_milliseconds() {
    let mut machines = asleep(200, 3);
    assert_eq!(machines.pre_votes, 0);
    machines.all[0].is_up = false;
    for at in 1..3 {
        machines.call_all(at, |group, node| sleep::on_machine_dead(node, group, id_of(0)));
    }
    assert_eq!(machines.time_until(|it| leaders(it).count() == 200), 10 * MILLISECOND);
    assert_eq!(leaders(&machines).filter(|node| node.id() == id_of(1)).count(), 100);
}

#[test]
fn a_member_that_misses_the_notice_wakes_the_group_and_deposes_no_leader() {
    let mut machines = asleep(1, 2);
    assert!(machines.pre_votes > 0 && !machines.all[0].replicas[0].is_asleep);
    assert!((0..3).all(|at| is_led_by_first(&machines, at)));

    let notice = machines.node(0, 0).inspect().sleep_notice().unwrap();
    machines.propose(0, 0, 1);
    assert_eq!(machines.node(0, 0).inspect().sleep_notice(), None);
    machines.run(SECOND);
    assert!(!machines.node(1, 0).inspect().accepts_sleep(id_of(0), notice), "the notice is outdated");
}

#[test]
fn a_leader_with_lease_reads_never_sleeps() {
    for lease_reads in [false, true] {
        let mut machines = Machines::with(3, 1, 0, Config { lease_reads, ..Config::new(id_of(0), 1) });
        machines.offers_sleep = true;
        machines.run(5 * SECOND);
        assert!(machines.all.iter().all(|it| it.replicas[0].is_asleep != lease_reads));
    }
}

/// Returns three machines whose one group sleeps, with the first as its leader.
fn sleeping(seed: u64) -> Machines {
    let mut machines = Machines::new(1, seed);
    machines.offers_sleep = true;
    machines.time_until(|it| it.all.iter().all(|it| it.replicas[0].is_asleep));
    machines
}

fn assert_sleeps_again_in_the_first_term(machines: &mut Machines) {
    machines.run(10 * SECOND);
    assert!((0..3).all(|at| is_led_by_first(machines, at) && machines.all[at].replicas[0].is_asleep));
}

#[test]
fn a_member_that_campaigns_finds_its_leader_before_that_sleeps_again() {
    for seed in 0..10 {
        let mut machines = sleeping(seed);
        machines.all[2].replicas[0].is_asleep = false;
        assert_sleeps_again_in_the_first_term(&mut machines);
    }
}

#[test]
fn a_new_connection_between_sleeping_followers_causes_no_election() {
    for seed in 0..10 {
        let mut machines = sleeping(seed);
        for (at, peer) in [(1, 2), (2, 1)] {
            machines.all[at].links[peer].is_broken = true;
        }
        machines.connect(1, 2);
        assert_sleeps_again_in_the_first_term(&mut machines);
    }
}

/// The replicas start later than their machine, as those of groups that wait for a split do.
#[test]
fn sleeping_groups_repair_a_wiped_machine() {
    let mut machines = Machines::new(20, 1);
    machines.offers_sleep = true;
    machines.run(SECOND);
    // The others notice only the new connection.
    machines.all[2].is_up = false;
    (0..2).for_each(|at| machines.all[at].links[2].is_broken = true);
    machines.all[2].links.iter_mut().for_each(|link| link.is_broken = true);
    machines.wipe(2);
    machines.start(2);
    machines.run(5 * SECOND);
    (0..20).for_each(|group| machines.join(2, group));
    machines.time_until(|it| (0..20).all(|group| is_level(it, 2, group)));
    machines.time_until(|it| it.all.iter().flat_map(|it| &it.replicas).all(|replica| replica.is_asleep));
}

#[test]
fn a_sleeping_group_serves_a_request_for_a_snapshot() {
    for (is_lost, changes_leader) in [(false, false), (true, false), (false, true)] {
        let mut machines = Machines::new(1, 1);
        machines.offers_sleep = true;
        machines.snapshot_times[0] = 5 * SECOND;
        machines.run(SECOND);
        machines.call_all(2, |_, node| node.request_snapshot().unwrap());
        if is_lost {
            machines.disconnect(0, 2);
            machines.propose(0, 0, 1);
            machines.connect(0, 2);
        }
        if changes_leader {
            machines.call_all(0, |_, node| node.transfer_leader(id_of(1)).unwrap());
        }
        machines.time_until(|it| it.node(2, 0).status().snapshot_wanted.is_none());
        machines.time_until(|it| it.all.iter().all(|machine| machine.replicas[0].is_asleep));
    }
}

#[test]
fn leadership_passes_from_hung_state_machines_to_the_one_that_works() {
    for seed in 1..=4 {
        let mut machines = Machines::new(1, seed);
        (0..2).for_each(|at| machines.slot_mut(at, 0).is_hung = true);
        machines.propose(0, 0, 1);
        assert!(machines.time_until(|it| it.leader(0) == Some(2)) > 4 * SECOND);
    }
}

#[test]
fn a_balancer_skips_a_target_that_is_behind() {
    let mut machines = with_backlog(1);
    machines.call_all(0, |_, node| assert!(!balance::transfer_if_level(node, id_of(2))));
    machines.call_all(0, |_, node| assert!(balance::transfer_if_level(node, id_of(1))));
    assert_eq!(machines.time_until(|it| it.node(1, 0).role() == RoleKind::Leader), 10 * MILLISECOND);
}
