//! Gives an empty data directory its initial voters.

use raft_proto::ConfState;

use super::LogWriter;
use crate::error::DiskError;
use crate::log::batch::WriteBatch;
use crate::manifest::Manifest;

impl LogWriter {
    /// Returns whether the directory has no members or entries, and had none before a repair. It may have a
    /// vote, because an empty node votes for one that was bootstrapped earlier.
    pub fn is_unused(&self) -> bool {
        let is_new = self.logs.all().iter().all(|(_, log)| {
            let state = &log.view().state;
            state.last.is_zero() && *state.conf_state() == ConfState::default()
        });
        is_new && self.snapshots.marks().manifest() == Manifest::default()
    }

    /// Stores the first group's initial voters if the directory [is unused](LogWriter::is_unused).
    ///
    /// # Errors
    /// Returns the errors of [`write`](LogWriter::write).
    pub fn bootstrap(&mut self, voters: ConfState) -> Result<(), DiskError> {
        if !self.is_unused() {
            return Ok(());
        }
        let batch = [WriteBatch::default()];
        let mut plans: Vec<_> = self.plan(&batch)?.into_values().collect();
        plans.iter_mut().for_each(|plan| plan.state.bootstrap.clone_from(&voters));
        self.execute(plans)
    }
}
