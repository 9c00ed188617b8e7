//! The watches of a single stream. The server uses a [`Hub`](crate::hub::Hub) instead.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::Keys;
use crate::hub::fetch::{NO_WATCH, divide, response};
use crate::messages::{
    Event, EventType, FilterType, RequestUnion, WatchCreateRequest, WatchRequest, WatchResponse,
};

/// The watches of a stream, and the events that each of them has seen.
///
/// The events themselves stay in the store. So a client that reads slowly needs no memory, and its watches
/// end when the store has forgotten what they need.
#[deprecated(note = "every change visits every watch; use `hub::Hub`")]
#[derive(Clone, Debug, Default)]
pub struct Watches {
    watches: BTreeMap<i64, Watch>,
    next_id: i64,
    /// Whether the client has asked for the stream's progress.
    progress_wanted: bool,
}

#[derive(Clone, Debug)]
struct Watch {
    request: WatchCreateRequest,
    /// The first revision whose events weren't sent.
    next: i64,
    /// Whether something was sent since the last report of progress.
    active: bool,
}

impl Watches {
    /// Handles a request, when the store has this revision. The headers of all responses lack the ids and the
    /// term, which the server adds.
    pub fn request(&mut self, request: WatchRequest, revision: i64) -> Option<WatchResponse> {
        match request.request_union? {
            RequestUnion::CreateRequest(request) => Some(self.create(request, revision)),
            RequestUnion::CancelRequest(request) => {
                self.watches.remove(&request.watch_id)?;
                Some(WatchResponse { canceled: true, ..response(request.watch_id, revision) })
            }
            RequestUnion::ProgressRequest(_) => {
                self.progress_wanted = true;
                None
            }
        }
    }

    fn create(&mut self, mut request: WatchCreateRequest, revision: i64) -> WatchResponse {
        if request.key.is_empty() {
            // The lowest key.
            request.key = Bytes::from_static(&[0]);
        }
        let is_empty = !matches!(request.range_end.as_ref(), [] | [0]) && request.key >= request.range_end;
        let refusal = if is_empty {
            "mvcc: watcher range is empty"
        } else if request.watch_id != 0 && self.watches.contains_key(&request.watch_id) {
            "mvcc: duplicate watch ID provided on the WatchStream"
        } else {
            let id = if request.watch_id == 0 { self.free_id() } else { request.watch_id };
            let next =
                if request.start_revision > 0 { request.start_revision } else { revision.saturating_add(1) };
            self.watches.insert(id, Watch { request, next, active: true });
            return WatchResponse { created: true, ..response(id, revision) };
        };
        let cancel_reason = refusal.to_owned();
        WatchResponse { created: true, canceled: true, cancel_reason, ..response(NO_WATCH, revision) }
    }

    fn free_id(&mut self) -> i64 {
        while self.watches.contains_key(&self.next_id) {
            self.next_id = self.next_id.saturating_add(1);
        }
        let id = self.next_id;
        self.next_id = id.saturating_add(1);
        id
    }

    /// Returns the first revision whose events a watch still needs, or `None` if there is no watch.
    pub fn next(&self) -> Option<i64> {
        self.watches.values().map(|watch| watch.next).min()
    }

    /// Returns the keys whose events the watches need.
    pub fn keys(&self) -> Keys<'_> {
        let mut watches = self.watches.values();
        match (watches.next(), watches.next()) {
            (Some(only), None) => Keys::new(&only.request.key, &only.request.range_end),
            _ => Keys::ALL,
        }
    }

    /// Takes all events from [`next`](Watches::next) up to a revision, in their order and with their previous
    /// values. Returns the responses for the client.
    pub fn events(&mut self, events: &[Event], up_to: i64) -> Vec<WatchResponse> {
        let mut responses = Vec::new();
        for (id, watch) in &mut self.watches {
            let selected: Vec<Event> = events.iter().filter_map(|event| watch.select(event)).collect();
            watch.next = watch.next.max(up_to.saturating_add(1));
            if selected.is_empty() {
                continue;
            }
            watch.active = true;
            let whole = WatchResponse { events: selected, ..response(*id, up_to) };
            if watch.request.fragment {
                divide(whole, &mut responses);
            } else {
                responses.push(whole);
            }
        }
        responses
    }

    /// Ends the watches that need events from before the revision `compacted`, which the store has forgotten.
    pub fn compacted(&mut self, compacted: i64) -> Vec<WatchResponse> {
        let mut ended = Vec::new();
        self.watches.retain(|id, watch| {
            let continues = watch.next >= compacted;
            if !continues {
                let last = response(*id, 0);
                ended.push(WatchResponse { canceled: true, compact_revision: compacted, ..last });
            }
            continues
        });
        ended
    }

    /// Returns the response to requests for the stream's progress, if there were any and all events up to
    /// this revision were sent.
    pub fn progress(&mut self, revision: i64) -> Option<WatchResponse> {
        let is_complete = self.next().is_none_or(|next| next > revision);
        let wanted = is_complete && std::mem::take(&mut self.progress_wanted);
        wanted.then(|| response(NO_WATCH, revision))
    }

    /// Reports the progress of the watches that want this and had no event since the last call.
    pub fn idle(&mut self, revision: i64) -> Vec<WatchResponse> {
        let idle = self.watches.iter_mut().filter_map(|(id, watch)| {
            let was_active = std::mem::take(&mut watch.active);
            let reports = watch.request.progress_notify && !was_active && watch.next > revision;
            reports.then(|| response(*id, revision))
        });
        idle.collect()
    }
}

impl Watch {
    /// Returns the event as the client wants it, unless the watch leaves it out.
    fn select(&self, event: &Event) -> Option<Event> {
        let kv = event.kv.as_ref()?;
        let filter = match event.r#type() {
            EventType::Put => FilterType::Noput,
            EventType::Delete => FilterType::Nodelete,
        };
        let selected = kv.mod_revision >= self.next
            && Keys::new(&self.request.key, &self.request.range_end).contains(&kv.key)
            && !self.request.filters.contains(&(filter as i32));
        let prev_kv = || event.prev_kv.clone().filter(|_| self.request.prev_kv);
        selected.then(|| Event { r#type: event.r#type, kv: event.kv.clone(), prev_kv: prev_kv() })
    }
}
