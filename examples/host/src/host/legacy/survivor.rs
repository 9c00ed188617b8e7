//! A new cluster from the data of a lost one, for when the disks of most voters are gone for good.
//!
//! This works on the data directories of nodes that don't run. It changes nothing in them that a start of the
//! node wouldn't change. The new cluster doesn't remember the clients of `write_once`.

use std::path::Path;

use raft_driver::backup::{BackupError, NewCluster, Recovery};
use raft_driver::disk::{Disk, Identity};
use raft_driver::driver::SnapshotJob;
use raft_driver::node::StartError;
use raft_driver::{AddressBook, StateMachine};
use raft_proto::{HardState, Index, LogPosition, NodeId, SnapshotMetadata};

/// The data directory of a stopped node. It is locked until this is dropped.
///
/// It rescues only the first group of a machine in memory, and forgets the clients of `write_once`.
#[deprecated(note = "use `backup::Recovery`, which rescues all groups and accepts damaged directories")]
#[doc(hidden)]
#[derive(Debug)]
pub struct Survivor {
    recovery: Recovery,
    identity: Identity,
    state: HardState,
}

impl Survivor {
    /// Opens the data directory of a node that doesn't run.
    ///
    /// # Errors
    /// Returns an error if the directory has no node's data, is in use or is corrupt.
    pub fn open(dir: &Path) -> Result<Survivor, StartError> {
        // A recovery accepts damage, which this type has no way to report.
        let (disk, identity) = Disk::open_existing(dir).map_err(StartError::Disk)?;
        let (state, index) = (disk.reader.initial_state().0, disk.reader.last_index());
        let last = LogPosition::new(disk.reader.term(index).unwrap_or_default(), index);
        drop(disk);
        let survivor = Survivor { recovery: Recovery::read([dir]).map_err(failed)?, identity, state };
        if survivor.last() < last {
            return Err(StartError::Restore(survivor.recovery.first().to_string()));
        }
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
        self.recovery.first().merged().last()
    }

    /// Returns the index up to which the node knew that a majority had stored the entries.
    pub fn commit(&self) -> Index {
        self.state.commit
    }

    /// Returns whether the node was receiving its data again after it had lost some.
    pub fn is_incomplete(&self) -> bool {
        self.state.catching_up
    }

    /// Returns the voters that the node knew last.
    pub fn voters(&self) -> &[NodeId] {
        self.recovery.first().voters()
    }

    /// Returns whether these nodes could elect a leader without the others. Then no data is lost.
    pub fn is_majority(&self, ids: &[NodeId]) -> bool {
        self.recovery.first().is_majority(ids)
    }

    /// Returns the state machine with all commands of the log, even if the node didn't know that they were
    /// committed: otherwise the latest acknowledged writes would be missing. `machine` is the state before
    /// the first command.
    ///
    /// # Errors
    /// Returns an error if the data can't be read, or has a command of a later version of the program.
    pub fn state_machine<M: StateMachine>(&self, machine: M) -> Result<M, StartError> {
        self.recovery.first().state_machine(machine).map_err(failed)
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
        cluster.begin_with(job).map_err(failed)
    }
}

fn failed(error: BackupError) -> StartError {
    match error {
        BackupError::Disk(error) => StartError::Disk(error),
        error => StartError::Restore(error.to_string()),
    }
}
