//! The requests of clients and operators: commands, membership changes and reads.

use alloc::sync::Arc;

use bytes::Bytes;
use raft_proto::{ConfChangeV2, Entry, LogPosition, Payload};

use super::RawNode;
use crate::error::ProposeError;
use crate::report::{ConfChangeProposal, Proposal, ReadError, ReadMode};
use crate::storage::Storage;

/// # Requests of clients and operators
impl<S: Storage> RawNode<S> {
    /// Proposes a command for replication to all nodes (§5.3).
    ///
    /// The leader appends the command to its log and returns its position. The position determines [the
    /// outcome](crate#outcome-of-a-proposal), which [`Pending`](crate::Pending) can track for you.
    ///
    /// ```
    /// # use raft_core::{Config, MemoryStorage, NodeId, RawNode};
    /// use raft_core::Proposal;
    ///
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let id = NodeId::new(1).ok_or("node ids start at 1")?;
    /// # let mut node = RawNode::builder(Config::new(id, 42)).start(MemoryStorage::new_cluster([id]))?;
    /// # node.campaign()?;
    /// # while node.has_ready() {
    /// #     let ready = node.ready();
    /// #     node.storage_mut().persist(&ready)?;
    /// #     node.advance(ready)?;
    /// # }
    /// match node.propose("set x 1".into())? {
    ///     Proposal::Appended { term, first, .. } => {
    ///         println!("committed if the entry that is applied at index {first} has term {term}");
    ///     }
    ///     Proposal::Forwarded { to } => println!("forwarded to node {to}: a later Ready has the outcome"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns a [`ProposeError`] if the node can't take the proposal, for example because another node
    /// leads. The command is dropped then, and will never be applied.
    pub fn propose(&mut self, data: Bytes) -> Result<Proposal, ProposeError> {
        self.propose_batch([data])
    }

    /// Proposes several commands at once. They get consecutive indexes, and either all of them are appended
    /// or none.
    ///
    /// # Errors
    /// Returns the same errors as [`propose`](RawNode::propose).
    pub fn propose_batch(&mut self, data: impl IntoIterator<Item = Bytes>) -> Result<Proposal, ProposeError> {
        let entry = |data| Entry { payload: Payload::Normal(data), ..Entry::default() };
        let mut entries = self.raft.common.log.take_buffer();
        let data = data.into_iter();
        if entries.capacity() == 0 {
            entries.reserve_exact(data.size_hint().0);
        }
        entries.extend(data.map(entry));
        let result = self.raft_mut().propose(&mut entries);
        self.raft.common.log.keep_buffer(entries);
        result.map(|(proposal, _)| proposal)
    }

    /// Proposes a membership change (thesis §4). The change takes effect when its entry is applied.
    ///
    /// Each node finds the committed change in its `committed_entries` and passes it to
    /// [`apply_conf_change`](RawNode::apply_conf_change):
    ///
    /// ```
    /// # use raft_core::{Config, MemoryStorage, NodeId, RawNode};
    /// use raft_core::{ConfChangeProposal, ConfChangeV2};
    ///
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let id = NodeId::new(1).ok_or("node ids start at 1")?;
    /// # let mut node = RawNode::builder(Config::new(id, 42)).start(MemoryStorage::new_cluster([id]))?;
    /// # node.campaign()?;
    /// # while node.has_ready() {
    /// #     let ready = node.ready();
    /// #     node.storage_mut().persist(&ready)?;
    /// #     node.advance(ready)?;
    /// # }
    /// let new_node = NodeId::new(2).ok_or("node ids start at 1")?;
    /// let proposal = node.propose_conf_change(ConfChangeV2::add_learner(new_node))?;
    /// if let ConfChangeProposal::Refused { reason, .. } = proposal {
    ///     return Err(reason.to_string().into());
    /// }
    ///
    /// while node.has_ready() {
    ///     let ready = node.ready();
    ///     node.storage_mut().persist(&ready)?;
    ///     for committed in ready.committed() {
    ///         match committed {
    ///             raft_core::Committed::Entry(entry) => {
    ///                 if let Some(change) = entry.payload.as_conf_change() {
    ///                     // All nodes ignore an invalid change.
    ///                     let _ = node.apply_conf_change(&change);
    ///                 }
    ///             }
    ///             raft_core::Committed::Snapshot(_) => return Err("a lone node gets no snapshot".into()),
    ///         }
    ///     }
    ///     node.advance(ready)?;
    /// }
    /// assert!(node.membership().is_learner(new_node));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// A change that isn't possible now is no error. The result is [`ConfChangeProposal::Refused`] with the
    /// reason, and an empty entry is appended in its place.
    ///
    /// # Errors
    /// Returns the same errors as [`propose`](RawNode::propose).
    pub fn propose_conf_change(&mut self, change: ConfChangeV2) -> Result<ConfChangeProposal, ProposeError> {
        self.propose_change(Payload::ConfChangeV2(Arc::new(change)))
    }

    pub(super) fn propose_change(&mut self, payload: Payload) -> Result<ConfChangeProposal, ProposeError> {
        let entry = Entry { payload, ..Entry::default() };
        let result = self.raft_mut().propose(&mut alloc::vec![entry]);
        Ok(match result? {
            (Proposal::Appended { term, last, .. }, None) => {
                ConfChangeProposal::Appended { term, index: last }
            }
            (Proposal::Appended { term, last, .. }, Some(reason)) => {
                ConfChangeProposal::Refused { term, index: last, reason }
            }
            (Proposal::Forwarded { to }, _) => ConfChangeProposal::Forwarded { to },
        })
    }

    /// Requests a linearizable read without a log entry (thesis §6.4).
    ///
    /// The answer arrives in a later `Ready`, with the same `context`: in
    /// [`read_states`](crate::Ready::read_states) with the index to wait for, or in
    /// [`dropped_reads`](crate::Ready::dropped_reads) with a reason. Each accepted read gets exactly one
    /// answer.
    ///
    /// ```
    /// # use raft_core::{Config, MemoryStorage, NodeId, RawNode};
    /// use raft_core::ReadMode;
    ///
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let id = NodeId::new(1).ok_or("node ids start at 1")?;
    /// # let mut node = RawNode::builder(Config::new(id, 42)).start(MemoryStorage::new_cluster([id]))?;
    /// # node.campaign()?;
    /// # while node.has_ready() {
    /// #     let ready = node.ready();
    /// #     node.storage_mut().persist(&ready)?;
    /// #     node.advance(ready)?;
    /// # }
    /// node.read_index("request 7".into(), ReadMode::Quorum)?;
    ///
    /// let ready = node.ready();
    /// for read in &ready.read_states {
    ///     assert_eq!(read.context, "request 7");
    ///     // When everything up to read.index is applied, query the state machine and answer the client.
    ///     assert!(node.applied_index() >= read.index);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns a [`ReadError`] if no leader is known, too many reads are pending, or `mode` isn't enabled.
    pub fn read_index(&mut self, context: Bytes, mode: ReadMode) -> Result<(), ReadError> {
        self.raft_mut().read_index(context, mode)
    }

    /// Notes that you wait for the entry at `position`, because you have forwarded a write by your own means.
    /// A `Ready` then reports it as [overdue](crate::Overdue) if its outcome doesn't arrive.
    /// [`Pending::add_write`](crate::Pending::add_write) calls this.
    pub fn watch_write(&mut self, position: LogPosition) {
        self.raft_mut().watch_write(position);
    }
}
