//! The messages of nodes and clients.

use crate::view;
use raft_proto::{Message, NodeId};
use raft_sim::program::Flight;

use super::clients::Answer;
use super::intervention::Request;

/// The contents of a message.
#[derive(Clone, Debug)]
pub(super) enum Cargo {
    Raft(Message),
    /// A client's request to a node, and its number.
    Request(NodeId, u64, Request),
    /// A node's answer to the request with this number.
    Answer(NodeId, u64, Answer),
}

impl Cargo {
    /// Returns the sender and the receiver of a message between nodes.
    pub(super) fn link(&self) -> Option<(NodeId, NodeId)> {
        match self {
            Cargo::Raft(message) => Some((message.from, message.to)),
            Cargo::Request(..) | Cargo::Answer(..) => None,
        }
    }
}

/// Describes a message. Clients are node 0.
pub(super) fn describe(flight: &Flight<Cargo>) -> view::Message {
    let (id, seconds) = (flight.number, |millis: u64| millis as f64 / 1e3);
    let (sent, arrives) = (seconds(flight.sent), (!flight.is_lost).then_some(seconds(flight.arrives)));
    let client = |from, to, kind: &str, text| view::Message {
        id,
        from,
        to,
        kind: kind.to_owned(),
        term: 0,
        text,
        sent,
        arrives,
    };
    match &flight.cargo {
        Cargo::Raft(message) => view::Message::new(id, message, sent, arrives),
        Cargo::Request(to, _, request) => client(0, to.get(), "Request", request.to_string()),
        Cargo::Answer(from, _, Answer::Done(text)) => client(from.get(), 0, "Answer", text.clone()),
        Cargo::Answer(from, _, Answer::Refused(why)) => client(from.get(), 0, "Refusal", why.clone()),
    }
}
