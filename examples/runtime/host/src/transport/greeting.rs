//! Finds out who responds at the address that an operator has given a member.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use raft_driver::internal::Target;
use raft_driver::internal::handshake::hello::Purpose;
use raft_driver::internal::handshake::{Identity, Refusal};
use raft_driver::internal::{Found, Link};
use raft_proto::NodeId;
use tokio::time::{sleep, timeout};

use super::outgoing::dial;
use super::peer::{Peer, PeerLink};
use super::state::Transport;
use crate::connect::resolve;

/// Pause before the next attempt to connect.
const PAUSE: Duration = Duration::from_millis(200);

impl Transport {
    pub(crate) fn reachability(&self) -> Vec<Link> {
        let link = |peer: &Arc<Peer>| {
            let PeerLink { raft_addr: addr, service_addr, connected: is_connected, error, .. } = peer.link();
            let process = peer.present().map(|((_, process), _)| process);
            Link { id: peer.id, addr, service_addr, process, is_connected, error }
        };
        self.known().iter().map(link).collect()
    }

    /// Makes one attempt to reach a running member at another address.
    pub(crate) async fn identify(&self, id: NodeId, addr: &str, time: Duration) -> Found {
        // The member's own state must not take over anything that a second machine says.
        let stranger = Peer::new(id, false, None, None);
        let target = Target { addr: addr.to_owned(), first: 0 };
        let dialled = timeout(time, dial(self, &stranger, Purpose::Snapshot, &target)).await;
        match dialled.unwrap_or_else(|late| Err(late.into())) {
            Ok((_, other)) => Found::Process(other.process),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => match error.downcast::<Refusal>() {
                Ok(refusal) => Found::of_refusal(&refusal, id, &self.own),
                Err(other) => Found::Refusal(other.to_string()),
            },
            Err(error) => Found::Nothing(error.to_string()),
        }
    }

    /// Waits until a node that isn't a member responds at this address.
    pub(crate) async fn greet(self: &Arc<Transport>, id: NodeId, addr: &str, time: Duration) -> Found {
        let Some(peer) = self.peer_for(&Identity { id, ..self.identity(id) }) else {
            return Found::Refusal(Refusal::TooManyGuests.to_string());
        };
        let target = Target { addr: addr.to_owned(), first: 0 };
        let mut why = "the name lookup hasn't finished".to_owned();
        let greeting = async {
            // A failure shows again when connecting.
            let _ = resolve(addr).await;
            why = "the time is up".to_owned();
            loop {
                // The peer receives no snapshot now. Another kind of connection would replace one that it
                // uses.
                match dial(self, &peer, Purpose::Snapshot, &target).await {
                    Ok((_, other)) => return Found::Process(other.process),
                    Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                        return Found::Refusal(error.to_string());
                    }
                    Err(error) => why = error.to_string(),
                }
                sleep(PAUSE).await;
            }
        };
        let greeted = timeout(time, greeting).await;
        greeted.unwrap_or(Found::Nothing(why))
    }
}
