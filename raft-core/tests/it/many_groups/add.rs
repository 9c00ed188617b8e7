//! A recipe of `guide/membership.md`.

use std::error::Error;

use raft_core::{ConfChangeProposal, ConfChangeV2, NodeId, PeerState, RawNode, Storage};

/// Proposes the next step for a new node, and returns whether it is a voter. Call this from time to time
/// on the node whose `role()` is `RoleKind::Leader`.
pub fn add(leader: &mut RawNode<impl Storage>, new: NodeId) -> Result<bool, Box<dyn Error>> {
    let change = match leader.inspect().peer(new) {
        _ if leader.inspect().has_pending_conf_change() => return Ok(false),
        None => ConfChangeV2::add_learner(new),
        Some(peer) if !peer.is_learner => return Ok(true),
        // `caught_up` alone stays true after the learner has stopped.
        Some(peer) if peer.caught_up && peer.recently_active && peer.state == PeerState::Replicate => {
            ConfChangeV2::add_voter(new)
        }
        Some(_) => return Ok(false),
    };
    // A refused change is an `Ok` with the reason, not an error.
    match leader.propose_conf_change(change)? {
        ConfChangeProposal::Refused { reason, .. } => Err(reason.to_string().into()),
        ConfChangeProposal::Appended { .. } | ConfChangeProposal::Forwarded { .. } => Ok(false),
    }
}
