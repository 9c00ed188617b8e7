//! Splits a group in two while clients write, as sharded databases do.
//!
//! Each group replicates the counters whose names are in its range. A split is a command in the group's log,
//! so all replicas divide their state at the same point. The part from the split key on becomes the first
//! snapshot of a new group.
//!
//! * [`State`]: the range and the counters of a group, and what a split does to them
//! * [`Machine`]: the replicas of a machine, without disk, network and clock
//!
//! The program `main.rs` adds files and threads. `tests/splits.rs` runs the same [`Machine`] in a
//! simulation, in which machines crash and messages are lost during the splits.

mod machine;
mod state;

pub use machine::{Failure, Machine, Work};
pub use state::{Answer, Command, FIRST, GroupId, State};
