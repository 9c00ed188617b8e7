//! The requests to a driver, its answers, and the work that it asks for.

use raft_core::{Config, ReadError, ReadMode, RoleKind};
use raft_proto::{Message, NodeId, Snapshot, SnapshotMetadata, Term};
use slog::{Discard, Logger, o};

use crate::address_book::{AddressBook, Uid};
use crate::disk::snapshot::{SnapshotDescriptor, SnapshotError};
use crate::disk::{LogReader, SnapshotStore, WriteBatch};
use crate::group::GroupId;
use crate::machine::{Sessions, StateMachine};
use crate::oneshot;

/// A state machine, and the position in the log up to which it includes all commands.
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

/// A read to confirm.
#[derive(Debug)]
pub struct Read {
    /// How to confirm it.
    pub mode: ReadMode,
    /// Receives `Ok` when the state machine may be read.
    pub answer: oneshot::Sender<Result<(), ReadError>>,
}

/// A node's role, term and leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct View {
    /// The role.
    pub role: RoleKind,
    /// The current term.
    pub term: Term,
    /// The leader, if it is known.
    pub leader: Option<NodeId>,
}

/// Messages to send and data to store. Send the messages first, because they don't wait for the disk.
#[derive(Debug)]
pub struct Work {
    /// The messages to send now.
    pub messages: Vec<Message>,
    /// The data to store.
    pub write: Option<DiskWrite>,
}

/// Data to make durable, before [`Driver::persisted`](super::Driver::persisted).
#[derive(Debug)]
pub struct DiskWrite {
    /// The number to acknowledge. Writes must become durable in this order.
    pub number: u64,
    /// The data. If it includes a snapshot, restore the state machine from it.
    pub batch: WriteBatch,
    /// Whether the data must reach the disk before the messages are sent. See
    /// [`Ready::must_sync`](raft_core::Ready::must_sync).
    pub sync: bool,
    /// The messages to send when the data is durable.
    pub messages: Vec<Message>,
}

/// Settings of a driver.
#[derive(Clone, Debug)]
pub struct DriverOptions {
    /// The group.
    pub group: GroupId,
    /// The core's settings. The driver sets `applied` and `async_writes` itself.
    pub config: Config,
    /// The identity of this node's data directory.
    pub directory: Uid,
    /// The number of entries after which to make a snapshot. If the last one had more than 16 MiB, the next
    /// one waits until the log has grown by as much, but for at most 100 times as many entries.
    pub snapshot_every: u64,
    /// Receives the log lines. The level `debug` traces every write.
    pub log: Logger,
}

impl DriverOptions {
    /// Returns the default settings of the only group: a snapshot after 10,000 entries, and no log lines.
    pub fn new(config: Config, directory: Uid) -> DriverOptions {
        let log = Logger::root(Discard, o!());
        DriverOptions { group: GroupId::FIRST, config, directory, snapshot_every: 10_000, log }
    }
}
