//! Judges a service in worlds that nobody chose. A seed [draws](draw) one, and a [trial] measures it.
//!
//! - **No trace:** some time after the disturbance, each cost is back where it was.
//! - **Never worse:** below its capacity, no cost is clearly higher than without admission. Above it, the
//!   service does most of what it can.
//!
//! `WORLDS="FIRST COUNT"` chooses the seeds. A few worlds in a hundred meet the limits that `NODE.md` states.
//! So a long run fails only if clearly more do, and a short one for any.

mod draw;
mod trial;

use std::sync::Mutex;
use std::time::Duration;

use self::draw::{Disturbance, World};
use self::trial::{Bill, Bills};
use super::ms;
use super::plant::Costs;

/// The share of its capacity that an overloaded service must reach.
const MIN_RATE: f64 = 0.85;
/// The shares of worlds that are known to fail in any way, and to keep a trace.
const KNOWN_FAILURES: f64 = 0.05;
const KNOWN_TRACES: f64 = 0.01;
/// The number of worlds from which a run tolerates these.
const LONG_RUN: u64 = 100;
const TRACE: &str = "a trace remains";

/// Returns the most failures that chance explains: their expected number, and four standard deviations.
fn tolerated(share: f64, count: u64) -> usize {
    let expected = if count < LONG_RUN { 0.0 } else { share * count as f64 };
    (expected + 4.0 * expected.sqrt()) as usize
}

/// Names the costs that are over twice as high as the others, plus an amount that no user would notice.
fn excesses(world: &World, own: &Bill, other: &Bill) -> Vec<String> {
    let millis = |time: Duration| time.as_millis() as u64;
    let slack = millis(ms(20) + world.latency());
    // Heartbeats and digests come in bulk, for each group.
    let (groups, writes) = (world.groups, other.succeeded.max(1));
    let costs = [
        ("failed writes", own.refused + own.unknown, other.refused + other.unknown, 2 + writes / 1_000),
        (
            "the longest pause",
            millis(own.longest_pause),
            millis(other.longest_pause),
            slack + millis(world.interval),
        ),
        ("p99 of writes", millis(own.write_p99), millis(other.write_p99), slack),
        ("p99 of reads", millis(own.read_p99), millis(other.read_p99), slack),
        ("bytes for each write", own.sent_per_write, other.sent_per_write, 100 + 5_000 * groups / writes),
        ("file reads", own.file_reads, other.file_reads, 100 * groups),
        ("elections", own.elections, other.elections, groups),
    ];
    let found = costs.into_iter().filter(|(_, own, other, slack)| *own > 2 * other + slack);
    found.map(|(name, own, other, _)| format!("{name}: {own}, against {other}")).collect()
}

fn traces(world: &World, own: &Bills) -> Vec<String> {
    let found = excesses(world, &own.after, &own.before);
    found.iter().map(|it| format!("{TRACE} in {it}")).collect()
}

fn regressions(world: &World, own: &Bills) -> Vec<String> {
    let twin = trial::run(world, true);
    let mut found = excesses(world, &own.before, &twin.before);
    if let Disturbance::Overload(_) = world.disturbance {
        let rate = (world.work() * own.served as u32).div_duration_f64(world.length);
        found.extend(
            (rate < MIN_RATE).then(|| {
                format!("the share of the capacity: {rate:.2}, with {} unknown", own.during.unknown)
            }),
        );
    } else if twin.during.refused + twin.during.unknown == 0 {
        // Otherwise the disturbance has exceeded the capacity, and the twins fail in different ways.
        found.extend(
            excesses(world, &own.during, &twin.during).iter().map(|it| format!("the disturbance, {it}")),
        );
        // A queue isn't released at once. What is in flight grows severalfold with each round trip.
        if own.catch_up > 2 * twin.catch_up + ms(20) + 5 * world.latency() + world.interval {
            found.push(format!("catching up: {:?}, against {:?}", own.catch_up, twin.catch_up));
        }
    }
    found.iter().map(|it| format!("admission is worse in {it}")).collect()
}

