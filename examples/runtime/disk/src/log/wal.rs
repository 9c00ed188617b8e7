//! The write-ahead log: files that grow by one record with each commit.
//!
//! A commit writes its record and flushes the file once. The first record of each file has the state of every
//! group, so the states in older files aren't needed. A file is removed when it is the oldest and none of its
//! entries is part of a log any more.
//!
//! A crash can interrupt the last commit, whose record is then incomplete. It was never acknowledged, so the
//! next commit drops it. An incomplete record before later ones was damaged.
//!
//! After a failed write or flush, the blocks concerned may be readable but never become durable, even if they
//! are written again. A start can't tell whether that has happened. So records are added only to a file that
//! this process has created, and in which nothing has failed: see [`Wal::renew`].
//!
//! A storage engine such as redb also commits with one sync. But it copies and links pages that an
//! append-only log doesn't need, which makes a small write slower.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Bytes, BytesMut};
use raft_proto::{Entry, Index};

use super::indexed_deque::IndexedDeque;
use super::last_write::LastWrite;
use super::record::{self, FILE_HEADER, Part, State};
use crate::data_dir::DataDir;
use crate::error::{Corruption, DiskError};
use crate::fs::files::{Files, LogFile, read_around_damage};
use crate::fs::names::{ACKNOWLEDGED, LOG_PREFIX, number_of};
use crate::group::GroupId;
use crate::inventory::{Damage, Extent};
use crate::platform::needs_open_files;

/// Files grow by zeros, up to the next multiple of this many bytes. A flush within them is faster, because it
/// needn't store a new length or place.
const GROWTH: u64 = 256 << 10;
/// A simulation has thousands of short files, and no syncs to speed up.
const SIMULATED_GROWTH: u64 = 2 << 10;
/// Zeros don't follow longer records than this, because writing them would take longer than it saves.
const LONG: u64 = GROWTH / 2;
/// Zeros after a shorter record are written in pieces of this size. Linux caches a long write in large units,
/// and every later write and flush within such a unit visits all of its blocks.
const PAGE: u64 = 4 << 10;
/// The largest buffer to keep for the next commit. New memory costs more than the rest of a commit of long
/// entries, because the system clears it.
const BUFFER: usize = 4 << 20;
/// With fewer files than this, none is removed before its time.
const FEW: usize = 4;
/// The number of bytes to read at once, unless an entry is longer.
const READ: u64 = 1 << 20;
/// Entries with at most this many bytes between them are read together.
const GAP: u64 = 16 << 10;

/// One of the files. It is open only while it is read or records are added, because a log can have more files
/// than a process may open.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) name: String,
    pub(crate) salt: u64,
    number: u64,
    end: Arc<AtomicU64>,
    files: Arc<dyn Files>,
}

impl Segment {
    /// Adds an existing file to the inventory.
    pub(crate) fn new(data_dir: &DataDir, files: &Arc<dyn Files>, name: String, salt: u64) -> Arc<Segment> {
        let end = Arc::default();
        data_dir.inventory.add_log(Extent { name: name.clone(), salt, end: Arc::clone(&end) });
        Arc::new(Segment { number: number_of(&name).unwrap_or(0), name, salt, end, files: Arc::clone(files) })
    }

    /// Tells the verifier where the durable records end.
    pub(crate) fn set_end(&self, end: u64) {
        self.end.store(end, Ordering::Release);
    }
}

/// Where an entry is stored. Its file exists at least as long as this.
#[derive(Clone, Debug)]
pub(crate) struct Place {
    segment: Arc<Segment>,
    bytes: Range<u64>,
}

impl Place {
    /// Returns the place of these bytes of a buffer that begins at `offset` in the file.
    pub(crate) fn new(segment: &Arc<Segment>, offset: u64, bytes: Range<usize>) -> Place {
        Place { segment: Arc::clone(segment), bytes: offset + bytes.start as u64..offset + bytes.end as u64 }
    }

