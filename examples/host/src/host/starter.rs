//! Starts the groups of a node from their stored data.

use std::io::Read;
use std::panic::resume_unwind;
use std::thread;

use raft_core::Config;
use raft_proto::{ConfState, NodeId, SnapshotMetadata};
use slog::o;

use super::builder::Settings;
use super::error::StartError;
use super::group::Group;
use super::options::Options;
use crate::address_book::{AddressBook, Uid};
use crate::applier::{Applier, OpenError, Stored};
use crate::disk::snapshot::SnapshotDescriptor;
use crate::disk::{LogReader, SnapshotStore};
use crate::driver::{Driver, DriverOptions};
use crate::group::GroupId;
use crate::machine::Machine;

/// Starts the groups of a node.
#[derive(Debug)]
pub(super) struct Starter {
    pub(super) options: Options,
    pub(super) settings: Settings,
    pub(super) node: NodeId,
    pub(super) directory: Uid,
    /// The log and the snapshots of the first group.
    pub(super) reader: LogReader,
    pub(super) snapshots: SnapshotStore,
}

impl Starter {
    /// Restores a group from its snapshot and its log. A new one starts with these voters and this state.
    ///
    /// # Errors
    /// Returns a [`StartError`] if the stored data can't be used.
    pub(super) fn start<M: Machine>(
        &self,
        id: GroupId,
        voters: ConfState,
        machine: M,
    ) -> Result<Group<M>, StartError> {
        let reader = self.reader.group(id, &voters);
        let (config, log) = (self.options.config(self.node), &self.options.log);
        let (config, log) = match id {
            GroupId::FIRST => (config, log.clone()),
            _ => (shared(config), log.new(o!("group" => id.0))),
        };
        let mut applier = Applier::new(machine, self.directory, id, log.clone());
        let mut opening = || open(&mut applier, &reader, &self.snapshots.group(id));
        let (metadata, book) = if M::IS_ON_DISK { on_own_thread(opening)? } else { opening() }?;
        let options = DriverOptions {
            group: id,
            config,
            directory: self.directory,
            snapshot_every: self.options.snapshot_every,
            log,
        };
        let mut driver =
            Driver::beside(&applier, options, reader, metadata, book).map_err(StartError::Core)?;
        if self.options.vouch {
            driver.vouch_for_storage();
        }
        driver.assume_command_version(self.settings.assumed_command_version);
        if self.settings.replace_lost_leaders {
            driver.replace_lost_leaders();
        }
        Ok(Group::new(id, driver, applier))
    }
}

/// Runs code that may use blocking functions which tokio forbids within a task.
fn on_own_thread<T: Send>(run: impl FnOnce() -> T + Send) -> Result<T, StartError> {
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("apply".to_owned()).spawn_scoped(scope, run);
        Ok(thread.map_err(StartError::Thread)?.join().unwrap_or_else(|panic| resume_unwind(panic)))
    })
}

/// Brings a state machine to the latest snapshot of its group. Returns the position and the members there.
///
/// # Errors
/// Returns an error that says what to do if the machine can't continue with the log.
pub(crate) fn open<M: Machine>(
    applier: &mut Applier<M>,
    log: &LogReader,
    snapshots: &SnapshotStore,
) -> Result<(SnapshotMetadata, AddressBook), StartError> {
    let snapshot = log.latest_snapshot();
    let explain = |error| StartError::Disk(snapshots.explain(&snapshot.clone().unwrap_or_default(), error));
    let mut file = snapshot
        .as_ref()
        .map(|it| snapshots.open(&SnapshotDescriptor::of(it)?))
        .transpose()
        .map_err(explain)?;
    let (metadata, book) = match &file {
        Some(file) => (file.metadata().clone(), AddressBook::decode(file.attachment())),
        None => (
            SnapshotMetadata { conf_state: log.initial_state().1, ..Default::default() },
            AddressBook::default(),
        ),
    };
    let stored = file.as_mut().map(|file| Stored {
        metadata: metadata.clone(),
        book: book.clone(),
        state: file as &mut dyn Read,
    });
    match (applier.open(stored, |index| log.term(index).ok()), file) {
        (Ok(()), _) => Ok((metadata, book)),
        (Err(OpenError::Files(why)), _) => Err(StartError::Machine(why)),
        (Err(OpenError::Snapshot(error)), Some(file)) => Err(explain(file.why_refused(error))),
        (Err(OpenError::Snapshot(error)), None) => Err(StartError::Restore(error.to_string())),
    }
}

/// Adapts the settings to a group that shares its node with others.
fn shared(config: Config) -> Config {
    Config {
        // A lease relies on a clock that doesn't stop.
        lease_reads: false,
        // The nodes notice the end of a process without them.
        heartbeat_ticks: config.heartbeat_ticks.max(config.election_ticks / 4),
        ..config
    }
}
