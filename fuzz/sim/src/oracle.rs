//! Checks every [`Invariant`] after every event. Each submodule checks one subject and names its invariants.

mod acknowledgements;
mod clients;
mod commits;
mod configurations;
mod cursors;
mod elections;
mod flow;
mod forwards;
mod history;
mod leases;
mod logs;
mod losses;
mod outcomes;
mod precommits;
#[allow(missing_docs, reason = "only the simulator's tests use it from outside")]
pub mod proof;
mod votes;

use raft_core::{
    Body, ConfChangeV2, ConfState, Entry, HardState, Index, LogPosition, Message, NodeId, PeerState, RawNode,
    Ready, RoleKind, Snapshot, SnapshotStatus, Standing, StepError, Storage,
};

use raft_core::Violation as Inconsistency;

use crate::cluster::{LogModel, LogRecord, Node, Raw};
use crate::coverage::{Coverage, Mark};
use crate::invariant::Invariant;
use crate::members::Members;
use crate::network::{Kind, Summary};
use crate::parts::Parts;
use crate::violation::{Check, broken};

pub use clients::{Clients, Operation, Request};
pub use outcomes::Outcome;

/// The state that a check may look at.
pub struct Context<'a, P: Parts> {
    /// All nodes.
    pub nodes: &'a [Node<P>],
    /// The position of the node to which something happened.
    pub at: usize,
    /// The simulated time in microseconds.
    pub now: u64,
    /// The coverage marks.
    pub coverage: &'a Coverage,
}

impl<'a, P: Parts> Context<'a, P> {
    fn node(&self) -> &'a Node<P> {
        &self.nodes[self.at]
    }

    /// Returns the node's core, if it is running.
    fn raw(&self) -> Option<&'a Raw<P>> {
        self.node().raw.as_ref()
    }

    fn hit(&self, mark: Mark) {
        self.coverage.hit(mark);
    }
}

/// The reason for a call of the core.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A tick.
    Tick,
    /// A message of this type.
    Message(Kind),
    /// A request to campaign.
    Campaign,
    /// A completed write.
    Persisted,
    /// An applied membership change.
    Configured,
    /// Anything else.
    Other,
}

/// The state of a node after the last call of its core.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Seen {
    hard: HardState,
    role: Option<RoleKind>,
    applied: Index,
    standing: Option<Standing>,
}

impl Seen {
    fn of(raw: &RawNode<impl Storage>) -> Seen {
        Seen {
            hard: raw.inspect().hard_state(),
            role: Some(raw.role()),
            applied: raw.applied_index(),
            standing: Some(raw.inspect().basic_status().standing),
        }
    }
}

fn memory_of(raw: &RawNode<impl Storage>) -> proof::Memory {
    let role = raw.role();
    proof::Memory {
        hard: raw.inspect().hard_state(),
        log: raw.inspect().last_position(),
        role,
        is_full: raw.inspect().basic_status().standing == Standing::Full,
        members: (role != RoleKind::Follower).then(|| Members::of(raw.membership())),
    }
}

fn stored_by<P: Parts>(node: &Node<P>) -> proof::Stored {
    let compacted = node.disk.look(|log| log.first_index().unwrap_or_default().prev());
    let applied = node.applied_after_restart().max(compacted);
    proof::Stored { hard: node.disk.synced(), log: node.disk.last_position(), applied }
}

/// Checks everything that happens in a simulated cluster.
#[derive(Debug)]
pub struct Oracle {
    /// The clients and their requests.
    pub clients: Clients,
    history: history::History,
    configurations: configurations::Configurations,
    elections: elections::Elections,
    votes: votes::Votes,
    /// `None` once a node has started in a state that the proof doesn't have.
    proof: Option<proof::Proof>,
    outcomes: outcomes::Outcomes,
    flow: flow::Flow,
    forwards: forwards::Forwards,
    precommits: precommits::Precommits,
    logs: Vec<LogModel>,
    seen: Vec<Seen>,
    before_step: Option<elections::BeforeStep>,
    vouched: acknowledgements::Vouched,
    /// The last index that the current append vouches for.
    append: Index,
    /// The entry that the sender of the current heartbeat relies on but that this node lost.
    missing: Option<losses::Missing>,
    /// Whether the current message is a candidate's roll call, which has the form of a heartbeat.
    is_roll_call: bool,
}

