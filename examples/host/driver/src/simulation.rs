//! Tests your own state machine in a simulated cluster. Needs the feature `simulation`.
//!
//! [`simulate`] runs the type that you ship, a [`StateMachine`](crate::StateMachine) or a
//! [`DurableMachine`](crate::DurableMachine), on the code that makes a `Host`'s decisions. The network, the
//! clocks and the log are simulated, and your machine's files are real. Give it three functions:
//!
//! ```
//! # extern crate raft_driver as raft_host;
//! # use std::io::{self, Read};
//! # use raft_host::{Bytes, Index, StateMachine, WriteSnapshot};
//! # struct Sum(u64);
//! # impl StateMachine for Sum {
//! #     type Output = u64;
//! #     fn apply(&mut self, _: Index, command: &Bytes) -> u64 {
//! #         self.0 += u64::from(command[0]);
//! #         self.0
//! #     }
//! #     fn snapshot(&mut self) -> WriteSnapshot {
//! #         let sum = self.0;
//! #         Box::new(move |to| to.write_all(&sum.to_be_bytes()))
//! #     }
//! #     fn restore(from: &mut dyn Read) -> io::Result<Sum> {
//! #         let mut sum = [0; 8];
//! #         from.read_exact(&mut sum).map(|()| Sum(u64::from_be_bytes(sum)))
//! #     }
//! # }
//! use raft_host::simulation::simulate;
//!
//! for seed in 1..=3 {
//!     simulate(
//!         seed,
//!         |_directory| Ok(Sum(0)), // opens the machine; or `Ok(OnDisk::new(Db::open(directory)?))`
//!         |rng| vec![rng.u8(..)],  // makes a command
//!         |sum| sum.0,             // copies the state, for comparisons
//!     )?;
//! }
//! # Ok::<(), raft_host::simulation::Failure>(())
//! ```
//!
//! A seed determines its whole run, so a failure can be repeated. Run a hundred seeds or more.
//!
//! # Fuzzing
//!
//! With [`simulate_bytes`], a fuzzer chooses each request and each fault. This is a complete target for
//! cargo-fuzz:
//!
//! ```text
//! #![no_main]
//! use raft_host::simulation::simulate_bytes;
//! libfuzzer_sys::fuzz_target!(|data: &[u8]| {
//!     simulate_bytes(data, |_| Ok(my::Sum(0)), |rng| vec![rng.u8(..)], |sum| sum.0).unwrap();
//! });
//! ```
//!
//! # Faults
//!
//! Clients write and read on all nodes. If your machine has an `OUTPUT_CODEC`, they also use `write_once`,
//! and repeat it on other nodes. Meanwhile:
//!
//! - Messages are lost, delayed, reordered and duplicated, and links are partitioned.
//! - Nodes crash, and lose their unfinished log writes and their latest commit index. Each node has a
//!   directory that survives. A crash either drops the machine, or leaves the files as `kill -9` would.
//! - Machines are slow or stall for seconds, so they get large batches and fall behind. Logs are slow, or
//!   report a full disk.
//! - Snapshots are frequent, and the log is cut after them. The function that writes a snapshot runs after
//!   later commands were applied.
//! - Members are added, replaced and removed, and leadership is transferred.
//!
//! # Checks
//!
//! One more machine, the reference, applies each committed command once and has no faults.
//!
//! - After each batch, snapshot and start, a node has the reference's state at the same index.
//! - Each output is the reference's. Outputs are compared in their `Debug` form.
//! - An acknowledged write is in the log once, and its node shows it. A write that was reported as never
//!   applied isn't in the log. A `write_once` takes effect once, and repeats its output.
//! - A read sees all commands that were committed before it began.
//! - Once the faults end, each member finishes its calls, catches up, and serves a write and a read.
//!
//! # Limits
//!
//! Crashes happen between the calls of your machine, and keep everything that it has written to its files. So
//! the simulation finds neither a missing `fsync` nor a transaction that isn't atomic. It has a single
//! thread, so your machine must not change its files in the background, and only `install` may wait for the
//! function that writes a snapshot.

