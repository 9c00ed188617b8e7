//! A client of one server.

use std::fmt::Debug;
use std::time::{Duration, Instant};

use prost::Message;
use raft_etcd::messages::{
    CompactionResponse, DeleteRangeResponse, LeaseGrantResponse, LeaseLeasesResponse, LeaseRevokeResponse,
    LeaseTimeToLiveResponse, PutResponse, RangeRequest, RangeResponse, ResponseHeader, TxnResponse,
    WatchCreateRequest,
};
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

use crate::Outcome;
use crate::servers::Server;
use crate::steps::Step;
use crate::watch::Watcher;

/// The time limit for a server to start.
const START: Duration = Duration::from_secs(60);

pub(crate) struct Client(Grpc<Channel>);

impl Client {
    /// Connects to a server, and waits until it serves reads.
    pub(crate) async fn connect(server: &Server) -> Outcome<Client> {
        let channel = Endpoint::from_shared(server.url.clone())?.connect_lazy();
        let (mut client, start) = (Client(Grpc::new(channel)), Instant::now());
        while let Err(error) = client.revision().await {
            if start.elapsed() > START {
                return Err(format!("the server at {} doesn't start: {error}", server.url).into());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(client)
    }

    /// Returns the server's revision.
    pub(crate) async fn revision(&mut self) -> Result<i64, tonic::Status> {
        let probe = RangeRequest { key: "probe".into(), ..RangeRequest::default() };
        let answer: RangeResponse = self.call("KV/Range", probe).await?;
        Ok(answer.header.map_or(0, |header| header.revision))
    }

    async fn call<Q, A>(&mut self, method: &str, request: Q) -> Result<A, tonic::Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let unavailable = |error: tonic::transport::Error| tonic::Status::unavailable(error.to_string());
        self.0.ready().await.map_err(unavailable)?;
        let path = format!("/etcdserverpb.{method}").parse::<PathAndQuery>();
        let path = path.map_err(|error| tonic::Status::internal(error.to_string()))?;
        let codec = ProstCodec::<Q, A>::default();
        Ok(self.0.unary(tonic::Request::new(request), path, codec).await?.into_inner())
    }

    /// Sends a request. Returns the part of the answer that must be the same for both servers, as text.
    pub(crate) async fn send(&mut self, step: &Step) -> String {
        macro_rules! send {
            ($method:literal, $request:expr, $answer:ty $(, $hide:expr)?) => {{
                let answer = self.call::<_, $answer>($method, $request.clone()).await;
                show(answer.map(|mut answer| {
                    comparable(&mut answer.header);
                    $($hide(&mut answer);)?
                    answer
                }))
            }};
        }
        match step {
            Step::Range(request) => send!("KV/Range", request, RangeResponse),
            Step::Put(request) => send!("KV/Put", request, PutResponse),
            Step::DeleteRange(request) => send!("KV/DeleteRange", request, DeleteRangeResponse),
            Step::Txn(request) => send!("KV/Txn", request, TxnResponse),
            Step::Compact(request) => send!("KV/Compact", request, CompactionResponse),
            Step::Grant(request) => send!("Lease/LeaseGrant", request, LeaseGrantResponse),
            Step::Revoke(request) => send!("Lease/LeaseRevoke", request, LeaseRevokeResponse),
            Step::TimeToLive(request) => {
                let hide = |answer: &mut LeaseTimeToLiveResponse| {
                    // The time passes. Keys have no order here.
                    answer.ttl = answer.ttl.signum();
                    answer.keys.sort();
                };
                send!("Lease/LeaseTimeToLive", request, LeaseTimeToLiveResponse, hide)
            }
            Step::Leases(request) => {
                let hide = |answer: &mut LeaseLeasesResponse| answer.leases.sort_by_key(|lease| lease.id);
                send!("Lease/LeaseLeases", request, LeaseLeasesResponse, hide)
            }
            Step::Watch(_) => String::new(),
        }
    }

    /// Starts a watch on a stream of its own.
    pub(crate) async fn watch(&mut self, request: WatchCreateRequest) -> Outcome<Watcher> {
        self.0.ready().await?;
        Watcher::start(&mut self.0, request).await
    }
}

/// Removes what may differ from a header.
pub(crate) fn comparable(header: &mut Option<ResponseHeader>) {
    if let Some(header) = header {
        (header.cluster_id, header.member_id, header.raft_term) = (0, 0, 0);
    }
}

fn show(answer: Result<impl Debug, tonic::Status>) -> String {
    match answer {
        Ok(answer) => format!("{answer:?}"),
        Err(status) => format!("{:?}: {}", status.code(), status.message()),
    }
}
