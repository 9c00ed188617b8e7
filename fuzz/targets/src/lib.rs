//! The fuzz targets: functions that turn bytes into calls of the library, and panic if it breaks a guarantee.
//!
//! cargo-fuzz runs them through `fuzz/fuzz_targets`. `tests/corpus.rs` runs them on the committed corpus with
//! stable Rust. The targets call only what a user could call.
//!
//! ```console
//! cargo fuzz run -s none step_any -- -max_total_time=60
//! cargo run --release -p raft-targets -- --only step_any --for 60
//! ```
//!
//! The second command makes its inputs by varying the corpus. Unlike a fuzzer, it doesn't learn which inputs
//! reach new code.

mod any;
mod calls;
mod cluster;
mod corpus;
mod dice;
mod disk;
mod frames;
mod host;
mod lying;
mod step;
mod watched;
mod wire;

pub use calls::any_calls;
pub use cluster::cluster;
pub use corpus::{corpus, vary};
pub use disk::disk;
pub use frames::wire_frames;
pub use host::host_machine;
pub use lying::lying_storage;
pub use step::step_any;
pub use wire::wire_decode;

/// The name of a target, and its function.
pub type Target = (&'static str, fn(&[u8]));

/// All targets.
pub const TARGETS: [Target; 8] = [
    ("wire_decode", wire_decode),
    ("wire_frames", wire_frames),
    ("step_any", step_any),
    ("lying_storage", lying_storage),
    ("any_calls", any_calls),
    ("cluster", cluster),
    ("host_machine", host_machine),
    ("disk", disk),
];
