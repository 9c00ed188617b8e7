//! The committed log, as learned from the nodes and their messages, and the state that it leads to.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::{ConfState, Entry, Index, LogPosition, RawNode, Storage, Term};

use super::duty::{Duty, Verdict, require};
use super::event_loop::EventLoop;
use super::guard::caught;
use super::io::initial_voters;
use crate::members::Members;

/// The cluster after a committed entry.
#[derive(Clone)]
pub(super) struct Point<S> {
    pub(super) term: Term,
    pub(super) state: S,
    pub(super) members: Members,
    /// The index of the last membership change.
    pub(super) change: Index,
}

pub(super) struct History<L: EventLoop> {
    /// Each entry that was sent, with the position before it.
    sent: BTreeMap<LogPosition, (LogPosition, Entry)>,
    /// The index at which the cluster began.
    first: Index,
    /// One point for each index from `first`.
    points: Vec<Point<L::State>>,
    /// The first index of each committed command.
    pub(super) commands: BTreeMap<Bytes, Index>,
    /// The result of a command each time that it was committed.
    pub(super) results: BTreeMap<Bytes, Vec<String>>,
    /// Commands that are committed again and take effect again, with that index.
    pub(super) doubled: Vec<(Bytes, Index)>,
}

impl<L: EventLoop> History<L> {
    pub(super) fn new() -> History<L> {
        let members = Members::of_state(&ConfState::of_voters(initial_voters()));
        let first = Point { term: Term::ZERO, state: L::State::default(), members, change: Index::ZERO };
        History {
            sent: BTreeMap::new(),
            first: Index::ZERO,
            points: vec![first],
            results: BTreeMap::new(),
            commands: BTreeMap::new(),
            doubled: Vec::new(),
        }
    }

    pub(super) fn committed(&self) -> Index {
        Index::new(self.first.get() + self.points.len() as u64 - 1)
    }

    /// Returns the points from a committed index on.
    pub(super) fn since(&self, index: Index) -> &[Point<L::State>] {
        &self.points[index.clamp(self.first, self.committed()).since(self.first) as usize..]
    }

    pub(super) fn at(&self, index: Index) -> &Point<L::State> {
        &self.since(index)[0]
    }

    pub(super) fn newest(&self) -> &Point<L::State> {
        self.at(self.committed())
    }

    /// Notes that a new cluster begins with a snapshot at this position.
    pub(super) fn begin_at(&mut self, position: LogPosition) {
        if self.committed().is_zero() {
            (self.first, self.points[0].term) = (position.index, position.term);
        }
    }

    pub(super) fn on_sent(&mut self, mut prev: LogPosition, entries: &[Entry]) {
        for entry in entries {
            self.sent.entry(entry.position()).or_insert_with(|| (prev, entry.clone()));
            prev = entry.position();
        }
    }

    /// Extends the history to a node's commit index. There are at least three voters, so each committed
    /// entry was sent.
    pub(super) fn on_committed(&mut self, mut position: LogPosition) -> Verdict {
        let mut new = Vec::new();
        while let Some((prev, entry)) = self.sent.get(&position).filter(|_| position.index > self.committed())
        {
            new.push(entry.clone());
            position = *prev;
        }
        self.check_committed(position)?;
        new.iter().rev().try_for_each(|entry| self.push(entry))
    }

    fn push(&mut self, entry: &Entry) -> Verdict {
        let mut point = Point { term: entry.term, ..self.newest().clone() };
        if let Some(change) = entry.payload.as_conf_change() {
            (point.members, point.change) =
                (point.members.after(&change).unwrap_or(point.members), entry.index);
        } else if let Some(data) = entry.data().filter(|data| !data.is_empty()) {
            caught(|| {
                L::unwrap(data).into_iter().try_for_each(|it| self.apply(&mut point.state, it, entry.index))
            })?;
        }
        self.points.push(point);
        Ok(())
    }

    fn apply(&mut self, state: &mut L::State, command: Bytes, index: Index) -> Verdict {
        let (before, mut twin) = (state.clone(), state.clone());
        L::apply(state, &command);
        L::apply(&mut twin, &command);
        require!(
            *state == twin,
            Duty::ApplyDeterministically,
            "commits {command:?}, which leads from one state to both {state:?} and {twin:?}"
        );
        if let Some(result) = L::result(&before, state, &command) {
            self.results.entry(command.clone()).or_default().push(result);
        }
        if self.commands.contains_key(&command) && L::query(state) != L::query(&before) {
            self.doubled.push((command.clone(), index));
        }
        self.commands.entry(command).or_insert(index);
        Ok(())
    }

    pub(super) fn check_committed(&self, position: LogPosition) -> Verdict {
        require!(
            position.index < self.first
                || (position.index <= self.committed() && self.at(position.index).term == position.term),
            None,
            "takes the entry {position} for committed, which the cluster hasn't committed"
        );
        Ok(())
    }

    /// Checks that the stored entries after `prev` are those that the leaders sent, in their order.
    pub(super) fn check_log(&self, node: &RawNode<L::Storage>, mut prev: LogPosition) -> Verdict {
        let end = node.inspect().last_index().next();
        while prev.index.next() < end
            && let Ok(entries) = node.storage().entries(prev.index.next()..end, u64::MAX)
            && !entries.is_empty()
        {
            for entry in &entries {
                let (position, sent) = (entry.position(), self.sent.get(&entry.position()));
                let is_next = entry.index == prev.index.next() && entry.term >= prev.term;
                require!(
                    is_next && sent.is_none_or(|(before, _)| *before == prev),
                    None,
                    "has the entry {position} after {prev}, which belongs to another log"
                );
                // A storage may keep an entry without data as an empty command.
                let is_empty = |it: &Entry| !it.payload.is_conf_change() && it.payload.is_empty();
                if let Some((_, sent)) = sent.filter(|(_, sent)| sent != entry) {
                    require!(
                        is_empty(sent) && is_empty(entry),
                        Duty::StoreEntries,
                        "has {entry:?} instead of {sent:?}"
                    );
                }
                prev = position;
            }
        }
        Ok(())
    }

    /// Checks a node's state machine, and blames `duty` for a difference.
    pub(super) fn check_state(&self, program: &L, duty: Duty) -> Verdict {
        let applied = program.node().applied_index();
        let (state, expected) = (program.state(), &self.at(applied).state);
        require!(
            state == *expected,
            duty,
            "has the state {state:?} at the applied index {applied}, instead of {expected:?}"
        );
        Ok(())
    }

    /// Checks the members at an index, and blames `duty` for a difference.
    pub(super) fn check_members(&self, members: Members, index: Index, duty: Duty) -> Verdict {
        let expected = self.at(index).members;
        require!(!members.all().is_empty(), duty, "has no members at index {index}, instead of ({expected})");
        require!(members == expected, duty, "has ({members}) at index {index}, instead of ({expected})");
        Ok(())
    }
}
