//! Worlds that a seed draws: a network, a steady load that it can carry, and one disturbance.

use std::fmt;

use bytes::Bytes;
use fastrand::Rng;

use super::cluster::Cluster;
use super::model::{BYTE, CENTRE, MILLISECOND, Model, SECOND, Streams};
use super::replica::Replica;

#[derive(Clone, Copy, Debug)]
enum Disturbance {
    /// The connections of one node are broken.
    Broken { leader: bool },
    /// The messages of one node are lost without a report.
    Dark { leader: bool },
    /// All messages are held back.
    Delay,
    /// A twentieth of all messages is lost.
    Loss,
    /// Messages pass each other by up to a round trip.
    Reordering,
    /// The links have a tenth of their bandwidth.
    Squeeze,
    /// The load is five times as high.
    Burst,
    /// The leader stops for good.
    Crash,
}

#[derive(Clone, Copy)]
struct World {
    seed: u64,
    model: Model,
    /// The mean time between two writes.
    interval: u64,
    disturbance: Disturbance,
    length: u64,
}

/// Runs the worlds that the arguments `worlds FIRST COUNT SECONDS` name, for at most so long after their
/// disturbance. Returns false if the program has other arguments.
///
/// Elections are a matter of luck, so each world runs three times. Its line has the median and the longest
/// recovery in milliseconds, and its description.
pub(crate) fn run<R: Replica>() -> bool {
    let mut args = std::env::args().skip(1).filter(|arg| !arg.starts_with("--"));
    if args.next().is_none_or(|arg| arg != "worlds") {
        return false;
    }
    let [Some(first), Some(count), Some(seconds)] = [(); 3].map(|()| args.next()?.parse::<u64>().ok()) else {
        eprintln!("`worlds` needs the first seed, their number and a limit in seconds: `worlds 1 1000 60`");
        std::process::exit(2)
    };
    for world in (first..first + count).map(World::draw) {
        let mut times = [0, 1, 2].map(|trial| world.recovery::<R>(3 * world.seed + trial, seconds * SECOND));
        times.sort_unstable();
        println!("{}\t{}\t{world}", times[1] / MILLISECOND, times[2] / MILLISECOND);
    }
    true
}

impl World {
    fn draw(seed: u64) -> World {
        use Disturbance::{Broken, Burst, Crash, Dark, Delay, Loss, Reordering, Squeeze};

        let mut rng = Rng::with_seed(seed);
        let round_trip = rng.choice([1, 4, 20, 60, 140]).unwrap() * MILLISECOND / 2;
        let model = Model {
            voters: rng.choice([3, 3, 5, 7]).unwrap(),
            round_trip,
            jitter: (round_trip / 10).min(MILLISECOND),
            byte: BYTE * rng.choice([1, 3, 10]).unwrap(),
            streams: rng.choice([Streams::One, Streams::One, Streams::Two, Streams::PerMessage]).unwrap(),
            queue: rng.choice([32, 256, 4_096]).unwrap(),
            command_bytes: rng.choice([100, 4_000, 60_000, 500_000]).unwrap(),
            max_message_bytes: rng.choice([4 << 10, 64 << 10, 1 << 20, 1 << 20]).unwrap(),
            ..CENTRE
        };
        // The writes take at most half of the leader's link.
        let shortest = 2 * model.command_bytes * model.byte * (model.voters as u64 - 1);
        let interval = shortest.max(rng.choice([1, 5, 20, 100]).unwrap() * MILLISECOND);
        let leader = rng.bool();
        let all = [Broken { leader }, Dark { leader }, Delay, Loss, Reordering, Squeeze, Burst, Crash];
        let disturbance = rng.choice(all).unwrap();
        let length = if matches!(disturbance, Crash) { 0 } else { rng.u64(100..2_000) * MILLISECOND };
        World { seed, model, interval, disturbance, length }
    }

    /// Returns the time from the end of the disturbance until all running nodes have applied a later write.
    fn recovery<R: Replica>(self, seed: u64, limit: u64) -> u64 {
        let model = Model { command_bytes: 8, ..self.model };
        let mut cluster = Cluster::<R>::running(model, seed);
        let command = Bytes::from(vec![0; self.model.command_bytes as usize]);
        let mut load =
            Load { rng: Rng::with_seed(seed), next: cluster.now, interval: self.interval, command };
        load.run(&mut cluster, SECOND / 2, |_| false);
        self.disturb(&mut cluster, &mut load);
        load.run(&mut cluster, self.length, |_| false);

        cluster.isolated.take_if(|_| !matches!(self.disturbance, Disturbance::Crash));
        (cluster.model, cluster.dark, load.interval) = (model, None, self.interval);
        let (end, mut goal) = (cluster.now, None);
        while cluster.now - end < limit {
            if let Some(goal) = goal {
                let has_all = |it: &Cluster<R>| {
                    (0..model.voters).all(|node| it.isolated == Some(node) || it.applied(node) >= goal)
                };
                if load.run(&mut cluster, 50 * MILLISECOND, has_all) {
                    break;
                }
            } else {
                // A change of the leader may lose the write, so it is repeated.
                cluster.writes.clear();
                cluster.write();
                let is_done = |it: &Cluster<R>| it.writes.iter().any(|(began, _)| *began >= end);
                goal = load.run(&mut cluster, 50 * MILLISECOND, is_done).then(|| cluster.committed());
            }
        }
        limit.min(cluster.now - end)
    }

    fn disturb<R: Replica>(self, cluster: &mut Cluster<R>, load: &mut Load) {
        let node = |leader| if leader { cluster.leader() } else { Some(cluster.follower()) };
        match self.disturbance {
            Disturbance::Broken { leader } => cluster.isolated = node(leader),
            Disturbance::Dark { leader } => cluster.dark = node(leader),
            Disturbance::Delay => cluster.held_until = cluster.now + self.length,
            Disturbance::Loss => cluster.model.lost_percent = 5,
            Disturbance::Reordering => {
                (cluster.model.reorders, cluster.model.jitter) = (true, self.model.round_trip);
            }
            Disturbance::Squeeze => cluster.model.byte *= 10,
            Disturbance::Burst => load.interval /= 5,
            Disturbance::Crash => cluster.crash_leader(),
        }
    }
}

impl fmt::Display for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let World { seed, model, disturbance, .. } = self;
        let Model { voters, streams, queue, command_bytes, max_message_bytes, .. } = model;
        let (length, round_trip) = (self.length / MILLISECOND, model.round_trip as f64 / MILLISECOND as f64);
        let (megabits, rate) = (1_000 * BYTE / model.byte, SECOND / self.interval);
        write!(
            f,
            "{seed}: {disturbance:?} {length} ms, {voters} voters, {round_trip} ms, {megabits} Mbit/s, "
        )?;
        write!(f, "{streams:?}, queue {queue} × {max_message_bytes} B, {rate}/s × {command_bytes} B")
    }
}

/// Writes at random times, which are the same for each library.
struct Load {
    rng: Rng,
    next: u64,
    interval: u64,
    command: Bytes,
}

impl Load {
    /// Runs for at most `time`. Returns whether the condition holds.
    fn run<R: Replica>(
        &mut self,
        cluster: &mut Cluster<R>,
        time: u64,
        holds: impl Fn(&Cluster<R>) -> bool,
    ) -> bool {
        let end = cluster.now + time;
        while !cluster.run_until(self.next.min(end).saturating_sub(cluster.now), &holds) {
            if cluster.now == end {
                return false;
            }
            cluster.load(self.command.clone());
            self.next += self.rng.u64(1..2 * self.interval);
        }
        true
    }
}
