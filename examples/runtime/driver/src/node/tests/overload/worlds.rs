//! Judges a service in worlds that nobody chose. A seed [draws](kinds) one, and a [trial] measures it.
//!
//! `.ci/node-worlds` judges many worlds in [pairs], against the last release. The tests here need no history.
//! They judge a few worlds against a naive twin, which also shows a cost that the last release has too.

mod costs;
mod draw;
mod kinds;
mod pairs;
mod trial;

use std::time::Duration;

use self::draw::{Disturbance, Pool, World};
use self::trial::Bills;
use super::plant::{Costs, ms};
use crate::naive;

/// The share of its capacity that an overloaded service must reach.
const MIN_RATE: f64 = 0.85;

/// Names the costs that are clearly higher than without admission, below the capacity.
fn harms(world: &World, own: &Bills) -> Vec<String> {
    naive::IS_ON.set(true);
    let twin = trial::run(world);
    naive::IS_ON.set(false);
    let mut found = costs::excesses(world, &own.before, &twin.before);
    // If the disturbance exceeds the capacity, the twins fail in different ways.
    let is_overload = matches!(world.disturbance, Disturbance::Overload(_));
    if !is_overload && twin.during.refused + twin.during.unknown == 0 {
        found.extend(costs::excesses(world, &own.during, &twin.during));
        // A queue isn't released at once. What is in flight grows severalfold with each round trip.
        if own.catch_up > 2 * twin.catch_up + ms(20) + 5 * world.latency() + world.interval {
            found.push(format!("catching up: {:?}, against {:?}", own.catch_up, twin.catch_up));
        }
    }
    found
}

#[test]
fn trouble_leaves_no_trace_and_admission_does_no_harm() {
    for world in (1..=cases::of(6)).map(World::draw) {
        let own = trial::run(&world);
        assert_eq!(costs::excesses(&world, &own.after, &own.before), [""; 0], "a trace in {world:?}");
        assert_eq!(harms(&world, &own), [""; 0], "{world:?}");
        assert!(
            costs::useful_share(&world, &own).is_none_or(|share| share >= MIN_RATE),
            "{world:?}: {own:?}"
        );
    }
}

#[test]
fn unchanged_code_gives_equal_pairs() {
    let [first, second] = [(); 2].map(|()| costs::record(&Vec::from_iter(1..=cases::of(2))));
    assert_eq!(first, second);
    assert_eq!(pairs::judge(&first, &second).report, "");
    assert_eq!(pairs::further_seeds(&first, &second, 0), [0; 0]);
}

/// Fewer writes in flight make the batches smaller, but no quicker. So a low limit could confirm itself.
#[test]
fn an_overload_ends_although_each_batch_takes_a_quarter_of_the_timeout() {
    let costs = Costs { batch: ms(75), sync: ms(5), delay: ms(1) / 10, is_shared: true, ..Costs::default() };
    let world = World {
        seed: 1,
        voters: 3,
        groups: 1,
        costs,
        command_bytes: 10,
        clients: vec![2],
        interval: ms(3),
        timeout: ms(320),
        disturbance: Disturbance::SlowCommand(ms(1_000)),
        length: ms(1_000),
    };
    let Bills { during, after, .. } = trial::run(&world);
    assert!(during.refused > 0 && after.refused + after.unknown == 0, "{during:?} {after:?}");
}

/// The burst needs most of the timeout. The writes that follow it can afford to wait.
#[test]
fn later_writes_do_not_displace_a_burst_that_fits_into_its_timeout() {
    let world = World {
        seed: 1,
        voters: 1,
        groups: 1,
        costs: Costs { apply: [ms(10); 3], batch: ms(10), sync: ms(1), is_shared: true, ..Costs::default() },
        command_bytes: 256 << 10,
        clients: vec![0],
        interval: ms(50),
        timeout: ms(1_000),
        disturbance: Disturbance::Burst(64),
        length: ms(1_000),
    };
    let Bills { during, .. } = trial::run(&world);
    assert!(during.succeeded > 64 && during.refused + during.unknown == 0, "{during:?}");
}

/// Returns three nodes that run at half of their capacity, with clients on the first.
fn half_loaded(timeout: Duration, disturbance: Disturbance, length: Duration) -> World {
    let (apply, batch, sync, delay) = ([ms(10); 3], ms(10), ms(1), ms(5));
    World {
        seed: 1,
        voters: 3,
        groups: 1,
        costs: Costs { apply, batch, sync, delay, is_shared: true, ..Costs::default() },
        command_bytes: 10,
        clients: vec![0],
        interval: ms(20),
        timeout,
        disturbance,
        length,
    }
}

