//! The order in which the parts see each tick, message, relay and `Ready`.

use raft_core::{AckError, ReadMode, Ready, RoleKind};
use raft_disk::WriteBatch;
use raft_disk::internal::Timeline;
use raft_proto::{Body, Message, NodeId};
use slog::{debug, error, info, warn};

use super::{DiskWrite, Driver, Work};
use crate::applier::{StoredSnapshot, Task};
use crate::fatal::Fatal;
use crate::parts::divergence::is_from_leader;
use crate::parts::forwarding::screening::Forwarded;
use crate::parts::health::bootstrap::log_why_not_begun;
use crate::parts::raft_ext::RaftExt;
use crate::parts::snapshots::late::late_snapshot;
use crate::protocol::relay::Relay;
use crate::request::admin::AdminError;

/// The most by which a message may raise the term. Each election raises it by one, so even a node that missed
/// a thousand elections per second for a month accepts the current term. A term near the largest number would
/// prevent all further elections.
const LONGEST_LEAP: u64 = 1 << 32;

/// # The loop
impl Driver {
    /// Counts a tick. Not needed while the group [is asleep](Driver::is_asleep).
    pub(crate) fn tick(&mut self) {
        self.wake_if_needed();
        self.raft.tick();
        self.ticks = self.ticks.saturating_add(1);
        let (now, applying) = (self.ticks, (self.delivery.applied(), self.delivery.handed().index));
        if self.divergence.owes_term_id(&self.raft) || self.needs_pause() || self.holds_forwarded_writes() {
            self.stages.on_closed(now);
        }
        self.stages.tick(applying, self.forwarding.progress(), &self.raft, &self.peers, now);
        if let Some(leader) = self.clock.leader_to_wake(&self.raft, &self.peers) {
            self.forwarding.wake(leader, &mut self.outbox);
        }
        self.forwarding.tick(self.raft.timeouts(1), &self.peers, &mut self.outbox);
        self.screening.tick(&self.mailbox, &self.raft, &self.peers);
        self.propose_checked();
        self.replace_leader();
        if now.is_multiple_of(self.raft.timeouts(1)) {
            self.prune_callers();
            if self.stages.doubts_quorum(&self.raft, &self.roster, &self.peers, now) {
                self.callers.read(&mut self.raft, ReadMode::Quorum, Vec::new());
            }
            log_why_not_begun(&self.raft, &self.roster, &self.peers, now, &self.log);
        }
        if self.disk.has_recovered(&self.raft) {
            warn!(self.log, "this node has all data again");
        }
        let own = self.send_report();
        if self.leadership.tick(self.raft.leads(), &own, self.peers.reports()) {
            self.transfer_if_due(&own);
        }
        self.complete_address_book();
        self.maintain_list();
        self.notice_disuse();
        self.compare_late_snapshot();
        for (asker, transfer) in self.transfers.take_delayed() {
            self.transfer_for(asker, transfer);
        }
    }

    /// Counts the ticks that have passed. They are several if the process was suspended.
    pub(crate) fn tick_times(&mut self, passed: u32) {
        let count = passed.min(self.max_missed_ticks());
        self.digests.on_suspended(count.saturating_sub(1).into());
        (0..count).for_each(|_| self.tick());
    }

    /// Returns how many ticks to count at once after the process was suspended.
    ///
    /// A leader counts them all, so that its lease expires in time. So does a candidate: its campaign must
    /// end before it counts a vote that a node has since forgotten with its disk. Other nodes count only one,
    /// because campaigning late is better than overlooking a leader whose messages are still waiting.
    pub(crate) fn max_missed_ticks(&self) -> u32 {
        let timeout = self.raft.inspect().config().election_ticks;
        match self.raft.role() {
            // Every timeout has passed after this many.
            RoleKind::Leader | RoleKind::Candidate => timeout.saturating_mul(3),
            RoleKind::Follower | RoleKind::PreCandidate => 1,
        }
    }

