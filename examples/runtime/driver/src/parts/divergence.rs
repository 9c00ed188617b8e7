//! Stops a node whose log belongs to another history than its leader's, as after disks were restored from
//! copies.
//!
//! A node holds back the messages of each new leader until it has compared their
//! [timelines](Timeline). So it stops before it stores, applies or acknowledges anything of another
//! history. A leader sends its timeline ahead of its first entries, and again on request.
//!
//! A follower without `Driver::detect_divergence` compares nothing. Its leader notices only if it
//! acknowledges more than the leader has, and then [challenges](Divergence::challenges) it.

pub(crate) mod digests;
pub(crate) mod voters;

use std::collections::BTreeMap;

use raft_core::{RawNode, StepError, Storage};
use raft_disk::AddressBook;
use raft_disk::internal::{Timeline, change_of};
use raft_proto::{AppendEntries, AppendEntriesReply, Body, Entry, Index, LogPosition, Message, NodeId, Term};
use slog::{Logger, error};
use voters::Mismatch;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::peers::Peers;
use super::raft_ext::RaftExt;
use super::roster::Roster;
use crate::fatal::Fatal;
use crate::parts::part::{Moment, Part};
use crate::protocol::comparison::Step;
use crate::protocol::relay::Outbox;

/// The number of messages that wait for a leader's timeline. The leader repeats those that are dropped.
const MAX_HELD: usize = 8;

/// The number of entries and of bytes in which to look for the id of a term that isn't applied yet. Only a
/// few empty entries precede the id.
const SEARCHED_ENTRIES: u64 = 64;
const SEARCHED_BYTES: u64 = 16 << 10;