#[test]
fn the_writes_behind_a_stall_are_not_refused_while_they_have_time() {
    let mut world = half_loaded(ms(1_000), Disturbance::SlowCommand(ms(716)), ms(716));
    (world.costs.sync, world.costs.delay) = (ms(50), ms(37));
    let Bills { during, .. } = trial::run(&world);
    assert!(during.longest_pause > ms(700) && during.refused + during.unknown == 0, "{during:?}");
}

/// A plan of just the usual time would allow for less than the steady load.
#[test]
fn an_overload_ends_although_the_usual_time_is_half_of_the_timeout() {
    let mut world = half_loaded(ms(420), Disturbance::SlowSpell(ms(1_700)), ms(2_800));
    (world.voters, world.costs.batch, world.costs.spread) = (1, ms(75), 1.0);
    for seed in 1..=cases::of(3) {
        let Bills { during, after, .. } = trial::run(&World { seed, ..world.clone() });
        assert!(during.refused > 0 && after.refused + after.unknown == 0, "{seed}: {after:?}");
    }
}

/// If one node got most of the capacity, its later writes would overtake the burst on the other nodes. The
/// burst needs 11 s, and its last node up to a quarter longer.
#[test]
fn the_nodes_share_the_capacity_during_a_burst_on_all_of_them() {
    let mut world = half_loaded(ms(14_000), Disturbance::Burst(1_000), ms(1_000));
    (world.clients, world.costs.spread) = (vec![0, 1, 2], 0.5);
    for seed in 1..=cases::of(8) {
        let Bills { during, .. } = trial::run(&World { seed, ..world.clone() });
        assert!(during.succeeded > 1_000 && during.refused + during.unknown == 0, "{seed}: {during:?}");
    }
}

/// Each write spends a good part of its timeout on the links, so the plan must leave a margin for the rest.
#[test]
fn an_overload_on_long_links_costs_few_unknown_outcomes() {
    for (timeout, factor, apply, delay) in [(500, 5.0, 20, 37), (1_000, 1.2, 15, 75)] {
        let mut world = half_loaded(ms(timeout), Disturbance::Overload(factor), ms(20_000));
        world.costs = Costs { apply: [ms(apply); 3], batch: ms(0), delay: ms(delay), ..world.costs };
        (world.clients, world.interval) = (vec![0, 1, 2], ms(100));
        let Bills { during, served, .. } = trial::run(&world);
        println!("{timeout} ms: {served} served, {during:?}");
        assert!(ms(apply * served) >= world.length.mul_f64(MIN_RATE) && during.unknown * 15 < served);
    }
}

/// The leader gives followers less than their share here. Their writes then take long, and the many entries
/// that are applied meanwhile must not pass for a larger share.
#[test]
fn followers_on_long_links_do_not_flood_the_leader_again_and_again() {
    let mut world = half_loaded(ms(5_000), Disturbance::Overload(2.7), ms(60_000));
    world.costs = Costs { batch: ms(0), delay: ms(200), election_ticks: Some(30), ..world.costs };
    (world.clients, world.interval) = (vec![0, 1, 2], ms(100));
    for seed in 1..=cases::of(3) {
        let Bills { during, served, .. } = trial::run(&World { seed, ..world.clone() });
        assert!(ms(10 * served) >= world.length.mul_f64(MIN_RATE), "{seed}: {served}");
        assert!(during.unknown * 15 < served, "{seed}: {during:?}");
    }
}

/// Returns three nodes with links of 100 kB/s, whose commands take no time.
fn thin_links(node: usize, command_bytes: u32, disturbance: Disturbance, length: Duration) -> World {
    let costs = Costs { sync: ms(1), delay: ms(1), link_byte: ms(1) / 100, ..Costs::default() };
    let (clients, interval) = (vec![node], ms(1) / 50 * command_bytes);
    World { costs, command_bytes, clients, interval, ..half_loaded(ms(10_000), disturbance, length) }
}

