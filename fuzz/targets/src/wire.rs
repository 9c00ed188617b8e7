//! Tests the protobuf encoding, and that of raft-driver's datagrams.

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use raft_core::{
    AppendEntries, AppendEntriesReply, Body, ConfChange, ConfChangeV2, ConfState, Entry, HardState, Index,
    LogPosition, Message, Payload, Propose, Snapshot, Term, Ticket,
};
use raft_driver::node::Datagram;
use raft_proto::wire::{self, DecodeError};

use super::any::{self, Near};
use super::dice::Dice;
use cases::prost::{self, Refusal};

/// Checks the decoder and the encoder against each other and against prost.
///
/// Half of the inputs are decoded as they are. If that succeeds, encoding and decoding must return the same
/// value. The other half are turned into arbitrary values, which must survive encoding and decoding.
pub fn wire_decode(data: &[u8]) {
    let Some((first, rest)) = data.split_first() else { return };
    if first % 2 == 0 {
        any_datagram(rest);
        any_bytes(first / 2, Bytes::copy_from_slice(rest));
    } else {
        any_value(first / 2, &mut Dice::new(rest));
    }
}

fn any_datagram(bytes: &[u8]) {
    if let Ok(datagram) = Datagram::decode(bytes.to_vec()) {
        assert_eq!(Datagram::decode(datagram.encode()).ok(), Some(datagram));
    }
}

type Decode<T, E = DecodeError> = fn(Bytes) -> Result<T, E>;
type Encode<T> = fn(&T, &mut BytesMut);

/// The decoder and encoder of a type, followed by those of prost.
type Codec<T> = (Decode<T>, Encode<T>, Decode<T, Refusal>, Encode<T>);

macro_rules! codec {
    ($decode:ident, $encode:ident) => {
        (wire::$decode, wire::$encode, prost::$decode, prost::$encode)
    };
}

const ENTRY: Codec<Entry> = codec!(decode_entry, encode_entry);
const HARD_STATE: Codec<HardState> = codec!(decode_hard_state, encode_hard_state);
const CONF_STATE: Codec<ConfState> = codec!(decode_conf_state, encode_conf_state);
const SNAPSHOT: Codec<Snapshot> = codec!(decode_snapshot, encode_snapshot);
const CONF_CHANGE: Codec<ConfChange> = codec!(decode_conf_change, encode_conf_change);
const CONF_CHANGE_V2: Codec<ConfChangeV2> = codec!(decode_conf_change_v2, encode_conf_change_v2);
const MESSAGE: Codec<Message> = codec!(decode_message, encode_message);

fn any_bytes(kind: u8, bytes: Bytes) {
    match kind % 7 {
        0 => decoded_value_round_trips(bytes, ENTRY),
        1 => decoded_value_round_trips(bytes, HARD_STATE),
        2 => decoded_value_round_trips(bytes, CONF_STATE),
        3 => decoded_value_round_trips(bytes, SNAPSHOT),
        4 => decoded_value_round_trips(bytes, CONF_CHANGE),
        5 => decoded_value_round_trips(bytes, CONF_CHANGE_V2),
        _ => {
            if let Ok(message) = read(bytes, MESSAGE) {
                round_trips(&message, MESSAGE);
                sizes_are_correct(&message);
            }
        }
    }
}

/// Checks the sizes that a batch stores, because the decoder doesn't compute them from the decoded entries.
fn sizes_are_correct(message: &Message) {
    if let Body::AppendEntries(AppendEntries { entries, .. })
    | Body::Propose(Propose { entries })
    | Body::Ticket(Ticket { entries, .. }) = &message.body
    {
        assert_eq!(entries.encoded_len(), entries.iter().map(Entry::encoded_len).sum::<u64>());
        assert_eq!(entries.payload_len(), entries.iter().map(|entry| entry.payload.len()).sum::<u64>());
    }
}

fn decoded_value_round_trips<T: PartialEq + Debug>(bytes: Bytes, codec: Codec<T>) {
    if let Ok(value) = read(bytes, codec) {
        round_trips(&value, codec);
    }
}

/// Decodes a value with both implementations, which must agree.
fn read<T: PartialEq + Debug>(bytes: Bytes, (decode, _, prosts, _): Codec<T>) -> Result<T, DecodeError> {
    let result = decode(bytes.clone());
    let compared = result.as_ref().map_err(|error| Refusal::from(*error));
    assert_eq!(compared, prosts(bytes).as_ref().map_err(|refusal| *refusal), "prost decodes it differently");
    result
}

/// Encodes a value with both implementations, which must agree.
fn write<T: Debug>(value: &T, (_, encode, _, prosts): Codec<T>) -> Bytes {
    let (mut buf, mut prosts_buf) = (BytesMut::new(), BytesMut::new());
    encode(value, &mut buf);
    prosts(value, &mut prosts_buf);
    assert_eq!(buf, prosts_buf, "prost encodes {value:?} differently");
    buf.freeze()
}

