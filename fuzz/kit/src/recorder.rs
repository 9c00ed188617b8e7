//! Records the effects of a process, and lets its disk fail.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::Bytes;
use fastrand::Rng;
use raft_core::Message;

use crate::contents::{Pairs, tear};
use crate::files::{Files, Inode, Path};

/// The reply to a client's request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reply {
    /// The write is committed.
    Written,
    /// The [value](crate::EventLoop::query) of a read, or the [result](crate::EventLoop::result) of a
    /// committed write.
    Value(String),
    /// The request had no effect and never will, for example because this node doesn't lead.
    Failed,
    /// The write may or may not take effect.
    Unknown,
}

/// Something that a loop has done.
#[derive(Debug)]
pub(crate) enum Effect {
    Send(Box<Message>),
    Reply(u64, Reply),
    /// An operation, and the files after it.
    Disk(Operation, Files),
}

/// A change of the disk, for reports.
#[derive(Debug)]
pub(crate) struct Operation {
    verb: &'static str,
    file: Box<str>,
    bytes: Option<Range<usize>>,
}

impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Effect::Send(message) => write!(f, "sends {message}"),
            Effect::Reply(request, reply) => write!(f, "replies {reply:?} to request {request}"),
            Effect::Disk(Operation { verb, file, .. }, _) if file.is_empty() => f.write_str(verb),
            Effect::Disk(Operation { verb, file, bytes }, _) => {
                write!(f, "{verb} {file:?}")?;
                bytes.iter().try_for_each(|bytes| write!(f, ", bytes {bytes:?}"))
            }
        }
    }
}

/// A misbehaviour of the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskFault {
    /// One sync of a file fails.
    Sync,
    /// One sync of the directory fails.
    DirectorySync,
    /// One write fails, perhaps after a part. So may any other change.
    Write,
    /// All writes that need space fail, the first perhaps after a part.
    Full,
    /// Writes return early, without an error.
    Short,
}

#[derive(Debug)]
pub(crate) struct Recorder {
    pub(crate) files: Files,
    pub(crate) effects: Vec<Effect>,
    /// Whether operations on files are left out of `effects`, which saves time.
    pub(crate) is_copy: bool,
    /// The messages that were sent with a file, and its contents.
    pub(crate) transfers: Vec<(Message, Bytes)>,
    /// The fault, and the number of operations of its kind that succeed first.
    pub(crate) fault: Option<(DiskFault, u32)>,
    pub(crate) has_failed: bool,
    /// Whether the disk was changed after a failure.
    pub(crate) has_continued: bool,
    /// The rest of each short write that the loop hasn't continued.
    pub(crate) unwritten: Vec<Vec<u8>>,
    pub(crate) open: Vec<(Inode, Weak<Path>)>,
    /// The pairs of each open store.
    pub(crate) stores: BTreeMap<Inode, Pairs>,
    rng: Rng,
}

/// The recorder that all handles of a process share.
#[derive(Clone, Debug)]
pub(crate) struct SharedRecorder(Arc<Mutex<Recorder>>);

