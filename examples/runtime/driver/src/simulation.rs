//! Tests your own state machine in a simulated cluster. Needs the feature `simulation`.
//!
//! [`simulate`] runs the type that you ship, a [`StateMachine`](crate::StateMachine) or a
//! [`DurableMachine`](crate::DurableMachine), on the [`Node`](crate::Node) that a `Host` runs, with all its
//! protections and its log files. The network, the clocks and the syncs are simulated. Give it three
//! functions:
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
//! A seed determines its whole run, and you should run a hundred or more. A failure is shrunk to the requests
//! and faults that it needs, and its report has a call of [`replay`] to paste into a test. [`Simulation`]
//! adds several groups, a rolling upgrade, your own timers and [bad machines](#bad-machines).
//!
//! # Fuzzing
//!
//! With [`simulate_bytes`], a fuzzer chooses each request and each fault. Set up cargo-fuzz and its profile
//! as in `raft_core::guide::fuzzing`, and let the new crate depend on yours and on
//! this one, with the feature `simulation`. This is a complete target:
//!
//! ```text
//! #![no_main]
//! use raft_host::simulation::simulate_bytes;
//! libfuzzer_sys::fuzz_target!(|data: &[u8]| {
//!     simulate_bytes(data, |_| Ok(my::Sum(0)), |rng| vec![rng.u8(..)], |sum| sum.0).unwrap();
//! });
//! ```
//!
//! It needs neither a corpus nor options for libFuzzer. An input takes about 0.1 s without a sanitizer:
//!
//! ```text
//! cargo fuzz run -O -s none --no-trace-compares --codegen-units 256 TARGET
//! ```
//!
//! # Faults
//!
//! Clients write and read on all nodes. If your machine has an `OUTPUT_CODEC`, they also use `write_once`,
//! and repeat it on other nodes, in some runs with room for only one or two clients. Meanwhile:
//!
//! - Messages are lost, delayed, reordered and duplicated. Links are slow, limit the size of a datagram, or
//!   are partitioned.
//! - Nodes crash, also in the middle of a write, and lose any unsynced sectors of their log. Each machine
//!   has a directory that survives. A crash either drops the machine, or leaves the files as `kill -9` would.
//! - Nodes are stopped, and a leader is suspended for several election timeouts.
//! - Machines are slow or stall for seconds, so they get large batches and fall behind. Logs are slow, or
//!   report a full disk.
//! - Each command takes time, and clients write three times as many as the machines can apply.
//! - Snapshots are frequent, and the log is cut after them. The function that writes a snapshot runs after
//!   later commands were applied.
//! - Members are added, replaced and removed, and leadership is transferred, through any member.
//! - In half of the runs, all or most starts of a node have
//!   [`commit_on_followers`](crate::NodeSettings::commit_on_followers).
//!
//! # Checks
//!
//! One more machine, the reference, applies each committed command once and has no faults. After a run
//! without a [service](Simulation::service), it tries up to 1,000 more alone, in case a rare one panics.
//! Meanwhile it takes and restores snapshots, a few bytes at a time. So you must use `write_all` and
//! `read_exact`, as on a real node with a large state.
//!
//! - After each batch, snapshot and start, a node has the reference's state at the same index.
//! - A change of the members whose error promises no effect has none in any group, also later.
//! - Each output is the reference's. Outputs are compared in their `Debug` form.
//! - An acknowledged write is in the log once, and its node shows it. A write that was reported as never
//!   applied isn't in the log. A `write_once` takes effect once, and repeats its output.
//! - A follower commits an entry before its leader only if a quorum has stored it.
//! - The nodes' digests are equal, and none reports a divergence.
//! - A read sees all commands that were committed before it began.
//! - Once the faults end, each member finishes its calls, catches up, and serves a write and a read.
//! - After that, lost, reordered and duplicated messages leave no outcome unknown.
//! - An overloaded group reaches 85 % of its capacity, refuses the rest, and is as fast as before a timeout
//!   later.
//! - A node that has left the cluster is in no group, and one that doesn't respond isn't added.
//!
//! # Bad machines
//!
//! With [`Simulation::bad_machines`], each group keeps at least three voters. Between all other faults, one
//! node at a time gets a flipped bit while it runs, starts with a damaged, truncated or missing file, loses
//! its disk, or is restored from a declared copy. Full disks refuse writes, links lose large packets, and a
//! node that was bootstrapped with a wrong list is added. All checks above still hold, and these:
//!
//! - A replica that calls itself [healthy](crate::health) serves a write and a read within ten election
//!   timeouts, while the faults last.
//! - Once the faults end, each member is healthy and has intact files, without a manual step.
//!
//! The run then ends with one lasting fault, which the first byte chooses:
//!
//! | byte | fault | check |
//! |---|---|---|
//! | 0, 1, 2 | the leader has a slow disk, a full disk, a hung machine | another node leads within 15 s, and stays |
//! | 3 | all disks are slow | leadership stays |
//! | 4 | the preferred node restarts | leadership returns to it, and stays |
//! | 5 | nodes stop while the cluster's health allows it | the others serve |
//! | 6 | a majority is damaged | it leaves its files in place |
//! | 7 | a disk returns that was replaced | the others refuse it until it is repaired |
//! | 8 | a node applies another command | it alone stops, if your machine has a `digest` |
//! | 9, 10, 11 | undeclared copies, between further crashes, partitions and membership changes | no node follows a leader with another history or takes its snapshot, and none stops whose leader has its whole log |
//! | 12 | the leader crashes or transfers leadership during reads | they all succeed |
//! | 13 | the leader doesn't know a follower's commands | it refuses them |
//! | 14 | a node is rolled back to the previous version | it refuses to run |
//! | 15 | `apply` panics or fails | reads and backups fail, and the error names the entry |
//! | 16 | a group is deleted while a node is down | no member keeps it or its log |
//! | 17 | a voter loses its disk, and is bootstrapped alone | it alone stops |
//!
//! [`Report::count`] tells which faults and remedies have occurred.
//!
//! # Limits
//!
//! Crashes happen between the calls of your machine, and keep everything that it has written to its files. So
//! the simulation finds neither a missing `fsync` nor a transaction that isn't atomic. It has a single
//! thread, so your machine must not change its files in the background, and only `install` may wait for the
//! function that writes a snapshot.
//!
//! The reference takes fewer snapshots as its state grows, and only one of a machine on disk. So if a
//! snapshot might lose a rare value that is soon overwritten, make that value frequent in `command`. A
//! failure that depends on a clock or on the order of a `HashMap` may not repeat in every replay.
//!
//! A `check` that reads the state fails a run only if it refuses a command that it has accepted before.
//! Otherwise it shows only in [`Report::refused_by_check`].
//!
//! On Windows, a locked file can't be copied. A machine that locks one is therefore always dropped at a
//! crash.
//!
//! Your machine's files are deleted and restored, but never corrupted. A power failure loses sectors of the
//! log, but no file names. The nodes exchange datagrams and take [`Request`](crate::node::Request)s, so
//! `Host`'s connections, threads and async calls don't run.
//!
//! All files are in a temporary directory, so a `TMPDIR` in memory makes runs faster. Runs on several threads
//! are queued if the process may open fewer than 64 files for each.

