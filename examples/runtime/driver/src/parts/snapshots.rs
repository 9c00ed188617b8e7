//! Decides when this node makes a snapshot of its own state, and how much of the log it keeps afterwards.
//!
//! A snapshot is due after `every` entries or [`BYTES`]. But it contains the whole state, so a large one is
//! made only when the log has grown by as many bytes as the last one has. So each byte that a client writes
//! causes about one byte of snapshots, whatever the size of the state. Two limits bound the disk space and
//! the time of a restart: [`MOST_BYTES`] and [`MOST_TIMES`].
//!
//! For a state machine on disk, a snapshot is empty and only marks how far the machine has synced its files.

pub(crate) mod late;
pub(crate) mod offers;

use raft_core::{RawNode, Storage};
use raft_disk::snapshot::SnapshotDescriptor;
use raft_proto::{Index, Snapshot};

use crate::parts::part::{Moment, Part};

/// Make a snapshot after this many bytes of applied entries, even if `every` isn't reached. This keeps large
/// values from making the log many times larger than the state.
const BYTES: u64 = 256 << 20;

/// Like [`BYTES`], for a state machine on disk. Its snapshots are cheap, and each start verifies the whole
/// log.
const BYTES_ON_DISK: u64 = 32 << 20;

/// The number of bytes up to which a snapshot is small, so that it doesn't matter how long the log is.
const SMALL: u64 = 16 << 20;

/// Make a snapshot after this many bytes of applied entries, however large the last one is.
const MOST_BYTES: u64 = 4 << 30;

/// Make a snapshot after this many times `every` entries, however large the last one is.
const MOST_TIMES: u64 = 100;

/// The number of bytes of entries to keep in the log for peers that receive a snapshot, unless the snapshot
/// is larger than half of it.
const KEPT_BYTES: u64 = 1 << 30;

/// How many election timeouts to wait before retrying a failed snapshot. The disk may have been full.
const RETRY: u64 = 10;

/// A group's part of the disk. The sizes are in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Footprint {
    /// The index and the size of its latest snapshot.
    pub(crate) index: Index,
    pub(crate) state: u64,
    /// The applied entries since the last snapshot began, and the entries after those.
    pub(crate) log: u64,
    pub(crate) unapplied: u64,
    pub(crate) is_in_progress: bool,
    pub(crate) has_failed: bool,
}

/// The snapshots that this node makes of its own state.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    /// The number of entries after which to make one.
    every: u64,
    /// The index of the latest one, and the number of bytes in it.
    latest: Index,
    size: u64,
    /// The number of bytes of entries applied since the start, and when the last one was begun.
    bytes: u64,
    bytes_before: u64,
    /// Whether a peer needs a newer one, or the file of the latest one is damaged or superfluous.
    wanted: bool,
    damaged: bool,
    in_progress: bool,
    /// Whether a peer waits for the one in progress.
    is_for_peer: bool,
    /// The tick at which to retry after a failure.
    retry: Option<u64>,
    /// For each snapshot: its index, and the number of bytes applied up to there. While a peer needs it, the
    /// log is kept from one of them on.
    begun: Vec<(Index, u64)>,
    is_on_disk: bool,
    /// Whether a machine on disk offers a snapshot to a peer, or prepares one.
    is_offered: bool,
}

impl Snapshots {
    /// Starts with the index and the size of the snapshot from which the state was restored, or with zeros.
    pub(crate) fn new(every: u64, latest: Index, size: u64) -> Snapshots {
        let begun = if latest.is_zero() { Vec::new() } else { vec![(latest, 0)] };
        Snapshots { every, latest, size, begun, ..Snapshots::default() }
    }

    /// Starts for a state machine on disk. A latest snapshot that `has_state` is replaced by an empty one.
    pub(crate) fn on_disk(every: u64, latest: Index, has_state: bool) -> Snapshots {
        Snapshots {
            is_on_disk: true,
            damaged: has_state && !latest.is_zero(),
            ..Snapshots::new(every, latest, 0)
        }
    }

    pub(crate) fn set_offered(&mut self, is_offered: bool) {
        self.is_offered = is_offered;
    }

    pub(crate) fn latest(&self) -> Index {
        self.latest
    }

    pub(crate) fn footprint(&self, unapplied: u64) -> Footprint {
        Footprint {
            index: self.latest,
            state: self.size,
            log: self.bytes.saturating_sub(self.bytes_before),
            unapplied,
            is_in_progress: self.in_progress,
            has_failed: self.retry.is_some(),
        }
    }

    /// Asks at once for a snapshot that includes this index, also after a failure.
    pub(crate) fn request(&mut self, index: Index) {
        self.replace_before(index);
        self.retry.take_if(|_| self.damaged);
    }

    /// Notes an applied entry with this many bytes.
    pub(crate) fn on_applied(&mut self, bytes: u64) {
        self.bytes = self.bytes.saturating_add(bytes);
    }

