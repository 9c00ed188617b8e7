//! Tests the kit for event loops: it names each mistake, and raises no alarm without one.

mod directories;
mod durable_state;
mod fetching;
mod forwarding;
#[path = "../../src/pipeline.rs"]
mod pipeline;
mod plans;
mod planted;
mod reports;
mod separate_files;

/// Returns the report of the short runs with which each test begins.
fn short_report<L: raft_kit::EventLoop>() -> String {
    let panic = std::panic::catch_unwind(|| raft_kit::test::<L>(0..0)).expect_err("the kit finds nothing");
    *panic.downcast().unwrap()
}
