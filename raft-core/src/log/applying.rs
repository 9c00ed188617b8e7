//! Handing out committed entries to apply, and their acknowledgements.

use core::ops::Range;

use raft_proto::{Entries, Index};

use super::RaftLog;
use crate::error::AckError;
use crate::storage::{Storage, StorageError};

impl<S: Storage> RaftLog<S> {
    /// Makes membership changes wait until their commit index is durable. Only for a newly opened log.
    pub(crate) fn sync_changes(&mut self) {
        self.apply_window.sync_changes((self.committed > self.applied).then_some(self.committed));
    }

    /// Returns whether the next entry to apply is a membership change whose commit index is being written.
    pub(crate) fn awaits_commit_sync(&self) -> bool {
        self.apply_window.awaits_commit_sync()
    }

    /// Returns whether a membership change after `known` may be committed but not delivered, so that its
    /// commit index must be synced now. Doesn't read the storage.
    #[inline]
    pub(crate) fn may_withhold_change(&self, known: Index) -> bool {
        self.committed > self.delivered
            && self.apply_window.syncs_changes()
            && self.tail.may_have_conf_change(known.max(self.delivered).next()..self.committed.next())
    }

    /// Returns the range of committed entries that may be handed out to apply now.
    pub(crate) fn to_apply(&self) -> Range<Index> {
        let waits_for_snapshot = self.tail.snapshot().is_some() || !self.snapshot_request.is_zero();
        let blocked = self.apply_window.is_paused() || self.apply_window.read_failed || waits_for_snapshot;
        let end = if blocked { self.delivered } else { self.apply_limit() };
        self.delivered.next()..end.next()
    }

    /// Returns whether a received snapshot isn't durable yet.
    pub(crate) fn has_pending_snapshot(&self) -> bool {
        self.tail.snapshot().is_some()
    }

    /// Returns the last index that may be handed out without a further commit or write.
    #[inline]
    pub(crate) fn apply_limit(&self) -> Index {
        let limit = match self.apply_window.max_ahead() {
            Some(ahead) => self.committed.min(self.durable().plus(ahead)),
            None => self.committed,
        };
        limit.max(self.delivered)
    }

    /// Hands out a batch of committed entries to apply, if there are any. Returns whether the commit index
    /// must be synced now, because of a membership change.
    pub(crate) fn hand_out_committed(&mut self, into: &mut Entries) -> Result<bool, StorageError> {
        let range = self.to_apply();
        if range.is_empty() {
            return Ok(false);
        }
        let end = range.end;
        if let Err(error) = self.take_committed(range, into) {
            self.apply_window.read_failed = true;
            return Err(error);
        }
        let must_sync = into.has_conf_change() && self.apply_window.require_sync(into, self.committed);
        if let Some(last) = into.last().map(|entry| entry.index) {
            // A change that waits for its commit index needn't also wait until this batch is applied.
            let complete = last.next() == end || (must_sync && self.apply_window.is_paused());
            self.apply_window.hand_out(into, last, complete);
            self.delivered = last;
            self.tail.forget(last, self.max_kept_bytes);
        }
        Ok(must_sync)
    }

    /// Takes the entries to apply. Nearly always they are the first batch in memory, which was kept only for
    /// this.
    fn take_committed(&mut self, range: Range<Index>, into: &mut Entries) -> Result<(), StorageError> {
        let max_bytes = self.apply_window.allowance();
        let is_first = self.tail.begins_with(&range, max_bytes);
        if is_first && range.start >= self.storage.first_index()? {
            *into = self.tail.take_first();
        } else {
            *into = self.read(range, max_bytes)?;
        }
        Ok(())
    }

    /// Checks that the caller can have applied everything up to `index`.
    pub(crate) fn check_applied(&self, index: Index) -> Result<(), AckError> {
        if index > self.delivered {
            return Err(AckError::NotHandedOutForApply { last: self.delivered });
        }
        match self.apply_window.next_change().filter(|change| *change <= index) {
            Some(index) => Err(AckError::ConfChangeNotApplied { index }),
            None => Ok(()),
        }
    }

    /// Notes that the caller applies the next membership change that was handed out. Returns its index.
    pub(crate) fn on_change_applied(&mut self) -> Option<Index> {
        self.apply_window.on_change_applied()
    }

    /// Notes that everything up to `index` is applied. Returns the payload bytes of the batches that this
    /// completes.
    pub(crate) fn on_applied(&mut self, index: Index) -> Result<u64, AckError> {
        self.check_applied(index)?;
        if index > self.applied {
            self.applied = index;
            if self.changes.is_some() {
                self.keep_changes(index, self.last().index);
            }
        }
        Ok(self.apply_window.on_applied(index))
    }
}
