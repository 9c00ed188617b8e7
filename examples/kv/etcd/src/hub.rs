//! The watches of all streams of a node.
//!
//! ```text
//!                     one of its keys changes
//!     up to date  ─────────────────────────────►  behind, from that revision on
//!                 ◄─────────────────────────────
//!                   its events have been fetched
//! ```
//!
//! A change finds its watches through an index, so it costs nothing for the others. The events stay in the
//! store, and each stream fetches them for one watch at a time. So a client that reads slowly needs no
//! memory, and its watches end when the store has forgotten what they need.

pub(crate) mod fetch;
mod ranges;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use crate::Error;
use crate::messages::{FilterType, RequestUnion, WatchCreateRequest, WatchRequest, WatchResponse};
pub use fetch::Fetch;
use fetch::{NO_WATCH, response};
use ranges::{End, Ranges};

/// The memory for all watches of a node, in bytes. Each counts [`WATCH_OVERHEAD`] and twice its keys.
pub const MAX_WATCH_MEMORY: usize = 512 << 20;
/// The memory of a watch without its keys, in bytes.
pub const WATCH_OVERHEAD: usize = 512;

/// Identifies a stream of a [`Hub`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(u64);

/// The next thing that a stream must do.
#[derive(Clone, Debug)]
pub enum Step {
    /// Send this report of progress.
    Report(WatchResponse),
    /// Fetch and send events, and call [`Hub::fetched`], or else [`Hub::compacted`].
    Fetch(Fetch),
}

/// See the [module](self). The headers of all responses lack the ids and the term, which the server adds.
#[derive(Debug, Default)]
pub struct Hub {
    /// The revision up to which the changes have been [dispatched](Hub::dispatch).
    revision: i64,
    streams: BTreeMap<StreamId, Stream>,
    opened: u64,
    /// The watches that have seen all their events up to `revision`. A watch that falls behind stays until
    /// a second change finds it, because it usually catches up before that.
    index: Ranges<(StreamId, i64)>,
    /// The streams that must report their progress, with the revision for which they wait.
    reporting: BTreeSet<(i64, StreamId)>,
    watches: usize,
    memory: usize,
}

#[derive(Debug, Default)]
struct Stream {
    watches: BTreeMap<i64, Watch>,
    /// The watches that have events to fetch, each after its `next`.
    behind: BTreeSet<(i64, i64)>,
    /// The `floor` and id of each watch.
    floors: BTreeSet<(i64, i64)>,
    next_id: i64,
    /// The store's revision when the client asked for the stream's progress.
    asked_at: Option<i64>,
}

#[derive(Debug)]
struct Watch {
    request: Arc<WatchCreateRequest>,
    end: End,
    /// No event before this revision remains to be sent.
    next: i64,
    /// The first revision that a report of progress may name.
    floor: i64,
    /// Whether events were sent since the last periodic report.
    active: bool,
    is_indexed: bool,
}

fn memory(request: &WatchCreateRequest) -> usize {
    WATCH_OVERHEAD + 2 * (request.key.len() + request.range_end.len())
}

impl Stream {
    /// Returns the revision that the stream must report, if the client has asked. Until then it sends no
    /// later events, so the report comes even if some watch is always behind.
    fn report(&self) -> Option<i64> {
        self.asked_at.map(|asked_at| self.floors.last().map_or(asked_at, |(floor, _)| asked_at.max(*floor)))
    }

    fn free_id(&mut self) -> i64 {
        while self.watches.contains_key(&self.next_id) {
            self.next_id = self.next_id.saturating_add(1);
        }
        let id = self.next_id;
        self.next_id = id.saturating_add(1);
        id
    }
}

impl Hub {
    /// Adds a stream without watches.
    pub fn open(&mut self) -> StreamId {
        self.opened += 1;
        self.streams.insert(StreamId(self.opened), Stream::default());
        StreamId(self.opened)
    }

    /// Removes a stream with its watches.
    pub fn close(&mut self, stream: StreamId) {
        while let Some(id) = self.streams.get(&stream).and_then(|it| it.watches.keys().next().copied()) {
            self.remove(stream, id);
        }
        self.change_report(stream, |stream| stream.asked_at = None);
        self.streams.remove(&stream);
    }

    /// Returns the numbers of streams and of watches.
    pub fn counts(&self) -> (usize, usize) {
        (self.streams.len(), self.watches)
    }

