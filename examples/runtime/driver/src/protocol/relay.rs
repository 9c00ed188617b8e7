//! The requests that a follower sends to its leader for its clients, the replies, and the reports.
//!
//! ```text
//! 0, id, term, then for each command its length (4 bytes) and its bytes     Propose
//! 1, id, index                                                               Appended
//! 2, id, reason (1 byte)                                                     Refused
//! 3, id, request                                                             Call
//! 4, id, reply                                                               Reply
//! 5, id                                                                      NotLeader
//! 6, id, index                                                               Poll
//! 7, 0, JSON                                                                 Report
//! 8, 0, JSON                                                                 Compare
//! 12, id                                                                     Inquiry
//! 13, id, index, then for each refusal its position (4), length (4), text    Screened
//! 20, 0, JSON                                                                Groups
//! 21, 0                                                                      ListGroups
//! 22, id, request                                                            MemberCall
//! ```
//!
//! Numbers are big-endian, and have eight bytes unless noted.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft_disk::GroupList;
use raft_proto::{Index, NodeId, Term};

use super::call::{CallHeader, CallKind};
use super::comparison::{Comparison, Step};
use super::report::Report;

/// A request to a leader, its reply, or a report. The requesting node chooses the `id`.
///
/// A relay may be lost or late, but **a `Driver` must not get it twice**, because the leader would propose
/// its commands again. A [`Node`](crate::Node) removes the copies.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Relay {
    /// Commands for the leader of this term, and of no other.
    Propose {
        /// The number of the request.
        id: u64,
        /// The leader's term.
        term: Term,
        /// The commands, in order. A request without any only asks for a reply, which is a refusal.
        commands: Vec<Bytes>,
    },
    /// The commands are in the log, from this index on. This is sent before the entries.
    Appended {
        /// The number of the request.
        id: u64,
        /// The index of the first command.
        first: Index,
    },
    /// The leader's `check` has refused some of the commands. The others are in the log, as with `Appended`.
    Screened {
        /// The number of the request.
        id: u64,
        /// The index of the first accepted command, or zero.
        first: Index,
        /// The position of each refused command in the request, in ascending order, and the reason.
        refused: Vec<(u32, String)>,
    },
    /// None of the commands is in the log.
    Refused {
        /// The number of the request.
        id: u64,
        /// The reason.
        reason: Refusal,
    },
    /// A request that isn't a command.
    Call {
        /// The number of the request.
        id: u64,
        /// The request.
        request: Bytes,
    },
    /// Asks any member whether it is healthy and has applied this index.
    Poll {
        /// The number of the request.
        id: u64,
        /// The index.
        commit: Index,
    },
    /// Asks any node for its [`NodeHealth`](crate::health::NodeHealth), as JSON. A driver replies for its own
    /// group, so the node replies in its place.
    Inquiry {
        /// The number of the request.
        id: u64,
    },
    /// The reply to a call, or `None` if the node doesn't lead and has done nothing. The reply to a poll is
    /// empty, or `None` for no.
    Reply {
        /// The number of the request.
        id: u64,
        /// The reply.
        reply: Option<Bytes>,
    },
    /// The sender's condition. It needn't stay in order with entries.
    Report(Box<Report>),
    /// Compares the logs or the states of any two members.
    Compare(Comparison),
    /// Facts for the leader's list of groups, or the reply to `ListGroups`.
    Groups(Box<GroupList>),
    /// Asks any node for its list of groups.
    ListGroups,
    /// A call to a member that needn't lead.
    MemberCall {
        /// The number of the request.
        id: u64,
        /// The request.
        request: Bytes,
    },
}

/// The relays to send, in order, each with its receiver.
pub(crate) type Outbox = Vec<(NodeId, Relay)>;

impl From<Step> for Relay {
    fn from(step: Step) -> Relay {
        Relay::Compare(Comparison(step))
    }
}

/// The reason why a node hasn't proposed commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refusal {
    /// It doesn't lead the sender in that term.
    NotLeader = 0,
    /// Too many commands are uncommitted.
    Overloaded = 1,
    /// Its disk is full.
    DiskFull = 2,
}

impl Relay {
    /// Returns the id of a request that is repeated until its reply arrives. The calls of a service aren't,
    /// because their replies are too large to remember.
    pub(crate) fn repeatable(&self) -> Option<u64> {
        let kind = |mut request: &[u8]| CallHeader::decode(&mut request).map(|header| header.kind);
        match self {
            Relay::Call { request, .. } if kind(request) == Some(CallKind::Service) => None,
            Relay::Propose { id, .. } | Relay::Call { id, .. } | Relay::MemberCall { id, .. } => Some(*id),
            _ => None,
        }
    }

    /// Returns the id of the request to which this is the reply.
    pub(crate) fn answers(&self) -> Option<u64> {
        match self {
            Relay::Appended { id, .. }
            | Relay::Screened { id, .. }
            | Relay::Refused { id, .. }
            | Relay::Reply { id, .. } => Some(*id),
            _ => None,
        }
    }

