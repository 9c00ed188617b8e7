//! Watches, each on a stream of its own.

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use raft_etcd::messages::{
    DeleteRangeRequest, Event, EventType, FilterType, PutRequest, RequestUnion, WatchCreateRequest,
    WatchProgressRequest, WatchRequest, WatchResponse,
};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;

use crate::Outcome;
use crate::steps::Step;

/// The time limit for the next event.
const PATIENCE: Duration = Duration::from_secs(10);
/// The time after which a request for progress is repeated. etcd drops it while the watch is behind.
const ASK_AGAIN: Duration = Duration::from_millis(50);

pub(crate) struct Watcher {
    request: WatchCreateRequest,
    responses: Streaming<WatchResponse>,
    /// The responses that [`Watcher::catch_up`] has read.
    received: VecDeque<WatchResponse>,
    requests: mpsc::Sender<WatchRequest>,
}

/// Returns the requests that cause the last event of a watch. Watches can leave out one kind of event.
pub(crate) fn end(request: &WatchCreateRequest) -> [Step; 2] {
    let delete = DeleteRangeRequest { key: request.key.clone(), ..DeleteRangeRequest::default() };
    let put = PutRequest { key: request.key.clone(), ..PutRequest::default() };
    [Step::Put(put), Step::DeleteRange(delete)]
}

impl Watcher {
    pub(crate) async fn start(client: &mut Grpc<Channel>, request: WatchCreateRequest) -> Outcome<Watcher> {
        let (requests, receiver) = mpsc::channel(1);
        let create = RequestUnion::CreateRequest(request.clone());
        requests.send(WatchRequest { request_union: Some(create) }).await?;
        let path = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
        let codec = ProstCodec::<WatchRequest, WatchResponse>::default();
        let stream = Request::new(ReceiverStream::new(receiver));
        let mut responses = client.streaming(stream, path, codec).await?.into_inner();
        // The watch begins before the next request.
        let created = timeout(PATIENCE, responses.message()).await??;
        if !created.is_some_and(|response| response.created) {
            return Err("the first response to a watch doesn't say that it was created".into());
        }
        Ok(Watcher { request, responses, received: VecDeque::new(), requests })
    }

    pub(crate) fn request(&self) -> &WatchCreateRequest {
        &self.request
    }

    /// Waits until the server has sent all events up to `revision`, its current one.
    pub(crate) async fn catch_up(&mut self, revision: i64) -> Outcome {
        if self.request.start_revision > revision {
            return Ok(());
        }
        let start = Instant::now();
        while start.elapsed() < PATIENCE {
            let ask = RequestUnion::ProgressRequest(WatchProgressRequest {});
            self.requests.send(WatchRequest { request_union: Some(ask) }).await?;
            while let Ok(response) = timeout(ASK_AGAIN, self.responses.message()).await {
                let response = response?.ok_or("the stream of a watch has ended")?;
                if response.canceled || !response.events.is_empty() {
                    self.received.push_back(response);
                } else if response.header.is_some_and(|header| header.revision >= revision) {
                    return Ok(());
                }
            }
        }
        Err(format!("{:?} doesn't reach the revision {revision}", self.request).into())
    }

    /// Waits for the end of a watch that starts at a compacted revision, and returns its responses.
    pub(crate) async fn cancellation(self) -> Outcome<String> {
        Ok(self.events(i64::MAX, &BTreeSet::new()).await?.join("\n  "))
    }

    /// Returns all events up to those of [`end`], or up to the end of the watch. `revision` is that of the
    /// last one.
    ///
    /// Leaves out deletions at the `lost` revisions.
    pub(crate) async fn events(mut self, revision: i64, lost: &BTreeSet<i64>) -> Outcome<Vec<String>> {
        let without_deletes = self.request.filters.contains(&(FilterType::Nodelete as i32));
        let last = if without_deletes { revision - 1 } else { revision };
        let mut events = Vec::new();
        loop {
            let response = match self.received.pop_front() {
                Some(received) => Ok(Ok(Some(received))),
                None => timeout(PATIENCE, self.responses.message()).await,
            };
            let Ok(response) = response else {
                events.push(format!("no event for {} s", PATIENCE.as_secs()));
                return Ok(events);
            };
            let Some(response) = response? else {
                events.push("the end of the stream".to_owned());
                return Ok(events);
            };
            if response.canceled {
                let WatchResponse { compact_revision, cancel_reason, .. } = response;
                events.push(format!("canceled, compacted at {compact_revision}, {cancel_reason:?}"));
                return Ok(events);
            }
            let is_last = |event: &Event| event.kv.as_ref().is_some_and(|kv| kv.mod_revision >= last);
            let ended = response.events.iter().any(is_last);
            let is_kept = |event: &&Event| {
                let revision = event.kv.as_ref().map(|kv| kv.mod_revision);
                event.r#type() != EventType::Delete || revision.is_none_or(|at| !lost.contains(&at))
            };
            events.extend(response.events.iter().filter(is_kept).map(|event| format!("{event:?}")));
            if ended {
                return Ok(events);
            }
        }
    }
}
