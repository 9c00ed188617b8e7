//! The encoding is the same as prost's, decodes to the original value, and has the announced length.

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use proptest::test_runner::TestCaseResult;
use raft_proto::strategy;
use raft_proto::wire::{self, BufferTooSmall, DecodeError};
use raft_proto::{Body, Payload};

use crate::text::encoded;
use cases::prost;

type Encode<T> = fn(&T, &mut BytesMut);
type Decode<T> = fn(Bytes) -> Result<T, DecodeError>;

fn round_trip<T: PartialEq + Debug>(
    value: T,
    encode: Encode<T>,
    decode: Decode<T>,
    encode_with_prost: Encode<T>,
) -> TestCaseResult {
    round_trip_with(0, value, encode, decode, encode_with_prost)
}

/// Allows the buffer to have `spare` more bytes than needed.
fn round_trip_with<T: PartialEq + Debug>(
    spare: usize,
    value: T,
    encode: Encode<T>,
    decode: Decode<T>,
    encode_with_prost: Encode<T>,
) -> TestCaseResult {
    let mut buf = BytesMut::new();
    encode(&value, &mut buf);
    // The buffer was allocated once. Had it grown, it would be twice as large.
    prop_assert!(buf.capacity() <= buf.len().max(8) + spare, "the buffer has the right size");
    let bytes = buf.freeze();
    prop_assert_eq!(&bytes, &encoded(&value, encode_with_prost));
    prop_assert_eq!(decode(bytes), Ok(value));
    Ok(())
}

proptest! {
    #[test]
    fn message(message in strategy::message()) {
        // The length prefix of an entry takes at least one byte, and the estimate reserves at most four.
        let entries = if let Body::AppendEntries(append) = &message.body {
            append.entries.len()
        } else if let Body::Propose(propose) = &message.body {
            propose.entries.len()
        } else if let Body::Ticket(ticket) = &message.body {
            ticket.entries.len()
        } else {
            0
        };
        let spare = 3 * entries;
        round_trip_with(spare, message, wire::encode_message, wire::decode_message, prost::encode_message)?;
    }

    #[test]
    fn encoded_len_is_the_length_of_the_encoding(message in strategy::message()) {
        prop_assert_eq!(wire::encoded_len(&message), encoded(&message, wire::encode_message).len());
    }

    #[test]
    fn a_message_is_written_to_any_buffer_that_is_large_enough(message in strategy::message()) {
        let bytes = encoded(&message, wire::encode_message);
        let mut vec = vec![7];
        prop_assert_eq!(wire::encode_message_into(&message, &mut vec), Ok(()));
        prop_assert_eq!(&vec[1..], &bytes[..]);

        let mut exact = vec![0; bytes.len()];
        prop_assert_eq!(wire::encode_message_into(&message, &mut &mut exact[..]), Ok(()));
        prop_assert_eq!(&exact[..], &bytes[..]);

        let remaining = bytes.len() - 1;
        let mut small = vec![0; remaining];
        let refusal = BufferTooSmall { required: bytes.len(), remaining };
        prop_assert_eq!(wire::encode_message_into(&message, &mut &mut small[..]), Err(refusal));
        prop_assert!(small.iter().all(|byte| *byte == 0), "nothing is written");
    }

    #[test]
    fn entry(entry in strategy::entry()) {
        let bytes = encoded(&entry, wire::encode_entry);
        prop_assert_eq!(bytes.len() as u64, entry.encoded_len());
        round_trip(entry, wire::encode_entry, wire::decode_entry, prost::encode_entry)?;
    }

    #[test]
    fn payload(payload in strategy::payload()) {
        let bytes = match &payload {
            Payload::Normal(data) => data.clone(),
            Payload::ConfChange(change) => encoded(&**change, wire::encode_conf_change),
            Payload::ConfChangeV2(change) => encoded(&**change, wire::encode_conf_change_v2),
            Payload::TermStart | Payload::RefusedChange | Payload::LeaveJoint => bytes::Bytes::new(),
        };
        prop_assert_eq!(bytes.len() as u64, payload.len());
    }

    #[test]
    fn hard_state(state in strategy::hard_state()) {
        round_trip(state, wire::encode_hard_state, wire::decode_hard_state, prost::encode_hard_state)?;
    }

    #[test]
    fn conf_state(state in strategy::conf_state()) {
        round_trip(state, wire::encode_conf_state, wire::decode_conf_state, prost::encode_conf_state)?;
    }

    #[test]
    fn snapshot(snapshot in strategy::snapshot()) {
        round_trip(snapshot, wire::encode_snapshot, wire::decode_snapshot, prost::encode_snapshot)?;
    }

    #[test]
    fn conf_change(change in strategy::conf_change()) {
        round_trip(change, wire::encode_conf_change, wire::decode_conf_change, prost::encode_conf_change)?;
    }

    #[test]
    fn conf_change_v2(change in strategy::conf_change_v2()) {
        round_trip(change, wire::encode_conf_change_v2, wire::decode_conf_change_v2, prost::encode_conf_change_v2)?;
    }

    /// Encoders append to the buffer, so that frames can be written one after the other.
    #[test]
    fn encoders_append(first in strategy::message(), second in strategy::message()) {
        let mut both = bytes::BytesMut::new();
        wire::encode_message(&first, &mut both);
        let middle = both.len();
        wire::encode_message(&second, &mut both);
        let mut rest = both.freeze();
        prop_assert_eq!(wire::decode_message(rest.split_to(middle)), Ok(first));
        prop_assert_eq!(wire::decode_message(rest), Ok(second));
    }
}
