//! Reads the files of a running node again, to find damage before the data is needed.

use std::fs::{self, File};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::data_dir::DataDir;
use super::error::DiskError;
use super::fs::names::{ACKNOWLEDGED, IDENTITY, LOCK, number_of};
use super::inventory::{Damage, Extent};
use super::log::last_write::LastWrite;
use super::log::reader::Logs;
use super::log::record::{self, FILE_HEADER};
use super::snapshot::{SnapshotDescriptor, SnapshotError, SnapshotReader, SnapshotStore};
use crate::group::GroupId;
use crate::platform::{FileExt, forget_cached};

/// The number of bytes to read at once, unless a record is longer.
const CHUNK: u64 = 256 << 10;
/// A read counts as at least this many bytes, which limits the rate for thousands of small files.
const MIN_COST: u64 = 16 << 10;

/// Verifies the files of an open data directory in steps, while another thread writes them.
/// [`LogWriter::verifier`](super::LogWriter::verifier) creates it. It keeps the directory locked.
#[derive(Debug)]
pub struct Verifier {
    logs: Arc<Logs>,
    snapshots: SnapshotStore,
    /// The rest of this pass, in reverse order.
    checks: Vec<Check>,
    /// The bytes that were read beyond the earlier budgets.
    spent: u64,
}

#[derive(Debug)]
enum Check {
    SmallFiles,
    Log(LogCheck),
    Snapshot(GroupId, SnapshotDescriptor, Option<Box<SnapshotReader>>),
}

impl Verifier {
    pub(crate) fn new(logs: Arc<Logs>, snapshots: SnapshotStore) -> Verifier {
        Verifier { logs, snapshots, checks: Vec::new(), spent: 0 }
    }

    /// Verifies the next `bytes`. If it has to read more, the next calls read less. Returns whether a pass
    /// over all files has ended; the next call then begins another.
    ///
    /// The findings appear in [`LogReader::damage`](super::LogReader::damage).
    pub fn verify(&mut self, bytes: u64) -> bool {
        if self.holds_replaced_file() {
            self.checks.pop();
        }
        if self.checks.is_empty() {
            self.begin_pass();
        }
        while self.spent < bytes
            && let Some(mut check) = self.checks.pop()
        {
            let read = self.advance(&mut check);
            self.spent = self.spent.saturating_add(read.unwrap_or(0).max(MIN_COST));
            self.checks.extend(read.map(|_| check));
        }
        self.spent = self.spent.saturating_sub(bytes);
        self.checks.is_empty()
    }

    /// Returns the damage that the start, a read or this verifier has found since the last call, even if it
    /// is healed already. Returns at most 100 files.
    pub fn new_damage(&mut self) -> Vec<Damage> {
        self.logs.data_dir.inventory.take_unreported()
    }

    /// Returns whether it has a snapshot open that was replaced, and so keeps its space until the next step.
    pub fn holds_replaced_file(&self) -> bool {
        let Some(Check::Snapshot(group, file, Some(_))) = self.checks.last() else { return false };
        let latest = self.logs.get(*group).and_then(|log| log.view().state.snapshot.clone());
        latest.and_then(|it| SnapshotDescriptor::of(&it).ok()) != Some(*file)
    }

    fn begin_pass(&mut self) {
        for (group, log) in self.logs.all() {
            let latest = log.view().state.snapshot.as_ref().and_then(|it| SnapshotDescriptor::of(it).ok());
            self.checks.extend(latest.map(|file| Check::Snapshot(group, file, None)));
        }
        for file in self.logs.data_dir.inventory.logs() {
            let (number, end) = (number_of(&file.name).unwrap_or(0), file.end.load(Ordering::Acquire));
            self.checks.push(Check::Log(LogCheck { file, number, offset: 0, end, wanted: CHUNK }));
        }
        self.checks.push(Check::SmallFiles);
    }

    /// Returns the number of bytes that it has read, or `None` if the check is over.
    fn advance(&self, check: &mut Check) -> Option<u64> {
        let dir = &self.logs.data_dir;
        match check {
            Check::SmallFiles => {
                check_small_files(dir);
                None
            }
            Check::Log(log) if log.offset >= log.end => None,
            Check::Log(log) => {
                log.advance(dir).inspect_err(|error| dir.note_unreadable(&log.file.name, error)).ok()
            }
            Check::Snapshot(group, file, reader) => {
                let snapshots = self.snapshots.group(*group);
                let mut next = || -> Result<_, SnapshotError> {
                    let reader = match reader {
                        Some(reader) => reader,
                        None => reader.insert(Box::new(snapshots.send(file)?.uncached())),
                    };
                    reader.next_chunk(CHUNK as usize)
                };
                let chunk = next().inspect_err(|error| snapshots.note_failure(file, error)).ok()??;
                Some(chunk.len() as u64)
            }
        }
    }
}

/// The progress in a log file.
#[derive(Debug)]
struct LogCheck {
    file: Extent,
    /// The number and the place of the next record.
    number: u64,
    offset: u64,
    /// The end when the pass began. Otherwise a pass could follow the writer for a long time.
    end: u64,
    /// The number of bytes to read next.
    wanted: u64,
}

impl LogCheck {
    /// Verifies the next records, and returns the number of bytes read.
    fn advance(&mut self, dir: &DataDir) -> io::Result<u64> {
        let damaged = |at: u64| io::Error::other(format!("wrong checksum at byte {at}"));
        // Only the name shows whether the next start would find the file.
        let file = File::open(dir.path(&self.file.name))?;
        let len = std::mem::replace(&mut self.wanted, CHUNK).min(self.end - self.offset);
        let mut content = vec![0; usize::try_from(len).map_err(io::Error::other)?];
        if self.offset == 0 {
            forget_cached(&file);
        }
        file.read_exact_at(&mut content, self.offset)?;
        let mut at = 0;
        if self.offset == 0 {
            if record::decode_file_header(&content) != Some(self.file.salt) {
                return Err(damaged(0));
            }
            at = FILE_HEADER;
        }
        while let Some(rest) = content.get(at..).filter(|rest| !rest.is_empty()) {
            let start = self.offset + at as u64;
            let record = record::verify(rest, self.file.salt, self.number);
            let record =
                record.filter(|len| *len as u64 <= self.end - start).ok_or_else(|| damaged(start))?;
            if record > rest.len() {
                self.wanted = CHUNK.max(record as u64);
                break;
            }
            (at, self.number) = (at + record, self.number.saturating_add(1));
        }
        self.offset += at as u64;
        Ok(len)
    }
}

fn check_small_files(dir: &DataDir) {
    if let Err(DiskError::Deleted { .. }) = dir.check_exists() {
        dir.note_unreadable(LOCK, &io::ErrorKind::NotFound.into());
    }
    let check = |name, is_intact: &dyn Fn(&[u8]) -> bool| {
        let read = || {
            let is_intact = is_intact(&fs::read(dir.path(name))?);
            if is_intact { Ok(()) } else { Err(io::Error::other("wrong content")) }
        };
        // A read can see half of a concurrent write.
        if let Err(error) = read().or_else(|_| read()).or_else(|_| read()) {
            dir.note_unreadable(name, &error);
        }
    };
    if let Ok(file) = File::open(dir.path(IDENTITY)) {
        forget_cached(&file);
    }
    check(IDENTITY, &|content| content == dir.identity_file());
    check(ACKNOWLEDGED, &LastWrite::is_intact);
}
