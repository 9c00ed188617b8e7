//! Turns a state machine into a durable, replicated service.
//!
//! Implement [`StateMachine`], and start a [`Host`] on each machine. It elects a leader, stores and
//! replicates commands, makes snapshots, and brings nodes up to date that were down or are new.
//!
//! A node can have many groups, each with its own log and leader: see [`Host::group`]. If you need
//! only one, you never meet [`GroupId`].
//!
//! * [`Host`]: a node with threads, files and sockets
//! * [`driver`]: everything that decides, without them
//! * [`disk`]: the data directory
//! * [`connect`]: connections to names with several addresses
//! * [`files`]: text files in the forms in which editors save them
//! * [`Survivor`]: a new cluster from the data of a lost one

mod address_book;
mod applier;
mod connect;
pub mod disk;
pub mod driver;
mod fatal;
pub mod files;
mod group;
mod host;
mod machine;
mod recovery;
mod relay;
mod transport;
mod write;

pub use address_book::{AddressBook, Uid};
#[doc(no_inline)]
pub use bytes::Bytes;
pub use connect::connect;
#[doc(inline)]
pub use driver::{AdminError, Changed, Member, Status, View};
pub use fatal::Fatal;
#[doc(inline)]
pub use files::TlsFiles;
pub use group::GroupId;
pub use host::{Call, Calls, CatchUp, Consistency, Event, Events, Host, Options, StartError};
pub use machine::{
    Batch, Codec, DurableMachine, Machine, OnDisk, Record, RequestId, StateMachine, WriteSnapshot,
};
pub use raft_core::{ProposeError, ReadError, ReadMode, RoleKind};
pub use raft_proto::{ConfState, Index, NodeId, Term};
pub use recovery::Survivor;
pub use transport::PeerLink;
#[cfg(feature = "tls")]
pub use transport::crypto_provider;
#[cfg(feature = "faults")]
pub use transport::{LinkFault, LinkFaults, Recording, Sent, Traffic};
pub use write::{Applied, MAX_COMMAND, WriteError};

/// The earlier name of [`AddressBook`].
#[deprecated(note = "renamed to `AddressBook`")]
pub type Book = AddressBook;
