//! The files and the network that the kit lends to a loop.

use std::fmt;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use raft_core::{Message, NodeId};

use super::files::{Files, Inode};

/// The reply to a client's request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reply {
    /// The write is committed.
    Written,
    /// The result of a read: see [`query`](super::EventLoop::query).
    Value(String),
    /// The request had no effect and never will, for example because this node doesn't lead.
    Failed,
    /// The write may or may not take effect.
    Unknown,
}

/// Something that a loop has done.
#[derive(Debug)]
pub(super) enum Effect {
    Send(Message),
    Reply(u64, Reply),
    /// An operation, the name of its file, and the directory after it.
    Disk(&'static str, Arc<str>, Files),
}

impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Effect::Send(message) => write!(f, "sends {message}"),
            Effect::Reply(request, reply) => write!(f, "replies {reply:?} to request {request}"),
            Effect::Disk(operation, name, _) if name.is_empty() => f.write_str(operation),
            Effect::Disk(operation, name, _) => write!(f, "{operation} {name:?}"),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Recorder {
    pub(super) files: Files,
    pub(super) effects: Vec<Effect>,
    pub(super) fails_next_sync: bool,
    pub(super) has_failed: bool,
    open: Vec<(Inode, Weak<str>)>,
}

impl Recorder {
    fn record(&mut self, operation: &'static str, name: &str) {
        self.effects.push(Effect::Disk(operation, name.into(), self.files.clone()));
    }

    fn find(&self, name: &str) -> io::Result<Inode> {
        let missing = || io::Error::new(ErrorKind::NotFound, format!("there is no file {name:?}"));
        self.files.names().get(name).copied().ok_or_else(missing)
    }
}

/// Returns the voters of a new cluster.
pub(super) fn initial_voters() -> Vec<NodeId> {
    (1..=3).filter_map(NodeId::new).collect()
}

/// A node's command line, network, clients and data directory. Clones refer to the same ones.
///
/// # Files
///
/// The directory is flat, and a name may be any string. After a crash:
///
/// - A file has its synced contents, and its later changes up to any one. An append may be torn at any byte,
///   and an overwrite at a multiple of 512 bytes.
/// - The directory has its [synced](Io::sync_directory) names, and its later changes up to any one. Syncing a
///   file doesn't make its name durable, and renaming it doesn't sync its contents.
///
/// Methods that don't create their file return [`ErrorKind::NotFound`] if it is missing. Syncing a file
/// sometimes fails, and drops its changes. There are no other errors.
#[derive(Clone, Debug)]
pub struct Io {
    id: NodeId,
    seed: u64,
    is_new_cluster: bool,
    recorder: Arc<Mutex<Recorder>>,
}

impl Io {
    pub(super) fn new(id: NodeId, seed: u64, is_new_cluster: bool, files: Files) -> Io {
        Io {
            id,
            seed,
            is_new_cluster,
            recorder: Arc::new(Mutex::new(Recorder { files, ..Recorder::default() })),
        }
    }

    pub(super) fn recorder(&self) -> MutexGuard<'_, Recorder> {
        self.recorder.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the node's id, from 1 to 5.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Returns a random number for `Config::seed`. Each start has another one.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Returns the voters with which the cluster began: 1, 2 and 3. Nodes 4 and 5 may be added later.
    pub fn initial_voters(&self) -> Vec<NodeId> {
        initial_voters()
    }

    /// Returns whether the operator bootstraps the cluster with this start: the node is an initial voter, and
    /// has never stored anything. It is false at later starts, after a wiped disk, and on nodes that join.
    pub fn is_new_cluster(&self) -> bool {
        self.is_new_cluster
    }

    /// Sends a message. It may be lost, delayed or duplicated.
    pub fn send(&self, message: Message) {
        self.recorder().effects.push(Effect::Send(message));
    }

    /// Replies to the write or read with this number. Each needs one reply, unless the node crashes.
    pub fn reply(&self, request: u64, reply: Reply) {
        self.recorder().effects.push(Effect::Reply(request, reply));
    }

    /// Returns the names of all files, in ascending order.
    pub fn list(&self) -> Vec<String> {
        self.recorder().files.names().keys().cloned().collect()
    }

    /// Opens a file to read and write from its beginning. Creates the file if it is missing.
    pub fn open(&self, name: &str) -> io::Result<File> {
        let mut recorder = self.recorder();
        let inode = recorder.find(name).unwrap_or_else(|_| {
            let inode = recorder.files.create(name);
            recorder.record("creates", name);
            inode
        });
        let name = Arc::from(name);
        recorder.open.retain(|(_, handle)| handle.strong_count() > 0);
        recorder.open.push((inode, Arc::downgrade(&name)));
        Ok(File { io: self.clone(), name, inode, position: 0 })
    }

