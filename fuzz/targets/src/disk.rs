//! The example `journal` of raft-driver in the test kit.

#[path = "../../../examples/templates/journal/glue.rs"]
mod glue;
#[allow(dead_code, reason = "the kit reports no broken connections")]
#[path = "../../../examples/templates/journal/server.rs"]
mod server;
#[path = "../../../examples/templates/journal/state.rs"]
mod state;

/// Checks that a loop on `DiskStorage` keeps its duties, whatever the disk does.
#[inline] // The other targets then don't compile its generic code.
pub fn disk(data: &[u8]) {
    raft_kit::fuzz::<glue::Simulated>(data);
}
