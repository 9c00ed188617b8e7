//! The user's state machine, as the simulation sees it. Only [`typed`](super::typed) knows its type, so the
//! simulation is compiled once.

use std::any::Any;
use std::fmt::Debug;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use fastrand::Rng;
use futures_channel::oneshot::Sender;
use raft_core::{ReadError, ReadMode};
use raft_disk::GroupId;
use raft_proto::{Index, LogPosition};

use super::difference::Difference;
use crate::applier::{AnyMachine, NewMachine};
use crate::backup::{BackupError, NewCluster, Recovery};
use crate::fatal::Fatal;
use crate::machine::{Profile, Untyped};
use crate::node::{Request, WritePolicy};
use crate::write::{Applied, WriteError};

/// The output of a command.
pub(super) trait Output: Any + Debug + Send {}

impl<T: Any + Debug + Send> Output for T {}

pub(super) type AnyWriteResult = Result<Applied<Box<dyn Output>>, WriteError>;

pub(super) fn hide_output<T: Output>(
    Applied { term, index, output }: Applied<T>,
) -> Applied<Box<dyn Output>> {
    Applied { term, index, output: Box::new(output) }
}

/// A bug that a trial plants in the machine of one replica.
#[derive(Clone, Copy)]
pub(super) enum Bug {
    /// `check` accepts only the commands that [`is_known`] selects.
    KnowsHalf,
    /// `apply` changes the state, and then panics or fails.
    Panics,
    Fails,
}

pub(super) fn is_known(command: &[u8]) -> bool {
    xxhash_rust::xxh3::xxh3_64(command).is_multiple_of(2)
}

/// The type of state machine under test, and the user's functions for it.
pub(super) trait Subject {
    fn profile(&self) -> Profile;
    fn command(&self, rng: &mut Rng) -> Bytes;
    /// Returns whether a rolling upgrade is simulated.
    fn has_versions(&self) -> bool;
    /// Returns the version of a command with or without a request id, or zero if versions aren't simulated.
    fn version_of(&self, command: &Bytes) -> u32;
    fn open_model(&self, directory: &Path) -> io::Result<Box<dyn Model + '_>>;
    /// Creates a new cluster from a survivor, whose machines are in these directories.
    fn recover(
        &self,
        cluster: NewCluster<'_>,
        recovery: &Recovery,
        machines: &dyn Fn(GroupId) -> io::Result<PathBuf>,
    ) -> Result<(), BackupError>;

    fn write(&self, command: Bytes, policy: WritePolicy, answer: Sender<AnyWriteResult>) -> Request<Untyped>;
    fn read(&self, mode: ReadMode, answer: Sender<Result<(), ReadError>>) -> Request<Untyped>;

    fn accepts(&self, machine: &AnyMachine, command: &Bytes) -> bool;
    fn has_digest(&self, machine: &AnyMachine) -> bool;
    fn are_equal(&self, machines: [&AnyMachine; 2]) -> bool;
    fn plant(&self, machine: &AnyMachine, bug: Bug);
    /// Applies a command that isn't in the log.
    fn apply(&self, machine: &AnyMachine, position: LogPosition, command: Bytes) -> Result<(), Fatal>;
    /// Returns the error of a read, if it fails.
    fn read_error(&self, machine: &AnyMachine) -> Option<String>;
}

/// The machine of the [reference](super::reference), and its past states.
pub(super) trait Model {
    fn machine(&mut self) -> &dyn Any;
    fn accepts(&mut self, command: &Bytes) -> bool;
    /// Applies a command in a batch of its own. Returns `None` if the machine hasn't run the batch.
    fn apply(&mut self, position: LogPosition, command: Bytes) -> Result<Option<Box<dyn Output>>, Fatal>;
    /// Keeps a copy of the state, as that after this index.
    fn remember(&mut self, index: Index);
    /// Compares a replica's state with the one that was remembered up to this index.
    fn compare(&self, machine: &AnyMachine, applied: Index) -> Option<Difference>;
    /// Opens the machine of a replica. Compares it with the first state, unless it is on disk.
    fn open_replica(&self, directory: &Path) -> io::Result<(NewMachine, Option<Difference>)>;
    fn snapshot(&mut self, to: &mut dyn io::Write) -> io::Result<()>;
    /// Restores a snapshot, and compares the state with that before.
    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<Option<Difference>>;
}