    /// Returns the contents of a file.
    pub fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let recorder = self.recorder();
        Ok(recorder.files.data(recorder.find(name)?).to_vec())
    }

    /// Creates or empties a file, and writes `data` to it. Like [`std::fs::write`], this isn't atomic.
    pub fn write(&self, name: &str, data: &[u8]) -> io::Result<()> {
        let mut file = self.open(name)?;
        file.set_len(0)?;
        file.write_all(data)
    }

    /// Appends to a file. Creates the file if it is missing.
    pub fn append(&self, name: &str, data: &[u8]) -> io::Result<()> {
        let mut file = self.open(name)?;
        file.seek(SeekFrom::End(0))?;
        file.write_all(data)
    }

    /// Truncates a file to `length` bytes, or extends it with zeros.
    pub fn set_len(&self, name: &str, length: u64) -> io::Result<()> {
        self.recorder().find(name)?;
        self.open(name)?.set_len(length)
    }

    /// Makes the contents of a file durable.
    pub fn sync(&self, name: &str) -> io::Result<()> {
        self.recorder().find(name)?;
        self.open(name)?.sync_all()
    }

    /// Renames a file atomically. It replaces any file with the new name.
    pub fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut recorder = self.recorder();
        let inode = recorder.find(from)?;
        recorder.files.rename(inode, from, to);
        recorder.record("renames a file to", to);
        Ok(())
    }

    /// Removes a file.
    pub fn remove(&self, name: &str) -> io::Result<()> {
        let mut recorder = self.recorder();
        recorder.find(name)?;
        recorder.files.change_names(|names| names.remove(name));
        recorder.record("removes", name);
        Ok(())
    }

    /// Makes the creation, renaming and removal of files durable.
    pub fn sync_directory(&self) -> io::Result<()> {
        let mut recorder = self.recorder();
        let Recorder { files, open, .. } = &mut *recorder;
        files.sync_directory(|inode| open.iter().any(|(it, _)| *it == inode));
        recorder.record("syncs the directory", "");
        Ok(())
    }
}

/// An open file of an [`Io`], for code that is generic over [`Read`], [`Write`] and [`Seek`]. It refers to
/// the same contents after the file is renamed, replaced or removed.
#[derive(Debug)]
pub struct File {
    io: Io,
    /// The name by which it was opened. The file counts as open while this exists.
    name: Arc<str>,
    inode: Inode,
    position: usize,
}

impl File {
    /// Truncates the file to `length` bytes, or extends it with zeros. The position doesn't change.
    pub fn set_len(&self, length: u64) -> io::Result<()> {
        let length = usize::try_from(length).map_err(io::Error::other)?;
        let mut recorder = self.io.recorder();
        if recorder.files.data(self.inode).len() != length {
            recorder.files.change(self.inode, |data| data.resize(length, 0));
            recorder.record("sets the length of", &self.name);
        }
        Ok(())
    }

    /// Makes the contents durable.
    ///
    /// # Errors
    /// Sometimes returns an error, after which the changes since the last sync are lost.
    pub fn sync_all(&self) -> io::Result<()> {
        let mut recorder = self.io.recorder();
        if std::mem::take(&mut recorder.fails_next_sync) {
            recorder.has_failed = true;
            recorder.files.fail_sync(self.inode);
            recorder.record("gets an error when it syncs", &self.name);
            return Err(io::Error::other("the simulated disk has failed"));
        }
        recorder.files.sync(self.inode);
        recorder.record("syncs", &self.name);
        Ok(())
    }
}

impl Read for File {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let recorder = self.io.recorder();
        let count = recorder.files.data(self.inode).get(self.position..).unwrap_or_default().read(buffer)?;
        self.position += count;
        Ok(count)
    }
}

impl Write for File {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let (mut recorder, end) = (self.io.recorder(), self.position + bytes.len());
        recorder.files.change(self.inode, |data| {
            data.resize(data.len().max(end), 0);
            data[self.position..end].copy_from_slice(bytes);
        });
        recorder.record("writes to", &self.name);
        self.position = end;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for File {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let mut cursor = io::Cursor::new(self.io.recorder().files.data(self.inode).clone());
        cursor.set_position(self.position as u64);
        self.position = usize::try_from(cursor.seek(to)?).map_err(io::Error::other)?;
        Ok(cursor.position())
    }
}
