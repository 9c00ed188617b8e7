//! The tree of all entries that leaders have created, and which of them the proof calls committed.
//!
//! A position identifies an entry together with the log before it, so it also stands for that log.

use std::collections::BTreeMap;

use raft_core::{Entry, Index, LogPosition, NodeId, Term};

use crate::cancel::applied_change;
use crate::members::{Members, Set};

/// A change of the voters: its entry, and the configuration after it.
pub(super) type Change = (LogPosition, Members);

/// The entries of one term.
#[derive(Debug, Default)]
pub(super) struct Branch {
    /// The end of the log with which the leader was elected.
    pub(super) parent: LogPosition,
    /// The last entry.
    pub(super) last: Index,
    /// The last committed entry, or zero.
    pub(super) committed: Index,
    /// The last entry that each node has held in this term while it was sound.
    held: BTreeMap<NodeId, Index>,
    /// The changes in the leader's log, including those of earlier terms.
    changes: Vec<Change>,
    /// The last entry of each earlier term in the leader's log, in order.
    inherited: Vec<LogPosition>,
}

/// The terms that had a leader.
#[derive(Debug)]
pub(super) struct Terms {
    /// The entry and the configuration with which the cluster began.
    root: Change,
    pub(super) branches: BTreeMap<Term, Branch>,
    /// The entries that were committed by counting, in the order of time, with the nodes that held them then.
    counted: Vec<(LogPosition, Set)>,
    /// The newest voter of each change that has one.
    newest: BTreeMap<LogPosition, NodeId>,
}

impl Terms {
    pub(super) fn new(root: Change) -> Terms {
        Terms { root, branches: BTreeMap::new(), counted: Vec::new(), newest: BTreeMap::new() }
    }

    /// Records that the leader of `term` was elected with the log `parent`.
    pub(super) fn begin(&mut self, term: Term, parent: LogPosition) {
        let changes = self.changes(parent).to_vec();
        let inherited = [self.inherited(parent), &[parent]].concat();
        let branch = Branch { parent, last: parent.index, changes, inherited, ..Branch::default() };
        self.branches.insert(term, branch);
    }

    fn inherited(&self, log: LogPosition) -> &[LogPosition] {
        self.branches.get(&log.term).map_or(&[], |branch| &branch.inherited)
    }

    /// Records an entry, unless it is known. If it is a change, returns the change before it.
    pub(super) fn append(&mut self, entry: &Entry) -> Option<LogPosition> {
        let branch = self.branches.get_mut(&entry.term).filter(|it| it.last < entry.index)?;
        branch.last = entry.index;
        let (previous, before) = *branch.changes.last().unwrap_or(&self.root);
        let change = applied_change(entry)?;
        let after = before.after(&change)?;
        if (after.voters, after.outgoing) == (before.voters, before.outgoing) {
            return None;
        }
        let has_fallback = after.voters.len() >= 4 && after.voters.len().is_multiple_of(2);
        let newest = after.added_since(&before).filter(|_| has_fallback);
        self.newest.extend(newest.map(|id| (entry.position(), id)));
        branch.changes.push((entry.position(), after));
        Some(previous)
    }

    /// Returns whether a leader has created this entry, or the cluster began with it.
    pub(super) fn is_made(&self, entry: LogPosition) -> bool {
        [LogPosition::ZERO, self.root.0].contains(&entry)
            || self.in_log_of(entry.term, entry.index) == Some(entry)
    }

    /// Returns the entry at an index in the log of the leader of `term`.
    pub(super) fn in_log_of(&self, term: Term, index: Index) -> Option<LogPosition> {
        let branch = self.branches.get(&term).filter(|branch| index <= branch.last)?;
        if index > branch.parent.index {
            return Some(LogPosition::new(term, index));
        }
        let end = branch.inherited[branch.inherited.partition_point(|end| end.index < index)];
        Some(if index.is_zero() { LogPosition::ZERO } else { LogPosition::new(end.term, index) })
    }

    /// Returns whether a log has an entry at `index` that is committed by `term`.
    pub(super) fn is_committed_in(&self, log: LogPosition, index: Index, term: Term) -> bool {
        let is_covered = |entry| self.is_covered(entry, term);
        index <= log.index
            && (index <= self.root.0.index || self.in_log_of(log.term, index).is_some_and(is_covered))
    }

    /// Returns the changes of the voters in a log.
    pub(super) fn changes(&self, log: LogPosition) -> &[Change] {
        let all = self.branches.get(&log.term).map_or(&[][..], |branch| &branch.changes);
        &all[..all.partition_point(|(at, _)| at.index <= log.index)]
    }

    pub(super) fn has_two_changes_after(&self, log: LogPosition, commit: Index) -> bool {
        matches!(self.changes(log), [.., (change, _), _] if change.index > commit)
    }

    /// Returns the last and the second-last configuration of a log. They are equal if there is only one.
    pub(super) fn configurations(&self, log: LogPosition) -> [Change; 2] {
        let mut changes = self.changes(log).iter().rev();
        [(); 2].map(|()| *changes.next().unwrap_or(&self.root))
    }

    /// Returns the index of a log's last entry of `term`, or zero.
    pub(super) fn last_of(&self, log: LogPosition, term: Term) -> Index {
        if log.term == term {
            return log.index;
        }
        let ends = self.inherited(log);
        ends.binary_search_by_key(&term, |end| end.term).map_or(Index::ZERO, |at| ends[at].index)
    }

    pub(super) fn contains(&self, log: LogPosition, entry: LogPosition) -> bool {
        self.last_of(log, entry.term) >= entry.index
    }

