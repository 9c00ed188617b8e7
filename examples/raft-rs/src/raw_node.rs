//! The methods with which a program drives a node.

use bytes::Bytes;
use protobuf::Message as _;
use raft_core::{ConfChangeProposal, NodeId};
use slog::{Logger, warn};
use tikv_proto::ConfChangeI;
use tikv_proto::eraftpb::{ConfState, Entry, EntryType, Message, MessageType};

use crate::config::Config;
use crate::convert::{self, entry};
use crate::errors::{Error, Result};
use crate::node::Raft;
pub use crate::ready::{LightReady, Ready};
use crate::status::{StateRole, Status};
use crate::storage::{GetEntriesContext, Storage};

/// How the transfer of a snapshot ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotStatus {
    /// The peer has received it.
    Finish,
    /// It failed.
    Failure,
}

/// Returns whether messages of this type never travel between nodes.
pub fn is_local_msg(kind: MessageType) -> bool {
    use MessageType::{MsgBeat, MsgCheckQuorum, MsgHup, MsgSnapStatus, MsgUnreachable};
    [MsgHup, MsgBeat, MsgUnreachable, MsgSnapStatus, MsgCheckQuorum].contains(&kind)
}

/// A node of a Raft cluster. No method panics.
pub struct RawNode<T> {
    /// The state of the node.
    pub raft: Raft<T>,
}

/// # Start and inputs
impl<T: Storage> RawNode<T> {
    /// Starts a node from what its storage holds. If it was killed between its entries and its hard state,
    /// the first [`Ready`] has the repaired hard state.
    ///
    /// # Errors
    /// Returns [`Error::ConfigInvalid`], the error of the storage, or an [`Error::Io`] that says what is
    /// wrong with the stored data.
    pub fn new(config: &Config, store: T, logger: &Logger) -> Result<RawNode<T>> {
        Ok(RawNode { raft: Raft::start(config, store, logger)? })
    }

    /// Starts a node that logs to [`default_logger`](crate::default_logger).
    ///
    /// # Errors
    /// Returns the errors of [`new`](RawNode::new).
    #[cfg(feature = "default-logger")]
    pub fn with_default_logger(config: &Config, store: T) -> Result<RawNode<T>> {
        RawNode::new(config, store, &crate::default_logger())
    }

    /// Advances the clock by one tick. Returns whether there is a [`Ready`].
    #[inline]
    pub fn tick(&mut self) -> bool {
        self.raft.tick()
    }

    /// Handles a message from another node, or a request of this one in the form of a message.
    ///
    /// # Errors
    /// Returns [`Error::StepLocalMsg`], [`Error::StepPeerNotFound`], [`Error::ProposalDropped`], the error of
    /// the storage, or an [`Error::Io`] that says why the message is invalid. The message then has no effect.
    #[inline]
    pub fn step(&mut self, mut message: Message) -> Result<()> {
        self.raft.receive(&mut message)
    }

    /// Starts an election. If this node may not campaign, it logs why.
    ///
    /// # Errors
    /// Returns the error of the storage.
    pub fn campaign(&mut self) -> Result<()> {
        self.raft.campaign()
    }

    /// Proposes a command. Its entry has this context.
    ///
    /// # Errors
    /// Returns [`Error::ProposalDropped`] if there is no leader that takes it.
    pub fn propose(&mut self, context: Vec<u8>, data: Vec<u8>) -> Result<()> {
        let bytes =
            entry::bytes_of(&mut Entry { context: context.into(), data: data.into(), ..Entry::default() });
        self.raft.with(|core| core.propose(bytes)).map(drop).map_err(|why| self.raft.dropped(why))
    }

    /// Proposes a membership change. If it isn't possible now, the leader logs why, and appends an empty
    /// entry.
    ///
    /// # Errors
    /// Returns [`Error::ProposalDropped`] if there is no leader that takes it, or if it can't be decoded.
    pub fn propose_conf_change(&mut self, context: Vec<u8>, change: impl ConfChangeI) -> Result<()> {
        let (kind, data) = match change.as_v1() {
            Some(single) => (EntryType::EntryConfChange, single.write_to_bytes()?),
            None => (EntryType::EntryConfChangeV2, change.as_v2().write_to_bytes()?),
        };
        let mut proposed = Entry { context: context.into(), data: data.into(), ..Entry::default() };
        proposed.set_entry_type(kind);
        let change = entry::change_in(&proposed).ok_or(Error::ProposalDropped)?;
        let proposal = self.raft.with(|core| core.propose_conf_change(change));
        if let ConfChangeProposal::Refused { reason, .. } = proposal.map_err(|why| self.raft.dropped(why))? {
            warn!(self.raft.logger, "membership change refused"; "node" => self.raft.id, "why" => %reason);
        }
        Ok(())
    }

    /// Applies a committed membership change, and returns the members to store. To decline a change, don't
    /// call this before [`advance_apply`](RawNode::advance_apply).
    ///
    /// # Errors
    /// Returns [`Error::ConfChangeError`] if the change breaks a rule, or if no committed entry has it.
    pub fn apply_conf_change(&mut self, change: &impl ConfChangeI) -> Result<ConfState> {
        let unknown = || Error::ConfChangeError("the change has an unknown kind or transition".to_owned());
        let change = entry::change_to_core(&change.as_v2()).ok_or_else(unknown)?;
        let members =
            self.raft.apply_change(&change).map_err(|why| Error::ConfChangeError(why.to_string()))?;
        Ok(convert::members_from_core(&members))
    }

