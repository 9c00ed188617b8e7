//! The packets between nodes: one in each frame of raft-host's connections, or in each datagram.
//!
//! ```text
//! nothing                                    the sender's process works
//! group (8 bytes), 0, message in protobuf    a message of this group
//! group (8 bytes), 1, term and index         the leader of this group stops its clock
//! group (8 bytes), 2, relay                  a forwarded request, its reply or a report
//! ```
//!
//! Numbers are big-endian.

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft_disk::GroupId;
use raft_proto::{Body, Message, NodeId, wire};

use super::relay::Relay;
use super::sleep::Sleep;

const MESSAGE: u8 = 0;
const SLEEP: u8 = 1;
const RELAY: u8 = 2;

/// A unit that one node sends to another.
#[derive(Clone, Debug, PartialEq)]
pub enum Packet {
    /// The sender's process works. Groups whose clocks have stopped rely on this.
    Alive,
    /// A message of a group.
    Message(GroupId, Message),
    /// The leader of a group stops its clock.
    Sleep(GroupId, Sleep),
    /// A forwarded request to the leader of a group, or its reply.
    Relay(GroupId, Relay),
}

/// Creates the error for invalid data, which closes a connection.
pub fn invalid(reason: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.to_string())
}

impl Packet {
    /// Checks that this node may have sent the packet by itself. A snapshot comes only with its file.
    pub fn sent_by(self, from: NodeId) -> io::Result<Packet> {
        let Packet::Message(_, message) = &self else { return Ok(self) };
        match message.body {
            Body::InstallSnapshot(_) => Err(invalid("a snapshot on a connection for messages")),
            // This message has the future leader as its sender, not the node that sent it.
            Body::TransferLeader(_) => Ok(self),
            _ if message.from != from => Err(invalid(format!("a message from node {}", message.from))),
            _ => Ok(self),
        }
    }

    pub fn encode(&self, out: &mut BytesMut) {
        match self {
            Packet::Alive => {}
            Packet::Message(group, message) => {
                out.put_u64(group.0);
                out.put_u8(MESSAGE);
                wire::encode_message(message, out);
            }
            Packet::Sleep(group, Sleep { term, last }) => {
                out.put_u64(group.0);
                out.put_u8(SLEEP);
                out.put_u64(term.get());
                out.put_u64(last.get());
            }
            Packet::Relay(group, relay) => {
                out.put_u64(group.0);
                out.put_u8(RELAY);
                relay.encode(out);
            }
        }
    }

    /// Decodes the content of a frame.
    ///
    /// # Errors
    /// Returns an error if it isn't a packet.
    pub fn decode(mut frame: Bytes) -> io::Result<Packet> {
        if frame.is_empty() {
            return Ok(Packet::Alive);
        }
        let group = GroupId(frame.try_get_u64().map_err(invalid)?);
        match frame.try_get_u8().map_err(invalid)? {
            MESSAGE => Ok(Packet::Message(group, wire::decode_message(frame).map_err(invalid)?)),
            SLEEP => {
                let mut number = || frame.try_get_u64().map_err(invalid);
                let sleep = Sleep { term: number()?.into(), last: number()?.into() };
                if frame.is_empty() {
                    Ok(Packet::Sleep(group, sleep))
                } else {
                    Err(invalid("too many bytes"))
                }
            }
            RELAY => {
                Ok(Packet::Relay(group, Relay::decode(frame).ok_or_else(|| invalid("an invalid relay"))?))
            }
            kind => Err(invalid(format!("a packet of the unknown kind {kind}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_proto::{Heartbeat, Index, Term};

    use super::*;

    #[test]
    fn packets_can_be_decoded() {
        let [from, to] = [1, 2].map(|id| NodeId::new(id).unwrap());
        let body = Body::Heartbeat(Heartbeat::default());
        let message = Message { from, to, term: Term::new(3), body };
        let sleep = Sleep { term: Term::new(3), last: Index::new(4) };
        for packet in [
            Packet::Alive,
            Packet::Message(GroupId(u64::MAX), message),
            Packet::Sleep(GroupId(7), sleep),
            Packet::Relay(GroupId(8), Relay::Reply { id: 9, reply: None }),
        ] {
            let mut encoded = BytesMut::new();
            packet.encode(&mut encoded);
            assert_eq!(Packet::decode(encoded.freeze()).unwrap(), packet);
        }
    }

    #[test]
    fn anything_else_is_refused() {
        for frame in [&[0][..], &[0; 8], &[0, 0, 0, 0, 0, 0, 0, 0, 2], &[3; 9], &[1; 24], &[1; 26]] {
            assert!(Packet::decode(Bytes::copy_from_slice(frame)).is_err(), "{frame:?}");
        }
    }
}