mod builder;
mod changes;
mod clients;
mod cluster;
mod damage;
mod difference;
mod files;
mod healthy;
mod history;
mod ledger;
mod liveness;
mod network;
mod node;
mod operator;
mod outcome;
mod overload;
mod place;
mod probes;
mod reference;
mod remembered;
mod replica;
mod requests;
mod runner;
mod script;
#[cfg(test)]
pub(crate) mod scripted;
mod service;
mod settings;
mod shrinking;
mod slots;
mod subject;
mod trail;
mod trials;
mod trickle;
mod typed;

use std::fmt::Debug;
use std::io;
use std::path::Path;

use bytes::Bytes;

use crate::machine::Machine;

pub use builder::Simulation;
/// The random numbers from which you make commands.
pub use fastrand::Rng;
pub use outcome::{Failure, Mark, Report};
pub use service::{TURN_INTERVAL, Turn};
pub use settings::Remedy;

/// Simulates a cluster of your state machine, with the requests and faults that follow from `seed`. See the
/// [module](self) for an example.
///
/// - `open` returns a node's machine, as you pass it to `Host::group`. It is called at
///   each start, with the node's own directory, which is temporary and empty at first.
/// - `command` returns a random command. Those that the machine's `check` refuses are skipped: see
///   [`Report::refused_by_check`].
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
    Simulation::new(open, command, view).simulate(seed)
}

/// Like [`simulate`], but `data` decides what happens: the first bytes choose the cluster and its settings,
/// and each few further ones a request, a fault or a pause. An input of less than 300 bytes is continued with
/// random ones. Call it from a [fuzz target](self#fuzzing).
///
/// # Errors
/// Returns a [`Failure`] in the same cases as [`simulate`]. Any bytes are valid.
pub fn simulate_bytes<M: Machine<Output: Debug>, C: Into<Bytes>, V: PartialEq + Debug>(
    data: &[u8],
    open: impl Fn(&Path) -> io::Result<M>,
    command: impl Fn(&mut Rng) -> C,
    view: impl Fn(&M::State) -> V,
) -> Result<Report, Failure> {
    Simulation::new(open, command, view).simulate_bytes(data)
}

/// Repeats the run of a [`Failure::plan`], with the same three functions as [`simulate`]. Like a seed, a plan
/// may give another run in a later release.
///
/// # Errors
/// Returns a [`Failure`] in the same cases as [`simulate`], and if the text isn't a plan.
pub fn replay<M: Machine<Output: Debug>, C: Into<Bytes>, V: PartialEq + Debug>(
    plan: &str,
    open: impl Fn(&Path) -> io::Result<M>,
    command: impl Fn(&mut Rng) -> C,
    view: impl Fn(&M::State) -> V,
) -> Result<Report, Failure> {
    Simulation::new(open, command, view).replay(plan)
}
