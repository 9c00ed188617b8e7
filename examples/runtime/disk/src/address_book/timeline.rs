//! A summary of a log that outlasts compaction, and tells it from the logs of other histories.
//!
//! Raft assumes that a term has one leader, so a term and an index identify an entry. After disks were
//! restored from copies, a term can be used twice. So each leader writes a random id into the log before its
//! first command. A timeline lists where each term begins, and its id.
//!
//! **A timeline may be incomplete, but never wrong.** Logs of an early format have no ids, and their
//! snapshots no timeline. Two timelines therefore conflict only where both know something.

use raft_proto::{Index, LogPosition, Term};
use serde::{Deserialize, Serialize};

/// The number of terms that a timeline remembers. Only terms with entries count.
const MAX_TERMS: usize = 256;

/// The entries of one term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Tenure {
    term: u64,
    /// The first index that is known to have this term.
    first: u64,
    id: Option<u64>,
}

/// The latest terms of a log, in order and without gaps. The last one extends to the end of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeline(Vec<Tenure>);

impl Timeline {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Continues after a snapshot at this position. Starts anew if the timeline doesn't lead there.
    pub fn resume_at(&mut self, snapshot: LogPosition) {
        let fits = |last: &Tenure| last.term == snapshot.term.get() && last.first <= snapshot.index.get();
        if !self.0.last().is_some_and(fits) {
            self.0.clear();
            if !snapshot.index.is_zero() {
                self.begin_term(snapshot);
            }
        }
    }

    /// Notes the first entry of a term.
    pub fn begin_term(&mut self, first: LogPosition) {
        self.0.drain(..self.0.len().saturating_sub(MAX_TERMS - 1));
        self.0.push(Tenure { term: first.term.get(), first: first.index.get(), id: None });
    }

    /// Notes the id of the last term, if that is `term`.
    pub fn identify(&mut self, term: Term, id: u64) {
        if let Some(last) = self.0.last_mut().filter(|last| last.term == term.get()) {
            last.id = Some(id);
        }
    }

    fn at(&self, index: u64) -> Option<&Tenure> {
        self.0[..self.0.partition_point(|tenure| tenure.first <= index)].last()
    }

    /// Returns the first index at which this log, which ends at `last`, differs from a leader's in a way that
    /// Raft rules out. The leader must have all entries up to `committed`.
    pub fn conflict(&self, leader: &Timeline, committed: Index, last: Index) -> Option<Index> {
        let mut starts: Vec<u64> = self.0.iter().chain(&leader.0).map(|tenure| tenure.first).collect();
        starts.sort_unstable();
        let mut difference = None;
        for index in starts.into_iter().take_while(|index| *index <= last.get()) {
            let Some((own, other)) = self.at(index).zip(leader.at(index)) else { continue };
            let is_impossible = if own.term == other.term {
                // The core would take these entries for equal, and all earlier ones too.
                difference.is_some() || own.id.zip(other.id).is_some_and(|(own, other)| own != other)
            } else {
                difference.get_or_insert(index);
                index <= committed.get()
            };
            if is_impossible {
                return Some(Index::new(difference.unwrap_or(index)));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a timeline from terms, first indexes and ids. Zero stands for an unknown id.
    fn timeline(tenures: &[[u64; 3]]) -> Timeline {
        let tenure = |&[term, first, id]: &[u64; 3]| Tenure { term, first, id: (id > 0).then_some(id) };
        Timeline(tenures.iter().map(tenure).collect())
    }

    /// Compares a log of 20 entries with a leader's.
    fn conflict(own: &[[u64; 3]], committed: u64) -> Option<u64> {
        let leader = timeline(&[[2, 5, 7], [4, 10, 8], [6, 30, 9]]);
        timeline(own).conflict(&leader, Index::new(committed), Index::new(20)).map(Index::get)
    }

    #[test]
    fn another_term_conflicts_only_if_it_is_committed() {
        assert_eq!(conflict(&[[2, 5, 7], [3, 12, 1]], 9), None);
        assert_eq!(conflict(&[[2, 5, 7], [3, 12, 1]], 10), Some(10));
    }

    #[test]
    fn a_reused_term_conflicts_even_if_it_is_uncommitted() {
        assert_eq!(conflict(&[[2, 5, 7], [4, 10, 1]], 0), Some(10));
        assert_eq!(conflict(&[[2, 5, 7], [4, 12, 0]], 0), Some(10));
    }

    #[test]
    fn missing_knowledge_is_no_conflict() {
        for own in [&[][..], &[[4, 15, 0]], &[[1, 1, 3], [2, 4, 0], [4, 10, 8]]] {
            assert_eq!(conflict(own, 20), None);
        }
    }

    #[test]
    fn a_timeline_is_bounded_and_belongs_to_its_snapshot() {
        let at = |term, index| LogPosition::new(Term::new(term), Index::new(index));
        let mut long = Timeline::default();
        (1..=1_000).for_each(|term| long.begin_term(at(term, term)));
        long.resume_at(at(1_000, 2_000));
        assert_eq!(long.0.len(), MAX_TERMS);
        long.resume_at(at(1_002, 3_000));
        assert_eq!(long, timeline(&[[1_002, 3_000, 0]]));
    }
}
