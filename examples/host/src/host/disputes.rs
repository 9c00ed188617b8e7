//! Ends a node whose peers show that it runs with the wrong data directory.

use std::sync::Arc;

use raft_driver::disk::DiskError;
use raft_driver::internal::handshake::Claims;
use raft_driver::{Fatal, Machine};

use super::handle::{Host, Node};
use super::input::Input;
use crate::transport::hello::Dispute;

const RETIRED: &str = "the node has used another data directory since, as after a start without its volume";

impl<M: Machine> Host<M> {
    /// Declares that this node's cluster replaces an earlier one, whose members then can't stop the node by
    /// claiming it. Call this if you restore data through writes to a bootstrapped cluster. A
    /// [`NewCluster`](crate::backup::NewCluster) doesn't need it. Blocks for one sync.
    ///
    /// # Errors
    /// Returns a [`DiskError`] if the declaration can't be stored.
    pub fn ignore_claims(&self) -> Result<(), DiskError> {
        self.node.starter.snapshots.marks().establish()
    }
}

/// Returns the task that marks the directory and ends the node. Call this before the node writes.
pub(super) fn watch<M: Machine>(node: Arc<Node<M>>) -> impl Future<Output = ()> {
    let mut claims = Claims::new(node.starter.reader.last_index().is_zero());
    let mut disputes = node.transport.disputes.subscribe();
    async move {
        let (starter, marks) = (&node.starter, node.starter.snapshots.marks());
        let (marked, mut failure) = loop {
            match disputes.recv().await {
                Ok(Dispute::Retired) if starter.settings.repairs() => {
                    break (marks.retire(RETIRED), Fatal::Damaged { reason: RETIRED.to_owned() }.to_string());
                }
                // While the node replays its log, its voters are those of the past.
                Ok(Dispute::Claimed(other)) if starter.reader.is_bootstrapped() && node.first.has_data() => {
                    let voters = node.first.published.borrow().members.voters.len();
                    if let Some(by) = claims.on_refused(&other, node.transport.started.elapsed(), voters)
                        && !marks.is_established()
                    {
                        let reason = Fatal::SecondCluster { claimed_by: by }.to_string();
                        break (starter.snapshots.quarantine().impose(&reason), reason);
                    }
                }
                // The node has the sender, so an error only means that some disputes were skipped.
                Ok(_) | Err(_) => {}
            }
        };
        if let Err(unmarked) = marked {
            failure = format!("{failure} (and {unmarked})");
        }
        // Sending fails only if the node has stopped already.
        let _ = node.inputs.send(Input::Failed(failure)).await;
    }
}
