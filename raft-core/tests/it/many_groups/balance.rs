//! A recipe of `guide/many_groups.md`.

use raft_core::{NodeId, RawNode, Storage};

/// Transfers leadership unless `to` is behind. Returns whether the transfer has begun.
pub fn transfer_if_level<S: Storage>(node: &mut RawNode<S>, to: NodeId) -> bool {
    let peer = node.inspect().peer(to);
    let is_level = peer.is_some_and(|peer| peer.caught_up && peer.match_index >= node.commit_index());
    is_level && node.transfer_leader(to).is_ok()
}