impl Oracle {
    /// Returns the checks for a cluster of `nodes` nodes. `base` is the entry before the first one of the
    /// log, and `members` the configuration at that point.
    pub fn new(nodes: usize, members: Members, base: (Index, LogRecord)) -> Oracle {
        Oracle {
            clients: Clients::default(),
            history: history::History::new(base),
            configurations: configurations::Configurations::new(base.0, members),
            elections: elections::Elections::new(nodes),
            votes: votes::Votes::new(nodes),
            proof: Some(proof::Proof::new(nodes, (LogPosition::new(base.1.term, base.0), members))),
            outcomes: outcomes::Outcomes::default(),
            flow: flow::Flow::new(nodes),
            forwards: forwards::Forwards::new(nodes),
            precommits: precommits::Precommits::new(nodes),
            logs: vec![LogModel::default(); nodes],
            seen: vec![Seen::default(); nodes],
            before_step: None,
            vouched: acknowledgements::Vouched::new(nodes),
            append: Index::ZERO,
            missing: None,
            is_roll_call: false,
        }
    }

    /// Returns the highest index that any node has committed.
    pub fn committed(&self) -> Index {
        self.history.last_committed()
    }

    /// Returns the newest configuration that any node has applied.
    pub fn newest_members(&self) -> Members {
        self.configurations.newest()
    }

    /// Returns the index of the newest membership change that any node has applied.
    pub fn changed_at(&self) -> Index {
        self.configurations.changed_at()
    }

    /// Returns the configuration with which the cluster began.
    pub(crate) fn first_members(&self) -> Members {
        self.members_since(Index::ZERO)[0]
    }

    /// Returns whether the cluster still has its first configuration, and no change is in progress.
    pub(crate) fn has_first_members(&self) -> bool {
        self.members_since(Index::ZERO).windows(2).all(|pair| pair[0] == pair[1])
    }

    /// Returns whether a node was ever elected with an empty log.
    pub(crate) fn was_first_leader(&self, at: usize) -> bool {
        self.elections.was_first_leader(at)
    }

    /// Returns the configuration at an index, all later ones, and those that changes in progress may create.
    pub(crate) fn members_since(&self, index: Index) -> Vec<Members> {
        self.configurations.since(index, &self.history)
    }

    /// Returns the index of the last membership change that a quorum of its new voters has applied.
    pub(crate) fn finished_at(&self) -> Index {
        self.configurations.finished()
    }

    /// Returns the number of membership changes that took effect.
    pub fn changes_made(&self) -> u64 {
        self.configurations.made()
    }

    /// Notes that a node was told of a dropped message.
    pub(crate) fn on_unreachable(&mut self, at: usize, peer: usize) {
        self.flow.on_unreachable(at, peer);
    }

    /// Returns the number of terms that had a leader.
    pub fn terms_led(&self) -> usize {
        self.elections.terms_led()
    }

    /// Returns the model of a node's log.
    pub fn log(&self, at: usize) -> &LogModel {
        &self.logs[at]
    }

    /// Checks a node that has just started (`FaithfulRestart`).
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn on_start<P: Parts>(&mut self, cx: &Context<P>) -> Check {
        let Some(raw) = cx.raw() else { return Ok(()) };
        self.logs[cx.at] = self.history.log_on_disk(cx)?;
        cursors::check_start(cx, raw, &self.logs[cx.at])?;
        self.configurations.check(cx, raw)?;
        self.seen[cx.at] = Seen::of(raw);
        self.elections.on_start(cx.at);
        self.flow.on_start(cx.at);
        self.forwards.on_start(cx.at);
        let node = cx.node();
        let is_refounded =
            node.disks > 0 && node.disk.last().is_zero() && !node.machine.conf_state.voters.is_empty();
        self.proof.take_if(|_| is_refounded);
        self.prove(|proof| {
            proof.on_start(node.id);
            proof.on_call(node.id, memory_of(raw))
        })
    }

