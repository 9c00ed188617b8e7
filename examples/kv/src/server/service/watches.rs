//! Streams of events: connects the [`Hub`](raft_etcd::hub::Hub), which decides, to the store.
//!
//! One task dispatches the changes. It also sends small events to the streams that keep up, so that watches
//! of the same keys share a lookup, and streams of one connection share a write. A stream's own task does all
//! that can wait: large events, and clients that read slowly.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use prost::Message;
use raft_etcd::hub::{Fetch, Step, StreamId};
use raft_etcd::messages::{Event, WatchRequest, WatchResponse};
use raft_kv::machine::Pinned;
use tokio::sync::Notify;
use tokio::task::yield_now;

use super::keys::UNDER_LOCK;
use super::memory::{Charged, QUICK, SMALL};
use super::state::{Receiver, Service, Sink, Watches};
use crate::server::error::Error;
use crate::task::spawn_blocking;

/// The number of changes beyond which they are dispatched on a thread of their own.
const MANY: usize = 10_000;
/// The time after which the dispatcher lets other tasks run.
const TURN: Duration = Duration::from_millis(2);
/// The maximum number of steps for one batch of responses.
const STEPS: usize = 64;

/// The work that a stream has left after a batch of responses.
enum Rest {
    Nothing,
    More,
    /// The next revision of this watch didn't fit.
    TooLarge(Fetch),
}

/// Reads events from one state of the store.
struct Reader {
    pinned: Pinned,
    /// The last complete lookup, with its events and their size in protobuf.
    last: Option<(Fetch, Vec<Event>, usize)>,
}

impl Reader {
    /// Returns a watch's responses with at most `room` bytes of events, and the revision up to which they are
    /// complete. Returns `None` if the events are compacted.
    fn read(&mut self, fetch: &Fetch, room: usize) -> Option<(Vec<WatchResponse>, i64)> {
        let end = *fetch.revisions().end();
        if let Some((last, events, size)) = &self.last
            && (last.revisions(), last.keys()) == (fetch.revisions(), fetch.keys())
            && (last.prev_kv() || !fetch.prev_kv())
            && *size <= room
        {
            return Some((fetch.responses(events.iter().cloned(), end), end));
        }
        let view = self.pinned.view();
        let (events, up_to) =
            view.events_within(fetch.revisions(), fetch.keys(), fetch.prev_kv(), UNDER_LOCK, room).ok()?;
        if up_to == end {
            self.last = Some((fetch.clone(), events.clone(), events.iter().map(Message::encoded_len).sum()));
        }
        Some((fetch.responses(events, up_to), up_to))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Service {
    fn watches(&self) -> MutexGuard<'_, Watches> {
        lock(&self.watches)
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
                    let are_many = pinned
                        .view()
                        .retained_keys(from)
                        .is_ok_and(|mut changes| changes.nth(MANY).is_some());
                    let due = if are_many {
                        let (service, pinned) = (self.clone(), pinned.clone());
                        // Fails only if the server stops.
                        spawn_blocking(move || service.dispatch(&pinned)).await.unwrap_or_default()
                    } else {
                        self.dispatch(&pinned)
                    };
                    self.deliver(due, Reader { pinned, last: None }).await;
                }
                if news.changed().await.is_err() {
                    break;
                }
            }
        }
    }

    /// Returns the streams that have got work.
    fn dispatch(&self, pinned: &Pinned) -> Vec<Arc<Receiver>> {
        let (Watches { hub, receivers }, mut due) = (&mut *self.watches(), Vec::new());
        let wake = |stream| due.extend(receivers.get(&stream).cloned());
        let view = pinned.view();
        match view.retained_keys(hub.revision() + 1) {
            Ok(changes) => hub.dispatch(changes, view.revision(), wake),
            Err(_) => hub.missed(view.revision(), wake),
        }
        // Otherwise a compaction that overtakes this task would cancel the watches of all keys.
        view.retain_changes(Some(view.revision()));
        due
    }

    /// Sends the responses that the streams take at once, and wakes their tasks for the rest.
    async fn deliver(&self, due: Vec<Arc<Receiver>>, mut reader: Reader) {
        let mut turn = Instant::now();
        for receiver in due {
            if !self.send_directly(&receiver, &mut reader) {
                receiver.waker.notify_one();
            }
            if turn.elapsed() >= TURN {
                yield_now().await;
                turn = Instant::now();
            }
        }
    }

    /// Sends one batch in place of a stream's task. Returns whether that was all.
    fn send_directly(&self, receiver: &Receiver, reader: &mut Reader) -> bool {
        let Some(sink) = &*lock(&receiver.sink) else { return false };
        let Some(room) = sink.room() else { return false };
        let (responses, rest) = self.batch(receiver.id, reader, room);
        if !responses.is_empty() {
            sink.send(responses);
        }
        matches!(rest, Rest::Nothing)
    }

    /// Takes the next responses of a stream, up to about `room` bytes. The caller must send them.
    fn batch(&self, id: StreamId, reader: &mut Reader, mut room: usize) -> (Vec<WatchResponse>, Rest) {
        let mut responses = Vec::new();
        for _ in 0..STEPS {
            let step = self.watches().hub.step(id);
            match step {
                None => return (responses, Rest::Nothing),
                Some(Step::Report(report)) => responses.push(report),
                // The hub has advanced since the state was pinned.
                Some(Step::Fetch(fetch)) if *fetch.revisions().start() > reader.pinned.view().revision() => {
                    break;
                }
                Some(Step::Fetch(fetch)) => match reader.read(&fetch, room) {
                    Some((_, up_to)) if up_to < *fetch.revisions().start() => {
                        return (responses, Rest::TooLarge(fetch));
                    }
                    Some((more, up_to)) => {
                        self.watches().hub.fetched(id, &fetch, up_to, !more.is_empty());
                        if up_to < *fetch.revisions().end() && !more.is_empty() {
                            // The next revision is unlikely to fit.
                            responses.extend(more);
                            break;
                        }
                        room = room.saturating_sub(more.iter().map(Message::encoded_len).sum());
                        responses.extend(more);
                    }
                    None => {
                        let compacted = reader.pinned.view().compacted();
                        responses.push(self.watches().hub.compacted(id, &fetch, compacted));
                    }
                },
            }
        }
        (responses, Rest::More)
    }
}

