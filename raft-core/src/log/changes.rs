//! The membership changes in the log. Elections ask for the unapplied ones, which may be far apart, so the
//! log remembers them as they are appended. The entries from before a restart are read once, when first
//! needed.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Range;

use raft_proto::{ConfChangeV2, Entry, Index, Payload};

use super::RaftLog;
use crate::storage::{Inconsistency, Storage, StorageError};

/// The most that one read takes, in encoded bytes.
const PAGE_BYTES: u64 = 1 << 20;

/// The unapplied membership changes.
#[derive(Clone, Debug, Default)]
pub(super) struct Changes {
    known: BTreeMap<Index, Payload>,
    /// Entries from before the start that may hold others.
    unread: Range<Index>,
}

impl Changes {
    pub(super) fn among(unread: Range<Index>) -> Changes {
        Changes { known: BTreeMap::new(), unread }
    }
}

impl<S: Storage> RaftLog<S> {
    /// Remembers the changes among entries of the log, the first of which has the index `first`.
    #[cold]
    pub(crate) fn note_changes(&mut self, first: Index, entries: &[Entry]) {
        for (entry, ahead) in entries.iter().zip(0..).filter(|(entry, _)| entry.payload.is_conf_change()) {
            self.changes.get_or_insert_default().known.insert(first.plus(ahead), entry.payload.clone());
        }
    }

    /// Forgets all but the entries after `after`, up to and including `last`.
    #[cold]
    pub(super) fn keep_changes(&mut self, after: Index, last: Index) {
        let Some(Changes { known, unread }) = self.changes.as_deref_mut() else { return };
        *known = known.split_off(&after.next());
        known.split_off(&last.next());
        *unread = unread.start.max(after.next())..unread.end.min(last.next());
        self.changes.take_if(|changes| changes.known.is_empty() && changes.unread.is_empty());
    }

    /// Makes all unapplied changes up to `last` known. After a failure, the next call continues.
    pub(crate) fn read_changes(&mut self, last: Index) -> Result<(), StorageError> {
        while let Some(unread) =
            self.changes.as_ref().map(|it| it.unread.start..it.unread.end.min(last.next()))
            && !unread.is_empty()
        {
            let page = self.read(unread.clone(), PAGE_BYTES);
            self.has_deferred_read |= matches!(page, Err(StorageError::Fetching));
            let page = page?;
            self.changes.get_or_insert_default().unread.start = after(&page)?;
            self.note_changes(unread.start, &page);
        }
        Ok(())
    }

    /// Returns all unapplied changes, unless that takes more than one read, or the read fails.
    pub(crate) fn unapplied_changes(&self) -> Option<Vec<ConfChangeV2>> {
        let Some(Changes { known, unread }) = self.changes.as_deref() else { return Some(Vec::new()) };
        let mut changes = Vec::from_iter(known.range(..unread.start).filter_map(|it| it.1.as_conf_change()));
        if !unread.is_empty() {
            let page =
                self.read(unread.clone(), PAGE_BYTES).ok().filter(|it| after(it).ok() == Some(unread.end))?;
            changes.extend(page.iter().filter_map(|entry| entry.payload.as_conf_change()));
        }
        changes.extend(known.range(unread.start..).filter_map(|it| it.1.as_conf_change()));
        Some(changes)
    }

    /// Returns the known unapplied changes up to `last`. Reads nothing.
    pub(crate) fn known_changes(&self, last: Index) -> impl DoubleEndedIterator<Item = (Index, &Payload)> {
        self.changes
            .iter()
            .flat_map(move |it| it.known.range(..=last))
            .map(|(index, change)| (*index, change))
    }

    /// Returns whether a committed entry that isn't applied yet is a membership change.
    pub(crate) fn has_unapplied_conf_change(&mut self) -> Result<bool, StorageError> {
        self.has_conf_change(self.applied, self.committed)
    }

    /// Returns whether there is an unapplied membership change after `after`, up to and including `last`.
    pub(crate) fn has_conf_change(&mut self, after: Index, last: Index) -> Result<bool, StorageError> {
        self.read_changes(last)?;
        Ok(self.known_changes(last).next_back().is_some_and(|(index, _)| index > after))
    }

    /// Returns whether nothing is applied and the log doesn't begin with a membership change. A node that
    /// knows no members can't learn them from such a log.
    pub(crate) fn lacks_first_configuration(&self) -> Result<bool, StorageError> {
        let first = Index::new(1);
        if self.delivered >= first || self.last().index < first || self.snapshot_request().is_some() {
            return Ok(false);
        }
        Ok(!self.read(first..first.next(), PAGE_BYTES)?.iter().any(|entry| entry.payload.is_conf_change()))
    }
}

/// Returns the index after a page that was read.
fn after(page: &[Entry]) -> Result<Index, StorageError> {
    page.last()
        .map(|last| last.index.next())
        .ok_or(StorageError::Inconsistent(Inconsistency::NothingForRange))
}
