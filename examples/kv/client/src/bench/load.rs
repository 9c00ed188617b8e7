//! The clients. Each sends a request, waits for the response, and sends the next.

use std::collections::BTreeMap;
use std::io::{IsTerminal, Write};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::client::{Ask, Client, ReadConsistency};
use crate::{Exit, Signals};
use bytes::Bytes;
use hdrhistogram::Histogram;
use hyper::{Method, StatusCode};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::Options;

/// How much longer than the server's timeout a client waits.
const GRACE: Duration = Duration::from_secs(5);
/// The longest latency that is recorded precisely, in µs.
const MAX_LATENCY: u64 = 300_000_000;
/// Pause after a failure, so that a client doesn't fail in a tight loop.
const AFTER_FAILURE: Duration = Duration::from_millis(20);
/// Interval of the progress line.
const PROGRESS: Duration = Duration::from_secs(1);

/// The results of all requests of one kind.
#[derive(Clone)]
pub(super) struct Results {
    /// Latencies of successful requests, in µs.
    pub(super) latency: Histogram<u64>,
    /// The number of failures by cause.
    pub(super) failures: BTreeMap<String, u64>,
}

impl Results {
    /// Creates empty results.
    ///
    /// # Errors
    /// Returns an error if the histogram's bounds are invalid, which they aren't.
    pub(super) fn new() -> Result<Results, Exit> {
        let latency = Histogram::new_with_bounds(1, MAX_LATENCY, 3).map_err(Exit::failed)?;
        Ok(Results { latency, failures: BTreeMap::new() })
    }

    pub(super) fn done(&self) -> u64 {
        self.latency.len()
    }

    pub(super) fn failed(&self) -> u64 {
        self.failures.values().sum()
    }

    pub(super) fn add(&mut self, took: Duration, result: Result<(), String>) {
        match result {
            Ok(()) => self.latency.saturating_record(u64::try_from(took.as_micros()).unwrap_or(u64::MAX)),
            Err(how) => *self.failures.entry(how).or_default() += 1,
        }
    }
}

/// The results of all requests.
#[derive(Clone)]
pub(super) struct Tally {
    pub(super) writes: Results,
    pub(super) reads: Results,
}

impl Tally {
    pub(super) fn done(&self) -> u64 {
        self.writes.done() + self.reads.done()
    }
}

/// The result of a run.
pub(super) struct Outcome {
    pub(super) tally: Tally,
    /// Time from the first request to the last response.
    pub(super) took: Duration,
    /// The signal that ended the run early.
    pub(super) signal: Option<&'static str>,
}

/// The clients' task and shared state.
pub(super) struct Load {
    targets: Vec<String>,
    clients: u32,
    /// `None` if the run ends after a number of writes.
    time: Option<Duration>,
    shared: Arc<Shared>,
}

struct Shared {
    client: Client,
    value: Bytes,
    keys: u64,
    /// Percentage of requests that are reads.
    reads: u64,
    consistency: ReadConsistency,
    /// The servers' timeout.
    limit: Duration,
    max_writes: u64,
    writes_begun: AtomicU64,
    reads_begun: AtomicU64,
    /// Set when no more requests should be started.
    ended: AtomicBool,
    tally: Mutex<Tally>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Write,
    Read,
}

impl Load {
    /// Distributes the clients over the targets, given as `IP:PORT`.
    ///
    /// # Errors
    /// Returns an error if [`Results::new`] does.
    pub(super) fn new(
        options: &Options,
        client: &Client,
        targets: Vec<String>,
        limit: Duration,
    ) -> Result<Load, Exit> {
        let shared = Shared {
            client: client.for_crowds(limit + GRACE).with_grace(GRACE),
            value: Bytes::from(vec![b'v'; usize::try_from(options.value_bytes).map_err(Exit::failed)?]),
            keys: options.keys,
            reads: u64::from(options.reads),
            consistency: options.consistency,
            limit,
            max_writes: options.writes.unwrap_or(u64::MAX),
            writes_begun: AtomicU64::new(0),
            reads_begun: AtomicU64::new(0),
            ended: AtomicBool::new(false),
            tally: Mutex::new(Tally { writes: Results::new()?, reads: Results::new()? }),
        };
        let time = options.writes.is_none().then_some(options.time);
        Ok(Load { targets, clients: options.clients, time, shared: Arc::new(shared) })
    }

    /// Runs until the end or the first signal, then waits for requests in flight. A second signal stops the
    /// wait.
    pub(super) async fn run(self, signals: &mut Signals) -> Outcome {
        let began = Instant::now();
        let mut clients = JoinSet::new();
        for (number, target) in (0..self.clients).zip(self.targets.iter().cycle()) {
            clients.spawn(client(self.shared.clone(), target.clone(), u64::from(number)));
        }
        let deadline = self.time.map(|time| began + time);
        let mut progress = Progress::new(began);
        let mut first_signal = None;
        loop {
            let over = self.shared.ended.load(Ordering::Relaxed);
            tokio::select! {
                client = clients.join_next() => if client.is_none() { break },
                () = sleep_until(deadline.unwrap_or(began)), if deadline.is_some() && !over => self.shared.end(),
                () = sleep_until(progress.next) => progress.show(&self.shared.tally()),
                signal = signals.next() => {
                    self.shared.end();
                    if first_signal.replace(signal).is_some() {
                        break;
                    }
                }
            }
        }
        progress.clear();
        let tally = self.shared.tally().clone();
        Outcome { tally, took: began.elapsed(), signal: first_signal }
    }
}

