//! Starts a driver whose applier the caller runs.

use raft_core::Storage;
use raft_proto::SnapshotMetadata;

use super::upgrades::check_applied_versions;
use super::{Driver, DriverOptions, Offering};
use crate::address_book::AddressBook;
use crate::applier::{Applier, OpenError, StoredSnapshot};
use crate::disk::{LogReader, SnapshotStore};
use crate::machine::Machine;

impl<M: Machine> Driver<M, Offering<LogReader>> {
    /// Starts a group from its log and snapshots in a [data directory](crate::disk). Returns its driver, and
    /// the applier for you to run.
    ///
    /// `machine` is the state before the first command, which the latest snapshot replaces. A
    /// [machine on disk](crate::OnDisk) continues from its own files.
    ///
    /// # Errors
    /// Returns an [`OpenError`] that says what to do.
    pub fn open(
        options: DriverOptions,
        log: LogReader,
        snapshots: &SnapshotStore,
        machine: M,
    ) -> Result<(Self, Applier<M>), OpenError> {
        snapshots.quarantine().check().map_err(OpenError::Disk)?;
        let mut applier = Applier::new(machine, options.directory, options.group, options.log.clone());
        let latest = applier.load(&log, snapshots)?;
        Driver::beside(applier, options, log, latest)
    }
}

impl<M: Machine, S: Storage> Driver<M, Offering<S>> {
    /// Like [`open`](Driver::open), with a storage of your own and its latest snapshot.
    ///
    /// # Errors
    /// Returns an [`OpenError`] that says what to do.
    pub fn open_storage(
        options: DriverOptions,
        storage: S,
        mut snapshot: Option<StoredSnapshot>,
        machine: M,
    ) -> Result<(Self, Applier<M>), OpenError> {
        let mut applier = Applier::new(machine, options.directory, options.group, options.log.clone());
        applier.open(snapshot.as_mut().map(|snapshot| snapshot as _), |index| storage.term(index).ok())?;
        Driver::beside(applier, options, storage, snapshot.map(|it| (it.metadata, it.book)))
    }

    fn beside(
        applier: Applier<M>,
        options: DriverOptions,
        storage: S,
        snapshot: Option<(SnapshotMetadata, AddressBook)>,
    ) -> Result<(Self, Applier<M>), OpenError> {
        let (metadata, book) = match snapshot {
            Some(snapshot) => snapshot,
            None => {
                let initial = storage.initial_state().map_err(|error| OpenError::Core(error.into()))?;
                let metadata = SnapshotMetadata { conf_state: initial.conf_state, ..Default::default() };
                (metadata, AddressBook::default())
            }
        };
        check_applied_versions(&storage, metadata.index, applier.applied(), M::KNOWN_COMMANDS)
            .map_err(OpenError::Outdated)?;
        let storage = Offering::new(storage, M::IS_ON_DISK.then(|| applier.applied()));
        let driver = Driver::start(options, storage, metadata, book, &applier).map_err(OpenError::Core)?;
        Ok((driver, applier))
    }
}
