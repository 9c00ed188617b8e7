//! Checks the membership changes that operators request, before the core gets them.

use raft_core::{RawNode, Storage};
use raft_proto::{ConfChangeKind, ConfChangeSingle, ConfChangeV2, NodeId};

use crate::parts::peers::Peers;
use crate::parts::raft_ext::RaftExt;
use crate::parts::roster::Roster;

/// Explains why a leader refuses these changes unless they are forced.
pub(crate) fn objection(
    changes: &[ConfChangeSingle],
    raft: &RawNode<impl Storage>,
    roster: &Roster,
    peers: &Peers,
    now: u64,
) -> Option<String> {
    missing_majority(changes, raft, roster, peers, now).or_else(|| outdated(changes, roster, peers))
}

/// Returns whether an unapplied entry adds one of these nodes, or `None` if this node can't tell yet.
pub(crate) fn will_add(nodes: &[NodeId], raft: &RawNode<impl Storage>) -> Option<bool> {
    let mut changes = raft.inspect().unapplied_conf_changes()?.into_iter().flat_map(|change| change.changes);
    Some(changes.any(|it| it.kind != ConfChangeKind::Remove && it.node.is_some_and(|id| nodes.contains(&id))))
}

/// Explains why the voters after this change would be no majority. `None` if they would be one, or if
/// this node can't tell.
fn missing_majority(
    changes: &[ConfChangeSingle],
    raft: &RawNode<impl Storage>,
    roster: &Roster,
    peers: &Peers,
    now: u64,
) -> Option<String> {
    let me = raft.id();
    let next = ConfChangeV2 { changes: changes.to_vec(), ..ConfChangeV2::default() };
    let next = raft.membership().apply(&next).ok().filter(|_| raft.leader() == Some(me))?;
    let since = now.saturating_sub(raft.timeouts(2));
    let is_alive = |id: NodeId| {
        // A new node sends nothing until it is a member.
        let is_new = !roster.contains(id);
        let is_active = peers.last_active(id).is_some_and(|tick| tick >= since);
        id == me || is_active || (is_new && peers.is_connected(id))
    };
    let voters = next.voters().incoming.voters();
    let silent: Vec<String> = voters.iter().filter(|id| !is_alive(**id)).map(ToString::to_string).collect();
    let alive = voters.len().saturating_sub(silent.len());
    (alive < next.voters().incoming.size()).then(|| {
        format!(
            "the cluster would stop, because only {alive} of its {} voters would respond (not node {})",
            voters.len(),
            silent.join(", ")
        )
    })
}

/// Explains why a node that this change adds would stop: it doesn't know the commands of the others.
fn outdated(changes: &[ConfChangeSingle], roster: &Roster, peers: &Peers) -> Option<String> {
    let version = roster.book().command_version();
    let added = changes.iter().filter(|single| single.kind != ConfChangeKind::Remove);
    let outdated = added.filter_map(|single| single.node).find(|id| peers.lacks(*id, version));
    outdated.map(|id| {
        format!(
            "node {id} runs an earlier version of the program, which doesn't know all commands: \
             update it first"
        )
    })
}
