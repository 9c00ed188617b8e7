//! Stops a node whose log belongs to another history than its leader's, as after disks were restored from
//! copies.
//!
//! A node holds back the messages of each new leader until it has compared their
//! [timelines](crate::address_book::timeline). So it stops before it stores, applies or acknowledges anything of another
//! history. A leader sends its timeline ahead of its first entries, and again on request.
//!
//! A follower without [`Driver::detect_divergence`] compares nothing. Its leader notices only if it
//! acknowledges more than the leader has, and then [challenges](Divergence::challenges) it.

use std::collections::BTreeMap;

use raft_core::{RoleKind, StepError, Storage};
use raft_proto::{AppendEntries, AppendEntriesReply, Body, Entry, Index, LogPosition, Message, NodeId, Term};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Driver, Fatal, admin};
use crate::address_book::timeline::Timeline;
use crate::address_book::{AddressBook, members};
use crate::machine::Machine;
use crate::protocol::comparison::{Comparison, Step};
use crate::protocol::relay::Relay;

/// The number of messages that wait for a leader's timeline. The leader repeats those that are dropped.
const MAX_HELD: usize = 8;

/// The number of entries and of bytes in which to look for the id of a term that isn't applied yet. Only a
/// few empty entries precede the id.
const SEARCHED_ENTRIES: u64 = 64;
const SEARCHED_BYTES: u64 = 16 << 10;

/// The comparisons of this node's log with others.
#[derive(Debug, Default)]
pub(super) struct Divergence {
    pub(super) is_enabled: bool,
    /// The last term for which this node has sent its timeline, and the last whose id it has appended.
    announced: Term,
    identified: Term,
    /// The connected nodes that have sent messages as leaders.
    leaders: BTreeMap<NodeId, Leader>,
    /// The followers under suspicion, with the highest index that each has acknowledged.
    suspects: BTreeMap<NodeId, Index>,
    /// The challenges that aren't sent yet.
    challenges: Vec<Message>,
    /// The reason why this node must stop.
    pub(super) found: Option<Fatal>,
}

#[derive(Debug, Default)]
struct Leader {
    /// The last term in which its timeline has matched.
    matched: Term,
    /// The tick of the last request for its timeline.
    asked: Option<u64>,
    held: Vec<Message>,
}

impl Divergence {
    /// Forgets a node's timeline, because the node may return with another disk and lead the same term again.
    pub(super) fn on_disconnected(&mut self, id: NodeId) {
        self.leaders.remove(&id);
    }

    /// Notes why the core has refused a message.
    pub(super) fn on_refusal(&mut self, from: NodeId, error: &StepError) {
        if let StepError::AckBeyondLog { acked, .. } = error {
            self.suspects.insert(from, *acked);
        } else if let StepError::ConflictsWithCommitted { index } = error {
            self.found = Some(Fatal::Diverged { index: *index });
        }
    }

    /// Returns the messages to send, if there are any.
    ///
    /// # Errors
    /// Returns the reason if this node must stop.
    pub(super) fn work(&mut self) -> Result<Option<Vec<Message>>, Fatal> {
        match &self.found {
            Some(reason) => Err(reason.clone()),
            None => Ok((!self.challenges.is_empty()).then(|| std::mem::take(&mut self.challenges))),
        }
    }

    /// Returns whether this leader of `term` must ignore a message, because it is from a suspect. Then
    /// replies with an append that continues an entry of no term. That is a conflict for a node whose commit
    /// index is there. A node that has started again with an empty disk rejects it, which ends the suspicion.
    pub(super) fn challenges(&mut self, message: &Message, term: Term) -> bool {
        let suspect = self.suspects.get_mut(&message.from).filter(|_| message.term <= term);
        let Some(acknowledged) = suspect else { return false };
        if let Body::AppendEntriesReply(reply) = message.body {
            match reply {
                AppendEntriesReply::Rejected { rejected, .. } if rejected == *acknowledged => {
                    self.suspects.remove(&message.from);
                    return false;
                }
                AppendEntriesReply::Accepted { index }
                | AppendEntriesReply::AcceptedProvisionally { index } => {
                    *acknowledged = index.max(*acknowledged);
                }
                AppendEntriesReply::Rejected { .. } | AppendEntriesReply::SnapshotWanted { .. } => {}
            }
        }
        let append =
            AppendEntries { prev: LogPosition::new(Term::ZERO, *acknowledged), ..AppendEntries::default() };
        self.challenges.push(Message {
            from: message.to,
            to: message.from,
            term,
            body: Body::AppendEntries(append),
        });
        true
    }
}

