//! Applies the steps of an [import](crate::command::import), and skips revisions.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use raft_etcd::Keys;
use raft_proto::Index;

use super::claims::queue_of;
use super::revisions::Lease;
use super::staged::{MAX_REVISION, Staged};
use super::store::{Record, Revised, size};
use super::{Machine, Versioned};
use crate::command::import::{Begin, Import, Item, MAX_LENGTH, Step, add_checksum};
use crate::command::leases::INTERVAL;

/// The time without a step after which an import is discarded. All nodes must agree on this number.
pub const MAX_IDLE: Duration = Duration::from_secs(120);
/// The maximum number of leases in an import, a little more than a server grants.
const MAX_LEASES: usize = 1 << 20;

/// The reason why a step of an import was refused. The keys and leases that clients see are unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ImportError {
    /// The store has keys, and the import may not overwrite them.
    NotEmpty,
    /// The keys exceed the store's limit.
    TooLarge {
        /// A lower bound on their size, in bytes.
        size: u64,
        /// The limit, in bytes.
        limit: u64,
    },
    /// The import hasn't begun, or was discarded.
    Unknown,
    /// The import is damaged or incomplete in this way.
    Invalid(&'static str),
}

impl fmt::Display for ImportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ImportError::NotEmpty => f.write_str("the cluster has keys already"),
            ImportError::TooLarge { size, limit } => {
                write!(f, "the keys need at least {size} bytes (the store's limit is {limit})")
            }
            ImportError::Unknown => write!(
                f,
                "the cluster has discarded the data: another restore began, or nothing arrived for {} s",
                MAX_IDLE.as_secs()
            ),
            ImportError::Invalid(what) => write!(f, "the data is invalid: {what}"),
        }
    }
}

impl std::error::Error for ImportError {}

/// The items that an import has left out, so that locks keep their holders.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Skipped {
    /// The number of keys that are absent, or have another value or lease than in the import.
    pub keys: u64,
    /// The number of leases that are absent.
    pub leases: u64,
}

/// The import in progress, and the one before it.
#[derive(Debug, Default)]
pub(super) struct Imports {
    pub(super) staged: Option<Staged>,
    /// The id and the revision of the last import that has finished, so that a retry gets the same answer.
    pub(super) finished: Option<(u64, i64)>,
    /// The items that it has left out.
    pub(super) skipped: Skipped,
}

impl Imports {
    /// Counts the time of a tick, and discards an import whose client has gone.
    pub(super) fn on_tick(&mut self, elapsed: Duration) {
        self.staged.take_if(|staged| {
            // The first tick also has the time before the import.
            staged.idle = staged.idle.saturating_add(elapsed.min(2 * INTERVAL));
            staged.idle >= MAX_IDLE
        });
    }
}

impl Machine {
    /// Returns the number of keys that an unfinished import has staged, or `None` if there is no such import.
    pub fn staged(&self) -> Option<usize> {
        self.imports.staged.as_ref().map(|staged| staged.store.len())
    }

    /// Returns whether etcd's clients know the cluster by its random identity. A cluster that has served them
    /// under the hash of its name keeps that id, because some clients refuse a cluster whose id changes.
    pub fn shows_identity(&self) -> bool {
        self.revisions.shows_identity
    }

    /// Prepares the state of a stopped node for a new cluster. With a revision, which must be above the
    /// current one, the store continues there, and all history is compacted.
    pub fn begin_cluster(&mut self, revision: Option<i64>) {
        self.imports = Imports::default();
        self.revisions.shows_identity = true;
        if let Some(revision) = revision {
            self.revisions.skip_to(revision.max(self.revisions.next_but_one()));
            self.news.send_replace(self.revisions.current);
        }
    }

