//! Blocking calls of [`raft_kv_client::grpc`]. A response is read only when a test asks for it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
pub(crate) use raft_etcd::{Code, wire::reply as encode};
pub(crate) use raft_kv_client::grpc::Status;
use raft_kv_client::grpc::{Link, Responses};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

use crate::harness::LONG;

fn wait<T>(runtime: &Runtime, future: impl Future<Output = T>) -> T {
    runtime.block_on(async { timeout(LONG, future).await.expect("the server responds") })
}

/// One connection. It is never opened again, so a call that succeeds shows that it has stayed open. It closes
/// with its last clone and call.
#[derive(Clone)]
pub(crate) struct Grpc {
    pub(crate) link: Link,
    runtime: Arc<Runtime>,
}

impl Grpc {
    pub(crate) fn connect(addr: SocketAddr) -> Grpc {
        Grpc::with_window(addr, 256 << 10).unwrap()
    }

    /// Connects. The server can send `window` bytes on each stream before the client reads them.
    pub(crate) fn with_window(addr: SocketAddr, window: u32) -> Result<Grpc, Status> {
        let runtime = Arc::new(Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap());
        let link = wait(&runtime, async {
            let stream = TcpStream::connect(addr).await.map_err(Status::broken)?;
            stream.set_nodelay(true).map_err(Status::broken)?;
            // Unread responses must not block the others.
            Link::with_windows(Box::new(stream), format!("http://{addr}/"), window, 1 << 30).await
        })?;
        Ok(Grpc { link, runtime })
    }

    /// Opens a stream, unless the connection has closed.
    pub(crate) fn try_open(&self, method: &str, headers: &[(&str, &str)]) -> Result<Call, Status> {
        let (requests, responses) = self.link.start(method, headers)?;
        Ok(Call { requests, responses, runtime: self.runtime.clone() })
    }

    pub(crate) fn open(&self, method: &str) -> Call {
        self.try_open(method, &[]).unwrap()
    }

    /// Sends a call's only request, without waiting for the response.
    pub(crate) fn begin(&self, method: &str, request: &impl Message) -> Call {
        self.open(method).with_last(request)
    }

    pub(crate) fn call<T: Message + Default>(&self, method: &str, sent: &impl Message) -> Result<T, Status> {
        self.begin(method, sent).next()
    }
}

/// A call in flight. Dropping it cancels it. After its end, requests are dropped, and the response says why.
pub(crate) struct Call {
    requests: h2::SendStream<Bytes>,
    responses: Responses,
    runtime: Arc<Runtime>,
}

impl Call {
    /// Queues a message in a frame of its own.
    pub(crate) fn send(&mut self, message: &impl Message) {
        self.send_bytes(encode(message));
    }

    pub(crate) fn send_bytes(&mut self, bytes: Bytes) {
        let _ = self.requests.send_data(bytes, false);
    }

    /// Queues the last message.
    pub(crate) fn with_last(mut self, message: &impl Message) -> Call {
        let _ = self.requests.send_data(encode(message), true);
        self
    }

    /// Waits for the head of the response.
    pub(crate) fn accepted(&mut self) -> Result<(), Status> {
        wait(&self.runtime, self.responses.head())
    }

    /// Waits until a message begins to arrive, and leaves the rest of it unread.
    pub(crate) fn started(&mut self) -> Result<(), Status> {
        wait(&self.runtime, self.responses.receive()).map(|more| assert!(more, "the response is empty"))
    }

    /// Returns the next message, or the error that has ended the call.
    pub(crate) fn next<T: Message + Default>(&mut self) -> Result<T, Status> {
        self.next_within(LONG).expect("the server responds")
    }

    /// Returns the next message or error, or `None` if neither arrives in time.
    pub(crate) fn next_within<T: Message + Default>(&mut self, limit: Duration) -> Option<Result<T, Status>> {
        let next = self.runtime.block_on(async { timeout(limit, self.responses.message(usize::MAX)).await });
        Some(next.ok()?.map(|next| T::decode(next.expect("the call has ended without an error")).unwrap()))
    }

    /// Returns all remaining messages, or the error that ends them.
    pub(crate) fn rest<T: Message + Default>(mut self) -> Result<Vec<T>, Status> {
        let rest = std::iter::from_fn(|| wait(&self.runtime, self.responses.message(usize::MAX)).transpose());
        rest.map(|message| Ok(T::decode(message?).unwrap())).collect()
    }
}