    /// Notes that a peer needs a newer snapshot.
    pub(crate) fn want(&mut self) {
        self.wanted = true;
    }

    /// Returns whether a snapshot is in progress or offered.
    pub(crate) fn is_busy(&self) -> bool {
        self.in_progress || self.is_offered
    }

    /// Returns whether a peer waits for a snapshot that isn't complete.
    pub(crate) fn is_awaited(&self) -> bool {
        self.is_offered || (self.in_progress && (self.wanted || self.is_for_peer))
    }

    /// Notes that the file of the latest snapshot is damaged.
    pub(crate) fn on_damage(&mut self) {
        self.damaged = true;
    }

    /// Asks for another snapshot if the latest one ends before this index, and none is in progress.
    pub(crate) fn replace_before(&mut self, index: Index) {
        self.damaged |= !self.in_progress && self.latest < index;
    }

    /// Notes a received snapshot, which will replace the log.
    pub(crate) fn on_received(&mut self, snapshot: &Snapshot) {
        (self.size, self.bytes_before) = (size(snapshot), self.bytes);
    }

    /// Notes that the state was restored from a received snapshot.
    pub(crate) fn on_restored(&mut self, index: Index) {
        self.latest = self.latest.max(index);
        // The file is a second copy of the state.
        self.damaged |= self.is_on_disk;
    }

    /// Notes the end of the snapshot in progress.
    pub(crate) fn end(&mut self, made: Option<&Snapshot>, now: u64, election_ticks: u32) {
        // If a peer needs a later one than this, the core asks again.
        (self.in_progress, self.wanted) = (false, self.wanted && made.is_none());
        match made {
            // A later one may have been received in the meantime.
            Some(snapshot) if snapshot.metadata.index < self.latest => {}
            Some(snapshot) => (self.latest, self.size) = (snapshot.metadata.index, size(snapshot)),
            None => {
                let pause = RETRY.saturating_mul(u64::from(election_ticks));
                self.retry = Some(now.saturating_add(pause));
            }
        }
    }

    /// Begins a snapshot of everything up to this entry if the log since the last one is long enough. Returns
    /// whether it is. Called for each entry, this has the same result on all nodes with the same settings,
    /// unless the previous snapshot takes longer or fails.
    pub(crate) fn begin_on_schedule(&mut self, applied: Index) -> bool {
        let is_due = !self.in_progress && self.retry.is_none() && self.is_log_long(applied);
        if is_due {
            self.start(applied);
        }
        is_due
    }

    /// Begins a snapshot of everything up to `applied`, if one is needed or late. Returns whether it is.
    pub(crate) fn begin(&mut self, applied: Index, now: u64) -> bool {
        if self.in_progress || (applied <= self.latest && !self.damaged) {
            return false;
        }
        let needed = self.is_log_long(applied) || self.wanted || self.damaged;
        if !self.retry.map_or(needed, |tick| now >= tick) {
            return false;
        }
        self.start(applied);
        true
    }

    fn start(&mut self, applied: Index) {
        self.begun.push((applied, self.bytes));
        self.is_for_peer = self.wanted;
        (self.in_progress, self.bytes_before) = (true, self.bytes);
        (self.wanted, self.damaged, self.retry) = (false, false, None);
    }

    /// Returns whether the log since the last snapshot is long enough for another one.
    fn is_log_long(&self, applied: Index) -> bool {
        let (entries, bytes) = (applied.since(self.latest), self.bytes.saturating_sub(self.bytes_before));
        if self.is_on_disk {
            return entries >= self.every || bytes >= BYTES_ON_DISK;
        }
        if entries >= self.every.saturating_mul(MOST_TIMES) || bytes >= MOST_BYTES {
            return true;
        }
        let is_cheap = self.size <= SMALL || bytes >= self.size;
        is_cheap && (entries >= self.every || bytes >= BYTES)
    }

    /// Returns the index after which the log is kept for the active peers, also while one of them waits for
    /// a snapshot.
    pub(crate) fn kept_after(&mut self, raft: &RawNode<impl Storage>) -> Option<Index> {
        let (oldest, applied) = (self.oldest_kept()?, raft.applied_index());
        let for_peers = raft.inspect().compaction_index(applied, applied.since(oldest));
        let for_peers = for_peers.or_else(|| Some(raft.storage().first_index().ok()?.prev()));
        for_peers.filter(|index| *index < applied)
    }

    /// Returns the earliest index after which the log is kept for a peer. This bounds the bytes in the log: a
    /// peer that is further behind has to start again with a later snapshot.
    fn oldest_kept(&mut self) -> Option<Index> {
        let (bytes, most) = (self.bytes, KEPT_BYTES.max(self.size.saturating_mul(2)));
        self.begun.retain(|(_, before)| bytes.saturating_sub(*before) <= most);
        // A peer can be further behind than all snapshots of this process.
        if bytes <= most { Some(Index::ZERO) } else { self.begun.first().map(|(index, _)| *index) }
    }
}

