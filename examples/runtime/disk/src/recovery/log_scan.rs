//! Reads the log files past any damage.
//!
//! An unreadable write may have changed a group's state, and overwritten its uncommitted entries. The next
//! intact write of the group has the whole state again. The earlier entries still belong to the log if they
//! were committed, or end with one of that state's term, because only a later term could overwrite them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use raft_proto::Index;
use xxhash_rust::xxh3::xxh3_64;

use super::fragment::{Fragment, Slot};
use crate::data_dir::DataDir;
use crate::error::DiskError;
use crate::fs::files::{Files, read_around_damage};
use crate::fs::names::{ACKNOWLEDGED, ANY_LOG, number_of};
use crate::group::GroupId;
use crate::inventory::Damage;
use crate::log::indexed_deque::IndexedDeque;
use crate::log::last_write::LastWrite;
use crate::log::record::damaged::{self, Rest};
use crate::log::record::{self, FILE_HEADER, State};
use crate::log::wal::{self, Groups, Place, Segment};

/// The readable part of a group's log.
#[derive(Debug, Default)]
pub(crate) struct Salvaged {
    /// The last intact state, and whether no unreadable write can have changed it.
    pub(crate) state: State,
    pub(crate) is_current: bool,
    /// The entries of that state's log, and compacted ones that are still in the files.
    log: Fragment,
    /// Entries from before or within unreadable writes, which the next state may confirm.
    pending: Vec<Fragment>,
    /// The intact entries of a damaged write, as long as no unreadable write follows it.
    latest: Option<Fragment>,
    /// Entries that may have been overwritten.
    doubtful: Vec<Fragment>,
}

impl Salvaged {
    pub(crate) fn fragments(&self) -> impl Iterator<Item = &Fragment> {
        let others =
            self.pending.iter().chain(&self.latest).chain(&self.doubtful).filter(|it| !it.slots.is_empty());
        [&self.log].into_iter().chain(others)
    }

    /// Returns whether the term of the state's last entry is known.
    pub(crate) fn has_last(&self) -> bool {
        self.log.slots.contains_key(&self.state.last)
    }

    fn on_unreadable_write(&mut self) {
        if std::mem::take(&mut self.is_current) {
            self.pending.push(self.log.split_uncommitted());
        }
        self.pending.extend(self.latest.take());
    }

    fn on_write(&mut self, state: State, new: Fragment) {
        let (log, term, base) = (&mut self.log, state.hard_state.term, state.base);
        for fragment in self.pending.drain(..) {
            match fragment.last() {
                Some(last) if last.term == term => log.slots.extend(fragment.slots),
                Some(_) => self.doubtful.push(fragment),
                None => {}
            }
        }
        log.slots.extend(self.latest.take().into_iter().flat_map(|fragment| fragment.slots));
        if base.index > log.commit && log.slots.get(&base.index).is_none_or(|slot| slot.term != base.term) {
            // A received snapshot can replace entries that were never committed.
            let mut replaced = log.split_uncommitted();
            log.slots.extend(replaced.slots.split_off(&base.index.next()));
            self.doubtful.push(replaced);
        }
        log.slots.extend(new.slots);
        while let Some(last) = log.slots.last_entry().filter(|last| *last.key() > state.last) {
            last.remove();
        }
        log.witness(base);
        state.snapshot.iter().for_each(|snapshot| log.witness(snapshot.position()));
        if state.hard_state.commit != log.commit {
            (log.commit, log.commit_term) = (state.hard_state.commit, term);
        }
        (self.state, self.is_current) = (state, true);
    }

    /// Returns the state and the log, if the log is intact after its snapshot.
    fn usable(&self) -> Option<(State, IndexedDeque<Place>)> {
        let after = |base: Index| {
            let (mut places, mut index) = (IndexedDeque::default(), base);
            while index < self.state.last {
                index = index.next();
                places.set(index, self.log.slots.get(&index)?.copy.as_ref()?.1.clone());
            }
            Some(places)
        };
        let snapshot = self.state.snapshot.as_ref().map(|snapshot| snapshot.position());
        let mut bases = [self.state.base].into_iter().chain(snapshot).filter(|_| self.is_current);
        bases.find_map(|base| Some((State { base, ..self.state.clone() }, after(base.index)?)))
    }
}

