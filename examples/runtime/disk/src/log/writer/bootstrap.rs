//! Gives an unused data directory its initial members.

use raft_proto::ConfState;

use super::LogWriter;
use crate::error::DiskError;
use crate::group::GroupId;
use crate::log::batch::WriteBatch;
use crate::manifest::Manifest;

#[doc(hidden)]
#[doc(hidden)]
impl LogWriter {
    /// Checks that the directory has no members or entries, and had none before a repair. It may have a vote,
    /// because an empty node votes for one that was bootstrapped earlier.
    ///
    /// # Errors
    /// Returns [`DiskError::AlreadyBootstrapped`] otherwise. `members` only affects its advice.
    pub fn check_bootstrap(&self, members: &ConfState) -> Result<(), DiskError> {
        let is_new = self.logs.all().iter().all(|(_, log)| {
            let state = &log.view().state;
            state.last.is_zero() && *state.conf_state() == ConfState::default()
        });
        if is_new && self.snapshots.marks().manifest() == Manifest::default() {
            return Ok(());
        }
        let log = self.log(GroupId::FIRST);
        let state = &log.view().state;
        let stored = &state.conf_state().voters;
        let is_other_list = state.last.is_zero() && !stored.is_empty() && *stored != members.voters;
        Err(DiskError::AlreadyBootstrapped {
            dir: self.logs.data_dir.dir().to_path_buf(),
            other_voters: is_other_list.then(|| stored.clone()),
        })
    }

    /// Stores the first group's initial members.
    ///
    /// # Errors
    /// Returns the errors of [`check_bootstrap`](LogWriter::check_bootstrap) and [`write`](LogWriter::write).
    pub fn bootstrap(&mut self, members: ConfState) -> Result<(), DiskError> {
        self.check_bootstrap(&members)?;
        let batch = [WriteBatch::default()];
        let mut plans: Vec<_> = self.plan(&batch)?.into_values().collect();
        plans.iter_mut().for_each(|plan| plan.state.bootstrap.clone_from(&members));
        self.execute(plans)
    }
}
