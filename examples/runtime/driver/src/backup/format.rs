//! The format of backups.
//!
//! ```text
//! backup      "RAFTBAK1", any number of groups, an empty frame
//! group       a frame with a `Header` as JSON, frames with the state as in a snapshot, an empty frame
//! frame       u32 length, bytes, u64 XXH3 of the backup up to here
//! ```
//!
//! Numbers are little-endian. Backups of different groups of one cluster may follow each other.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, BufWriter, Read, Write};

use raft_disk::{AddressBook, GroupId, Uid};
use raft_proto::{Index, Term};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

use super::error::BackupError;
use super::progress::{ByteCounter, Metered, Progress};
use crate::applier::SnapshotJob;

const MAGIC: &[u8; 8] = b"RAFTBAK1";
/// The maximum length of a frame with state.
const CHUNK: usize = 64 << 10;
/// The maximum accepted length of a frame.
const MAX_FRAME: usize = 4 << 20;

/// The description of a complete backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Summary {
    /// The identity of the cluster that it was taken from, if that had one yet.
    pub cluster: Option<Uid>,
    /// The number of each group, and the index of the last entry that its state includes.
    pub groups: BTreeMap<u64, Index>,
    /// The size in bytes.
    pub bytes: u64,
    /// The XXH3 (64 bits) of all bytes. For concatenated backups, the XOR of their checksums.
    pub checksum: u64,
}

impl Summary {
    /// Returns the index of the first group, if the backup has that group.
    pub fn index(&self) -> Option<Index> {
        self.groups.get(&GroupId::FIRST.0).copied()
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.groups.len(), self.index()) {
            (1, Some(index)) => write!(f, "index {index}")?,
            (groups, Some(index)) => write!(f, "{groups} groups, the first at index {index}")?,
            (groups, None) => write!(f, "{groups} of the groups, without the first")?,
        }
        write!(f, ", {} bytes, checksum {:016x}", self.bytes, self.checksum)
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Header {
    cluster: Option<Uid>,
    pub(super) group: u64,
    pub(super) index: Index,
    pub(super) term: Term,
    pub(super) book: AddressBook,
}

/// Writes a backup, for a runtime of your own. Discard it and its output after an error.
pub struct Writer<'a> {
    frames: Frames<'a>,
    counter: ByteCounter<'a>,
}

impl<'a> Writer<'a> {
    /// Begins a backup of the cluster with this identity.
    ///
    /// # Errors
    /// Returns an error if `to` does.
    pub fn new(
        to: &'a mut dyn Write,
        cluster: Option<Uid>,
        progress: impl FnMut(&Progress) + Send + 'a,
    ) -> Result<Writer<'a>, BackupError> {
        let mut frames =
            Frames { to, hasher: Xxh3::new(), summary: Summary { cluster, ..Summary::default() } };
        frames.put(MAGIC).map_err(BackupError::Io)?;
        Ok(Writer { frames, counter: ByteCounter::new(progress) })
    }

    /// Adds the state of a group, from [`Driver::back_up`](crate::driver::Driver::back_up).
    ///
    /// # Errors
    /// Returns an error if the state can't be read or written, or if the group was added before.
    pub fn add(&mut self, group: GroupId, job: SnapshotJob) -> Result<(), BackupError> {
        let (SnapshotJob { metadata, book, write }, summary) = (job, &mut self.frames.summary);
        let (cluster, index, term) = (summary.cluster, metadata.index, metadata.term);
        if summary.groups.insert(group.0, index).is_some() {
            return Err(BackupError::of(group)("it is listed twice"));
        }
        self.counter.begin(group);
        let copy = || {
            self.frames.frame(&serde_json::to_vec(&Header {
                cluster,
                group: group.0,
                index,
                term,
                book,
            })?)?;
            let mut chunks = BufWriter::with_capacity(CHUNK, Metered(&mut self.frames, &mut self.counter));
            write(&mut chunks)?;
            chunks.into_inner()?;
            self.frames.frame(&[])
        };
        copy().map_err(BackupError::of(group))
    }

    /// Writes the end, without which the backup counts as truncated, and flushes the output.
    ///
    /// # Errors
    /// Returns an error if the output does.
    pub fn finish(self) -> Result<Summary, BackupError> {
        let mut frames = self.frames;
        frames.frame(&[]).and_then(|()| frames.to.flush()).map_err(BackupError::Io)?;
        Ok(Summary { checksum: frames.hasher.digest(), ..frames.summary })
    }
}

