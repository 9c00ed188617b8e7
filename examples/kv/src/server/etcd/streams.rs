//! Streams of watches, and of renewals of leases.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesOrdered, StreamExt};
use raft_etcd::Error;
use raft_etcd::messages::{LeaseKeepAliveRequest, LeaseKeepAliveResponse, WatchResponse};
use raft_etcd::wire::Requests;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep_until};

use super::api::{Api, decode};
use super::outlet::{Outlet, PART, encode, weight};
use crate::server::service::{Charged, MAX_RENEWALS, Sink, WatchStream};

/// The time for which the renewals of a stream wait for its previous write.
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
/// The number of responses to renewals that are encoded together.
const REPLIES: usize = 256;

/// Sends small responses of watches.
struct Events {
    api: Arc<Api>,
    outlet: Outlet,
}

impl Sink for Events {
    fn room(&self) -> Option<usize> {
        self.outlet.has_room().then(|| PART / weight(self.outlet.form) as usize)
    }

    fn send(&self, mut responses: Vec<WatchResponse>) {
        responses.iter_mut().for_each(|response| self.api.complete(&mut response.header));
        self.outlet.send_now(Outlet::frame(self.outlet.form, responses));
    }
}

/// Serves watches until an error ends them.
pub(super) async fn watch(api: &Arc<Api>, mut requests: Requests, outlet: &Outlet) -> Result<(), Error> {
    let (form, stream) = (outlet.form, WatchStream::open(&api.service, weight(outlet.form)));
    let mut idle = interval_at(Instant::now() + api.progress_interval, api.progress_interval);
    idle.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let sink = Arc::new(Events { api: api.clone(), outlet: outlet.clone() });
    let mut sends_more = true;
    loop {
        let mut responses: Charged<Vec<WatchResponse>> = tokio::select! {
            request = requests.next(), if sends_more => match request {
                Some(request) => Charged::free(stream.request(decode(request?)?)?.into_iter().collect()),
                None => {
                    sends_more = false;
                    continue;
                }
            },
            () = stream.delegate(sink.clone()) => stream.next().await?,
            _ = idle.tick() => Charged::free(stream.idle()),
        };
        responses.value.iter_mut().for_each(|response| api.complete(&mut response.header));
        let encoded =
            encode(&api.service, responses, move |responses| Outlet::frame(form, responses)).await?;
        outlet.send_encoded(encoded).await?;
    }
}

/// Gives leases their full time again, as long as the client asks for it. The requests that arrive during one
/// write share the next. If a write is slow, the next one begins beside it, because its leases would run out.
pub(super) async fn keep_alive(api: &Api, requests: Requests, outlet: &Outlet) -> Result<(), Error> {
    let mut waiting = Waiting { requests, ids: Vec::new(), end: None };
    let (mut writes, mut in_flight, mut next_write) = (FuturesOrdered::new(), 0, Instant::now());
    let mut last_response = Instant::now();
    loop {
        let may_write = !waiting.ids.is_empty() && in_flight < MAX_RENEWALS;
        if may_write && (writes.is_empty() || Instant::now() >= next_write) {
            let ids = std::mem::take(&mut waiting.ids);
            (in_flight, next_write) = (in_flight + ids.len(), Instant::now() + WRITE_INTERVAL);
            let idle = if writes.is_empty() { last_response.elapsed() } else { Duration::ZERO };
            writes
                .push_back(async move { api.service.renew(&ids, idle).await.map(|renewed| (ids, renewed)) });
            continue;
        }
        if writes.is_empty()
            && let Some(end) = waiting.end.take()
        {
            return end;
        }
        tokio::select! {
            Some(written) = writes.next() => {
                let (ids, (revision, ttls)) = written?;
                in_flight -= ids.len();
                confirm(api, &ids, revision, &ttls, outlet).await?;
                last_response = Instant::now();
            }
            () = waiting.read(), if waiting.end.is_none() && waiting.ids.len() < MAX_RENEWALS => {}
            () = sleep_until(next_write), if may_write => {}
        }
    }
}

/// The renewals that wait for the next write.
struct Waiting {
    requests: Requests,
    ids: Vec<i64>,
    /// The result of the stream after them, once the client has sent its last request.
    end: Option<Result<(), Error>>,
}

impl Waiting {
    /// Reads the next request. Loses nothing if the future is dropped.
    async fn read(&mut self) {
        match self.requests.next().await.map(|request| decode::<LeaseKeepAliveRequest>(request?)) {
            Some(Ok(request)) => self.ids.push(request.id),
            end => self.end = Some(end.transpose().map(drop)),
        }
    }
}

async fn confirm(api: &Api, ids: &[i64], revision: i64, ttls: &[i64], outlet: &Outlet) -> Result<(), Error> {
    let header = api.header_at(revision);
    for (ids, ttls) in ids.chunks(REPLIES).zip(ttls.chunks(REPLIES)) {
        outlet
            .send(ids.iter().zip(ttls).map(|(&id, &ttl)| LeaseKeepAliveResponse { header, id, ttl }))
            .await?;
    }
    Ok(())
}
