//! One file: what the page cache shows, what is synced, and the states in between that a crash may leave.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use fastrand::Rng;

use crate::hash::mix_all;
use crate::pages::{Pages, Trie};
use crate::random::AnyIndex;

#[cfg(test)]
mod tests;

/// The number of aligned bytes that reach the disk atomically.
const SECTOR: usize = 512;

/// The part of the unsynced changes that a crash loses. The numbers are seeds.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Loss {
    /// Only the process ends, so the page cache stays.
    Nothing,
    All,
    /// Each file, and the directory, keeps its changes up to a random one.
    Some(u64),
    /// Like `Some`, and each file keeps a part of its next write.
    Torn(u64),
    /// Each sector, each length and each name keeps its changes up to a random one.
    Reordered(u64),
}

impl Loss {
    pub(crate) fn random(seed: u64) -> Loss {
        if seed % 2 == 1 { Loss::Torn(seed) } else { Loss::Reordered(seed) }
    }
}

/// The keys and values of a store.
pub(crate) type Pairs = Arc<BTreeMap<Bytes, Bytes>>;

/// An unsynced change.
#[derive(Clone, Debug, Default)]
struct Change {
    /// The disk's contents once this change and all before it have reached it.
    disk: Pages,
    /// Empty if only the length was set.
    written: Range<usize>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Contents {
    pub(crate) cache: Pages,
    pub(crate) synced: Pages,
    changes: Option<Arc<Trie<Change>>>,
    change_count: usize,
    /// The sectors that a failed sync has marked as clean without writing them.
    stale: Arc<BTreeSet<usize>>,
    /// The length before the last synced append. Damage up to there can't be mistaken for a torn write.
    settled: usize,
    /// Whether an append was torn, and the file has only grown since.
    is_torn: bool,
    /// Whether the last write was short.
    pub(crate) is_partial: bool,
    /// Whether this is the log of a store, whose writes are atomic and survive in order.
    pub(crate) is_store: bool,
    /// A durable length of a store's log, and the pairs that the log has up to there.
    pub(crate) checkpoint: (usize, Pairs),
    pub(crate) is_renamed: bool,
    /// The number of earlier files of its name that were replaced by renaming.
    predecessors: usize,
    /// Whether this file or a predecessor has grown after a sync.
    is_log: bool,
}

impl Contents {
    pub(crate) fn write(&mut self, offset: usize, bytes: &[u8]) {
        self.is_torn &= offset >= self.cache.len();
        self.cache.write(offset, bytes);
        self.push(offset..offset + bytes.len());
    }

    pub(crate) fn set_len(&mut self, length: usize) {
        (self.is_torn, self.is_partial) = (self.is_torn && length >= self.cache.len(), false);
        self.cache.set_len(length);
        self.push(0..0);
    }

    fn push(&mut self, written: Range<usize>) {
        let mut disk = self.cache.clone();
        if self.is_stale() {
            let dirty = sectors(&written);
            disk = self.version(self.change_count).clone();
            disk.set_len(self.cache.len());
            disk.copy_from(&self.cache, dirty.start * SECTOR..dirty.end * SECTOR);
            Arc::make_mut(&mut self.stale).retain(|it| !dirty.contains(it) && it * SECTOR < disk.len());
        }
        *Arc::make_mut(self.changes.get_or_insert_default()).get_mut(self.change_count) =
            Change { disk, written };
        self.change_count += 1;
    }

    /// Returns the disk's contents after this number of changes.
    fn version(&self, changes: usize) -> &Pages {
        changes
            .checked_sub(1)
            .and_then(|last| self.changes.as_ref()?.get(last))
            .map_or(&self.synced, |it| &it.disk)
    }

    fn changes(&self) -> impl Iterator<Item = &Change> {
        (0..self.change_count).filter_map(|at| self.changes.as_ref()?.get(at))
    }

    fn dirty_sectors(&self) -> BTreeSet<usize> {
        self.changes().flat_map(|change| sectors(&change.written)).collect()
    }

    /// Returns the bytes that aren't durable, in order, cut at each sector and at the ends of each write.
    pub(crate) fn unsynced(&self) -> Vec<Range<usize>> {
        let stale = self.stale.iter().map(|it| it * SECTOR..(it + 1) * SECTOR);
        let writes: Vec<_> = self.changes().map(|it| it.written.clone()).chain(stale).collect();
        let cuts = writes.iter().flat_map(|it| sectors(it).map(|it| it * SECTOR).chain([it.start, it.end]));
        let cuts = Vec::from_iter(BTreeSet::from_iter(cuts.map(|cut| cut.min(self.cache.len()))));
        let pieces = cuts.windows(2).map(|two| two[0]..two[1]);
        pieces.filter(|piece| writes.iter().any(|write| write.contains(&piece.start))).collect()
    }

