//! A recipe of `guide/many_groups.md`.

use raft_core::{LogPosition, NodeId, RawNode, RoleKind, Storage};

/// Returns the notice that an idle leader sends to all members. The leader stops ticking once it is sent.
pub fn offer_sleep<S: Storage>(node: &RawNode<S>) -> Option<LogPosition> {
    let last = node.inspect().last_position();
    let all_have_it = node.inspect().progress().iter().all(|peer| peer.match_index == last.index);
    (node.role() == RoleKind::Leader && all_have_it && is_idle_at(node, last)).then_some(last)
}

/// Returns whether a member stops ticking when this notice arrives.
pub fn accepts_sleep<S: Storage>(node: &RawNode<S>, from: NodeId, notice: LogPosition) -> bool {
    node.leader() == Some(from) && node.term() == notice.term && is_idle_at(node, notice)
}

fn is_idle_at<S: Storage>(node: &RawNode<S>, last: LogPosition) -> bool {
    let status = node.inspect().basic_status();
    (status.last, status.applied) == (last.index, last.index)
        && status.pending_reads == 0
        && status.transferee.is_none()
        && !node.has_ready()
}

/// Call this for each group once a machine is known to be dead, and let the group tick again.
pub fn on_machine_dead<S: Storage>(node: &mut RawNode<S>, group: usize, dead: NodeId) {
    if node.leader() != Some(dead) || node.forget_leader().is_err() {
        return;
    }
    // All survivors choose the same successor, and the groups are spread among them.
    let mut survivors = node.inspect().conf_state().voters;
    survivors.retain(|voter| *voter != dead);
    if survivors.get(group % survivors.len().max(1)) == Some(&node.id()) {
        // If this node may not campaign, the election timeouts decide.
        let _ = node.campaign();
    }
}