/// Returns a line that repeats the world, if it fails.
fn judge(seed: u64) -> Option<String> {
    let world = World::draw(seed);
    let own = trial::run(&world, false);
    let mut found = traces(&world, &own);
    found.extend(regressions(&world, &own));
    let command = format!("WORLDS='{seed} 1' cargo test -p raft-driver --lib worlds");
    (!found.is_empty()).then(|| format!("{command}  # {}, in {world:?}", found.join("; ")))
}

#[test]
fn trouble_leaves_no_trace_and_admission_does_no_harm() {
    let chosen = std::env::var("WORLDS").unwrap_or_else(|_| format!("1 {}", cases::of(6)));
    let words = Vec::from_iter(chosen.split_whitespace());
    let [first, count] = [0, 1]
        .map(|at| words.get(at).and_then(|it| it.parse::<u64>().ok()).expect("WORLDS must be `FIRST COUNT`"));
    let seeds = Mutex::new(first..first + count);
    let next = || seeds.lock().unwrap().next();
    let failed = std::thread::scope(|scope| {
        let work = || {
            let lines = std::iter::from_fn(next).filter_map(judge);
            Vec::from_iter(lines.inspect(|line| println!("{line}")))
        };
        [scope.spawn(work), scope.spawn(work)].map(|it| it.join().unwrap()).concat()
    });
    let (traces, failed) = (failed.iter().filter(|line| line.contains(TRACE)).count(), failed.len());
    println!("{failed} of {count} worlds fail, and {traces} of them keep a trace");
    assert!(failed <= tolerated(KNOWN_FAILURES, count) && traces <= tolerated(KNOWN_TRACES, count));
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
    let Bills { during, after, .. } = trial::run(&world, false);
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
    let Bills { during, .. } = trial::run(&world, false);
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
    let Bills { during, .. } = trial::run(&world, false);
    assert!(during.longest_pause > ms(700) && during.refused + during.unknown == 0, "{during:?}");
}

/// A plan of just the usual time would allow for less than the steady load.
#[test]
fn an_overload_ends_although_the_usual_time_is_half_of_the_timeout() {
    let mut world = half_loaded(ms(420), Disturbance::SlowSpell(ms(1_700)), ms(2_800));
    (world.voters, world.costs.batch, world.costs.spread) = (1, ms(75), 1.0);
    for seed in cases::among([1, 2, 3]) {
        let Bills { during, after, .. } = trial::run(&World { seed, ..world.clone() }, false);
        assert!(during.refused > 0 && after.refused + after.unknown == 0, "{seed}: {after:?}");
    }
}

/// If one node got most of the capacity, its later writes would overtake the burst on the other nodes. The
/// burst needs 11 s, and its last node up to a quarter longer.
#[test]
fn the_nodes_share_the_capacity_during_a_burst_on_all_of_them() {
    let mut world = half_loaded(ms(14_000), Disturbance::Burst(1_000), ms(1_000));
    (world.clients, world.costs.spread) = (vec![0, 1, 2], 0.5);
    for seed in cases::among([1, 2, 3, 4, 5, 6, 7, 8]) {
        let Bills { during, .. } = trial::run(&World { seed, ..world.clone() }, false);
        assert!(during.succeeded > 1_000 && during.refused + during.unknown == 0, "{seed}: {during:?}");
    }
}

/// Each write spends a good part of its timeout on the links, so the plan must leave a margin for the rest.
#[test]
fn an_overload_on_long_links_costs_few_unknown_outcomes() {
    for (timeout, factor, apply, delay) in cases::among([(500, 5.0, 20, 37), (1_000, 1.2, 15, 75)]) {
        let mut world = half_loaded(ms(timeout), Disturbance::Overload(factor), ms(20_000));
        world.costs = Costs { apply: [ms(apply); 3], batch: ms(0), delay: ms(delay), ..world.costs };
        (world.clients, world.interval) = (vec![0, 1, 2], ms(100));
        let Bills { during, served, .. } = trial::run(&world, false);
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
    for seed in cases::among([1, 2, 3]) {
        let Bills { during, served, .. } = trial::run(&World { seed, ..world.clone() }, false);
        assert!(ms(10 * served) >= world.length.mul_f64(MIN_RATE), "{seed}: {served}");
        assert!(during.unknown * 15 < served, "{seed}: {during:?}");
    }
}
