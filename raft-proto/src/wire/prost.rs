use ::prost::DecodeError as ProstError;
use ::prost::encoding::{self, DecodeContext, WireType};
use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::{DecodeError, decode_message, encode_message};
use crate::Message;

/// Carries a [`Message`] through code that prost or tonic generates (feature `prost`).
///
/// Unlike the types in [`raftpb`](crate::raftpb), it has no fields, and uses the faster encoding of this
/// module.
///
/// It implements `prost::Message`, so it can be the request of a gRPC service or a field of your own
/// messages. Tell the generator to use it for `raftpb.Message`, which is defined in this crate's
/// `proto/raft.proto`:
///
/// ```text
/// tonic_prost_build::configure().extern_path(".raftpb.Message", "::raft_proto::wire::ProstMessage")
/// ```
///
/// [`Message`] itself can't usefully implement `prost::Message`, because generated code builds each value
/// from its `Default`, and a message always has a sender and a receiver. This type holds encoded bytes
/// instead. Its default holds no bytes.
///
/// ```
/// # use raft_proto::{Body, NodeId, Term};
/// use prost::Message as _;
/// use raft_proto::{Message, wire::ProstMessage};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let [from, to] = [NodeId::try_from(1)?, NodeId::try_from(2)?];
/// # let message = Message { from, to, term: Term::new(3), body: Body::TimeoutNow };
/// let sent = ProstMessage::from(&message).encode_to_vec();
/// let received = ProstMessage::decode(&sent[..])?;
/// assert_eq!(Message::try_from(received)?, message);
/// # Ok(())
/// # }
/// ```
///
/// `prost::Message::decode` accepts any bytes. `Message::try_from` checks them, and returns a [`DecodeError`]
/// if they aren't a valid message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ProstMessage(BytesMut);

impl From<&Message> for ProstMessage {
    fn from(message: &Message) -> ProstMessage {
        let mut encoded = BytesMut::new();
        encode_message(message, &mut encoded);
        ProstMessage(encoded)
    }
}

impl TryFrom<ProstMessage> for Message {
    type Error = DecodeError;

    fn try_from(message: ProstMessage) -> Result<Message, DecodeError> {
        decode_message(message.0.freeze())
    }
}

impl ::prost::Message for ProstMessage {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        buf.put_slice(&self.0);
    }

    fn encoded_len(&self) -> usize {
        self.0.len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }

    /// Appends the bytes, because concatenating two encoded messages merges them.
    fn merge(&mut self, mut buf: impl Buf) -> Result<(), ProstError> {
        let bytes = buf.copy_to_bytes(buf.remaining());
        if self.0.is_empty() {
            // Copies only if another buffer shares them.
            self.0 = bytes.into();
        } else {
            self.0.put(bytes);
        }
        Ok(())
    }

    /// Appends one field. prost calls this for a message that is nested in another.
    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), ProstError> {
        match wire_type {
            WireType::Varint => {
                let mut number = 0;
                encoding::uint64::merge(wire_type, &mut number, buf, context)?;
                encoding::uint64::encode(tag, &number, &mut self.0);
            }
            WireType::SixtyFourBit => {
                let mut number = 0;
                encoding::fixed64::merge(wire_type, &mut number, buf, context)?;
                encoding::fixed64::encode(tag, &number, &mut self.0);
            }
            WireType::ThirtyTwoBit => {
                let mut number = 0;
                encoding::fixed32::merge(wire_type, &mut number, buf, context)?;
                encoding::fixed32::encode(tag, &number, &mut self.0);
            }
            WireType::LengthDelimited => {
                let mut bytes = Bytes::new();
                encoding::bytes::merge(wire_type, &mut bytes, buf, context)?;
                encoding::bytes::encode(tag, &bytes, &mut self.0);
            }
            // No field of a message is a group, so the decoder skips or refuses it, whatever the group
            // contains.
            WireType::StartGroup | WireType::EndGroup => {
                encoding::skip_field(wire_type, tag, buf, context)?;
                encoding::encode_key(tag, WireType::StartGroup, &mut self.0);
                encoding::encode_key(tag, WireType::EndGroup, &mut self.0);
            }
        }
        Ok(())
    }
}