/// Returns whether only a leader sends such a message.
pub(super) fn is_from_leader(body: &Body) -> bool {
    match body {
        // The core's notes have this mark. With them, a candidate asks its voters to confirm their votes.
        Body::Heartbeat(heartbeat) => heartbeat.context.get(8..15) != Some(b"RAFTNOT"),
        Body::AppendEntries(_) | Body::InstallSnapshot(_) | Body::ReadIndexReply(_) | Body::TimeoutNow => {
            true
        }
        _ => false,
    }
}

/// Returns the id of a term, if this is the entry that carries it.
pub(super) fn term_id(entry: &Entry) -> Option<u64> {
    AddressBook::decode(&admin::change_of(entry)?.context).term_id
}

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Compares this node's log with that of each leader, and its [digest](crate::StateMachine::digest) with
    /// those of the other members. If this node differs, [`work`](Driver::work) returns a
    /// [divergence](Fatal::is_divergence). Call this on all nodes, before the first input.
    ///
    /// Your loop must send the [`relays`](Driver::relays), report the peers' connections and protocols, and
    /// run each [`due_digest`](Driver::due_digest). [`Config::seed`](raft_core::Config::seed) must differ at
    /// each start. A new leader refuses writes until it has applied the entries of earlier terms.
    pub fn detect_divergence(&mut self) {
        self.divergence.is_enabled = true;
    }

    /// Returns whether a peer knows [`Relay::Compare`].
    pub(super) fn can_compare(&self, peer: NodeId) -> bool {
        self.peers.connected.contains(&peer) && self.protocol_of(peer) > 0
    }

    fn tell(&mut self, peer: NodeId, step: Step) {
        self.forwarding.post(peer, Relay::Compare(Comparison(step)));
    }

    pub(super) fn tell_members(&mut self, step: &Step) {
        let peers: Vec<_> = members(&self.roster.conf_state).filter(|id| self.can_compare(*id)).collect();
        peers.into_iter().for_each(|peer| self.tell(peer, step.clone()));
    }

    /// Queues the comparisons that a leader begins.
    pub(super) fn begin_comparisons(&mut self) {
        if !self.divergence.is_enabled || self.raft.role() != RoleKind::Leader {
            return;
        }
        if std::mem::replace(&mut self.divergence.announced, self.raft.term()) != self.raft.term() {
            self.leader_timeline().iter().for_each(|step| self.tell_members(step));
            self.digests.hurry();
        }
        self.request_digests();
    }

    pub(super) fn on_comparison(&mut self, from: NodeId, Comparison(step): Comparison) {
        match step {
            Step::TimelineWanted => self.leader_timeline().into_iter().for_each(|step| self.tell(from, step)),
            Step::DigestWanted(index) => self.on_digest_wanted(index.into()),
            _ if !self.divergence.is_enabled => {}
            Step::Timeline(term, commit, other) => self.on_timeline(from, term.into(), commit.into(), &other),
            Step::Digest(index, digest) => self.on_digest(from, index.into(), digest),
        }
    }

    fn own_term_id(&self) -> u64 {
        xxh3_64_with_seed(&self.raft.term().get().to_le_bytes(), self.raft.config().seed)
    }

    /// Appends the id of this leader's term if it is due. Returns whether commands may follow.
    ///
    /// The id travels in a membership change that changes nothing, because all releases can apply that. A
    /// joint configuration admits none and may last, so commands don't wait for its end.
    pub(super) fn identify_term(&mut self) -> bool {
        let is_due = self.divergence.is_enabled && self.divergence.identified != self.raft.term();
        if !is_due || self.raft.role() != RoleKind::Leader || self.raft.membership().voters().is_joint() {
            return true;
        }
        if self.raft.inspect().has_pending_conf_change() {
            return false;
        }
        let facts = AddressBook { term_id: Some(self.own_term_id()), ..AddressBook::default() };
        // After an error, as during a transfer, the core refuses commands too.
        if self.propose_facts(&facts).is_ok() {
            self.divergence.identified = self.raft.term();
        }
        true
    }

    /// Returns the message, unless it must wait for its sender's timeline.
    pub(super) fn admit(&mut self, message: Message) -> Option<Message> {
        let from = message.from;
        if !self.divergence.is_enabled
            || !is_from_leader(&message.body)
            || self.divergence.leaders.get(&from).is_some_and(|leader| message.term <= leader.matched)
            || self.protocol_of(from) == 0
        {
            return Some(message);
        }
        self.wake();
        let leader = self.divergence.leaders.entry(from).or_default();
        if self.raft.last_index().is_zero() {
            leader.matched = message.term;
            return Some(message);
        }
        if leader.held.len() == MAX_HELD {
            // A snapshot is expensive to repeat.
            let cheap = leader.held.iter().position(|held| !matches!(held.body, Body::InstallSnapshot(_)));
            leader.held.remove(cheap.unwrap_or(0));
        }
        leader.held.push(message);
        if leader.asked.replace(self.ticks) != Some(self.ticks) {
            self.tell(from, Step::TimelineWanted);
        }
        None
    }

    fn on_timeline(&mut self, from: NodeId, term: Term, commit: Index, other: &Timeline) {
        let (own, last) = self.timeline();
        // A leader that was replaced may lack the entries that were committed after its own.
        let committed = self.raft.commit_index().min(if term < self.raft.term() { commit } else { last });
        if let Some(index) = own.conflict(other, committed, last) {
            self.divergence.found = Some(Fatal::Diverged { index });
            return;
        }
        let leader = self.divergence.leaders.entry(from).or_default();
        leader.matched = leader.matched.max(term);
        leader.held.retain(|message| message.term >= term);
        std::mem::take(&mut leader.held).into_iter().for_each(|message| self.step(message));
    }

    /// Returns the timeline to send, if this node leads. It has the term's id even before the log does.
    fn leader_timeline(&self) -> Option<Step> {
        let (mut timeline, last) = (self.raft.role() == RoleKind::Leader).then(|| self.timeline())?;
        timeline.identify(self.raft.term(), self.own_term_id());
        let step = Step::Timeline(self.raft.term().get(), self.raft.commit_index().get(), timeline);
        (last == self.raft.last_index()).then_some(step)
    }

    /// Returns the timeline of the log, and the index up to which it holds. That is the last index, unless
    /// the log can't be read, or a received snapshot is replacing it.
    fn timeline(&self) -> (Timeline, Index) {
        let (mut timeline, mut known) = (self.roster.book.timeline.clone(), self.delivery.handed);
        while let Some(end) = self.end_of_term(known.index.next()) {
            let first = known.index.next();
            if end.term != known.term {
                timeline.begin_term(LogPosition::new(end.term, first));
            }
            let stored = self.raft.storage().last_index().unwrap_or_default();
            let until = end.index.min(stored).min(Index::new(first.get().saturating_add(SEARCHED_ENTRIES)));
            if first <= until
                && let Ok(entries) = self.raft.storage().entries(first..until.next(), SEARCHED_BYTES)
                // The storage may still have entries that the core has replaced.
                && let Some(id) = entries.iter().filter(|entry| entry.term == end.term).find_map(term_id)
            {
                timeline.identify(end.term, id);
            }
            known = end;
        }
        (timeline, known.index)
    }

    /// Returns the last entry with the same term as the one at this index.
    fn end_of_term(&self, index: Index) -> Option<LogPosition> {
        let log = self.raft.inspect();
        let (term, mut low, mut high) = (log.term_at(index)?, index.get(), log.last_index().get());
        while low < high {
            let middle = high - (high - low) / 2;
            if log.term_at(Index::new(middle))? == term { low = middle } else { high = middle - 1 }
        }
        Some(LogPosition::new(term, Index::new(low)))
    }
}