    /// Applies a step. Returns the revision at which the store continues if the import has finished.
    pub(super) fn import(
        &mut self,
        index: Index,
        import: Import,
        is_lock_safe: bool,
    ) -> Result<Option<i64>, ImportError> {
        let Import { id, step } = import;
        if let Some((_, revision)) = self.imports.finished.filter(|(finished, _)| *finished == id) {
            return Ok(Some(revision));
        }
        // An invalid step ends its import.
        let staged = match (step, self.imports.staged.take_if(|staged| staged.id == id)) {
            (Step::Abort, _) => return Ok(None),
            (Step::Begin(_), Some(staged)) => staged,
            (Step::Begin(begin), None) => {
                self.check_empty(begin)?;
                self.check_size(begin, begin.size, is_lock_safe)?;
                Staged { id, begin, ..Staged::default() }
            }
            (_, None) => return Err(ImportError::Unknown),
            (Step::Chunk { number, .. }, Some(staged)) if staged.chunks.contains(&number) => staged,
            (Step::Chunk { number, items }, Some(staged)) => {
                // The import stays, so that all chunks in flight are refused for this reason.
                if let Err(error) = self.check_size(staged.begin, staged.store.size(), is_lock_safe) {
                    self.imports.staged = Some(staged);
                    return Err(error);
                }
                stage(index, staged, number, items)?
            }
            (Step::Finish { chunks, checksum, revision }, Some(staged)) => {
                if (staged.chunks.len() as u64, staged.checksum) != (chunks, checksum) {
                    return Err(ImportError::Invalid("a chunk is missing or damaged"));
                }
                let revision = self.finish(index, staged, revision, is_lock_safe)?;
                self.imports.finished = Some((id, revision));
                return Ok(Some(revision));
            }
        };
        self.imports.staged = Some(Staged { idle: Duration::ZERO, ..staged });
        Ok(None)
    }

    fn check_empty(&self, begin: Begin) -> Result<(), ImportError> {
        if begin.overwrite || self.is_empty() { Ok(()) } else { Err(ImportError::NotEmpty) }
    }

    fn check_size(&self, begin: Begin, size: u64, has_margin: bool) -> Result<(), ImportError> {
        // The default limit holds only for etcd's protocol.
        let space = self.space();
        let margin = if has_margin { MAX_LENGTH as u64 } else { 0 };
        let exceeds = size.saturating_sub(margin) > space.limit && (space.is_set || begin.has_revisions);
        if exceeds { Err(ImportError::TooLarge { size, limit: space.limit }) } else { Ok(()) }
    }

    /// Replaces the keys with the staged ones. This visits the leases and the keys that the store had before,
    /// but no other staged key without a lease.
    fn finish(
        &mut self,
        index: Index,
        mut staged: Staged,
        revision: i64,
        is_lock_safe: bool,
    ) -> Result<i64, ImportError> {
        self.check_empty(staged.begin)?;
        if revision > MAX_REVISION {
            return Err(ImportError::Invalid("the revision is above 2^62"));
        }
        if !staged.attached.keys().all(|id| staged.leases.contains_key(id)) {
            return Err(ImportError::Invalid("the lease of a key is missing"));
        }
        let counts = self.revisions.started() || staged.begin.has_revisions;
        // Until revisions are counted, keys have their index in place of one.
        let uncounted = !self.revisions.started() && !self.is_empty();
        let indexed = if uncounted { i64::try_from(index.get()).unwrap_or(MAX_REVISION) } else { 0 };
        let mut revision = revision.max(staged.newest.max(indexed) + 1).max(self.revisions.next_but_one());
        let protects = is_lock_safe && staged.begin.overwrite && !self.revisions.leases.is_empty();
        let skipped =
            if protects { self.protect_locks(&mut staged, &mut revision) } else { Skipped::default() };
        for (key, present) in self.store.select(Keys::ALL) {
            let imported = staged.store.get(key).map(|(_, imported)| imported);
            let record = merge(present, imported, index, counts.then_some(revision));
            staged.put(key, record);
        }
        if staged.store.size() > self.store.size() {
            self.check_size(staged.begin, staged.store.size(), is_lock_safe)?;
        }

        self.imports.skipped = skipped;
        // A deleted key can return with its old revision, but its claims must not.
        self.claims.sweep(&self.store);
        let revisions = &mut self.revisions;
        revisions.shows_identity |= !revisions.started();
        if counts {
            revisions.start(index, &self.store);
        }
        revisions.skip_to(revision);
        for (id, [ttl, left]) in staged.leases {
            // A lease that exists keeps its time, which was promised to its client.
            revisions.leases.entry(id).or_insert_with(|| {
                revisions.deadlines.begin(id, index, (left < ttl).then_some(left));
                Lease { ttl, granted: index, ..Lease::default() }
            });
        }
        for (id, lease) in &mut revisions.leases {
            lease.keys = staged.attached.remove(id).unwrap_or_default();
        }
        self.store = staged.store;
        Ok(revision)
    }

