//! The progress of a node that catches up.

use std::fmt;

use raft_core::PeerState;
use raft_disk::GroupId;
use raft_proto::{Index, NodeId};
use serde::{Deserialize, Serialize};

use crate::node::calls::context::Context;

/// The progress of a new node, as its leader sees it: see `Host::set_member_with`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CatchUp {
    /// The new node.
    pub id: NodeId,
    /// The index up to which it has the log.
    pub matched: Index,
    /// The leader's commit index.
    pub commit: Index,
    /// The number of bytes that it has of a snapshot, while one is prepared or sent.
    pub snapshot_bytes: Option<u64>,
    /// Whether it has received a snapshot, and its state machine is installing that.
    pub is_installing: bool,
    /// The number of snapshot transfers to it that have failed.
    pub failed_transfers: u64,
}

impl fmt::Display for CatchUp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CatchUp { id, matched, commit, .. } = self;
        match self.snapshot_bytes {
            _ if self.is_installing => write!(f, "node {id} installs a snapshot"),
            Some(0) => write!(f, "node {id} waits for a snapshot"),
            Some(bytes) => write!(f, "node {id} has received {:.1} MB of a snapshot", bytes as f64 / 1e6),
            None => write!(f, "node {id} has entry {matched} of {commit}"),
        }
    }
}

/// Decides whether a node makes progress.
#[derive(Debug, Default)]
pub(crate) struct Furthest {
    matched: Index,
    snapshot_bytes: u64,
    /// The number of failed transfers when one of the two last grew.
    failed_transfers: Option<u64>,
}

impl Furthest {
    /// Returns whether this report shows progress. Installing a snapshot counts. So do preparing and
    /// verifying one, unless a transfer has failed and the node hasn't come further since.
    pub(crate) fn is_progress(&mut self, now: &CatchUp) -> bool {
        let bytes = now.snapshot_bytes.unwrap_or(0);
        if now.matched > self.matched || bytes > self.snapshot_bytes {
            self.matched = self.matched.max(now.matched);
            self.snapshot_bytes = self.snapshot_bytes.max(bytes);
            self.failed_transfers = Some(now.failed_transfers);
            return true;
        }
        let has_failed = *self.failed_transfers.get_or_insert(now.failed_transfers) != now.failed_transfers;
        now.is_installing || (now.snapshot_bytes.is_some() && !has_failed)
    }
}

impl CatchUp {
    /// Returns the progress of a member, or `None` unless this node leads it.
    pub(super) fn of(cx: &Context<'_>, group: GroupId, id: NodeId) -> Option<CatchUp> {
        let driver = &cx.groups.all.get(&group)?.driver;
        let peer = driver.raft().inspect().peer(id)?;
        let transfers = cx.runtime.transfers(group, id);
        // A node that doesn't run the group sends no reports for it.
        let runs_group = driver.report_of(id).is_some();
        let is_probed = runs_group
            && peer.state == PeerState::Probe
            && cx.runtime.link(id).is_some_and(|it| it.is_connected);
        // After a transfer, the leader probes the snapshot's index until the node acknowledges it.
        let is_installing = is_probed && transfers.done > 0 && peer.match_index.is_zero();
        let is_prepared = is_probed && driver.prepares_snapshot() && !is_installing;
        Some(CatchUp {
            id,
            matched: peer.match_index,
            commit: driver.raft().commit_index(),
            snapshot_bytes: transfers.sending.or(is_prepared.then_some(0)),
            is_installing,
            failed_transfers: transfers.failed,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfers_that_fail_again_and_again_are_no_progress() {
        let mut furthest = Furthest::default();
        for (matched, snapshot_bytes, failed_transfers, is_progress) in [
            (0, None, 3, false),
            (0, Some(0), 3, true),
            (0, Some(50), 3, true),
            (0, Some(50), 3, true),
            (0, Some(40), 4, false),
            (0, Some(50), 4, false),
            (0, Some(60), 5, true),
            (7, None, 5, true),
            (7, None, 5, false),
        ] {
            let (id, matched) = (NodeId::new(4).unwrap(), Index::new(matched));
            let now = CatchUp {
                id,
                matched,
                commit: Index::new(9),
                snapshot_bytes,
                is_installing: false,
                failed_transfers,
            };
            assert_eq!(furthest.is_progress(&now), is_progress, "{now:?}");
        }
    }
}