/// The burst takes so long that a follower's reply is overdue.
#[test]
fn a_slow_burst_shows_the_cost_of_a_flood_that_follows_it() {
    for (node, idle) in [(0, 0), (1, 300)] {
        let flood = Disturbance::Flood { earlier: 150, idle: ms(idle), writes: 1_500 };
        let world = World { interval: ms(500), ..thin_links(node, 2_000, flood, ms(10_000)) };
        let bills = trial::run(&world);
        assert!(costs::useful_share(&world, &bills).unwrap() >= MIN_RATE, "{bills:?}");
        assert!(bills.during.unknown < 30 && bills.urgent < ms(1_500), "{bills:?}");
    }
}

#[test]
fn a_follower_that_forwards_for_many_groups_sends_no_copies_into_its_backlog() {
    for stall in [3_000, 1_000] {
        let world = World { groups: 32, ..thin_links(1, 5_000, Disturbance::DiskStall(None), ms(stall)) };
        let Bills { before, during, after, .. } = trial::run(&world);
        assert!(during.refused + during.unknown == 0 && after.write_p99 < ms(500), "{during:?} {after:?}");
        assert!(during.sent_per_write < before.sent_per_write * 5 / 4, "{before:?} {during:?}");
    }
}

fn pool(clients: u32, timeout: Duration) -> Pool {
    Pool { clients, node: 0, timeout, backoff: ms(1_000), is_alone: false }
}

/// A slow command makes the follower miss a deadline. Its writes need just over half of their time.
#[test]
fn an_import_on_the_leader_does_not_shut_out_the_short_writes_of_a_follower() {
    let import = Disturbance::Import(pool(256, ms(10_000)), Some(ms(1_000)));
    let mut world = half_loaded(ms(1_000), import, ms(20_000));
    world.costs = Costs { batch: ms(0), delay: ms(1), ..world.costs };
    (world.clients, world.interval) = (vec![1], ms(50));
    let Bills { during, .. } = trial::run(&world);
    assert!((1..40).contains(&(during.refused + during.unknown)), "of 400: {during:?}");
}

#[test]
fn a_pool_of_clients_is_not_refused_for_good_after_a_stall() {
    // With four groups, the node's meter sheds writes too.
    for groups in [1, 4] {
        let mut world = half_loaded(ms(5_000), Disturbance::DiskStall(Some(pool(240, ms(5_000)))), ms(3_500));
        (world.groups, world.costs.batch, world.interval) = (groups, ms(0), ms(500));
        let Bills { before, during, after, .. } = trial::run(&world);
        let failed = [before, during, after].map(|it| it.refused + it.unknown > 0);
        assert_eq!(failed, [false, true, false], "{groups} groups: {during:?} {after:?}");
    }
}

#[test]
fn a_few_small_writes_that_meet_a_stall_do_not_cut_short_the_next_burst() {
    let burst = Disturbance::BurstAfterStall { earlier: 5, idle: ms(100), writes: 300 };
    let mut world = half_loaded(ms(1_000), burst, ms(2_000));
    world.costs = Costs { sync: ms(1), delay: ms(50), ..Costs::default() };
    (world.clients, world.interval) = (vec![1], ms(200));
    let Bills { during, .. } = trial::run(&world);
    assert!(during.succeeded > 300 && during.refused + during.unknown == 0, "{during:?}");
}

#[test]
fn large_writes_through_a_follower_get_nearly_the_rate_of_the_leader() {
    let [leader, follower] = [0, 1].map(|node| {
        let pool = Pool { node, is_alone: true, ..pool(4, ms(10_000)) };
        let world = thin_links(node, 60_000, Disturbance::Import(pool, None), ms(60_000));
        trial::run(&World { interval: ms(4_000), ..world }).served
    });
    // The first write crosses the link twice before any other can overlap with it.
    assert!((follower + 2) * 10 >= leader * 9, "{follower} writes, against {leader}");
}

#[test]
fn the_probes_and_copies_of_many_groups_do_not_keep_a_thin_link_full() {
    for (bytes, interval, link_byte) in [(400, 33, 25), (200, 10, 17)] {
        let mut world = thin_links(1, bytes, Disturbance::Burst(300), ms(1_000));
        world.costs.link_byte = Duration::from_micros(link_byte);
        (world.groups, world.interval) = (64, ms(interval));
        let Bills { before, after, .. } = trial::run(&world);
        let has_recovered = after.refused + after.unknown == 0 && after.write_p99 < ms(500);
        assert!(has_recovered, "{bytes} bytes: {before:?} {after:?}");
    }
}
