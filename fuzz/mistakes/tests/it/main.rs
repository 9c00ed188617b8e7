//! Tests the kit for event loops: it names each mistake, and raises no alarm without one.

mod fetching;
mod forwarding;
#[path = "../../../../examples/host/driver/examples/journal"]
mod journal {
    pub(crate) mod glue;
    #[allow(dead_code, reason = "the kit reports no broken connections")]
    mod server;
    mod state;
}
#[path = "../../src/pipeline.rs"]
mod pipeline;
mod plans;
mod planted;
mod reports;
mod separate_files;
