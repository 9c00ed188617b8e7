//! Reads of keys in steps.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use raft_etcd::messages::{RangeRequest, RangeResponse, ResponseHeader};
use raft_etcd::{Error, Keys};

use super::order::Found;
use super::range::{cuts_before_sorting, fits, respond, wanted};
use super::store::Record;
use super::view::View;

/// A read in steps, between which the store can change. The response shows a single revision.
///
/// It visits every key of the range. Prefer [`View::range`] on a [`Pinned`](super::Pinned) state.
#[derive(Debug)]
pub struct Reading<'r> {
    request: &'r RangeRequest,
    header: Option<ResponseHeader>,
    found: Vec<(Bytes, Record)>,
    count: usize,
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
        let (found, older) = (Vec::new(), BTreeMap::new());
        Reading { request, header: None, found, count: 0, last: None, older, known: None }
    }

    /// Returns the response, after [`View::read`] has returned true.
    pub fn finish(self) -> RangeResponse {
        let found = self.found.iter().map(|(key, record)| (key, record)).collect();
        RangeResponse { header: self.header, ..respond(self.request, found, self.count) }
    }
}

impl View<'_> {
    /// Reads the next keys, at most `most`. Returns whether there are no more.
    ///
    /// # Errors
    /// Returns an error if the revision was compacted, or doesn't exist yet.
    pub fn read(&self, reading: &mut Reading<'_>, most: usize) -> Result<bool, Error> {
        if reading.known.is_some_and(|known| known + 1 < self.compacted()) {
            // The changes since the last step were compacted.
            *reading = Reading::new(reading.request);
        }
        let Reading { request, header, found, count, last, older, known } = reading;
        let since = match *known {
            Some(known) => known,
            None => {
                self.check(request.revision)?;
                *header = Some(self.header());
                if request.revision > 0 { request.revision } else { self.revision() }
            }
        };
        *known = Some(self.revision());
        let keys = Keys::new(&request.key, &request.range_end);
        // A key's state at a revision is that before its first change afterwards.
        for change in self.history().select(keys, self.history().since(since)).ordered() {
            older
                .entry(change.change.key.clone())
                .or_insert_with(|| change.change.before.as_deref().cloned());
        }
        let (start, end) = keys.bounds();
        let before = last.take();
        let older = older.range::<[u8], _>((before.as_deref().map_or(start, Bound::Excluded), end));
        let older = older.map(|(key, record)| (key, record.as_ref()));
        let current =
            self.store().starting(&request.key, before.as_deref()).map(|(key, record)| (key, record));
        let current = current.take_while(|(key, _)| keys.contains(key));
        let enough =
            if request.count_only || cuts_before_sorting(request) { wanted(request) } else { usize::MAX };
        let mut step = 0;
        for (key, record) in merge(current, older).take(most) {
            step += 1;
            if found.len() < enough && fits(request, &record.revised()) {
                found.push((key.clone(), record.clone()));
            }
            if step == most {
                *last = Some(key.clone());
            }
        }
        *count += step;
        Ok(step < most)
    }
}

/// Merges two layers of a map, both in order. In the newer one, `None` means that the key was removed.
fn merge<'a>(
    older: impl Iterator<Item = Found<'a>>,
    newer: impl Iterator<Item = (&'a Bytes, Option<&'a Record>)>,
) -> impl Iterator<Item = Found<'a>> {
    let (mut older, mut newer) = (older.peekable(), newer.peekable());
    std::iter::from_fn(move || {
        loop {
            let order = match (older.peek(), newer.peek()) {
                (Some((old, _)), Some((new, _))) => old.cmp(new),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (None, None) => return None,
            };
            if order == Ordering::Less {
                return older.next();
            }
            if order == Ordering::Equal {
                older.next();
            }
            if let Some((key, Some(record))) = newer.next() {
                return Some((key, record));
            }
        }
    })
}
