//! Lets the operator decide when an upgrade becomes final.

use raft_driver::Machine;
use raft_driver::driver::AdminError;
use raft_driver::internal::Operation;
use tokio::time::Instant;

use crate::host::handle::Host;

/// # Upgrading
impl<M: Machine> Host<M> {
    /// Keeps the [`command_version`](Host::command_version) of all groups from rising until
    /// [`confirm_upgrade`](Host::confirm_upgrade), so that upgraded nodes can still be rolled back. Call this
    /// on the first group, before the upgrade. The hold outlasts restarts and elections.
    ///
    /// # Errors
    /// Returns [`AdminError::Refused`] on a further group, and another [`AdminError`] if the hold isn't
    /// recorded by the deadline.
    pub async fn hold_upgrade(&self, deadline: Instant) -> Result<(), AdminError> {
        self.operate(Operation::Upgrade { hold: true }, deadline).await
    }

    /// Ends a hold, and enables the commands that the members know. Earlier programs refuse to run from then
    /// on. Call this on the first group; the others follow within moments.
    ///
    /// # Errors
    /// Returns [`AdminError::Refused`] unless all members have announced the same version.
    pub async fn confirm_upgrade(&self, deadline: Instant) -> Result<(), AdminError> {
        self.operate(Operation::Upgrade { hold: false }, deadline).await
    }

    /// Returns whether new commands need [`confirm_upgrade`](Host::confirm_upgrade), as far as this node has
    /// applied the log. Call this on the first group.
    pub(crate) fn holds_upgrade(&self) -> bool {
        self.node.settings.manual_upgrades || self.group.machine.facts.is_upgrade_held()
    }
}