/// Returns the number of bytes in a snapshot. Its state is in a file, or else in the snapshot itself.
pub(crate) fn size(snapshot: &Snapshot) -> u64 {
    SnapshotDescriptor::of(snapshot).map_or(snapshot.data.len() as u64, |file| file.size)
}

impl Part for Snapshots {
    fn needs_ticks(&self, at: &Moment) -> bool {
        self.is_offered || self.retry.is_some_and(|tick| at.now < tick)
    }
}

#[cfg(test)]
mod tests {
    use raft_proto::{SnapshotMetadata, Term};

    use super::*;

    fn index(index: u64) -> Index {
        Index::new(index)
    }

    #[test]
    fn a_snapshot_is_due_after_enough_entries_or_bytes_or_when_one_is_needed() {
        let mut snapshots = Snapshots::new(100, index(50), 1);
        assert!(!snapshots.begin(index(149), 0));
        assert!(snapshots.begin(index(150), 0));
        assert!(!snapshots.begin(index(900), 0), "one is in progress");
        snapshots.end(None, 7, 10);
        assert!(!snapshots.begin(index(900), 106) && snapshots.begin(index(900), 107), "it failed at tick 7");
        snapshots.end(Some(&snapshot(900, 1)), 107, 10);
        snapshots.on_applied(BYTES);
        assert!(snapshots.begin(index(901), 107));
        assert!(!snapshots.is_awaited());
        snapshots.want();
        assert!(snapshots.is_awaited());
        snapshots.end(Some(&snapshot(901, 1)), 107, 10);
        assert!(!snapshots.begin(index(902), 107), "the peer has waited for that one");
        snapshots.want();
        assert!(!snapshots.begin(index(901), 107), "it would be the same");
        snapshots.on_damage();
        assert!(snapshots.begin(index(901), 107));
    }

    /// A snapshot with this many bytes.
    fn snapshot(at: u64, size: u64) -> Snapshot {
        let file = SnapshotDescriptor { index: index(at), term: Term::new(1), size, digest: 0 };
        let metadata = SnapshotMetadata { index: file.index, term: file.term, ..Default::default() };
        Snapshot { metadata, data: file.encode() }
    }

    /// Fills a state machine with this many entries that set new keys. Returns the sizes of the snapshots.
    fn fill(every: u64, entries: u64, bytes: u64) -> Vec<u64> {
        let (mut snapshots, mut sizes) = (Snapshots::new(every, Index::ZERO, 0), Vec::new());
        for at in 1..=entries {
            snapshots.on_applied(bytes);
            if snapshots.begin(index(at), 0) {
                sizes.push(at * bytes);
                snapshots.end(Some(&snapshot(at, at * bytes)), 0, 10);
            }
        }
        sizes
    }

    #[test]
    fn the_cost_of_a_write_does_not_depend_on_the_size_of_the_state() {
        for (every, entries, bytes) in [(100_000, 65_536, 65_536), (10_000, 1_000_000, 1_000)] {
            let written = entries * bytes;
            let snapshots: u64 = fill(every, entries, bytes).iter().sum();
            assert!(written / 2 < snapshots && snapshots <= written * 2, "{snapshots} bytes for {written}");
        }
        assert_eq!(fill(10, 1_000, 100).len(), 100, "small snapshots are made after `every` entries");
    }

    #[test]
    fn the_log_has_a_greatest_length() {
        let mut snapshots = Snapshots::new(10, index(50), u64::MAX);
        assert!(!snapshots.begin(index(50 + 10 * MOST_TIMES - 1), 0));
        assert!(snapshots.begin(index(50 + 10 * MOST_TIMES), 0));
        let mut snapshots = Snapshots::new(u64::MAX, index(50), u64::MAX);
        snapshots.on_applied(MOST_BYTES - 1);
        assert!(!snapshots.begin(index(51), 0));
        snapshots.on_applied(1);
        assert!(snapshots.begin(index(52), 0));
    }

    #[test]
    fn the_log_before_a_received_snapshot_does_not_count() {
        let mut snapshots = Snapshots::new(1_000, Index::ZERO, 0);
        snapshots.on_applied(BYTES - 1);
        snapshots.on_received(&snapshot(500, SMALL * 2));
        snapshots.on_restored(index(500));
        snapshots.on_applied(SMALL);
        assert!(!snapshots.begin(index(1_500), 0), "it is larger than the log");
        snapshots.on_applied(SMALL);
        assert!(snapshots.begin(index(1_501), 0));
    }

    #[test]
    fn the_bytes_that_are_kept_for_peers_are_bounded() {
        let mut snapshots = Snapshots::new(100, Index::ZERO, 0);
        for made in [100, 200, 300] {
            assert!(snapshots.begin(index(made), 0));
            snapshots.end(Some(&snapshot(made, 1)), 0, 10);
            snapshots.on_applied(KEPT_BYTES / 2);
        }
        assert_eq!(snapshots.oldest_kept(), Some(index(200)));
    }
}
