//! The cost of reads, known before they are executed.

use raft_etcd::messages::{KeyValue, RangeRequest, Request, SortTarget, TxnRequest};
use raft_etcd::{Error, Keys};

use super::plan::{Plan, only_reads};
use super::range::{filters, limit, stops_early, wanted};
use super::view::View;
use super::work::Work;

/// The memory for a key of a response beyond its own bytes and its value: its message, 64 bytes for the other
/// encoded fields, and 64 bytes for the reference counts of the key and the value.
const PER_KEY: u64 = size_of::<KeyValue>() as u64 + 128;
/// The memory for a key while keys are selected and sorted: two references in a vector that may be growing.
const PER_CANDIDATE: u64 = 48;
/// The memory for the response to an operation or a transaction without its keys, built and encoded.
const PER_RESPONSE: u64 = 1024;

/// The cost of a read: see [`View::range_cost`] and [`View::txn_cost`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cost {
    /// The number of keys and changes that the read visits. A comparison of values counts once more for each
    /// KiB that it may compare.
    pub keys: u64,
    /// An upper bound on the memory for building the response and encoding it once as protobuf, in bytes.
    pub bytes: u64,
}

impl View<'_> {
    /// Returns the cost of [`range`](View::range), or `None` as soon as it would visit more than `most` keys
    /// and changes. This allocates nothing.
    ///
    /// # Errors
    /// Returns an error if the revision was compacted, or doesn't exist yet.
    pub fn range_cost(&self, request: &RangeRequest, most: u64) -> Result<Option<Cost>, Error> {
        self.check(request.revision)?;
        let mut work = Work::within(most);
        Ok(self.range_bytes(request, &mut work).map(|bytes| Cost { keys: work.done(), bytes }))
    }

    /// Returns the cost of [`txn`](View::txn), or `None` as soon as it would visit more than `most` keys and
    /// changes. This decides the conditions, and allocates a few bytes for each operation.
    ///
    /// # Errors
    /// Returns an error if an operation fails or would write.
    pub fn txn_cost(&self, request: &TxnRequest, most: u64) -> Result<Option<Cost>, Error> {
        let mut work = Work::within(most);
        let Some(plan) = Plan::within(request, self, &mut work) else { return Ok(None) };
        let mut bytes = plan.transactions() as u64 * PER_RESPONSE;
        for request in &plan.requests {
            let request = only_reads(request)?;
            self.check(request.revision)?;
            let Some(more) = self.range_bytes(request, &mut work) else { return Ok(None) };
            bytes = bytes.saturating_add(more);
        }
        Ok(Some(Cost { keys: work.done(), bytes }))
    }

    /// Adds an upper bound on the work of the operations of a transaction that writes, before it is executed.
    /// Returns `None` once that exceeds `work`.
    ///
    /// This decides the effect of entries in existing logs, so it must never change. It depends only on the
    /// keys and on the history that isn't compacted, which are the same on all nodes.
    pub(super) fn add_write_work(&self, plan: &Plan<'_>, work: &mut Work) -> Option<()> {
        // Only these operations can make the response too large, so that deletes have to be undone.
        let returns_keys = |request: &&Request| match request {
            Request::RequestRange(_) => true,
            Request::RequestPut(put) => put.prev_kv,
            Request::RequestDeleteRange(delete) => delete.prev_kv,
            Request::RequestTxn(_) => false,
        };
        if !plan.requests.iter().any(returns_keys) {
            return Some(());
        }
        // The most keys that earlier operations have set and deleted, and the length of their values.
        let (mut puts, mut deletes, mut written) = (0, 0, 0);
        for request in &plan.requests {
            let read = match request {
                Request::RequestRange(read) => read,
                Request::RequestPut(put) => {
                    (puts, written) = (puts + 1, written + put.value.len());
                    continue;
                }
                Request::RequestDeleteRange(delete) => {
                    let keys = self.store().select(Keys::new(&delete.key, &delete.range_end)).len() as u64;
                    work.add(keys)?;
                    deletes += keys;
                    continue;
                }
                Request::RequestTxn(_) => continue,
            };
            let keys = Keys::new(&read.key, &read.range_end);
            if keys.single().is_some() {
                work.add(1)?;
                continue;
            }
            let end = self.history().end();
            let changes = if read.revision > 0 { self.history().since(read.revision) } else { end..end };
            let own = if read.revision > 0 { 2 * puts + deletes.min(self.store().len() as u64) } else { 0 };
            let changed = end - changes.start + own;
            let current = self.store().select(keys);
            let mut listed = current.len() as u64 + puts;
            if read.count_only || (stops_early(read) && !filters(read)) {
                // Keys that were modified since the revision are skipped.
                listed = listed.min((wanted(read) as u64).saturating_add(changed));
            }
            work.add(changed + listed)?;
            if read.sort_target() == SortTarget::Value && !read.count_only {
                let current = current.take(usize::try_from(listed).unwrap_or(usize::MAX));
                let earlier =
                    self.history().changes(changes).filter_map(|found| found.change.before.as_deref());
                let records = current.map(|(_, record)| record).chain(earlier);
                work.compare(written + records.map(|record| record.versioned.value.len()).sum::<usize>())?;
            }
        }
        Some(())
    }

    /// Returns [`Cost::bytes`] of a read whose revision can be read.
    fn range_bytes(&self, request: &RangeRequest, work: &mut Work) -> Option<u64> {
        let (mut candidates, mut total, mut largest) = (0_u64, 0, 0);
        let compares_values = request.sort_target() == SortTarget::Value;
        self.scan(request, work, |(key, record), work| {
            let value = record.versioned.value.len();
            let size = PER_KEY + (key.len() + if request.keys_only { 0 } else { value }) as u64;
            (candidates, total, largest) = (candidates + 1, total + size, size.max(largest));
            work.compare(if compares_values { value } else { 0 })
        })?;
        let listed = limit(request).map_or(total, |limit| total.min(largest.saturating_mul(limit as u64)));
        let held = candidates.min((wanted(request) as u64).saturating_mul(2));
        Some(PER_RESPONSE + listed + held * PER_CANDIDATE)
    }
}