/// Turns each write into a frame.
struct Frames<'a> {
    to: &'a mut dyn Write,
    hasher: Xxh3,
    summary: Summary,
}

impl Frames<'_> {
    fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.hasher.update(bytes);
        self.summary.bytes += bytes.len() as u64;
        self.to.write_all(bytes)
    }

    fn frame(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.put(&(bytes.len() as u32).to_le_bytes())?;
        self.put(bytes)?;
        self.put(&self.hasher.digest().to_le_bytes())
    }
}

impl Write for Frames<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        bytes.chunks(CHUNK).next().map_or(Ok(0), |chunk| self.frame(chunk).map(|()| chunk.len()))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads a backup, and passes on only verified bytes.
pub(super) struct Reader<'a> {
    from: &'a mut dyn Read,
    hasher: Xxh3,
    pub(super) summary: Summary,
}

impl<'a> Reader<'a> {
    pub(super) fn new(from: &'a mut dyn Read) -> Result<Reader<'a>, BackupError> {
        let mut reader = Reader { from, hasher: Xxh3::new(), summary: Summary::default() };
        if reader.begin()? { Ok(reader) } else { Err(BackupError::Invalid("it is empty".to_owned())) }
    }

    /// Reads the start of a backup. Returns false at the end of the input.
    fn begin(&mut self) -> Result<bool, BackupError> {
        let mut magic = Vec::new();
        self.from.take(MAGIC.len() as u64).read_to_end(&mut magic).map_err(BackupError::Io)?;
        if !magic.is_empty() && magic != MAGIC {
            return Err(self.invalid("this version knows no backup format that begins like the data"));
        }
        self.hasher.reset();
        self.hasher.update(&magic);
        self.summary.bytes += magic.len() as u64;
        Ok(!magic.is_empty())
    }

    /// Returns the header of the next group, whose [`state`](Reader::state) you must read next.
    pub(super) fn next_group(&mut self) -> Result<Option<Header>, BackupError> {
        let frame = loop {
            if let Some(frame) = self.frame()? {
                break frame;
            }
            self.summary.checksum ^= self.hasher.digest();
            if !self.begin()? {
                return Ok(None);
            }
        };
        let header: Header =
            serde_json::from_slice(&frame).map_err(|_| self.invalid("a header needs a later version"))?;
        if !self.summary.groups.is_empty() && self.summary.cluster != header.cluster {
            return Err(self.invalid("a backup of another cluster follows"));
        }
        self.summary.cluster = header.cluster;
        match self.summary.groups.insert(header.group, header.index) {
            Some(_) => Err(self.invalid(&format!("group {} occurs a second time", header.group))),
            None => Ok(Some(header)),
        }
    }

    pub(super) fn state(&mut self, to: &mut dyn Write) -> Result<(), BackupError> {
        while let Some(chunk) = self.frame()? {
            to.write_all(&chunk).map_err(BackupError::Io)?;
        }
        Ok(())
    }

    /// Returns `None` for an empty frame.
    fn frame(&mut self) -> Result<Option<Vec<u8>>, BackupError> {
        let (mut len, mut found) = ([0; 4], [0; 8]);
        self.fill(&mut len)?;
        let len = u32::from_le_bytes(len) as usize;
        if len > MAX_FRAME {
            return Err(self.invalid("it is damaged"));
        }
        let mut bytes = vec![0; len];
        self.fill(&mut bytes)?;
        let expected = self.hasher.digest();
        self.fill(&mut found)?;
        if u64::from_le_bytes(found) != expected {
            return Err(self.invalid("a checksum is wrong"));
        }
        Ok((len > 0).then_some(bytes))
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), BackupError> {
        self.from.read_exact(bytes).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => self.invalid("it is truncated"),
            _ => BackupError::Io(error),
        })?;
        self.hasher.update(bytes);
        self.summary.bytes += bytes.len() as u64;
        Ok(())
    }

    fn invalid(&self, problem: &str) -> BackupError {
        BackupError::Invalid(format!("{problem} near byte {}", self.summary.bytes))
    }
}

