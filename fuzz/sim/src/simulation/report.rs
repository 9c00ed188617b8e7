//! The options of a run, and its statistics.

use super::fault::Fault;
use crate::coverage::Coverage;
use crate::oracle::Operation;

/// The length and size of a run, and its faults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// Simulated seconds during which faults occur. Some runs with crashes end them earlier, to check
    /// progress right after the first entry, the first write or a membership change.
    pub seconds: u64,
    /// The number of voters. `None` lets the seed choose: 1 to 7, and rarely up to 12.
    pub nodes: Option<u64>,
    /// Whether the membership changes and leadership is transferred. `None` lets the seed choose. Such
    /// clusters have at least seven nodes.
    pub changes: Option<bool>,
    /// The faults that may occur.
    pub faults: Vec<Fault>,
}

impl Default for Options {
    fn default() -> Options {
        Options { seconds: 60, nodes: None, changes: None, faults: Fault::to_be_borne() }
    }
}

impl Options {
    /// Returns the text with which the lab of raft-kv opens a run with this seed and these options.
    pub fn in_lab(&self, seed: u64) -> String {
        let mut text = format!("simulate={seed},chaos={}", self.seconds);
        if let Some(nodes) = self.nodes {
            text.push_str(&format!(",nodes={nodes}"));
        }
        if let Some(changes) = self.changes {
            text.push_str(&format!(",changes={}", u8::from(changes)));
        }
        if self.faults != Fault::to_be_borne() {
            let names: Vec<_> = self.faults.iter().map(|fault| fault.text()).collect();
            text.push_str(&format!(",faults={}", names.join("+")));
        }
        text
    }
}

/// Statistics of a run, or of several.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Simulated events.
    pub events: u64,
    /// Ticks.
    pub ticks: u64,
    /// Messages delivered.
    pub delivered: u64,
    /// Simulated microseconds.
    pub micros: u64,
    /// Messages lost.
    pub lost: u64,
    /// Crashes of nodes.
    pub crashes: u64,
    /// Faults by kind, in the order of [`Fault::ALL`].
    pub faults: [u64; Fault::ALL.len()],
    /// Terms that had a leader.
    pub terms_led: u64,
    /// The highest committed index.
    pub committed: u64,
    /// Reads served.
    pub reads: u64,
    /// Snapshots sent.
    pub snapshots_sent: u64,
    /// Snapshots restored.
    pub snapshots: u64,
    /// Committed membership changes that took effect.
    pub changes: u64,
    /// Membership changes applied, counted on each node.
    pub changes_applied: u64,
    /// Leadership transfers that ended with the old leader stepping down.
    pub transfers: u64,
    /// The longest time that the repaired cluster took to settle, in election timeouts.
    pub longest_wait: u64,
    /// The coverage marks that were hit.
    pub coverage: Coverage,
    /// The operations of the clients.
    pub operations: Vec<Operation>,
    /// A hash of the run, to compare two runs of the same seed.
    pub fingerprint: u64,
}

impl Report {
    /// Adds the statistics of another run, except for its client operations.
    pub fn add(&mut self, other: &Report) {
        self.events += other.events;
        self.ticks += other.ticks;
        self.delivered += other.delivered;
        self.micros += other.micros;
        self.lost += other.lost;
        self.crashes += other.crashes;
        self.faults.iter_mut().zip(other.faults).for_each(|(sum, more)| *sum += more);
        self.terms_led += other.terms_led;
        self.committed += other.committed;
        self.reads += other.reads;
        self.snapshots_sent += other.snapshots_sent;
        self.snapshots += other.snapshots;
        self.changes += other.changes;
        self.changes_applied += other.changes_applied;
        self.transfers += other.transfers;
        self.longest_wait = self.longest_wait.max(other.longest_wait);
        self.coverage.add(&other.coverage);
    }
}
