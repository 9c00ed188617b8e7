//! The measurements, each with its physical limit.

use fastrand::Rng;

use super::cluster::Cluster;
use super::model::{BYTE, CENTRE, MILLISECOND, Model, REGIONS, SECOND, Streams, TICK, ZONES};
use super::percentile::percentile;
use super::replica::Replica;

/// A time and its limit, in milliseconds.
type Times = (f64, f64);

/// A row of the table.
pub struct Case {
    pub name: &'static str,
    pub run: fn() -> Times,
}

/// Returns the cases whose names contain one of the program's arguments, or all.
pub fn chosen<R: Replica>() -> impl Iterator<Item = Case> {
    const LOSSY: Model = Model { lost_percent: 1, ..REGIONS };
    const REORDERED: Model = Model { reorders: true, ..REGIONS };
    const LARGE: Model = Model { command_bytes: 64 << 10, ..ZONES };
    const PRECOMMITS: Model = Model { precommits: true, ..REGIONS };
    let case = |name, run| Case { name, run };
    let all = [
        case("write, centre, median", || writes::<R>(CENTRE, 5_000, 50)),
        case("write, centre, blocking loop, median", || {
            writes::<R>(Model { blocks: true, ..CENTRE }, 5_000, 50)
        }),
        case("write, regions, 20,000/s, p99", || writes::<R>(REGIONS, 20_000, 99)),
        case("write, regions, 300,000/s, median", || writes::<R>(REGIONS, 300_000, 50)),
        case("write, regions, reordered, p99", || writes::<R>(REORDERED, 5_000, 99)),
        case("write, regions, 1 % loss, p99", || writes::<R>(LOSSY, 5_000, 99)),
        case("write, regions, 1 % loss, 50,000/s, p99", || writes::<R>(LOSSY, 50_000, 99)),
        case("write, regions, after a broken connection, median", || reconnection::<R>(REGIONS)),
        case("write on a follower, regions, median", || writes_on_follower::<R>(REGIONS, 50)),
        case("write on a follower, regions, commit_on_followers, median", || {
            writes_on_follower::<R>(PRECOMMITS, 50)
        }),
        case("write on a follower, regions, commit_on_followers, p99", || {
            writes_on_follower::<R>(PRECOMMITS, 99)
        }),
        case("read on the leader, centre, median", || reads::<R>(CENTRE, false)),
        case("read on a follower, centre, median", || reads::<R>(CENTRE, true)),
        case("read on a follower, regions, median", || reads::<R>(REGIONS, true)),
        case("read on a follower, regions, commit_on_followers, median", || reads::<R>(PRECOMMITS, true)),
        case("failover, centre, median", || failover::<R>(CENTRE, 50)),
        case("failover, centre, p99", || failover::<R>(CENTRE, 99)),
        case("failover, regions, median", || failover::<R>(REGIONS, 50)),
        case("failover, regions, p99", || failover::<R>(REGIONS, 99)),
        case("failover, regions, seven voters, p99", || failover::<R>(Model { voters: 7, ..REGIONS }, 99)),
        case("all messages held for 1.1 s, regions, median", || delay::<R>(REGIONS)),
        case("transfer, regions, median", || transfer::<R>(REGIONS)),
        case("first election, regions, p99", || first_election::<R>(REGIONS)),
        case("catch-up of 30 MB, regions", || catch_up::<R>(REGIONS, 30)),
        case("catch-up of 30 MB, zones, reordered", || catch_up::<R>(Model { reorders: true, ..ZONES }, 30)),
        case("catch-up of 400 MB, zones, 64 KiB, queue of 64", || {
            catch_up::<R>(Model { queue: 64, ..LARGE }, 400)
        }),
        case("catch-up of 100 MB, zones, a second stream for small messages", || {
            catch_up::<R>(Model { streams: Streams::Two, ..LARGE }, 100)
        }),
        case("catch-up of 100 MB, zones, a stream for each message", || {
            catch_up::<R>(Model { streams: Streams::PerMessage, ..LARGE }, 100)
        }),
        case("catch-up of 2 MB in each of 250 groups, one connection", || {
            let (time, limit) = super::groups::machine_returns::<R>();
            times(time, limit)
        }),
        case("full link, centre", || saturation::<R>(CENTRE)),
        case("full link, regions", || saturation::<R>(REGIONS)),
        case("full link, regions, 1 % loss", || saturation::<R>(LOSSY)),
        case("full link, regions, reordered", || saturation::<R>(REORDERED)),
        case("full link, zones, 64 KiB, reordered", || saturation::<R>(Model { reorders: true, ..LARGE })),
    ];
    let words: Vec<String> = std::env::args().skip(1).filter(|arg| !arg.starts_with("--")).collect();
    all.into_iter().filter(move |case| words.is_empty() || words.iter().any(|word| case.name.contains(word)))
}

fn times(time: u64, limit: u64) -> Times {
    (time as f64 / MILLISECOND as f64, limit as f64 / MILLISECOND as f64)
}

/// Makes `count` requests at random times, at `rate` per second. The times are the same for each library.
fn offer<R: Replica>(cluster: &mut Cluster<R>, rate: u64, count: u64, request: impl Fn(&mut Cluster<R>)) {
    let mut rng = Rng::with_seed(rate);
    for _ in 0..count {
        request(cluster);
        cluster.run(rng.u64(1..2 * SECOND / rate));
    }
}