/// Reads a backup to the end of the input, and checks that it is unchanged since it was taken.
///
/// # Errors
/// Returns [`BackupError::Invalid`] if it is damaged or truncated, and [`BackupError::Io`] if `from` fails.
pub fn verify(mut from: impl Read, progress: impl FnMut(&Progress) + Send) -> Result<Summary, BackupError> {
    let (mut reader, mut counter) = (Reader::new(&mut from)?, ByteCounter::new(progress));
    while let Some(header) = reader.next_group()? {
        counter.begin(GroupId(header.group));
        reader.state(&mut Metered(&mut io::sink(), &mut counter))?;
    }
    Ok(reader.summary)
}

#[cfg(test)]
mod tests {
    use raft_proto::SnapshotMetadata;

    use super::*;

    fn backup(cluster: u64, group: u64, state: Vec<u8>) -> (Vec<u8>, Summary) {
        let mut bytes = Vec::new();
        let mut writer = Writer::new(&mut bytes, Some(Uid(cluster)), |_| ()).unwrap();
        let (metadata, book) = <(SnapshotMetadata, AddressBook)>::default();
        let job = SnapshotJob { metadata, book, write: Box::new(move |to| to.write_all(&state)) };
        writer.add(GroupId(group), job).unwrap();
        let summary = writer.finish().unwrap();
        (bytes, summary)
    }

    #[test]
    fn a_state_is_read_back_and_any_damage_is_noticed() {
        let mut random = fastrand::Rng::with_seed(1);
        for len in [0, 1, 100, CHUNK, 2 * CHUNK + 1] {
            let state: Vec<u8> = (0..len).map(|_| random.u8(..)).collect();
            let (bytes, summary) = backup(1, 0, state.clone());
            assert_eq!(summary.checksum, xxhash_rust::xxh3::xxh3_64(&bytes));
            assert_eq!(verify(&bytes[..], |_| ()).unwrap(), summary);
            let (mut from, mut read) = (&bytes[..], Vec::new());
            let mut reader = Reader::new(&mut from).unwrap();
            reader.next_group().and_then(|_| reader.state(&mut read)).unwrap();
            assert_eq!(read, state);
            for at in (0..bytes.len()).rev().step_by(1 + len / 101) {
                let mut flipped = bytes.clone();
                flipped[at] ^= 1 << random.u8(..8);
                let extended = [&bytes[..], &flipped[..=at]].concat();
                for bad in [&flipped[..], &bytes[..at], &extended] {
                    assert!(matches!(verify(bad, |_| ()), Err(BackupError::Invalid(_))), "{at} of {len}");
                }
            }
        }
    }

    #[test]
    fn only_different_groups_of_one_cluster_can_be_concatenated() {
        for (cluster, group, expected) in
            [(1, 7, "2 groups"), (2, 7, "another cluster"), (1, 0, "second time")]
        {
            let both = [backup(1, 0, vec![1]).0, backup(cluster, group, vec![2]).0].concat();
            let text = verify(&both[..], |_| ()).map_or_else(|error| error.to_string(), |it| it.to_string());
            assert!(text.contains(expected), "{text}");
        }
    }

    #[test]
    fn a_large_state_reports_progress() {
        let mut reports = Vec::new();
        verify(&backup(1, 0, vec![0; 17 << 20]).0[..], |now| reports.push(now.bytes)).unwrap();
        assert_eq!(reports, [0, 16 << 20]);
    }
}
