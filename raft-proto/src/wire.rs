//! The protobuf encoding, compatible with etcd's `raftpb`. `proto/raft.proto` specifies it field by field.
//!
//! The code is written by hand and converts directly between bytes and this crate's types, because the code
//! that prost generates is several times slower. Tests and the fuzzer check that both write the same bytes,
//! read the same values, and refuse the same input.
//!
//! [`decode_message`] and the other decoders accept only protobuf that makes sense as one of this crate's
//! types. They refuse everything else with a [`DecodeError`] that names the reason, and skip unknown fields.
//! Encoding into a growing buffer can't fail.
//!
//! * **No copies.** Byte strings in a decoded value (commands, contexts, snapshots) are slices of the
//!   [`Bytes`] that it was decoded from. So keeping even a small slice keeps the whole input in memory.
//! * **No amplification.** Decoding allocates at most [`AMPLIFICATION`] bytes per byte of input, plus a small
//!   constant. Messages nest to a fixed depth. Only groups in unknown fields can nest deeper: they are
//!   skipped without allocating, and refused beyond 100 levels. Lengths are checked against the input before
//!   they are used.
//! * **Missing and zero are the same**, except for the data of an entry: an entry without data is one that a
//!   leader wrote itself. Fields that a message type doesn't use are ignored, whatever they contain, because
//!   etcd up to 3.6 writes nearly every field of every message.
//! * **Encoded entries are as long as [`Entry::encoded_len`] says**, and their data as long as
//!   [`Payload::len`] says, because limits are counted in encoded bytes.
//!
//! The decoders check each message by itself. The core checks the rest, for example whether the entries of an
//! append are consecutive and whether the message fits the node's state. The core doesn't assume that a
//! message was decoded here.
//!
//! ```
//! use raft_proto::bytes::BytesMut;
//! use raft_proto::{Body, Heartbeat, Message, NodeId, Term, wire};
//!
//! let message = Message {
//!     from: NodeId::new(1).unwrap(),
//!     to: NodeId::new(2).unwrap(),
//!     term: Term::new(3),
//!     body: Body::Heartbeat(Heartbeat::default()),
//! };
//! let mut buf = BytesMut::new();
//! wire::encode_message(&message, &mut buf);
//! assert_eq!(wire::decode_message(buf.freeze()), Ok(message));
//! ```
//!
//! A byte stream such as TCP has no message boundaries. Send each message in a length-prefixed frame, with
//! [`FrameWriter`] and [`FrameReader`].
//!
//! [`Bytes`]: bytes::Bytes
//! [`Entry::encoded_len`]: crate::Entry::encoded_len
//! [`Payload::len`]: crate::Payload::len

mod decode;
mod encode;
mod error;
mod frame;
mod numbers;
#[cfg(feature = "prost")]
mod prost;
mod reader;

pub use decode::{
    decode_conf_change, decode_conf_change_v2, decode_conf_state, decode_entry, decode_hard_state,
    decode_message, decode_snapshot,
};
pub use encode::{
    encode_conf_change, encode_conf_change_v2, encode_conf_state, encode_entry, encode_hard_state,
    encode_message, encode_message_into, encode_snapshot, encoded_len,
};
pub use error::{BufferTooSmall, DecodeError, Flaw};
pub use frame::{DEFAULT_FRAME_LIMIT, FrameError, FrameReader, FrameWriter};
#[cfg(feature = "prost")]
pub use prost::ProstMessage;

/// The most memory that decoding allocates, in bytes per byte of input, besides a small constant.
///
/// The worst inputs are messages of empty entries and packed lists of nodes. An empty entry takes two bytes
/// on the wire and 56 as an [`Entry`](crate::Entry) (on a 64-bit machine). A packed node takes one byte on
/// the wire and eight in a list, and a list that grows by doubling holds up to three times its elements while
/// it moves.
pub const AMPLIFICATION: usize = 32;

/// Whether the encoder's runs and the decoder's path for a lone command are compiled. On a device without an
/// operating system, flash is scarcer than time.
const FAST_PATHS: bool = !cfg!(target_os = "none");

/// The context of a vote request if the leader asked for the campaign.
pub(crate) const CAMPAIGN_TRANSFER: &[u8] = b"CampaignTransfer";
