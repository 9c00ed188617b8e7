//! Turns the store's events into the responses for one watch.

use std::ops::RangeInclusive;
use std::sync::Arc;

use prost::Message;

use crate::Keys;
use crate::messages::{Event, EventType, FilterType, ResponseHeader, WatchCreateRequest, WatchResponse};

/// A response with more bytes than this is divided if the client allows it.
pub(super) const FRAGMENT: usize = 1 << 20;

/// The id in responses that are about no single watch.
pub(crate) const NO_WATCH: i64 = -1;

/// Returns a response about the store at this revision.
pub(crate) fn response(watch_id: i64, revision: i64) -> WatchResponse {
    let header = ResponseHeader { revision, ..ResponseHeader::default() };
    WatchResponse { header: Some(header), watch_id, ..WatchResponse::default() }
}

/// A watch that needs events from the store.
#[derive(Clone, Debug)]
pub struct Fetch {
    pub(super) id: i64,
    pub(super) request: Arc<WatchCreateRequest>,
    pub(super) revisions: RangeInclusive<i64>,
}

impl Fetch {
    /// Returns the keys whose events it needs.
    pub fn keys(&self) -> Keys<'_> {
        Keys::new(&self.request.key, &self.request.range_end)
    }

    /// Returns the revisions whose events it needs. You may stop after any of them.
    pub fn revisions(&self) -> RangeInclusive<i64> {
        self.revisions.clone()
    }

    /// Returns whether its events need the keys' previous values.
    pub fn prev_kv(&self) -> bool {
        self.request.prev_kv
    }

    /// Returns an event as the client wants it, unless the watch leaves it out.
    pub fn select(&self, event: Event) -> Option<Event> {
        let filter = match event.r#type() {
            EventType::Put => FilterType::Noput,
            EventType::Delete => FilterType::Nodelete,
        };
        let prev_kv = event.prev_kv.filter(|_| self.request.prev_kv);
        (!self.request.filters.contains(&(filter as i32))).then_some(Event { prev_kv, ..event })
    }

    /// Returns the responses with these events of its keys, which are complete up to a revision.
    pub fn responses(&self, events: impl IntoIterator<Item = Event>, up_to: i64) -> Vec<WatchResponse> {
        let events: Vec<Event> = events.into_iter().filter_map(|event| self.select(event)).collect();
        let (whole, mut responses) = (WatchResponse { events, ..response(self.id, up_to) }, Vec::new());
        match (whole.events.is_empty(), self.request.fragment) {
            (true, _) => {}
            (false, true) => divide(whole, &mut responses),
            (false, false) => responses.push(whole),
        }
        responses
    }
}

/// Divides a response that is too large.
pub(crate) fn divide(whole: WatchResponse, parts: &mut Vec<WatchResponse>) {
    let WatchResponse { events, .. } = whole;
    let mut part = WatchResponse { events: Vec::new(), ..whole };
    let mut size = 0_usize;
    for event in events {
        let bytes = event.encoded_len();
        if size.saturating_add(bytes) > FRAGMENT && !part.events.is_empty() {
            let events = std::mem::take(&mut part.events);
            parts.push(WatchResponse { events, fragment: true, ..part.clone() });
            size = 0;
        }
        size = size.saturating_add(bytes);
        part.events.push(event);
    }
    parts.push(part);
}
