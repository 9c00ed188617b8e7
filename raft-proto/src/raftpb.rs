//! The types that prost generates from `proto/raft.proto`, with conversions (feature `prost`).
//!
//! Use them to embed Raft's messages and stored data in your own `.proto` files:
//!
//! ```text
//! import "raft.proto";
//!
//! message Envelope {
//!   uint64 group = 1;
//!   repeated raftpb.Message messages = 2;
//! }
//! ```
//!
//! Put `raft.proto` on the generator's include path: copy it, or let your build script write [`PROTO`] to a
//! file. Then point prost-build or tonic-prost-build to this module:
//!
//! ```text
//! prost_build::Config::new().extern_path(".raftpb", "::raft_core::proto::raftpb")
//! ```
//!
//! `into` converts a plain value, or a reference to one. (`raftpb::Message::from` is prost's getter for the
//! sender.) `try_into` converts back, and returns a [`DecodeError`] for the values that [`wire`](crate::wire)
//! refuses. Neither copies commands or snapshots, and both encodings give the same bytes.
//!
//! ```
//! use prost::Message as _;
//! use raft_proto::{Body, Message, Term, raftpb};
//!
//! /// The code that prost generates for the file above.
//! #[derive(prost::Message)]
//! struct Envelope {
//!     #[prost(uint64, tag = "1")]
//!     group: u64,
//!     #[prost(message, repeated, tag = "2")]
//!     messages: Vec<raftpb::Message>,
//! }
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let sent = Message { from: 1.try_into()?, to: 2.try_into()?, term: Term::new(3), body: Body::TimeoutNow };
//! let bytes = Envelope { group: 7, messages: vec![(&sent).into()] }.encode_to_vec();
//! for received in Envelope::decode(&bytes[..])?.messages {
//!     assert_eq!(Message::try_from(received)?, sent);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! Later versions may add fields, so the structs are `non_exhaustive`. To fill one in by hand, start from its
//! `Default`. prost doesn't keep the [memory bound](crate::wire::AMPLIFICATION) of `wire`, so limit the size
//! of its input.

mod from_plain;
#[rustfmt::skip]
#[allow(missing_docs, rustdoc::all, clippy::all)]
mod generated;
mod to_plain;

pub use generated::*;

use crate::wire::DecodeError;

/// The text of `raft.proto`.
pub const PROTO: &str = include_str!("../proto/raft.proto");

/// Converts between each generated type and the plain type of the same name.
macro_rules! conversions {
    ($($name:ident: $function:ident),+) => {$(
        impl From<&crate::$name> for $name {
            fn from(plain: &crate::$name) -> $name {
                from_plain::$function(plain)
            }
        }

        impl From<crate::$name> for $name {
            fn from(plain: crate::$name) -> $name {
                from_plain::$function(&plain)
            }
        }

        impl TryFrom<$name> for crate::$name {
            type Error = DecodeError;

            #[inline]
            fn try_from(raw: $name) -> Result<crate::$name, DecodeError> {
                to_plain::$function(raw)
            }
        }
    )+};
}

conversions! {
    Message: message,
    Entry: entry,
    HardState: hard_state,
    ConfState: conf_state,
    Snapshot: snapshot,
    ConfChange: conf_change,
    ConfChangeV2: conf_change_v2
}
