//! Measures how good the tests are by breaking the core on purpose.
//!
//! Each patch in `fuzz/mutants/` puts one fault into the core: a real one of another implementation, or a
//! variation. A scratch copy of the sources holds nearly all of them, and a running program uses one. The
//! core's own tests, the conformance scripts and the simulator run against each. A mutant that survives shows
//! that a check is missing, unless its patch explains why the change is harmless.
//!
//! Some patches put a fault into raft-host or into the store of raft-kv instead. The tests of that
//! [crate](Package) must notice it.

#[cfg(not(unix))]
compile_error!("This program needs Linux or macOS: on Windows, run `wsl --install` and build it inside WSL.");

mod catalogue;
mod child;
mod explorer;
mod patch;
mod report;
mod scratch;
mod suite;
mod switched;

pub use catalogue::{Mutant, Package, Severity, catalogue, listing};
pub use child::{Finished, Limits, Stop, run_limited};
pub use explorer::{Search, explore_all, searches};
pub use report::{Trial, summary, table};
pub use scratch::{Scratch, checks_out};
pub use suite::{Suite, TestKind, Verdict};
