//! Frees the space of a log that exceeds its budget.

use std::collections::BTreeMap;

use raft_proto::Index;

use super::LogWriter;
use crate::error::DiskError;
use crate::group::GroupId;

/// Upper bounds for the bytes of a group's state in a new file, and of an entry besides its place.
const STATE_BYTES: u64 = 512;
const ENTRY_BYTES: u64 = 16;

/// The parts of the log that may stay.
#[derive(Debug)]
pub struct Trim {
    /// The entries that a snapshot covers stay only in this many bytes of the newest files.
    pub recent_bytes: u64,
    /// The index after which peers need a group's entries nevertheless.
    pub needed_after: BTreeMap<GroupId, Index>,
    /// Beyond this size, entries are copied so that their files can go.
    pub max_bytes: u64,
}

#[doc(hidden)]
impl LogWriter {
    /// Lets [`trim`](LogWriter::trim) discard the entries of [`keep_entries`](crate::Options::keep_entries).
    pub fn allow_keeping_fewer(&mut self) {
        self.may_keep_fewer = true;
    }

    /// Returns the size of the log's files.
    pub fn bytes(&self) -> u64 {
        self.wal.sizes().map(|(_, bytes)| bytes).sum()
    }

    /// Discards old entries, and copies about one file at most. Returns whether another call may free more.
    pub fn trim(&mut self, trim: &Trim) -> Result<bool, DiskError> {
        if self.failed {
            return Err(DiskError::Failed);
        }
        self.discard_covered(trim)?;
        // Damaged entries can't be copied, and healing replaces their files.
        if self.bytes() <= trim.max_bytes
            || !self.has_waste()
            || !self.logs.data_dir.inventory.damage().is_empty()
        {
            return Ok(false);
        }
        let oldest = self.wal.sizes().next().map(|(number, _)| number);
        self.begin_file_with(self.wal.read_first_in_use()?)?;
        self.wal.remove_unused();
        Ok(self.wal.sizes().next().map(|(number, _)| number) != oldest)
    }

    fn discard_covered(&mut self, trim: &Trim) -> Result<(), DiskError> {
        let (mut first_recent, mut bytes) = (u64::MAX, 0);
        for (number, size) in self.wal.sizes().rev() {
            if bytes >= trim.recent_bytes {
                break;
            }
            (first_recent, bytes) = (number, bytes + size);
        }
        let (kept, mut plans) = (if self.may_keep_fewer { 0 } else { self.keep_entries }, Vec::new());
        for (group, log) in self.logs.all() {
            let view = log.view();
            let covered =
                view.state.snapshot.as_ref().map_or(Index::ZERO, |it| it.metadata.index.minus(kept));
            let unneeded = trim.needed_after.get(&group).map_or(covered, |after| covered.min(*after));
            let places = view.places.iter().take_while(|(index, _)| *index <= unneeded);
            let last_old =
                places.filter(|(_, place)| place.file() < first_recent).last().map(|(index, _)| index);
            drop(view);
            if let Some(index) = last_old {
                let mut plan = self.empty_plan(group);
                plan.index.compact(index);
                plans.push(plan);
            }
        }
        if plans.is_empty() { Ok(()) } else { self.execute(plans) }
    }

    /// Returns whether copying all entries would free more than a fifth of the files.
    fn has_waste(&self) -> bool {
        let mut copied = self.needed_bytes() + self.wal.file_bytes() / 16;
        for (_, log) in self.logs.all() {
            let index = &log.view().index;
            copied += STATE_BYTES + ENTRY_BYTES * index.last().since(index.base().index);
        }
        self.bytes() > copied + copied / 4
    }
}
