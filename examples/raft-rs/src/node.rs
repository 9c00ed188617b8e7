//! The node as programs reach it through the field `raft`: its state, and its inputs.

mod output;
mod request;

use std::ops::Deref;
use std::sync::OnceLock;

use raft_core::{CampaignError, ProposeError, RoleKind, StartError, StepError};
use slog::{Logger, debug, error, warn};
use tikv_proto::eraftpb::{HardState, Message, MessageType};

use crate::config::{Config, Timeouts, saturated};
use crate::convert::message::{self, Receiver};
use crate::convert::{self, entry};
use crate::errors::{self, Error, Result};
use crate::log::{Core, LogState, RaftLog, Reason};
use crate::status::{ProgressTracker, SoftState, StateRole};
use crate::storage::Storage;
use output::Output;
use request::Request;

/// A node. It derefs to the fields of [`RaftCore`].
pub struct Raft<T> {
    /// The leader, or [`INVALID_ID`](crate::INVALID_ID). Assign that to make a follower forget its leader.
    /// The next input takes any other assignment back, and logs an error.
    pub leader_id: u64,
    fields: RaftCore<T>,
    /// Built when a program asks for it.
    tracker: OnceLock<Box<ProgressTracker>>,
    timeouts: Option<Timeouts>,
    request: Request,
    output: Output,
}

/// The fields of [`Raft`]. They can only be read.
pub struct RaftCore<T> {
    /// The id of this node.
    pub id: u64,
    /// The current term.
    pub term: u64,
    /// The current role.
    pub state: StateRole,
    /// The log.
    pub raft_log: RaftLog<T>,
    /// The logger of this node.
    pub logger: Logger,
}

impl<T> Deref for Raft<T> {
    type Target = RaftCore<T>;

    fn deref(&self) -> &RaftCore<T> {
        &self.fields
    }
}

impl<T: Storage> Raft<T> {
    pub(crate) fn start(config: &Config, store: T, logger: &Logger) -> Result<Raft<T>> {
        let settings = config.to_core(store.first_index()?.saturating_sub(1))?;
        // Whether it joins is known only afterwards. For a node that doesn't, that has no effect.
        let applied = settings.applied.get();
        let log = LogState { store, committed: 0, applied, reason: Reason::Start, joins: true };
        // Programs don't store whether a node is catching up, so they get the guarantees of plain Raft.
        let builder =
            Core::builder(settings).vouch_for_storage(true).vouch_for_peers(true).ignore_gray_failures(true);
        // They expect a membership change as soon as it is committed, and store its result themselves.
        let core = builder.sync_changes(false).logger(logger).start(log).map_err(|error| match error {
            StartError::Storage(error) => errors::from_core(error),
            other => Error::invalid(other),
        })?;
        let (output, raft_log, logger) = (Output::new(&core), RaftLog { core }, logger.clone());
        let fields = RaftCore { id: config.id, term: 0, state: StateRole::Follower, raft_log, logger };
        let mut raft = Raft {
            leader_id: 0,
            fields,
            tracker: OnceLock::new(),
            timeouts: config.own_timeouts(),
            request: Request::Ended,
            output,
        };
        raft.refresh();
        raft.collect_unapplied();
        Ok(raft)
    }

    #[inline]
    pub(crate) fn core(&self) -> &Core<T> {
        &self.fields.raft_log.core
    }

    /// Calls the core, and updates the fields.
    #[inline(always)]
    pub(crate) fn with<R>(&mut self, call: impl FnOnce(&mut Core<T>) -> R) -> R {
        self.check_leader();
        let result = call(&mut self.fields.raft_log.core);
        self.refresh();
        result
    }

    /// Like [`with`](Raft::with), for frequent calls. Returns the error in a box, because moving it is slow.
    #[inline(always)]
    fn try_with<E>(
        &mut self,
        call: impl FnOnce(&mut Core<T>) -> std::result::Result<(), E>,
    ) -> Option<Box<E>> {
        self.with(
            #[inline(always)]
            |core| match call(core) {
                Ok(()) => None,
                Err(e) => Some(Box::new(e)),
            },
        )
    }

    #[inline]
    fn check_leader(&mut self) {
        if self.leader_id != convert::number(self.core().leader()) {
            self.on_leader_assigned();
        }
    }

    #[cold]
    fn on_leader_assigned(&mut self) {
        if self.leader_id != 0 || self.fields.raft_log.core.forget_leader().is_err() {
            error!(self.logger, "an assignment to leader_id was taken back"; "node" => self.id);
        }
        self.refresh();
    }

