//! The kinds of world. The comparison with a release has a verdict for each.

use std::time::Duration;

use fastrand::Rng;

use super::super::plant::{Costs, ms};
use super::draw::{Disturbance, Pool, World};

/// Changes a [quiet] service into a world of one kind.
type Mix = fn(&mut World, &mut Rng);

const MIXES: [(&str, Mix); 15] = [
    ("pool", pool),
    ("import on the leader", |world, rng| import(world, rng, 0)),
    ("thin link", thin_link),
    ("flood after a burst", flood_after_burst),
    ("flood after idleness", flood_after_idleness),
    ("lasting overload", lasting_overload),
    ("unequal machines", unequal_machines),
    ("priority", priority),
    ("transfer", transfer),
    ("pool beside others", pool_beside_others),
    ("import on a follower", |world, rng| import(world, rng, 1)),
    ("burst after a stall", burst_after_stall),
    ("only large writes", only_large_writes),
    ("small writes on a thin link", small_writes_on_thin_link),
    ("commits on followers", commits_on_followers),
];
/// The seeds in each round that draw any one disturbance. Each kind then gets about as many as a mix.
const SIMPLE: usize = 7;

/// Returns the world of a seed, and its kind.
pub(super) fn draw(seed: u64) -> (&'static str, World) {
    if let Some((kind, mix)) = MIXES.get((seed % (MIXES.len() + SIMPLE) as u64) as usize) {
        let mut rng = Rng::with_seed(seed);
        let mut world = quiet(seed, &mut rng);
        mix(&mut world, &mut rng);
        return (kind, world);
    }
    let world = World::draw(seed);
    let kind = match world.disturbance {
        Disturbance::SlowCommand(_) => "slow command",
        Disturbance::SlowSpell(_) => "slow spell",
        Disturbance::SlowMachine => "slow machine",
        Disturbance::Replay(_) => "replay",
        Disturbance::Outage { .. } => "outage",
        Disturbance::Burst(_) => "burst",
        Disturbance::Overload(_) => "overload",
        other => panic!("only a mix has {other:?}"),
    };
    (kind, world)
}

fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}

fn between(rng: &mut Rng, low: f64, high: f64) -> f64 {
    low + (high - low) * rng.f64()
}

/// Returns a service whose machines limit its capacity, and whose clients use a tenth to a third of it.
fn quiet(seed: u64, rng: &mut Rng) -> World {
    let apply = ms(rng.u64(10..40));
    let costs = Costs {
        apply: [apply; 3],
        spread: pick(rng, &[0.0, 0.5]),
        is_shared: true,
        sync: ms(pick(rng, &[1, 10, 50])) / 10,
        delay: ms(pick(rng, &[1, 10, 50, 200])) / 10,
        link_byte: Duration::from_nanos(8),
        ..Costs::default()
    };
    let voters = pick(rng, &[3, 3, 3, 5]);
    World {
        seed,
        voters,
        groups: 1,
        costs,
        command_bytes: 100,
        clients: (0..voters).collect(),
        interval: apply * rng.u32(3..10),
        timeout: ms(10_000),
        disturbance: Disturbance::DiskStall(None),
        length: ms(1_000),
    }
}

/// Returns a pool whose writes wait for each other this long.
fn pool_for(world: &World, wait: Duration, timeout: Duration, rng: &mut Rng) -> Pool {
    let clients = (wait.div_duration_f64(world.work()) as u32).max(1);
    let (node, backoff) = (pick(rng, &[0, 0, 0, 1]), ms(pick(rng, &[100, 1_000])));
    Pool { clients, node, timeout, backoff, is_alone: false }
}

/// The clients of a pool need this share of their timeout, and a stall takes that share of the rest.
fn stalled_pool(world: &mut World, rng: &mut Rng, [wait, stall]: [f64; 2], is_alone: bool) {
    let timeout = ms(pick(rng, &[5_000, 10_000, 10_000]));
    let pool = Pool { is_alone, ..pool_for(world, timeout.mul_f64(wait), timeout, rng) };
    (world.clients, world.interval, world.timeout) = (vec![pool.node], ms(1_000), timeout);
    world.disturbance = Disturbance::DiskStall(Some(pool));
    world.length = timeout.mul_f64((1.0 - wait) * stall);
}

/// The stall makes writes miss their deadlines.
fn pool(world: &mut World, rng: &mut Rng) {
    let shares = [between(rng, 0.3, 0.55), between(rng, 1.0, 1.4)];
    stalled_pool(world, rng, shares, true);
}

