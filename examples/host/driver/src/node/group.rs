//! One group of a node.

use std::sync::{Arc, Mutex};

use raft_core::Standing;
use raft_proto::{ConfState, Index, NodeId};

use crate::applier::{Applier, Mailbox, Shared};
use crate::disk::{GroupId, LogReader};
use crate::driver::{Consent, Driver, Offering, Read, View, Write};
use crate::machine::Machine;
use crate::neighbours::Change;

pub(crate) type GroupDriver<M> = Driver<M, Offering<LogReader>>;

/// The state of a group that changes rarely.
#[derive(Clone, Debug)]
pub struct Summary {
    pub view: View,
    pub members: ConfState,
    /// Whether this node leads, and has applied all entries of earlier terms.
    pub is_established: bool,
    /// The commit index when this node first had full standing since its start.
    pub complete_at: Option<Index>,
}

/// The parts of a group that other threads use.
pub struct GroupHandle<M: Machine> {
    pub id: GroupId,
    pub view: View,
    pub applier: Arc<Mutex<Applier<M>>>,
    pub mailbox: Arc<Mailbox<M::Output>>,
    pub machine: Shared<M>,
}

pub struct Group<M: Machine> {
    pub(crate) id: GroupId,
    pub(crate) driver: GroupDriver<M>,
    /// Locked by the thread that has claimed the mailbox.
    pub(crate) applier: Arc<Mutex<Applier<M>>>,
    pub(crate) mailbox: Arc<Mailbox<M::Output>>,
    pub(crate) machine: Shared<M>,
    pub(super) summary: Summary,
    /// The request for the first group, if this one awaits its bootstrap.
    pub(super) bootstrap: Option<(Vec<NodeId>, Consent)>,
    /// The index of a received snapshot that the state machine hasn't installed yet.
    pub(super) installing: Option<Index>,
    /// The requests of this turn. A follower forwards only the second kind of writes.
    writes: [Vec<Write<M::Output>>; 2],
    reads: Vec<Read>,
    /// Whether the next turn looks at the group.
    pub(super) is_due: bool,
}

impl<M: Machine> Group<M> {
    pub(super) fn new(
        id: GroupId,
        driver: GroupDriver<M>,
        applier: Applier<M>,
        bootstrap: Option<(Vec<NodeId>, Consent)>,
    ) -> Box<Group<M>> {
        let (view, members) = (driver.view(), ConfState::default());
        Box::new(Group {
            id,
            driver,
            mailbox: applier.mailbox.clone(),
            machine: applier.machine.clone(),
            applier: Arc::new(Mutex::new(applier)),
            summary: Summary { view, members, is_established: false, complete_at: None },
            bootstrap,
            installing: None,
            writes: Default::default(),
            reads: Vec::new(),
            is_due: false,
        })
    }

    pub fn handle(&self) -> GroupHandle<M> {
        GroupHandle {
            id: self.id,
            view: self.driver.view(),
            applier: self.applier.clone(),
            mailbox: self.mailbox.clone(),
            machine: self.machine.clone(),
        }
    }

    /// Takes a checked write, which waits for the others of the same turn.
    pub(crate) fn write(&mut self, write: Write<M::Output>, forward: bool) {
        self.writes[usize::from(forward)].push(write);
    }

    /// Takes a read, which waits for the others of the same turn.
    pub(crate) fn read(&mut self, read: Read) {
        self.reads.push(read);
    }

    /// Returns the driver, once it has caught up with the applier.
    pub(crate) fn current(&mut self) -> &mut GroupDriver<M> {
        // The next turn reports a failure.
        let _ = self.driver.take_reports();
        &mut self.driver
    }

    /// Returns the index up to which the state machine includes the log. The driver may learn it later.
    pub(super) fn applied(&self) -> Index {
        self.mailbox.reports(|reports| reports.applied)
    }

    pub(super) fn on_neighbour(&mut self, change: Change) {
        match change {
            Change::Connected(peer, directory, versions) => {
                self.driver.knows_commands(peer, versions.commands);
                self.driver.knows_protocol(peer, versions.protocol);
                self.driver.on_connected(peer, directory);
            }
            Change::Disconnected(peer) => self.driver.on_disconnected(peer),
            Change::Restarted(peer) => self.driver.on_restarted(peer),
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

    /// Updates the summary, except for the members. Returns whether it has changed.
    pub(super) fn summarise(&mut self) -> bool {
        let (raft, Summary { view, is_established, complete_at, .. }) =
            (self.driver.raft(), &mut self.summary);
        let before = (*view, *is_established, *complete_at);
        (*view, *is_established) = (self.driver.view(), raft.inspect().has_applied_in_term());
        if complete_at.is_none() && raft.inspect().basic_status().standing == Standing::Full {
            *complete_at = Some(raft.commit_index());
        }
        before != (*view, *is_established, *complete_at)
    }
}