    /// Returns the revision up to which the changes have been [dispatched](Hub::dispatch).
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Handles a request, when the store has this revision.
    pub fn request(
        &mut self,
        stream: StreamId,
        request: WatchRequest,
        revision: i64,
    ) -> Option<WatchResponse> {
        if self.index.is_empty() && self.reporting.is_empty() {
            self.revision = self.revision.max(revision);
        }
        let revision = revision.max(self.revision);
        match request.request_union? {
            RequestUnion::CreateRequest(request) => Some(match self.create(stream, request, revision) {
                Ok(id) => WatchResponse { created: true, ..response(id, revision) },
                Err(cancel_reason) => WatchResponse {
                    created: true,
                    canceled: true,
                    cancel_reason,
                    ..response(NO_WATCH, revision)
                },
            }),
            RequestUnion::CancelRequest(request) => {
                self.remove(stream, request.watch_id)?;
                Some(WatchResponse { canceled: true, ..response(request.watch_id, revision) })
            }
            RequestUnion::ProgressRequest(_) => {
                self.change_report(stream, |stream| stream.asked_at = Some(revision));
                None
            }
        }
    }

    fn create(&mut self, owner: StreamId, request: WatchCreateRequest, revision: i64) -> Result<i64, String> {
        // A watch lives long, so it keeps neither the buffer of its request nor repeated filters.
        let key = Bytes::copy_from_slice(if request.key.is_empty() { &[0] } else { &request.key });
        let range_end = Bytes::copy_from_slice(&request.range_end);
        let filters = [FilterType::Noput as i32, FilterType::Nodelete as i32];
        let filters = filters.into_iter().filter(|filter| request.filters.contains(filter)).collect();
        let request = WatchCreateRequest { key, range_end, filters, ..request };
        let stream = self.streams.get_mut(&owner).ok_or("the stream is closed")?;
        if request.start_revision < 0 {
            return Err(Error::COMPACTED.to_string());
        } else if !matches!(request.range_end.as_ref(), [] | [0]) && request.key >= request.range_end {
            return Err("mvcc: watcher range is empty".to_owned());
        } else if request.watch_id != 0 && stream.watches.contains_key(&request.watch_id) {
            return Err("mvcc: duplicate watch ID provided on the WatchStream".to_owned());
        } else if self.memory + memory(&request) > MAX_WATCH_MEMORY {
            return Err(format!(
                "the node has too many watches (limit {MAX_WATCH_MEMORY} bytes); use another one"
            ));
        }
        let id = if request.watch_id == 0 { stream.free_id() } else { request.watch_id };
        let (next, floor) = match request.start_revision {
            0 => (revision.saturating_add(1), revision),
            start => (start, start),
        };
        (self.watches, self.memory) = (self.watches + 1, self.memory + memory(&request));
        let end = End::of(&request.key, &request.range_end);
        let watch = Watch { request: Arc::new(request), end, next, floor, active: false, is_indexed: false };
        stream.watches.insert(id, watch);
        self.change_report(owner, |stream| _ = stream.floors.insert((floor, id)));
        self.place(owner, id, next);
        Ok(id)
    }

    /// Puts a watch into the index, or among those that are behind. It must not be among the latter.
    fn place(&mut self, owner: StreamId, id: i64, next: i64) -> Option<()> {
        let stream = self.streams.get_mut(&owner)?;
        let watch = stream.watches.get_mut(&id)?;
        watch.next = next;
        if next <= self.revision {
            stream.behind.insert((next, id));
        } else if !std::mem::replace(&mut watch.is_indexed, true) {
            self.index.insert(watch.request.key.clone(), watch.end.clone(), (owner, id));
        }
        Some(())
    }

    fn remove(&mut self, owner: StreamId, id: i64) -> Option<()> {
        let stream = self.streams.get_mut(&owner)?;
        let watch = stream.watches.remove(&id)?;
        stream.behind.remove(&(watch.next, id));
        if watch.is_indexed {
            self.index.remove(&watch.request.key, (owner, id));
        }
        (self.watches, self.memory) = (self.watches - 1, self.memory - memory(&watch.request));
        let dispatched = self.revision;
        self.change_report(owner, |stream| {
            stream.floors.remove(&(watch.floor, id));
            // Events up to the floor may have been sent, and the report must not lie before them.
            stream.asked_at = stream.asked_at.map(|asked_at| asked_at.max(dispatched.min(watch.floor)));
        });
        Some(())
    }

    /// Changes something that decides which revision a stream must report.
    fn change_report(&mut self, owner: StreamId, change: impl FnOnce(&mut Stream)) {
        let Some(stream) = self.streams.get_mut(&owner) else { return };
        if let Some(before) = stream.report() {
            self.reporting.remove(&(before, owner));
        }
        change(stream);
        self.reporting.extend(stream.report().filter(|after| *after > self.revision).map(|at| (at, owner)));
    }

