//! The unit that a user's transport carries, and its encoding.
//!
//! ```text
//! version (1 byte), the ids of sender and receiver, their processes (8 bytes each), kind (1 byte), body
//! ```
//!
//! Numbers are big-endian. A later version may add kinds for peers that announce that they know them.

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft_disk::{GroupId, Uid};
use raft_proto::{Body, Message, NodeId, wire};
use serde::{Deserialize, Serialize};

use crate::handshake::{Identity, Rejection, hello};
use crate::protocol::packet::{Packet, invalid};
use crate::protocol::relay::Relay;

const VERSION: u8 = 1;

const PACKET: u8 = 0;
const GREETING: u8 = 1;
const CHUNK: u8 = 3;
const RECEIPT: u8 = 4;
const REFUSAL: u8 = 5;

/// A message from one [`Node`](crate::Node) to another. It names its sender, so your transport needs no
/// handshake. Within a process, you can pass it on without encoding it.
#[derive(Debug, PartialEq)]
pub struct Datagram {
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    pub(crate) sender: Uid,
    /// The only process that may use it. A first greeting is for any.
    pub(crate) receiver: Uid,
    pub(crate) content: Content,
}

/// The kind of traffic to which a [`Datagram`] belongs. A transport works best if each lane to a peer keeps
/// its order, and doesn't wait for the others: give each its own connection or stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Lane {
    /// Heartbeats, votes and acknowledgements. They are small and urgent, and this lane is never idle.
    Control,
    /// Entries, forwarded requests and their replies.
    Log,
    /// The chunks of snapshots.
    Snapshot,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Content {
    Packet(Packet),
    Greeting(Box<Greeting>),
    /// The reason for refusing a greeting.
    Refusal(Rejection),
    Chunk(Box<Chunk>),
    /// The number of a transfer, and the bytes that the receiver has stored. `None` ends the transfer.
    Receipt(u64, Option<u64>),
}

/// One of the three steps of a handshake.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Greeting {
    pub(crate) identity: Identity,
    pub(crate) asks: Option<Challenge>,
    pub(crate) answers: Option<Challenge>,
}

/// The tick at which a greeting was sent, and the address to which. The reply repeats them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Challenge {
    pub(crate) tick: u64,
    pub(crate) addr: String,
}

/// A part of the file that belongs to an `InstallSnapshot` message.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Chunk {
    pub(crate) group: GroupId,
    pub(crate) transfer: u64,
    pub(crate) offset: u64,
    pub(crate) bytes: Bytes,
    pub(crate) message: Message,
}

impl Datagram {
    /// The maximum length of an encoded datagram, in bytes. Only large commands exceed
    /// [`max_datagram_bytes`](crate::NodeSettings::max_datagram_bytes).
    pub const MAX_LEN: usize = 64 << 20;

    /// Returns the id of the sender. If your transport authenticates its peers, compare the two.
    pub fn from(&self) -> NodeId {
        self.from
    }

    /// Returns the id of the receiver.
    pub fn to(&self) -> NodeId {
        self.to
    }

    /// Returns the lane on which to send it.
    pub fn lane(&self) -> Lane {
        match &self.content {
            Content::Chunk(_) => Lane::Snapshot,
            Content::Packet(Packet::Relay(_, Relay::Report(_))) => Lane::Control,
            Content::Packet(
                Packet::Relay(..) | Packet::Message(_, Message { body: Body::AppendEntries(_), .. }),
            ) => Lane::Log,
            _ => Lane::Control,
        }
    }

    /// Returns the bytes to send. On a stream, put their length in front.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(256);
        out.put_u8(VERSION);
        [self.from.get(), self.to.get(), self.sender.0, self.receiver.0]
            .into_iter()
            .for_each(|it| out.put_u64(it));
        match &self.content {
            Content::Packet(packet) => {
                out.put_u8(PACKET);
                packet.encode(&mut out);
            }
            Content::Greeting(greeting) => {
                out.put_u8(GREETING);
                // Numbers and strings can always be encoded.
                out.put_slice(&serde_json::to_vec(greeting).unwrap_or_default());
            }
            Content::Refusal(rejection) => {
                out.put_u8(REFUSAL);
                out.put_slice(&serde_json::to_vec(rejection).unwrap_or_default());
            }
            Content::Chunk(chunk) => {
                out.put_u8(CHUNK);
                let Chunk { group, transfer, offset, bytes, message } = &**chunk;
                for it in [group.0, *transfer, *offset, bytes.len() as u64] {
                    out.put_u64(it);
                }
                out.put_slice(bytes);
                wire::encode_message(message, &mut out);
            }
            Content::Receipt(transfer, stored) => {
                out.put_u8(RECEIPT);
                for it in [*transfer].into_iter().chain(*stored) {
                    out.put_u64(it);
                }
            }
        }
        out.freeze()
    }

    /// Decodes the bytes of one datagram.
    ///
    /// # Errors
    /// Returns an error of the kind `InvalidData` if they aren't one. Drop them then, or close their stream.
    pub fn decode(bytes: impl Into<Bytes>) -> io::Result<Datagram> {
        decode(bytes.into())
    }
}

fn decode(mut rest: Bytes) -> io::Result<Datagram> {
    let truncated = |_| invalid("the datagram is truncated");
    let number = |rest: &mut Bytes| rest.try_get_u64().map_err(truncated);
    let id = |rest: &mut Bytes| NodeId::new(number(rest)?).ok_or_else(|| invalid("a node id is zero"));
    match rest.try_get_u8().map_err(truncated)? {
        VERSION => {}
        other => return Err(invalid(format!("a datagram must begin with {VERSION}, not with {other}"))),
    }
    let (from, to) = (id(&mut rest)?, id(&mut rest)?);
    let (sender, receiver) = (Uid(number(&mut rest)?), Uid(number(&mut rest)?));
    let content = match rest.try_get_u8().map_err(truncated)? {
        PACKET => Content::Packet(Packet::decode(rest)?.sent_by(from)?),
        GREETING => Content::Greeting(hello::from_json(&rest)?),
        REFUSAL => Content::Refusal(serde_json::from_slice(&rest).map_err(invalid)?),
        CHUNK => {
            let (group, transfer, offset) =
                (GroupId(number(&mut rest)?), number(&mut rest)?, number(&mut rest)?);
            let len = usize::try_from(number(&mut rest)?).ok().filter(|len| *len <= rest.len());
            let bytes = rest.split_to(len.ok_or_else(|| invalid("the chunk is truncated"))?);
            let message = wire::decode_message(rest).map_err(invalid)?;
            Content::Chunk(Box::new(Chunk { group, transfer, offset, bytes, message }))
        }
        RECEIPT => Content::Receipt(number(&mut rest)?, number(&mut rest).ok()),
        kind => return Err(invalid(format!("a datagram of the unknown kind {kind}"))),
    };
    let is_consistent = match &content {
        Content::Greeting(greeting) => (greeting.identity.id, greeting.identity.process) == (from, sender),
        Content::Chunk(chunk) => chunk.message.from == from,
        Content::Packet(_) | Content::Refusal(_) | Content::Receipt(..) => true,
    };
    if !is_consistent {
        return Err(invalid("the datagram names two senders"));
    }
    Ok(Datagram { from, to, sender, receiver, content })
}
