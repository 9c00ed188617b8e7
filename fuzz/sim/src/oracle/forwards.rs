//! Judges the outcome of each forwarded proposal by what the leaders appended and committed (`TrueOutcome`).
//!
//! It believes no receipt: it watches the log of each node that gets a ticket.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use raft_core::{
    Body, ForwardEnd, Index, LogPosition, Message, ProposeError, RawNode, Ready, Storage, Term, Ticket,
};

use super::history::History;
use super::{Check, Context, broken};
use crate::cluster::Raw;
use crate::coverage::Mark;
use crate::invariant::Invariant;
use crate::parts::Parts;

/// A proposal: the position of its node, the count of that node's starts, and the node's number for it.
type Key = (usize, u32, u64);

#[derive(Debug)]
pub(super) struct Forwards {
    senders: Vec<Sender>,
    /// The start that each incarnation of a node stands for.
    starts: HashMap<(usize, u64), u32>,
    facts: BTreeMap<Key, Facts>,
    /// The first entries of the proposals that were reported as certainly not done.
    ruled_out: BTreeSet<(Index, Term, Key)>,
    /// The ticket that a node is handling, its term, and the end of the node's log before.
    arriving: Option<(Key, Term, Index)>,
}

#[derive(Clone, Debug, Default)]
struct Sender {
    start: u32,
    ticks: u64,
    last: u64,
    /// The proposals without an outcome, with their ticks.
    open: BTreeMap<u64, u64>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Facts {
    appended: Option<LogPosition>,
    end: Option<ForwardEnd>,
}

impl Forwards {
    pub(super) fn new(nodes: usize) -> Forwards {
        let (starts, facts, ruled_out) = Default::default();
        Forwards { senders: vec![Sender::default(); nodes], starts, facts, ruled_out, arriving: None }
    }

    pub(super) fn on_start(&mut self, at: usize) {
        self.senders[at] = Sender { start: self.senders[at].start + 1, ..Sender::default() };
    }

    pub(super) fn on_tick(&mut self, at: usize) {
        self.senders[at].ticks += 1;
    }

    pub(super) fn on_ticket_sent(&mut self, at: usize, ticket: &Ticket) {
        self.starts.insert((at, ticket.incarnation), self.senders[at].start);
    }

    pub(super) fn on_arrival(&mut self, raw: &RawNode<impl Storage>, message: &Message) {
        let Body::Ticket(ticket) = &message.body else { return };
        let from = message.from.get() as usize - 1;
        let key = self.starts.get(&(from, ticket.incarnation)).map(|start| (from, *start, ticket.number));
        self.arriving = key.map(|key| (key, message.term, raw.inspect().last_index()));
    }

    /// Notes whether the message was a ticket that the node has appended, and returns that.
    pub(super) fn on_stepped<P: Parts>(&mut self, cx: &Context<P>, raw: &Raw<P>) -> Check<bool> {
        let Some((key, term, before)) = self.arriving.take() else { return Ok(false) };
        if raw.inspect().last_index() == before {
            return Ok(false);
        }
        let facts = self.facts.entry(key).or_default();
        let position = LogPosition::new(raw.term(), before.next());
        let is_decided =
            facts.end.is_some_and(|end| !matches!(end, ForwardEnd::Unknown { .. } | ForwardEnd::Lost));
        if position.term != term || facts.appended.is_some() || is_decided {
            let (id, name) = (cx.node().id, name(key));
            return broken(
                Invariant::TrueOutcome,
                format!("node {id} appends {name} of term {term} at {position}: {facts:?}"),
            );
        }
        facts.appended = Some(position);
        // A deposed leader may append what its successor has ruled out.
        if facts.end == Some(ForwardEnd::Lost) {
            self.ruled_out.insert((position.index, term, key));
        }
        Ok(true)
    }

    pub(super) fn on_ready<P: Parts>(&mut self, cx: &Context<P>, ready: &Ready, history: &History) -> Check {
        let sender = &mut self.senders[cx.at];
        let last = cx.raw().map_or(sender.last, |raw| raw.inspect().last_forward());
        sender.open.extend((sender.last + 1..=last).map(|number| (number, sender.ticks)));
        sender.last = last;
        cx.coverage.hit_if(ready.overdue.is_some(), Mark::Overdue);
        for outcome in &ready.forwards {
            let key = (cx.at, sender.start, outcome.number);
            let facts = self.facts.entry(key).or_default();
            let is_true = match outcome.end {
                ForwardEnd::Appended { first } => facts.appended == Some(first),
                ForwardEnd::Refused(_) => facts.appended.is_none(),
                // An empty entry stands for the change.
                ForwardEnd::ChangeRefused(_) => facts.appended.is_some(),
                ForwardEnd::Lost | ForwardEnd::Unknown { .. } => true,
            };
            if sender.open.remove(&outcome.number).is_none() || !is_true {
                return broken(
                    Invariant::TrueOutcome,
                    format!("{} ends as {}: {facts:?}", name(key), outcome.end),
                );
            }
            facts.end = Some(outcome.end);
            if let (ForwardEnd::Lost | ForwardEnd::ChangeRefused(_), Some(at)) = (outcome.end, facts.appended)
            {
                self.ruled_out.insert((at.index, at.term, key));
            }
            cx.hit(match outcome.end {
                ForwardEnd::Appended { .. } => Mark::ForwardAppended,
                ForwardEnd::Refused(ProposeError::NotInConfiguration) => Mark::ForwardOfOutsider,
                ForwardEnd::Refused(_) => Mark::ForwardRefused,
                ForwardEnd::ChangeRefused(_) => Mark::ForwardedChangeRefused,
                ForwardEnd::Lost => Mark::ForwardLost,
                ForwardEnd::Unknown { .. } => Mark::ForwardUnknown,
            });
        }
        self.check_commits(history)
    }

    /// Checks that nothing is committed which was reported as certainly not done.
    pub(super) fn check_commits(&mut self, history: &History) -> Check {
        while let Some(&(index, term, key)) =
            self.ruled_out.first().filter(|it| it.0 <= history.last_committed())
        {
            let is_lost = self.facts.get(&key).is_some_and(|facts| facts.end == Some(ForwardEnd::Lost));
            let record = history.committed(index).map(|committed| committed.record);
            if record.is_some_and(|record| record.term == term && (is_lost || record.is_change)) {
                return broken(
                    Invariant::TrueOutcome,
                    format!("{} has failed, but is committed at {index}", name(key)),
                );
            }
            self.ruled_out.pop_first();
        }
        Ok(())
    }

    /// Checks that no proposal has waited for more than five election timeouts.
    pub(super) fn check_ended<P: Parts>(&self, cx: &Context<P>, raw: &Raw<P>) -> Check {
        let (sender, limit) = (&self.senders[cx.at], 5 * u64::from(raw.inspect().config().election_ticks));
        match sender.open.first_key_value().filter(|(_, since)| sender.ticks - **since > limit) {
            Some((number, _)) => broken(
                Invariant::TrueOutcome,
                format!("{} gets no outcome", name((cx.at, sender.start, *number))),
            ),
            None => Ok(()),
        }
    }
}

fn name((at, start, number): Key) -> String {
    format!("proposal {number} of start {start} of node {}", at + 1)
}
