//! One group on a running node: the real driver and the real applier.

use std::fmt::Debug;

use raft_core::RoleKind;
use raft_proto::{ConfState, NodeId};

use super::install_gate::InstallGate;
use super::outcome::Check;
use super::reference::Reference;
use super::subject::Comparable;
use crate::applier::Applier;
use crate::disk::LogReader;
use crate::driver::{Driver, Offering};
use crate::machine::Machine;

pub(super) struct Replica<M: Machine> {
    pub(super) driver: Driver<M, Offering<LogReader>>,
    pub(super) applier: Applier<M>,
    pub(super) gate: InstallGate,
}

impl<M: Machine<Output: Debug>> Replica<M> {
    pub(super) fn leads(&self) -> bool {
        self.driver.raft().role() == RoleKind::Leader
    }

    pub(super) fn conf_state(&self) -> ConfState {
        self.driver.raft().inspect().conf_state()
    }

    pub(super) fn has_member(&self, id: NodeId) -> bool {
        self.driver.raft().membership().contains(id)
    }

    /// Runs the applier's next task, and checks the state after it. Returns whether it installed a snapshot.
    pub(super) fn run_task<V: Comparable>(&mut self, reference: &Reference<'_, M, V>) -> Check<bool> {
        let restored = |applier: &Applier<M>| applier.mailbox.reports(|reports| reports.restored);
        let before = restored(&self.applier);
        self.gate.pass(&self.applier.mailbox.clone(), || _ = self.applier.run_next());
        if let Some(failure) = self.applier.mailbox.reports(|reports| reports.failure.clone()) {
            return Err(format!("stops: {failure}"));
        }
        let has_installed = restored(&self.applier) != before;
        let compared = reference.compare(&self.applier.machine.read(), self.applier.applied());
        compared.map(|()| has_installed).map_err(|problem| match has_installed {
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