async fn client(shared: Arc<Shared>, target: String, number: u64) {
    // Each client starts at a different position in the cycle, so that they don't all read at once.
    let mut turn = number;
    while !shared.ended.load(Ordering::Relaxed) {
        let kind = if is_read(turn, shared.reads) { Kind::Read } else { Kind::Write };
        turn += 1;
        let Some(ask) = shared.next(kind) else { return };
        let began = Instant::now();
        let result = shared.send(kind, &target, &ask).await;
        let failed = result.is_err();
        shared.tally().of(kind).add(began.elapsed(), result);
        if failed {
            sleep(AFTER_FAILURE).await;
        }
    }
}

/// Returns whether the request is a read. Spreads the reads evenly over a cycle of 100 requests.
fn is_read(turn: u64, reads: u64) -> bool {
    let place = turn % 100;
    (place + 1) * reads / 100 > place * reads / 100
}

impl Tally {
    fn of(&mut self, kind: Kind) -> &mut Results {
        match kind {
            Kind::Write => &mut self.writes,
            Kind::Read => &mut self.reads,
        }
    }
}

impl Shared {
    fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn end(&self) {
        self.ended.store(true, Ordering::Relaxed);
    }

    /// Returns the next request, or `None` if all writes have been started.
    fn next(&self, kind: Kind) -> Option<Ask> {
        let ask = match kind {
            Kind::Write => {
                let number = self.writes_begun.fetch_add(1, Ordering::Relaxed);
                if number >= self.max_writes {
                    return None;
                }
                let ask = Ask::get(format!("/kv/bench-{}", number % self.keys));
                Ask { method: Method::PUT, body: self.value.clone(), ..ask }
            }
            Kind::Read => {
                let number = self.reads_begun.fetch_add(1, Ordering::Relaxed);
                let written = self.writes_begun.load(Ordering::Relaxed).clamp(1, self.keys);
                let (key, consistency) = (pseudo_random(number) % written, self.consistency.name());
                Ask::get(format!("/kv/bench-{key}?consistency={consistency}"))
            }
        };
        Some(Ask { timeout: self.limit, ..ask })
    }

    /// Sends a request and checks the response.
    ///
    /// # Errors
    /// Returns the cause of the failure.
    async fn send(&self, kind: Kind, target: &str, ask: &Ask) -> Result<(), String> {
        let answer = self.client.send(target, ask).await.map_err(|trouble| trouble.to_string())?;
        match StatusCode::from_u16(answer.status).map_err(|error| error.to_string())? {
            status if status.is_success() => Ok(()),
            StatusCode::NOT_FOUND if kind == Kind::Read => Ok(()),
            status => Err(format!("{status}{}", meaning(kind, status))),
        }
    }
}

/// Explains a status code beyond its name.
fn meaning(kind: Kind, status: StatusCode) -> &'static str {
    match (kind, status) {
        (Kind::Write, StatusCode::SERVICE_UNAVAILABLE) => ", not applied",
        (Kind::Write, StatusCode::GATEWAY_TIMEOUT) => ", outcome unknown",
        _ => "",
    }
}

/// Returns a pseudo-random number, identical in every run.
fn pseudo_random(number: u64) -> u64 {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32
}

/// Shows the progress on standard error, in a single line if that is a terminal.
struct Progress {
    began: Instant,
    next: Instant,
    shown: u64,
    on_terminal: bool,
}

impl Progress {
    fn new(began: Instant) -> Progress {
        Progress { began, next: began + PROGRESS, shown: 0, on_terminal: std::io::stderr().is_terminal() }
    }

    fn show(&mut self, tally: &Tally) {
        self.next += PROGRESS;
        let done = tally.done();
        let failed = tally.writes.failed() + tally.reads.failed();
        let line = format!(
            "{:>5} s: {} writes, {} reads, {failed} failed; {} in the last second",
            self.began.elapsed().as_secs(),
            tally.writes.done(),
            tally.reads.done(),
            done - self.shown,
        );
        self.shown = done;
        let mut out = std::io::stderr();
        let _ = if self.on_terminal { write!(out, "\r{line}\x1b[K") } else { writeln!(out, "{line}") };
    }

    fn clear(&self) {
        if self.on_terminal {
            let _ = write!(std::io::stderr(), "\r\x1b[K");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_are_spread_evenly() {
        for reads in 0..=100 {
            for begin in [0, 7, 250] {
                let count = (begin..begin + 100).filter(|turn| is_read(*turn, reads)).count();
                assert_eq!(count as u64, reads);
            }
        }
        let quarter: Vec<bool> = (0..8).map(|turn| is_read(turn, 25)).collect();
        assert_eq!(quarter, [false, false, false, true, false, false, false, true]);
    }

    #[test]
    fn successes_are_counted_by_latency_and_failures_by_cause() {
        let mut results = Results::new().ok().unwrap();
        results.add(Duration::from_micros(1_500), Ok(()));
        results.add(Duration::from_secs(1 << 40), Ok(()));
        results.add(Duration::from_secs(1), Err("no connection".to_string()));
        assert_eq!((results.done(), results.failed()), (2, 1));
        assert!(results.latency.equivalent(results.latency.min(), 1_500));
        assert!(results.latency.max() >= MAX_LATENCY);
    }
}
