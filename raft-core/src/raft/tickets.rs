//! Tickets, by which a follower learns what became of a forwarded proposal. This is the follower's half, and
//! `leader/tickets.rs` the leader's.
//!
//! ```text
//!   follower                          leader of term T
//!      │────────── greeting ─────────────▶│  once in each term, at the first contact
//!      │◀───────── receipt 0 ─────────────│  "I take your tickets"
//!      │────── ticket n, term T ─────────▶│  appends or refuses, and remembers which
//!      │◀───────── receipt n ─────────────│  the index, or the reason
//! ```
//!
//! Only the leader of the ticket's term acts on it, and only once. No node leads a term twice, so that
//! leader's memory is the whole truth, and nothing is stored.
//!
//! The greeting has the form of a read, so a leader without tickets repeats it. That leader gets plain
//! proposals, whose outcome is unknown. Until the follower knows which kind it has, it holds its proposals.
//!
//! Without a receipt, the follower inquires after each election timeout. An inquiry that overtakes its ticket
//! cancels it, so the first one waits longer while large tickets may be in flight. Once an entry of a later
//! term is committed, the log decides.
//!
//! On the wire, a ticket is a heartbeat reply, which does nothing in a later term. As a proposal with more
//! fields, a node that has restarted with a version without tickets would append it, although its sender has
//! reported it as lost.

use alloc::collections::VecDeque;

use raft_proto::{Body, Entries, Index, LogPosition, NodeId, Propose, Receipt, Term, Ticket};

use super::common::Common;
use super::context::Greeting;
use super::receipt;
use crate::error::ProposeError;
use crate::outcome::{ForwardEnd, ForwardOutcome};
use crate::storage::Storage;
use crate::trace::debug;

/// The number of election timeouts after which a proposal without a receipt is given up.
const MAX_TIMEOUTS: u64 = 4;

/// The payload that may take an election timeout to reach the leader, as for the leader's large appends.
const BYTES_PER_TIMEOUT: u64 = 2560 << 10;

/// The most election timeouts by which large tickets delay an inquiry. One inquiry still leaves in time.
const MAX_DELAY: u64 = MAX_TIMEOUTS - 2;

/// The proposals of this node's caller that wait for a receipt. They outlive roles and terms.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Forwards {
    /// The number of the last proposal.
    last: u64,
    /// What is known about the leader of a term.
    link: Option<(Term, Link)>,
    /// Sorted by number, and so by term. Those that are held come last.
    waiting: VecDeque<Forward>,
    /// The payload bytes of those that are held.
    held_bytes: u64,
    /// The tick at which their ages are checked.
    check_at: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Link {
    /// The leader was last greeted at this tick, and hasn't answered.
    Greeted(u64),
    /// It takes tickets.
    Tickets,
    /// It takes only plain proposals.
    Plain,
}

#[derive(Clone, Debug, Hash)]
struct Forward {
    number: u64,
    to: NodeId,
    term: Term,
    /// The entries up to here existed before the proposal.
    after: Index,
    /// The tick of the proposal.
    since: u64,
    /// The size of its payload.
    bytes: u64,
    /// The tick of the next inquiry, once the proposal has waited for an election timeout.
    inquire_at: Option<u64>,
    /// The entries, until they are sent.
    held: Option<Entries>,
}

impl Forwards {
    pub(super) fn last(&self) -> u64 {
        self.last
    }

    pub(super) fn is_unused(&self) -> bool {
        self.last == 0 && self.link.is_none()
    }

    /// Returns the first tick at which something may be due.
    pub(super) fn next_due(&self) -> u64 {
        if self.waiting.is_empty() { u64::MAX } else { self.check_at }
    }

    fn link<S: Storage>(&self, common: &Common<S>) -> Option<Link> {
        let link = self.link.filter(|(term, _)| *term == common.term()).map(|(_, link)| link);
        if common.rules().uses_tickets { link } else { Some(Link::Plain) }
    }

    /// Asks the leader whether it takes tickets, unless that is known or was asked in this tick.
    pub(super) fn greet<S: Storage>(&mut self, common: &mut Common<S>, leader: NodeId) {
        let tick = common.clock.now();
        if self.link(common).is_none_or(|link| matches!(link, Link::Greeted(at) if at < tick)) {
            self.link = Some((common.term(), Link::Greeted(tick)));
            let greeting = Greeting { incarnation: common.incarnation, tick };
            common.forward(common.id(), leader, Body::ReadIndex(greeting.encode()));
        }
    }

    /// Handles the answer of this term's leader to a greeting, and sends what was held.
    pub(super) fn on_greeted<S: Storage>(&mut self, common: &mut Common<S>, takes_tickets: bool) {
        if let Some((term, link @ Link::Greeted(_))) = &mut self.link
            && *term == common.term()
        {
            *link = if takes_tickets { Link::Tickets } else { Link::Plain };
            for forward in self.take_held() {
                self.send(common, forward, takes_tickets);
            }
        }
    }

    /// Forwards a proposal of this node's caller, or holds it until the leader has answered a greeting.
    pub(super) fn propose<S: Storage>(
        &mut self,
        common: &mut Common<S>,
        to: NodeId,
        entries: Entries,
    ) -> Result<(), ProposeError> {
        self.greet(common, to);
        let link = self.link(common).filter(|link| !matches!(link, Link::Greeted(_)));
        let bytes = entries.payload_len();
        if link.is_none() {
            let limit = common.config.max_uncommitted_bytes;
            if self.held_bytes > 0 && self.held_bytes.saturating_add(bytes) > limit {
                return Err(ProposeError::OverUncommittedLimit { limit });
            }
            self.held_bytes = self.held_bytes.saturating_add(bytes);
        }
        let (term, last, since) = (common.term(), common.log.last(), common.clock.now());
        if self.waiting.is_empty() {
            self.check_at = since.saturating_add(common.clock.election_ticks().into());
            common.clock.wake();
        }
        // An entry of the leader's term shows that its log had reached that index.
        let after = if last.term == term { last.index } else { common.log.committed() };
        self.last = self.last.saturating_add(1);
        let (number, held) = (self.last, Some(entries));
        let forward = Forward { number, to, term, after, since, bytes, inquire_at: None, held };
        match link {
            Some(link) => self.send(common, forward, link == Link::Tickets),
            None => self.waiting.push_back(forward),
        }
        Ok(())
    }