    #[inline]
    fn refresh(&mut self) {
        let RaftCore { term, state, raft_log: RaftLog { core }, .. } = &mut self.fields;
        (*term, *state, self.leader_id) =
            (core.term().get(), StateRole::of(core.role()), convert::number(core.leader()));
        let now = (core.commit_index().get(), core.applied_index().get(), core.membership().is_empty());
        let log = core.storage_mut();
        (log.committed, log.applied, log.joins) = now;
        log.reason = if *state == StateRole::Leader { Reason::Leading } else { Reason::Following };
        self.forget_tracker();
    }

    #[inline]
    fn forget_tracker(&mut self) {
        if self.tracker.get_mut().is_some() {
            self.tracker = OnceLock::new();
        }
    }

    /// Advances the clock by one tick. Returns whether there is a [`Ready`](crate::Ready).
    #[inline]
    pub fn tick(&mut self) -> bool {
        self.check_leader();
        if let Some(timeouts) = &mut self.timeouts {
            let core = &mut self.fields.raft_log.core;
            core.set_election_timeout(timeouts.instead_of(core.basic_status().election_timeout));
        }
        if self.request != Request::Ended {
            self.review_request();
        }
        let core = &mut self.fields.raft_log.core;
        core.tick();
        // Nothing that the fields show changes without a `Ready`.
        if core.has_ready() {
            self.refresh();
            self.lead_if_alone();
        }
        self.has_ready()
    }

    /// Handles a message from another node, or a request of this one in the form of a message.
    ///
    /// # Errors
    /// Returns [`Error::StepLocalMsg`], [`Error::StepPeerNotFound`], [`Error::ProposalDropped`], the error of
    /// the storage, or an [`Error::Io`] that says why the message is invalid. The message then has no effect.
    #[inline(always)]
    pub fn step(&mut self, mut m: Message) -> Result<()> {
        self.step_borrowed(&mut m)
    }

    fn step_borrowed(&mut self, m: &mut Message) -> Result<()> {
        let kind = message::kind_of(m).ok_or_else(|| Error::invalid("the message has an unknown type"))?;
        let is_own = m.from == 0 || m.from == self.id;
        match kind {
            MessageType::MsgPropose if is_own && !m.entries.iter().any(entry::is_change) => {
                let commands = m.entries.iter_mut().map(entry::bytes_of);
                let result = self.with(|core| core.propose_batch(commands));
                return result.map(drop).map_err(|why| self.dropped(why));
            }
            MessageType::MsgReadIndex if is_own && m.log_term == 0 => {
                self.read_index(message::read_context(m)?);
                return Ok(());
            }
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => {
                self.with(|core| core.report_committed(convert::position(m.commit_term, m.commit)));
            }
            MessageType::MsgAppendResponse if m.request_snapshot > 0 => {
                // The request is outdated, or will be repeated. A follower of tikv's crate would take the
                // snapshot for the response to its next one, and drop entries that it has acknowledged.
                if self.prs().get(m.from).is_some_and(|peer| m.index < peer.matched) {
                    return Ok(());
                }
                self.fields.raft_log.core.storage_mut().reason = Reason::Request(m.request_snapshot);
            }
            // A removed node can learn of its removal from the entries for its successor at the same address.
            // An append holds for any follower of its sender, unlike a heartbeat or a vote.
            MessageType::MsgAppend if m.from == self.leader_id && m.term == self.term => m.to = self.id,
            MessageType::MsgTimeoutNow => self.suspend_request(),
            _ => {}
        }
        let core = self.core();
        let (joins, has_leases) = (self.raft_log.joins, core.config().lease_reads);
        let message =
            message::to_core(kind, m, Receiver { id: core.id(), term: core.term(), joins, has_leases })?;
        let Some(error) = self.try_with(|core| core.step(message)) else { return Ok(()) };
        Err(match *error {
            StepError::UnknownPeer(_) => Error::StepPeerNotFound,
            StepError::Proposal(why) => self.dropped(why),
            StepError::Storage(error) => errors::from_core(error),
            other => Error::invalid(other),
        })
    }

    #[cold]
    pub(crate) fn dropped(&self, why: ProposeError) -> Error {
        debug!(self.logger, "proposal dropped"; "node" => self.id, "why" => %why);
        Error::ProposalDropped
    }

    pub(crate) fn read_index(&mut self, context: bytes::Bytes) {
        let leases = self.core().config().lease_reads;
        let mode = if leases { raft_core::ReadMode::Lease } else { raft_core::ReadMode::Quorum };
        if let Err(why) = self.fields.raft_log.core.read_index(context, mode) {
            warn!(self.logger, "read dropped"; "node" => self.id, "why" => %why);
        }
    }