/// The readable part of the log files. The directory's inventory has their damage.
#[derive(Debug, Default)]
pub(crate) struct Salvage {
    pub(crate) groups: BTreeMap<GroupId, Salvaged>,
    pub(crate) segments: Vec<Arc<Segment>>,
    /// The number of the last write that is known to exist.
    pub(crate) number: u64,
    /// The place of the last record in the last file, if it is intact.
    tail: Option<Range<usize>>,
    /// The content of the last file, unless its last record is known to be durable.
    unconfirmed: Option<Bytes>,
    /// Whether no other group is hidden in unreadable writes.
    has_all_groups: bool,
    /// Entries that seem to belong to the first group.
    unattributed: Vec<Fragment>,
}

impl Salvage {
    /// Reads all log files. The writer began another one after `file_bytes`.
    pub(crate) fn read(
        dir: &DataDir,
        files: &Arc<dyn Files>,
        file_bytes: u64,
        on_read: &mut dyn FnMut(u64),
    ) -> Result<Salvage, DiskError> {
        let read =
            |name: &str| read_around_damage(&**files, name).map_err(|it| dir.failed("reading", name, it));
        let witness = read(ACKNOWLEDGED)?;
        let acknowledged = LastWrite::number_in(&witness);
        let names = files.names().map_err(|error| dir.failed("listing", "", error))?;
        let names: BTreeMap<u64, String> =
            names.into_iter().filter_map(|it| Some((number_of(&it)?, it))).collect();
        let (mut salvage, mut ends_cleanly) = (Salvage::default(), false);
        let mut names = names.into_iter().peekable();
        while let Some((first, name)) = names.next() {
            let content = Bytes::from(read(&name)?);
            on_read(content.len() as u64);
            let salt = content.get(8..).and_then(<[u8]>::first_chunk).map_or(0, |it| u64::from_le_bytes(*it));
            let segment = Segment::new(dir, files, name, salt);
            let written = names.peek().map(|(next, _)| next.saturating_sub(1)).or(acknowledged);
            let file = Source { dir, content, segment: Arc::clone(&segment) };
            let records = salvage.read_file(&file, first, written.unwrap_or(0).max(first));
            ends_cleanly =
                records.is_some_and(|records| wal::ends_cleanly(&file.content, &records, file_bytes));
            salvage.unconfirmed = (acknowledged < Some(salvage.number)).then_some(file.content);
            salvage.segments.push(segment);
        }
        let lacks_start = |log: &Salvaged| {
            let first = log.state.base.index.next();
            first <= log.state.last && log.log.slots.get(&first).is_none_or(|slot| slot.copy.is_none())
        };
        let is_missing = salvage.segments.is_empty() || salvage.groups.values().any(lacks_start);
        if is_missing && dir.inventory.damage().is_empty() {
            dir.inventory.note(Damage::new(ANY_LOG, "missing"));
        }
        // A single intact record may be the older one.
        if !LastWrite::is_intact(&witness) {
            dir.inventory.note(Damage::new(ACKNOWLEDGED, "missing or damaged"));
            if !ends_cleanly {
                salvage.on_unreadable(None);
            }
        }
        if salvage.has_one_group() {
            salvage.groups.entry(GroupId::FIRST).or_default().doubtful.append(&mut salvage.unattributed);
        }
        Ok(salvage)
    }

    /// Returns the logs of all groups, if the node has lost nothing that it needs.
    pub(crate) fn usable(&self) -> Option<Groups> {
        let groups = self.groups.iter().map(|(group, log)| Some((*group, log.usable()?)));
        self.has_all_groups.then(|| groups.collect())?
    }