    /// Handles a message from another node.
    ///
    /// A snapshot is also valid if its sender has been replaced as leader while it sent it, because it holds
    /// only committed entries. The new leader gets the answer.
    pub(crate) fn step(&mut self, message: Message) {
        if self.awaits_bootstrap && !is_from_leader(&message.body) {
            return;
        }
        self.awaits_bootstrap = false;
        if let Some(snapshot) = late_snapshot(&message, self.raft.term()) {
            return self.on_late_snapshot(snapshot.clone(), Timeline::default());
        }
        // The leader sends these entries again, and slows down if it needs this node for a majority.
        let has_entries = matches!(&message.body, Body::AppendEntries(append) if !append.entries.is_empty());
        if has_entries && (self.delivery.exceeds_backlog(&self.raft) || self.disk.room().is_used_up) {
            return;
        }
        let Some(message) = self.admit(message) else { return };
        self.trace.receiving(&message);
        // This answers a heartbeat from before the leader fell asleep.
        if !matches!(message.body, Body::HeartbeatReply(_)) {
            self.wake();
        }
        if self.raft.leads() && self.divergence.challenges(&message, self.raft.term()) {
            return;
        }
        let from = message.from;
        self.clock.on_message(from);
        self.peers.on_message(from, self.ticks);
        if !self.check_initial_voters(&message) {
            return;
        }
        let confirms_reads = matches!(message.body, Body::HeartbeatReply(_) | Body::ReadIndexReply(_));
        let (now, new) = (self.raft.term().get(), message.term.get());
        let refused = if new.saturating_sub(now) > LONGEST_LEAP {
            Err(format!("it has term {new}, which can't follow term {now}"))
        } else {
            let result = self.raft.step(message);
            result
                .inspect_err(|error| self.divergence.on_refusal(from, error))
                .map_err(|error| error.to_string())
        };
        if confirms_reads {
            self.note_held_echoes();
        }
        // The answer had consequences after all.
        if self.is_asleep() && self.raft.has_ready() {
            self.wake();
        }
        let Err(reason) = refused else { return };
        // Such a peer usually keeps sending, so repetitions are logged at debug level.
        if self.peers.set_refusal(from, &reason) {
            warn!(self.log, "refused a message"; "peer" => from.get(), "reason" => reason,
                "remedy" => "if this repeats, run the same version on both nodes");
        } else {
            debug!(self.log, "refused a message again"; "peer" => from.get(), "reason" => reason);
        }
    }

    /// Handles a relay from another node.
    pub(crate) fn on_relay(&mut self, from: NodeId, relay: Relay) {
        if !matches!(relay, Relay::Report(_) | Relay::Compare(_)) {
            self.wake();
        }
        match relay {
            Relay::Compare(comparison) => self.on_comparison(from, comparison),
            Relay::Report(report) => self.on_report(from, report),
            Relay::Propose { id, term, commands } => {
                self.screen(Forwarded { from, id, term, commands, refused: Vec::new() })
            }
            Relay::Appended { id, first } => self.on_appended(from, id, first, Vec::new()),
            Relay::Screened { id, first, refused } => self.on_appended(from, id, first, refused),
            Relay::Refused { id, reason } => self.forwarding.on_refused(from, id, reason),
            Relay::Call { id, request } if self.raft.leads() && self.raft.inspect().peer(from).is_some() => {
                self.forwarding.on_call(from, id, request);
            }
            Relay::Groups(facts) => self.listing.on_groups(from, *facts, &self.raft),
            Relay::ListGroups => self.outbox.push((from, Relay::Groups(Box::new(self.groups().settled())))),
            Relay::MemberCall { id, request } if self.raft.membership().contains(from) => {
                self.forwarding.on_call(from, id, request);
            }
            Relay::Call { id, .. } | Relay::MemberCall { id, .. } => {
                self.outbox.push((from, Relay::Reply { id, reply: None }))
            }
            Relay::Poll { id, commit } => {
                self.outbox.push((from, Relay::Reply { id, reply: self.answer_poll(commit) }));
            }
            Relay::Inquiry { id } => {
                self.reply(from, id, serde_json::to_vec(&self.health()).unwrap_or_default().into());
            }
            Relay::Reply { id, reply } => {
                self.forwarding.end_call(from, id, reply.ok_or(AdminError::NotLeader));
            }
        }
    }

    /// Returns the relays to send. Send them before the messages of the next `work`, through the same
    /// connection as entries.
    pub(crate) fn relays(&mut self) -> Vec<(NodeId, Relay)> {
        self.propose_checked();
        self.begin_comparisons();
        std::mem::take(&mut self.outbox)
    }

