//! Streams of events: connects the [`Hub`](raft_etcd::hub::Hub), which decides, to the store.

use std::sync::{Arc, MutexGuard, PoisonError};

use prost::Message;
use raft_etcd::hub::{Fetch, Step, StreamId};
use raft_etcd::messages::{Event, WatchRequest, WatchResponse};
use raft_kv::machine::Pinned;
use tokio::sync::Notify;

use super::keys::UNDER_LOCK;
use super::memory::{Charged, SMALL};
use super::state::{Service, Watches};
use crate::server::error::Error;

/// The number of changes beyond which they are dispatched on a thread of their own.
const MANY: usize = 10_000;

impl Service {
    fn watches(&self) -> MutexGuard<'_, Watches> {
        self.watches.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the numbers of streams and of watches.
    pub(in crate::server) fn watch_counts(&self) -> (usize, usize) {
        self.watches().hub.counts()
    }

    /// Tells the hub about each change, while there are streams.
    pub(super) async fn dispatch_changes(self: &Arc<Service>) {
        loop {
            // The channel closes when a snapshot replaces the store.
            let mut news = self.store(|machine| machine.subscribe());
            loop {
                while self.watch_counts().0 == 0 {
                    // Fails if there are no revisions yet.
                    let _ = self.view(|view| view.retain_changes(None));
                    self.opened.notified().await;
                }
                news.mark_unchanged();
                if let Ok(pinned) = self.pin() {
                    let from = self.watches().hub.revision() + 1;
                    if pinned.view().retained_keys(from).is_ok_and(|mut changes| changes.nth(MANY).is_some())
                    {
                        let service = self.clone();
                        // Fails only if the server stops.
                        let _ = tokio::task::spawn_blocking(move || service.dispatch(&pinned)).await;
                    } else {
                        self.dispatch(&pinned);
                    }
                }
                if news.changed().await.is_err() {
                    break;
                }
            }
        }
    }

    fn dispatch(&self, pinned: &Pinned) {
        let Watches { hub, wakers } = &mut *self.watches();
        let wake = |stream| wakers.get(&stream).into_iter().for_each(|waker| waker.notify_one());
        let view = pinned.view();
        match view.retained_keys(hub.revision() + 1) {
            Ok(changes) => hub.dispatch(changes, view.revision(), wake),
            Err(_) => hub.missed(view.revision(), wake),
        }
        // Otherwise a compaction that overtakes this task would cancel the watches of all keys.
        view.retain_changes(Some(view.revision()));
    }
}

/// A client's stream of watches. They end when this is dropped.
pub(in crate::server) struct WatchStream<'a> {
    service: &'a Service,
    id: StreamId,
    waker: Arc<Notify>,
    /// The number of bytes of memory that the caller needs for each byte of a response in protobuf.
    weight: u64,
}

impl Drop for WatchStream<'_> {
    fn drop(&mut self) {
        let mut watches = self.service.watches();
        watches.hub.close(self.id);
        watches.wakers.remove(&self.id);
    }
}

/// Returns the events of the first revision that a watch needs, or `None` if it is compacted.
fn first_revision<'a>(pinned: &'a Pinned, fetch: &'a Fetch) -> Option<impl Iterator<Item = Event>> {
    let revision = *fetch.revisions().start();
    let events = pinned.view().events(revision, fetch.keys()).ok()?;
    Some(events.take_while(move |event| event.kv.as_ref().is_some_and(|kv| kv.mod_revision == revision)))
}

impl<'a> WatchStream<'a> {
    pub(in crate::server) fn open(service: &'a Service, weight: u64) -> WatchStream<'a> {
        let (mut watches, waker) = (service.watches(), Arc::new(Notify::new()));
        let id = watches.hub.open();
        watches.wakers.insert(id, waker.clone());
        service.opened.notify_one();
        WatchStream { service, id, waker, weight }
    }

    /// Creates or cancels a watch, or asks for the stream's progress.
    pub(in crate::server) fn request(&self, request: WatchRequest) -> Result<Option<WatchResponse>, Error> {
        let revision = self.service.view(|view| view.revision())?;
        self.waker.notify_one();
        Ok(self.service.watches().hub.request(self.id, request, revision))
    }

    /// Returns the periodic reports of progress.
    pub(in crate::server) fn idle(&self) -> Vec<WatchResponse> {
        self.service.watches().hub.idle(self.id)
    }

    /// Waits until [`next`](WatchStream::next) may have responses.
    pub(in crate::server) async fn woken(&self) {
        self.waker.notified().await;
    }

    /// Returns the responses that are due, or some of them. Then the stream is woken again.
    pub(in crate::server) async fn next(&self) -> Result<Charged<Vec<WatchResponse>>, Error> {
        let (mut responses, mut bytes) = (Vec::new(), 0);
        let most = usize::try_from(SMALL / self.weight).unwrap_or(usize::MAX);
        for _ in 0..64 {
            let Some(step) = self.service.watches().hub.step(self.id) else {
                return Ok(Charged::free(responses));
            };
            let fetch = match step {
                Step::Report(report) => {
                    responses.push(report);
                    continue;
                }
                Step::Fetch(fetch) => fetch,
            };
            let found = self.service.view(|view| {
                view.events_within(fetch.revisions(), fetch.keys(), UNDER_LOCK, most)
                    .map_err(|_| view.compacted())
            })?;
            match found {
                Ok((_, up_to)) if up_to < *fetch.revisions().start() && responses.is_empty() => {
                    self.waker.notify_one();
                    return Box::pin(self.large_revision(fetch)).await;
                }
                Ok((_, up_to)) if up_to < *fetch.revisions().start() => break,
                Ok((events, up_to)) => {
                    let more = fetch.responses(events, up_to);
                    self.service.watches().hub.fetched(self.id, &fetch, up_to, !more.is_empty());
                    bytes += more.iter().map(Message::encoded_len).sum::<usize>();
                    responses.extend(more);
                }
                Err(compacted) => {
                    responses.push(self.service.watches().hub.compacted(self.id, &fetch, compacted))
                }
            }
            if bytes >= most / 2 {
                break;
            }
        }
        self.waker.notify_one();
        Ok(Charged::free(responses))
    }

    /// Returns the events of a revision that is too large for the lock. If they exceed the whole budget, the
    /// watch ends as after a compaction, and its client lists the keys again.
    async fn large_revision(&self, fetch: Fetch) -> Result<Charged<Vec<WatchResponse>>, Error> {
        let (service, revision) = (self.service, *fetch.revisions().start());
        let (pinned, measured) = (service.pin()?, fetch.clone());
        let size = move || {
            let events = first_revision(&pinned, &measured)?.filter_map(|event| measured.select(event));
            // A list grows by doubling.
            Some(events.map(|event| (2 * size_of::<Event>() + event.encoded_len()) as u64).sum::<u64>())
        };
        let size = service.aside(None, size).await?.unwrap_or(0);
        let mut built = None;
        if let Ok(reserved) = service.events.reserve(size.saturating_mul(self.weight), None).await {
            let (pinned, fetch) = (service.pin()?, fetch.clone());
            let build = move || {
                let responses = fetch.responses(first_revision(&pinned, &fetch)?, revision);
                Some(reserved.map(|()| responses))
            };
            built = service.aside(None, build).await?;
        }
        let Some(responses) = built else {
            let compacted = service.view(|view| view.compacted())?.max(revision + 1);
            return Ok(Charged::free(vec![service.watches().hub.compacted(self.id, &fetch, compacted)]));
        };
        service.watches().hub.fetched(self.id, &fetch, revision, !responses.value.is_empty());
        Ok(responses)
    }
}
