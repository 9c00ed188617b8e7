//! Runs a service in a world, and measures what its clients see.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use raft_core::ReadMode;

use super::super::plant::{Count, Plant, ms};
use super::draw::{Disturbance, Pool, World};
use crate::node::{NodeSettings, Request, WritePolicy};
use crate::{GroupId, WriteError};

/// The length of the phases before and after the disturbance.
const STEADY: Duration = ms(3_000);
/// The time after the last phase at which all clients give up, unless a pool is more patient.
const PATIENCE: Duration = ms(3_000);

/// What the requests that have begun in one phase have cost. Less is better, except for `succeeded`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Bill {
    pub(super) succeeded: u64,
    pub(super) refused: u64,
    pub(super) unknown: u64,
    pub(super) longest_pause: Duration,
    /// A request that fails counts until the client learns that.
    pub(super) write_p99: Duration,
    pub(super) read_p99: Duration,
    pub(super) sent_per_write: u64,
    pub(super) file_reads: u64,
    pub(super) elections: u64,
}

#[derive(Debug)]
pub(super) struct Bills {
    pub(super) before: Bill,
    /// From the start of the disturbance until the end of its [recovery](World::recovery).
    pub(super) during: Bill,
    pub(super) after: Bill,
    /// The time from the end of the disturbance until a later write has succeeded.
    pub(super) catch_up: Duration,
    /// The writes that have succeeded while the disturbance lasted.
    pub(super) served: u64,
    /// The failures and the p99 of the writes that began in its second half, when the trouble is no longer
    /// new.
    pub(super) late_failures: u64,
    pub(super) late_p99: Duration,
    /// The time of the slowest urgent write during a flood.
    pub(super) urgent: Duration,
    /// The groups that a drained node leads again at the end.
    pub(super) returned: u64,
}

#[derive(Clone, Copy, PartialEq)]
enum Outcome {
    Read,
    Written,
    Refused,
    Unknown,
}

/// A request. It lasts until its response, or until the trial ends.
struct Call {
    time: Range<Duration>,
    outcome: Outcome,
    caller: Caller,
}

#[derive(Clone, Copy, PartialEq)]
enum Caller {
    Usual,
    Urgent,
    /// A client of the pool, with its number.
    Pooled(u32),
}

/// The number of a call, and its outcome.
type Response = (usize, Outcome);

/// The time and the counters at one moment.
#[derive(Clone, Copy)]
struct Reading {
    time: Duration,
    sent_bytes: u64,
    file_reads: u64,
    terms: u64,
}

struct Trial<'a> {
    world: &'a World,
    plant: Plant,
    /// Decides the clients' requests, which are the same for both runs of a pair.
    rng: Rng,
    command: Bytes,
    calls: Vec<Call>,
    /// The timeout of the writes that meet a stall before a burst.
    earlier_timeout: Option<Duration>,
    pool: Option<Pool>,
    /// The clients of the pool that have no open write, each after the time of its next.
    resting: BTreeSet<(Duration, u32)>,
    ended: (Sender<Response>, Receiver<Response>),
}

pub(super) fn run(world: &World) -> Bills {
    run_tuned(world, |_| ())
}

/// Runs a world on nodes whose settings differ from the defaults.
pub(super) fn run_tuned(world: &World, tune: impl Fn(&mut NodeSettings) + 'static) -> Bills {
    let has_operator = matches!(world.disturbance, Disturbance::Drain { .. });
    let tune = move |settings: &mut NodeSettings| {
        // The plant's first transfer only sets the stage.
        if !has_operator {
            settings.leader_policy = settings.leader_policy.respect_transfer_for(Duration::ZERO);
        }
        tune(settings);
    };
    let plant = Plant::tuned(world.costs, world.voters, world.groups, Box::new(tune));
    let (rng, command) = (Rng::with_seed(world.seed), vec![1; world.command_bytes as usize].into());
    let (calls, pool, resting) = Default::default();
    Trial { world, plant, rng, command, calls, earlier_timeout: None, pool, resting, ended: channel() }.run()
}

