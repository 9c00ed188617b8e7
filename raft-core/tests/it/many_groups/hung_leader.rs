//! A recipe of `guide/network.md`.

use raft_core::{RawNode, RoleKind, Storage};

/// Call this after each tick, with the ticks that the state machine has spent on its current entry.
pub fn replace_hung_leader(node: &mut RawNode<impl Storage>, busy_ticks: u32, random: usize) {
    // Pause between attempts, because a transfer holds up proposals.
    let is_due = busy_ticks > 0 && busy_ticks.is_multiple_of(5 * node.inspect().config().election_ticks);
    if is_due && node.role() == RoleKind::Leader {
        // Choose at random, because other state machines may hang too.
        let others: Vec<_> = node.membership().voters().voters().filter(|id| *id != node.id()).collect();
        if let Some(to) = others.get(random % others.len().max(1)) {
            let _ = node.transfer_leader(*to);
        }
    }
}