    /// Makes the last record durable in a new file. After a failed flush, the system may show one that isn't.
    pub(crate) fn rewrite_last_record(&self, dir: &DataDir) -> Result<(), DiskError> {
        let (Some(last), Some(content)) = (self.segments.last(), &self.unconfirmed) else { return Ok(()) };
        dir.create(&last.name, content).map(drop).map_err(|error| dir.unwritten(&last.name, error))
    }

    fn has_one_group(&self) -> bool {
        self.groups.keys().all(|group| *group == GroupId::FIRST)
    }

    /// Reads a file with the writes from `first` to at least `written`. Returns the places of its first and
    /// its last record, if both are intact.
    fn read_file(&mut self, file: &Source<'_>, first: u64, written: u64) -> Option<[Range<usize>; 2]> {
        let (content, salt) = (&file.content, file.segment.salt);
        if record::decode_file_header(content).is_none() {
            file.note(0);
        }
        let (mut at, mut number, mut head) = (FILE_HEADER, first, None);
        loop {
            let unsalted = || damaged::decode_unsalted(content, at, number).filter(|_| number <= written);
            let intact = record::decode(content, at, salt, number);
            if let Some(record) = intact.or_else(|| unsalted().inspect(|_| file.note(at))) {
                for part in record.parts {
                    self.groups
                        .entry(part.group)
                        .or_default()
                        .on_write(part.state, file.fragment(part.entries));
                }
                self.tail = Some(at..record.end);
                if number == first {
                    (head, self.has_all_groups) = (self.tail.clone(), true);
                }
                file.segment.set_end(record.end as u64);
                (self.number, at, number) = (number, record.end, number.checked_add(1)?);
                continue;
            }
            let later = record::find_later(content, at, salt, number);
            if later.is_none() && number > written {
                return Some([head?, self.tail.clone()?]);
            }
            file.note(at);
            let (end, next) = later.unwrap_or((content.len(), written.saturating_add(1)));
            self.on_damaged(file, damaged::salvage(content, at..end, salt, number), number == first);
            if next - number > 1 {
                self.on_unreadable(None);
            }
            (self.number, self.tail) = (next - 1, None);
            (at, number) = later?;
        }
    }

    fn on_damaged(&mut self, file: &Source<'_>, rest: Rest, begins_file: bool) {
        let groups: Vec<GroupId> = rest.parts.iter().map(|(group, _)| *group).collect();
        self.on_unreadable((rest.is_complete && rest.is_explained).then_some(&groups));
        // The first record has a part for each group.
        self.has_all_groups |= begins_file && rest.is_complete && (rest.is_explained || groups.len() == 1);
        for (group, entries) in rest.parts {
            if rest.is_explained {
                self.groups.entry(group).or_default().latest = Some(file.fragment(entries));
            } else {
                self.unattributed.extend((group == GroupId::FIRST).then(|| file.fragment(entries)));
            }
        }
    }

    /// Notes unreadable writes that have changed these groups, or any.
    fn on_unreadable(&mut self, groups: Option<&[GroupId]>) {
        match groups {
            Some(groups) => {
                groups.iter().for_each(|id| self.groups.entry(*id).or_default().on_unreadable_write())
            }
            None => {
                self.has_all_groups &= self.has_one_group();
                self.groups.values_mut().for_each(Salvaged::on_unreadable_write);
            }
        }
    }
}

/// The log file that is being read.
struct Source<'a> {
    dir: &'a DataDir,
    segment: Arc<Segment>,
    content: Bytes,
}

impl Source<'_> {
    fn note(&self, at: usize) {
        let reason = format!("a write is damaged or missing at byte {at}");
        self.dir.inventory.note(Damage::new(&self.segment.name, reason));
    }

    fn fragment(&self, entries: Vec<(Index, Range<usize>)>) -> Fragment {
        let slot = |(index, place): (Index, Range<usize>)| {
            let bytes = self.content.get(place.clone())?;
            let term = record::decode_entry(index, bytes)?.term;
            Some((index, Slot { term, copy: Some((xxh3_64(bytes), Place::new(&self.segment, 0, place))) }))
        };
        Fragment { slots: entries.into_iter().filter_map(slot).collect(), ..Fragment::default() }
    }
}
