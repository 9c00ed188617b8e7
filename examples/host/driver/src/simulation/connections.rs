//! The identity of a running node, and the peers that it has admitted.

use std::collections::BTreeMap;

use raft_proto::NodeId;

use crate::address_book::Uid;
use crate::disk::identity::new_uid;
use crate::driver::PROTOCOL;
use crate::handshake::{Identity, Known};
use crate::neighbours::{Change, Neighbours, Versions};

/// The state of a host's transport.
pub(super) struct Connections {
    pub(super) own: Identity,
    pub(super) known: Known,
    pub(super) neighbours: Neighbours,
    /// The last connection from each peer.
    pub(super) incoming: BTreeMap<NodeId, Connection>,
}

pub(super) struct Connection {
    /// The identities that the peer and this node have sent in the handshake.
    pub(super) hello: Identity,
    pub(super) welcome: Identity,
    pub(super) is_open: bool,
}

/// Returns the identity of a new process.
pub(super) fn identity(id: NodeId, directory: Uid, commands: u32) -> Identity {
    Identity {
        cluster: String::new(),
        cluster_uid: None,
        founding: false,
        your_directory: None,
        id,
        directory,
        process: new_uid(),
        addr: String::new(),
        service_addr: String::new(),
        commands,
        silence_ms: 0,
        uptime_ms: 0,
        initial_voters: Vec::new(),
        relays: true,
        protocol: PROTOCOL,
    }
}

impl Connections {
    pub(super) fn new(own: Identity) -> Connections {
        Connections {
            own,
            known: Known::default(),
            neighbours: Neighbours::default(),
            incoming: BTreeMap::new(),
        }
    }

    pub(super) fn introduce(&self, to: NodeId) -> Identity {
        self.known.introduce(&self.own, to)
    }

    pub(super) fn get(&self, peer: NodeId) -> Option<&Connection> {
        self.incoming.get(&peer).filter(|connection| connection.is_open)
    }

    pub(super) fn open(&mut self, hello: Identity) -> Vec<Change> {
        let Identity { id, directory, process, commands, protocol, .. } = hello;
        self.incoming.insert(id, Connection { hello, welcome: self.introduce(id), is_open: true });
        self.neighbours.on_connected(id, directory, process, Versions { commands, protocol })
    }

    pub(super) fn close(&mut self, peer: NodeId) -> Option<Change> {
        self.incoming.get_mut(&peer)?.is_open = false;
        self.neighbours.on_disconnected(peer)
    }
}