impl SharedRecorder {
    pub(crate) fn new(files: Files, seed: u64) -> SharedRecorder {
        SharedRecorder(Arc::new(Mutex::new(Recorder {
            files,
            effects: Vec::new(),
            is_copy: false,
            transfers: Vec::new(),
            fault: None,
            has_failed: false,
            has_continued: false,
            unwritten: Vec::new(),
            open: Vec::new(),
            stores: BTreeMap::new(),
            rng: Rng::with_seed(seed),
        })))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Recorder> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Recorder {
    pub(crate) fn record(&mut self, operation: &'static str, name: impl fmt::Display) {
        self.record_bytes(operation, name, None);
    }

    pub(crate) fn record_bytes(
        &mut self,
        verb: &'static str,
        name: impl fmt::Display,
        bytes: Option<Range<usize>>,
    ) {
        self.has_continued = self.has_failed;
        if !self.is_copy {
            self.effects.push(Effect::Disk(
                Operation { verb, file: name.to_string().into(), bytes },
                self.files.clone(),
            ));
        }
    }

    pub(crate) fn find(&self, name: &Path) -> io::Result<Inode> {
        let missing = || io::Error::new(ErrorKind::NotFound, format!("there is no file {name:?}"));
        self.files.names().get(name).copied().ok_or_else(missing)
    }

    /// Returns the name that a file has now, unless nothing is recorded.
    pub(crate) fn name(&self, inode: Inode) -> String {
        if self.is_copy {
            return String::new();
        }
        self.files
            .names()
            .iter()
            .find(|(_, it)| **it == inode)
            .map_or_else(|| "a removed file".to_owned(), |(name, _)| name.to_string())
    }

    /// Counts an operation, and returns whether one of these faults strikes it.
    fn strikes(&mut self, faults: &[DiskFault]) -> bool {
        let fault = self.fault.as_mut().filter(|(fault, _)| faults.contains(fault));
        fault.is_some_and(|(_, spared)| std::mem::replace(spared, spared.saturating_sub(1)) == 0)
    }

    fn fail<T>(&mut self, operation: &'static str, name: impl fmt::Display) -> io::Result<T> {
        self.record(operation, name);
        self.has_failed = true;
        Err(match self.fault.take_if(|(fault, _)| *fault != DiskFault::Full) {
            Some(_) => io::Error::other("the simulated disk has failed"),
            None => io::Error::new(ErrorKind::StorageFull, "the simulated disk is full"),
        })
    }

    /// Fails if one of these faults strikes a change that is about to be made.
    pub(crate) fn admit(&mut self, faults: &[DiskFault], name: impl fmt::Display) -> io::Result<()> {
        if self.strikes(faults) { self.fail("gets an error when it changes", name) } else { Ok(()) }
    }

    /// Writes like the system call: a write that fails after a part is short, and the next one has the error.
    pub(crate) fn write(&mut self, inode: Inode, offset: usize, bytes: &[u8]) -> io::Result<usize> {
        use DiskFault::{Full, Short, Write};

        let name = &self.name(inode);
        let is_rest =
            self.unwritten.pop_if(|rest| bytes.starts_with(rest) || rest.starts_with(bytes)).is_some();
        let (range, length, mut count) =
            (offset..offset + bytes.len(), self.files.data(inode).len(), bytes.len());
        if self.strikes(if range.end > length { &[Short, Write, Full] } else { &[Short, Write] }) {
            let part = tear(&range, length, &mut self.rng) - offset;
            if part > 0 && !is_rest && self.rng.u32(0..4) > 0 {
                count = part;
                self.unwritten.push(bytes[part..].to_vec());
            } else if !matches!(self.fault, Some((Short, _))) {
                return self.fail("gets an error when it writes to", name);
            }
        }
        let file = self.files.file(inode);
        file.write(offset, &bytes[..count]);
        file.is_partial = count < bytes.len() && range.end > length;
        let verb = if count < bytes.len() { "writes only a part to" } else { "writes to" };
        self.record_bytes(verb, name, Some(offset..offset + count));
        Ok(count)
    }

    pub(crate) fn sync(&mut self, inode: Inode) -> io::Result<()> {
        let name = &self.name(inode);
        self.files.syncs += 1;
        if self.strikes(&[DiskFault::Sync]) {
            self.files.file(inode).fail_sync();
            return self.fail("gets an error when it syncs", name);
        }
        self.files.file(inode).sync();
        self.record("syncs", name);
        Ok(())
    }

    pub(crate) fn sync_directory(&mut self, directory: &str) -> io::Result<()> {
        if self.strikes(&[DiskFault::DirectorySync]) {
            return self.fail("gets an error when it syncs the directory", directory);
        }
        self.open.retain(|(_, handle)| handle.strong_count() > 0);
        let is_open =
            |inode| self.stores.contains_key(&inode) || self.open.iter().any(|(it, _)| *it == inode);
        self.files.sync_directory(directory, is_open);
        self.record("syncs the directory", directory);
        Ok(())
    }
}
