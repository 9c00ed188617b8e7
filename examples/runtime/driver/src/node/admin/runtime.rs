//! The facts that administration needs from a node's transport: raft-host's connections, or the datagrams.

use std::time::Duration;

use bytes::Bytes;
use futures_channel::oneshot::Sender;
use raft_disk::{GroupId, Uid};
use raft_proto::NodeId;

use crate::handshake::{Code, Identity, Refusal};
use crate::request::admin::AdminError;

/// None of the methods may block.
pub trait Runtime {
    /// Returns the other members, and the nodes that have connected.
    fn links(&self) -> Vec<Link>;

    fn link(&self, id: NodeId) -> Option<Link> {
        self.links().into_iter().find(|link| link.id == id)
    }

    fn transfers(&self, group: GroupId, to: NodeId) -> Transfers;

    fn probe(&mut self, probe: Probe);

    /// Passes a request to the service on this leader.
    fn call_service(&mut self, call: ServiceCall) {
        call.refuse();
    }

    /// Notes that this leader has given the first group a new voter.
    fn on_new_voter(&mut self, _: NodeId) {}
}

pub struct Link {
    pub id: NodeId,
    /// The address that has worked last, or the first one to try.
    pub addr: Option<String>,
    pub service_addr: Option<String>,
    /// The process from which messages arrive.
    pub process: Option<Uid>,
    /// Whether this node can send to it, or else why not.
    pub is_connected: bool,
    pub error: Option<String>,
}

/// The transfers of a group's snapshots to a peer.
#[derive(Clone, Copy, Debug, Default)]
pub struct Transfers {
    /// The number of bytes sent so far, if a transfer is in progress.
    pub sending: Option<u64>,
    /// The number of transfers of any group that have succeeded, and of those that have failed.
    pub done: u64,
    pub failed: u64,
}

/// Finds out who responds to a handshake for a node at an address.
pub struct Probe {
    pub id: NodeId,
    pub addr: String,
    /// Whether the node is a member that runs at another address.
    pub is_member: bool,
    /// The time after which the answer is [`Found::Nothing`].
    pub time: Duration,
    pub answer: Sender<Found>,
}

#[derive(Clone)]
pub enum Found {
    Process(Uid),
    /// Another process with this node's own id.
    Twin,
    /// Another node or program responds, or the two nodes refuse each other.
    Refusal(String),
    Nothing(String),
}

impl Found {
    /// Returns the finding of a handshake for the node `id` that has failed for this reason.
    pub fn of_refusal(refusal: &Refusal, id: NodeId, own: &Identity) -> Found {
        if refusal.peer_says(Code::Itself, id) {
            Found::Process(own.process)
        } else if refusal.peer_says(Code::SameId, id) {
            Found::Twin
        } else {
            Found::Refusal(refusal.to_string())
        }
    }

    /// Checks that a node which isn't a member can be added with this address.
    pub fn judge_new(&self, id: NodeId, addr: &str) -> Result<(), AdminError> {
        let refuse =
            |why| AdminError::Refused(format!("node {id} can't be added with the address {addr}: {why}"));
        match self {
            Found::Process(_) => Ok(()),
            Found::Twin => Err(refuse("it has the leader's id")),
            Found::Refusal(why) => Err(refuse(why)),
            Found::Nothing(why) => {
                Err(AdminError::Unreachable(format!("node {id} doesn't respond at {addr}: {why}")))
            }
        }
    }
}

pub struct ServiceCall {
    pub group: GroupId,
    pub from: NodeId,
    pub request: Bytes,
    pub answer: Sender<Result<Bytes, AdminError>>,
}

impl ServiceCall {
    pub fn refuse(self) {
        let why = "the service on the leader doesn't take calls".to_owned();
        let _ = self.answer.send(Err(AdminError::NotDone(why)));
    }
}
