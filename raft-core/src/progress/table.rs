//! The progress of all members, in ascending order of their ids.

use alloc::vec::Vec;
use core::cell::Cell;

use raft_proto::{Index, NodeId};

use super::{Progress, Promises};
use crate::quorum::{JointQuorum, median};

/// A sorted table. It is small, and is iterated far more often than searched.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct ProgressTable {
    rows: Vec<(NodeId, Progress)>,
}

impl ProgressTable {
    /// Creates a row for each of `members`, which must be in ascending order.
    pub(crate) fn new(members: &[NodeId], mut progress: impl FnMut(NodeId) -> Progress) -> ProgressTable {
        ProgressTable { rows: members.iter().map(|id| (*id, progress(*id))).collect() }
    }

    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Returns whether any row belongs to another node. If so, this node's row isn't both the first and the
    /// last.
    #[inline]
    pub(crate) fn has_others(&self, me: NodeId) -> bool {
        let other = |row: &(NodeId, Progress)| row.0 != me;
        self.rows.first().is_some_and(other) || self.rows.last().is_some_and(other)
    }

    /// Returns the position of a row. Up to a few rows, a linear search is faster than a binary one.
    #[inline]
    fn place(&self, id: NodeId) -> Option<usize> {
        match self.rows.len() {
            ..9 => self.rows.iter().position(|(row, _)| *row == id),
            9.. => self.rows.binary_search_by_key(&id, |(row, _)| *row).ok(),
        }
    }

    #[inline]
    pub(crate) fn get(&self, id: NodeId) -> Option<&Progress> {
        let at = self.place(id)?;
        self.rows.get(at).map(|(_, progress)| progress)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, id: NodeId) -> Option<&mut Progress> {
        let at = self.place(id)?;
        self.rows.get_mut(at).map(|(_, progress)| progress)
    }

    /// Keeps only the rows of those members for which `stays` holds, and adds a row for each other member.
    /// `members` must be in ascending order.
    pub(crate) fn update(
        &mut self,
        members: &[NodeId],
        stays: impl Fn(NodeId) -> bool,
        progress: impl Fn(NodeId) -> Progress,
    ) {
        let mut rest = members;
        self.rows.retain(|(id, _)| {
            while let [first, later @ ..] = rest
                && first < id
            {
                rest = later;
            }
            rest.first() == Some(id) && stays(*id)
        });
        self.rows.reserve_exact(members.len().saturating_sub(self.rows.len()));
        for (at, id) in members.iter().enumerate() {
            if self.rows.get(at).is_none_or(|(row, _)| row != id) {
                self.rows.insert(at, (*id, progress(*id)));
            }
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (NodeId, &Progress)> {
        self.rows.iter().map(|(id, progress)| (*id, progress))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (NodeId, &mut Progress)> {
        self.rows.iter_mut().map(|(id, progress)| (*id, progress))
    }

    /// Returns the last round of heartbeats that a quorum of voters with full standing answered.
    pub(crate) fn answered_round(
        &self,
        voters: &JointQuorum,
        round: impl Fn(NodeId, &Progress) -> u64,
    ) -> Option<u64> {
        let counted = |id| self.get(id).filter(|peer| peer.answers_fully());
        let quorum =
            voters.committed_index(|id| Index::new(counted(id).map_or(0, |peer| round(id, peer))))?;
        Some(quorum.get())
    }

    /// Returns whether a peer is known to have full standing.
    pub(crate) fn is_full(&self, id: NodeId) -> bool {
        self.get(id).is_some_and(|peer| peer.promises() == Promises::Full)
    }

    /// Returns the match index of a peer as far as it counts, or zero if the peer is unknown.
    #[inline]
    pub(crate) fn counted_match(&self, id: NodeId) -> Index {
        self.get(id).map_or(Index::ZERO, Progress::counted_match)
    }

    /// Returns the highest index that a quorum of these voters has accepted. They must be members.
    #[inline]
    pub(crate) fn committed_index(&self, voters: &JointQuorum) -> Option<Index> {
        match self.rows.as_slice() {
            // Three members that all vote needn't be searched for.
            [(_, a), (_, b), (_, c)] if !voters.is_joint() && voters.incoming.voters().len() == 3 => {
                Some(median(a.counted_match(), b.counted_match(), c.counted_match()))
            }
            rows => {
                // The voters come in the order of the rows, so the next row is usually the right one.
                let rest = Cell::new(rows);
                voters.committed_index(|id| match rest.get() {
                    [(next, row), later @ ..] if *next == id => {
                        rest.set(later);
                        row.counted_match()
                    }
                    _ => self.counted_match(id),
                })
            }
        }
    }
}