    fn prove(&mut self, check: impl FnOnce(&mut proof::Proof) -> Check) -> Check {
        self.proof.as_mut().map_or(Ok(()), check)
    }

    /// Forgets the durable votes and the log of a node whose disk was replaced.
    pub fn on_replaced(&mut self, at: usize) {
        self.votes.on_replaced(at);
        if let (Some(proof), Some(id)) = (&mut self.proof, NodeId::new(at as u64 + 1)) {
            proof.on_replaced(id);
        }
        self.logs[at] = LogModel::default();
    }

    /// Notes that a crash may have cost a node entries that it had acknowledged.
    pub(crate) fn on_entries_lost(&mut self, id: NodeId, is_intact: bool) {
        if let Some(proof) = &mut self.proof {
            proof.on_torn(id, is_intact);
        }
    }

    /// Notes that a node's clock has ticked, before the core's reaction is checked.
    pub fn on_tick<P: Parts>(&mut self, cx: &Context<P>) {
        self.elections.on_tick(cx.at);
        self.flow.on_tick(cx.at);
        self.forwards.on_tick(cx.at);
    }

    /// Records the state before the core handles a message.
    pub fn before_step<P: Parts>(&mut self, cx: &Context<P>, summary: &Summary, message: &Message) {
        let Some(raw) = cx.raw() else { return };
        self.is_roll_call = elections::is_roll_call(&message.body);
        self.elections.on_arrival(cx, raw, summary);
        if let Body::InstallSnapshot(install) = &message.body {
            flow::count_snapshot(cx, &install.snapshot, &self.logs[cx.at]);
            self.vouched.on_word(cx.at, message.term, install.snapshot.metadata.index);
        }
        if let Body::AppendEntries(append) = &message.body {
            let before = append.prev.index < raw.commit_index();
            cx.coverage.hit_if(before && message.term == raw.term(), Mark::AppendBeforeCommit);
            self.append = append.entries.last().map_or(append.prev.index, |entry| entry.index);
            let follows = before || self.logs[cx.at].term(append.prev.index) == Some(append.prev.term);
            if follows {
                self.append = self.vouched.on_append(cx.at, raw, message.term, self.append);
            } else {
                self.vouched.on_early(cx.at, message.term, append.prev.index, self.append);
            }
        }
        if let Body::Heartbeat(heartbeat) = &message.body {
            self.missing = losses::missing(message.term, heartbeat, &self.logs[cx.at]);
        }
        if let Some(proof) = &mut self.proof {
            proof.on_arrival(message);
        }
        self.flow.on_arrival(cx.at, raw.term(), message);
        self.precommits.on_arrival(cx, message);
        self.forwards.on_arrival(raw, message);
        if summary.kind == Kind::TransferLeader {
            self.on_transfer_asked(cx.at);
        }
        let last = self.logs[cx.at].last();
        // A leader with a busy caller may have new entries that it hasn't handed out yet.
        let own = LogPosition::new(raw.term(), raw.inspect().last_index());
        let last = if own.index > last.index { own } else { last };
        self.before_step = self.elections.before_step(cx, raw, message, last);
    }

    /// Checks the core's reaction to a message.
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn after_step<P: Parts>(
        &mut self,
        cx: &Context<P>,
        summary: &Summary,
        result: &Result<(), StepError>,
    ) -> Check {
        let Some(raw) = cx.raw() else { return Ok(()) };
        if let Some(before) = self.before_step.take() {
            self.elections.after_step(cx, raw, summary, before)?;
        }
        self.flow.on_stepped(cx.at, result.is_ok());
        self.elections.on_stepped(cx, raw, summary, result.is_ok() && !self.is_roll_call);
        let (before, now) = (self.seen[cx.at].hard.commit, raw.commit_index());
        if summary.kind == Kind::Append && now > before.max(self.append) {
            let id = cx.node().id;
            return broken(
                Invariant::CommitWithinAppend,
                format!("node {id} commits up to {now}, but the append vouches only up to {}", self.append),
            );
        }
        if summary.kind == Kind::Heartbeat && result.is_ok() {
            losses::check_noticed(cx, raw, self.missing.take())?;
        }
        let late = summary.kind == Kind::TimeoutNow && raw.role() != RoleKind::Candidate;
        cx.coverage.hit_if(late, Mark::TimeoutNowLate);
        let took_ticket = self.forwards.on_stepped(cx, raw)?;
        if (took_ticket || summary.kind == Kind::Propose) && result.is_ok() && raw.role() == RoleKind::Leader
        {
            self.flow.check_admission(raw, 0)?;
        }
        if summary.kind == Kind::AppendReply && raw.role() == RoleKind::Leader {
            acknowledgements::check_row(cx, raw, &self.elections, &self.history, summary.from)?;
            self.flow.check_row(cx, raw, summary.from)?;
        }
        Ok(())
    }