fn writes<R: Replica>(model: Model, rate: u64, percent: usize) -> Times {
    time_writes(Cluster::<R>::running(model, 1), rate, percent)
}

fn writes_on_follower<R: Replica>(model: Model, percent: usize) -> Times {
    let mut cluster = Cluster::<R>::running(model, 1);
    cluster.contact = Some(cluster.follower());
    time_writes(cluster, 5_000, percent)
}

/// A write needs a round trip and a sync, on any node.
fn time_writes<R: Replica>(mut cluster: Cluster<R>, rate: u64, percent: usize) -> Times {
    let (model, count) = (cluster.model, (10 * rate).min(500_000));
    offer(&mut cluster, rate, count, Cluster::write);
    cluster.time_write();
    assert!(cluster.writes.len() as u64 > count, "writes were lost");
    times(percentile(cluster.writes.iter().map(|(start, end)| end - start), percent), model.time_of(2, 1))
}

/// A read needs a round trip. Each comes with a write.
fn reads<R: Replica>(model: Model, on_follower: bool) -> Times {
    let mut cluster = Cluster::<R>::running(model, 1);
    let node = if on_follower { cluster.follower() } else { cluster.leader().unwrap() };
    offer(&mut cluster, 2_000, 4_000, |cluster| {
        cluster.write();
        cluster.read(node);
    });
    assert!(cluster.run_until(SECOND, |it| it.reads.len() == 4_000), "reads were lost");
    times(percentile(cluster.reads.iter().map(|(start, end)| end - start), 50), model.time_of(2, 0))
}

/// Returns a percentile of the time for a write that begins after a disturbance, under 200 writes per second.
fn after<R: Replica>(model: Model, percent: usize, disturb: impl Fn(&mut Cluster<R>)) -> u64 {
    let trial = |seed| {
        let mut cluster = Cluster::running(model, seed);
        offer(&mut cluster, 200, 20, Cluster::write);
        disturb(&mut cluster);
        cluster.time_write()
    };
    percentile((0..1_000).map(trial), percent)
}

/// The leader's connections fail for about 200 ms.
fn reconnection<R: Replica>(model: Model) -> Times {
    let time = after::<R>(model, 50, |cluster| {
        cluster.isolated = cluster.leader();
        offer(cluster, 200, 40, Cluster::write);
        cluster.isolated = None;
    });
    times(time, model.time_of(2, 1))
}

/// The network holds everything back for a little over an election timeout, as TCP does after half a second
/// of loss.
fn delay<R: Replica>(model: Model) -> Times {
    let length = 1_100 * MILLISECOND;
    times(after::<R>(model, 50, |it| it.held_until = it.now + length), length + model.time_of(2, 1))
}

/// Ten ticks take at least nine intervals. A pre-vote, a vote and an append follow.
fn election_limit(model: Model) -> u64 {
    9 * TICK + model.time_of(6, 2)
}

fn failover<R: Replica>(model: Model, percent: usize) -> Times {
    times(after::<R>(model, percent, Cluster::crash_leader), election_limit(model))
}

fn first_election<R: Replica>(model: Model) -> Times {
    times(
        percentile((0..1_000).map(|seed| Cluster::<R>::new(model, seed).time_write()), 99),
        election_limit(model),
    )
}

/// A transfer needs the leader's request, a vote and an append.
fn transfer<R: Replica>(model: Model) -> Times {
    times(after::<R>(model, 50, Cluster::transfer), model.time_of(5, 2))
}

/// A follower returns, and needs what it has missed. Meanwhile 200 writes arrive per second.
fn catch_up<R: Replica>(model: Model, megabytes: u64) -> Times {
    let mut cluster = Cluster::<R>::running(Model { reorders: false, ..model }, 1);
    let (follower, bytes) = (cluster.follower(), megabytes * 1_000_000);
    cluster.isolated = Some(follower);
    offer(
        &mut cluster,
        SECOND / (3 * BYTE * model.command_bytes),
        bytes / model.command_bytes,
        Cluster::write,
    );
    cluster.time_write();
    let (start, goal) = (cluster.now, cluster.applied(cluster.leader().unwrap()));
    (cluster.isolated, cluster.model) = (None, Model { command_bytes: 100, ..model });
    while !cluster.run_until(5 * MILLISECOND, |it| it.applied(follower) >= goal) {
        assert!(cluster.now - start < 600 * SECOND, "the follower doesn't catch up");
        cluster.write();
    }
    times(cluster.now - start, bytes * BYTE + model.time_of(1, 1))
}

/// Returns the time to commit a megabyte, with three times as many writers as would fill the leader's link.
/// The limit is the time to send it to all followers.
fn saturation<R: Replica>(model: Model) -> Times {
    let mut cluster = Cluster::<R>::running(model, 1);
    let per_byte = BYTE * (model.voters as u64 - 1);
    let per_write = per_byte * model.command_bytes;
    let (writers, start, mut begun) = (3 * model.time_of(2, 2) / per_write, cluster.now, 0);
    let mut finished_by = |end: u64| {
        while cluster.now - start < end {
            // The writers start one by one.
            while begun < cluster.writes.len() as u64 + writers.min((cluster.now - start) / per_write) {
                cluster.write();
                begun += 1;
            }
            cluster.run(MILLISECOND / 50);
        }
        cluster.writes.len() as u64
    };
    let (before, after) = (finished_by(SECOND), finished_by(3 * SECOND));
    times(2 * SECOND * 1_000_000 / ((after - before) * model.command_bytes), per_byte * 1_000_000)
}