/// A client's stream of watches. They end when this is dropped.
pub(in crate::server) struct WatchStream<'a> {
    service: &'a Service,
    receiver: Arc<Receiver>,
    /// The number of bytes of memory that the caller needs for each byte of a response in protobuf.
    weight: u64,
}

impl Drop for WatchStream<'_> {
    fn drop(&mut self) {
        let mut watches = self.service.watches();
        watches.hub.close(self.receiver.id);
        watches.receivers.remove(&self.receiver.id);
    }
}

/// Returns the events of the first revision that a watch needs, or `None` if it is compacted.
fn first_revision<'a>(pinned: &'a Pinned, fetch: &'a Fetch) -> Option<impl Iterator<Item = Event>> {
    let revision = *fetch.revisions().start();
    pinned.view().events(revision..=revision, fetch.keys(), fetch.prev_kv()).ok()
}

/// Returns the memory for an event in a list, and for its encoding in protobuf, in bytes.
fn memory(event: &Event) -> u64 {
    // A list grows by doubling.
    (2 * size_of::<Event>() + event.encoded_len()) as u64
}

impl<'a> WatchStream<'a> {
    pub(in crate::server) fn open(service: &'a Service, weight: u64) -> WatchStream<'a> {
        let mut watches = service.watches();
        let receiver =
            Arc::new(Receiver { id: watches.hub.open(), waker: Notify::new(), sink: Mutex::new(None) });
        watches.receivers.insert(receiver.id, receiver.clone());
        service.opened.notify_one();
        WatchStream { service, receiver, weight }
    }

    /// Creates or cancels a watch, or asks for the stream's progress.
    pub(in crate::server) fn request(&self, request: WatchRequest) -> Result<Option<WatchResponse>, Error> {
        let revision = self.service.view(|view| view.revision())?;
        self.receiver.waker.notify_one();
        Ok(self.service.watches().hub.request(self.receiver.id, request, revision))
    }

    /// Returns the periodic reports of progress.
    pub(in crate::server) fn idle(&self) -> Vec<WatchResponse> {
        self.service.watches().hub.idle(self.receiver.id)
    }

    /// Waits until [`next`](WatchStream::next) may have responses.
    pub(in crate::server) async fn woken(&self) {
        self.receiver.waker.notified().await;
    }

    /// Like [`woken`](WatchStream::woken), but lets the dispatcher send responses until the future ends or is
    /// dropped. To keep their order, send all earlier ones first, and don't use the stream meanwhile.
    pub(in crate::server) async fn delegate(&self, sink: Arc<dyn Sink>) {
        struct Revoke<'a>(&'a Receiver);
        impl Drop for Revoke<'_> {
            fn drop(&mut self) {
                *lock(&self.0.sink) = None;
            }
        }
        *lock(&self.receiver.sink) = Some(sink);
        let _revoke = Revoke(&self.receiver);
        self.woken().await;
    }

    /// Returns the responses that are due, or some of them. Then the stream is woken again.
    pub(in crate::server) async fn next(&self) -> Result<Charged<Vec<WatchResponse>>, Error> {
        let room = usize::try_from(SMALL / self.weight).unwrap_or(usize::MAX);
        let (responses, rest) = self.service.batch(
            self.receiver.id,
            &mut Reader { pinned: self.service.pin()?, last: None },
            room,
        );
        if !matches!(rest, Rest::Nothing) {
            self.receiver.waker.notify_one();
        }
        match rest {
            Rest::TooLarge(fetch) if responses.is_empty() => Box::pin(self.large_revision(fetch)).await,
            _ => Ok(Charged::free(responses)),
        }
    }

    /// Returns the events of a revision that is too large for a batch. If they exceed the whole budget, the
    /// watch ends as after a compaction, and its client lists the keys again.
    async fn large_revision(&self, fetch: Fetch) -> Result<Charged<Vec<WatchResponse>>, Error> {
        let (service, revision) = (self.service, *fetch.revisions().start());
        let built = match self.build_at_once(&fetch).await? {
            Some(responses) => Some(responses),
            None => self.build_aside(&fetch).await?,
        };
        let Some(responses) = built else {
            let compacted = service.view(|view| view.compacted())?.max(revision + 1);
            return Ok(Charged::free(vec![service.watches().hub.compacted(
                self.receiver.id,
                &fetch,
                compacted,
            )]));
        };
        service.watches().hub.fetched(self.receiver.id, &fetch, revision, !responses.value.is_empty());
        Ok(responses)
    }

    /// Returns the responses with a watch's next revision, if they are quick to build and their memory is
    /// free.
    async fn build_at_once(&self, fetch: &Fetch) -> Result<Option<Charged<Vec<WatchResponse>>>, Error> {
        let (revision, pinned) = (*fetch.revisions().start(), self.service.pin()?);
        let room = usize::try_from(QUICK / self.weight).unwrap_or(usize::MAX);
        let found =
            pinned.view().events_within(revision..=revision, fetch.keys(), fetch.prev_kv(), UNDER_LOCK, room);
        let Some((events, _)) = found.ok().filter(|(_, up_to)| *up_to == revision) else { return Ok(None) };
        let responses = fetch.responses(events, revision);
        let size: u64 = responses.iter().flat_map(|response| &response.events).map(memory).sum();
        // The events don't count yet, so they must not wait for the budget.
        let reserved = self.service.events.reserve(size * self.weight, Some(Instant::now().into())).await;
        Ok(reserved.ok().map(|reserved| reserved.map(|()| responses)))
    }

    /// Measures a watch's next revision, waits for its memory, and builds the responses on another thread.
    /// Returns `None` if the revision is compacted or exceeds the budget.
    async fn build_aside(&self, fetch: &Fetch) -> Result<Option<Charged<Vec<WatchResponse>>>, Error> {
        let (service, revision) = (self.service, *fetch.revisions().start());
        let (pinned, measured) = (service.pin()?, fetch.clone());
        let size = move || {
            let events = first_revision(&pinned, &measured)?.filter_map(|event| measured.select(event));
            Some(events.map(|event| memory(&event)).sum::<u64>())
        };
        let size = service.aside(None, size).await?.unwrap_or(0);
        let Ok(reserved) = service.events.reserve(size.saturating_mul(self.weight), None).await else {
            return Ok(None);
        };
        let (pinned, fetch) = (service.pin()?, fetch.clone());
        let build = move || {
            let responses = fetch.responses(first_revision(&pinned, &fetch)?, revision);
            Some(reserved.map(|()| responses))
        };
        service.aside(None, build).await
    }
}
