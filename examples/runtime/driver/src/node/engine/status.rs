//! The state of a node, for its runtime and its operators.

use std::sync::Arc;

use raft_disk::GroupId;
use raft_status::Status;

use super::{Engine, State};
use crate::driver::View;
use crate::health::{NodeHealth, Problem, ProblemKind};
use crate::node::files::directory::Directory;
use crate::node::files::log_queue::LogQueue;
use crate::node::files::waiting::Waiting;
use crate::node::state::group::Group;

/// The writes of a group that [wait on this node](crate::node#overload), and aren't in the log yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Backlog {
    /// The number of writes.
    pub writes: usize,
    /// Their approximate memory, in bytes.
    pub bytes: usize,
}

impl Engine {
    pub fn health(&self) -> NodeHealth {
        let mut groups = self.groups.all.values().map(|group| group.driver.health());
        let mut health = groups.next().unwrap_or_else(|| NodeHealth::new(self.own.id, None));
        for other in groups {
            health.merge(other);
        }
        if let Some(group) = self.groups.possibly_lost() {
            let detail =
                format!("node {} lacks data and is waiting to learn whether it is a member", self.own.id);
            health.add(Problem { group: Some(group.0), ..Problem::new(ProblemKind::CatchingUp, detail) });
        }
        // To the drivers, a peer that refuses this node is silent.
        if let Some((fault, (peer, reason))) =
            health.problems.iter_mut().find(|it| it.is_fault).zip(self.network.sessions.refusal())
        {
            fault.detail += &format!("; node {peer}: {reason}");
        }
        for problem in self.problems.at(self.now) {
            health.add(problem);
        }
        if let Some(detail) = self.duplicates.describe() {
            health.add(Problem::new(ProblemKind::Duplicate, detail));
        }
        if let Some(node) = self.successor.yields_to(&self.known) {
            let detail = format!(
                "node {} takes no part in elections, because node {node} has a cluster that replaces its own: to \
                 join that cluster, start it with an empty data directory. If that is a drill or a mistake, stop \
                 it, and start node {node} with its old directory, or restart the old nodes",
                self.own.id
            );
            health.add(Problem::new(ProblemKind::Replaced, detail));
        }
        if let Some(waiting) = self.waiting() {
            health.add(Problem::new(ProblemKind::CatchingUp, waiting.describe()));
        }
        if let Some(failure) = &self.failure {
            let kind = if failure.is_divergence() { ProblemKind::Diverged } else { ProblemKind::Unreachable };
            health.add(Problem::new(kind, format!("the node has failed: {failure}")));
        }
        health
    }

    pub fn view(&self, group: GroupId) -> Option<View> {
        Some(self.group(group)?.driver.view())
    }

    pub fn status(&self, group: GroupId) -> Option<Status> {
        let group = self.group(group)?;
        let mut status = group.driver.status(self.directory()?.reader.last_write());
        status.applied = group.applied().get();
        status.waiting_writes =
            (status.waiting_writes + group.admission.len()).max(self.calls.writes(group.id));
        status.disk_full |= self.problems.at(self.now).any(|problem| problem.kind == ProblemKind::DiskFull);
        Some(status)
    }

    pub(crate) fn backlog(&self, group: GroupId) -> Option<Backlog> {
        let admission = &self.group(group)?.admission;
        Some(Backlog { writes: admission.queued(), bytes: admission.bytes() })
    }

    pub(crate) fn group(&self, id: GroupId) -> Option<&Group> {
        self.groups.all.get(&id).map(Box::as_ref)
    }

    pub(crate) fn directory(&self) -> Option<&Directory> {
        if let State::Running(storage) = &self.state { Some(&storage.directory) } else { None }
    }

    pub(crate) fn log_queue(&self) -> Option<&Arc<LogQueue>> {
        if let State::Running(storage) = &self.state { Some(&storage.queue) } else { None }
    }

    pub(crate) fn waiting(&self) -> Option<&Waiting> {
        if let State::Waiting(waiting) = &self.state { Some(waiting) } else { None }
    }

    pub fn waiting_mut(&mut self) -> Option<&mut Waiting> {
        if let State::Waiting(waiting) = &mut self.state { Some(waiting) } else { None }
    }
}

/// The insight of the simulation's checks.
#[cfg(feature = "simulation")]
impl Engine {
    pub(crate) fn identity(&self) -> &crate::handshake::Identity {
        &self.own
    }

    /// Returns the reason why the node has ended.
    pub(crate) fn failure(&self) -> Option<&crate::fatal::Fatal> {
        self.failure.as_ref()
    }

    pub(crate) fn is_administering(&self) -> bool {
        self.calls.has_administrative()
    }

    /// Returns a group for a test of its driver, and lets the next turn look at it.
    pub(crate) fn group_mut(&mut self, id: GroupId) -> Option<&mut Group> {
        self.groups.touch(id)
    }
}
