//! The steps that all kinds of recovery share.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use raft_driver::disk::{self, Disk, DiskError, Identity, WriteBatch};
use raft_driver::driver::Applier;
use raft_driver::{AddressBook, Fatal, StateMachine};
use raft_proto::{ConfState, Entry, HardState, LogPosition, NodeId, Payload, SnapshotMetadata};

use crate::host::StartError;

/// Returns whether these nodes could elect a leader without the other members.
pub(super) fn is_majority(members: &ConfState, ids: &[NodeId]) -> bool {
    [&members.voters, &members.voters_outgoing].into_iter().all(|voters| {
        let present = voters.iter().filter(|id| ids.contains(id)).count();
        voters.is_empty() || present > voters.len() / 2
    })
}

/// Applies an entry, if it has a command.
pub(super) fn replay<M: StateMachine>(applier: &mut Applier<M>, entry: &Entry) -> Result<(), StartError> {
    let Payload::Normal(bytes) = &entry.payload else { return Ok(()) };
    applier.replay(entry.position(), bytes.clone()).map_err(|error| match error {
        Fatal::UnknownCommand { reason, .. } => StartError::Restore(reason),
        error => StartError::Restore(error.to_string()),
    })
}

/// Creates the data directory of a new cluster with this state. It appears only when it is complete.
pub(super) fn create<M: StateMachine>(
    owner: &Identity,
    last: LogPosition,
    machine: &mut M,
    dir: &Path,
) -> Result<(), StartError> {
    let io = |doing| {
        let path = dir.to_path_buf();
        move |source| StartError::Disk(DiskError::Io { doing, path, source })
    };
    if dir.exists() {
        return Err(io("creating")(io::ErrorKind::AlreadyExists.into()));
    }
    let mut unfinished = dir.as_os_str().to_owned();
    unfinished.push(".unfinished");
    let unfinished = Path::new(&unfinished);
    if unfinished.exists() {
        fs::remove_dir_all(unfinished).map_err(io("removing the unfinished copy of"))?;
    }
    write(owner, last, machine, unfinished)?;
    fs::rename(unfinished, dir).map_err(io("creating"))?;
    let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
    let parent = File::open(parent.unwrap_or(Path::new(".")));
    parent.and_then(|parent| parent.sync_all()).map_err(io("flushing the parent directory of"))
}

fn write<M: StateMachine>(
    owner: &Identity,
    last: LogPosition,
    machine: &mut M,
    dir: &Path,
) -> Result<(), StartError> {
    let conf_state = ConfState::of_voters([owner.node]);
    let options = disk::Options { bootstrap: conf_state.clone(), ..disk::Options::default() };
    let mut new = Disk::open(dir, owner, options).map_err(StartError::Disk)?;
    let LogPosition { term, index } = last;
    let metadata = SnapshotMetadata { conf_state, index, term };
    let book = AddressBook::founded_by(owner.node, new.uid());
    let failed = |error: &dyn std::fmt::Display| StartError::Restore(error.to_string());
    let mut file = new.snapshots.create(metadata, book.encode()).map_err(|error| failed(&error))?;
    machine.snapshot()(&mut file).map_err(|error| failed(&error))?;
    let snapshot = file.finish().map_err(|error| failed(&error))?;
    let hard_state = HardState { term, commit: index, ..HardState::default() };
    let batch =
        WriteBatch { snapshot: Some(snapshot), hard_state: Some(hard_state), ..WriteBatch::default() };
    new.writer.write(&[batch], true).and_then(|()| new.writer.close()).map_err(StartError::Disk)
}