    /// Returns the number of its file's first write, which orders the files.
    pub(crate) fn file(&self) -> u64 {
        self.segment.number
    }

    /// Returns the number of bytes in the file.
    pub(crate) fn len(&self) -> u64 {
        self.bytes.end.saturating_sub(self.bytes.start)
    }

    /// Returns [`Entry::encoded_len`] of the entry.
    pub(crate) fn entry_len(&self) -> u64 {
        record::entry_len(&self.bytes)
    }
}

/// Writes the log files.
#[derive(Debug)]
pub(crate) struct Wal {
    files: Arc<dyn Files>,
    data_dir: Arc<DataDir>,
    /// The number of bytes after the first record that make a file long enough.
    segment_bytes: u64,
    /// The oldest file first. Records are added to the last one.
    segments: VecDeque<Arc<Segment>>,
    /// The last file, if records may be added to it.
    last: Option<Box<dyn LogFile>>,
    /// Where the next record begins.
    end: u64,
    /// The length from which the last file grows by zeros.
    len: u64,
    /// The length at which the last file is long enough.
    enough: u64,
    buffer: BytesMut,
}

/// The content of the log files.
#[derive(Debug)]
pub(crate) struct Recovered {
    pub(crate) wal: Wal,
    /// The number of the last write.
    pub(crate) number: u64,
    pub(crate) groups: Groups,
}

/// The state of each group, and where its entries are.
pub(crate) type Groups = BTreeMap<GroupId, (State, IndexedDeque<Place>)>;

/// The log of a group while the files are read. The places can have gaps, because a later file may have
/// copies of entries whose own file was removed.
#[derive(Debug, Default)]
struct Replayed {
    state: State,
    places: BTreeMap<Index, Place>,
}

impl Replayed {
    /// Forgets the entries outside the log.
    fn set_state(&mut self, state: State) {
        while let Some(last) = self.places.last_entry().filter(|last| *last.key() > state.last) {
            last.remove();
        }
        while let Some(first) = self.places.first_entry().filter(|first| *first.key() <= state.base.index) {
            first.remove();
        }
        self.state = state;
    }

    /// If there is still a gap, keeps only the entries after it.
    fn finish(self) -> (State, IndexedDeque<Place>) {
        let mut places = IndexedDeque::default();
        self.places.into_iter().for_each(|(index, place)| places.set(index, place));
        (self.state, places)
    }
}