    /// Returns what to do next, or `None` until the next input. Also applies committed commands, and answers
    /// their callers.
    ///
    /// # Errors
    /// Returns the reason if the node can't continue.
    pub(crate) fn work(&mut self) -> Result<Option<Work>, Fatal> {
        self.wake_if_needed();
        if let Some(messages) = self.divergence.work()? {
            return Ok(Some(Work { messages, write: None }));
        }
        self.deliver()?;
        self.identify_term();
        let applied = self.delivery.applied();
        self.membership.advance(self.group, applied, &mut self.raft, &self.roster, &self.peers, self.ticks);
        if !self.raft.has_ready() {
            if let Some(leader) = self.raft.leader() {
                self.transfers.led_by(leader);
            }
            return Ok(None);
        }
        let mut ready = self.raft.ready();
        self.delivery.withhold_acknowledgements(&mut ready, self.raft.id());
        if !ready.entries.is_empty() || !ready.read_states.is_empty() {
            self.wake();
        }
        // Each call has a deadline of its own, which may be later.
        ready.overdue = None;
        self.report(&ready);
        self.disk.on_ready(ready.number);
        self.delivery.on_ready(&ready);
        if ready.snapshot_needed.is_some() && !self.machine.profile().is_on_disk {
            self.snapshots.want();
        }
        if let Some(snapshot) = &ready.snapshot {
            self.snapshots.on_received(snapshot);
        }
        self.trace.sending(&ready.messages);
        let batch = WriteBatch {
            group: self.group,
            snapshot: ready.snapshot,
            entries: ready.entries,
            hard_state: ready.hard_state,
        };
        let mut write = None;
        if !batch.is_empty() || !ready.persisted_messages.is_empty() {
            self.disk.on_write(ready.number, batch.hard_state, self.ticks);
            let messages = ready.persisted_messages;
            write = Some(DiskWrite { number: ready.number, batch, sync: ready.must_sync, messages });
        } else if self.disk.is_idle() {
            self.raft.on_persisted(ready.number)?;
        }
        Ok(Some(Work { messages: ready.messages, write }))
    }

    /// Passes on the events in a `Ready`.
    pub(super) fn report(&mut self, ready: &Ready) {
        self.trace.committed(self.raft.commit_index(), self.raft.term());
        if let Some(error) = &ready.storage_error {
            error!(self.log, "the log can't be read"; "reason" => %error,
                "remedy" => "fix the reason; after an input/output error, replace the disk");
            self.disk.on_unreadable(error, self.raft.storage(), self.ticks, self.raft.timeouts(1));
        }
        for dropped in &ready.dropped_reads {
            debug!(self.log, "read dropped"; "reason" => %dropped.reason);
        }
        if let Some(lost) = ready.data_loss.filter(|_| self.disk.on_data_lost()) {
            error!(self.log, "this node has lost acknowledged data; the leader sends it again";
                "acknowledged" => lost.acknowledged.get(), "last" => lost.last.get(),
                "remedy" => "wait until the node is healthy, and replace the disk if this happens again");
        }
        for outcome in &ready.transfers {
            info!(self.log, "leadership transfer ended"; "to" => outcome.to.get(), "end" => %outcome.end);
            self.transfers.transferred(*outcome);
        }
        self.note_echoes(ready);
        self.stages.on_ready(ready);
        self.callers.on_reads(ready);
        self.answer_reads();
    }

    /// Handles that everything up to this [`DiskWrite`] is durable. If it included a snapshot, pass that for
    /// the [`Applier`](super::Applier) to install.
    ///
    /// # Errors
    /// Returns an [`AckError`] if the number is wrong.
    pub(crate) fn written(&mut self, number: u64, snapshot: Option<StoredSnapshot>) -> Result<(), AckError> {
        if let Some(snapshot) = snapshot {
            self.skip_to(&snapshot.metadata, &snapshot.book);
            // Otherwise `work` stops the node.
            if self.upgrades.check(&self.roster, &self.peers).is_ok() {
                self.mailbox.push(Task::Install(snapshot));
            }
        }
        let done = self.disk.on_persisted(number, self.ticks);
        self.raft.on_persisted(done)
    }
}
