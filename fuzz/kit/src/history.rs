//! The committed log, as learned from the nodes and their messages, and the state that it leads to.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::{ConfState, Entry, Index, LogPosition, RawNode, Storage, Term};

use crate::duty::{Duty, Neglect, Verdict, require};
use crate::event_loop::EventLoop;
use crate::evidence::difference;
use crate::guard::caught;
use crate::hash::{chain, mix};
use crate::io::initial_voters;
use crate::members::Members;
use crate::view::View;

/// The cluster after a committed entry.
#[derive(Clone)]
pub(crate) struct Point<S> {
    pub(crate) term: Term,
    pub(crate) state: S,
    pub(crate) members: Members,
    /// The index of the last membership change.
    pub(crate) change: Index,
    /// A hash of the log up to here.
    pub(crate) digest: u64,
}

pub(crate) struct History<L: EventLoop> {
    /// Each entry that was sent, with the position before it, and a hash of both.
    sent: BTreeMap<LogPosition, (LogPosition, Entry, u64)>,
    /// The index at which the cluster began.
    first: Index,
    /// One point for each index from `first`.
    points: Vec<Point<L::State>>,
    /// The first index of each committed command.
    pub(crate) commands: BTreeMap<Bytes, Index>,
    /// The result of a command each time that it was committed.
    pub(crate) results: BTreeMap<Bytes, Vec<String>>,
    /// Commands that are committed again and take effect again, with that index.
    pub(crate) doubled: Vec<(Bytes, Index)>,
}

impl<L: EventLoop> History<L> {
    pub(crate) fn new() -> History<L> {
        let members = Members::of_state(&ConfState::of_voters(initial_voters()));
        let first =
            Point { term: Term::ZERO, state: L::State::default(), members, change: Index::ZERO, digest: 0 };
        History {
            sent: BTreeMap::new(),
            first: Index::ZERO,
            points: vec![first],
            results: BTreeMap::new(),
            commands: BTreeMap::new(),
            doubled: Vec::new(),
        }
    }

    pub(crate) fn committed(&self) -> Index {
        Index::new(self.first.get() + self.points.len() as u64 - 1)
    }

    /// Returns the points from a committed index on.
    pub(crate) fn since(&self, index: Index) -> &[Point<L::State>] {
        &self.points[index.clamp(self.first, self.committed()).since(self.first) as usize..]
    }

    pub(crate) fn at(&self, index: Index) -> &Point<L::State> {
        &self.since(index)[0]
    }

    pub(crate) fn newest(&self) -> &Point<L::State> {
        self.at(self.committed())
    }

    /// Hashes the part of the history with which a node in this state is compared.
    pub(crate) fn digest(&self, view: &View) -> u64 {
        let (commit, last) = (view.hard_state.commit, view.last.index);
        let later = (commit.next().get()..=last.get()).rev().map_while(|it| view.position(Index::new(it)));
        let hashes = later.map(|position| self.sent.get(&position).map_or(0, |(.., hash)| *hash));
        hashes.fold(mix(self.at(commit).digest, self.first.get()), mix)
    }

    /// Notes that a new cluster begins with a snapshot at this position.
    pub(crate) fn begin_at(&mut self, position: LogPosition) {
        if self.committed().is_zero() {
            (self.first, self.points[0].term) = (position.index, position.term);
        }
    }

    pub(crate) fn on_sent(&mut self, mut prev: LogPosition, entries: &[Entry]) {
        for entry in entries {
            self.sent
                .entry(entry.position())
                .or_insert_with(|| (prev, entry.clone(), chain(prev.term.get(), entry)));
            prev = entry.position();
        }
    }

    /// Extends the history to a node's commit index. There are at least three voters, so each committed
    /// entry was sent.
    pub(crate) fn on_committed(&mut self, mut position: LogPosition) -> Verdict {
        let mut new = Vec::new();
        while let Some((prev, entry, hash)) =
            self.sent.get(&position).filter(|_| position.index > self.committed())
        {
            new.push((entry.clone(), *hash));
            position = *prev;
        }
        self.check_committed(position)?;
        new.iter().rev().try_for_each(|(entry, hash)| self.push(entry, *hash))
    }

