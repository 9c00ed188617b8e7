//! The part of a group that its handles, the event loop and the pool share.

mod checks;
mod readers;
mod rounds;

use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::time::Instant;

use raft_core::ReadError;
use raft_driver::GroupId;
use raft_driver::driver::View;
use raft_driver::internal::{AnyMachine, Condition, GroupHandle, Progress, ReadAttempts, Summary};
use tokio::sync::{mpsc, watch};

use self::readers::Readers;
use self::rounds::Rounds;
use super::request::Call;

/// The state of a group that changes rarely.
#[derive(Clone, Debug)]
pub(crate) struct Published {
    pub(super) summary: Summary,
    pub(super) has_ended: bool,
    /// The time since which the view has had no leader.
    pub(super) leaderless_since: Option<Instant>,
}

impl Published {
    pub(super) fn set(&mut self, summary: Summary) {
        self.leaderless_since =
            summary.view.leader.is_none().then(|| self.leaderless_since.unwrap_or_else(Instant::now));
        self.summary = summary;
    }
}

pub(crate) struct SharedGroup {
    pub(super) id: GroupId,
    pub(super) published: watch::Sender<Published>,
    pub(super) progress: watch::Sender<Progress>,
    pub(super) machine: AnyMachine,
    pub(super) readers: Readers,
    pub(super) rounds: Rounds,
    /// The last term in which the node has caught up before it issued a request id.
    pub(super) confirmed_term: AtomicU64,
    /// Receives the calls to the leader, if the service has asked for them.
    pub(super) calls: Mutex<Option<mpsc::Sender<Call>>>,
}

impl SharedGroup {
    pub(super) fn new(group: GroupHandle) -> SharedGroup {
        let GroupHandle { id, summary, machine } = group;
        machine.check_in_parallel(checks::check_all);
        let leaderless_since = summary.view.leader.is_none().then(Instant::now);
        let published = Published { summary, has_ended: false, leaderless_since };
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
            confirmed_term: AtomicU64::default(),
            calls: Mutex::default(),
        }
    }

    /// Returns the view, and the condition that decides about a request.
    #[inline]
    pub(super) fn state(&self) -> (View, Condition) {
        let summary = &self.published.borrow().summary;
        (summary.view, summary.condition())
    }

    /// Checks whether the state machine has the group's data, however old.
    pub(super) fn confirm_stale(&self) -> Result<(), ReadError> {
        let (_, condition) = self.state();
        ReadAttempts::confirm_stale(condition, self.progress.borrow().applied)
    }

    /// Waits until the state machine [has the data](SharedGroup::confirm_stale), or the group has ended.
    pub(super) async fn await_data(&self) {
        let (mut published, mut progress) = (self.published.subscribe(), self.progress.subscribe());
        while self.confirm_stale().is_err() && !self.published.borrow().has_ended {
            tokio::select! {
                _ = published.changed() => {}
                _ = progress.changed() => {}
            }
        }
    }
}
