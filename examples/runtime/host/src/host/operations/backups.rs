//! Backups of a running node.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use raft_driver::backup::{BackupError, Progress, Summary};
use raft_driver::internal::{BackupWriter, Query, SnapshotJob, directory, platform};
use raft_driver::{GroupId, Machine};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use crate::host::clients::call_options::{Consistency, ReadOptions};
use crate::host::handle::Host;

/// The number of bytes after which a file is synced, so that the log's syncs never wait for more.
const SYNC_BYTES: usize = 8 << 20;

/// # Backups
///
/// [`NewCluster::restore`](crate::backup::NewCluster::restore) begins a cluster from a backup.
impl<M: Machine> Host<M> {
    /// Streams a backup of all groups to `to`, which may block. Works on any node that runs them all, while
    /// writes continue. Dropping the future cancels it.
    ///
    /// The groups are copied one after the other, each at its own index. The backup has every write that was
    /// acknowledged before the call, unless you pass [`Consistency::Stale`], which needs no majority.
    ///
    /// # Errors
    /// Returns an error if a group doesn't run here, can't be confirmed or can't be read, or if `to` fails.
    /// The output is then incomplete, and a restore refuses it.
    pub async fn backup(
        &self,
        consistency: Consistency,
        to: impl Write + Send + 'static,
        progress: impl FnMut(&Progress),
    ) -> Result<Summary, BackupError> {
        self.write_backup(None, consistency, Box::new(to), progress).await
    }

    /// Like [`backup`](Host::backup), into a new file that only its owner can read. The file is called
    /// `PATH.unfinished` until it is complete and durable.
    ///
    /// # Errors
    /// Also returns an error if the file exists, or if another backup is writing it.
    pub async fn backup_to_file(
        &self,
        consistency: Consistency,
        path: impl Into<PathBuf>,
        progress: impl FnMut(&Progress),
    ) -> Result<Summary, BackupError> {
        let path = path.into();
        let file = spawn_blocking(move || {
            let named =
                |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
            NewFile::create(&path).map_err(named)
        });
        let file = file.await.unwrap_or_else(|error| Err(error.into())).map_err(BackupError::Io)?;
        self.backup(consistency, file, progress).await
    }

    /// Like [`backup`](Host::backup), with only these groups. If no node runs all groups, take each from one
    /// of its members, and concatenate the backups.
    ///
    /// # Errors
    /// Returns the errors of `backup`.
    pub async fn backup_groups(
        &self,
        groups: &[GroupId],
        consistency: Consistency,
        to: impl Write + Send + 'static,
        progress: impl FnMut(&Progress),
    ) -> Result<Summary, BackupError> {
        self.write_backup(Some(groups), consistency, Box::new(to), progress).await
    }

    async fn write_backup(
        &self,
        only: Option<&[GroupId]>,
        consistency: Consistency,
        to: Box<dyn Write + Send>,
        mut progress: impl FnMut(&Progress),
    ) -> Result<Summary, BackupError> {
        let mut groups = self.running_groups().await;
        let first = self.first();
        let require = |groups: &[Host<M>], mut ids: Vec<GroupId>| {
            ids.retain(|id| groups.binary_search_by_key(id, |host| host.group.id).is_err());
            if ids.is_empty() { Ok(()) } else { Err(BackupError::MissingGroups(ids)) }
        };
        if groups.is_empty() {
            return Err(self.stopped_backup());
        }
        if let Some(only) = only {
            groups.retain(|host| only.contains(&host.group.id));
            require(&groups, only.to_vec())?;
        }
        let (reports, mut reported) = mpsc::unbounded_channel();
        let (runtime, is_whole) = (Handle::current(), only.is_none());
        let written = spawn_blocking(move || {
            let mut to = Cancellable { to, caller: &reports };
            let mut writer = BackupWriter::new(&mut to, first.group.machine.facts.cluster(), |now| {
                _ = reports.send(*now)
            })?;
            for host in &groups {
                let job = runtime.block_on(async {
                    tokio::select! {
                        biased;
                        () = reports.closed() => Err(BackupError::Io(cancelled())),
                        job = host.freeze(consistency) => job,
                    }
                })?;
                if is_whole {
                    require(&groups, job.book.groups().iter().collect())?;
                }
                writer.add(host.group.id, job)?;
            }
            writer.finish()
        });
        while let Some(now) = reported.recv().await {
            progress(&now);
        }
        written.await.map_err(|panic| BackupError::Io(panic.into()))?
    }

    async fn freeze(&self, consistency: Consistency) -> Result<SnapshotJob, BackupError> {
        let group = self.group.id;
        let confirmed = self.confirm_for_operator(ReadOptions::new(consistency)).await;
        confirmed.map_err(|error| match self.group.machine.facts.failure() {
            Some(failure) => BackupError::of(group)(failure),
            None if consistency == Consistency::Stale => {
                BackupError::of(group)("this node doesn't have the data yet")
            }
            None => BackupError::of(group)(error),
        })?;
        self.query(Query::Backup).await.ok_or_else(|| self.stopped_backup())?.map_err(BackupError::of(group))
    }

    fn stopped_backup(&self) -> BackupError {
        let failure = self.group.machine.facts.failure().map(ToString::to_string);
        let failure = failure.or_else(|| self.node.ended.borrow().clone()?.err());
        BackupError::Group(self.group.id, failure.unwrap_or_else(|| "the node has stopped".to_owned()))
    }
}

fn cancelled() -> io::Error {
    io::Error::other("the backup was cancelled")
}

/// An output that fails once the caller has stopped waiting.
struct Cancellable<'a> {
    to: Box<dyn Write + Send>,
    caller: &'a mpsc::UnboundedSender<Progress>,
}

impl Write for Cancellable<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.caller.is_closed() { Err(cancelled()) } else { self.to.write(bytes) }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

/// A file that gets its name when it is flushed, which only [`BackupWriter::finish`] does. Otherwise it is
/// deleted.
struct NewFile {
    file: File,
    temporary: PathBuf,
    path: PathBuf,
    unsynced: usize,
}

impl NewFile {
    fn create(path: &Path) -> io::Result<NewFile> {
        let mut temporary = path.to_path_buf();
        temporary.as_mut_os_string().push(".unfinished");
        let file = platform::private_file().write(true).create(true).truncate(false).open(&temporary)?;
        if let Err(fs::TryLockError::WouldBlock) = file.try_lock() {
            return Err(io::Error::other("another backup is writing it"));
        }
        let new = NewFile { file, temporary, path: path.to_path_buf(), unsynced: 0 };
        if path.symlink_metadata().is_ok() {
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, "it exists already; name a new file"));
        }
        new.file.set_len(0).map(|()| new)
    }
}

impl Write for NewFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced >= SYNC_BYTES {
            self.file.sync_data()?;
            self.unsynced = 0;
        }
        self.file.write(bytes).inspect(|written| self.unsynced += written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.sync_all()?;
        platform::rename(&self.temporary, &self.path)?;
        directory::sync(&self.path.with_file_name("."))
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        // This fails after the rename. Otherwise the next attempt overwrites what is left.
        let _ = fs::remove_file(&self.temporary);
    }
}
