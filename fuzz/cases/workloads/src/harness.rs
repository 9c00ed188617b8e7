//! The workloads that compare cores. They run on any core that implements [`Node`].
//!
//! Each workload is defined once, for measurements of time, allocations and instructions ([`Meter`]), and for
//! this core and others (`raft-core/benches/peers`). `raft-core/benches/README.md` describes the workloads.

use std::env;

pub mod catch_up;
pub mod clock;
pub mod cluster;
pub mod codec;
pub mod counting;
mod groups;
mod life;
mod reads;
pub mod replicate;
pub mod valgrind;
pub mod weight;

use catch_up::Backlog;
use groups::{Groups, Part};
use life::{AtRest, Begin, Restart};
use reads::Reads;
use replicate::{Grown, Load, Pipeline, Replicate};

/// The settings that differ between workloads.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The voters.
    pub voters: Vec<u64>,
    /// The outgoing voters of a joint configuration; empty in a simple one.
    pub outgoing: Vec<u64>,
    /// The limit for the entries of a message and for the committed entries of a `Ready`, in encoded bytes.
    pub max_bytes: u64,
    /// Whether the log is compacted regularly.
    pub compacts: bool,
    /// Whether followers don't answer a message that only commits, if the core has such a setting.
    pub skips_commit_replies: bool,
}

impl Setup {
    /// Returns the settings for voters 1 to `n`, with a limit of 1 MiB per message.
    pub fn of(n: u64) -> Setup {
        Setup {
            voters: (1..=n).collect(),
            outgoing: Vec::new(),
            max_bytes: 1 << 20,
            compacts: true,
            skips_commit_replies: false,
        }
    }

    /// Returns the settings for three voters that send no more messages than necessary.
    pub fn quiet() -> Setup {
        Setup { skips_commit_replies: true, ..Setup::of(3) }
    }

    /// Returns the settings for seven nodes in a joint configuration with two halves of five.
    fn joint() -> Setup {
        Setup { voters: (1..=5).collect(), outgoing: (3..=7).collect(), ..Setup::of(7) }
    }

    /// Returns every node once.
    pub fn members(&self) -> Vec<u64> {
        let mut members: Vec<u64> = self.voters.iter().chain(&self.outgoing).copied().collect();
        members.sort_unstable();
        members.dedup();
        members
    }
}

/// The commands and reads that a node's state machine has processed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The number of applied commands.
    pub count: u64,
    /// The sum of the numbers at the start of the commands.
    pub sum: u64,
    /// The number of answered reads.
    pub reads: u64,
}

impl Tally {
    /// Applies an entry. Entries without data are written by the leader and don't count.
    pub fn apply(&mut self, data: &[u8]) {
        if let Some((number, _)) = data.split_first_chunk() {
            self.count += 1;
            self.sum = self.sum.wrapping_add(u64::from_le_bytes(*number));
        }
    }
}

/// A node of a core, with an in-memory storage and a state machine.
pub trait Replica {
    /// The core's message type.
    type Message: Clone;
    /// The buffer that a caller needs to handle a `Ready`. All nodes of a thread can share one.
    type Buffer: Default;

    /// Starts a node with an empty log in a cluster with known members.
    fn start(id: u64, setup: &Setup) -> Self;
    /// Makes the node campaign.
    fn campaign(&mut self);
    /// Returns whether the node is the leader.
    fn leads(&self) -> bool;
    /// Proposes a command.
    fn propose(&mut self, data: Vec<u8>);
    /// Proposes several commands in one call.
    fn propose_batch(&mut self, data: impl Iterator<Item = Vec<u8>>);
    /// Processes a message.
    fn step(&mut self, message: Self::Message);
    /// Handles the `Ready`, if there is one: sends its messages, writes, sends the messages that had to wait
    /// for the write, applies entries, and acknowledges all of it. Then compacts the log if that is due.
    /// Returns whether there was a `Ready`.
    fn handle(&mut self, buffer: &mut Self::Buffer, send: impl FnMut(u64, Self::Message)) -> bool;
    /// Returns the processed commands and reads.
    fn tally(&self) -> Tally;
}

/// A node of a Raft core, which also runs the workloads other than replication.
pub trait Node: Replica {
    /// The remains of a stopped node: its storage and its applied index.
    type Stopped;
    /// Stops the node.
    fn stop(self) -> Self::Stopped;
    /// Restarts a stopped node. Its tally starts at zero.
    fn restart(id: u64, setup: &Setup, stopped: Self::Stopped) -> Self;
    /// Requests a read.
    fn read(&mut self, context: [u8; 8]);
    /// Advances the clock by one tick.
    fn tick(&mut self);
    /// Returns whether there is a `Ready`.
    fn has_ready(&self) -> bool;
}

/// The number of applied entries after which a node compacts its log.
pub const COMPACT_EVERY: u64 = 10_000;
/// The number of applied entries that a compaction keeps.
pub const COMPACT_KEEPS: u64 = 1_000;