    /// Keeps staged keys with leases from displacing the holder of a lock, which is either the owner of one
    /// key, or that of the oldest key `NAME/LEASE`.
    fn protect_locks(&self, staged: &mut Staged, revision: &mut i64) -> Skipped {
        let (live, mut skipped) = (&self.revisions.leases, Skipped::default());
        let held: BTreeSet<&[u8]> = live
            .iter()
            .flat_map(|(id, lease)| lease.keys.iter().filter_map(|key| queue_of(key, *id)))
            .collect();
        for (id, keys) in staged.attached.iter().filter(|(id, _)| !live.contains_key(id)) {
            // A client that could renew this lease would believe that it still has its lock.
            if keys.iter().filter_map(|key| queue_of(key, *id)).any(|name| held.contains(name)) {
                staged.leases.remove(id);
                skipped.leases += 1;
            }
        }
        let keys = std::mem::take(&mut staged.attached).into_values().flatten();
        let mut leased: Vec<_> = keys.filter_map(|key| staged.store.remove(&key)).collect();
        leased.sort_by_key(|(_, record)| record.revised().created);
        for (key, record) in leased {
            let lease = record.revised().lease;
            let present = self.store.get(&key).map(|(_, present)| present);
            let is_outdated = match present {
                _ if !staged.leases.contains_key(&lease) => true,
                Some(present) => present.revised().lease != 0,
                // A client that has released a lock wouldn't release it again.
                None => live.contains_key(&lease) && queue_of(&key, lease).is_some(),
            };
            if is_outdated {
                skipped.keys += u64::from(present.is_none_or(|present| differ(present, &record)));
            } else {
                let revised = Revised { created: *revision, modified: *revision, version: 1, lease };
                staged.put(&key, Record::new(record.versioned, Some(revised)));
                *revision += 1;
            }
        }
        skipped
    }
}

fn differ(a: &Record, b: &Record) -> bool {
    a.versioned.value != b.versioned.value || a.revised().lease != b.revised().lease
}

/// Adds the items of a chunk.
fn stage(index: Index, mut staged: Staged, number: u64, items: Bytes) -> Result<Staged, ImportError> {
    staged.chunks.insert(number);
    staged.checksum = add_checksum(staged.checksum, number, &items);
    let items = Item::decode_all(items).ok().filter(|items| !items.is_empty());
    let items = items.ok_or(ImportError::Invalid("a chunk is empty or damaged"))?;
    if !items.iter().all(|item| staged.add(index, item)) {
        return Err(ImportError::Invalid("a key or lease appears twice, or has a number out of range"));
    }
    if staged.leases.len() > MAX_LEASES {
        return Err(ImportError::Invalid("it has more than 1,048,576 leases"));
    }
    Ok(staged)
}

/// Returns the state of a key that the store has already. If the import changes it, that counts as a put, so
/// that its revision never decreases and no earlier comparison with it holds.
fn merge(present: &Record, imported: Option<&Record>, index: Index, revision: Option<i64>) -> Record {
    let before = present.revised();
    let Some(imported) = imported.filter(|it| differ(it, present)) else { return present.clone() };
    let (version, lease) = (before.version + 1, imported.revised().lease);
    let revised = revision.map(|modified| Revised { modified, version, lease, ..before });
    Record::new(Versioned { value: imported.versioned.value.clone(), modified: index }, revised)
}

/// Returns the size of a key with its value, as it counts towards the store's limit.
pub fn size_of_key(key: &[u8], value: &[u8]) -> u64 {
    size(key.len() + value.len(), None)
}