/// The other clients keep the queue from running empty. The stall may be harmless.
fn pool_beside_others(world: &mut World, rng: &mut Rng) {
    let shares = [between(rng, 0.2, 0.7), between(rng, 0.3, 1.4)];
    world.groups = pick(rng, &[1, 1, 4, 8]);
    stalled_pool(world, rng, shares, false);
}

/// A patient pool works on one node, and clients with short timeouts on another.
fn import(world: &mut World, rng: &mut Rng, node: usize) {
    let pool = Pool { node, ..pool_for(world, ms(rng.u64(1_000..4_000)), ms(10_000), rng) };
    (world.clients, world.timeout) = (vec![2], ms(pick(rng, &[750, 900, 1_000, 1_000, 1_000, 2_000])));
    world.interval = world.interval.max(5 * world.work());
    let first = (rng.u8(..8) > 0).then(|| ms(rng.u64(800..2_000)));
    (world.disturbance, world.length) = (Disturbance::Import(pool, first), ms(25_000));
}

/// One follower forwards for many groups, at about half the rate of its link. It meets a stall or a burst.
fn thin_link(world: &mut World, rng: &mut Rng) {
    world.costs.apply = [Duration::ZERO; 3];
    world.costs.link_byte = Duration::from_nanos(pick(rng, &[1_000, 2_000]));
    (world.voters, world.groups, world.clients) = (3, pick(rng, &[16, 32, 64, 64]), vec![1]);
    world.command_bytes = pick(rng, &[5_000, 20_000, 20_000]);
    world.interval = world.work().div_f64(between(rng, 0.4, 0.6));
    world.length = ms(rng.u64(500..3_000));
    if rng.u8(..3) == 0 {
        world.disturbance = Disturbance::Burst(world.length.div_duration_f64(world.interval) as u32);
    }
}

/// A link or a disk is slow, and a flood needs several timeouts.
fn flood(world: &mut World, rng: &mut Rng, earlier: f64, idle: Duration) {
    let byte = Duration::from_micros(pick(rng, &[2, 5, 10]));
    world.costs.apply = [Duration::ZERO; 3];
    *(if rng.u8(..3) == 0 { &mut world.costs.disk_byte } else { &mut world.costs.link_byte }) = byte;
    (world.voters, world.clients) = (3, vec![rng.usize(..2)]);
    (world.command_bytes, world.timeout) = (pick(rng, &[2_000, 5_000]), ms(pick(rng, &[5_000, 10_000])));
    (world.interval, world.length) = (ms(200).max(5 * world.work()), world.timeout);
    let fitting = world.timeout.div_duration_f64(world.work());
    let writes = (fitting * between(rng, 2.0, 4.0)) as u32;
    world.disturbance = Disturbance::Flood { earlier: (fitting * earlier) as u32, idle, writes };
}

fn flood_after_burst(world: &mut World, rng: &mut Rng) {
    let (earlier, idle) = (between(rng, 0.1, 0.5), ms(pick(rng, &[0, 0, 100, 300, 1_000])));
    flood(world, rng, earlier, idle);
}

fn flood_after_idleness(world: &mut World, rng: &mut Rng) {
    let idle = ms(rng.u64(1_000..15_000));
    flood(world, rng, 0.0, idle);
}

/// A client waits for one batch and sends the next, which needs under a third of its timeout.
fn burst_after_stall(world: &mut World, rng: &mut Rng) {
    (world.costs.apply, world.costs.delay) = ([Duration::ZERO; 3], ms(pick(rng, &[5, 30, 50, 75])));
    (world.clients, world.interval) = (vec![rng.usize(..2)], ms(200));
    (world.timeout, world.length) = (world.latency() * rng.u32(3..10), ms(rng.u64(800..3_000)));
    let (idle, writes) = (ms(pick(rng, &[0, 100, 300, 1_000])), pick(rng, &[100, 300, 1_000]));
    world.disturbance = Disturbance::BurstAfterStall { earlier: rng.u32(2..8), idle, writes };
}

