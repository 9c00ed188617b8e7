//! Replaces the damaged files of a running node.
//!
//! Log files are removed oldest first. So the entries in a damaged file and in those before it are copied to
//! new files, one file in each step. An entry that is neither intact nor in memory is compacted away, as soon
//! as a snapshot of its group covers it.

use std::sync::Arc;

use raft_proto::Index;

use super::LogWriter;
use crate::error::{DiskError, ReadError};
use crate::fs::files::Files;
use crate::fs::names::{ACKNOWLEDGED, ANY_LOG, IDENTITY, LOCK};
use crate::group::GroupId;
use crate::log::last_write::LastWrite;
use crate::log::reader::LogReader;
use crate::scrub::Verifier;
use crate::snapshot::SnapshotDescriptor;

/// A group's data that only a new snapshot can replace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Need {
    /// The group that must take the snapshot.
    pub group: GroupId,
    /// The index of the unreadable entry or snapshot.
    pub index: Index,
    /// Whether a snapshot is unreadable, and not an entry.
    pub is_snapshot: bool,
}

#[doc(hidden)]
impl LogWriter {
    /// Returns a verifier for this directory. From now on, a write that comes across a damaged entry succeeds
    /// and leaves it to [`heal`](LogWriter::heal).
    pub fn verifier(&mut self) -> Verifier {
        self.heals = true;
        Verifier::new(Arc::clone(&self.logs), self.snapshots.clone())
    }

    /// Takes a step towards replacing the [damaged files](LogReader::damage), which copies about one log file
    /// at most. Call it a few times per second while there are any. Returns the snapshots that it waits for.
    ///
    /// # Errors
    /// Returns the same errors as [`write`](LogWriter::write).
    pub fn heal(&mut self) -> Result<Vec<Need>, DiskError> {
        if self.failed {
            return Err(DiskError::Failed);
        }
        self.heals = true;
        let dir = Arc::clone(&self.logs.data_dir);
        dir.check_exists()?;
        let mut needs = Vec::new();
        for damage in dir.inventory.damage() {
            let name = damage.file.as_str();
            let replaced = match name {
                // It is back, as the check above shows.
                LOCK => Ok(()),
                IDENTITY => dir.create(name, &dir.identity_file()).map(drop),
                ACKNOWLEDGED => dir
                    .create(name, &LastWrite::content(self.number))
                    .and_then(|_| LastWrite::open(&dir.volume))
                    .map(|file| self.last_write = file),
                _ => {
                    if let Some((group, file)) = SnapshotDescriptor::named(name, 0) {
                        needs.push(Need { group, index: file.index, is_snapshot: true });
                    }
                    continue;
                }
            };
            replaced.map_err(|error| dir.unwritten(name, error))?;
            dir.inventory.clear(name);
        }
        self.heal_log()?;
        needs.extend(self.lost.iter().map(|&(group, index)| Need { group, index, is_snapshot: false }));
        Ok(needs)
    }

    fn heal_log(&mut self) -> Result<(), DiskError> {
        if self.wal.needs_new_file() {
            // The file may be deleted, and further writes to it would be lost.
            self.begin_file_with(None)?;
        }
        self.logs.data_dir.inventory.clear(ANY_LOG);
        self.compact_lost()?;
        self.wal.remove_unused();
        if !self.lost.is_empty() {
            return Ok(());
        }
        let Some(damaged) = self.wal.read_damaged()? else { return Ok(()) };
        for (group, log) in self.logs.all() {
            let lost = log.view().entries_in(&damaged).filter_map(Result::err).last();
            self.lost.extend(lost.map(|index| (group, index)));
        }
        drop(damaged);
        if self.lost.is_empty()
            && let Some(oldest) = self.wal.read_oldest_in_use()?
        {
            self.begin_file_with(Some(oldest))?;
            self.wal.remove_unused();
        }
        Ok(())
    }

    /// Compacts the lost entries that a snapshot covers. Forgets those that were overwritten or can be read
    /// again.
    fn compact_lost(&mut self) -> Result<(), DiskError> {
        let mut plans = Vec::new();
        for (group, index) in std::mem::take(&mut self.lost) {
            let reader = LogReader::new(self.log(group), Arc::clone(&self.logs));
            if !matches!(reader.entries(index..index.next(), 0, &mut Vec::new()), Err(ReadError::Disk(_))) {
                continue;
            }
            if reader.latest_snapshot().is_some_and(|snapshot| snapshot.metadata.index >= index) {
                let mut plan = self.empty_plan(group);
                plan.index.compact(index);
                plans.push(plan);
            } else {
                self.lost.push((group, index));
            }
        }
        if plans.is_empty() { Ok(()) } else { self.execute(plans) }
    }
}
