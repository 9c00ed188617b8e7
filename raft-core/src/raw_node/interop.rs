//! Calls for programs that run beside raft-rs or etcd's library, or imitate them.

use alloc::sync::Arc;

use raft_proto::{ConfChange, LogPosition, Payload};

use super::RawNode;
use crate::error::ProposeError;
use crate::report::ConfChangeProposal;
use crate::storage::Storage;

/// Calls for programs that run beside [raft-rs](crate::guide::from_raft_rs) or
/// [etcd's library](crate::guide::from_etcd), or imitate them. [`RawNode::interop`] returns it. A new program
/// needs none of them.
#[derive(Debug)]
pub struct Interop<'a, S> {
    pub(super) node: &'a mut RawNode<S>,
}

impl<S: Storage> Interop<'_, S> {
    /// Tells this node that every other node [vouches for its storage](RawNode::vouch_for_storage) at each
    /// start, as plain Raft assumes. Such nodes never have to catch up. So as a leader, it no longer refuses
    /// a change of the voters with [`VotersCatchingUp`](crate::ConfChangeRefusal::VotersCatchingUp), and
    /// doesn't wait for both of two voters before it applies the change to them. **A lost disk can then lose
    /// writes.**
    ///
    /// That suits programs that come from etcd's library or from raft-rs, and add one voter right after the
    /// other. As there, the cluster then stalls if a majority of the new voters doesn't run. The effect ends
    /// with a restart.
    pub fn vouch_for_peers(&mut self) {
        self.node.raft.common.switches.vouch_for_peers = true;
    }

    /// Reports that another node knows the entry at `position` to be committed. The nodes of raft-rs say so
    /// in their requests for votes, for example.
    ///
    /// If this commits a membership change in its log, a node that doesn't lead applies it without waiting
    /// for a leader. So a promoted learner can campaign. Otherwise the call has no effect.
    ///
    /// Call it only if this node's term is at least that of the other node, or becomes so with the next
    /// input. A candidate could otherwise win its term with the voters of a later one.
    pub fn report_committed(&mut self, position: LogPosition) {
        self.node.raft_mut().report_committed(position);
    }

    /// Proposes a membership change in the older format, which changes one node. See
    /// [`propose_conf_change`](RawNode::propose_conf_change).
    ///
    /// # Errors
    /// Returns the same errors as [`propose`](RawNode::propose).
    pub fn propose_conf_change_v1(&mut self, change: ConfChange) -> Result<ConfChangeProposal, ProposeError> {
        self.node.propose_change(Payload::ConfChange(Arc::new(change)))
    }
}