    /// Takes the revision and the key of each change after [`revision`](Hub::revision), up to `up_to`. Calls
    /// `wake` for the streams that have a [step](Hub::step) to take now, and had none.
    pub fn dispatch<'a>(
        &mut self,
        changes: impl IntoIterator<Item = (i64, &'a Bytes)>,
        up_to: i64,
        mut wake: impl FnMut(StreamId),
    ) {
        let (mut changes, mut found) = (changes.into_iter(), Vec::new());
        while !self.index.is_empty()
            && let Some((revision, key)) = changes.next()
        {
            self.index.find(key, &mut found);
            for (owner, id) in found.drain(..) {
                self.fall_behind(owner, id, revision, &mut wake);
            }
        }
        self.advance(up_to, wake);
    }

    /// Takes the place of [`dispatch`](Hub::dispatch) if some of the changes are compacted already. Any watch
    /// may have missed an event then.
    pub fn missed(&mut self, up_to: i64, mut wake: impl FnMut(StreamId)) {
        let mut idle = Vec::new();
        for (owner, stream) in &self.streams {
            let watches = stream.watches.iter().filter(|(id, it)| !stream.behind.contains(&(it.next, **id)));
            idle.extend(watches.map(|(id, watch)| (*owner, *id, watch.next.max(self.revision + 1))));
        }
        for (owner, id, from) in idle.into_iter().filter(|(.., from)| *from <= up_to) {
            self.fall_behind(owner, id, from, &mut wake);
        }
        self.advance(up_to, wake);
    }

    /// Notes that a watch in the index has an event, unless it starts after this revision.
    fn fall_behind(
        &mut self,
        owner: StreamId,
        id: i64,
        from: i64,
        wake: &mut impl FnMut(StreamId),
    ) -> Option<()> {
        let stream = self.streams.get_mut(&owner)?;
        let watch = stream.watches.get_mut(&id).filter(|watch| watch.next <= from)?;
        if stream.behind.contains(&(watch.next, id)) {
            watch.is_indexed = false;
            self.index.remove(&watch.request.key, (owner, id));
            return None;
        }
        watch.next = from;
        if stream.behind.is_empty() {
            wake(owner);
        }
        stream.behind.insert((from, id));
        Some(())
    }

    fn advance(&mut self, up_to: i64, mut wake: impl FnMut(StreamId)) {
        self.revision = self.revision.max(up_to);
        while let Some((_, owner)) = self.reporting.first().copied().filter(|(at, _)| *at <= self.revision) {
            self.reporting.pop_first();
            wake(owner);
        }
    }

    /// Returns the next step of a stream, or `None` until it is woken or gets a request.
    pub fn step(&mut self, owner: StreamId) -> Option<Step> {
        let stream = self.streams.get_mut(&owner)?;
        let (report, first) = (stream.report(), stream.behind.first().copied());
        if let Some(report) = report.filter(|report| *report <= self.revision)
            && first.is_none_or(|(next, _)| next > report)
        {
            stream.asked_at = None;
            return Some(Step::Report(response(NO_WATCH, first.map_or(self.revision, |_| report))));
        }
        let (next, id) = first?;
        let (request, last) = (stream.watches.get(&id)?.request.clone(), report.unwrap_or(i64::MAX));
        Some(Step::Fetch(Fetch { id, request, revisions: next..=last.min(self.revision) }))
    }

    /// Notes that a watch has got its events up to a revision. `sent` says whether there were any.
    pub fn fetched(&mut self, owner: StreamId, fetch: &Fetch, up_to: i64, sent: bool) {
        let Some(stream) = self.streams.get_mut(&owner) else { return };
        let Some(watch) = stream.watches.get_mut(&fetch.id) else { return };
        watch.active |= sent;
        if stream.behind.remove(&(watch.next, fetch.id)) {
            self.place(owner, fetch.id, up_to.saturating_add(1));
        }
    }

    /// Ends a watch that can't get its events before the revision `compacted`. Returns its last response.
    pub fn compacted(&mut self, owner: StreamId, fetch: &Fetch, compacted: i64) -> WatchResponse {
        self.remove(owner, fetch.id);
        WatchResponse { canceled: true, compact_revision: compacted, ..response(fetch.id, 0) }
    }

    /// Reports the progress of the watches that want this and had no event since the last call.
    pub fn idle(&mut self, owner: StreamId) -> Vec<WatchResponse> {
        // A report that the client has asked for comes first, because it may name an earlier revision.
        let is_free = |stream: &&mut Stream| stream.report().is_none_or(|report| report >= self.revision);
        let Some(Stream { watches, behind, .. }) = self.streams.get_mut(&owner).filter(is_free) else {
            return Vec::new();
        };
        let idle = watches.iter_mut().filter_map(|(id, watch)| {
            let is_quiet = !std::mem::take(&mut watch.active) && !behind.contains(&(watch.next, *id));
            let reports = watch.request.progress_notify && is_quiet && watch.floor <= self.revision;
            reports.then(|| response(*id, self.revision))
        });
        idle.collect()
    }
}