impl Trial<'_> {
    fn run(mut self) -> Bills {
        let world = self.world;
        if let Disturbance::Replay(commands) = world.disturbance {
            self.fill_log(commands);
        }
        // The phases of a pool must be long enough for each client to write.
        let mut pool_timeout = Duration::ZERO;
        if let Disturbance::DiskStall(Some(pool)) = world.disturbance {
            self.start_pool(pool);
            pool_timeout = pool.timeout;
        }
        let steady = STEADY.max(pool_timeout);
        self.offer(ms(1_000), world.interval);
        let before = self.observe(steady);
        // The last writes of that phase must not meet the disturbance.
        self.offer(ms(500) + 2 * world.latency() + pool_timeout, world.interval);
        let start = self.reading();
        self.disturb();
        let ended = self.plant.now;
        let during = start..self.observe(world.recovery()).end;
        let after = self.observe(steady);
        self.pool = None;
        self.wait(PATIENCE.max(pool_timeout));

        let written = || self.calls.iter().filter(|it| it.outcome == Outcome::Written).map(|it| &it.time);
        let caught_up = written().filter(|it| it.start >= ended).map(|it| it.end).min();
        let urgent = self.calls.iter().filter(|it| it.caller == Caller::Urgent).map(|it| self.time_of(it));
        let is_drained = matches!(world.disturbance, Disturbance::Drain { .. });
        let late = (start.time + ended) / 2..ended;
        let failed = self.calls.iter().filter(|it| matches!(it.outcome, Outcome::Refused | Outcome::Unknown));
        Bills {
            late_failures: failed.filter(|it| late.contains(&it.time.start)).count() as u64,
            late_p99: self.p99(late, false),
            urgent: urgent.max().unwrap_or_default(),
            returned: if is_drained { self.plant.led_by(0) } else { 0 },
            before: self.bill(before),
            during: self.bill(during),
            after: self.bill(after),
            catch_up: caught_up.unwrap_or(self.plant.now) - ended,
            served: written().filter(|it| (start.time..ended).contains(&it.end)).count() as u64,
        }
    }

    /// Appends commands as a long time of service would, but at once.
    fn fill_log(&mut self, commands: u32) {
        self.plant.site.costs.apply = [Duration::ZERO; 3];
        for number in 0..u64::from(commands) {
            self.plant.ask(0, Request::write("", drop).in_group(GroupId(number % self.world.groups)));
        }
        self.plant.pass(ms(5_000));
        self.plant.site.costs = self.world.costs;
    }

    fn disturb(&mut self) {
        let World { length, interval, costs, .. } = *self.world;
        match self.world.disturbance {
            Disturbance::SlowCommand(cost) => {
                self.plant.site.stalls.fill(Some(cost));
                self.offer(length, interval);
            }
            Disturbance::SlowSpell(cost) => {
                self.plant.site.costs.apply = [cost; 3];
                self.offer(length, interval);
                self.plant.site.costs = costs;
            }
            Disturbance::SlowMachine => {
                self.plant.site.costs.apply[0] = 3 * interval;
                self.offer(length, interval);
            }
            Disturbance::Replay(_) => {
                self.plant.restart(0);
                self.offer(length, interval);
                self.plant.transfer_all(0);
            }
            Disturbance::Outage { node, is_deaf, is_mute, count } => {
                for occurrence in 0..count {
                    self.offer(ms(3_500) * occurrence.min(1), interval);
                    (self.plant.site.deaf, self.plant.site.mute) =
                        (is_deaf.then_some(node), is_mute.then_some(node));
                    self.offer(length, interval);
                    (self.plant.site.deaf, self.plant.site.mute) = (None, None);
                }
            }
            Disturbance::Burst(writes) => {
                self.wait(length);
                (0..writes).for_each(|_| self.write());
            }
            Disturbance::Overload(factor) => self.offer(length, self.world.work().div_f64(factor)),
            Disturbance::DiskStall(_) => {
                self.plant.site.disks_stall_until = self.plant.now + length;
                self.offer(length, interval);
            }
            Disturbance::Import(pool, first) => {
                self.plant.site.stalls.fill(first);
                self.start_pool(pool);
                self.offer(length, interval);
                self.pool = None;
            }
            Disturbance::Flood { earlier, idle, writes } => {
                self.write_twice(earlier, idle, writes);
                for _ in 0..4 {
                    self.wait(length / 4);
                    self.write_as(Caller::Urgent);
                }
            }
            Disturbance::BurstAfterStall { earlier, idle, writes } => {
                self.plant.site.disks_stall_until = self.plant.now + length;
                self.earlier_timeout = Some(length + self.world.timeout);
                self.write_twice(earlier, idle, writes);
                // Idle time would count as a pause, and be the longer the sooner the burst ends.
                self.wait_for_responses();
            }
            Disturbance::Drain { factor, is_shared } => {
                self.plant.transfer_all(1);
                self.offer(length, interval);
                self.plant.site.costs.apply[1..if is_shared { 3 } else { 2 }]
                    .fill(costs.apply[1].mul_f64(factor));
                self.offer(length, interval);
            }
        }
    }

    /// Sends a burst, waits for its end and then for a pause, and sends another.
    fn write_twice(&mut self, earlier: u32, pause: Duration, later: u32) {
        (0..earlier).for_each(|_| self.write());
        self.earlier_timeout = None;
        self.wait_for_responses();
        self.wait(pause);
        (0..later).for_each(|_| self.write());
    }

    fn wait_for_responses(&mut self) {
        while self.calls.iter().rev().any(|call| call.time.end == Duration::MAX) {
            self.wait(ms(5));
        }
    }

    fn start_pool(&mut self, pool: Pool) {
        self.resting = (0..pool.clients).map(|client| (self.plant.now, client)).collect();
        self.pool = Some(pool);
    }

    fn reading(&self) -> Reading {
        // The nodes run on this thread. Only Linux counts its calls that read.
        let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap_or_default();
        let file_reads =
            counters.lines().find_map(|it| it.strip_prefix("syscr: ")?.parse().ok()).unwrap_or(0);
        Reading {
            time: self.plant.now,
            sent_bytes: self.plant.site.sent_bytes,
            file_reads,
            terms: self.plant.terms(),
        }
    }

    fn observe(&mut self, time: Duration) -> Range<Reading> {
        let start = self.reading();
        self.offer(time, self.world.interval);
        start..self.reading()
    }

    /// Runs the clients for this time. They also read after every fifth write.
    fn offer(&mut self, time: Duration, interval: Duration) {
        let end = self.plant.now + time;
        while self.plant.now < end {
            if self.pool.is_none_or(|pool| !pool.is_alone) {
                self.write();
            }
            if self.rng.u8(..5) == 0 {
                let done = self.begin(Caller::Usual, Outcome::Read);
                self.ask(Caller::Usual, Request::read(ReadMode::Quorum, move |_| done(Outcome::Read)));
            }
            let pause = interval.mul_f64(0.5 + self.rng.f64());
            self.wait(pause.min(end - self.plant.now));
        }
    }

    fn write(&mut self) {
        self.write_as(Caller::Usual);
    }

    fn write_as(&mut self, caller: Caller) {
        let done = self.begin(caller, Outcome::Unknown);
        let policy = WritePolicy::new().urgent(caller == Caller::Urgent);
        let write = Request::write_with(self.command.clone(), policy, move |result| {
            done(match result {
                Ok(_) => Outcome::Written,
                Err(WriteError::Unknown(_)) => Outcome::Unknown,
                Err(_) => Outcome::Refused,
            });
        });
        self.ask(caller, write);
    }

    /// Records a request with its outcome if there is no response. Returns the function that ends it.
    fn begin(&mut self, caller: Caller, outcome: Outcome) -> impl FnOnce(Outcome) + Send + use<> {
        let (number, sender) = (self.calls.len(), self.ended.0.clone());
        self.calls.push(Call { time: self.plant.now..Duration::MAX, outcome, caller });
        move |outcome| sender.send((number, outcome)).unwrap_or_default()
    }

    fn ask(&mut self, caller: Caller, request: Request<Count>) {
        let (node, timeout, group) = match (caller, self.pool) {
            (Caller::Pooled(client), Some(pool)) => {
                (pool.node, pool.timeout, u64::from(client) % self.world.groups)
            }
            _ => {
                let node = *self.rng.choice(&self.world.clients).unwrap();
                (node, self.earlier_timeout.unwrap_or(self.world.timeout), self.rng.u64(..self.world.groups))
            }
        };
        self.plant.ask(node, request.in_group(GroupId(group)).deadline(self.plant.now + timeout));
    }

    /// Lets time pass, and times the responses to 5 ms.
    fn wait(&mut self, time: Duration) {
        let end = self.plant.now + time;
        while self.plant.now < end {
            while let Some(&(_, client)) = self.resting.first().filter(|(at, _)| *at <= self.plant.now)
                && self.pool.is_some()
            {
                self.resting.pop_first();
                self.write_as(Caller::Pooled(client));
            }
            self.plant.pass(ms(5).min(end - self.plant.now));
            for (number, outcome) in self.ended.1.try_iter() {
                self.calls[number].time.end = self.plant.now;
                self.calls[number].outcome = outcome;
                if let (Caller::Pooled(client), Some(pool)) = (self.calls[number].caller, self.pool) {
                    // The pool doesn't use `rng`, because its number of writes depends on the nodes.
                    let pause = pool.backoff * (2 * client + 1) / pool.clients;
                    self.resting
                        .insert((self.plant.now + pause * u32::from(outcome != Outcome::Written), client));
                }
            }
        }
    }

    fn time_of(&self, call: &Call) -> Duration {
        call.time.end.min(self.plant.now) - call.time.start
    }

    fn p99(&self, phase: Range<Duration>, of_reads: bool) -> Duration {
        let counts = |it: &&Call| phase.contains(&it.time.start) && (it.outcome == Outcome::Read) == of_reads;
        let mut times = Vec::from_iter(self.calls.iter().filter(counts).map(|it| self.time_of(it)));
        times.sort_unstable();
        times.get(times.len() * 99 / 100).copied().unwrap_or_default()
    }

    fn bill(&self, Range { start, end }: Range<Reading>) -> Bill {
        let phase = start.time..end.time;
        let begun = || self.calls.iter().filter(|it| phase.contains(&it.time.start));
        let count = |outcome| begun().filter(|it| it.outcome == outcome).count() as u64;
        let written = self.calls.iter().filter(|it| it.outcome == Outcome::Written).map(|it| it.time.end);
        let mut ends =
            Vec::from_iter(written.filter(|it| phase.contains(it)).chain([phase.start, phase.end]));
        ends.sort_unstable();
        Bill {
            succeeded: count(Outcome::Written),
            refused: count(Outcome::Refused),
            unknown: count(Outcome::Unknown),
            longest_pause: ends.windows(2).map(|it| it[1] - it[0]).max().unwrap(),
            write_p99: self.p99(phase.clone(), false),
            read_p99: self.p99(phase.clone(), true),
            sent_per_write: (end.sent_bytes - start.sent_bytes) / count(Outcome::Written).max(1),
            file_reads: end.file_reads - start.file_reads,
            elections: end.terms - start.terms,
        }
    }
}
