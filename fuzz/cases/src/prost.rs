//! The same encoding, based on the code that prost generates from `raft.proto`. Tests and the fuzzer
//! compare raft-proto's handwritten encoding with it.

#![allow(missing_docs, clippy::wildcard_enum_match_arm)]

use bytes::{Bytes, BytesMut};
use prost::Message as _;
use raft_proto::raftpb;
use raft_proto::wire::DecodeError;

/// Defines the functions of `wire` for a type.
macro_rules! codec {
    ($name:ident, $encode:ident, $decode:ident, $malformed:ident) => {
        pub fn $encode(value: &raft_proto::$name, buf: &mut BytesMut) {
            let raw: raftpb::$name = value.into();
            buf.extend_from_slice(&raw.encode_to_vec());
        }

        pub fn $decode(bytes: Bytes) -> Result<raft_proto::$name, Refusal> {
            Ok(raftpb::$name::decode(bytes).map_err(|_| Refusal::$malformed)?.try_into()?)
        }
    };
}

codec!(Message, encode_message, decode_message, Malformed);
codec!(Entry, encode_entry, decode_entry, Malformed);
codec!(HardState, encode_hard_state, decode_hard_state, Malformed);
codec!(ConfState, encode_conf_state, decode_conf_state, Malformed);
codec!(Snapshot, encode_snapshot, decode_snapshot, Malformed);
codec!(ConfChange, encode_conf_change, decode_conf_change, MalformedConfChange);
codec!(ConfChangeV2, encode_conf_change_v2, decode_conf_change_v2, MalformedConfChange);

/// The reason why input is refused. For malformed protobuf, prost tells the details only as a string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    Malformed,
    MalformedConfChange,
    Other(DecodeError),
}

impl From<DecodeError> for Refusal {
    fn from(error: DecodeError) -> Refusal {
        match error {
            DecodeError::Malformed(_) => Refusal::Malformed,
            DecodeError::MalformedConfChange(_) => Refusal::MalformedConfChange,
            other => Refusal::Other(other),
        }
    }
}
