//! The trait for a state machine that keeps its own files.

use std::io::{self, Read};
use std::sync::Mutex;

use bytes::Bytes;
use raft_core::sessions::Record;

use super::batch::Batch;
use super::codec::Codec;
use super::in_memory::WriteSnapshot;

/// A state machine that keeps its state on disk, such as a database. Start it with [`OnDisk`].
///
/// **Store each batch and its [records](Record) in one transaction.** The records tell the node up to which
/// index the machine has applied the log, so a restart applies only later commands, however large the state
/// is. The node keeps no copy of the state. From time to time it calls [`sync`](DurableMachine::sync) and
/// discards the log up to there.
///
/// The rules of [`StateMachine`](crate::StateMachine) apply too: all nodes must come to the same result. Any
/// error stops the node, and `Host::ended` returns it. A `Host` calls the methods on threads of its own,
/// where they may block. Only `check` can run within the caller's task.
///
/// After a failed sync, Linux keeps showing the data, and later syncs succeed without storing it. So a
/// machine has two more duties:
///
/// - **Return the error of every sync**, also of one that your database starts by itself. SQLite discards the
///   errors of its automatic checkpoints.
/// - **Don't trust the page cache at a start.** Sync the files that recovery reads and drop their cache, with
///   `POSIX_FADV_DONTNEED`, or write them again.
///
/// This counter replaces one file for each batch. A database would use a transaction, and a table for the
/// records.
///
/// ```
/// # extern crate raft_driver as raft_host;
/// use std::collections::BTreeMap;
/// use std::fs::{self, File};
/// use std::io::{self, Read, Write};
/// use std::path::{Path, PathBuf};
///
/// use raft_host::{Batch, DurableMachine, Record, WriteSnapshot};
///
/// struct Counter(PathBuf);
///
/// /// The count, and the node's records.
/// type Contents = (u64, BTreeMap<u32, Vec<u8>>);
///
/// impl Counter {
///     fn load(&self) -> io::Result<Contents> {
///         if !self.0.try_exists()? {
///             return Ok(Contents::default());
///         }
///         Ok(serde_json::from_slice(&fs::read(&self.0)?)?)
///     }
/// }
///
/// impl DurableMachine for Counter {
///     type Output = u64;
///
///     fn has_data(&mut self) -> io::Result<bool> {
///         Ok(self.load()?.0 > 0)
///     }
///
///     fn records(&mut self) -> io::Result<Vec<Record>> {
///         Ok(self.load()?.1.into_iter().map(|(key, value)| Record { key, value }).collect())
///     }
///
///     fn apply(&mut self, batch: &mut Batch<'_, u64>) -> io::Result<()> {
///         let (mut count, mut records) = self.load()?;
///         let changed = batch.run(|_, _| {
///             count += 1;
///             Ok(count)
///         })?;
///         records.extend(changed.into_iter().map(|record| (record.key, record.value)));
///         self.install(&mut &serde_json::to_vec(&(count, records))?[..])
///     }
///
///     fn sync(&mut self) -> io::Result<()> {
///         let directory = self.0.parent().unwrap_or(Path::new("."));
///         // Windows can't sync a directory.
///         if cfg!(unix) { File::open(directory)?.sync_all() } else { Ok(()) }
///     }
///
///     fn snapshot(&mut self) -> io::Result<WriteSnapshot> {
///         let contents = serde_json::to_vec(&self.load()?)?;
///         Ok(Box::new(move |to| to.write_all(&contents)))
///     }
///
///     fn install(&mut self, from: &mut dyn Read) -> io::Result<()> {
///         let (new, mut options) = (self.0.with_extension("new"), File::options());
///         #[cfg(unix)]
///         std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
///         let mut file = options.write(true).create(true).truncate(true).open(&new)?;
///         io::copy(from, &mut file)?;
///         file.sync_all()?;
///         fs::rename(new, &self.0)
///     }
/// }
/// ```
///
/// # The two directories
///
/// Keep the machine's files outside `Settings::data_dir`. At each start the node checks that the two belong
/// together. If the machine's files are lost or old, and the log still has the missing commands, it applies
/// them. In all other cases it sets both aside, and catches up from the other nodes.
///
/// A node that receives a snapshot stores it in its data directory until it is installed, so for that time it
/// needs space for the snapshot and for what `install` writes. A `Host` streams the snapshots that it sends,
/// whereas a `Node` needs temporary space for a copy.
pub trait DurableMachine: Send + 'static {
    /// The answer to a command.
    type Output: Send + 'static;

    /// The latest version of commands that this program knows: see
    /// [`StateMachine::COMMAND_VERSION`](crate::StateMachine::COMMAND_VERSION).
    const COMMAND_VERSION: u32 = 1;

    /// The encoding in which the records hold each client's last output. Set it to use `Host::write_once`.
    const OUTPUT_CODEC: Option<Codec<Self::Output>> = None;

    /// The version of [`digest`](DurableMachine::digest): see
    /// [`StateMachine::DIGEST_VERSION`](crate::StateMachine::DIGEST_VERSION).
    const DIGEST_VERSION: u32 = 1;

    /// Checks that this version of the program can apply a command: see
    /// [`StateMachine::check`](crate::StateMachine::check). The result must not depend on the state.
    ///
    /// # Errors
    /// Returns the reason if the command may be valid for a later version.
    fn check(&self, command: &Bytes) -> Result<(), String> {
        let _ = command;
        Ok(())
    }

    /// Returns whether an error from opening the machine or from [`apply`](DurableMachine::apply) means that
    /// its files are damaged, so that a [repair](crate::node#repair) should replace them. Default: false.
    fn is_damage(error: &io::Error) -> bool {
        let _ = error;
        false
    }

    /// Returns whether the machine has data that a new one lacks. The node asks at a start without records,
    /// and then refuses to run, because the other nodes wouldn't get that data:
    /// [import](crate::backup::NewCluster::import) it instead. Return false for a database that has only the
    /// schema which each node creates.
    ///
    /// # Errors
    /// Returns an error if the state can't be read.
    fn has_data(&mut self) -> io::Result<bool>;

    /// Returns the latest record for each key, in any order. A new machine has none.
    ///
    /// # Errors
    /// Returns an error if the records can't be read.
    fn records(&mut self) -> io::Result<Vec<Record>>;

    /// Applies commands: calls [`Batch::run`] once, and stores the records that it returns in the same
    /// transaction as the commands' changes.
    ///
    /// The transaction needn't be durable yet, because the log is. A crash may undo the latest transactions,
    /// but each of them completely, and only those after the last [`sync`](DurableMachine::sync).
    ///
    /// # Errors
    /// Returns an error if this node can't continue, for example because its disk is full. An invalid command
    /// is no error: it fails on every node, so its failure is an output.
    fn apply(&mut self, batch: &mut Batch<'_, Self::Output>) -> io::Result<()>;

    /// Makes all transactions and installed snapshots so far durable. The node calls this after
    /// `snapshot_every` entries or 32 MiB of them.
    ///
    /// # Errors
    /// Returns an error if they may not be durable.
    fn sync(&mut self) -> io::Result<()>;

    /// Returns a function that writes the current state, including the records. It is called only for another
    /// node or for a backup.
    ///
    /// The function may run on another thread while further batches are applied, and writes directly to the
    /// connection. So return quickly, with a read transaction or a checkpoint. It must write something at
    /// least once a minute, and may be dropped without being called.
    ///
    /// # Errors
    /// Returns an error if the state can't be read. The node continues, and tries again later.
    fn snapshot(&mut self) -> io::Result<WriteSnapshot>;

    /// Returns a function that writes bytes which identify the current state: see
    /// [`StateMachine::digest`](crate::StateMachine::digest). Return quickly, with a read transaction.
    ///
    /// **Leave out the records and the layout of the files**, because both differ between nodes.
    ///
    /// # Errors
    /// Returns an error if the state can't be read. The node continues, and tries again later.
    fn digest(&mut self) -> io::Result<Option<WriteSnapshot>> {
        Ok(None)
    }

    /// Replaces the state and the records with those that [`snapshot`](DurableMachine::snapshot) has written
    /// on another node. A crash must leave the old state or the new one.
    ///
    /// # Errors
    /// Returns an error if the state can't be stored.
    fn install(&mut self, from: &mut dyn Read) -> io::Result<()>;
}

/// A [`DurableMachine`], as `Host::group` takes it.
///
/// The machine needn't be `Sync`, so reads take turns. For parallel queries, call `Host::confirm`, then read
/// the database through a connection of your own.
#[derive(Debug)]
pub struct OnDisk<D>(pub(super) Mutex<D>);

impl<D: DurableMachine> OnDisk<D> {
    /// Wraps a machine that has opened its files.
    pub fn new(machine: D) -> OnDisk<D> {
        OnDisk(Mutex::new(machine))
    }
}
