//! The part of a group that its handles, the event loop and the pool share.

mod checks;
mod readers;
mod rounds;

use std::sync::Mutex;
use std::time::Instant;

use raft_driver::GroupId;
use raft_driver::driver::View;
use raft_driver::internal::{AnyMachine, GroupHandle, Progress, members};
use raft_proto::{ConfState, Index, NodeId};
use tokio::sync::{mpsc, watch};

use self::readers::Readers;
use self::rounds::Rounds;
use super::request::Call;

/// The state of a group that changes rarely.
#[derive(Clone, Debug)]
pub(crate) struct Published {
    pub(super) view: View,
    pub(super) members: ConfState,
    /// Whether this node leads, and has applied all entries of earlier terms.
    pub(super) is_established: bool,
    pub(super) has_ended: bool,
    /// The commit index when this node first had full standing since its start.
    pub(super) complete_at: Option<Index>,
    /// The time since which the view has had no leader.
    pub(super) leaderless_since: Option<Instant>,
}

impl Published {
    pub(super) fn set_view(&mut self, view: View) {
        self.leaderless_since =
            view.leader.is_none().then(|| self.leaderless_since.unwrap_or_else(Instant::now));
        self.view = view;
    }

    /// Returns whether the members are known, and this node isn't one of them.
    pub(super) fn excludes(&self, id: NodeId) -> bool {
        !self.members.voters.is_empty() && members(&self.members).all(|member| member != id)
    }
}

pub(crate) struct SharedGroup {
    pub(super) id: GroupId,
    pub(super) published: watch::Sender<Published>,
    pub(super) progress: watch::Sender<Progress>,
    pub(super) machine: AnyMachine,
    pub(super) readers: Readers,
    pub(super) rounds: Rounds,
    /// Receives the calls to the leader, if the service has asked for them.
    pub(super) calls: Mutex<Option<mpsc::Sender<Call>>>,
}

impl SharedGroup {
    pub(super) fn new(group: GroupHandle) -> SharedGroup {
        let GroupHandle { id, view, machine } = group;
        machine.check_in_parallel(checks::check_all);
        let published = Published {
            view,
            members: ConfState::default(),
            is_established: false,
            has_ended: false,
            complete_at: None,
            leaderless_since: view.leader.is_none().then(Instant::now),
        };
        let progress = watch::Sender::<Progress>::default();
        let observed = progress.clone();
        machine.mailbox.observe(move |new| {
            observed.send_modify(|now| {
                *now = Progress {
                    applied: now.applied.max(new.applied),
                    restored: now.restored.max(new.restored),
                };
            });
        });
        SharedGroup {
            id,
            progress,
            published: watch::Sender::new(published),
            machine,
            readers: Readers::default(),
            rounds: Rounds::default(),
            calls: Mutex::default(),
        }
    }

    /// Returns whether the state machine has the group's data, however old. It lacks the data while the node
    /// is empty, catches up, or replays its log.
    pub(super) fn has_data(&self) -> bool {
        let complete_at = self.published.borrow().complete_at;
        complete_at.is_some_and(|index| self.progress.borrow().applied >= index)
    }

    /// Waits until the state machine [has the data](SharedGroup::has_data), or the group has ended.
    pub(super) async fn await_data(&self) {
        let (mut published, mut progress) = (self.published.subscribe(), self.progress.subscribe());
        while !self.has_data() && !self.published.borrow().has_ended {
            tokio::select! {
                _ = published.changed() => {}
                _ = progress.changed() => {}
            }
        }
    }
}
