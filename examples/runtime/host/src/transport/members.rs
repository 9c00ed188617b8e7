//! Tracks which nodes are members or guests, and starts the task that connects to each.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use raft_driver::AddressBook;
use raft_driver::internal::handshake::hello::Purpose;
use raft_driver::internal::handshake::{Identity, Known, MAX_GUESTS};
use raft_driver::internal::members;
use raft_proto::{ConfState, NodeId};
use slog::{info, o};

use super::outgoing;
use super::peer::{Peer, Peers};
use super::state::Transport;

impl Transport {
    /// Updates the members. `book` has the addresses from membership changes. A node that is joining has no
    /// configuration yet, so it connects to the nodes in its settings.
    pub(crate) fn set_members(self: &Arc<Transport>, state: &ConfState, book: &AddressBook) {
        let peers = &mut *self.write_peers();
        peers.members = members(state).collect();
        if peers.members.is_empty() {
            peers.members = peers.configured.keys().copied().collect();
        }
        peers.members.remove(&self.own.id);
        self.round_trips.retain(&peers.members);
        for (id, (peer, _)) in &peers.known {
            if !peers.members.contains(id) && peer.member.swap(false, Ordering::AcqRel) {
                info!(self.log, "peer is no longer a member"; "peer" => id.get());
                peer.wake();
            }
        }
        for id in peers.members.clone() {
            let peer = self.dial(peers, id);
            if peer.addresses().set_booked(book.addr(id)) {
                peer.wake();
            }
        }
    }

    /// Takes over the node's facts about its cluster. The connections that they refute end.
    pub(crate) fn set_known(&self, known: Known) {
        self.cluster.send_replace(known);
    }

    /// Returns the peer for a node that has connected to this one. Returns `None` if it is unknown and there
    /// are too many unknown ones.
    pub(super) fn peer_for(self: &Arc<Transport>, identity: &Identity) -> Option<Arc<Peer>> {
        let peers = &mut *self.write_peers();
        peers.known.retain(|id, (_, dialling)| peers.members.contains(id) || !dialling.is_finished());
        let guests = peers.known.keys().filter(|id| !peers.members.contains(id)).count();
        let admitted = peers.known.contains_key(&identity.id)
            || peers.members.contains(&identity.id)
            || guests < MAX_GUESTS;
        admitted.then(|| self.dial(peers, identity.id))
    }

    /// Takes over the address that a node told.
    pub(super) fn told(peer: &Peer, identity: &Identity) {
        peer.addresses().set_told(&identity.addr);
        peer.wake();
    }

    /// Makes sure that a task connects to this node.
    fn dial(self: &Arc<Transport>, peers: &mut Peers, id: NodeId) -> Arc<Peer> {
        let member = peers.members.contains(&id);
        let known = peers.known.get(&id);
        if let Some((peer, dialling)) = known
            && !dialling.is_finished()
        {
            peer.member.store(member, Ordering::Release);
            return peer.clone();
        }
        let configured = peers.configured.get(&id).cloned();
        let service_addr = known.and_then(|(peer, _)| peer.service_addr());
        let peer = Arc::new(Peer::new(id, member, configured, service_addr));
        let run = |purpose| {
            let log = self.log.new(o!("peer" => id.get()));
            outgoing::run(self.clone(), peer.clone(), purpose, log)
        };
        let (control, appends) = (run(Purpose::Control), run(Purpose::Appends));
        let dialling = self.spawn(async {
            // If one of them gives up, both must start again once the node is a member.
            tokio::select! {
                () = control => {}
                () = appends => {}
            }
        });
        peers.known.insert(id, (peer.clone(), dialling));
        peer
    }
}
