//! Deletes the logs and the snapshots of groups.

use super::{LogWriter, Plan};
use crate::error::DiskError;
use crate::group::GroupId;

/// The maximum number of log files from which a deletion copies entries, because writes wait meanwhile.
const MAX_COPIED_FILES: usize = 4;

#[doc(hidden)]
impl LogWriter {
    /// Deletes the logs and the snapshots of these groups in one commit, and frees log files that are now
    /// mostly obsolete. Ignores the first group. **The groups must never run again**, because they lose their
    /// votes too.
    ///
    /// # Errors
    /// Returns the same errors as [`write`](LogWriter::write).
    pub fn delete_groups(&mut self, groups: &[GroupId]) -> Result<(), DiskError> {
        if self.failed {
            return Err(DiskError::Failed);
        }
        let groups = groups.iter().copied().filter(|group| *group != GroupId::FIRST);
        let blank = |group| {
            let (index, state) = Default::default();
            Plan { index, state, cleared: true, ..self.empty_plan(group) }
        };
        self.execute(groups.clone().map(blank).collect())?;
        for group in groups {
            self.logs.remove(group);
            self.lost.retain(|(of, _)| *of != group);
            self.snapshots.group(group).remove_all();
        }
        for _ in 0..MAX_COPIED_FILES {
            let Some(oldest) = self.read_obsolete()? else { break };
            self.begin_file_with(Some(oldest))?;
            self.wal.remove_unused();
        }
        Ok(())
    }
}