    /// Hashes what a process can read, before and after it drops the cache.
    pub(crate) fn digest(&self) -> u64 {
        mix_all([self.cache.digest(), self.version(self.change_count).digest(), self.is_store.into()])
    }

    fn has_only_grown(&self) -> bool {
        self.changes().all(|it| !it.written.is_empty() && it.written.start >= self.synced.len())
    }

    fn settle(&mut self, disk: Pages, settled: usize) {
        (self.synced, self.settled, self.changes, self.change_count) = (disk, settled, None, 0);
    }

    pub(crate) fn sync(&mut self) {
        if self.change_count > 0 {
            let settled = if self.has_only_grown() { self.synced.len() } else { 0 };
            self.is_log |= settled > 0;
            self.settle(self.version(self.change_count).clone(), settled);
        }
    }

    /// Fails as ext4 does: the length reaches the disk, but the data stays only in the cache.
    pub(crate) fn fail_sync(&mut self) {
        if self.is_store {
            return;
        }
        let mut disk = self.synced.clone();
        self.changes().for_each(|change| disk.set_len(change.disk.len()));
        self.stale = Arc::new(&*self.stale | &self.dirty_sectors());
        self.settle(disk, 0);
    }

    pub(crate) fn drop_cache(&mut self) {
        self.is_torn |= self.is_stale();
        (self.cache, self.stale) = (self.version(self.change_count).clone(), Arc::default());
    }

    pub(crate) fn is_stale(&self) -> bool {
        !self.stale.is_empty()
    }

    pub(crate) fn is_durable(&self) -> bool {
        self.change_count == 0 && !self.is_stale()
    }

    pub(crate) fn has_torn_append(&self) -> bool {
        self.is_torn || self.is_partial
    }

    /// Notes that this file replaces another one.
    pub(crate) fn succeed(&mut self, old: &Contents) {
        (self.predecessors, self.is_log) = (old.predecessors + 1, self.is_log || old.is_log);
    }

    /// Returns the number of bytes at the start in which damage can't be mistaken for a torn write.
    pub(crate) fn settled(&self) -> usize {
        let is_only_replaced = !self.is_log && self.predecessors >= 4;
        if is_only_replaced { self.synced.len() } else { self.settled }
    }

    pub(crate) fn crash(&mut self, loss: Loss, rng: &mut Rng) {
        self.is_torn |= std::mem::take(&mut self.is_partial);
        let kept = rng.index(0..=self.change_count);
        let left = match loss {
            Loss::Nothing => return,
            Loss::All => self.synced.clone(),
            Loss::Torn(_) if !self.is_store => self.torn(kept, rng),
            Loss::Reordered(_) if !self.is_store => {
                self.is_torn |= self.has_only_grown();
                self.reordered(if rng.bool() { kept } else { self.change_count }, rng)
            }
            _ => self.version(kept).clone(),
        };
        self.settle(left, 0);
        self.drop_cache();
    }

    /// Returns the contents after `kept` changes and a part of the next one.
    fn torn(&mut self, kept: usize, rng: &mut Rng) -> Pages {
        let mut left = self.version(kept).clone();
        if let Some(Change { disk, written }) = self.changes().nth(kept).filter(|it| !it.written.is_empty()) {
            left.write(written.start, &disk.read(written.start..tear(written, left.len(), rng)));
        }
        self.is_torn |= left.len() > self.version(kept).len();
        left
    }

    /// Returns contents with the length after `kept` changes, and any version of each sector.
    fn reordered(&self, kept: usize, rng: &mut Rng) -> Pages {
        let length = |changes: usize| self.version(changes).len();
        let truncations: Vec<usize> =
            (1..=self.change_count).filter(|at| length(*at) < length(at - 1)).collect();
        let (mut left, one_in) = (self.version(kept).clone(), if rng.bool() { 1 } else { 4 });
        for sector in self.dirty_sectors() {
            let range = sector * SECTOR..(sector + 1) * SECTOR;
            // A truncation frees the blocks, so data never crosses it.
            let cuts = || truncations.iter().copied().filter(|at| length(*at) < range.end);
            let oldest = cuts().rfind(|at| *at <= kept).unwrap_or(0);
            let newest = cuts().find(|at| *at > kept).map_or(self.change_count, |at| at - 1);
            let version = if rng.index(0..one_in) == 0 { rng.index(oldest..=newest) } else { newest };
            left.copy_from(self.version(version), range);
        }
        left
    }
}

/// Returns an offset at which a write may end early: any within an append, or else the start of a sector.
pub(crate) fn tear(write: &Range<usize>, file_length: usize, rng: &mut Rng) -> usize {
    let end = rng.index(write.clone());
    if write.start >= file_length { end } else { (end / SECTOR * SECTOR).max(write.start) }
}

fn sectors(bytes: &Range<usize>) -> Range<usize> {
    bytes.start / SECTOR..bytes.end.div_ceil(SECTOR)
}
