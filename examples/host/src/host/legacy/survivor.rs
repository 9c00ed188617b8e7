//! A new cluster from the data of a lost one, for when the disks of most voters are gone for good.
//!
//! This works on the data directories of nodes that don't run. It changes nothing in them that a start of the
//! node wouldn't change. The new cluster doesn't remember the clients of `write_once`.

use std::path::Path;

use raft_core::Configuration;
use raft_driver::backup::{BackupError, NewCluster, is_majority};
use raft_driver::disk::{Disk, Identity, ReadError};
use raft_driver::driver::{Applier, SnapshotJob};
use raft_driver::internal::change_of;
use raft_driver::{AddressBook, Fatal, GroupId, StateMachine};
use raft_proto::{ConfState, Entry, Index, LogPosition, NodeId, Payload, SnapshotMetadata};
use slog::{Discard, Logger, o};

use crate::host::error::{StartError, not_opened};

/// The number of bytes of entries to read at once.
const AT_ONCE: u64 = 8 << 20;

/// The data directory of a stopped node. It is locked until this is dropped.
///
/// It rescues only the first group of a machine in memory, and forgets the clients of `write_once`.
#[deprecated(note = "use `backup::Recovery`, which rescues all groups and accepts damaged directories")]
#[doc(hidden)]
#[derive(Debug)]
pub struct Survivor {
    disk: Disk,
    identity: Identity,
    members: ConfState,
}

impl Survivor {
    /// Opens the data directory of a node that doesn't run.
    ///
    /// # Errors
    /// Returns an error if the directory has no node's data, is in use or is corrupt.
    pub fn open(dir: &Path) -> Result<Survivor, StartError> {
        let (disk, identity) = Disk::open_existing(dir).map_err(StartError::Disk)?;
        let mut survivor = Survivor { members: disk.reader.initial_state().1, disk, identity };
        let mut members =
            Configuration::from_conf_state(&survivor.members).map_err(|error| survivor.failed(error))?;
        survivor.for_each_entry(|entry| {
            if let Some(change) = change_of(entry) {
                // A change that can't be applied had no effect on the cluster either.
                members = members.apply(&change).unwrap_or(members.clone());
            }
            Ok(())
        })?;
        survivor.members = members.to_conf_state();
        Ok(survivor)
    }

    /// Returns the node's id.
    pub fn id(&self) -> NodeId {
        self.identity.node
    }

    /// Returns the cluster's name.
    pub fn cluster(&self) -> &str {
        &self.identity.cluster
    }

    /// Returns the position of the last entry. The survivor with the highest one has the most.
    pub fn last(&self) -> LogPosition {
        let index = self.disk.reader.last_index();
        LogPosition::new(self.disk.reader.term(index).unwrap_or_default(), index)
    }

    /// Returns the index up to which the node knew that a majority had stored the entries.
    pub fn commit(&self) -> Index {
        self.disk.reader.initial_state().0.commit
    }

    /// Returns whether the node was receiving its data again after it had lost some.
    pub fn is_incomplete(&self) -> bool {
        self.disk.reader.initial_state().0.catching_up
    }

    /// Returns the voters that the node knew last.
    pub fn voters(&self) -> &[NodeId] {
        &self.members.voters
    }

    /// Returns whether these nodes could elect a leader without the others. Then no data is lost.
    pub fn is_majority(&self, ids: &[NodeId]) -> bool {
        is_majority(&self.members, ids)
    }

    /// Returns the state machine with all commands of the log, even if the node didn't know that they were
    /// committed: otherwise the latest acknowledged writes would be missing. `machine` is the state before
    /// the first command.
    ///
    /// # Errors
    /// Returns an error if the data can't be read, or has a command of a later version of the program.
    pub fn state_machine<M: StateMachine>(&self, machine: M) -> Result<M, StartError> {
        let mut applier = Applier::new(machine, self.disk.uid(), GroupId::FIRST, Logger::root(Discard, o!()));
        applier.load(&self.disk.reader, &self.disk.snapshots).map_err(not_opened)?;
        self.for_each_entry(|entry| {
            let Payload::Normal(bytes) = &entry.payload else { return Ok(()) };
            applier.replay(entry.position(), bytes.clone()).map_err(|error| match error {
                Fatal::UnknownCommand { reason, .. } => StartError::Restore(reason),
                error => StartError::Restore(error.to_string()),
            })
        })?;
        applier.machine.into_inner().ok_or_else(|| self.failed("the state machine is still in use"))
    }

    /// Creates a data directory with which this node begins a new cluster that has this state. The cluster
    /// keeps its name and has a new identity, so the nodes of the old one are refused.
    ///
    /// The directory appears only when it is complete.
    ///
    /// # Errors
    /// Returns an error if `dir` exists, or can't be written.
    pub fn begin_cluster<M: StateMachine>(&self, machine: &mut M, dir: &Path) -> Result<(), StartError> {
        let LogPosition { term, index } = self.last();
        let metadata = SnapshotMetadata { term, index, ..SnapshotMetadata::default() };
        let job = SnapshotJob { metadata, book: AddressBook::default(), write: machine.snapshot() };
        let cluster = NewCluster::new(self.id(), dir).name(self.cluster()).check_first_start(false);
        cluster.begin_with(job).map_err(|error| match error {
            BackupError::Disk(error) => StartError::Disk(error),
            error => StartError::Restore(error.to_string()),
        })
    }

    /// Calls a function for each entry after the latest snapshot.
    fn for_each_entry(
        &self,
        mut handle: impl FnMut(&Entry) -> Result<(), StartError>,
    ) -> Result<(), StartError> {
        let reader = &self.disk.reader;
        let (mut next, end) = (reader.applied_at_start().next(), reader.last_index().next());
        let mut entries = Vec::new();
        while next < end {
            entries.clear();
            reader.entries(next..end, AT_ONCE, &mut entries).map_err(|error| match error {
                ReadError::Disk(error) => StartError::Disk(error),
                other => self.failed(other),
            })?;
            entries.iter().try_for_each(&mut handle)?;
            next = entries.last().map_or(end, |last| last.index.next());
        }
        Ok(())
    }

    fn failed(&self, error: impl std::fmt::Display) -> StartError {
        StartError::Restore(format!("the log of node {} can't be used: {error}", self.id()))
    }
}
