//! Adds a voter, and waits for it as long as it makes progress.

use std::fmt;
use std::pin::pin;
use std::time::Duration;

use raft_core::PeerState;
use raft_driver::Machine;
use raft_driver::driver::{AdminError, Changed, Member};
use raft_proto::{Index, NodeId};
use serde::{Deserialize, Serialize};
use slog::info;
use tokio::time::timeout;

use super::handle::Host;
use super::remote::Operation;

/// The longest time between two reports.
const REPORT: Duration = Duration::from_secs(1);

/// The progress of a new node, as its leader sees it: see [`Host::add_voter_with`].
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
struct Furthest {
    matched: Index,
    snapshot_bytes: u64,
    /// The number of failed transfers when one of the two last grew.
    failed_transfers: Option<u64>,
}

impl Furthest {
    /// Returns whether this report shows progress. Installing a snapshot counts. So do preparing and
    /// verifying one, unless a transfer has failed and the node hasn't come further since.
    fn is_progress(&mut self, now: &CatchUp) -> bool {
        let bytes = now.snapshot_bytes.unwrap_or(0);
        if now.matched > self.matched || bytes > self.snapshot_bytes {
            (self.matched, self.snapshot_bytes) =
                (self.matched.max(now.matched), self.snapshot_bytes.max(bytes));
            self.failed_transfers = Some(now.failed_transfers);
            return true;
        }
        let has_failed = *self.failed_transfers.get_or_insert(now.failed_transfers) != now.failed_transfers;
        now.is_installing || (now.snapshot_bytes.is_some() && !has_failed)
    }
}

/// # Adding a node
///
/// Only the leader does this, unless you enable [forwarding](crate::HostBuilder::forwarding).
impl<M: Machine> Host<M> {
    /// Adds a node that was started with [`Options::join`](crate::Options::join), and waits until it is a
    /// voter. `addr` is the address at which the others reach it.
    ///
    /// The node first receives the data, which can take long. This waits as long as it makes progress, and
    /// logs that. It gives up after [`Options::timeout`](crate::Options::timeout) without any.
    ///
    /// # Errors
    /// Returns the errors of [`set_member`](Host::set_member).
    pub async fn add_voter(&self, id: NodeId, addr: impl Into<String>) -> Result<Changed, AdminError> {
        let log = &self.node.starter.options.log;
        self.add_voter_with(id, addr, |now| info!(log, "adding a voter"; "progress" => %now)).await
    }

    /// Like [`add_voter`](Host::add_voter), and calls `report` about once a second while the node catches up.
    ///
    /// # Errors
    /// Returns the errors of [`set_member`](Host::set_member).
    pub async fn add_voter_with(
        &self,
        id: NodeId,
        addr: impl Into<String>,
        report: impl FnMut(&CatchUp),
    ) -> Result<Changed, AdminError> {
        let mut member = Member::new(id, true);
        member.addr = Some(addr.into());
        self.set_member_with(member, report).await
    }

    /// Like [`set_member`](Host::set_member), but waits as long as the node makes progress, and calls
    /// `report` about once a second meanwhile. Use it to replace a voter.
    ///
    /// # Errors
    /// Returns the errors of [`set_member`](Host::set_member).
    pub async fn set_member_with(
        &self,
        member: Member,
        mut report: impl FnMut(&CatchUp),
    ) -> Result<Changed, AdminError> {
        let id = member.id;
        let pause = REPORT.min(self.node.starter.options.timeout / 4);
        let mut furthest = Furthest::default();
        loop {
            let mut attempt = pin!(self.set_member(member.clone(), self.deadline()));
            let mut has_moved = false;
            let outcome = loop {
                let outcome = timeout(pause, &mut attempt).await.ok();
                if matches!(
                    outcome,
                    None | Some(Err(AdminError::StillLearner { .. } | AdminError::Unknown(_)))
                ) {
                    let asked =
                        self.operate(Operation::CatchUp(id), self.deadline(), || self.catch_up_here(id));
                    if let Ok(Some(now)) = asked.await {
                        has_moved |= furthest.is_progress(&now);
                        report(&now);
                    }
                }
                if let Some(outcome) = outcome {
                    break outcome;
                }
            };
            // The steps of the request follow from the configuration, so it continues where it has stopped.
            if !(has_moved
                && matches!(outcome, Err(AdminError::StillLearner { .. } | AdminError::Unknown(_))))
            {
                return outcome;
            }
        }
    }

    /// Returns the progress of a member, or `None` if it isn't one yet.
    pub(super) async fn catch_up_here(&self, id: NodeId) -> Result<Option<CatchUp>, AdminError> {
        let seen = self.query(move |driver| {
            (driver.raft().peer(id), driver.raft().commit_index(), driver.prepares_snapshot())
        });
        let (peer, commit, is_prepared) = seen.await.ok_or(AdminError::NotLeader)?;
        let transfers = self.node.transport.transfers(self.group.id, id);
        let is_connected =
            self.node.transport.links().iter().any(|link| link.id == id.get() && link.connected);
        Ok(peer.map(|peer| {
            let is_probed = peer.state == PeerState::Probe && is_connected;
            // After a transfer, the leader probes the snapshot's index until the node acknowledges it.
            let is_installing = is_probed && transfers.done > 0 && peer.match_index.is_zero();
            let snapshot_bytes =
                transfers.sending.or((is_probed && is_prepared && !is_installing).then_some(0));
            CatchUp {
                id,
                matched: peer.match_index,
                commit,
                snapshot_bytes,
                is_installing,
                failed_transfers: transfers.failed,
            }
        }))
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