mod clients;
mod cluster;
mod files;
mod install_gate;
mod ledger;
mod liveness;
mod log;
mod network;
mod node;
mod outcome;
mod reference;
mod requests;
mod script;
mod settings;
mod subject;
mod trail;

use std::fmt::Debug;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use bytes::Bytes;
use raft_sim::choices::Choices;

use crate::machine::Machine;
use cluster::Cluster;
use outcome::Check;
use requests::Requests;
use settings::Settings;
use subject::{Comparable, Subject};
use trail::Trail;

/// The random numbers from which you make commands.
pub use fastrand::Rng;
pub use outcome::{Failure, Report};

/// The number of bytes that a seed stands for. They make several hundred requests and faults.
const SEED_BYTES: usize = 1_500;

/// Simulates a cluster of your state machine, with the requests and faults that follow from `seed`. See the
/// [module](self) for an example.
///
/// - `open` returns a node's machine, as you pass it to `Host::start`. It is called at
///   each start, with the node's own directory, which is temporary and empty at first.
/// - `command` returns a random command. Those that the machine's `check` refuses are skipped.
/// - `view` returns a copy or a digest of everything in the state that must be equal on all nodes.
///
/// # Errors
/// Returns a [`Failure`] if a [check](self#checks) fails, if the machine returns an error or panics, or if
/// the temporary directories can't be created.
pub fn simulate<M: Machine<Output: Debug>, C: Into<Bytes>, V: PartialEq + Debug>(
    seed: u64,
    open: impl Fn(&Path) -> io::Result<M>,
    command: impl Fn(&mut Rng) -> C,
    view: impl Fn(&M::State) -> V,
) -> Result<Report, Failure> {
    let mut rng = Rng::with_seed(seed);
    let data: Vec<u8> = std::iter::repeat_with(|| rng.u8(..)).take(SEED_BYTES).collect();
    simulate_bytes(&data, open, command, view).map_err(|failure| Failure { seed: Some(seed), ..failure })
}

/// Like [`simulate`], but `data` decides what happens: the first bytes choose the cluster and its settings,
/// and each few further ones a request, a fault or a pause. Call it from a [fuzz target](self#fuzzing).
///
/// # Errors
/// Returns a [`Failure`] in the same cases as [`simulate`]. Any bytes are valid.
pub fn simulate_bytes<M: Machine<Output: Debug>, C: Into<Bytes>, V: PartialEq + Debug>(
    data: &[u8],
    open: impl Fn(&Path) -> io::Result<M>,
    command: impl Fn(&mut Rng) -> C,
    view: impl Fn(&M::State) -> V,
) -> Result<Report, Failure> {
    let subject = Subject { open: &open, command: &|rng| command(rng).into(), view: &view };
    let mut trail = Trail::default();
    let result = catch_unwind(AssertUnwindSafe(|| run(data, &subject, &mut trail))).unwrap_or_else(|panic| {
        let message = panic.downcast_ref::<String>().map(String::as_str);
        let message = message.or_else(|| panic.downcast_ref::<&str>().copied());
        Err(format!("a node panics: {}", message.unwrap_or("no message")))
    });
    result.map_err(|reason| Failure { seed: None, reason, trail: trail.into_lines() })
}

fn run<M: Machine<Output: Debug>, V: Comparable>(
    data: &[u8],
    subject: &Subject<'_, M, V>,
    trail: &mut Trail,
) -> Check<Report> {
    let root = tempfile::tempdir().map_err(|error| format!("can't create a temporary directory: {error}"))?;
    let mut choices = Choices::new(data);
    let settings = Settings::choose(&mut choices);
    let mut requests = Requests::new(Cluster::new(subject, settings, root.path(), trail)?);
    settings.ids().try_for_each(|id| requests.cluster.start(id))?;
    while !choices.is_empty() {
        script::act(&mut requests, &mut choices)?;
    }
    liveness::check(&mut requests)?;
    Ok(requests.cluster.report)
}
