//! Draws a service, a steady load that it can carry, and a disturbance.

use std::time::Duration;

use fastrand::Rng;

use super::super::plant::{Costs, ms};

/// A timeout that no request reaches.
const NO_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Clients in a closed loop: each begins a write when its last one has ended.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Pool {
    pub(super) clients: u32,
    pub(super) node: usize,
    pub(super) timeout: Duration,
    /// The mean pause after a failure.
    pub(super) backoff: Duration,
    /// Whether the usual clients only read meanwhile.
    pub(super) is_alone: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Disturbance {
    /// One command takes this long on all nodes.
    SlowCommand(Duration),
    /// All commands take this long for a while.
    SlowSpell(Duration),
    /// The first leader's machine becomes too slow for the load, for good.
    SlowMachine,
    /// The first leader restarts with so many commands to replay, and gets its leadership back.
    Replay(u32),
    /// One node receives nothing, sends nothing, or both, so many times.
    Outage { node: usize, is_deaf: bool, is_mute: bool, count: u32 },
    /// After a while without any request, so many writes arrive at once.
    Burst(u32),
    /// The load is so many times the capacity.
    Overload(f64),
    /// No sync ends on any node. The pool, if there is one, works during the whole trial.
    DiskStall(Option<Pool>),
    /// A pool works beside the usual clients. Its first command may be a slow one.
    Import(Pool, Option<Duration>),
    /// The usual clients pause. A burst of `earlier` writes ends, and after an `idle` time, far more writes
    /// arrive at once than fit into their timeout.
    Flood { earlier: u32, idle: Duration, writes: u32 },
    /// The usual clients pause, and the `earlier` writes meet a stall of all disks. After these have ended
    /// and an `idle` time has passed, a burst arrives that fits well into its timeout.
    BurstAfterStall { earlier: u32, idle: Duration, writes: u32 },
    /// An operator moves leadership from the first node to the second, whose machine then becomes so many
    /// times slower, for good. So do the other machines but the first, if the trouble `is_shared`.
    Drain { factor: f64, is_shared: bool },
}

#[derive(Clone, Debug)]
pub(super) struct World {
    pub(super) seed: u64,
    pub(super) voters: usize,
    pub(super) groups: u64,
    pub(super) costs: Costs,
    pub(super) command_bytes: u32,
    /// The nodes that clients use.
    pub(super) clients: Vec<usize>,
    /// The mean time between two writes.
    pub(super) interval: Duration,
    pub(super) timeout: Duration,
    pub(super) disturbance: Disturbance,
    pub(super) length: Duration,
}

impl World {
    /// Draws a world with equal machines and clients, and any one disturbance.
    pub(super) fn draw(seed: u64) -> World {
        let mut rng = Rng::with_seed(seed);
        let (disturbance, length) = draw_disturbance(&mut rng);
        let spares_leader = matches!(disturbance, Disturbance::SlowMachine | Disturbance::Replay(_));
        let needs_peers = spares_leader || matches!(disturbance, Disturbance::Outage { .. });
        let voters = rng.choice([if needs_peers { 3 } else { 1 }, 3, 3, 3, 5, 5]).unwrap();
        let groups = match rng.u8(..30) {
            0..18 => 1,
            18..26 => 4,
            // Each group finds a slow leader by its own writes, which must be frequent for that.
            _ if disturbance == Disturbance::SlowMachine => 4,
            26..29 => 32,
            _ => 300,
        };

        // Cheap commands would need more writes than a simulation can afford.
        let fills_machine = spares_leader || matches!(disturbance, Disturbance::Overload(_));
        let apply = ms(if fills_machine { rng.u64(10..40) } else { rng.choice([0, 0, 1, 10]).unwrap() });
        let has_batches = groups == 1 && !fills_machine;
        let costs = Costs {
            apply: [apply; 3],
            spread: rng.choice([0.0, 0.5, 1.0]).unwrap(),
            batch: ms(rng.choice([0, 10, 75]).unwrap()) * u32::from(has_batches),
            is_shared: true,
            sync: ms(rng.choice([1, 10, 50, 500]).unwrap()) / 10,
            delay: ms(rng.choice([1, 1, 50, 370, 750]).unwrap()) / 10,
            link_byte: Duration::from_nanos(8),
            ..Costs::default()
        };
        let is_burst = matches!(disturbance, Disturbance::Burst(_));
        let command_bytes = rng.choice([10, 2_000, if is_burst { 256 << 10 } else { 10 }]).unwrap();
        let first = usize::from(spares_leader);
        let clients = match rng.u8(..4) {
            0 => vec![first],
            1 => vec![voters - 1],
            _ => (first..voters).collect(),
        };
        let mut world = World {
            seed,
            voters,
            groups,
            costs,
            command_bytes,
            clients,
            interval: ms(rng.choice([3, 10, 17, 100]).unwrap()),
            timeout: rng.choice([ms(100), ms(300), ms(1_000), ms(1_000), ms(10_000), NO_TIMEOUT]).unwrap(),
            disturbance,
            length,
        };
        world.interval = world.interval.max(2 * world.work()).max(Duration::from_nanos(200) * command_bytes);
        world.timeout = world.timeout.max(2 * world.latency());
        if let Disturbance::Burst(writes) = &mut world.disturbance {
            *writes = (*writes).min((16 << 20) / command_bytes);
        }
        world
    }

    /// Returns the time for which a write occupies the machine, the link or the disk.
    pub(super) fn work(&self) -> Duration {
        self.costs.apply[0].max(self.costs.link_byte.max(self.costs.disk_byte) * self.command_bytes)
    }

    /// Returns the time of a single forwarded write, if it just misses each sync and each batch.
    pub(super) fn latency(&self) -> Duration {
        let Costs { delay, sync, batch, .. } = self.costs;
        4 * (delay + self.work()) + 2 * (sync + batch)
    }

    /// Returns the time after the disturbance within which any service should have recovered. It has a few
    /// seconds, and must do the work that has queued up, beside a load of at most half its capacity.
    pub(super) fn recovery(&self) -> Duration {
        let backlog = match self.disturbance {
            Disturbance::SlowCommand(_) | Disturbance::Outage { .. } | Disturbance::DiskStall(None) => {
                self.length
            }
            // The writes that have met the stall must end, and so must those that have queued behind them.
            Disturbance::DiskStall(Some(pool)) => self.length + 2 * pool.timeout,
            Disturbance::Import(pool, _) => self.work() * pool.clients,
            Disturbance::Flood { writes, .. } => self.work() * writes / 2,
            Disturbance::SlowSpell(cost) => self.length + cost,
            Disturbance::SlowMachine | Disturbance::Replay(_) | Disturbance::Drain { .. } => Duration::ZERO,
            Disturbance::Burst(writes) | Disturbance::BurstAfterStall { writes, .. } => self.work() * writes,
            Disturbance::Overload(factor) => self.length.mul_f64(factor - 1.0).min(self.timeout),
        };
        ms(10_000) + 2 * backlog
    }
}

fn draw_disturbance(rng: &mut Rng) -> (Disturbance, Duration) {
    let length = ms(rng.u64(500..6_000));
    match rng.u8(..8) {
        0 => (Disturbance::SlowCommand(length), length),
        1 => (Disturbance::SlowSpell(ms(rng.u64(100..2_000))), 2 * length),
        2 => (Disturbance::SlowMachine, length),
        3 => (Disturbance::Replay(rng.u32(500..3_000)), ms(3_000)),
        4 => {
            let (is_deaf, is_mute) = rng.choice([(true, false), (false, true), (true, true)]).unwrap();
            let (node, count) = (rng.usize(..2), rng.choice([1, 1, 4]).unwrap());
            (
                Disturbance::Outage { node, is_deaf, is_mute, count },
                if count == 1 { 3 * length } else { length / 3 },
            )
        }
        5 | 6 => (Disturbance::Burst(rng.choice([40, 300, 2_000]).unwrap()), ms(12_000)),
        _ => (Disturbance::Overload(rng.choice([1.2, 2.0, 5.0]).unwrap()), ms(20_000)),
    }
}