    /// Checks a node after any call of its core.
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn on_call<P: Parts>(&mut self, cx: &Context<P>, cause: Cause) -> Check {
        let Some(raw) = cx.raw() else { return Ok(()) };
        self.flow.on_call(cx.at);
        if cause == Cause::Persisted {
            acknowledgements::check_durable(cx, raw, &self.logs[cx.at])?;
        }
        let now = Seen::of(raw);
        let before = std::mem::replace(&mut self.seen[cx.at], now);
        if before == now && cause != Cause::Configured {
            return Ok(());
        }
        cursors::check_monotonic(cx, &before, &now)?;
        losses::check_stillness(cx, raw, &before, &now)?;
        if (before.role, before.hard.term) != (now.role, now.hard.term) {
            let Oracle { elections, history, votes, logs, .. } = self;
            elections.on_role(cx, raw, cause, (&before, &now), history, votes, &logs[cx.at])?;
            if now.role == Some(RoleKind::Leader) {
                // Late votes may elect a leader of an earlier term than the lease's. It can't do any harm,
                // because a quorum ignores its messages.
                leases::check_others(cx, "is elected", false)?;
                self.flow.on_elected(cx, raw, &self.logs[cx.at])?;
            }
        }
        if now.hard.commit > self.history.last_committed() {
            cx.coverage.hit_if(matches!(cause, Cause::Message(Kind::VoteReply)), Mark::CommitLearned);
            leases::check_others(cx, "commits", true)?;
            let entry = LogPosition::new(now.hard.term, now.hard.commit);
            if raw.role() == RoleKind::Follower && self.logs[cx.at].term(entry.index) == Some(entry.term) {
                self.precommits.check_first(cx, entry, self.configurations.at(entry.index))?;
            } else {
                commits::check_count(cx, raw, &self.logs[cx.at])?;
            }
            commits::on_new(cx, raw, before.hard.commit, &mut self.history, &self.logs)?;
            self.forwards.check_commits(&self.history)?;
        } else if now.hard.commit > before.hard.commit && cause == Cause::Message(Kind::VoteReply) {
            cx.hit(Mark::CommitLearned);
        }
        self.prove(|proof| proof.on_call(raw.id(), memory_of(raw)))
    }

    /// Checks a `Ready` (`LeaderAppendOnly`, `LogMatching`, `ContiguousLog`, `Linearizability`).
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn on_ready<P: Parts>(&mut self, cx: &Context<P>, ready: &Ready) -> Check {
        losses::check_ready(cx, ready)?;
        self.forwards.on_ready(cx, ready, &self.history)?;
        if let Some(read) = ready.read_states.iter().find(|read| read.index > self.history.last_committed()) {
            let what =
                format!("node {} confirms a read at the uncommitted index {}", cx.node().id, read.index);
            return broken(Invariant::Linearizability, what);
        }
        if ready.snapshot.is_none() && ready.entries.is_empty() {
            return Ok(());
        }
        let Some(raw) = cx.raw() else { return Ok(()) };
        if let Some(snapshot) = &ready.snapshot {
            self.check_snapshot(snapshot, Invariant::StateMachineSafety)?;
            let metadata = &snapshot.metadata;
            let record = self.history.committed(metadata.index).map(|committed| committed.record);
            self.logs[cx.at] = LogModel::starting_after(metadata.index, record.unwrap_or_default());
        }
        let Oracle { elections, history, logs, .. } = self;
        logs::on_entries(cx, raw, &ready.entries, elections, history, &mut logs[cx.at])?;
        self.prove(|proof| ready.entries.iter().try_for_each(|entry| proof.on_entry(raw.id(), entry)))?;
        if raw.role() == RoleKind::Leader && ready.entries.iter().any(|entry| entry.payload.is_conf_change())
        {
            self.configurations.on_appended(Members::of(raw.membership()), &ready.entries);
            self.configurations.check_single(cx, raw, &self.logs[cx.at])?;
        }
        logs::check_end(cx, raw, &self.logs[cx.at])
    }

