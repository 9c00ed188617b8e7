#![doc = include_str!("../NODE.md")]

// The interface. Only `handle`, `request` and `source` have the state machine's type in their signatures.
pub(crate) mod error;
mod handle;
pub(crate) mod job;
pub(crate) mod request;
pub(crate) mod settings;
pub(crate) mod source;

// The node itself.
#[expect(missing_docs, reason = "only `internal` exports them")]
pub(crate) mod engine;

// Its parts, which don't know the engine.
#[expect(missing_docs, reason = "only `internal` exports them")]
pub(crate) mod admin;
pub(crate) mod admission;
pub(crate) mod calls;
#[expect(missing_docs, reason = "only `internal` exports them")]
pub(crate) mod files;
#[expect(missing_docs, reason = "only `internal` exports them")]
pub(crate) mod state;

#[cfg(feature = "simulation")]
pub(crate) mod cluster;
#[cfg(test)]
mod tests;

#[doc(no_inline)]
pub use crate::driver::{AdminError, Changed, Member, Status, View};
pub use crate::request::write_policy::WritePolicy;
pub use engine::polling::Action;
pub use engine::polling::network::datagram::{Datagram, Lane};
pub use engine::status::Backlog;
pub use error::StartError;
pub use handle::{Input, Node};
pub use job::{Done, Job, JobKind};
pub use raft_proto::wire::{FrameError, FrameReader, FrameWriter};
pub use request::Request;
pub use settings::NodeSettings;
pub use source::{MachineSource, on_disk};
pub use state::ticks::uptime;
