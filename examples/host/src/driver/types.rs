//! The requests to a driver, its answers, and the work that it asks for.

use std::fmt;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;
use raft_core::{AckError, Config, ProposeError, ReadError, ReadMode, RoleKind};
use raft_proto::{Index, Message, NodeId, Snapshot, SnapshotMetadata, Term};
use slog::{Discard, Logger, o};
use tokio::sync::oneshot;

use crate::address_book::{AddressBook, FIRST_VERSION, Uid};
use crate::disk::snapshot::{SnapshotDescriptor, SnapshotError};
use crate::disk::{DiskError, LogReader, SnapshotStore, WriteBatch};
use crate::group::GroupId;
use crate::machine::{StateMachine, WriteSnapshot};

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

    /// Like [`load`](State::load), with errors that say what to do.
    pub(crate) fn open(
        log: &LogReader,
        snapshots: &SnapshotStore,
        machine: M,
    ) -> Result<State<M>, DiskError> {
        let snapshot = log.latest_snapshot().unwrap_or_default();
        State::load(log, snapshots, machine).map_err(|error| snapshots.explain(&snapshot, error))
    }

    /// Restores the state from a snapshot whose file is complete.
    ///
    /// # Errors
    /// Returns a [`SnapshotError`] if the snapshot can't be read.
    pub fn restore(snapshots: &SnapshotStore, snapshot: &Snapshot) -> Result<State<M>, SnapshotError> {
        let mut file = snapshots.open(&SnapshotDescriptor::of(snapshot)?)?;
        let (metadata, book) = (file.metadata().clone(), AddressBook::decode(file.attachment()));
        let machine = M::restore(&mut file).map_err(|error| file.why_refused(error))?;
        Ok(State { metadata, book, machine })
    }
}

/// A command to replicate.
#[derive(Debug)]
pub struct Write<T> {
    /// The write's number in this node's log lines.
    pub number: u64,
    /// The command.
    pub command: Bytes,
    /// Receives the outcome.
    pub answer: oneshot::Sender<Result<Applied<T>, WriteError>>,
}

/// A read to confirm.
#[derive(Debug)]
pub struct Read {
    /// How to confirm it.
    pub mode: ReadMode,
    /// Receives `Ok` when the state machine may be read.
    pub answer: oneshot::Sender<Result<(), ReadError>>,
}

/// A command that was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied<T> {
    /// The term of its entry.
    pub term: Term,
    /// The index of its entry.
    pub index: Index,
    /// The state machine's answer.
    pub output: T,
}

/// The reason why a node can't continue.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fatal {
    /// The core doesn't accept an acknowledgement, which is a mistake of the driver's caller.
    Ack(AckError),
    /// This version of the program doesn't know a committed command.
    UnknownCommand {
        /// The index of its entry.
        index: Index,
        /// The state machine's explanation.
        reason: String,
    },
    /// This node has committed an entry that its leader lacks, because disks were restored from copies. It
    /// must not start again with this data.
    Diverged {
        /// The index of the entry.
        index: Index,
    },
}

impl fmt::Display for Fatal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fatal::Ack(error) => error.fmt(f),
            Fatal::Diverged { index } => write!(
                f,
                "this node has diverged from its cluster: the leader lacks the entry that is committed here at index \
                 {index}, as after disks were restored from copies; start the node as one that joins, with an empty \
                 directory"
            ),
            Fatal::UnknownCommand { index, reason } => write!(
                f,
                "the command at index {index} needs a later version of this program ({reason}): update this node, \
                 then start it again"
            ),
        }
    }
}

impl std::error::Error for Fatal {}

impl From<AckError> for Fatal {
    fn from(error: AckError) -> Fatal {
        Fatal::Ack(error)
    }
}

/// The reason why a write wasn't applied, or may not have been.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WriteError {
    /// The write was not proposed. It has no effect and never will.
    NotProposed(ProposeError),
    /// The write was not proposed, because too many requests are waiting.
    Overloaded,
    /// The write was not proposed, because the leader's disk is full.
    DiskFull,
    /// The write was not proposed, because the command is too large.
    TooLarge {
        /// The size of the command.
        bytes: usize,
        /// The maximum size.
        limit: usize,
    },
    /// The write was proposed, but another entry took its place in the log. It has no effect and never will.
    Superseded {
        /// The term of the other entry.
        term: Term,
        /// The index of both entries.
        index: Index,
    },
    /// The write was proposed, but its outcome is unknown. It may still take effect.
    Unknown(&'static str),
}

impl fmt::Display for WriteError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WriteError::NotProposed(error) => error.fmt(f),
            WriteError::Overloaded => f.write_str("too many requests are waiting"),
            WriteError::DiskFull => {
                f.write_str("the leader's disk is full; free some space there, and writes work again")
            }
            WriteError::TooLarge { bytes, limit } => {
                write!(f, "the command has {bytes} bytes, which is too many (limit {limit})")
            }
            WriteError::Superseded { term, index } => write!(
                f,
                "not committed: the leader changed, and another entry took its place in the log \
                 (term {term}, index {index})"
            ),
            WriteError::Unknown(why) => f.write_str(why),
        }
    }
}

impl std::error::Error for WriteError {}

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

/// A snapshot to write to a file, before [`Driver::snapshot_made`](super::Driver::snapshot_made).
pub struct SnapshotJob {
    /// The position and the configuration.
    pub metadata: SnapshotMetadata,
    /// The addresses of the members.
    pub book: AddressBook,
    /// Writes the state.
    pub write: WriteSnapshot,
}

/// A handle to a driver's state machine, for reading it on any thread.
pub struct Shared<M> {
    machine: Arc<RwLock<M>>,
    /// The version of commands that all members know.
    commands: Arc<AtomicU32>,
}

impl<M> Clone for Shared<M> {
    fn clone(&self) -> Shared<M> {
        Shared { machine: self.machine.clone(), commands: self.commands.clone() }
    }
}

impl<M> Shared<M> {
    pub(super) fn new(machine: M) -> Shared<M> {
        Shared { machine: Arc::new(RwLock::new(machine)), commands: Arc::new(AtomicU32::new(FIRST_VERSION)) }
    }

    /// Returns the state machine. The driver applies no commands until the result is dropped.
    pub fn read(&self) -> RwLockReadGuard<'_, M> {
        self.machine.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the latest version of commands that all members know: see [`StateMachine::COMMAND_VERSION`].
    pub fn command_version(&self) -> u32 {
        self.commands.load(Ordering::Acquire)
    }

    pub(super) fn set_command_version(&self, version: u32) {
        self.commands.store(version, Ordering::Release);
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, M> {
        self.machine.write().unwrap_or_else(PoisonError::into_inner)
    }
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