    /// Checks that a snapshot holds committed state and the right configuration (`StateMachineSafety`,
    /// `ConfigurationAgreement`).
    fn check_snapshot(&self, snapshot: &Snapshot, invariant: Invariant) -> Check {
        let metadata = &snapshot.metadata;
        let committed = self.history.committed(metadata.index);
        if committed.is_none_or(|committed| committed.record.term != metadata.term) {
            return broken(
                invariant,
                format!("the snapshot at {} doesn't end with a committed entry", snapshot.position()),
            );
        }
        let members = self.configurations.at(metadata.index);
        if Members::of_state(&metadata.conf_state) != members {
            return broken(
                Invariant::ConfigurationAgreement,
                format!(
                    "the snapshot at {} holds the configuration {:?} instead of {members}",
                    snapshot.position(),
                    metadata.conf_state
                ),
            );
        }
        Ok(())
    }

    /// Checks an outgoing message (`VoteOnce`, `PersistBeforeSend`, `MatchAccuracy`, `InflightWindow`).
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn on_send<P: Parts>(&mut self, cx: &Context<P>, message: &Message) -> Check {
        let Some(raw) = cx.raw() else { return Ok(()) };
        self.votes.on_send(cx, raw, message)?;
        self.flow.on_send(cx.at, &message.body);
        match &message.body {
            Body::AppendEntriesReply(reply) => {
                let answer = (message.term, reply);
                acknowledgements::on_reply(cx, raw, answer, &self.vouched, &self.elections, &self.history)?;
            }
            Body::AppendEntries(append) => {
                logs::on_append_sent(cx, raw, message.term, append, &self.elections, &self.history)?;
                self.flow.on_append_sent(cx, raw, message, append)?;
            }
            Body::Heartbeat(heartbeat) => acknowledgements::on_heartbeat(raw, message, heartbeat)?,
            Body::InstallSnapshot(install) => {
                self.check_snapshot(&install.snapshot, Invariant::SnapshotContents)?;
                if !Members::of_state(&install.snapshot.metadata.conf_state).contains(message.to) {
                    return broken(
                        Invariant::SnapshotContents,
                        format!(
                            "the configuration in a snapshot for node {} doesn't contain that node",
                            message.to
                        ),
                    );
                }
            }
            Body::PreVote(_) => self.elections.on_pre_vote_sent(cx.at, message.to),
            Body::TimeoutNow => self.flow.on_timeout_now(raw, message.to)?,
            Body::Ticket(ticket) => self.forwards.on_ticket_sent(cx.at, ticket),
            Body::Propose(_)
            | Body::Receipt(_)
            | Body::RequestVote(_)
            | Body::RequestVoteReply(_)
            | Body::PreVoteReply(_)
            | Body::HeartbeatReply(_)
            | Body::TransferLeader(_)
            | Body::ReadIndex(_)
            | Body::ReadIndexReply(_) => {}
        }
        self.prove(|proof| proof.on_send(raw.id(), message))
    }

