//! Runs a service in a world, and measures what its clients see.

use std::ops::Range;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use raft_core::ReadMode;

use super::super::ms;
use super::super::plant::{Count, Plant};
use super::draw::{Disturbance, World};
use crate::node::Request;
use crate::{GroupId, WriteError, naive};

/// The length of the phases before and after the disturbance.
const STEADY: Duration = ms(3_000);
/// The time after the last phase at which all clients give up.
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
    /// Decides the clients' requests, which are the same for both twins.
    rng: Rng,
    command: Bytes,
    calls: Vec<Call>,
    ended: (Sender<Response>, Receiver<Response>),
}

pub(super) fn run(world: &World, is_naive: bool) -> Bills {
    naive::IS_ON.set(is_naive);
    let plant = Plant::of(world.costs, world.voters, world.groups);
    let (rng, command) = (Rng::with_seed(world.seed), vec![1; world.command_bytes as usize].into());
    let bills = Trial { world, plant, rng, command, calls: Vec::new(), ended: channel() }.run();
    naive::IS_ON.set(false);
    bills
}

impl Trial<'_> {
    fn run(mut self) -> Bills {
        let world = self.world;
        if let Disturbance::Replay(commands) = world.disturbance {
            self.fill_log(commands);
        }
        self.offer(ms(1_000), world.interval);
        let before = self.observe(STEADY);
        // The last writes of that phase must not meet the disturbance.
        self.offer(ms(500) + 2 * world.latency(), world.interval);
        let start = self.reading();
        self.disturb();
        let ended = self.plant.now;
        let during = start..self.observe(world.recovery()).end;
        let after = self.observe(STEADY);
        self.wait(PATIENCE);

        let written = || self.calls.iter().filter(|it| it.outcome == Outcome::Written).map(|it| &it.time);
        let caught_up = written().filter(|it| it.start >= ended).map(|it| it.end).min();
        Bills {
            before: self.bill(before),
            during: self.bill(during),
            after: self.bill(after),
            catch_up: caught_up.unwrap_or(self.plant.now) - ended,
            served: written().filter(|it| (start.time..ended).contains(&it.end)).count() as u64,
        }
    }

    /// Appends commands as a long time of service would, but at once.
    fn fill_log(&mut self, commands: u32) {
        self.plant.costs.apply = [Duration::ZERO; 3];
        for number in 0..u64::from(commands) {
            self.plant.ask(0, Request::write("", drop).in_group(GroupId(number % self.world.groups)));
        }
        self.plant.run(ms(5_000));
        self.plant.costs = self.world.costs;
    }

    fn disturb(&mut self) {
        let World { length, interval, costs, .. } = *self.world;
        match self.world.disturbance {
            Disturbance::SlowCommand(cost) => {
                self.plant.stalls.fill(Some(cost));
                self.offer(length, interval);
            }
            Disturbance::SlowSpell(cost) => {
                self.plant.costs.apply = [cost; 3];
                self.offer(length, interval);
                self.plant.costs = costs;
            }
            Disturbance::SlowMachine => {
                self.plant.costs.apply[0] = 3 * interval;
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
                    (self.plant.deaf, self.plant.mute) = (is_deaf.then_some(node), is_mute.then_some(node));
                    self.offer(length, interval);
                    (self.plant.deaf, self.plant.mute) = (None, None);
                }
            }
            Disturbance::Burst(writes) => {
                self.wait(length);
                (0..writes).for_each(|_| self.write());
            }
            Disturbance::Overload(factor) => self.offer(length, self.world.work().div_f64(factor)),
        }
    }

    fn reading(&self) -> Reading {
        // The nodes run on this thread. Only Linux counts its calls that read.
        let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap_or_default();
        let file_reads =
            counters.lines().find_map(|it| it.strip_prefix("syscr: ")?.parse().ok()).unwrap_or(0);
        Reading {
            time: self.plant.now,
            sent_bytes: self.plant.sent_bytes,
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
            self.write();
            if self.rng.u8(..5) == 0 {
                let done = self.begin(Outcome::Read);
                self.ask(Request::read(ReadMode::Quorum, move |_| done(Outcome::Read)));
            }
            let pause = interval.mul_f64(0.5 + self.rng.f64());
            self.wait(pause.min(end - self.plant.now));
        }
    }

    fn write(&mut self) {
        let done = self.begin(Outcome::Unknown);
        self.ask(Request::write(self.command.clone(), move |result| {
            done(match result {
                Ok(()) => Outcome::Written,
                Err(WriteError::Unknown(_)) => Outcome::Unknown,
                Err(_) => Outcome::Refused,
            });
        }));
    }

    /// Records a request with its outcome if there is no response. Returns the function that ends it.
    fn begin(&mut self, outcome: Outcome) -> impl FnOnce(Outcome) + Send + use<> {
        let (number, sender) = (self.calls.len(), self.ended.0.clone());
        self.calls.push(Call { time: self.plant.now..Duration::MAX, outcome });
        move |outcome| sender.send((number, outcome)).unwrap_or_default()
    }

    fn ask(&mut self, request: Request<Count>) {
        let node = *self.rng.choice(&self.world.clients).unwrap();
        let request = request.in_group(GroupId(self.rng.u64(..self.world.groups)));
        self.plant.ask(node, request.deadline(self.plant.now + self.world.timeout));
    }

    /// Lets time pass, and times the responses to 5 ms.
    fn wait(&mut self, time: Duration) {
        let end = self.plant.now + time;
        while self.plant.now < end {
            self.plant.run(ms(5).min(end - self.plant.now));
            for (number, outcome) in self.ended.1.try_iter() {
                self.calls[number].time.end = self.plant.now;
                self.calls[number].outcome = outcome;
            }
        }
    }

    fn bill(&self, Range { start, end }: Range<Reading>) -> Bill {
        let phase = start.time..end.time;
        let begun = || self.calls.iter().filter(|it| phase.contains(&it.time.start));
        let count = |outcome| begun().filter(|it| it.outcome == outcome).count() as u64;
        let p99 = |of_reads: bool| {
            let calls = begun().filter(|it| (it.outcome == Outcome::Read) == of_reads);
            let mut times = Vec::from_iter(calls.map(|it| it.time.end.min(self.plant.now) - it.time.start));
            times.sort_unstable();
            times.get(times.len() * 99 / 100).copied().unwrap_or_default()
        };
        let written = self.calls.iter().filter(|it| it.outcome == Outcome::Written).map(|it| it.time.end);
        let mut ends =
            Vec::from_iter(written.filter(|it| phase.contains(it)).chain([phase.start, phase.end]));
        ends.sort_unstable();
        Bill {
            succeeded: count(Outcome::Written),
            refused: count(Outcome::Refused),
            unknown: count(Outcome::Unknown),
            longest_pause: ends.windows(2).map(|it| it[1] - it[0]).max().unwrap(),
            write_p99: p99(false),
            read_p99: p99(true),
            sent_per_write: (end.sent_bytes - start.sent_bytes) / count(Outcome::Written).max(1),
            file_reads: end.file_reads - start.file_reads,
            elections: end.terms - start.terms,
        }
    }
}
