//! The template `journal` in the test kit.

use raft_example_journal::glue;

/// Checks that a loop on `DiskStorage` keeps its duties, whatever the disk does.
#[inline] // The other targets then don't compile its generic code.
pub fn disk(data: &[u8]) {
    raft_kit::fuzz::<glue::Simulated>(data);
}
