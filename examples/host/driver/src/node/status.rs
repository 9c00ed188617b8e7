//! The state of a node, for its runtime and its operators.

use std::sync::Arc;

use super::directory::Directory;
use super::group::Group;
use super::log_queue::LogQueue;
use super::waiting::Waiting;
use super::{Node, State};
use crate::disk::GroupId;
use crate::driver::{Shared, Status, View};
use crate::health::{NodeHealth, Problem, ProblemKind};
use crate::machine::Machine;

/// The writes of a group that [wait on this node](super#overload), and aren't in the log yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Backlog {
    /// The number of writes.
    pub writes: usize,
    /// Their approximate memory, in bytes.
    pub bytes: usize,
}

/// # State
///
/// Each node has the group [`GroupId::FIRST`]. The methods return `None` for a group that doesn't run here,
/// and for all groups during a [repair](super#repair).
impl<M: Machine> Node<M> {
    /// Returns the [health](crate::health) of this node, with all of its groups. Wakes none of them.
    pub fn health(&self) -> NodeHealth {
        let mut groups = self.groups.all.values().map(|group| group.driver.health());
        let mut health = groups.next().unwrap_or_else(|| NodeHealth::new(self.own.id, None));
        groups.for_each(|other| health.merge(other));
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
        self.problems.at(self.now).for_each(|problem| health.add(problem));
        if let Some(detail) = self.duplicates.describe() {
            health.add(Problem::new(ProblemKind::Duplicate, detail));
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

    /// Returns this node's role in a group, the term and the leader.
    pub fn view(&self, group: GroupId) -> Option<View> {
        Some(self.group(group)?.driver.view())
    }

    /// Returns the members of a group, the state of its log, and the reasons for any delay.
    pub fn status(&self, group: GroupId) -> Option<Status> {
        let group = self.group(group)?;
        let mut status = group.driver.status(self.directory()?.reader.last_write());
        status.applied = group.applied().get();
        status.waiting_writes =
            (status.waiting_writes + group.admission.len()).max(self.calls.writes(group.id));
        status.disk_full |= self.problems.at(self.now).any(|problem| problem.kind == ProblemKind::DiskFull);
        Some(status)
    }

    /// Returns the queue of a group's writes, for your metrics. Those that wait for a leader count only in
    /// [`Status::waiting_writes`].
    pub fn backlog(&self, group: GroupId) -> Option<Backlog> {
        let admission = &self.group(group)?.admission;
        Some(Backlog { writes: admission.queued(), bytes: admission.bytes() })
    }

    /// Returns a handle for reading a group's state machine on any thread. Its state may be old or still
    /// empty: for a current one, use [`Request::read`](super::Request::read). Drop the handle before a
    /// [restart](Node::restart), which replaces the machine.
    pub fn machine(&self, group: GroupId) -> Option<Shared<M>> {
        Some(self.group(group)?.machine.clone())
    }
}

impl<M: Machine> Node<M> {
    pub(crate) fn group(&self, id: GroupId) -> Option<&Group<M>> {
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
}

/// The insight of the simulation's checks.
#[cfg(feature = "simulation")]
impl<M: Machine> Node<M> {
    pub(crate) fn identity(&self) -> &crate::handshake::Identity {
        &self.own
    }

    /// Returns the reason why the node has ended.
    pub(crate) fn failure(&self) -> Option<&crate::Fatal> {
        self.failure.as_ref()
    }

    pub(crate) fn is_administering(&self) -> bool {
        self.calls.has_administrative()
    }

    /// Returns a group for a test of its driver, and lets the next turn look at it.
    pub(crate) fn group_mut(&mut self, id: GroupId) -> Option<&mut Group<M>> {
        self.groups.touch(id)
    }
}
