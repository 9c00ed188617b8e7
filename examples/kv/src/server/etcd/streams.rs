//! Streams of watches, and of renewals of leases.

use std::pin::pin;
use std::sync::Arc;

use raft_etcd::Error;
use raft_etcd::messages::{LeaseKeepAliveRequest, LeaseKeepAliveResponse, WatchResponse};
use raft_etcd::wire::Requests;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use super::api::{Api, decode};
use super::outlet::{Outlet, PART, encode, weight};
use crate::server::service::{Charged, Sink, WatchStream};

/// The maximum number of renewals in one write. The next ones are read meanwhile.
const RENEWALS: usize = 8_192;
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

/// Gives leases their full time again, as long as the client asks for it. All requests that arrive during one
/// write share the next.
pub(super) async fn keep_alive(api: &Api, requests: Requests, outlet: &Outlet) -> Result<(), Error> {
    let mut waiting = Waiting { requests, ids: Vec::new(), end: None };
    loop {
        while waiting.ids.is_empty() {
            match waiting.end.take() {
                Some(end) => return end,
                None => waiting.read().await,
            }
        }
        let ids = std::mem::take(&mut waiting.ids);
        let mut answered = pin!(renew(api, ids, outlet));
        loop {
            tokio::select! {
                answered = &mut answered => break answered?,
                () = waiting.read(), if waiting.end.is_none() && waiting.ids.len() < RENEWALS => {}
            }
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

async fn renew(api: &Api, ids: Vec<i64>, outlet: &Outlet) -> Result<(), Error> {
    let (revision, ttls) = api.service.renew(ids.clone()).await?;
    let header = api.header_at(revision);
    for (ids, ttls) in ids.chunks(REPLIES).zip(ttls.chunks(REPLIES)) {
        outlet
            .send(ids.iter().zip(ttls).map(|(&id, &ttl)| LeaseKeepAliveResponse { header, id, ttl }))
            .await?;
    }
    Ok(())
}
