//! The keys and leases of an unfinished [import](crate::command::import).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use raft_proto::Index;

use super::store::{Record, Revised, Store, Versioned};
use crate::command::import::{Begin, Item};

/// The highest revision or version that an import may bring, so that counting on never overflows.
pub(super) const MAX_REVISION: i64 = 1 << 62;

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Staged {
    pub(super) id: u64,
    pub(super) begin: Begin,
    /// The numbers of the chunks that were applied, and the sum of their checksums.
    pub(super) chunks: BTreeSet<u64>,
    pub(super) checksum: u64,
    /// The time on the replicated clock since the last step.
    pub(super) idle: Duration,
    pub(super) store: Store,
    /// The full time of each lease and the time that it has left, in seconds.
    pub(super) leases: BTreeMap<i64, [i64; 2]>,
    /// The keys of each lease. They can arrive before their lease.
    pub(super) attached: BTreeMap<i64, BTreeSet<Bytes>>,
    /// The highest revision of a key.
    pub(super) newest: i64,
}

impl Staged {
    /// Returns a copy for a snapshot, which shares the keys and leaves out what follows from them.
    pub(super) fn freeze(&self) -> Staged {
        let (chunks, store, leases) = (self.chunks.clone(), self.store.clone(), self.leases.clone());
        Staged { chunks, store, leases, attached: BTreeMap::new(), ..*self }
    }

    /// Adds an item of the command with this index. Returns false if the item is invalid, or was added
    /// before.
    #[must_use]
    pub(super) fn add(&mut self, index: Index, item: &Item) -> bool {
        let has_revisions = self.begin.has_revisions;
        match *item {
            Item::Lease { id, ttl, left } => {
                let is_valid = has_revisions && id != 0 && ttl > 0 && (0..=ttl).contains(&left);
                is_valid && self.leases.insert(id, [ttl, left]).is_none()
            }
            Item::Key(ref kv) => {
                let (created, modified, version) = (kv.create_revision, kv.mod_revision, kv.version);
                let revised =
                    has_revisions.then_some(Revised { created, modified, version, lease: kv.lease });
                let are_valid = [created, modified, version].iter().all(|it| (1..=MAX_REVISION).contains(it));
                let versioned = Versioned { value: Bytes::copy_from_slice(&kv.value), modified: index };
                (are_valid || !has_revisions) && self.put(&kv.key, Record::new(versioned, revised))
            }
        }
    }

    /// Sets a key, and attaches it to its lease. Returns whether the key is new.
    pub(super) fn put(&mut self, key: &[u8], record: Record) -> bool {
        let Revised { modified, lease, .. } = record.revised();
        self.newest = self.newest.max(modified);
        let (key, before) = self.store.put(key, |_| record);
        if lease != 0 {
            self.attached.entry(lease).or_default().insert(key);
        }
        before.is_none()
    }
}