/// Each command needs most of a second on a link, and a few clients keep that busy.
fn only_large_writes(world: &mut World, rng: &mut Rng) {
    (world.costs.apply, world.costs.link_byte) = ([Duration::ZERO; 3], Duration::from_micros(5));
    (world.voters, world.costs.is_untimed) = (3, true);
    (world.command_bytes, world.clients) = (rng.u32(60_000..200_000), vec![pick(rng, &[0, 1, 1])]);
    world.interval = 6 * world.work();
    let clients = rng.u32(2..7);
    let pool =
        Pool { clients, node: world.clients[0], timeout: world.timeout, backoff: ms(100), is_alone: true };
    (world.disturbance, world.length) = (Disturbance::Import(pool, None), ms(30_000));
}

/// As [`thin_link`], with writes that are no larger than a few probes.
fn small_writes_on_thin_link(world: &mut World, rng: &mut Rng) {
    (world.costs.apply, world.costs.link_byte) =
        ([Duration::ZERO; 3], Duration::from_micros(rng.u64(10..25)));
    (world.voters, world.groups, world.clients) = (3, pick(rng, &[16, 64]), vec![1]);
    world.command_bytes = pick(rng, &[200, 400]);
    world.interval = world.work().div_f64(between(rng, 0.2, 0.35));
    world.disturbance = Disturbance::Burst(ms(rng.u64(1_000..3_000)).div_duration_f64(world.work()) as u32);
}

/// The nodes are in different regions, and the clients of a follower rely on `commit_on_followers`.
fn commits_on_followers(world: &mut World, rng: &mut Rng) {
    (world.costs.precommits, world.costs.delay) = (true, ms(rng.u64(20..75)));
    (world.clients, world.length) = (vec![1], ms(rng.u64(200..3_000)));
    let (is_deaf, is_mute) = pick(rng, &[(true, false), (false, true), (true, true)]);
    let outage = Disturbance::Outage { node: rng.usize(..3), is_deaf, is_mute, count: pick(rng, &[1, 4]) };
    let others = [Disturbance::DiskStall(None), Disturbance::Burst(100), Disturbance::Overload(2.0)];
    world.disturbance = if rng.bool() { outage } else { pick(rng, &others) };
}

/// The overload lasts for many timeouts, so it shows what a node does to find out whether it is over.
fn lasting_overload(world: &mut World, rng: &mut Rng) {
    world.timeout = ms(pick(rng, &[1_000, 3_000, 10_000]));
    world.clients.truncate(pick(rng, &[1, 3]));
    world.disturbance = Disturbance::Overload(pick(rng, &[1.2, 1.5, 2.0]));
    world.length = ms(rng.u64(40_000..120_000));
}

/// Each follower is quicker or slower than the first leader, which is overloaded.
fn unequal_machines(world: &mut World, rng: &mut Rng) {
    let usual = world.work();
    for cost in &mut world.costs.apply[1..] {
        *cost = usual.mul_f64(pick(rng, &[0.2, 0.5, 0.8, 1.3, 2.0, 3.0]));
    }
    world.interval = world.interval.max(2 * world.costs.apply[1].max(world.costs.apply[2]));
    (world.groups, world.timeout) = (pick(rng, &[1, 1, 4]), ms(pick(rng, &[2_000, 10_000])));
    (world.disturbance, world.length) = (Disturbance::Overload(pick(rng, &[1.2, 2.0, 3.0])), ms(20_000));
}

/// The preferred node is slower than the others. A few clients keep writing for minutes.
fn priority(world: &mut World, rng: &mut Rng) {
    let slow = world.work() + ms(20);
    let quick = slow.div_f64(pick(rng, &[1.3, 2.0, 3.0, 5.0, 5.0, 8.0]));
    (world.costs.apply, world.costs.prefers_first) = ([slow, quick, quick], true);
    (world.voters, world.clients, world.interval) = (3, vec![0, 1, 2], slow * rng.u32(3..10));
    let pool = pool_for(world, ms(rng.u64(100..1_500)), world.timeout, rng);
    (world.disturbance, world.length) = (Disturbance::Import(Pool { node: 0, ..pool }, None), ms(150_000));
}

/// An operator drains the first node, and its successor then slows down, alone or with the others.
fn transfer(world: &mut World, rng: &mut Rng) {
    (world.groups, world.costs.prefers_first) = (pick(rng, &[1, 1, 4]), rng.bool());
    (world.clients, world.interval) = (vec![2], world.work().div_f64(between(rng, 0.3, 0.6)));
    (world.disturbance, world.length) = (
        Disturbance::Drain { factor: pick(rng, &[1.5, 3.0, 5.0, 8.0]), is_shared: rng.u8(..4) == 0 },
        ms(5_000),
    );
}