    pub(crate) fn campaign(&mut self) -> Result<()> {
        self.suspend_request();
        match self.with(Core::campaign) {
            Ok(()) => self.lead_if_alone(),
            Err(CampaignError::AlreadyLeader) => {}
            Err(CampaignError::Storage(error)) => return Err(errors::from_core(error)),
            Err(why) => warn!(self.logger, "no campaign"; "node" => self.id, "why" => %why),
        }
        Ok(())
    }

    /// Starts a campaign. The only voter of a cluster wins it at once.
    pub fn become_candidate(&mut self) {
        if let Err(why) = self.campaign() {
            error!(self.logger, "no campaign"; "node" => self.id, "why" => %why);
        }
    }

    /// Makes the only voter of a cluster its leader. Any other node has to win its campaign first, and logs
    /// an error.
    pub fn become_leader(&mut self) {
        if self.core().role() == RoleKind::Follower {
            self.become_candidate();
        }
        if let Some(why) = self.why_not_leader() {
            error!(self.logger, "become_leader can't replace an election"; "node" => self.id, "why" => %why);
        }
    }

    /// Explains why this node doesn't lead. `None` if it does.
    pub fn why_not_leader(&self) -> Option<String> {
        self.core().inspect().why_not_leader().map(|why| why.to_string())
    }

    /// Answers the core's other questions, for example why an entry isn't committed.
    pub fn inspect(&self) -> raft_core::Inspect<'_, LogState<T>> {
        self.core().inspect()
    }

    /// Returns the term, the vote and the commit index, stored or not.
    pub fn hard_state(&self) -> HardState {
        convert::hard_state_from_core(self.core().hard_state())
    }

    /// Returns the role and the leader.
    pub fn soft_state(&self) -> SoftState {
        SoftState { leader_id: self.leader_id, raft_state: self.state }
    }

    /// Returns the members, and on a leader the progress of each.
    pub fn prs(&self) -> &ProgressTracker {
        let core = self.core();
        self.tracker.get_or_init(|| Box::new(ProgressTracker::new(core.conf_state(), &core.progress())))
    }

    /// Returns whether this node is a voter.
    pub fn promotable(&self) -> bool {
        self.core().membership().is_voter(self.core().id())
    }

    /// Returns whether this node leads, and an earlier membership change may be unapplied.
    pub fn has_pending_conf(&self) -> bool {
        self.inspect().has_pending_conf_change()
    }

    /// Returns whether the last committed entry is of the current term.
    pub fn commit_to_current_term(&self) -> bool {
        self.raft_log.term(self.raft_log.committed).is_ok_and(|term| term == self.term)
    }

    /// Returns whether the last applied entry is of the current term.
    pub fn apply_to_current_term(&self) -> bool {
        self.raft_log.term(self.raft_log.applied).is_ok_and(|term| term == self.term)
    }

    /// Returns the number of reads that wait for confirmation.
    pub fn pending_read_count(&self) -> usize {
        self.core().pending_reads()
    }

    /// Returns the bytes that this leader has appended and not yet applied.
    pub fn uncommitted_size(&self) -> usize {
        usize::try_from(self.core().uncommitted_bytes()).unwrap_or(usize::MAX)
    }

    /// Returns the program's storage.
    #[inline]
    pub fn store(&self) -> &T {
        &self.core().storage().store
    }

    /// Returns the program's storage, for a change.
    #[inline]
    pub fn mut_store(&mut self) -> &mut T {
        &mut self.fields.raft_log.core.storage_mut().store
    }

    /// Sets the node's priority in elections.
    pub fn set_priority(&mut self, priority: i64) {
        self.reconfigure(|config| config.priority = priority);
    }

    /// Sets [`Config::check_quorum`].
    pub fn set_check_quorum(&mut self, check_quorum: bool) {
        self.reconfigure(|config| config.check_quorum = check_quorum);
    }

    /// Sets [`Config::max_committed_size_per_ready`], in bytes.
    pub fn set_max_committed_size_per_ready(&mut self, size: u64) {
        self.reconfigure(|config| config.max_committed_bytes = size.max(1));
    }

    /// Sets how many messages may be in flight to a peer, at least one, while this node leads.
    pub fn adjust_max_inflight_msgs(&mut self, peer: u64, messages: usize) {
        if let Some(peer) = raft_core::NodeId::new(peer) {
            self.with(|core| core.set_max_inflight(peer, saturated(messages).max(1)));
        }
    }

    pub(crate) fn reconfigure(&mut self, change: impl FnOnce(&mut raft_core::Config)) {
        if let Err(why) = self.with(|core| core.reconfigure(change)) {
            error!(self.logger, "setting not changed"; "node" => self.id, "why" => %why);
        }
    }
}