    fn push(&mut self, entry: &Entry, hash: u64) -> Verdict {
        let mut point =
            Point { term: entry.term, digest: mix(self.newest().digest, hash), ..self.newest().clone() };
        if let Some(change) = entry.payload.as_conf_change() {
            point.change = entry.index;
            if let Some(members) = point.members.after(&change) {
                point.members = members;
                caught(|| {
                    L::apply_change(&mut point.state, &change, &members.state());
                    Ok(())
                })?;
            }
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
        L::apply_at(state, index, &command);
        L::apply_at(&mut twin, index, &command);
        if *state != twin {
            let what = format!("commits {command:?}, which leads from one state to two different ones");
            let states = difference([("first", state), ("second", &twin)]);
            return Err(Neglect::new(Duty::ApplyDeterministically, what).show(&states));
        }
        if let Some(result) = L::result(&before, state, &command) {
            self.results.entry(command.clone()).or_default().push(result);
        }
        if self.commands.contains_key(&command) && L::query(state) != L::query(&before) {
            self.doubled.push((command.clone(), index));
        }
        self.commands.entry(command).or_insert(index);
        Ok(())
    }

    pub(crate) fn check_committed(&self, position: LogPosition) -> Verdict {
        require!(
            position.index < self.first
                || (position.index <= self.committed() && self.at(position.index).term == position.term),
            None,
            "takes the entry {position} for committed, which the cluster hasn't committed"
        );
        Ok(())
    }

    /// Checks that the stored entries after `prev` are those that the leaders sent, in their order.
    pub(crate) fn check_log(&self, node: &RawNode<L::Storage>, mut prev: LogPosition) -> Verdict {
        let end = node.inspect().last_index().next();
        while prev.index.next() < end
            && let Ok(entries) = node.storage().entries(prev.index.next()..end, u64::MAX)
            && !entries.is_empty()
        {
            for entry in &entries {
                let (position, sent) = (entry.position(), self.sent.get(&entry.position()));
                let is_next = entry.index == prev.index.next() && entry.term >= prev.term;
                require!(
                    is_next && sent.is_none_or(|(before, ..)| *before == prev),
                    None,
                    "has the entry {position} after {prev}, which belongs to another log"
                );
                // A storage may keep an entry without data as an empty command.
                let is_empty = |it: &Entry| !it.payload.is_conf_change() && it.payload.is_empty();
                if let Some((_, sent, _)) = sent.filter(|(_, sent, _)| sent != entry) {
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
    pub(crate) fn check_state(&self, program: &L, duty: Duty) -> Verdict {
        let applied = program.node().applied_index();
        let (state, expected) = (program.state(), &self.at(applied).state);
        if state == *expected {
            return Ok(());
        }
        let mut neglect = Neglect::new(duty, format!("has a wrong state at the applied index {applied}"));
        if duty == Duty::ApplyCommitted && !self.at(applied).change.is_zero() {
            neglect = neglect.note("If membership changes affect your state, see `EventLoop::apply_change`");
        } else if duty == Duty::RestoreAtStart {
            neglect = neglect.note("If the start is right, the snapshot or the state was stored wrongly");
        }
        Err(neglect.show(&difference([("found", &state), ("expected", expected)])))
    }

    /// Checks the members at an index, and blames `duty` for a difference.
    pub(crate) fn check_members(&self, members: Members, index: Index, duty: Duty) -> Verdict {
        let expected = self.at(index).members;
        require!(!members.all().is_empty(), duty, "has no members at index {index}, instead of ({expected})");
        require!(members == expected, duty, "has ({members}) at index {index}, instead of ({expected})");
        Ok(())
    }
}