    /// Appends the encoding to `out`.
    pub fn encode(&self, out: &mut BytesMut) {
        let mut begin = |kind, id: &u64| {
            out.put_u8(kind);
            out.put_u64(*id);
        };
        match self {
            Relay::Propose { id, term, commands } => {
                begin(0, id);
                out.put_u64(term.get());
                for command in commands {
                    out.put_u32(command.len() as u32);
                    out.put_slice(command);
                }
            }
            Relay::Appended { id, first } => {
                begin(1, id);
                out.put_u64(first.get());
            }
            Relay::Screened { id, first, refused } => {
                begin(13, id);
                out.put_u64(first.get());
                for (position, reason) in refused {
                    out.put_u32(*position);
                    out.put_u32(reason.len() as u32);
                    out.put_slice(reason.as_bytes());
                }
            }
            Relay::Refused { id, reason } => {
                begin(2, id);
                out.put_u8(*reason as u8);
            }
            Relay::Call { id, request } => {
                begin(3, id);
                out.put_slice(request);
            }
            Relay::Reply { id, reply: Some(reply) } => {
                begin(4, id);
                out.put_slice(reply);
            }
            Relay::Reply { id, reply: None } => begin(5, id),
            Relay::Inquiry { id } => begin(12, id),
            Relay::Groups(list) => {
                begin(20, &0);
                out.put_slice(&list.encode());
            }
            Relay::ListGroups => begin(21, &0),
            Relay::MemberCall { id, request } => {
                begin(22, id);
                out.put_slice(request);
            }
            Relay::Poll { id, commit } => {
                begin(6, id);
                out.put_u64(commit.get());
            }
            Relay::Compare(comparison) => {
                begin(8, &0);
                out.put_slice(&comparison.encode());
            }
            Relay::Report(report) => {
                begin(7, &0);
                out.put_slice(&report.encode());
            }
        }
    }

    /// Decodes a relay. Returns `None` if the bytes aren't exactly one.
    pub fn decode(mut from: Bytes) -> Option<Relay> {
        let (kind, id) = (from.try_get_u8().ok()?, from.try_get_u64().ok()?);
        let relay = match kind {
            0 => {
                let (term, mut commands) = (from.try_get_u64().ok()?.into(), Vec::new());
                while !from.is_empty() {
                    let len = from.try_get_u32().ok()? as usize;
                    commands.push((len <= from.len()).then(|| from.split_to(len))?);
                }
                Relay::Propose { id, term, commands }
            }
            1 => Relay::Appended { id, first: from.try_get_u64().ok()?.into() },
            2 => {
                let reasons = [Refusal::NotLeader, Refusal::Overloaded, Refusal::DiskFull];
                Relay::Refused { id, reason: *reasons.get(usize::from(from.try_get_u8().ok()?))? }
            }
            3 => Relay::Call { id, request: std::mem::take(&mut from) },
            4 => Relay::Reply { id, reply: Some(std::mem::take(&mut from)) },
            5 => Relay::Reply { id, reply: None },
            6 => Relay::Poll { id, commit: from.try_get_u64().ok()?.into() },
            7 => Relay::Report(Box::new(Report::decode(&std::mem::take(&mut from))?)),
            8 => Relay::Compare(Comparison::decode(&std::mem::take(&mut from))?),
            12 => Relay::Inquiry { id },
            13 => {
                let (first, mut refused) = (from.try_get_u64().ok()?.into(), Vec::new());
                while !from.is_empty() {
                    let (position, len) = (from.try_get_u32().ok()?, from.try_get_u32().ok()? as usize);
                    let reason = (len <= from.len()).then(|| from.split_to(len))?;
                    refused.push((position, String::from_utf8(reason.into()).ok()?));
                }
                Relay::Screened { id, first, refused }
            }
            20 => Relay::Groups(Box::new(GroupList::decode(&std::mem::take(&mut from))?)),
            21 => Relay::ListGroups,
            22 => Relay::MemberCall { id, request: std::mem::take(&mut from) },
            _ => return None,
        };
        from.is_empty().then_some(relay)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn encoded(relay: &Relay) -> Bytes {
        let mut out = BytesMut::new();
        relay.encode(&mut out);
        out.freeze()
    }

    #[test]
    fn relays_can_be_decoded() {
        for relay in [
            Relay::Propose { id: 1, term: Term::new(2), commands: vec!["a".into(), "".into(), "bc".into()] },
            Relay::Appended { id: u64::MAX, first: Index::new(3) },
            Relay::Refused { id: 4, reason: Refusal::DiskFull },
            Relay::Call { id: 5, request: "x".into() },
            Relay::Reply { id: 6, reply: Some(Bytes::new()) },
            Relay::Reply { id: 7, reply: None },
            Relay::Inquiry { id: 10 },
            Relay::Screened {
                id: 11,
                first: Index::new(3),
                refused: vec![(0, "new".into()), (2, "".into())],
            },
            Relay::Groups(Box::default()),
            Relay::ListGroups,
            Relay::MemberCall { id: 11, request: "y".into() },
            Relay::Poll { id: 8, commit: Index::new(9) },
            Relay::Report(Box::new(Report { disk_wait: 10, ..Report::default() })),
        ] {
            assert_eq!(Relay::decode(encoded(&relay)), Some(relay));
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_refused_or_have_one_meaning(
            bytes in prop::collection::vec(prop_oneof![3 => Just(0), 1 => 0..14_u8], 0..32),
        ) {
            let again = Relay::decode(bytes.clone().into()).map(|relay| encoded(&relay));
            prop_assert!(again.is_none_or(|again| again == bytes));
        }
    }
}