    fn send<S: Storage>(&mut self, common: &mut Common<S>, mut forward: Forward, with_ticket: bool) {
        let (entries, to) = (forward.held.take().unwrap_or_default(), forward.to);
        if with_ticket {
            let floor = self.waiting.front().unwrap_or(&forward).number;
            forward.send_ticket(common, floor, entries);
            self.waiting.push_back(forward);
        } else {
            common.forward(common.id(), to, Body::Propose(Propose { entries }));
            forward.end(common, ForwardEnd::Unknown { to });
        }
    }

    fn take_held(&mut self) -> VecDeque<Forward> {
        self.held_bytes = 0;
        self.waiting.split_off(self.waiting.partition_point(|forward| forward.held.is_none()))
    }

    /// Reports that the held proposals won't be sent, because their leader is gone.
    pub(super) fn drop_held<S: Storage>(&mut self, common: &mut Common<S>) {
        for forward in self.take_held() {
            forward.end(common, ForwardEnd::Lost);
        }
    }

    /// Handles a receipt, which stays true after its term. Returns the position if it tells one.
    pub(super) fn on_receipt<S: Storage>(
        &mut self,
        common: &mut Common<S>,
        term: Term,
        receipt: &Receipt,
    ) -> Option<LogPosition> {
        if receipt.incarnation != common.incarnation {
            return None;
        }
        if receipt.number == 0 && term == common.term() {
            self.on_greeted(common, true);
        }
        let at = self.waiting.binary_search_by_key(&receipt.number, |forward| forward.number).ok()?;
        self.waiting.get(at).filter(|forward| forward.term == term && forward.held.is_none())?;
        let end = receipt::decode(term, receipt);
        self.waiting.remove(at)?.end(common, end);
        if let ForwardEnd::Appended { first } = end { Some(first) } else { None }
    }

    /// Decides the tickets of the terms before that of the last committed entry.
    pub(super) fn on_committed<S: Storage>(&mut self, common: &mut Common<S>) {
        if self.waiting.front().is_none_or(|forward| forward.term == common.term()) {
            return;
        }
        let commit = common.last_committed();
        for forward in
            self.waiting.drain(..self.waiting.partition_point(|forward| forward.term < commit.term))
        {
            // Terms never decrease along the log. So if the first place for the proposal has a later term, it
            // has none.
            let first = commit.index.min(forward.after.next());
            let is_lost = common.log.term(first).is_ok_and(|term| term > forward.term);
            forward
                .end(common, if is_lost { ForwardEnd::Lost } else { ForwardEnd::Unknown { to: forward.to } });
        }
    }

    /// Gives up the proposals that have waited too long, and inquires after other late ones.
    pub(super) fn tick<S: Storage>(&mut self, common: &mut Common<S>) {
        let (now, timeout) = (common.clock.now(), u64::from(common.clock.election_ticks()));
        if now < self.next_due() {
            return;
        }
        self.check_at = now.saturating_add(timeout / 2);
        let has_waited = |forward: &Forward, timeouts: u64| {
            now.saturating_sub(forward.since) >= timeout.saturating_mul(timeouts)
        };
        for forward in
            self.waiting.drain(..self.waiting.partition_point(|forward| has_waited(forward, MAX_TIMEOUTS)))
        {
            self.held_bytes =
                self.held_bytes.saturating_sub(forward.held.as_ref().map_or(0, Entries::payload_len));
            let is_lost = forward.held.is_some();
            forward
                .end(common, if is_lost { ForwardEnd::Lost } else { ForwardEnd::Unknown { to: forward.to } });
        }
        let floor = self.waiting.front().map_or(0, |forward| forward.number);
        let bytes = self.waiting.iter().fold(0_u64, |sum, forward| sum.saturating_add(forward.bytes));
        let delay =
            (bytes.saturating_mul(timeout) / BYTES_PER_TIMEOUT).min(timeout.saturating_mul(MAX_DELAY));
        for forward in self.waiting.iter_mut().take_while(|it| it.held.is_none() && has_waited(it, 1)) {
            let due =
                forward.inquire_at.get_or_insert(forward.since.saturating_add(timeout).saturating_add(delay));
            if forward.term == common.term() && *due <= now {
                *due = due.saturating_add(timeout);
                forward.send_ticket(common, floor, Entries::default());
            }
        }
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.waiting.shrink_to_fit();
    }
}

impl Forward {
    fn send_ticket<S: Storage>(&self, common: &mut Common<S>, floor: u64, entries: Entries) {
        let ticket = Ticket { incarnation: common.incarnation, number: self.number, floor, entries };
        common.send_in_term(self.to, self.term, Body::Ticket(ticket));
    }

    fn end<S: Storage>(&self, common: &mut Common<S>, end: ForwardEnd) {
        if !matches!(end, ForwardEnd::Appended { .. }) {
            debug!(common.trace, "forwarded proposal", "number" => self.number, "end" => end);
        }
        common.outbox.events().forwards.push(ForwardOutcome { number: self.number, end });
    }
}
