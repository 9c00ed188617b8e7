//! The code that the benchmarks share. `raft-core/benches/README.md` describes them.

pub mod baseline;
#[cfg(feature = "harness")]
pub mod harness;
#[cfg(feature = "harness")]
pub mod large;
#[cfg(feature = "harness")]
pub mod our_codec;
#[cfg(feature = "harness")]
pub mod ours;
pub mod simulated;