/// Measures the relevant parts of a round.
pub trait Meter {
    /// Runs `part` and adds its cost to the total.
    fn measure(&mut self, part: &mut dyn FnMut());
}

/// A meter that measures nothing, for warming up.
pub struct Unmeasured;

impl Meter for Unmeasured {
    fn measure(&mut self, part: &mut dyn FnMut()) {
        part();
    }
}

/// A workload that is ready to run.
pub trait Workload {
    /// Runs a round and returns the number of units. All rounds do the same work: if logs are compacted, each
    /// node compacts its log once.
    fn round(&mut self, meter: &mut dyn Meter) -> u64;
    /// Panics unless every node has completed its work.
    fn check(&mut self);
}

/// The size of a workload whose cost per unit depends on the size only through the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scale {
    /// The size from the definition.
    Full,
    /// A smaller size for counting, because valgrind is slow.
    Counted,
}

impl Scale {
    fn pick(self, full: usize, counted: usize) -> usize {
        match self {
            Scale::Full => full,
            Scale::Counted => counted,
        }
    }
}

/// A named workload.
pub struct Spec {
    /// The name in the README.
    pub name: &'static str,
    /// The unit of work to which the results refer.
    pub unit: &'static str,
    /// Creates the workload.
    pub make: fn(Scale) -> Box<dyn Workload>,
}

impl Spec {
    pub fn new(name: &'static str, unit: &'static str, make: fn(Scale) -> Box<dyn Workload>) -> Spec {
        Spec { name, unit, make }
    }
}

/// Returns the items whose names are among the program's arguments, or all if there are no names.
pub fn chosen<T>(all: Vec<T>, name: fn(&T) -> &'static str) -> Vec<T> {
    let wanted: Vec<String> = env::args().skip(1).filter(|arg| !arg.starts_with('-')).collect();
    let is_wanted = |one: &T| wanted.is_empty() || wanted.iter().any(|wanted| wanted == name(one));
    all.into_iter().filter(is_wanted).collect()
}

/// Returns the workloads that run on any core.
pub fn all<N: Node + 'static>() -> Vec<Spec> {
    Vec::from([
        Spec::new("W1", "proposal", |_| Replicate::<N>::boxed(Setup::of(3), Load::single(16))),
        Spec::new("W1q", "proposal", |_| Replicate::<N>::boxed(Setup::quiet(), Load::single(16))),
        Spec::new("W2", "proposal", |_| Replicate::<N>::boxed(Setup::of(3), Load::batches(256))),
        Spec::new("W2s", "proposal", |_| Replicate::<N>::boxed(Setup::of(3), Load::calls(256))),
        Spec::new("W3", "proposal", |_| Replicate::<N>::boxed(Setup::of(3), Load::batches(4096))),
        Spec::new("W5", "proposal", |_| Replicate::<N>::boxed(Setup::of(25), Load::batches(256))),
        Spec::new("W6", "proposal", |_| Box::new(Pipeline::<N>::new(256))),
        Spec::new("W7a", "node·tick", |scale| Groups::<N>::boxed(scale.pick(10_000, 100), Part::Leaders)),
        Spec::new("W7b", "node·tick", |scale| Groups::<N>::boxed(scale.pick(10_000, 100), Part::Followers)),
        Spec::new("W7c", "node·tick", |scale| Groups::<N>::boxed(scale.pick(10_000, 100), Part::Idle)),
        Spec::new("W7d", "node·tick", |scale| {
            Groups::<N>::boxed(scale.pick(10_000, 100), Part::AnsweredLeaders)
        }),
        Spec::new("W9", "entry", |scale| Box::new(Backlog::<N>::new(scale.pick(100_000, 20_000), 64 << 10))),
        Spec::new("W10", "read", |_| Box::new(Reads::<N>::new())),
        Spec::new("W12", "proposal", |_| Replicate::<N>::boxed(Setup::joint(), Load::batches(256))),
        Spec::new("W13a", "node·tick", |scale| Groups::<N>::boxed(scale.pick(100_000, 100), Part::Idle)),
        Spec::new("W13b", "group elected", |scale| Box::new(Begin::<N>::new(scale.pick(100_000, 100)))),
        Spec::new("W14a", "entry", |_| Grown::<N>::boxed(Setup::of(3), 1_000, 3)),
        Spec::new("W14d", "entry, none of 101 lags", |_| Grown::<N>::boxed(Setup::of(101), 1_000, 101)),
        Spec::new("W14e", "entry, one of 101 lags", |_| Grown::<N>::boxed(Setup::of(101), 1_000, 100)),
        Spec::new("W15", "question", |_| Box::new(AtRest::<N>::new())),
        Spec::new("W17", "restart", |scale| Box::new(Restart::<N>::new(scale.pick(1_000_000, 10_000)))),
    ])
}
