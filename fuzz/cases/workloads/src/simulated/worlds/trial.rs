//! Runs a library in a world, and measures what its clients see.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::LazyLock;

use bytes::Bytes;
use fastrand::Rng;

use super::draw::{Bulk, Disturbance, IMPORT_COMMANDS, World};
use super::measures::{Costs, Measure, PHASES, Phase};
use crate::simulated::cluster::Cluster;
use crate::simulated::model::{MILLISECOND, Model, SECOND};
use crate::simulated::percentile::percentile;
use crate::simulated::replica::{Replica, Seat};

/// The seconds after the disturbance from which the cluster counts as jammed, or as many longer timeouts.
const MAX_RECOVERY: u64 = 60;
/// The same in events, because a jam takes long to simulate.
const MAX_EVENTS: u64 = 10_000_000;
/// The same in writes. [`NUMBERS`] has room for a few more.
const MAX_WRITES: usize = 130_000;

/// Consecutive numbers. Each command is a slice that begins with its own number, so none needs memory.
static NUMBERS: LazyLock<Bytes> = LazyLock::new(|| {
    let mut bytes = vec![0; 33 << 20];
    for (word, number) in bytes.as_chunks_mut().0.iter_mut().zip(0..1_u64 << 17) {
        *word = number.to_le_bytes();
    }
    bytes.into()
});

struct Write {
    start: u64,
    bytes: u64,
    is_refused: bool,
}

/// The time and the counters at one moment.
#[derive(Clone, Copy)]
struct Reading {
    time: u64,
    sent_bytes: u64,
    storage_reads: u64,
    elections: u64,
}

struct Trial<R: Replica> {
    world: World,
    cluster: Cluster<R>,
    /// Decides the clients' requests, which are the same for each library.
    rng: Rng,
    interval: u64,
    next_write: u64,
    /// The time of the next regular large command.
    next_large: u64,
    writes: Vec<Write>,
    /// The start of each read.
    reads: Vec<u64>,
}

/// Runs one trial. Those with other numbers differ in their luck, for example in elections.
pub(super) fn run<R: Replica>(world: World, number: u64) -> Costs {
    let seed = world.seed << 8 | number;
    let mut cluster = Cluster::<R>::running(Model { command_bytes: 8, ..world.model }, seed);
    cluster.contact =
        world.model.precommits.then(|| (cluster.leader().unwrap_or(0) + 1) % world.model.voters);
    let (rng, interval, next_write) = (Rng::with_seed(seed), world.interval, cluster.now);
    let (writes, reads) = Default::default();
    let mut trial =
        Trial { world, cluster, rng, interval, next_write, next_large: next_write, writes, reads };
    trial.run().unwrap_or(Costs::JAMMED)
}

impl<R: Replica> Trial<R> {
    fn run(&mut self) -> Option<Costs> {
        let (round_trip, timeout) = (self.world.model.round_trip, self.world.model.timing.timeout());
        // Each steady phase has the same number of regular large commands.
        let cycle = self.world.regular().map_or(1, |(_, interval)| interval);
        let steady = (2 * timeout + 4 * round_trip).next_multiple_of(cycle);
        self.offer(cycle + timeout / 2 + 2 * round_trip)?;
        let before = self.observe(steady)?;
        // The last writes of that phase must not meet the disturbance.
        self.offer(cycle + timeout / 10 + 2 * round_trip)?;

        let start = self.reading();
        self.disturb()?;
        let ended = self.cluster.now;
        // Membership changes can take longer than the span.
        let during_end = (start.time + self.world.span() + 2 * steady).max(ended + steady);
        let (mut goal, mut caught_up, mut end) = (None, None, None);
        // The load takes at most half of the link, so the writes that have queued up need as long again.
        while caught_up.is_none_or(|at| self.cluster.now < during_end.max(at + 2 * (at - ended) + steady)) {
            (caught_up.is_some() || self.cluster.now < ended + MAX_RECOVERY * timeout.max(SECOND))
                .then_some(())?;
            self.offer(10 * MILLISECOND)?;
            if goal.is_none()
                && self.cluster.writes.last().is_some_and(|it| self.writes[it.0 as usize].start >= ended)
            {
                goal = Some(self.cluster.committed());
            }
            if caught_up.is_none()
                && goal.is_some_and(|goal| self.running().all(|it| self.cluster.applied(it) >= goal))
            {
                caught_up = Some(self.cluster.now);
            }
            if end.is_none() && self.cluster.now >= during_end {
                end = Some(self.reading());
            }
        }
        let after = self.observe(steady)?;
        self.offer(self.client_timeout() + 2 * round_trip)?;

        let mut costs = Costs::default();
        for (phase, window) in PHASES.into_iter().zip([before, start..end?, after]) {
            self.measure(&mut costs, phase, &window);
        }
        costs.set(Phase::During, Measure::CatchUpTime, (caught_up? - ended) / MILLISECOND);
        Some(costs)
    }