    /// Checks a completed write (`VoteOnce`, `MatchAccuracy`). `entries` says whether it contained entries.
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn on_durable<P: Parts>(&mut self, cx: &Context<P>, entries: bool) -> Check {
        self.votes.on_durable(cx)?;
        self.precommits.on_durable(cx);
        self.prove(|proof| proof.on_durable(cx.node().id, stored_by(cx.node())))?;
        match self.elections.last_leader() {
            Some(leader) if entries && leader != cx.at => {
                let there = Context { at: leader, ..*cx };
                let Some(raw) = there.raw() else { return Ok(()) };
                acknowledgements::check_row(&there, raw, &self.elections, &self.history, cx.node().id)
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Checks an entry that a node applies (`StateMachineSafety`, `CursorOrder`, `LeadersCommit`).
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn on_applied<P: Parts>(&self, cx: &Context<P>, entry: &Entry) -> Check {
        commits::on_applied(cx, entry, &self.history)?;
        self.proof.as_ref().map_or(Ok(()), |proof| proof.on_applied(cx.node().id, entry.position()))
    }

    /// Checks the answer and the state of a tested state machine after the entry at `index`. If the entry
    /// repeats a command, `first` is the index at which that took effect (`StateMachineSafety`,
    /// `Linearizability`).
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn on_outcome(&mut self, id: NodeId, index: Index, outcome: Outcome, first: Option<Index>) -> Check {
        self.outcomes.on_applied(id, index, outcome, first)
    }

    /// Checks the state of a tested state machine after restoring a snapshot (`StateMachineSafety`).
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn on_restored(&self, id: NodeId, index: Index, digest: u64) -> Check {
        self.outcomes.on_restored(id, index, digest)
    }

    /// Checks the result of a membership change (`QuorumOverlap`, `ConfigurationAgreement`).
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn on_configured<P: Parts>(
        &mut self,
        cx: &Context<P>,
        index: Index,
        change: &ConfChangeV2,
        result: Option<&ConfState>,
    ) -> Check {
        self.elections.on_configured(cx.at);
        self.flow.on_configured(cx.at, change);
        self.configurations.on_configured(cx, index, change, result)
    }

    /// Checks a node after it has handled an event completely.
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn after_event<P: Parts>(&mut self, cx: &Context<P>, cause: Cause) -> Check {
        let Some(raw) = cx.raw() else { return Ok(()) };
        commits::check_agreement(cx, raw, &self.history, &self.logs[cx.at])?;
        self.configurations.check(cx, raw)?;
        self.configurations.note_finished(cx);
        self.configurations.check_confirmed(cx, raw)?;
        if raw.role() == RoleKind::Leader && cause == Cause::Tick {
            match raw.check_invariants() {
                // The limits may have been lowered since the entries were sent. `flow` checks against the
                // largest ones.
                Ok(()) | Err(Inconsistency::WindowExceeded { .. }) => {}
                Err(violation) => {
                    return broken(
                        Invariant::InternalConsistency,
                        format!("node {}: {violation}", cx.node().id),
                    );
                }
            }
            self.flow.check_leader(cx, raw, &self.logs[cx.at])?;
            self.elections.check_quorum(cx, raw)?;
            for id in Members::of(raw.membership()).all().iter() {
                acknowledgements::check_row(cx, raw, &self.elections, &self.history, id)?;
            }
        }
        self.flow.check_sent(cx)?;
        self.forwards.check_ended(cx, raw)?;
        leases::check(cx)
    }

    /// Checks that a leader had room for a proposal of this size (`UncommittedBytes`).
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn on_proposed(&self, raw: &RawNode<impl Storage>, bytes: u64) -> Check {
        self.flow.check_admission(raw, bytes)
    }

    /// Notes that a node's election timeout was set to `ticks`.
    pub fn on_timeout_set(&mut self, at: usize, ticks: u32) {
        self.elections.on_timeout_set(at, ticks);
    }

    /// Notes that a leader was asked to transfer its leadership.
    pub fn on_transfer_asked(&mut self, at: usize) {
        self.flow.on_transfer_asked(at);
        self.elections.on_transfer_asked(at);
    }

    /// Checks how a leader proceeds after it was told the result of sending a snapshot. `before` is the
    /// peer's replication state before that.
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn on_report(
        raw: &RawNode<impl Storage>,
        peer: NodeId,
        before: PeerState,
        status: SnapshotStatus,
    ) -> Check {
        flow::check_report(raw, peer, before, status)
    }
}
