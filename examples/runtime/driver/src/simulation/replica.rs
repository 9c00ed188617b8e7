//! The questions that the simulation asks about one group of a running node.

use raft_core::RoleKind;
use raft_proto::{ConfState, Index, NodeId};

use super::outcome::Check;
use super::reference::{Reference, explain_failure};
use crate::node::job::{Done, Job, JobOutcome};
use crate::node::state::group::Group;

pub(super) type Replica = Group;

impl Replica {
    pub(super) fn leads(&self) -> bool {
        self.driver.raft().role() == RoleKind::Leader
    }

    pub(super) fn conf_state(&self) -> ConfState {
        self.driver.raft().inspect().conf_state()
    }

    pub(super) fn has_member(&self, id: NodeId) -> bool {
        self.driver.raft().membership().contains(id)
    }

    /// Runs a task, and checks the state after it. Also returns the index of an installed snapshot.
    pub(super) fn run_task(&self, job: Job, reference: &Reference<'_>) -> Check<(Done, Option<Index>)> {
        let restored = || self.machine.mailbox.reports(|reports| reports.restored);
        let (before, done) = (restored(), job.run());
        let panic =
            if let JobOutcome::Failed(failure) = &done.outcome { Some(failure.clone()) } else { None };
        if let Some(failure) =
            panic.or_else(|| self.machine.mailbox.reports(|reports| reports.failure.clone()))
        {
            return Err(format!("stops: {}", explain_failure(&failure)));
        }
        let installed = Some(restored()).filter(|index| *index != before);
        let compared = reference.compare(&self.machine);
        compared.map(|()| (done, installed)).map_err(|problem| match installed.is_some() {
            true => format!(
                "installs a snapshot and {problem}. A snapshot must hold the whole state, as it was when \
                 `snapshot` returned"
            ),
            false => format!(
                "{problem}. The effect of a command must depend on nothing but the state, and snapshots and \
                 restarts must keep all of that"
            ),
        })
    }
}
