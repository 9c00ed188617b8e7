//! The traits that a service implements, and the parts of the replicated state that the node adds.

mod batch;
mod codec;
mod durable;
mod either;
mod in_memory;
mod profile;
mod record;
pub(crate) mod sessions;
mod stopwatch;
mod untyped;

pub use batch::Batch;
pub(crate) use batch::Command;
pub use codec::Codec;
pub use durable::{DurableMachine, OnDisk};
pub use either::Machine;
pub use in_memory::{StateMachine, WriteSnapshot};
pub(crate) use profile::{OutputType, Profile};
pub(crate) use raft_core::sessions::Sessions;
pub(crate) use raft_core::sessions::envelope::Envelope;
pub use raft_core::sessions::{Record, RequestId};
pub(crate) use record::Bookmark;
pub(crate) use stopwatch::Stopwatch;
pub use untyped::Untyped;
