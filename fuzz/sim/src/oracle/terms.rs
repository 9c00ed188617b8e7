//! The tree of all entries that leaders have created, and which of them the proof calls committed.
//!
//! A position identifies an entry together with the log before it, so it also stands for that log.

use std::collections::BTreeMap;

use raft_core::{Entry, Index, LogPosition, NodeId, Term};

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
    pub(super) held: BTreeMap<NodeId, Index>,
    /// The changes in the leader's log, including those of earlier terms.
    changes: Vec<Change>,
}

/// The terms that had a leader.
#[derive(Debug)]
pub(super) struct Terms {
    /// The entry and the configuration with which the cluster began.
    root: Change,
    pub(super) branches: BTreeMap<Term, Branch>,
}

impl Terms {
    pub(super) fn new(root: Change) -> Terms {
        Terms { root, branches: BTreeMap::new() }
    }

    /// Records that the leader of `term` was elected with the log `parent`.
    pub(super) fn begin(&mut self, term: Term, parent: LogPosition) {
        let changes = self.changes(parent).to_vec();
        self.branches.insert(term, Branch { parent, last: parent.index, changes, ..Branch::default() });
    }

    /// Records an entry, unless it is known.
    pub(super) fn append(&mut self, entry: &Entry) {
        let Some(branch) = self.branches.get_mut(&entry.term).filter(|it| it.last < entry.index) else {
            return;
        };
        branch.last = entry.index;
        let (_, before) = *branch.changes.last().unwrap_or(&self.root);
        let after = entry.payload.as_conf_change().and_then(|change| before.after(&change));
        let after = after.filter(|after| (after.voters, after.outgoing) != (before.voters, before.outgoing));
        branch.changes.extend(after.map(|after| (entry.position(), after)));
    }

    /// Returns the changes of the voters in a log.
    pub(super) fn changes(&self, log: LogPosition) -> &[Change] {
        let all = self.branches.get(&log.term).map_or(&[][..], |branch| &branch.changes);
        &all[..all.partition_point(|(at, _)| at.index <= log.index)]
    }

    /// Returns the last and the second-last configuration of a log. They are equal if there is only one.
    pub(super) fn configurations(&self, log: LogPosition) -> [Change; 2] {
        let mut changes = self.changes(log).iter().rev();
        [(); 2].map(|()| *changes.next().unwrap_or(&self.root))
    }

    /// Returns the index of a log's last entry of `term`, or zero.
    pub(super) fn last_of(&self, mut log: LogPosition, term: Term) -> Index {
        while log.term > term {
            log = self.branches.get(&log.term).map_or(LogPosition::ZERO, |branch| branch.parent);
        }
        if log.term == term { log.index } else { Index::ZERO }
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

    /// Returns whether these nodes are a quorum of a log's last or second-last configuration, which is
    /// committed by `term`.
    pub(super) fn is_quorum(&self, nodes: Set, log: LogPosition, term: Term) -> bool {
        let counts = |(at, members): &Change| members.is_quorum(nodes) && self.is_covered(*at, term);
        self.configurations(log).iter().any(counts)
    }

    /// Returns the two voters if the last configuration before this entry is a pair.
    pub(super) fn pair_before(&self, entry: LogPosition) -> Option<Members> {
        let [last, previous] = self.configurations(entry);
        Some(if last.0 == entry { previous.1 } else { last.1 }).filter(Members::is_pair)
    }

    /// Records that a sound node holds an entry in the entry's term.
    pub(super) fn hold(&mut self, id: NodeId, entry: LogPosition) {
        let Some(branch) = self.branches.get_mut(&entry.term) else { return };
        let held = branch.held.entry(id).or_default();
        *held = entry.index.max(*held);
        while let Some(commit) = self.next_commit(entry.term) {
            self.branches.entry(commit.term).or_default().committed = commit.index;
        }
    }

    /// Returns an entry of `first` or a later term that is committed, but isn't recorded as such.
    fn next_commit(&self, first: Term) -> Option<LogPosition> {
        self.branches.range(first..).find_map(|(term, branch)| {
            let changes = branch.changes.iter().flat_map(|(at, _)| [at.index.prev(), at.index]);
            let ends = branch.held.values().copied().chain(changes);
            let open = ends.filter(|index| *index > branch.committed.max(branch.parent.index));
            open.map(|index| LogPosition::new(*term, index)).find(|entry| {
                let holders = branch.held.iter().filter(|(_, held)| **held >= entry.index);
                let holders = holders.map(|(id, _)| id).collect();
                self.is_quorum(holders, *entry, *term)
                    && self.pair_before(*entry).is_none_or(|pair| pair.is_quorum(holders))
            })
        })
    }
}
