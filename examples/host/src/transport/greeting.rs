//! Checks a node before it is added: whether its address can be right, and whether it responds there.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_driver::internal::handshake::hello::Purpose;
use raft_driver::internal::handshake::{Identity, Refusal};
use raft_proto::NodeId;
use tokio::time::{Instant, sleep, timeout_at};

use super::addresses::Target;
use super::outgoing::dial;
use super::peer::Peer;
use super::state::Transport;
use crate::connect::resolve;

/// Pause before the next attempt to connect.
const PAUSE: Duration = Duration::from_millis(200);

/// The reason why a node can't be added.
#[derive(Debug)]
pub(crate) enum NotGreeted {
    /// The node doesn't respond.
    Silent(String),
    /// Another node or program responds, or the two nodes refuse each other.
    Refused(String),
}

impl Transport {
    /// Returns whether a node is a member, as far as this one knows.
    pub(crate) fn is_member(&self, id: NodeId) -> bool {
        id == self.own.id || self.peer(id).is_some_and(|peer| peer.member.load(Ordering::Acquire))
    }

    /// Checks that this address is neither that of another member, nor one for clients. The node may take
    /// over the address of the member that it `replaces`.
    ///
    /// # Errors
    /// Returns the reason for refusing the address.
    pub(crate) fn check_free(&self, id: NodeId, addr: &str, replaces: Option<NodeId>) -> Result<(), String> {
        let own = (self.own.id.get(), self.own.addr.clone(), Some(self.own.service_addr.clone()));
        let others = self.links().into_iter().filter(|link| link.member || link.connected);
        let others = others.map(|link| (link.id, link.raft_addr.unwrap_or_default(), link.service_addr));
        for (other, raft, service) in [own].into_iter().chain(others) {
            let is_other = other != id.get() && replaces.is_none_or(|old| other != old.get());
            if raft == addr && is_other {
                return Err(format!("{addr} is the address of node {other}: replace or remove that one"));
            }
            if raft != addr && service.as_deref() == Some(addr) {
                return Err(format!(
                    "{addr} is the address at which clients reach node {other}, not one for other nodes"
                ));
            }
        }
        Ok(())
    }

    /// Checks that a member which is running responds at its new address, and not a second machine with its
    /// id. A member that isn't running may have moved or lost its disk, so any address is right for it.
    ///
    /// # Errors
    /// Returns the reason for refusing the address. If the member `may_be_down` there, only a response is
    /// one.
    pub(crate) async fn check_same(
        &self,
        id: NodeId,
        addr: &str,
        may_be_down: bool,
        until: Instant,
    ) -> Result<(), String> {
        let running = match self.peer(id) {
            _ if id == self.own.id => Some((self.own.process, self.own.addr.clone())),
            Some(peer) => {
                let process = peer.present().map(|((_, process), _)| process);
                process.zip(peer.addresses().current())
            }
            None => None,
        };
        let Some((process, now)) = running.filter(|(_, now)| now != addr) else { return Ok(()) };
        // The member's own state must not take over anything that a second machine says.
        let (stranger, target) =
            (Peer::new(id, false, None, None), Target { addr: addr.to_owned(), first: 0 });
        let dialled = timeout_at(until, dial(self, &stranger, Purpose::Snapshot, &target)).await;
        let refusal = |refusal: Refusal| Refusal::ByPeer(refusal.to_string()).to_string();
        match dialled.unwrap_or_else(|late| Err(late.into())) {
            Ok((_, other)) if other.process == process => return Ok(()),
            Err(error) if error.to_string() == refusal(Refusal::Itself(id)) => return Ok(()),
            Err(error) if error.to_string() != refusal(Refusal::SameId(id)) => {
                if may_be_down && error.kind() != io::ErrorKind::InvalidData {
                    return Ok(());
                }
                return Err(format!(
                    "node {id} runs at {now}, so it can't have the address {addr}, because it doesn't respond \
                     there: {error}. To move it, restart it with the new address. A new machine needs another id"
                ));
            }
            _ => {}
        }
        Err(format!(
            "node {id} runs at {now}, and a second process with its id at {addr}: stop that one, and start it with an id of its own \
             and an empty data directory. If it must take the place of node {id}, stop the first one instead"
        ))
    }

    /// Waits until a node that isn't a member responds at this address.
    ///
    /// # Errors
    /// Returns the reason if the node refuses, or if it doesn't respond in time.
    pub(crate) async fn greet(
        self: &Arc<Transport>,
        id: NodeId,
        addr: &str,
        until: Instant,
    ) -> Result<(), NotGreeted> {
        let full = || NotGreeted::Refused("too many nodes that aren't members are connected".to_owned());
        let peer = self.peer_for(&Identity { id, ..self.identity(id) }).ok_or_else(full)?;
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
                    Ok(_) => return Ok(()),
                    Err(error) if error.kind() == io::ErrorKind::InvalidData => return Err(error),
                    Err(error) => why = error.to_string(),
                }
                sleep(PAUSE).await;
            }
        };
        let greeted = timeout_at(until, greeting).await;
        match greeted {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => {
                Err(NotGreeted::Refused(format!("node {id} can't be added with the address {addr}: {error}")))
            }
            Err(_) => Err(NotGreeted::Silent(format!("node {id} doesn't respond at {addr}: {why}"))),
        }
    }
}
