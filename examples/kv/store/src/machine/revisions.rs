//! Revisions, their history, and leases, which etcd's protocol needs in addition to the map.
//!
//! Each command that changes keys gets a revision, whatever protocol it came from.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use raft_etcd::Error;
use raft_etcd::check::MAX_TXN_TOTAL;
use raft_proto::Index;

use super::deadlines::Deadlines;
use super::history::History;
use super::settings::{Settings, Space};
use super::store::{Record, Revised, Store, lease_of};

/// The size of the keys and their values at which etcd's protocol accepts no more of them, in bytes, until
/// [another limit](Settings::limit) is set. Each key counts 200 bytes more than it has. All nodes must agree
/// on this number.
pub const MAX_DATA: u64 = 2 << 30;
/// The size up to which the history is always kept, in bytes, unless a client compacts it. It may also grow
/// to the size of the keys and their values, as long as both together don't exceed the limit. All nodes
/// must agree on this number.
pub const MIN_HISTORY: u64 = 128 << 20;
/// The number of compacted changes that each command frees at least. It is small, so that no batch of
/// commands takes long.
const FREED_PER_COMMAND: u64 = 64;

/// A lease.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lease {
    /// The full time of the lease, in seconds.
    pub ttl: i64,
    /// The command that created it, or 0 if that was before the latest restart.
    pub granted: Index,
    /// The attached keys.
    pub keys: BTreeSet<Bytes>,
}

/// The default limits on sizes, in bytes. Only tests change them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) data: u64,
    pub(super) history: u64,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { data: MAX_DATA, history: MIN_HISTORY }
    }
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Revisions {
    /// The latest revision, or 0 until the first write of etcd's protocol.
    pub(super) current: i64,
    /// The command that made it.
    command: Index,
    /// The first revision that can be read, or -1 if nothing was compacted. Until revisions are counted, it
    /// is 0, or the revision at which they will start.
    pub(super) compacted: i64,
    pub(super) history: History,
    pub(super) leases: BTreeMap<i64, Lease>,
    pub(super) deadlines: Deadlines,
    pub(super) limits: Limits,
    pub(super) settings: Arc<Settings>,
    /// See [`Machine::shows_identity`](super::Machine::shows_identity).
    pub(super) shows_identity: bool,
}

impl Revisions {
    /// Returns a copy that shares the history and has no leases. This takes constant time.
    pub(super) fn without_leases(&self) -> Revisions {
        let Revisions { current, compacted, limits, .. } = *self;
        let (history, settings) = (self.history.clone(), self.settings.clone());
        Revisions { current, compacted, limits, history, settings, ..Revisions::default() }
    }

    /// Returns whether revisions are counted.
    pub(super) fn started(&self) -> bool {
        self.current != 0
    }

    /// Starts to count, unless that was done before. If the store has keys already, the command's index
    /// becomes the first revision, because those keys have their index as revision.
    pub(super) fn start(&mut self, index: Index, store: &Store) {
        if !self.started() {
            let index = i64::try_from(index.get()).unwrap_or(i64::MAX);
            let (is_new, first) = (store.len() == 0 && self.compacted == 0, index.max(self.compacted));
            (self.current, self.compacted) = if is_new { (1, -1) } else { (first, first) };
        }
    }

    /// Returns the lowest revision to skip to. A watch that waits for the next one then finds it compacted.
    pub(super) fn next_but_one(&self) -> i64 {
        self.current.max(self.compacted).saturating_add(2)
    }

    /// Continues at a later revision, and compacts all history. If revisions aren't counted, they start
    /// there.
    pub(super) fn skip_to(&mut self, revision: i64) {
        self.compacted = revision;
        if self.started() {
            self.current = revision;
            self.history.compact(revision);
        }
    }

    /// Begins the revision of a command that changes a key, unless it has begun already.
    fn begin(&mut self, index: Index) {
        if self.started() && self.command != index {
            self.command = index;
            self.current += 1;
        }
    }