/// The comparisons of this node's log with others.
#[derive(Debug, Default)]
pub(crate) struct Divergence {
    is_enabled: bool,
    /// The last term for which this node has sent its timeline, and the last whose id it has appended.
    announced: Term,
    identified: Term,
    /// The connected nodes that have sent messages as leaders.
    leaders: BTreeMap<NodeId, Leader>,
    /// The followers under suspicion, with the highest index that each has acknowledged.
    suspects: BTreeMap<NodeId, Index>,
    /// The challenges that aren't sent yet.
    challenges: Vec<Message>,
    /// Whether the last comparison of the voters has found a difference.
    has_other_voters: bool,
    /// The reason why this node must stop.
    found: Option<Fatal>,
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
    pub(crate) fn enable(&mut self) {
        self.is_enabled = true;
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Notes that this node's state differs from that of a majority.
    pub(crate) fn on_digest_mismatch(&mut self, index: Index) {
        self.found = Some(Fatal::DigestMismatch { index });
    }

    /// Handles the result of a comparison of the voters.
    pub(crate) fn on_voters_compared(&mut self, mismatch: Option<Mismatch>, roster: &Roster, log: &Logger) {
        let is_known = std::mem::replace(&mut self.has_other_voters, mismatch.is_some());
        let Some(Mismatch { peer, is_outvoted, .. }) = mismatch else { return };
        if !is_known {
            let own: Vec<u64> = roster.conf_state().voters.iter().map(|id| id.get()).collect();
            error!(log, "the nodes count different voters"; "peer" => peer.get(), "own" => ?own);
        }
        if is_outvoted && self.is_enabled {
            self.found = Some(Fatal::OtherVoters);
        }
    }

    /// Forgets a node's timeline, because the node may return with another disk and lead the same term again.
    pub(crate) fn on_disconnected(&mut self, id: NodeId) {
        self.leaders.remove(&id);
    }

    /// Notes why the core has refused a message.
    pub(crate) fn on_refusal(&mut self, from: NodeId, error: &StepError) {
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
    pub(crate) fn work(&mut self) -> Result<Option<Vec<Message>>, Fatal> {
        match &self.found {
            Some(reason) => Err(reason.clone()),
            None => Ok((!self.challenges.is_empty()).then(|| std::mem::take(&mut self.challenges))),
        }
    }

    /// Returns whether this leader of `term` must ignore a message, because it is from a suspect. Then
    /// replies with an append that continues an entry of no term. That is a conflict for a node whose commit
    /// index is there. A node that has started again with an empty disk rejects it, which ends the suspicion.
    pub(crate) fn challenges(&mut self, message: &Message, term: Term) -> bool {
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

    /// Returns true once in each term, when the leader must send its timeline.
    pub(crate) fn announce(&mut self, term: Term) -> bool {
        std::mem::replace(&mut self.announced, term) != term
    }

    /// Returns whether this node leads, and takes no commands until it has appended the id of its term.
    pub(crate) fn owes_term_id(&self, raft: &RawNode<impl Storage>) -> bool {
        self.is_enabled
            && self.identified != raft.term()
            && raft.leads()
            && !raft.membership().voters().is_joint()
    }

    /// Appends the id of this leader's term if it is due. Returns whether commands may follow.
    ///
    /// The id travels in a membership change that changes nothing, because the state machine never sees that.
    /// A joint configuration admits none and may last, so commands don't wait for its end.
    pub(crate) fn identify_term<S: Storage>(
        &mut self,
        raft: &mut RawNode<S>,
        propose: impl FnOnce(&AddressBook, &mut RawNode<S>) -> bool,
    ) -> bool {
        if !self.owes_term_id(raft) {
            return true;
        }
        if raft.inspect().has_pending_conf_change() {
            return false;
        }
        let facts = AddressBook { term_id: Some(own_term_id(raft)), ..AddressBook::default() };
        // After an error, as during a transfer, the core refuses commands too.
        if propose(&facts, raft) {
            self.identified = raft.term();
        }
        true
    }

    /// Returns whether a message is from a leader whose timeline this node has yet to compare.
    pub(crate) fn is_unverified(&self, message: &Message, peers: &Peers) -> bool {
        self.is_enabled
            && is_from_leader(&message.body)
            && self.leaders.get(&message.from).is_none_or(|leader| message.term > leader.matched)
            && peers.has_met(message.from)
    }

    /// Holds back such a message, and asks for the timeline. Returns it if this node's log is empty.
    pub(crate) fn hold(
        &mut self,
        message: Message,
        last: Index,
        now: u64,
        out: &mut Outbox,
    ) -> Option<Message> {
        let from = message.from;
        let leader = self.leaders.entry(from).or_default();
        if last.is_zero() {
            leader.matched = message.term;
            return Some(message);
        }
        if leader.held.len() == MAX_HELD {
            // A snapshot is expensive to repeat.
            let cheap = leader.held.iter().position(|held| !matches!(held.body, Body::InstallSnapshot(_)));
            leader.held.remove(cheap.unwrap_or(0));
        }
        leader.held.push(message);
        if leader.asked.replace(now) != Some(now) {
            out.push((from, Step::TimelineWanted.into()));
        }
        None
    }

    /// Compares this node's [`timeline`] with that of a leader. Returns the messages that have waited for it.
    pub(crate) fn on_timeline(
        &mut self,
        from: NodeId,
        term: Term,
        commit: Index,
        other: &Timeline,
        (own, last): (Timeline, Index),
        raft: &RawNode<impl Storage>,
    ) -> Vec<Message> {
        // A leader that was replaced may lack the entries that were committed after its own.
        let committed = raft.commit_index().min(if term < raft.term() { commit } else { last });
        if let Some(index) = own.conflict(other, committed, last) {
            self.found = Some(Fatal::Diverged { index });
            return Vec::new();
        }
        let leader = self.leaders.entry(from).or_default();
        leader.matched = leader.matched.max(term);
        leader.held.retain(|message| message.term >= term);
        std::mem::take(&mut leader.held)
    }
}

/// Returns whether only a leader sends such a message.
pub(crate) fn is_from_leader(body: &Body) -> bool {
    match body {
        // With a note, a candidate asks its voters to confirm their votes.
        Body::Heartbeat(_) => !raft_core::is_note(body),
        Body::AppendEntries(_) | Body::InstallSnapshot(_) | Body::ReadIndexReply(_) | Body::TimeoutNow => {
            true
        }
        _ => false,
    }
}

/// Returns the id of a term, if this is the entry that carries it.
pub(crate) fn term_id(entry: &Entry) -> Option<u64> {
    AddressBook::decode(&change_of(entry)?.context).term_id
}

fn own_term_id(raft: &RawNode<impl Storage>) -> u64 {
    xxh3_64_with_seed(&raft.term().get().to_le_bytes(), raft.inspect().config().seed)
}

/// Returns the timeline to send, if this node leads. It has the term's id even before the log does.
pub(crate) fn leader_timeline(
    raft: &RawNode<impl Storage>,
    roster: &Roster,
    handed: LogPosition,
) -> Option<Step> {
    let (mut timeline, last) = raft.leads().then(|| timeline(raft, roster, handed))?;
    timeline.identify(raft.term(), own_term_id(raft));
    let step = Step::Timeline(raft.term().get(), raft.commit_index().get(), timeline);
    (last == raft.inspect().last_index()).then_some(step)
}

/// Returns the timeline of the log, and the index up to which it holds. That is the last index, unless
/// the log can't be read, or a received snapshot is replacing it.
pub(crate) fn timeline(
    raft: &RawNode<impl Storage>,
    roster: &Roster,
    handed: LogPosition,
) -> (Timeline, Index) {
    let (mut timeline, mut known) = (roster.book().timeline.clone(), handed);
    while let Some(end) = end_of_term(raft, known.index.next()) {
        let first = known.index.next();
        if end.term != known.term {
            timeline.begin_term(LogPosition::new(end.term, first));
        }
        let stored = raft.storage().last_index().unwrap_or_default();
        let until = end.index.min(stored).min(Index::new(first.get().saturating_add(SEARCHED_ENTRIES)));
        if first <= until
                && let Ok(entries) = raft.storage().entries(first..until.next(), SEARCHED_BYTES)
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
fn end_of_term(raft: &RawNode<impl Storage>, index: Index) -> Option<LogPosition> {
    let log = raft.inspect();
    let (term, mut low, mut high) = (log.term_at(index)?, index.get(), log.last_index().get());
    while low < high {
        let middle = high - (high - low) / 2;
        if log.term_at(Index::new(middle))? == term { low = middle } else { high = middle - 1 }
    }
    Some(LogPosition::new(term, Index::new(low)))
}

impl Part for Divergence {
    /// Only messages advance a comparison.
    fn needs_ticks(&self, _: &Moment) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{core, id};

    #[test]
    fn the_last_messages_of_a_leader_wait_for_its_timeline_on_each_connection() {
        let (mut part, mut peers, mut out) = (Divergence::default(), Peers::default(), Outbox::new());
        let message = Message { from: id(2), to: id(1), term: Term::new(1), body: Body::TimeoutNow };
        part.enable();
        assert!(!part.is_unverified(&message, &peers), "only a node that has connected can reply");
        peers.set_directory(id(2), crate::Uid(2));
        for now in [1; MAX_HELD].into_iter().chain([2]) {
            assert_eq!(part.hold(message.clone(), Index::new(1), now, &mut out), None);
        }
        assert_eq!(out.len(), 2, "it asks once in each tick");
        let (other, own) = Default::default();
        assert_eq!(part.on_timeline(id(2), message.term, Index::ZERO, &other, own, &core()).len(), MAX_HELD);
        assert!(!part.is_unverified(&message, &peers));
        part.on_disconnected(id(2));
        assert!(part.is_unverified(&message, &peers));
    }

    #[test]
    fn only_a_replaced_leader_may_lack_committed_entries() {
        let (mut raft, term, last) = (core(), Term::new(3), Index::new(1));
        let entries = vec![Entry::normal(term, last, bytes::Bytes::new())].into();
        let body = Body::AppendEntries(AppendEntries { prev: LogPosition::ZERO, entries, commit: last });
        raft.step(Message { from: id(3), to: id(1), term, body }).unwrap();
        for led in [2, 4].map(Term::new) {
            let (mut part, mut own, mut other) = <(Divergence, Timeline, Timeline)>::default();
            own.begin_term(LogPosition::new(term, last));
            other.begin_term(LogPosition::new(led, last));
            part.on_timeline(id(2), led, Index::ZERO, &other, (own, last), &raft);
            assert_eq!(part.work().is_ok(), led < term);
        }
    }

    #[test]
    fn only_the_rejection_of_its_challenge_clears_a_suspect() {
        let (mut part, term) = (Divergence::default(), Term::new(1));
        part.suspects.insert(id(2), Index::new(9));
        for (rejected, is_suspect) in [(8, true), (9, false), (8, false)] {
            let reply =
                AppendEntriesReply::Rejected { rejected: Index::new(rejected), hint: LogPosition::ZERO };
            let message = Message { from: id(2), to: id(1), term, body: Body::AppendEntriesReply(reply) };
            assert_eq!(part.challenges(&message, term), is_suspect);
        }
    }
}
