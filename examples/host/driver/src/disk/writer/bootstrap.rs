//! Gives an empty data directory its initial voters.

use raft_proto::ConfState;

use super::LogWriter;
use crate::disk::batch::WriteBatch;
use crate::disk::error::DiskError;
use crate::manifest::Manifest;

impl LogWriter {
    /// Stores the first group's initial voters. Returns false, and changes nothing, if the directory has
    /// members or entries, or had some before a repair. A vote stays, because an empty node may have voted
    /// for one that was bootstrapped earlier.
    ///
    /// # Errors
    /// Returns the errors of [`write`](LogWriter::write).
    pub fn bootstrap(&mut self, voters: ConfState) -> Result<bool, DiskError> {
        let is_new = self.logs.all().iter().all(|(_, log)| {
            let state = &log.view().state;
            state.last.is_zero() && *state.conf_state() == ConfState::default()
        });
        if !is_new || self.snapshots.marks().manifest() != Manifest::default() {
            return Ok(false);
        }
        let batch = [WriteBatch::default()];
        let mut plans: Vec<_> = self.plan(&batch)?.into_values().collect();
        plans.iter_mut().for_each(|plan| plan.state.bootstrap.clone_from(&voters));
        self.execute(plans).map(|()| true)
    }
}
