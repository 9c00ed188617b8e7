//! Finds the voters that could replace this leader.

use raft_core::{PeerStatus, RawNode, Storage};
use raft_proto::{Index, NodeId};

use crate::parts::peers::Peers;
use crate::parts::raft_ext::RaftExt;
use crate::parts::roster::Roster;
use crate::protocol::report::Report;

/// Another voter that responds, has its full vote, and reaches a majority.
pub(crate) struct Follower<'a> {
    pub(crate) id: NodeId,
    /// The last entry that it has stored.
    pub(crate) matched: Index,
    /// The number of members that the leader reaches, and this voter doesn't.
    pub(crate) stranded: usize,
    pub(crate) report: Option<&'a Report>,
}

/// Returns the peers that could take over.
pub(crate) fn followers<'a>(
    progress: &[PeerStatus],
    has_policy: bool,
    is_isolated: impl Fn(NodeId) -> bool,
    raft: &RawNode<impl Storage>,
    roster: &Roster,
    peers: &'a Peers,
    now: u64,
) -> Vec<Follower<'a>> {
    let since = now.saturating_sub(raft.timeouts(1));
    let is_available = |peer: &PeerStatus| {
        if !has_policy {
            return peer.recently_active;
        }
        // The core's flag has a gap after each quorum check.
        peers.last_active(peer.id).is_some_and(|at| at >= since)
            && peers.is_connected(peer.id)
            && roster.conf_state().voters.contains(&peer.id)
    };
    let voters = progress.iter().filter(|it| it.id != raft.id() && !it.is_learner && it.caught_up);
    let (links, mut served) = (peers.links(), Vec::from_iter(progress.iter().map(|it| it.id)));
    served.retain(|id| !is_isolated(*id));
    let can_win = |id| raft.membership().voters().is_quorum(|voter| !links.is_down(id, voter));
    let follower = |&PeerStatus { id, match_index: matched, .. }: &PeerStatus| Follower {
        id,
        matched,
        stranded: links.missing(id, &served),
        report: peers.report(id),
    };
    voters.filter(|it| is_available(it) && can_win(it.id)).map(follower).collect()
}
