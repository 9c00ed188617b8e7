//! The part of a group that its handles, the event loop and the pool share.

use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex};

use raft_driver::driver::{Applier, Shared, View};
use raft_driver::internal::{Mailbox, Progress};
use raft_driver::{GroupId, Machine};
use raft_proto::ConfState;
use tokio::sync::{mpsc, watch};

use super::request::Call;

/// The state of a group that changes rarely.
#[derive(Clone, Debug)]
pub(super) struct Published {
    pub(super) view: View,
    pub(super) members: ConfState,
    /// Whether this node leads, and has applied all entries of earlier terms.
    pub(super) is_established: bool,
    pub(super) has_ended: bool,
}

pub(super) struct SharedGroup<M: Machine> {
    pub(super) id: GroupId,
    pub(super) published: watch::Sender<Published>,
    pub(super) progress: watch::Sender<Progress>,
    pub(super) machine: Shared<M>,
    pub(super) mailbox: Arc<Mailbox<M::Output>>,
    /// Locked by the thread that has claimed the mailbox.
    pub(super) applier: Mutex<Applier<M>>,
    /// The number of bytes of the writes that wait in the mailbox for their check.
    pub(super) unchecked: AtomicUsize,
    /// Receives the calls to the leader, if the service has asked for them.
    pub(super) calls: Mutex<Option<mpsc::Sender<Call>>>,
}

impl<M: Machine> SharedGroup<M> {
    pub(super) fn new(id: GroupId, view: View, applier: Applier<M>) -> SharedGroup<M> {
        let published =
            Published { view, members: ConfState::default(), is_established: false, has_ended: false };
        let progress = watch::Sender::<Progress>::default();
        let observed = progress.clone();
        applier.mailbox.observe(move |new| {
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
            machine: applier.machine.clone(),
            mailbox: applier.mailbox.clone(),
            applier: Mutex::new(applier),
            unchecked: AtomicUsize::new(0),
            calls: Mutex::default(),
        }
    }
}
