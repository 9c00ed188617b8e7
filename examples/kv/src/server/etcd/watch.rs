//! Streams of events.

use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use raft_etcd::messages::{Event, WatchResponse};
use raft_etcd::watches::Watches;
use raft_etcd::wire::{Reply, Requests, reply};
use raft_etcd::{Error, Keys};
use raft_kv::machine::{Machine, View};
use tokio::sync::mpsc;
use tokio::time::{Instant, interval_at};

use super::Api;
use super::calls::decode;

/// The interval of reports to watches that have no events.
const IDLE: Duration = Duration::from_secs(600);
/// The number of bytes after which a batch of events ends.
const BATCH: usize = 1 << 20;
/// The time without a leader after which a client that needs one is sent to another node.
const LEADERLESS: Duration = Duration::from_secs(3);

/// Serves a stream until the client or the server ends it.
pub(super) async fn run(api: Arc<Api>, requests: Requests, replies: mpsc::Sender<Reply>, needs_leader: bool) {
    let mut stream = Stream { api, replies, watches: Watches::default() };
    if let Err(Some(error)) = stream.run(requests, needs_leader).await {
        // Fails if the client has gone.
        let _ = stream.replies.send(Err(error)).await;
    }
}

struct Stream {
    api: Arc<Api>,
    replies: mpsc::Sender<Reply>,
    watches: Watches,
}

/// The reason why a stream ends, or `None` if the client has gone.
type Ended = Option<Error>;

impl Stream {
    async fn run(&mut self, mut requests: Requests, needs_leader: bool) -> Result<(), Ended> {
        let (api, replies) = (self.api.clone(), self.replies.clone());
        let mut news = api.server.app.node.read_stale(Machine::subscribe);
        let mut idle = interval_at(Instant::now() + IDLE, IDLE);
        let (mut sends_more, leaderless) = (true, without_leader(&api, needs_leader));
        let (mut leaderless, mut stopped) = (std::pin::pin!(leaderless), std::pin::pin!(api.stopped()));
        loop {
            news.mark_unchanged();
            let revision = self.send_events().await?;
            let progress = self.watches.progress(revision);
            self.send(progress).await?;
            tokio::select! {
                request = requests.next(), if sends_more => match request {
                    Some(request) => {
                        let revision = self.api.view(|view| view.revision())?;
                        let created = self.watches.request(decode(request?)?, revision);
                        self.send(created).await?;
                    }
                    None => sends_more = false,
                },
                changed = news.changed() => if changed.is_err() {
                    // A snapshot has replaced the store.
                    news = api.server.app.node.read_stale(Machine::subscribe);
                },
                _ = idle.tick() => {
                    let reports = self.watches.idle(revision);
                    self.send(reports).await?;
                }
                () = &mut leaderless => return Err(Some(Error::NO_LEADER)),
                () = replies.closed() => return Err(None),
                () = &mut stopped => return Err(Some(Error::STOPPED)),
            }
        }
    }

    /// Sends all events that the watches haven't seen. Returns the revision up to which this was done.
    async fn send_events(&mut self) -> Result<i64, Ended> {
        loop {
            let (next, keys) = (self.watches.next(), self.watches.keys());
            let (revision, found) = self.api.view(|view| {
                let next = next.filter(|next| *next <= view.revision());
                (view.revision(), next.map(|next| batch(view, next, keys)))
            })?;
            let responses = match found {
                None => return Ok(revision),
                Some(Ok((events, up_to))) => self.watches.events(&events, up_to),
                Some(Err(compacted)) => self.watches.compacted(compacted),
            };
            self.send(responses).await?;
        }
    }

    async fn send(&self, responses: impl IntoIterator<Item = WatchResponse>) -> Result<(), Ended> {
        for mut response in responses {
            self.api.complete(&mut response.header);
            self.replies.send(Ok(reply(&response))).await.map_err(|_| None)?;
        }
        Ok(())
    }
}

/// Returns events of these keys from a revision on, and the revision up to which they are complete.
///
/// # Errors
/// Returns the first revision that isn't compacted if this one is.
fn batch<'a>(view: View<'a>, from: i64, keys: Keys<'a>) -> Result<(Vec<Event>, i64), i64> {
    let (mut events, mut bytes): (Vec<Event>, usize) = (Vec::new(), 0);
    for event in view.events(from, keys).map_err(|_| view.compacted())? {
        let revision = |event: &Event| event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
        let last = events.last().map_or(0, revision);
        if bytes > BATCH && revision(&event) > last {
            return Ok((events, last));
        }
        bytes = bytes.saturating_add(event.encoded_len());
        events.push(event);
    }
    Ok((events, view.revision()))
}

/// Completes when this node has had no leader for some time. Never completes if the client doesn't need one.
async fn without_leader(api: &Api, needs_leader: bool) {
    let node = &api.server.app.node;
    if !needs_leader {
        std::future::pending::<()>().await;
    }
    let mut since = None;
    loop {
        let view = node.view();
        let now = Instant::now();
        since = if view.leader.is_some() { None } else { since.or(Some(now)) };
        if since.is_some_and(|since| now.duration_since(since) >= LEADERLESS) {
            return;
        }
        node.changed_from(view, LEADERLESS).await;
    }
}