    /// Returns the time after which a client gives up a write that no leader accepts, or a read.
    fn client_timeout(&self) -> u64 {
        self.world.model.timing.timeout()
    }

    fn running(&self) -> impl Iterator<Item = usize> {
        (0..self.world.model.voters).filter(|node| self.cluster.isolated != Some(*node))
    }

    fn reading(&self) -> Reading {
        let Cluster { now: time, sent_bytes, elections, .. } = self.cluster;
        Reading { time, sent_bytes, storage_reads: self.cluster.storage_reads(), elections }
    }

    fn observe(&mut self, time: u64) -> Option<Range<Reading>> {
        let start = self.reading();
        self.offer(time)?;
        Some(start..self.reading())
    }

    /// Runs the clients for this time. Returns `None` if the cluster is jammed.
    fn offer(&mut self, time: u64) -> Option<()> {
        let end = self.cluster.now + time;
        while self.next_write < end {
            self.cluster.run(self.next_write - self.cluster.now);
            (self.cluster.events() < MAX_EVENTS && self.writes.len() < MAX_WRITES).then_some(())?;
            let expired =
                self.writes.partition_point(|it| it.start + self.client_timeout() < self.cluster.now);
            for number in self.cluster.withdraw(expired as u64) {
                self.writes[number as usize].is_refused = true;
            }
            if let Some((bytes, interval)) = self.world.regular()
                && self.next_large <= self.cluster.now
            {
                self.write(bytes);
                self.next_large += interval;
            }
            self.write(self.world.model.command_bytes);
            let reader = self.rng.usize(..4 * self.world.model.voters);
            if self.running().any(|node| node == reader) {
                self.reads.push(self.cluster.now);
                self.cluster.read(reader);
            }
            self.next_write += self.rng.u64(1..2 * self.interval);
        }
        self.cluster.run(end - self.cluster.now);
        Some(())
    }

    fn write(&mut self, bytes: u64) {
        let first = 8 * self.writes.len();
        self.writes.push(Write { start: self.cluster.now, bytes, is_refused: false });
        self.cluster.load(NUMBERS.slice(first..first + bytes as usize));
    }

    /// Writes the large commands that a disturbance meets, and runs until a part of them has left.
    fn begin_bulk(&mut self) -> Option<()> {
        let model = self.world.model;
        let bytes = match self.world.bulk {
            Bulk::None | Bulk::Regular(_) => return Some(()),
            Bulk::Single(bytes) => {
                self.write(bytes);
                bytes
            }
            Bulk::Import(bytes) => {
                (0..IMPORT_COMMANDS).for_each(|_| self.write(bytes));
                self.next_write += model.time_to_send(IMPORT_COMMANDS * bytes);
                IMPORT_COMMANDS * bytes
            }
        };
        self.offer(bytes * model.byte / 2)
    }

    /// Runs until there is a leader for which `is_done` holds. An operator tries twice in each timeout.
    fn operate(&mut self, mut is_done: impl FnMut(&mut Cluster<R>) -> bool) -> Option<()> {
        let end = self.cluster.now + MAX_RECOVERY * self.client_timeout().max(SECOND);
        while self.cluster.leader().is_none() || !is_done(&mut self.cluster) {
            (self.cluster.now < end).then_some(())?;
            self.offer(self.world.model.timing.timeout() / 2)?;
        }
        Some(())
    }

