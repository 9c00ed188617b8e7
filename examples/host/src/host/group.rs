//! A group, as the event loop sees it.

use std::sync::{Arc, PoisonError};

use raft_core::{RoleKind, Standing};
use raft_driver::driver::{Applier, Consent, Read, View, Write};
use raft_driver::internal::neighbours::Versions;
use raft_driver::repair::Manifest;
use raft_driver::{GroupId, Machine, Uid};
use raft_proto::{Index, NodeId, Term};
use tokio::sync::watch;

use super::request::{HostedDriver, Request};
use super::shared_group::SharedGroup;
use crate::transport::Transport;

pub(super) struct Group<M: Machine> {
    pub(super) id: GroupId,
    pub(super) driver: HostedDriver<M>,
    pub(super) shared: Arc<SharedGroup<M>>,
    manifest: watch::Sender<Manifest>,
    /// The request for the first group, if this one awaits its bootstrap.
    pub(super) bootstrap: Option<(Vec<NodeId>, Consent)>,
    /// Whether to vouch for the storage after a bootstrap.
    pub(super) vouches: bool,
    /// The last known leader, and its term.
    pub(super) led_by: Option<(NodeId, Term)>,
    /// The view that the handles know, whether it is that of an established leader, and the standing.
    published: (View, bool, Standing),
    /// The index of a received snapshot that the state machine hasn't installed yet.
    pub(super) installing: Option<Index>,
    /// The requests of this turn. A follower forwards only the second kind of writes.
    writes: [Vec<Write<M::Output>>; 2],
    reads: Vec<Read>,
    /// Whether the event loop must look at the group in this turn.
    pub(super) is_due: bool,
}

impl<M: Machine> Group<M> {
    pub(super) fn new(
        id: GroupId,
        driver: HostedDriver<M>,
        applier: Applier<M>,
        manifest: watch::Sender<Manifest>,
    ) -> Group<M> {
        let shared = Arc::new(SharedGroup::new(id, driver.view(), applier));
        let (writes, reads) = Default::default();
        Group {
            id,
            published: (driver.view(), false, Standing::Blank),
            driver,
            shared,
            manifest,
            bootstrap: None,
            vouches: false,
            led_by: None,
            installing: None,
            writes,
            reads,
            is_due: false,
        }
    }

    /// Tells the driver that a node has connected.
    pub(super) fn connect(&mut self, peer: NodeId, directory: Uid, versions: Versions) {
        self.driver.knows_commands(peer, versions.commands);
        self.driver.knows_protocol(peer, versions.protocol);
        self.driver.on_connected(peer, directory);
    }

    /// Takes a request. Writes and reads wait for the others of the same turn.
    pub(super) fn take(&mut self, request: Request<M>) {
        match request {
            Request::Write(write, forward) => self.writes[usize::from(forward)].push(write),
            Request::Read(read) => self.reads.push(read),
            Request::With(request) => {
                // `work` reports a failure.
                let _ = self.driver.take_reports();
                request(&mut self.driver);
            }
        }
    }

    /// Passes the writes and the reads on, each kind in one batch.
    pub(super) fn pass_on(&mut self) {
        for (writes, forward) in self.writes.iter_mut().zip([false, true]) {
            if !writes.is_empty() {
                self.driver.submit(std::mem::take(writes), forward);
            }
        }
        if !self.reads.is_empty() {
            self.driver.read(std::mem::take(&mut self.reads));
        }
    }

    /// Tells the handles and the transport what has changed. The members of the first group are the nodes of
    /// the cluster. Returns whether the change shows that the group has had a leader.
    pub(super) fn publish(&mut self, transport: &Arc<Transport>) -> bool {
        if self.installing.take_if(|index| *index <= self.driver.applied()).is_some() {
            transport.restored(self.id);
        }
        let is_first = self.id == GroupId::FIRST;
        let me = self.driver.raft().id();
        let mut has_begun = false;
        let members = self.driver.changed_members().map(|(members, book)| {
            if is_first {
                transport.set_members(members, book);
            }
            self.manifest.send_if_modified(|manifest| manifest.note(self.id, me, members, book));
            has_begun = book.cluster().is_some();
            members.clone()
        });
        if let Some(founders) = self.driver.founders().filter(|_| is_first) {
            transport.add_founders(founders);
        }
        let raft = self.driver.raft();
        let new = (
            self.driver.view(),
            raft.inspect().has_applied_in_term(),
            raft.inspect().basic_status().standing,
        );
        if std::mem::replace(&mut self.published, new) != new || members.is_some() {
            self.shared.published.send_modify(|now| {
                now.set_view(new.0);
                now.is_established = new.1;
                if new.2 == Standing::Full {
                    now.complete_at.get_or_insert(raft.commit_index());
                }
                if let Some(members) = members {
                    now.members = members;
                }
            });
        }
        has_begun
    }
}

impl<M: Machine> Drop for Group<M> {
    fn drop(&mut self) {
        self.shared.published.send_modify(|now| {
            now.set_view(View { role: RoleKind::Follower, leader: None, ..now.view });
            (now.is_established, now.has_ended) = (false, true);
        });
        self.shared.calls.lock().unwrap_or_else(PoisonError::into_inner).take();
        // No thread would run these tasks, and their callers would wait until their deadline.
        if self.shared.mailbox.claim() {
            self.shared.mailbox.close();
        }
    }
}