    /// Ends the present revision, so that further changes of the same command get another one.
    pub(super) fn end_revision(&mut self) {
        self.command = Index::ZERO;
    }

    /// Begins the revision of a command that sets a key. Returns the key's new revisions, version and lease.
    pub(super) fn revise(&mut self, index: Index, before: Option<Revised>, lease: i64) -> Revised {
        self.begin(index);
        let modified = self.current;
        match before {
            Some(before) => Revised { modified, version: before.version + 1, lease, ..before },
            None => Revised { created: modified, modified, version: 1, lease },
        }
    }

    /// Notes that a key was set in the current revision, with this lease.
    pub(super) fn record_put(&mut self, key: Bytes, before: Option<Record>, lease: i64) {
        if self.started() {
            self.reattach(&key, lease_of(before.as_ref()), lease);
            self.history.push(self.current, key, before, true);
        }
    }

    /// Notes that a command has deleted a key.
    pub(super) fn record_delete(&mut self, index: Index, key: Bytes, before: Record) {
        if self.started() {
            self.begin(index);
            self.reattach(&key, before.revised().lease, 0);
            self.history.push(self.current, key, Some(before), false);
        }
    }

    /// Moves a key from one lease to another. 0 stands for no lease.
    pub(super) fn reattach(&mut self, key: &Bytes, from: i64, to: i64) {
        if from == to {
            return;
        }
        if let Some(left) = self.leases.get_mut(&from) {
            left.keys.remove(key);
        }
        if let Some(joined) = self.leases.get_mut(&to) {
            joined.keys.insert(key.clone());
        }
    }

    /// Attaches a key of a snapshot to its lease. Returns false if there is no such lease.
    #[must_use]
    pub(super) fn attach(&mut self, key: &Bytes, record: &Record) -> bool {
        let lease = record.revised().lease;
        lease == 0 || self.leases.get_mut(&lease).is_some_and(|lease| lease.keys.insert(key.clone()))
    }

    /// Forgets the history before a revision.
    ///
    /// # Errors
    /// Returns an error if the revision was compacted already, or doesn't exist yet.
    pub(super) fn compact(&mut self, revision: i64) -> Result<(), Error> {
        if revision <= self.compacted {
            return Err(Error::COMPACTED);
        }
        if revision > self.current {
            return Err(Error::FUTURE_REVISION);
        }
        self.compacted = revision;
        self.history.compact(revision);
        Ok(())
    }

    pub(super) fn space(&self, store: &Store) -> Space {
        let Settings { limit, alarms, .. } = &*self.settings;
        Space {
            data: store.size(),
            history: self.history.size(),
            staged: 0,
            limit: limit.unwrap_or(self.limits.data),
            is_set: limit.is_some(),
            is_alarmed: !alarms.is_empty(),
        }
    }

    /// Returns whether etcd's protocol accepts no more keys.
    pub(super) fn is_full(&self, store: &Store) -> bool {
        self.space(store).is_full()
    }

    /// Compacts the history if it is too large, and frees some of what was compacted. `added` is the number
    /// of changes that the last command has made.
    pub(super) fn settle(&mut self, store: &Store, added: u64) {
        let left = self.settings.limit.unwrap_or(self.limits.data).saturating_sub(store.size());
        let limit = store.size().min(left).max(self.limits.history);
        if let Some(last) = self.history.last_beyond(limit)
            && self.history.first().is_some_and(|first| first < self.current)
        {
            // The changes of the current revision stay, however large they are.
            self.compacted = self.current.min(last + 1);
            self.history.compact(self.compacted);
        }
        // A put adds a change, and may cause another one when a large delete removes its key. So freeing
        // keeps pace with any sequence of commands.
        self.history.free(FREED_PER_COMMAND + 2 * added.min(MAX_TXN_TOTAL as u64));
    }
}
