//! The limit on committed entries that were handed out to apply and aren't acknowledged yet.
//!
//! A membership change is applied only once a commit index that covers it is durable. Otherwise a node could
//! restart with the earlier voters, and wait forever for one that is gone.

use alloc::boxed::Box;
use alloc::collections::VecDeque;

use raft_proto::{Entries, Index};

use crate::config::Config;
use crate::queue::Queue;

/// A batch of committed entries that was handed out.
#[derive(Clone, Copy, Debug, Hash)]
struct Page {
    last: Index,
    encoded: u64,
    payload: u64,
}

/// The state for membership changes. It exists only until everything that it names is applied.
#[derive(Clone, Debug, Default, Hash)]
struct Changes {
    /// The changes that were handed out and that the caller hasn't applied yet, in order.
    unapplied: VecDeque<Index>,
    /// A commit index that is durable, or that a `Ready` has asked to sync.
    synced: Index,
}

/// Whether the commit index is synced before a membership change is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum CommitSync {
    Off,
    On,
    /// The next entry is a change, and waits for the write of its commit index.
    Awaited,
}

/// The batches being applied, and the limit on their total encoded length.
#[derive(Clone, Debug, Hash)]
pub(crate) struct ApplyWindow {
    limit: u64,
    pages: Queue<Page>,
    outstanding: u64,
    changes: Option<Box<Changes>>,
    commit_sync: CommitSync,
    /// With asynchronous writes, the number of entries that may be handed out before they are durable.
    max_apply_ahead: u32,
    async_writes: bool,
    paused: bool,
    /// Whether committed entries couldn't be read. The read is repeated after the next tick.
    pub(crate) read_failed: bool,
}

impl ApplyWindow {
    pub(crate) fn new(config: &Config) -> ApplyWindow {
        ApplyWindow {
            limit: config.max_committed_bytes,
            pages: Queue::default(),
            outstanding: 0,
            changes: None,
            commit_sync: CommitSync::Off,
            max_apply_ahead: config.max_apply_ahead,
            async_writes: config.async_writes,
            paused: false,
            read_failed: false,
        }
    }

    pub(crate) fn set_limits(&mut self, config: &Config) {
        self.limit = config.max_committed_bytes;
        self.max_apply_ahead = config.max_apply_ahead;
        self.paused &= self.outstanding > 0;
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        self.pages.shrink_to_fit();
    }

    /// Returns how many entries may be handed out before they are durable, or `None` if there is no limit.
    pub(crate) fn max_ahead(&self) -> Option<u64> {
        self.async_writes.then_some(u64::from(self.max_apply_ahead))
    }

    /// Returns whether nothing may be handed out until the caller acknowledges something.
    pub(crate) fn is_paused(&self) -> bool {
        self.paused || self.awaits_commit_sync()
    }

    pub(crate) fn syncs_changes(&self) -> bool {
        self.commit_sync != CommitSync::Off
    }

    pub(crate) fn awaits_commit_sync(&self) -> bool {
        self.commit_sync == CommitSync::Awaited
    }

    /// Returns how many encoded bytes the next batch may have. A single entry may always exceed this.
    pub(crate) fn allowance(&self) -> u64 {
        self.limit.saturating_sub(self.outstanding)
    }

    /// Records a batch that is handed out and ends at `last`. `complete` means that no committed entries
    /// remain.
    pub(crate) fn hand_out(&mut self, entries: &Entries, last: Index, complete: bool) {
        let page = Page { last, encoded: entries.encoded_len(), payload: entries.payload_len() };
        self.pages.push(page);
        if entries.has_conf_change() {
            let changes = entries.iter().filter(|entry| entry.payload.is_conf_change());
            self.changes.get_or_insert_default().unapplied.extend(changes.map(|change| change.index));
        }
        self.outstanding = self.outstanding.saturating_add(page.encoded);
        self.paused = self.outstanding >= self.limit || !complete;
    }

    /// Makes membership changes wait for their commit index. `stored` is the durable one, unless applied.
    pub(crate) fn sync_changes(&mut self, stored: Option<Index>) {
        self.commit_sync = CommitSync::On;
        self.changes = stored.map(|synced| Box::new(Changes { synced, unapplied: VecDeque::new() }));
    }

    /// Returns whether the commit index must be synced for a change in this batch. With asynchronous writes
    /// the caller doesn't wait for that, so the batch then ends before the change.
    #[cold]
    pub(crate) fn require_sync(&mut self, batch: &mut Entries, committed: Index) -> bool {
        let synced = self.changes.as_ref().map_or(Index::ZERO, |changes| changes.synced);
        let change = batch.iter().position(|entry| entry.index > synced && entry.payload.is_conf_change());
        let Some(change) = change.filter(|_| self.syncs_changes()) else { return false };
        self.changes.get_or_insert_default().synced = committed;
        if self.async_writes {
            *batch = batch.slice(..change);
            self.commit_sync = CommitSync::Awaited;
        }
        true
    }

    /// Notes that the commit index of the last [`require_sync`](ApplyWindow::require_sync) is durable.
    pub(crate) fn on_commit_synced(&mut self) {
        self.commit_sync = CommitSync::On;
    }

    /// Returns the first membership change that was handed out and that the caller hasn't applied.
    pub(crate) fn next_change(&self) -> Option<Index> {
        self.changes.as_ref()?.unapplied.front().copied()
    }

    /// Notes that the caller applies the next membership change. Returns its index.
    pub(crate) fn on_change_applied(&mut self) -> Option<Index> {
        let next = self.next_change();
        self.forget_changes(next.unwrap_or_default());
        next
    }

    #[inline]
    fn forget_changes(&mut self, up_to: Index) {
        if let Some(changes) = &mut self.changes {
            changes.unapplied.drain(..changes.unapplied.partition_point(|index| *index <= up_to));
            self.changes.take_if(|changes| changes.unapplied.is_empty() && changes.synced <= up_to);
        }
    }

    /// Notes that everything up to `index` is applied. Returns the payload bytes of the batches that this
    /// completes.
    #[inline]
    pub(crate) fn on_applied(&mut self, index: Index) -> u64 {
        let mut payload: u64 = 0;
        while let Some(page) = self.pages.pop_if(|page| page.last <= index) {
            self.outstanding = self.outstanding.saturating_sub(page.encoded);
            payload = payload.saturating_add(page.payload);
        }
        self.paused = self.outstanding >= self.limit;
        self.forget_changes(index);
        payload
    }
}
