//! Gives a running group its initial voters, once the [first group](super::listing) has decided them.

use raft_core::StartError;
use raft_proto::{ConfState, NodeId};

use super::{Driver, Offering, start_core};
use crate::disk::LogReader;
use crate::machine::Machine;

impl<M: Machine> Driver<M, Offering<LogReader>> {
    /// Lets a group that was opened without voters wait for [`bootstrap`](Driver::bootstrap). Returns false,
    /// and does nothing, unless its log [is blank](LogReader::is_blank).
    ///
    /// Meanwhile the group ignores candidates, because a vote would make it join. It still joins a leader.
    pub fn await_bootstrap(&mut self) -> bool {
        self.awaits_bootstrap = self.raft.storage().log.is_blank();
        self.awaits_bootstrap
    }

    /// Returns whether the group still waits. It needs no ticks meanwhile.
    pub fn awaits_bootstrap(&self) -> bool {
        self.awaits_bootstrap
    }

    /// Ends the wait. Returns whether the group now has these voters. If there are none, or if a leader has
    /// contacted the node, it joins the group instead.
    ///
    /// # Errors
    /// Returns a [`StartError`] if the core refuses the voters. The node then joins the group, too.
    pub fn bootstrap(&mut self, voters: Vec<NodeId>) -> Result<bool, StartError> {
        if !std::mem::take(&mut self.awaits_bootstrap) || voters.is_empty() {
            return Ok(false);
        }
        let (log, voters) = (self.raft.storage().log.clone(), ConfState::of_voters(voters));
        log.set_bootstrap(voters.clone());
        // The old core has handled no message, and has stored nothing.
        let storage = Offering::new(log.clone(), M::IS_ON_DISK.then_some(self.delivery.applied));
        self.raft = start_core(self.raft.config().clone(), storage, &self.log)
            .inspect_err(|_| log.set_bootstrap(ConfState::default()))?;
        (self.roster.conf_state, self.roster.has_changed) = (voters, true);
        self.plan_first_campaign();
        Ok(true)
    }
}