    /// Requests a linearizable read. The answer comes in [`Ready::read_states`]. If there will be none, the
    /// node logs why.
    pub fn read_index(&mut self, context: Vec<u8>) {
        self.raft.read_index(Bytes::from(context));
    }

    /// Transfers the leadership to a voter. If that isn't possible, the node logs why.
    pub fn transfer_leader(&mut self, to: u64) {
        let result = NodeId::new(to).map(|to| self.raft.with(|core| core.transfer_leader(to)));
        let why =
            result.map_or_else(|| Some("0 is no id".to_owned()), |it| it.err().map(|why| why.to_string()));
        if let Some(why) = why {
            warn!(self.raft.logger, "no transfer"; "node" => self.raft.id, "to" => to, "why" => why);
        }
    }

    /// Asks the leader for a snapshot of the whole log. Until it arrives, the node stops appending and
    /// delivering entries, except around an election. If it wins, the request is dropped.
    ///
    /// # Errors
    /// Returns [`Error::RequestSnapshotDropped`] unless this node follows a leader, and waits for no
    /// snapshot.
    pub fn request_snapshot(&mut self) -> Result<()> {
        self.raft.request_snapshot()
    }

    /// Lets a leader send heartbeats now.
    pub fn ping(&mut self) {
        self.raft.with(|core| core.ping());
    }

    /// Reports that a message to a peer couldn't be delivered.
    pub fn report_unreachable(&mut self, peer: u64) {
        if let Some(peer) = NodeId::new(peer) {
            self.raft.with(|core| core.report_unreachable(peer));
        }
    }

    /// Reports how the transfer of a snapshot to a peer ended.
    pub fn report_snapshot(&mut self, peer: u64, status: SnapshotStatus) {
        let status = match status {
            SnapshotStatus::Finish => raft_core::SnapshotStatus::Finished,
            SnapshotStatus::Failure => raft_core::SnapshotStatus::Failed,
        };
        if let Some(peer) = NodeId::new(peer) {
            self.raft.with(|core| core.report_snapshot(peer, status));
        }
    }

    /// Reports that the storage has loaded entries in the background.
    pub fn on_entries_fetched(&mut self, _context: GetEntriesContext) {
        self.raft.with(|core| core.on_entries_fetched());
    }
}

/// # Outputs and acknowledgements
impl<T: Storage> RawNode<T> {
    /// Returns whether there is work.
    #[inline]
    pub fn has_ready(&self) -> bool {
        self.raft.has_ready()
    }

    /// Returns the work. Each item is returned only once.
    #[inline]
    pub fn ready(&mut self) -> Ready {
        self.raft.ready()
    }

    /// Acknowledges that a `Ready` is durable and applied, and returns the work that follows.
    #[inline]
    pub fn advance(&mut self, ready: Ready) -> LightReady {
        ready.0.finish();
        self.raft.on_all_persisted();
        self.raft.on_applied(self.raft.delivered(), false);
        self.raft.light_ready()
    }

    /// Acknowledges that a `Ready` is durable, and returns the work that follows.
    #[inline]
    pub fn advance_append(&mut self, ready: Ready) -> LightReady {
        ready.0.finish();
        self.raft.on_all_persisted();
        self.raft.light_ready()
    }

    /// Ends a `Ready` whose write goes on in the background. The node keeps its entries until
    /// [`on_persist_ready`](RawNode::on_persist_ready).
    #[inline]
    pub fn advance_append_async(&mut self, ready: Ready) {
        ready.0.finish();
    }

    /// Acknowledges that the `Ready`s up to this [`number`](Ready::number) are durable.
    #[inline]
    pub fn on_persist_ready(&mut self, number: u64) {
        self.raft.on_persisted(number);
    }

    /// Acknowledges that all delivered entries are applied.
    #[inline]
    pub fn advance_apply(&mut self) {
        self.advance_apply_to(self.raft.delivered());
    }

    /// Acknowledges that the entries up to `index` are applied.
    #[inline]
    pub fn advance_apply_to(&mut self, index: u64) {
        self.raft.on_applied(index, true);
    }
}

/// # State and settings
impl<T: Storage> RawNode<T> {
    /// Returns the state of the node.
    pub fn status(&self) -> Status<'_> {
        let raft = &self.raft;
        let progress = (raft.state == StateRole::Leader).then(|| raft.prs());
        Status {
            id: raft.id,
            hs: raft.hard_state(),
            ss: raft.soft_state(),
            applied: raft.raft_log.applied,
            progress,
        }
    }

    /// Returns the program's storage.
    #[inline]
    pub fn store(&self) -> &T {
        self.raft.store()
    }

    /// Returns the program's storage, for a change.
    #[inline]
    pub fn mut_store(&mut self) -> &mut T {
        self.raft.mut_store()
    }

    /// Sets the node's priority in elections.
    pub fn set_priority(&mut self, priority: i64) {
        self.raft.set_priority(priority);
    }

    /// Sets [`Config::skip_bcast_commit`].
    pub fn skip_bcast_commit(&mut self, skips: bool) {
        self.raft.reconfigure(|config| config.skip_commit_broadcast = skips);
    }

    /// Sets [`Config::batch_append`]. With false, each proposal gets a message of its own.
    pub fn set_batch_append(&mut self, batches: bool) {
        self.raft.set_batch_append(batches);
    }
}
