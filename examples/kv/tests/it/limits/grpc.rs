//! A blocking gRPC client that reads a response only when it is told to.

use std::net::SocketAddr;

use bytes::{Buf, Bytes, BytesMut};
use h2::client::{Builder, ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use hyper::{HeaderMap, Request};
use prost::Message;
use raft_etcd::Code;
use tokio::net::TcpStream;
use tokio::runtime::{Handle, Runtime};

use crate::harness::LONG;

/// The end of a call.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Status {
    /// The server sent this code and message.
    Sent(i32, String),
    /// The stream or the connection broke.
    Broken(String),
}

impl Status {
    pub(super) fn is(&self, code: Code) -> bool {
        matches!(self, Status::Sent(sent, _) if *sent == code as i32)
    }

    fn of(headers: &HeaderMap) -> Option<Status> {
        let text = |name| headers.get(name).map(|value| value.to_str().unwrap().to_owned());
        Some(Status::Sent(text("grpc-status")?.parse().unwrap(), text("grpc-message").unwrap_or_default()))
    }
}

impl From<h2::Error> for Status {
    fn from(error: h2::Error) -> Status {
        Status::Broken(error.to_string())
    }
}

fn wait<T>(runtime: &Handle, future: impl Future<Output = T>) -> T {
    runtime.block_on(async { tokio::time::timeout(LONG, future).await.expect("the server responds") })
}

/// Returns a message with its prefix.
pub(super) fn encode(message: &impl Message) -> Bytes {
    let mut bytes = vec![0];
    bytes.extend(u32::try_from(message.encoded_len()).unwrap().to_be_bytes());
    message.encode(&mut bytes).unwrap();
    bytes.into()
}

/// One connection. It is never opened again, so a call that succeeds shows that it has stayed open.
pub(super) struct Grpc {
    pub(super) sender: SendRequest<Bytes>,
    runtime: Runtime,
}

impl Grpc {
    pub(super) fn connect(addr: SocketAddr) -> Grpc {
        Grpc::with_window(addr, 256 << 10)
    }

    /// Connects. The server can send `window` bytes on each stream before the client reads them.
    pub(super) fn with_window(addr: SocketAddr, window: u32) -> Grpc {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let (sender, connection) = wait(runtime.handle(), async {
            let stream = TcpStream::connect(addr).await.unwrap();
            stream.set_nodelay(true).unwrap();
            let mut builder = Builder::new();
            // Unread responses must not block the others.
            builder
                .initial_connection_window_size(1 << 30)
                .initial_window_size(window)
                .handshake(stream)
                .await
                .unwrap()
        });
        runtime.spawn(connection);
        Grpc { sender, runtime }
    }

    /// Opens a stream. `method` is the name of the service and that of the method: `KV/Range`.
    pub(super) fn open(&self, method: &str) -> Call {
        let head = Request::post(format!("http://localhost/etcdserverpb.{method}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        let (head, requests) = self.sender.clone().send_request(head.body(()).unwrap(), false).unwrap();
        Call { runtime: self.runtime.handle().clone(), requests, head, body: None, unread: BytesMut::new() }
    }

    /// Sends a call's only request, without waiting for the response.
    pub(super) fn begin(&self, method: &str, request: &impl Message) -> Call {
        let mut call = self.open(method);
        // The server can refuse a call before it has the request.
        let _ = call.requests.send_data(encode(request), true);
        call
    }

    pub(super) fn call<T: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
    ) -> Result<T, Status> {
        self.begin(method, request).next()
    }
}

/// A call in flight. Dropping it cancels it.
pub(super) struct Call {
    runtime: Handle,
    requests: SendStream<Bytes>,
    head: ResponseFuture,
    body: Option<RecvStream>,
    unread: BytesMut,
}

impl Call {
    /// Queues a message in a frame of its own.
    pub(super) fn send(&mut self, message: &impl Message) {
        self.send_bytes(encode(message));
    }

    /// Queues bytes. If the call has ended, [`next`](Call::next) reports that.
    pub(super) fn send_bytes(&mut self, bytes: Bytes) {
        let _ = self.requests.send_data(bytes, false);
    }

    /// Waits until a message begins to arrive, and leaves the rest of it unread.
    pub(super) fn started(&mut self) -> Result<(), Status> {
        self.read(1)
    }

    /// Returns the next message, or the end of the call.
    pub(super) fn next<T: Message + Default>(&mut self) -> Result<T, Status> {
        self.read(5)?;
        let length = (&self.unread[1..]).get_u32() as usize;
        self.read(5 + length)?;
        Ok(T::decode(self.unread.split_to(5 + length).freeze().slice(5..)).unwrap())
    }

    /// Waits until `count` bytes are buffered.
    fn read(&mut self, count: usize) -> Result<(), Status> {
        wait(&self.runtime, async {
            if self.body.is_none() {
                let (head, body) = (&mut self.head).await?.into_parts();
                self.body = Some(body);
                Status::of(&head.headers).map_or(Ok(()), Err)?;
            }
            let body = self.body.as_mut().unwrap();
            while self.unread.len() < count {
                let Some(bytes) = body.data().await.transpose()? else {
                    let status = body.trailers().await?.as_ref().and_then(Status::of);
                    return Err(status.unwrap_or(Status::Broken("the call has no status".to_owned())));
                };
                body.flow_control().release_capacity(bytes.len())?;
                self.unread.extend_from_slice(&bytes);
            }
            Ok(())
        })
    }
}
