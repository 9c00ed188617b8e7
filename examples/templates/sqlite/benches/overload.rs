//! Offers three processes more writes than they can apply. The figures are multiples of the capacity.
//!
//! ```text
//! cargo bench -p raft-example-sqlite --bench overload --profile dev -- [SECONDS [NODES]]
//! ```
//!
//! Each load lasts for SECONDS, and uses the first NODES nodes in turn.

#[expect(dead_code, reason = "no node fails or joins")]
#[path = "../tests/cluster/mod.rs"]
mod cluster;

use std::error::Error;
use std::time::{Duration, Instant};

use cluster::Cluster;
use raft_host::WriteError;

const USAGE: &str = "the arguments are [SECONDS [NODES]], with 1 to 3 nodes";
const LOADS: [f64; 3] = [1.2, 2.0, 10.0];
const CLIENTS: usize = 12;
const WRITE: &str = "INSERT INTO t WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 20000) \
                     SELECT max(i) FROM n";
const COUNT: &str = "query SELECT count(*) FROM t;";
const PATIENCE: Duration = Duration::from_secs(60);
const READ_INTERVAL: Duration = Duration::from_secs(1);

struct Bench {
    cluster: Cluster,
    nodes: u64,
    sent: u64,
    succeeded: u64,
    refused: u64,
    unknown: u64,
}

impl Bench {
    fn send(&mut self) {
        self.sent += 1;
        // The log has at least one entry for each write that has succeeded.
        let line = format!("once {} 1 {} {WRITE};", self.sent, self.succeeded);
        self.cluster.nodes[&(self.sent % self.nodes + 1)].send(&line);
    }

    /// Counts the next response. Returns whether one has come in time.
    fn receive(&mut self, timeout: Duration) -> bool {
        let Ok(response) = self.cluster.responses.1.recv_timeout(timeout) else { return false };
        *match response.text.strip_prefix("error: ") {
            None => &mut self.succeeded,
            Some(error) if error == WriteError::Overloaded.to_string() => &mut self.refused,
            Some(_) => &mut self.unknown,
        } += 1;
        true
    }

    fn finish(&mut self) {
        while self.succeeded + self.refused + self.unknown < self.sent {
            assert!(self.receive(PATIENCE), "a write has no response");
        }
    }

    /// Returns the writes per second of clients that each wait for their last one.
    fn capacity(&mut self, time: Duration) -> f64 {
        let (began, before) = (Instant::now(), self.succeeded);
        (0..CLIENTS).for_each(|_| self.send());
        while began.elapsed() < time && self.receive(PATIENCE) {
            self.send();
        }
        self.finish();
        (self.succeeded - before) as f64 / began.elapsed().as_secs_f64()
    }

    /// Sends writes at this rate, and reads from the nodes in turn. Returns the longest read.
    fn offer(&mut self, rate: f64, time: Duration) -> Duration {
        let (began, before, mut longest) = (Instant::now(), self.sent, Duration::ZERO);
        for node in (1..=3).cycle().take_while(|_| began.elapsed() < time) {
            let (asked, mut is_answered) = (Instant::now(), false);
            self.cluster.nodes[&node].send(COUNT);
            while !is_answered || asked.elapsed() < READ_INTERVAL {
                while ((self.sent - before) as f64) < rate * began.elapsed().as_secs_f64() {
                    self.send();
                }
                self.receive(Duration::from_millis(5));
                // A read that fails has taken its whole timeout.
                if self.cluster.nodes[&node].responses.try_recv().is_ok() {
                    (is_answered, longest) = (true, longest.max(asked.elapsed()));
                }
            }
        }
        longest
    }

    fn term(&self) -> Option<u64> {
        self.cluster.ask(1, "status").split_once("in term ")?.1.split_once(',')?.0.parse().ok()
    }
}

/// Returns a row of the table. Its rates are those of the second half of the time.
fn measure(load: f64, time: Duration, nodes: u64) -> Result<String, Box<dyn Error>> {
    let cluster = Cluster::start(tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?, None, PATIENCE);
    cluster.ask(1, "execute CREATE TABLE t(a);");
    let mut bench = Bench { cluster, nodes, sent: 0, succeeded: 0, refused: 0, unknown: 0 };
    let (capacity, term) = (bench.capacity(time / 4), bench.term());
    let first_read = bench.offer(capacity * load, time / 2);
    let (middle, succeeded, refused) = (Instant::now(), bench.succeeded, bench.refused);
    let read = bench.offer(capacity * load, time / 2).max(first_read).as_secs_f64();
    let (end, counts) = (Instant::now(), [bench.succeeded - succeeded, bench.refused - refused]);
    let [succeeded, refused] = counts.map(|count| count as f64 / (end - middle).as_secs_f64() / capacity);
    bench.finish();
    bench.send();
    bench.finish();
    let recovery = end.elapsed().as_secs_f64();
    if bench.cluster.ask(1, COUNT).trim_matches(['[', ']']).parse::<u64>()? > bench.sent - bench.refused {
        return Err("a refused write was applied".into());
    }
    let elections = bench.term().zip(term).map(|(now, then)| now - then).ok_or("the status has no term")?;
    let counts = format!("{succeeded:.2}× | {refused:.2}× | {} of {}", bench.unknown, bench.sent);
    Ok(format!("| {capacity:.0} | {load}× | {counts} | {read:.1} | {recovery:.1} | {elections} |"))
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1).filter(|argument| argument != "--bench");
    let mut next = |default: u64, max: u64| {
        arguments.next().map_or(Ok(default), |it| it.parse()).ok().filter(|it| (1..=max).contains(it))
    };
    let (seconds, nodes) = next(60, u64::MAX).zip(next(3, 3)).ok_or(USAGE)?;
    print!("| capacity, per second | offered | succeeded | refused | unknown | longest read, s ");
    println!("| normal again after, s | elections |\n|{}", "--:|".repeat(8));
    for load in LOADS {
        println!("{}", measure(load, Duration::from_secs(seconds), nodes)?);
    }
    Ok(())
}