    fn disturb(&mut self) -> Option<()> {
        let World { disturbance, hits_leader, length, count, period, .. } = self.world;
        let (model, leader) = (self.cluster.model, self.cluster.leader().unwrap_or(0));
        let node = (leader + usize::from(!hits_leader)) % model.voters;
        // The clients leave a node that the operator takes away, or that stops.
        let leaves = [Disturbance::Down, Disturbance::Crash, Disturbance::Demotion, Disturbance::Removal];
        if leaves.contains(&disturbance) && self.cluster.contact == Some(node) {
            self.cluster.contact = Some((node + 1) % model.voters);
        }
        for occurrence in 1..=count {
            self.begin_bulk()?;
            let cluster = &mut self.cluster;
            match disturbance {
                Disturbance::Broken => cluster.isolated = Some(node),
                Disturbance::Reset => cluster.reset(node),
                Disturbance::Deaf => cluster.deaf = Some(node),
                Disturbance::Mute => cluster.mute = Some(node),
                Disturbance::Dark => (cluster.deaf, cluster.mute) = (Some(node), Some(node)),
                Disturbance::Down | Disturbance::Crash => cluster.stop(node),
                Disturbance::Delay => cluster.held_until = cluster.now + length,
                Disturbance::LateReplies => {
                    cluster.held_until = cluster.now + length;
                    *if hits_leader { &mut cluster.held_to } else { &mut cluster.held_from } = Some(node);
                }
                Disturbance::Loss => cluster.model.lost_percent = 5,
                Disturbance::Reordering => {
                    cluster.model = Model { reorders: true, jitter: model.round_trip, ..model }
                }
                Disturbance::Squeeze => cluster.model.byte *= 10,
                Disturbance::Burst => self.interval /= 5,
                Disturbance::Pause => cluster.pause_entries(node, true),
                Disturbance::Transfer => {
                    self.operate(|_| true)?;
                    self.cluster.transfer();
                }
                Disturbance::Demotion => self.operate(|it| it.seat(node, Seat::Learner))?,
                Disturbance::Removal => self.operate(|it| it.seat(node, Seat::Removed))?,
            }
            self.offer(length)?;
            if disturbance == Disturbance::Down {
                self.cluster.resume(node);
            } else if disturbance == Disturbance::Pause {
                self.cluster.pause_entries(node, false);
            } else if matches!(disturbance, Disturbance::Demotion | Disturbance::Removal) {
                self.operate(|it| it.seat(node, Seat::Voter))?;
            }
            self.cluster.isolated.take_if(|_| disturbance == Disturbance::Broken);
            self.cluster.model = model;
            self.cluster.deaf = None;
            self.cluster.mute = None;
            self.interval = self.world.interval;
            if occurrence < count {
                self.offer(period - length)?;
            }
        }
        Some(())
    }

    /// Measures the requests that have begun in a window, and the work within it.
    fn measure(&self, costs: &mut Costs, phase: Phase, Range { start, end }: &Range<Reading>) {
        let (window, model) = (start.time..end.time, self.world.model);
        // A request without a response costs its client this time.
        let limit = self.client_timeout() + 2 * model.round_trip;
        let mut set = |measure, value| costs.set(phase, measure, value);

        let ends = BTreeMap::from_iter(self.cluster.writes.iter().copied());
        let (mut latencies, mut refused, mut unknown) = (Vec::new(), 0, 0);
        for (number, write) in (0..).zip(&self.writes).filter(|(_, it)| window.contains(&it.start)) {
            latencies.push(ends.get(&number).map_or(limit, |end| limit.min(end - write.start)));
            refused += u64::from(write.is_refused);
            unknown += u64::from(!write.is_refused && !ends.contains_key(&number));
        }
        set(Measure::FailedWrites, refused + unknown);
        set(Measure::UnknownWrites, unknown);
        set(Measure::WriteP99, percentile(latencies, 99) / MILLISECOND);

        let ends = BTreeMap::from_iter(self.cluster.reads.iter().copied());
        let latency = |start: &u64| ends.get(start).map_or(limit, |end| limit.min(end - start));
        set(
            Measure::ReadP99,
            percentile(self.reads.iter().filter(|it| window.contains(it)).map(latency), 99) / MILLISECOND,
        );

        let (mut gaps, mut last, mut committed) = (Vec::new(), window.start, 0);
        for (number, end) in self.cluster.writes.iter().filter(|(_, end)| window.contains(end)) {
            gaps.push(end - last);
            last = *end;
            committed += self.writes[*number as usize].bytes;
        }
        gaps.push(window.end - last);
        let ordinary = 200 * MILLISECOND + 2 * self.world.interval + model.round_trip;
        set(Measure::LongestPause, percentile(gaps.iter().copied(), 100) / MILLISECOND);
        set(Measure::PausedTime, gaps.iter().filter(|gap| **gap > ordinary).sum::<u64>() / MILLISECOND);

        let entries = self.cluster.apply_times.iter().filter(|(first, _)| window.contains(first));
        let lags = Vec::from_iter(entries.map(|(first, last)| last - first));
        set(Measure::ApplyLag, lags.iter().sum::<u64>() / lags.len().max(1) as u64 / MILLISECOND);

        let needed = committed.max(model.command_bytes) * (model.voters as u64 - 1);
        set(Measure::BytesSent, 100 * (end.sent_bytes - start.sent_bytes) / needed);
        set(Measure::StorageReads, end.storage_reads - start.storage_reads);
        let is_wanted = phase == Phase::During && self.world.disturbance == Disturbance::Transfer;
        let transfers = if is_wanted { self.world.count } else { 0 };
        set(Measure::Elections, (end.elections - start.elections).saturating_sub(transfers));
    }
}
