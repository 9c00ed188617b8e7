//! A blocking client of etcd's protocol that speaks gRPC.

use std::error::Error;
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use hyper::http::uri::PathAndQuery;
use prost::Message;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::timeout;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::ProstCodec;

use crate::harness::{LONG, wait_for};

/// The thread that drives the connections of all clients.
static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap());

/// A client of one node. It connects again when the node has restarted. Clones share the connection.
#[derive(Clone)]
pub(super) struct Client {
    channel: Channel,
    headers: Vec<(&'static str, &'static str)>,
}

/// Returns whether an election or a restart explains an error.
pub(super) fn is_transient(status: &Status) -> bool {
    status.code() == Code::Unavailable || status.source().is_some()
}

/// Repeats an attempt until its result is not a transient error.
pub(super) fn retry<T>(what: &str, mut attempt: impl FnMut() -> Result<T, Status>) -> Result<T, Status> {
    wait_for(what, || Some(attempt()).filter(|result| !result.as_ref().is_err_and(is_transient)))
}

/// Waits for a future, and panics after [`LONG`].
fn finish<T>(what: &str, future: impl Future<Output = T>) -> T {
    RUNTIME.block_on(async { timeout(LONG, future).await }).unwrap_or_else(|_| panic!("timed out: {what}"))
}

/// Returns the path of a method. Those of other packages than `etcdserverpb` are named by their path.
fn path(method: &str) -> PathAndQuery {
    let package = if method.starts_with('/') { "" } else { "/etcdserverpb." };
    format!("{package}{method}").parse().unwrap()
}

impl Client {
    pub(super) fn new(addr: SocketAddr) -> Client {
        let _runtime = RUNTIME.enter();
        let endpoint = Endpoint::from_shared(format!("http://{addr}")).unwrap();
        // With a small window, the server soon notices a stream that isn't read.
        Client { channel: endpoint.initial_stream_window_size(1 << 16).connect_lazy(), headers: Vec::new() }
    }

    /// Returns a client that sends this header with each call, in place of any earlier value.
    pub(super) fn with(&self, name: &'static str, value: &'static str) -> Client {
        let mut client = self.clone();
        client.headers.push((name, value));
        client
    }

    async fn prepare<T>(&self, body: T) -> Result<(Grpc<Channel>, Request<T>), Status> {
        let mut grpc = Grpc::new(self.channel.clone()).max_decoding_message_size(usize::MAX);
        grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
        let mut request = Request::new(body);
        for (name, value) in &self.headers {
            request.metadata_mut().insert(*name, value.parse().unwrap());
        }
        Ok((grpc, request))
    }

    /// Makes one attempt at a call, such as `KV/Put`.
    pub(super) fn attempt<Q, A>(&self, method: &str, request: Q) -> Result<A, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        finish(method, async {
            let (mut grpc, request) = self.prepare(request).await?;
            Ok(grpc.unary(request, path(method), ProstCodec::default()).await?.into_inner())
        })
    }

    /// Makes a call, and repeats it after transient errors. A write may thus be applied twice.
    pub(super) fn call<Q, A>(&self, method: &str, request: &Q) -> Result<A, Status>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        retry(method, || self.attempt(method, request.clone()))
    }

    /// Opens a stream, and sends its first request.
    pub(super) fn stream<Q, A>(&self, method: &str, first: Q) -> Result<Stream<Q, A>, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let (requests, body) = unbounded_channel();
        requests.send(first).unwrap();
        finish(method, async {
            let (mut grpc, request) = self.prepare(UnboundedReceiverStream::new(body)).await?;
            let responses = grpc.streaming(request, path(method), ProstCodec::default()).await?.into_inner();
            Ok(Stream { requests, responses })
        })
    }
}

/// A call with many requests and responses.
pub(super) struct Stream<Q, A> {
    requests: UnboundedSender<Q>,
    responses: Streaming<A>,
}

impl<Q, A> Stream<Q, A> {
    pub(super) fn send(&self, request: Q) {
        // If the stream has ended, the next response says why.
        let _ = self.requests.send(request);
    }

    /// Returns the next response, or the error that has ended the stream.
    pub(super) fn next(&mut self) -> Result<A, Status> {
        self.next_within(LONG).expect("the stream is silent")
    }

    /// Returns all remaining responses, or the error that ends them.
    pub(super) fn rest(mut self) -> Result<Vec<A>, Status> {
        std::iter::from_fn(|| finish("the stream ends", self.responses.message()).transpose()).collect()
    }

    /// Returns the next response or error, or `None` if neither arrives in time.
    pub(super) fn next_within(&mut self, limit: Duration) -> Option<Result<A, Status>> {
        let next = RUNTIME.block_on(async { timeout(limit, self.responses.message()).await }).ok()?;
        Some(next.map(|response| response.expect("the stream has ended without an error")))
    }
}
