//! A recipe of `guide/many_groups.md`.

use std::collections::VecDeque;

use raft_core::{Index, NodeId, PeerState, RawNode, Storage, WhyPaused};

/// No further group begins while the connection's queue has this many bytes.
const MAX_QUEUED_BYTES: u64 = 4 << 20;
/// The number of groups that send at once. With two, the link stays busy while one of them reads its log.
const MAX_SENDING: usize = 2;

/// The groups that take turns to bring one machine up to date.
pub struct CatchUp {
    peer: NodeId,
    waiting: VecDeque<usize>,
    /// Each with the index up to which the leader assumed that the peer had the log when the turn began.
    sending: Vec<(usize, Index)>,
}

impl CatchUp {
    /// Call this at your start, and whenever the connection to `peer` breaks.
    pub fn begin<S: Storage>(peer: NodeId, groups: &mut [RawNode<S>]) -> CatchUp {
        for node in groups.iter_mut() {
            node.pause_entries(peer, true);
        }
        CatchUp { peer, waiting: (0..groups.len()).collect(), sending: Vec::new() }
    }

    /// Call this when a node has become the leader. Its group goes first, because it may need the peer.
    pub fn on_elected(&mut self, group: usize) {
        self.waiting.push_front(group);
    }

    /// Resumes a group, and returns its number. Take that node's `Ready`s, and call this again until it
    /// returns `None`. Do so after each round, while the connection works.
    pub fn resume_next<S: Storage>(&mut self, groups: &mut [RawNode<S>], queued_bytes: u64) -> Option<usize> {
        self.sending.retain(|(group, assumed)| has_more_to_send(&groups[*group], self.peer, *assumed));
        if queued_bytes >= MAX_QUEUED_BYTES || self.sending.len() >= MAX_SENDING {
            return None;
        }
        // Where this machine doesn't lead, the pause stays until `on_elected`.
        while let Some(group) = self.waiting.pop_front() {
            let inspect = groups[group].inspect();
            if inspect.why_paused(self.peer) == Some(WhyPaused::PausedByCaller) {
                self.sending.extend(inspect.peer(self.peer).map(|peer| (group, peer.next_index.prev())));
                groups[group].pause_entries(self.peer, false);
                return Some(group);
            }
        }
        None
    }
}

fn has_more_to_send<S: Storage>(node: &RawNode<S>, peer: NodeId, assumed: Index) -> bool {
    let Some(peer) = node.inspect().peer(peer) else { return false };
    let is_confirmed = peer.state == PeerState::Replicate && peer.match_index >= assumed;
    !is_confirmed || peer.next_index <= node.inspect().last_index()
}
