//! The bounds and terms of the log, in memory.

use raft_proto::{Entry, Index, LogPosition, Term};

use crate::error::{ReadError, WriteRefusal};

/// The log's bounds and terms. Terms are stored as runs, because a log has few different ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogIndex {
    base: LogPosition,
    last: Index,
    /// The first position of each term, in ascending order.
    runs: Vec<LogPosition>,
}

impl LogIndex {
    /// Creates an empty log that starts after this position.
    pub(crate) fn empty(base: LogPosition) -> LogIndex {
        LogIndex { base, last: base.index, runs: Vec::new() }
    }

    /// Returns the position before the first entry.
    pub(crate) fn base(&self) -> LogPosition {
        self.base
    }

    pub(crate) fn last(&self) -> Index {
        self.last
    }

    pub(crate) fn last_term(&self) -> Term {
        self.runs.last().map_or(self.base.term, |run| run.term)
    }

    pub(crate) fn term(&self, index: Index) -> Result<Term, ReadError> {
        if index < self.base.index {
            return Err(ReadError::Compacted);
        }
        if index > self.last {
            return Err(ReadError::Unavailable);
        }
        let after = self.runs.partition_point(|run| run.index <= index);
        let run = after.checked_sub(1).and_then(|at| self.runs.get(at));
        Ok(run.map_or(self.base.term, |run| run.term))
    }

    /// Appends an entry.
    pub(crate) fn push(&mut self, position: LogPosition) -> Result<(), WriteRefusal> {
        if position.index != self.last.next() {
            return Err(WriteRefusal::NotContiguous(position.index));
        }
        if position.term < self.last_term() {
            return Err(WriteRefusal::TermDescends(position.index));
        }
        if self.runs.is_empty() || position.term != self.last_term() {
            self.runs.push(position);
        }
        self.last = position.index;
        Ok(())
    }

    /// Appends entries. They overwrite any existing entries from the first index onwards.
    pub(crate) fn replace_tail(&mut self, entries: &[Entry]) -> Result<(), WriteRefusal> {
        let Some(first) = entries.first() else { return Ok(()) };
        if first.index <= self.base.index {
            return Err(WriteRefusal::Compacted(first.index));
        }
        if first.index > self.last.next() {
            return Err(WriteRefusal::Gap { last: self.last, first: first.index });
        }
        self.truncate(first.index.prev());
        entries.iter().try_for_each(|entry| self.push(entry.position()))
    }

    /// Removes the entries after this index.
    pub(crate) fn truncate(&mut self, last: Index) {
        if last < self.last {
            self.last = last.max(self.base.index);
            let keep = self.runs.partition_point(|run| run.index <= self.last);
            self.runs.truncate(keep);
        }
    }

    /// Removes the entries up to this index.
    pub(crate) fn compact(&mut self, to: Index) {
        if to <= self.base.index {
            return;
        }
        if let Ok(term) = self.term(to) {
            self.base = LogPosition { term, index: to };
            let gone = self.runs.partition_point(|run| run.index <= to);
            // If the run continues after the new start, it now begins there.
            let spans = self.last > to && self.runs.get(gone).is_none_or(|next| next.index > to.next());
            self.runs.drain(..gone);
            if spans {
                self.runs.insert(0, LogPosition { term, index: to.next() });
            }
        }
    }
}