impl Wal {
    /// Creates the files with these states.
    pub(crate) fn create(
        files: &Arc<dyn Files>,
        data_dir: &DataDir,
        parts: &[Part<'_>],
    ) -> Result<(), DiskError> {
        begin(files, data_dir, 1, parts).map(drop)
    }

    /// Continues after these files. The next write begins another one.
    pub(crate) fn after(
        segments: Vec<Arc<Segment>>,
        files: Arc<dyn Files>,
        data_dir: Arc<DataDir>,
        segment_bytes: u64,
    ) -> Wal {
        let end = segments.last().map_or(0, |last| last.end.load(Ordering::Acquire));
        let (segments, buffer) = (segments.into(), BytesMut::new());
        Wal { files, data_dir, segment_bytes, segments, last: None, end, len: 0, enough: 0, buffer }
    }

    /// Reads all files. Returns `None` if there are none.
    pub(crate) fn open(
        files: Arc<dyn Files>,
        data_dir: Arc<DataDir>,
        segment_bytes: u64,
    ) -> Result<Option<Recovered>, DiskError> {
        let names = files.names().map_err(|error| data_dir.failed("listing", "", error))?;
        let mut names: Vec<_> =
            names.into_iter().filter_map(|name| Some((number_of(&name)?, name))).collect();
        names.sort();

        let mut wal = Wal::after(Vec::new(), files, data_dir, segment_bytes);
        let (mut last, mut groups) = (0_u64, BTreeMap::new());
        let count = names.len();
        for (at, (number, name)) in names.into_iter().enumerate() {
            if number != last.saturating_add(1) {
                // Older files were to be removed. If they are needed, their entries will be missing.
                groups.clear();
            }
            last = wal.replay(number, name, at + 1 == count, &mut groups)?;
        }
        let groups = groups.into_iter().map(|(group, log)| (group, log.finish())).collect();
        Ok((count > 0).then_some(Recovered { wal, number: last, groups }))
    }

    /// Reads a file, whose first record has this number. Returns the number of its last record.
    fn replay(
        &mut self,
        number: u64,
        name: String,
        is_last: bool,
        groups: &mut BTreeMap<GroupId, Replayed>,
    ) -> Result<u64, DiskError> {
        let failed = |doing| {
            let (data_dir, name) = (Arc::clone(&self.data_dir), name.clone());
            move |error| data_dir.failed(doing, &name, error)
        };
        let damaged =
            |at: usize| self.data_dir.corrupt(Corruption::LogFile { name: name.clone(), offset: at as u64 });
        let file = self.files.open(&name).map_err(failed("opening"))?;
        let mut content =
            vec![0; usize::try_from(file.len().map_err(failed("reading"))?).unwrap_or(usize::MAX)];
        file.read(0, &mut content).map_err(failed("reading"))?;
        let content = Bytes::from(content);

        let salt = record::decode_file_header(&content).ok_or_else(|| damaged(0))?;
        let segment = Segment::new(&self.data_dir, &self.files, name.clone(), salt);
        let mut next = record::decode(&content, FILE_HEADER, salt, number);
        // The place and the number of the last record.
        let mut last = None;
        let mut start = FILE_HEADER;
        while let Some(record) = next {
            for part in record.parts {
                let log = groups.entry(part.group).or_default();
                for (index, bytes) in part.entries {
                    let bytes = bytes.start as u64..bytes.end as u64;
                    log.places.insert(index, Place { segment: Arc::clone(&segment), bytes });
                }
                log.set_state(part.state);
            }
            let number = last.as_ref().map_or(number, |(_, number): &(_, u64)| number.saturating_add(1));
            if last.is_none() {
                self.enough = self.segment_bytes.saturating_add(record.end as u64);
            }
            next = record::decode(&content, record.end, salt, number.saturating_add(1));
            last = Some((start..record.end, number));
            start = record.end;
        }
        // A file is created together with its first record.
        let (bytes, number) = last.ok_or_else(|| damaged(FILE_HEADER))?;
        if is_last {
            if record::find_later(&content, bytes.end, salt, number.saturating_add(1)).is_some() {
                return Err(damaged(bytes.end));
            }
            // After a failed flush, the system may show a record that never reached the disk.
            let witness = self.data_dir.volume.read(ACKNOWLEDGED).unwrap_or_default();
            if bytes.start > FILE_HEADER && LastWrite::number_in(&witness) < Some(number) {
                self.files.create(&name, &content).map_err(|error| self.data_dir.unwritten(&name, error))?;
            }
        }
        self.end = bytes.end as u64;
        segment.set_end(self.end);
        self.segments.push_back(segment);
        Ok(number)
    }

    /// Returns whether the next write must begin another file.
    pub(crate) fn is_file_full(&self) -> bool {
        self.end >= self.enough
    }

    /// Replaces the last file by a copy of its records, after a start or a failed commit. Returns false if
    /// the next write must begin another file instead, which needs less space.
    pub(crate) fn renew(&mut self) -> Result<bool, DiskError> {
        let Some(segment) = self.segments.back().filter(|_| self.last.is_none()) else { return Ok(true) };
        self.data_dir.check_exists()?;
        let mut records = vec![0; usize::try_from(self.end).unwrap_or(usize::MAX)];
        let name = &segment.name;
        // A failed commit may have taken all the space that was left.
        // Crash safety doesn't need the sync in `truncate` here, because the copy or `begin_file` drops the
        // same bytes durably before the next record is written.
        let read = |file: Box<dyn LogFile>| file.read(0, &mut records).and_then(|()| file.truncate(self.end));
        if self.is_file_full() || self.files.open(name).and_then(read).is_err() {
            return Ok(false);
        }
        self.last = match self.files.create(name, &records).map_err(|it| self.data_dir.unwritten(name, it)) {
            Err(DiskError::Full { .. }) => None,
            copy => Some(copy?),
        };
        Ok(self.last.is_some())
    }

    /// Begins another file with the state of every group. Returns where the entries are.
    pub(crate) fn begin_file(&mut self, number: u64, parts: &[Part<'_>]) -> Result<Vec<Place>, DiskError> {
        // After a failure the new file may exist, so no record with its number may go to the old one.
        self.enough = 0;
        if let Some(old) = self.segments.back().filter(|_| self.last.is_none()) {
            self.data_dir.check_exists()?;
            // A failed commit may have left a record with this number, and no two files may have it.
            // Without the sync in `truncate`, a power failure after the new file is created could bring that
            // record back, and the next start would discard the entries of the older files.
            match self.files.open(&old.name).and_then(|file| file.truncate(self.end)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                truncated => truncated.map_err(|error| self.data_dir.unwritten(&old.name, error))?,
            }
        }
        let (segment, file, places, len) = begin(&self.files, &self.data_dir, number, parts)?;
        self.segments.push_back(segment);
        self.last = Some(file);
        (self.end, self.len, self.enough) = (len, len, len.saturating_add(self.segment_bytes));
        Ok(places)
    }

    /// Makes the parts durable, with one flush. Returns where the entries are. Call [`Wal::renew`] first.
    pub(crate) fn commit(&mut self, number: u64, parts: &[Part<'_>]) -> Result<Vec<Place>, DiskError> {
        let (Some(segment), Some(file)) = (self.segments.back(), self.last.take()) else {
            return Err(DiskError::Failed);
        };
        let mut bytes = std::mem::take(&mut self.buffer);
        let places = record::encode(segment.salt, number, parts, &mut bytes);
        let record = bytes.len() as u64;
        let end = self.end.saturating_add(record);
        if end > self.len {
            let growth = if self.data_dir.volume.is_real() { growth() } else { SIMULATED_GROWTH };
            // If this write fails, the next attempt does without the zeros, for which there may be no space.
            self.len = if record > LONG { end } else { end.next_multiple_of(growth) };
            bytes.resize(bytes.len() + (self.len - end) as usize, 0);
        }
        let at_once = if record < PAGE { end.next_multiple_of(PAGE) } else { self.len };
        let (first, zeros) = bytes.split_at(bytes.len().min((at_once - self.end) as usize));
        let pages = (at_once..).step_by(PAGE as usize).zip(zeros.chunks(PAGE as usize));
        let mut pieces = std::iter::once((self.end, first)).chain(pages);
        // Without the flush, a power failure could lose entries or a vote that the node has acknowledged.
        let written = pieces.try_for_each(|(at, piece)| file.write(at, piece)).and_then(|()| file.flush());
        written.map_err(|error| self.data_dir.unwritten(&segment.name, error))?;
        let places = located(segment, self.end, places);
        (self.end, self.last) = (end, Some(file));
        segment.set_end(end);
        if bytes.capacity() <= BUFFER {
            bytes.clear();
            self.buffer = bytes;
        }
        Ok(places)
    }

    /// Reads the oldest file, if there are so many that it should be removed although `needed` bytes of
    /// entries in all files are part of a log.
    pub(crate) fn read_oldest(&self, needed: u64) -> Result<Option<Loaded>, DiskError> {
        let all = self.segment_bytes.saturating_mul(self.segments.len() as u64);
        let Some(segment) = self.segments.front() else { return Ok(None) };
        if self.segments.len() < FEW || needed > all / 2 {
            return Ok(None);
        }
        self.load(segment).map(Some)
    }

    /// Returns the number and the bytes of each file, the oldest first.
    pub(crate) fn sizes(&self) -> impl DoubleEndedIterator<Item = (u64, u64)> {
        self.segments.iter().map(|segment| (segment.number, segment.end.load(Ordering::Acquire)))
    }

    pub(crate) fn file_bytes(&self) -> u64 {
        self.segment_bytes
    }

    /// Reads the oldest files to which a place refers, until they are as long as a full one.
    pub(crate) fn read_first_in_use(&self) -> Result<Vec<Loaded>, DiskError> {
        let (mut loaded, mut bytes) = (Vec::new(), 0);
        for segment in self.segments.iter().filter(|it| Arc::strong_count(it) > 1) {
            loaded.push(self.load(segment)?);
            bytes += segment.end.load(Ordering::Acquire);
            if bytes >= self.segment_bytes {
                break;
            }
        }
        Ok(loaded)
    }

    /// Reads the oldest file, if a place refers to it.
    pub(crate) fn read_oldest_in_use(&self) -> Result<Option<Loaded>, DiskError> {
        self.segments.front().filter(|it| Arc::strong_count(it) > 1).map(|it| self.load(it)).transpose()
    }

    /// Reads the oldest damaged file.
    pub(crate) fn read_damaged(&self) -> Result<Option<Loaded>, DiskError> {
        let damaged = self.segments.iter().find(|segment| self.data_dir.inventory.is_damaged(&segment.name));
        damaged.map(|segment| self.load(segment)).transpose()
    }

    /// Returns whether the last file is damaged, or the start has found damage and nothing was written since.
    pub(crate) fn needs_new_file(&self) -> bool {
        self.enough == 0
            || self.segments.back().is_some_and(|last| self.data_dir.inventory.is_damaged(&last.name))
    }

    fn load(&self, segment: &Arc<Segment>) -> Result<Loaded, DiskError> {
        let content = read_around_damage(&*self.files, &segment.name);
        let content = content.map_err(|error| self.data_dir.unwritten(&segment.name, error))?;
        Ok(Loaded { segment: Arc::clone(segment), content })
    }

    /// Removes the oldest files if no place refers to them any more.
    pub(crate) fn remove_unused(&mut self) {
        let mut removed = Vec::new();
        while let Some(oldest) = self.segments.front().filter(|_| self.segments.len() > 1)
            && Arc::strong_count(oldest) == 1
        {
            let file = self.files.open(&oldest.name);
            self.data_dir.inventory.retire_log(&oldest.name);
            // A failure only costs space. The order matters, so the next commit tries the same file again.
            if self.files.remove(&oldest.name).is_err_and(|error| error.kind() != io::ErrorKind::NotFound) {
                break;
            }
            self.data_dir.inventory.clear(&oldest.name);
            removed.push(file);
            self.segments.pop_front();
        }
        if !removed.is_empty() {
            self.data_dir.volume.close(removed);
        }
    }
}

/// A log file in memory.
pub(crate) struct Loaded {
    segment: Arc<Segment>,
    content: Vec<u8>,
}

impl Loaded {
    pub(crate) fn name(&self) -> &str {
        &self.segment.name
    }

    /// Returns the entry at this place, if it is in this file.
    pub(crate) fn entry(&self, index: Index, place: &Place) -> Option<Result<Entry, Corruption>> {
        if !Arc::ptr_eq(&self.segment, &place.segment) {
            return None;
        }
        let part = |at: u64| usize::try_from(at).unwrap_or(usize::MAX);
        let bytes = self.content.get(part(place.bytes.start)..part(place.bytes.end));
        Some(bytes.and_then(|bytes| record::decode_entry(index, bytes)).ok_or(Corruption::Entry(index)))
    }
}

/// A new file: open, with the places of its entries and its length.
type Begun = (Arc<Segment>, Box<dyn LogFile>, Vec<Place>, u64);

/// Creates a file that begins with this record.
fn begin(
    files: &Arc<dyn Files>,
    data_dir: &DataDir,
    number: u64,
    parts: &[Part<'_>],
) -> Result<Begun, DiskError> {
    let name = format!("{LOG_PREFIX}{number}");
    let salt = data_dir.volume.random(&name);
    let mut bytes = BytesMut::new();
    record::encode_file_header(salt, &mut bytes);
    let places = record::encode(salt, number, parts, &mut bytes);
    let file = files.create(&name, &bytes).map_err(|error| data_dir.unwritten(&name, error))?;
    let segment = Segment::new(data_dir, files, name, salt);
    segment.set_end(bytes.len() as u64);
    let places = located(&segment, 0, places);
    Ok((segment, file, places, bytes.len() as u64))
}

/// Returns the step in which files grow.
fn growth() -> u64 {
    #[cfg(feature = "simulation")]
    if crate::fs::system::simulated::is_active() {
        return SIMULATED_GROWTH;
    }
    GROWTH
}

/// Turns places in a buffer into places in a file, where the buffer was written at `offset`.
fn located(segment: &Arc<Segment>, offset: u64, places: Vec<Range<usize>>) -> Vec<Place> {
    places.into_iter().map(|bytes| Place::new(segment, offset, bytes)).collect()
}

/// Returns whether a file with this first and this last record looks as the writer leaves the last file:
/// nothing is cut off, only zeros follow, and it is too short to have a successor.
pub(crate) fn ends_cleanly(content: &[u8], [first, last]: &[Range<usize>; 2], segment_bytes: u64) -> bool {
    let len = content.len() as u64;
    let is_unpadded = content.len() == last.end && (first == last || last.len() as u64 > LONG);
    (is_unpadded || len.is_multiple_of(growth()))
        && content.get(last.end..).is_some_and(|rest| rest.iter().all(|byte| *byte == 0))
        && (last.end.saturating_sub(first.end) as u64) < segment_bytes
}

/// Reads the entries at these places, the first of which has the index `first`. Passes them to `take`.
pub(crate) fn read(
    data_dir: &DataDir,
    mut first: Index,
    places: &[Place],
    mut take: impl FnMut(Entry) -> Result<(), Corruption>,
) -> Result<(), DiskError> {
    let near = |a: &Place, b: &Place| {
        let gap = b.bytes.start.checked_sub(a.bytes.end);
        Arc::ptr_eq(&a.segment, &b.segment)
            && gap.is_some_and(|gap| gap <= GAP)
            && a.bytes.start / READ == b.bytes.start / READ
    };
    for together in places.chunk_by(near) {
        let (Some(start), Some(end)) = (together.first(), together.last()) else { continue };
        let offset = start.bytes.start;
        let mut content =
            vec![0; usize::try_from(end.bytes.end.saturating_sub(offset)).unwrap_or(usize::MAX)];
        let Segment { name, files, .. } = &*start.segment;
        let read = files.open(name).and_then(|file| file.read(offset, &mut content));
        match read.inspect_err(|error| data_dir.note_unreadable(name, error)) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                return Err(data_dir.corrupt(Corruption::Entry(first)));
            }
            Err(error) if needs_open_files(&error) => return Err(data_dir.unwritten(name, error)),
            read => read.map_err(|error| data_dir.failed("reading", name, error))?,
        }
        for place in together {
            let part = |at: u64| usize::try_from(at.saturating_sub(offset)).unwrap_or(usize::MAX);
            let bytes = content.get(part(place.bytes.start)..part(place.bytes.end));
            let entry = bytes.and_then(|bytes| record::decode_entry(first, bytes));
            if entry.is_none() {
                data_dir.inventory.note(Damage::new(name, Corruption::Entry(first)));
            }
            let taken = entry.ok_or(Corruption::Entry(first)).and_then(&mut take);
            taken.map_err(|what| data_dir.corrupt(what))?;
            first = first.next();
        }
    }
    Ok(())
}
