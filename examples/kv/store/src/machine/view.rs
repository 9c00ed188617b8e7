//! Reads of etcd's protocol.

use std::collections::BTreeMap;

use raft_etcd::Error;
use raft_etcd::messages::ResponseHeader;

use super::history::History;
use super::revisions::{Lease, Revisions};
use super::store::Store;

/// The keys as etcd's protocol shows them: the current ones, and their history since the last compaction.
///
/// Responses have a header with the revision only.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    store: &'a Store,
    revisions: &'a Revisions,
}

impl<'a> View<'a> {
    pub(super) fn new(store: &'a Store, revisions: &'a Revisions) -> View<'a> {
        View { store, revisions }
    }

    /// Returns the current revision.
    pub fn revision(&self) -> i64 {
        self.revisions.current
    }

    /// Returns the first revision that can be read, or -1 if nothing was compacted.
    pub fn compacted(&self) -> i64 {
        self.revisions.compacted
    }

    /// Returns two sizes in bytes: that of the keys and their values, which counts towards the
    /// [limit](super::Space::limit), and that of the history.
    pub fn sizes(&self) -> (u64, u64) {
        (self.store.size(), self.revisions.history.size())
    }

    /// Returns the number of compacted changes that are still in memory. Each command frees some of them. The
    /// number can differ between nodes.
    pub fn unfreed(&self) -> u64 {
        self.revisions.history.unfreed()
    }

    /// Returns whether the store accepts no more keys, which is etcd's alarm `NOSPACE`. Reads and deletes
    /// still work. Unless a client has raised it, the alarm ends when enough was deleted.
    pub fn is_full(&self) -> bool {
        self.revisions.is_full(self.store)
    }

    /// Returns all leases, by id.
    pub fn leases(&self) -> &'a BTreeMap<i64, Lease> {
        &self.revisions.leases
    }

    pub(super) fn header(&self) -> ResponseHeader {
        ResponseHeader { revision: self.revision(), ..ResponseHeader::default() }
    }

    pub(super) fn store(&self) -> &'a Store {
        self.store
    }

    pub(super) fn history(&self) -> &'a History {
        &self.revisions.history
    }

    /// Checks that a revision can be read.
    pub(super) fn check(&self, revision: i64) -> Result<(), Error> {
        if revision > self.revision() {
            return Err(Error::FUTURE_REVISION);
        }
        if revision > 0 && revision < self.compacted() {
            return Err(Error::COMPACTED);
        }
        Ok(())
    }
}
