//! The search for membership changes in the log. It is rare, so it reads the log instead of keeping an index.

use core::ops::Range;

use raft_proto::{ConfChangeV2, Entry, Index};

use super::RaftLog;
use crate::storage::{Inconsistency, Storage, StorageError};

impl<S: Storage> RaftLog<S> {
    /// Returns whether a committed entry that isn't applied yet is a membership change.
    pub(crate) fn has_unapplied_conf_change(&self) -> Result<bool, StorageError> {
        self.has_conf_change(self.applied, self.committed)
    }

    /// Returns whether nothing is applied and the log doesn't begin with a membership change. A node that
    /// knows no members can't learn them from such a log.
    pub(crate) fn lacks_first_configuration(&self) -> Result<bool, StorageError> {
        let first = Index::new(1);
        if self.delivered >= first || self.last().index < first || self.snapshot_request().is_some() {
            return Ok(false);
        }
        Ok(!self.find(first..first.next(), |entry| entry.payload.is_conf_change())?)
    }

    /// Returns whether there is a membership change after `after`, up to and including `last`.
    pub(crate) fn has_conf_change(&self, after: Index, last: Index) -> Result<bool, StorageError> {
        self.find(after.next()..last.next(), |entry| entry.payload.is_conf_change())
    }

    /// Visits the membership changes in a range.
    pub(crate) fn for_each_conf_change(
        &self,
        range: Range<Index>,
        mut visit: impl FnMut(Index, ConfChangeV2),
    ) -> Result<(), StorageError> {
        let visit = |entry: &Entry| {
            if entry.payload.is_conf_change()
                && let Some(change) = entry.payload.as_conf_change()
            {
                visit(entry.index, change);
            }
            false
        };
        self.find(range, visit).map(|_| ())
    }

    /// Returns the last membership change among the `count` entries up to `last`, as far as the log still has
    /// them.
    pub(crate) fn last_change(
        &self,
        last: Index,
        count: u64,
    ) -> Result<Option<(Index, ConfChangeV2)>, StorageError> {
        let end = last.next();
        let first = self.first_index()?.max(Index::new(end.get().saturating_sub(count)));
        let mut last = None;
        self.for_each_conf_change(first..end, |index, change| last = Some((index, change)))?;
        Ok(last)
    }

    /// Returns whether the range contains a wanted entry. Reads it page by page.
    fn find(
        &self,
        range: Range<Index>,
        mut is_wanted: impl FnMut(&Entry) -> bool,
    ) -> Result<bool, StorageError> {
        const PAGE_BYTES: u64 = 1 << 20;
        let Range { start: mut next, end } = range;
        while next < end {
            let page = self.read(next..end, PAGE_BYTES)?;
            if page.iter().any(&mut is_wanted) {
                return Ok(true);
            }
            next = match page.last() {
                Some(last) => last.index.next(),
                None => return Err(StorageError::Inconsistent(Inconsistency::NothingForRange)),
            };
        }
        Ok(false)
    }
}
