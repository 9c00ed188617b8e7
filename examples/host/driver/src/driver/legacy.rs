//! The calls that are kept for released programs.

#![allow(deprecated)]

use raft_core::{AckError, StartError, Storage};
use raft_proto::{NodeId, Snapshot, SnapshotMetadata};

use super::setup::ApplierParts;
use super::{Applier, Driver, DriverOptions, Write};
use crate::applier::AnyMachine;
use crate::disk::snapshot::{SnapshotDescriptor, SnapshotError};
use crate::disk::{AddressBook, LogReader, SnapshotStore, Uid};
use crate::machine::{Machine, Sessions, StateMachine};

/// A state machine, and the position in the log up to which it includes all commands.
#[doc(hidden)]
#[deprecated(note = "use `Driver::open`, which restores the state")]
#[derive(Debug)]
pub struct State<M> {
    /// The position, and the configuration there.
    pub metadata: SnapshotMetadata,
    /// The addresses of the members.
    pub book: AddressBook,
    /// The state machine.
    pub machine: M,
}

impl<M: StateMachine> State<M> {
    /// Restores the state from a group's latest snapshot. Without a snapshot, `machine` is the state before
    /// the first command.
    ///
    /// # Errors
    /// Returns a [`SnapshotError`] if the snapshot can't be read.
    pub fn load(log: &LogReader, snapshots: &SnapshotStore, machine: M) -> Result<State<M>, SnapshotError> {
        if let Some(snapshot) = log.latest_snapshot() {
            return State::restore(snapshots, &snapshot);
        }
        let metadata = SnapshotMetadata { conf_state: log.initial_state().1, ..Default::default() };
        Ok(State { metadata, book: AddressBook::default(), machine })
    }

    /// Restores the state from a snapshot whose file is complete.
    ///
    /// # Errors
    /// Returns a [`SnapshotError`] if the snapshot can't be read.
    pub fn restore(snapshots: &SnapshotStore, snapshot: &Snapshot) -> Result<State<M>, SnapshotError> {
        let mut file = snapshots.open(&SnapshotDescriptor::of(snapshot)?)?;
        let (metadata, book) = (file.metadata().clone(), AddressBook::decode(file.attachment()));
        let restored = Sessions::read_before(book.layout, &mut file).and_then(|_| M::restore(&mut file));
        let machine = restored.map_err(|error| file.why_refused(error))?;
        Ok(State { metadata, book, machine })
    }
}

impl<M: StateMachine, S: Storage> Driver<M, S> {
    /// Creates a driver that applies commands within [`work`](Driver::work). For a machine on disk or for
    /// request ids, use [`open`](Driver::open) instead.
    ///
    /// # Errors
    /// Returns a [`StartError`] if the core refuses its settings or the stored data.
    #[doc(hidden)]
    #[deprecated(note = "use `Driver::open` or `Driver::open_storage`")]
    pub fn new(options: DriverOptions, storage: S, state: State<M>) -> Result<Driver<M, S>, StartError> {
        let applier = Applier::new(state.machine, options.directory, options.group, options.log.clone());
        let parts = ApplierParts::to(&applier);
        let driver = Driver::start(options, storage, state.metadata, state.book, parts, false)?;
        Ok(Driver { applier: Some(Box::new(AnyMachine::new(applier))), ..driver })
    }

    /// Handles that everything up to this write is durable. If it included a snapshot, pass the state
    /// that was restored from it. A driver with an [`Applier`] needs [`written`](Driver::written) instead.
    ///
    /// # Errors
    /// Returns an [`AckError`] if the number is wrong.
    #[doc(hidden)]
    #[deprecated(note = "use `Driver::open`, and `written`")]
    pub fn persisted(&mut self, number: u64, restored: Option<State<M>>) -> Result<(), AckError> {
        if let Some(State { metadata, book, machine }) = restored {
            *self.machine.write() = machine;
            self.skip_to(&metadata, &book);
            self.mailbox.set_applied(metadata.index);
            self.delivery.on_applied(metadata.index);
            self.answer_reads();
        }
        self.written(number, None)
    }
}

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Proposes the writes that the state machine's `check` accepts, without forwarding.
    #[doc(hidden)]
    #[deprecated(note = "use `Shared::check`, and `submit`")]
    pub fn write(&mut self, writes: Vec<Write<M::Output>>) {
        let checked = writes.into_iter().filter_map(|write| match self.machine.check(&write.command) {
            Ok(()) => Some(write),
            Err(refusal) => write.answer.send(Err(refusal)).ok().and(None),
        });
        self.submit(checked.collect(), false);
    }

    /// The earlier name of [`on_connected`](Driver::on_connected).
    #[doc(hidden)]
    #[deprecated(note = "renamed to `on_connected`")]
    pub fn met(&mut self, id: NodeId, directory: Uid) {
        self.on_connected(id, directory);
    }

    /// The earlier name of [`on_disconnected`](Driver::on_disconnected).
    #[doc(hidden)]
    #[deprecated(note = "renamed to `on_disconnected`")]
    pub fn left(&mut self, id: NodeId) {
        self.on_disconnected(id);
    }
}

impl<M, S> Driver<M, S> {
    /// Runs the applier if it belongs to this driver. Returns whether it does.
    pub(super) fn run_own_applier(&mut self) -> bool {
        let Some(applier) = &self.applier else { return false };
        while applier.run_next() {}
        true
    }
}
