//! Adds or replaces a voter, and waits for it as long as it makes progress.

use raft_driver::Machine;
use raft_driver::driver::{AdminError, Changed, Member};
use raft_driver::internal::{CatchUp, Operation, from_json};
use raft_proto::NodeId;
use slog::info;

use crate::host::handle::Host;

pub(crate) fn voter(id: NodeId, addr: String) -> Member {
    let mut member = Member::new(id, true);
    member.addr = Some(addr);
    member
}

/// # Adding and replacing a node
///
/// A follower forwards these requests to the leader.
impl<M: Machine> Host<M> {
    /// Adds a node that was started with an empty data directory, and waits until it is a
    /// voter. `addr` is the address at which the others reach it.
    ///
    /// The node first receives the data, which can take long. This waits as long as it makes progress, and
    /// logs that. It gives up after [`Settings::timeout`](crate::NodeSettings::timeout) without any.
    ///
    /// # Errors
    /// Returns the errors of [`set_member_with`](Host::set_member_with), for which this is a shorthand.
    pub async fn add_voter(&self, id: NodeId, addr: impl Into<String>) -> Result<Changed, AdminError> {
        let log = &self.node.settings.log;
        let report = |now: &CatchUp| info!(log, "adding a voter"; "progress" => %now);
        self.set_member_with(voter(id, addr.into()), report).await
    }

    /// Adds or replaces a member, or changes its role or address, and waits until that is done. Returns the
    /// last change, or the last applied index if there was nothing to change.
    ///
    /// A new node must respond before anything changes, unless it [may be down](Member::may_be_down). A new
    /// voter is a learner until it has caught up. This waits as long as the node makes progress, and calls
    /// `report` about once a second meanwhile. For a fixed deadline, use [`administer`](Host::administer).
    ///
    /// A member that is running gets another address only if the same process responds there. If the
    /// first group gains a voter while another one isn't healthy, the leader logs a
    /// [warning](crate::health::ClusterHealth::warning_for_new_voter).
    ///
    /// A replacement in the first group also gives the new node the old one's role in all other groups, so it
    /// must [start](Host::group) them. It can [list](Host::groups) them once this call has made it a learner.
    ///
    /// # Errors
    /// Returns an [`AdminError`], which may name a group. Nothing has changed, except after
    /// [`AdminError::StillLearner`] and [`AdminError::Unknown`], and after [`AdminError::NotDone`] for a
    /// replacement in several groups. Repeat the request then: it continues where it stopped, on any leader.
    pub async fn set_member_with(
        &self,
        member: Member,
        report: impl FnMut(&CatchUp),
    ) -> Result<Changed, AdminError> {
        from_json(&self.carry_out(Operation::SetMember(member), None, report).await?)
    }
}
