//! Checks the membership changes that operators request, before the core gets them.

use raft_core::{RawNode, Storage};
use raft_disk::internal::change_of;
use raft_proto::{ConfChangeKind, ConfChangeSingle, ConfChangeV2, Index, NodeId};

use crate::parts::peers::Peers;
use crate::parts::raft_ext::RaftExt;
use crate::parts::roster::Roster;

/// The most bytes of unapplied entries that are searched for a membership change.
const SEARCHED_BYTES: u64 = 1 << 20;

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

/// Returns whether an entry after `applied` may add one of these nodes.
pub(crate) fn may_add(nodes: &[NodeId], applied: Index, raft: &RawNode<impl Storage>) -> bool {
    let last = raft.inspect().last_index();
    if applied >= last {
        return false;
    }
    let entries = raft.storage().entries(applied.next()..last.next(), SEARCHED_BYTES);
    let Some(entries) = entries.ok().filter(|it| it.last().is_some_and(|entry| entry.index == last)) else {
        return true;
    };
    let mut changes = entries.iter().filter_map(change_of).flat_map(|change| change.changes);
    changes.any(|it| it.kind != ConfChangeKind::Remove && it.node.is_some_and(|id| nodes.contains(&id)))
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
