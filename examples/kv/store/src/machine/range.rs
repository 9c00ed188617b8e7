//! Reads of keys, at once or in steps.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use raft_etcd::messages::{KeyValue, RangeRequest, RangeResponse, SortOrder, SortTarget};
use raft_etcd::{Error, Keys};

use super::history::Change;
use super::store::{Record, merge};
use super::view::View;

/// A read in steps, between which the store can change. The response shows a single revision.
#[derive(Debug)]
pub struct Reading<'r> {
    request: &'r RangeRequest,
    response: RangeResponse,
    /// The last key that was read.
    last: Option<Bytes>,
    /// The selected keys that have changed since the revision to read, in their state then.
    older: BTreeMap<Bytes, Option<Record>>,
    /// The revision up to which `older` is complete. `None` before the first step.
    known: Option<i64>,
}

impl<'r> Reading<'r> {
    /// Starts a read. The caller has [checked](raft_etcd::check::range) the request.
    pub fn new(request: &'r RangeRequest) -> Reading<'r> {
        let (response, older) = (RangeResponse::default(), BTreeMap::new());
        Reading { request, response, last: None, older, known: None }
    }

    /// Returns the response, after [`View::read`] has returned true.
    pub fn finish(self) -> RangeResponse {
        let Reading { request, mut response, .. } = self;
        let kvs = &mut response.kvs;
        let target = request.sort_target();
        let compare = |a: &KeyValue, b: &KeyValue| match target {
            SortTarget::Key => a.key.cmp(&b.key),
            SortTarget::Version => a.version.cmp(&b.version),
            SortTarget::Create => a.create_revision.cmp(&b.create_revision),
            SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
            SortTarget::Value => a.value.cmp(&b.value),
        };
        match request.sort_order() {
            SortOrder::Descend => kvs.sort_by(|a, b| compare(b, a)),
            SortOrder::None | SortOrder::Ascend if target != SortTarget::Key => kvs.sort_by(compare),
            SortOrder::None | SortOrder::Ascend => {}
        }
        if let Some(limit) = limit(request) {
            response.more = kvs.len() > limit;
            kvs.truncate(limit);
            // A transaction keeps many responses, and each may have sorted all keys.
            kvs.shrink_to_fit();
        }
        if request.keys_only {
            kvs.iter_mut().for_each(|kv| kv.value = Bytes::new());
        }
        response
    }
}

impl View<'_> {
    /// Reads keys at once. The caller has [checked](raft_etcd::check::range) the request.
    ///
    /// # Errors
    /// Returns an error if the revision was compacted, or doesn't exist yet.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResponse, Error> {
        let mut reading = Reading::new(request);
        self.read(&mut reading, usize::MAX)?;
        Ok(reading.finish())
    }

    /// Reads the next keys, at most `most`. Returns whether there are no more.
    ///
    /// # Errors
    /// Returns an error if the revision was compacted, or doesn't exist yet.
    pub fn read(&self, reading: &mut Reading<'_>, most: usize) -> Result<bool, Error> {
        if reading.known.is_some_and(|known| known + 1 < self.compacted()) {
            // The changes since the last step were compacted.
            *reading = Reading::new(reading.request);
        }
        let Reading { request, response, last, older, known } = reading;
        let since = match *known {
            Some(known) => known,
            None => {
                self.check(request.revision)?;
                response.header = Some(self.header());
                if request.revision > 0 { request.revision } else { self.revision() }
            }
        };
        *known = Some(self.revision());
        let keys = Keys::new(&request.key, &request.range_end);
        // A key's state at a revision is that before its first change afterwards.
        let mut note = |change: &Change| {
            older.entry(change.key.clone()).or_insert_with(|| change.before.clone());
        };
        match keys.single() {
            Some(key) => {
                self.history()
                    .first_after(&Bytes::copy_from_slice(key), since)
                    .into_iter()
                    .for_each(&mut note);
            }
            None => {
                let changes = self.history().after(since).map(|(_, change)| change);
                changes.filter(|change| keys.contains(&change.key)).for_each(&mut note);
            }
        }
        let (start, end) = keys.bounds();
        let before = last.take();
        let bounds = (before.as_deref().map_or(start, Bound::Excluded), end);
        let older = older.range::<[u8], _>(bounds).map(|(key, record)| (key, record.as_ref()));
        let (enough, mut count) = (enough(request), 0);
        for (key, record) in merge(self.store().range(bounds), older).take(most) {
            count += 1;
            if response.kvs.len() < enough {
                let kv = record.message(key);
                if fits(request, &kv) {
                    response.kvs.push(kv);
                }
            }
            if count == most {
                *last = Some(key.clone());
            }
        }
        response.count += i64::try_from(count).unwrap_or(i64::MAX);
        Ok(count < most)
    }
}

fn limit(request: &RangeRequest) -> Option<usize> {
    usize::try_from(request.limit).ok().filter(|limit| *limit > 0)
}

/// Returns the number of keys after which the others are only counted.
fn enough(request: &RangeRequest) -> usize {
    let filters = [
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    ];
    // Like etcd, this takes the first keys before it sorts them, if the request has a target but no order.
    let in_order = request.sort_order() == SortOrder::None && filters == [0; 4];
    if request.count_only { 0 } else { limit(request).filter(|_| in_order).map_or(usize::MAX, |n| n + 1) }
}

/// Returns whether a key has the revisions that a request wants.
fn fits(request: &RangeRequest, kv: &KeyValue) -> bool {
    let (modified, created) = (kv.mod_revision, kv.create_revision);
    modified >= request.min_mod_revision
        && (request.max_mod_revision == 0 || modified <= request.max_mod_revision)
        && created >= request.min_create_revision
        && (request.max_create_revision == 0 || created <= request.max_create_revision)
}