    /// Returns the last committed entry of each term up to `term`, the newest first.
    fn commits(&self, term: Term) -> impl Iterator<Item = LogPosition> {
        let all = self.branches.range(..=term).rev().map(|(term, it)| LogPosition::new(*term, it.committed));
        all.filter(|entry| !entry.index.is_zero())
    }

    /// Returns whether the log of a committed entry of at most `term` contains this entry.
    pub(super) fn is_covered(&self, entry: LogPosition, term: Term) -> bool {
        entry.index <= self.root.0.index || self.commits(term).any(|commit| self.contains(commit, entry))
    }

    /// Returns a committed entry of an earlier term that a campaign lacks. Such a campaign is *doomed*.
    pub(super) fn lacked(&self, term: Term, log: LogPosition) -> Option<LogPosition> {
        // The newest is enough, because its leader wasn't doomed.
        self.commits(term).find(|commit| commit.term < term).filter(|commit| !self.contains(log, *commit))
    }

    /// Returns the entry that doomed a campaign first, and the nodes that held it when it was committed.
    pub(super) fn doom(&self, term: Term, log: LogPosition) -> Option<(LogPosition, Set)> {
        self.lacked(term, log)?;
        self.counted.iter().copied().find(|(entry, _)| entry.term < term && !self.contains(log, *entry))
    }

    /// Returns the oldest entry that counted for a node and isn't in a log, although all leaders up to the
    /// term `latest` had it.
    pub(super) fn undefended(&self, id: NodeId, log: LogPosition, latest: Term) -> Option<LogPosition> {
        self.branches.iter().find_map(|(term, branch)| {
            let kept = self.last_of(log, *term).max(branch.parent.index);
            branch.held.get(&id).filter(|held| **held > kept)?;
            let entry = LogPosition::new(*term, kept.next());
            let mut later = self.branches.range(term.next()..).take_while(|(it, _)| **it <= latest);
            later.all(|(_, later)| self.contains(later.parent, entry)).then_some(entry)
        })
    }

    /// Returns whether these nodes are a quorum of a log's last or second-last configuration, or a fallback
    /// quorum of the last. That configuration must be committed by `term`.
    pub(super) fn is_quorum(&self, nodes: Set, log: LogPosition, term: Term) -> bool {
        let counts = |(at, members): &Change| members.is_quorum(nodes) && self.is_covered(*at, term);
        let recent @ [(at, last), _] = self.configurations(log);
        // The fallback quorums of a joint configuration are the quorums of the second-last one.
        let without = |id: &NodeId| (at, Members { voters: last.voters.without(*id), ..last });
        recent.iter().any(counts) || self.newest.get(&at).map(without).as_ref().is_some_and(counts)
    }

    /// Returns the two voters if the last configuration before this entry is a pair.
    fn pair_before(&self, entry: LogPosition) -> Option<Members> {
        let [last, previous] = self.configurations(entry);
        Some(if last.0 == entry { previous.1 } else { last.1 }).filter(Members::is_pair)
    }

    /// Returns whether a node is one of a committed pair, and the other one holds this entry.
    pub(super) fn waits_in_pair(&self, entry: LogPosition, id: NodeId) -> bool {
        let [(changed_at, last), _] = self.configurations(entry);
        last.is_pair()
            && last.is_voter(id)
            && self.is_covered(changed_at, entry.term)
            && last.voters.without(id).iter().all(|other| self.is_held(other, entry))
    }

    /// Returns the last change of a log if it turns a single voter into a pair.
    pub(super) fn growth(&self, log: LogPosition) -> Option<LogPosition> {
        let [(changed_at, last), (_, previous)] = self.configurations(log);
        (last.is_pair() && previous.voters.or(previous.outgoing).len() == 1).then_some(changed_at)
    }

    /// Returns whether a node has held an entry in the entry's term while it was sound.
    pub(super) fn is_held(&self, id: NodeId, entry: LogPosition) -> bool {
        self.branches.get(&entry.term).is_some_and(|branch| branch.held.get(&id) >= Some(&entry.index))
    }

    /// Records that a sound node holds an entry in the entry's term. Returns the holders of the entries that
    /// this commits. A node that `has_caught_up` by them isn't a holder: that is the exception for a pair.
    pub(super) fn hold(&mut self, id: NodeId, entry: LogPosition, has_caught_up: bool) -> Set {
        let mut all = Set::EMPTY;
        let Some(branch) = self.branches.get_mut(&entry.term) else { return all };
        let held = branch.held.entry(id).or_default();
        *held = entry.index.max(*held);
        while let Some((commit, holders)) = self.next_commit(entry.term) {
            self.branches.entry(commit.term).or_default().committed = commit.index;
            self.counted.push((commit, if has_caught_up { holders.without(id) } else { holders }));
            all = all.or(holders);
        }
        all
    }

    /// Returns an entry of `first` or a later term that is committed but isn't recorded, and its holders.
    fn next_commit(&self, first: Term) -> Option<(LogPosition, Set)> {
        self.branches.range(first..).find_map(|(term, branch)| {
            let changes = branch.changes.iter().flat_map(|(at, _)| [at.index.prev(), at.index]);
            let ends = branch.held.values().copied().chain(changes);
            let open = ends.filter(|index| *index > branch.committed.max(branch.parent.index));
            open.map(|index| LogPosition::new(*term, index)).find_map(|entry| {
                let holders = branch.held.iter().filter(|(_, held)| **held >= entry.index);
                let holders = holders.map(|(id, _)| id).collect();
                let is_committed = self.is_quorum(holders, entry, *term)
                    && self.pair_before(entry).is_none_or(|pair| pair.is_quorum(holders));
                is_committed.then_some((entry, holders))
            })
        })
    }
}