fn round_trips<T: PartialEq + Debug>(value: &T, codec: Codec<T>) -> Bytes {
    let written = write(value, codec);
    let read = read(written.clone(), codec);
    assert_eq!(read.as_ref(), Ok(value), "decoding returns the encoded value");
    let again = read.map(|read| write(&read, codec));
    assert_eq!(again, Ok(written.clone()), "encoding again gives the same bytes");
    written
}

fn any_value(kind: u8, dice: &mut Dice) {
    let near = Near { term: 5, last: 130, commit: 1 << 20, ..Near::default() };
    match kind % 7 {
        0 => {
            let mut entry = any::entry(dice, near);
            entry.term = entry.term.min(Term::LIMIT);
            entry.index = entry.index.min(Index::LIMIT);
            let written = round_trips(&entry, ENTRY);
            assert_eq!(
                written.len() as u64,
                entry.encoded_len(),
                "`encoded_len` is the length of the encoding"
            );
        }
        1 => round_trips_or_is_rejected(&any::hard_state(dice, near), HARD_STATE),
        2 => round_trips_or_is_rejected(&any::conf_state(dice), CONF_STATE),
        3 => round_trips_or_is_rejected(&any::snapshot(dice, near), SNAPSHOT),
        4 => round_trips_or_is_rejected(&any::conf_change(dice), CONF_CHANGE),
        5 => {
            let change = any::conf_change_v2(dice);
            round_trips_or_is_rejected(&change, CONF_CHANGE_V2);
        }
        _ => {
            let to = any::node(dice);
            can_travel(&any::message(dice, near, to));
        }
    }
}

/// Checks that a value survives encoding and decoding, unless it exceeds a limit of the encoding. Then the
/// decoder must reject it.
fn round_trips_or_is_rejected<T: PartialEq + Debug>(value: &T, codec: Codec<T>) {
    match read(write(value, codec), codec) {
        Ok(read) => assert_eq!(&read, value, "decoding returns the encoded value"),
        Err(DecodeError::TermPastLimit(_) | DecodeError::IndexPastLimit(_)) => {}
        Err(error) => panic!("decoding {value:?} fails: {error}"),
    }
}

/// Checks that a message survives encoding and decoding, unless it breaks a rule of the encoding. Then the
/// decoder must reject it for that reason.
fn can_travel(message: &Message) {
    let refused = match read(write(message, MESSAGE), MESSAGE) {
        Ok(read) => {
            assert_eq!(read, as_it_travels(message), "decoding returns the encoded value");
            return;
        }
        Err(refused) => refused,
    };
    let termless = matches!(message.body, Body::Propose(_) | Body::ReadIndex(_));
    let fits = match refused {
        DecodeError::TermPastLimit(_) | DecodeError::IndexPastLimit(_) => true,
        DecodeError::NoTerm => message.term.is_zero() && !termless,
        DecodeError::UnexpectedTerm => !message.term.is_zero() && termless,
        DecodeError::NoSnapshot => matches!(&message.body, Body::InstallSnapshot(install)
            if install.snapshot.metadata.index.is_zero()),
        _ => false,
    };
    assert!(fits, "decoding {message:?} fails: {refused}");
}

/// Checks that a message sent by a node can be decoded.
pub(super) fn must_travel(message: &Message) {
    let read = read(write(message, MESSAGE), MESSAGE);
    assert_eq!(read, Ok(as_it_travels(message)), "a message that a node sends can't be decoded");
}

/// Returns a message as its receiver decodes it.
///
/// In a transfer request, the transferee takes the place of the sender. Proposals become those of a client,
/// without a position in the log.
fn as_it_travels(message: &Message) -> Message {
    let mut message = message.clone();
    match &mut message.body {
        Body::TransferLeader(transfer) => message.from = transfer.transferee,
        // A requested snapshot must have an index of at least one, because zero is encoded as a missing
        // field.
        Body::AppendEntriesReply(reply @ AppendEntriesReply::SnapshotWanted { at_least: Index::ZERO }) => {
            *reply = AppendEntriesReply::Rejected { rejected: Index::ZERO, hint: LogPosition::ZERO };
        }
        Body::Propose(Propose { entries }) | Body::Ticket(Ticket { entries, .. }) => {
            *entries = entries.iter().map(of_a_client).collect();
        }
        _ => {}
    }
    message
}

/// Returns the entry as a client would propose it.
///
/// Entries that only a leader writes are encoded without data, while a client's command always has data.
fn of_a_client(entry: &Entry) -> Entry {
    let payload = match &entry.payload {
        Payload::TermStart | Payload::RefusedChange => Payload::default(),
        Payload::LeaveJoint => Payload::ConfChangeV2(Default::default()),
        payload => payload.clone(),
    };
    Entry { payload, ..Entry::default() }
}
