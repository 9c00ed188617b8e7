//! The traits that a service implements, and the parts of the replicated state that the node adds.

mod batch;
mod codec;
mod durable;
mod either;
mod envelope;
mod in_memory;
mod profile;
mod record;
mod sessions;
mod stopwatch;
mod untyped;

pub use batch::Batch;
pub(crate) use batch::Command;
pub use codec::Codec;
pub use durable::{DurableMachine, OnDisk};
pub use either::Machine;
pub use envelope::RequestId;
pub(crate) use envelope::{Envelope, Stamp, WriteKey};
pub use in_memory::{StateMachine, WriteSnapshot};
pub(crate) use profile::{OutputType, Profile};
pub(crate) use record::Bookmark;
pub use record::Record;
pub(crate) use sessions::{CLIENTS, Sessions};
pub(crate) use stopwatch::Stopwatch;
pub use untyped::Untyped;
