//! The network: a gRPC service with one stream of the core's messages to each peer.
//!
//! It doesn't authenticate peers. Add TLS with client certificates before you leave the loopback interface.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use raft_core::{Message, NodeId};
use tokio::net::TcpListener;
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Request, Response, Status, Streaming};

use generated::Envelope;
use generated::peer_client::PeerClient;
use generated::peer_server::{Peer, PeerServer};

/// The maximum size of a message. tonic's default of 4 MiB would refuse a larger entry or snapshot each time
/// that the leader sends it.
const MAX_MESSAGE: usize = 64 << 20;

// TCP doubles its pauses during an outage, and would resume up to a minute after its end. These limits make
// the client start over instead.

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The time between two keepalives of the server.
const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(500);
/// The time without a keepalive after which the client pings, and the time for the reply. Pings alone would
/// break a slow link that works, because they wait behind up to 1 MiB of messages.
const PING_INTERVAL: Duration = Duration::from_secs(3);
const PING_TIMEOUT: Duration = Duration::from_secs(1);

/// The code of `proto/peer.proto`. The function `service` in `raft-proto/generate` generates it.
#[allow(unreachable_pub)]
mod generated {
    include!("generated/peer.rs");
}

/// Passes incoming messages to the task that drives the node.
#[derive(Clone)]
struct Inbox {
    cluster: u64,
    messages: Sender<Message>,
}

#[tonic::async_trait]
impl Peer for Inbox {
    type DeliverStream = ReceiverStream<Result<(), Status>>;

    async fn deliver(
        &self,
        request: Request<Streaming<Envelope>>,
    ) -> Result<Response<Self::DeliverStream>, Status> {
        let (inbox, (responses, stream)) = (self.clone(), mpsc::channel(1));
        tokio::spawn(async move {
            let keep_alive = async {
                while responses.send(Ok(())).await.is_ok() {
                    tokio::time::sleep(KEEPALIVE_INTERVAL).await;
                }
            };
            tokio::select! {
                () = keep_alive => {}
                received = inbox.receive_all(request.into_inner()) => drop(responses.send(received).await),
            }
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }
}

impl Inbox {
    async fn receive_all(&self, mut stream: Streaming<Envelope>) -> Result<(), Status> {
        while let Some(envelope) = stream.message().await? {
            self.receive(envelope).await?;
        }
        Ok(())
    }

    async fn receive(&self, Envelope { cluster, message }: Envelope) -> Result<(), Status> {
        if cluster != self.cluster {
            return Err(Status::failed_precondition("this node belongs to another cluster"));
        }
        let message = Message::try_from(message.unwrap_or_default())
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        self.messages.send(message).await.map_err(|_| Status::unavailable("the node has stopped"))
    }
}

/// Runs the gRPC server of a node.
pub(crate) async fn serve(
    cluster: u64,
    listener: TcpListener,
    inbox: Sender<Message>,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let service = PeerServer::new(Inbox { cluster, messages: inbox }).max_decoding_message_size(MAX_MESSAGE);
    // Disable Nagle's algorithm, which would delay the small responses.
    let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
    // Without pings of its own, the server would keep each stream whose end it has missed.
    let mut server = Server::builder().http2_keepalive_interval(Some(3 * PING_INTERVAL));
    server.add_service(service).serve_with_incoming(incoming).await?;
    Ok(())
}

/// Starts a task that sends messages to a peer, and returns its queue. `broken` gets the peer's id whenever
/// the connection fails.
pub(crate) fn connect(
    cluster: u64,
    address: SocketAddr,
    broken: Sender<NodeId>,
    tasks: &mut JoinSet<Result<(), Box<dyn Error + Send + Sync>>>,
) -> Sender<Message> {
    let (outbox, messages) = mpsc::channel(1024);
    tasks.spawn(async move {
        // Connects when the first message is sent, and reconnects after a failure.
        let channel = Endpoint::from_shared(format!("http://{address}"))?
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT)
            .connect_lazy();
        send(cluster, PeerClient::new(channel), messages, broken).await;
        Ok(())
    });
    outbox
}

/// Streams the messages. If the stream fails, the next message opens another one. Those in flight are lost,
/// and Raft repeats what matters.
async fn send(
    cluster: u64,
    mut client: PeerClient<Channel>,
    mut messages: Receiver<Message>,
    broken: Sender<NodeId>,
) {
    while let Some(first) = messages.recv().await {
        let (peer, (stream, envelopes)) = (first.to, mpsc::channel(16));
        let messages = &mut messages;
        let feed = async move {
            let mut next = Some(first);
            while let Some(message) = next
                && stream.send(Envelope { cluster, message: Some((&message).into()) }).await.is_ok()
            {
                next = messages.recv().await;
            }
            Ok(())
        };
        let call = async {
            let mut keepalives = client.deliver(ReceiverStream::new(envelopes)).await?.into_inner();
            // They count only once they are read.
            while keepalives.message().await?.is_some() {}
            Ok(())
        };
        if let Err(status) = tokio::try_join!(call, feed) {
            eprintln!("can't send messages to node {peer}: {}", describe(&status));
            // Fails only if the node has stopped.
            let _ = broken.send(peer).await;
        }
    }
}

/// Returns the message of an error with its deepest source. Alone, it may only say "http2 error".
fn describe(status: &Status) -> String {
    match std::iter::successors(status.source(), |error| (*error).source()).last() {
        Some(source) => format!("{}: {source}", status.message()),
        None => status.message().to_owned(),
    }
}

/// The peer's responses never arrive, as on a link with an endless round trip.
#[tokio::test]
async fn no_message_waits_for_the_one_before() {
    use raft_core::{Body, Term};

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut server = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (relay, mut tasks) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), JoinSet::new());
    let (inbox, mut messages) = mpsc::channel(1);
    tasks.spawn(serve(7, listener, inbox));
    let outbox = connect(7, relay.local_addr().unwrap(), mpsc::channel(1).0, &mut tasks);
    tasks.spawn(async move {
        tokio::io::copy(&mut relay.accept().await?.0, &mut server).await?;
        Ok(())
    });
    let [from, to] = [1, 2].map(|id| NodeId::new(id).unwrap());
    for term in (1..=20).map(Term::new) {
        outbox.send(Message { from, to, term, body: Body::TimeoutNow }).await.unwrap();
        let arrived = tokio::time::timeout(Duration::from_secs(60), messages.recv()).await.unwrap();
        assert_eq!(arrived.unwrap().term, term);
    }
}

#[tokio::test]
async fn an_attempt_to_connect_ends_long_before_the_system_gives_up() {
    use raft_core::{Body, Term};
    use tokio::time::timeout;

    // Once the queue of a listener is full, Linux drops further requests, as a partition would.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let listener = socket.listen(1).unwrap();
    let (address, mut queued, mut tasks) = (listener.local_addr().unwrap(), Vec::new(), JoinSet::new());
    while let Ok(Ok(stream)) = timeout(CONNECT_TIMEOUT / 5, tokio::net::TcpStream::connect(address)).await {
        queued.push(stream);
    }
    let (outbox, [from, to]) =
        (connect(7, address, mpsc::channel(1).0, &mut tasks), [1, 2].map(|id| NodeId::new(id).unwrap()));
    // The first attempt takes fewer messages than these, and only the next one takes the rest.
    for _ in 0..20 {
        outbox.send(Message { from, to, term: Term::new(1), body: Body::TimeoutNow }).await.unwrap();
    }
    assert!(timeout(Duration::from_secs(60), outbox.reserve_many(outbox.max_capacity())).await.is_ok());
}

#[tokio::test]
async fn a_broken_connection_is_reported() {
    use raft_core::{Body, Term};

    let (listener, mut tasks) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), JoinSet::new());
    let ((broken, mut reports), [from, to]) = (mpsc::channel(1), [1, 2].map(|id| NodeId::new(id).unwrap()));
    let outbox = connect(7, listener.local_addr().unwrap(), broken, &mut tasks);
    outbox.send(Message { from, to, term: Term::new(1), body: Body::TimeoutNow }).await.unwrap();
    drop(listener.accept().await.unwrap());
    assert_eq!(tokio::time::timeout(Duration::from_secs(60), reports.recv()).await.unwrap(), Some(to));
}

#[cfg(test)]
fn append_of(bytes: usize) -> Message {
    use raft_core::{AppendEntries, Body, Entry, Index, LogPosition, Payload, Term};

    let [from, to] = [1, 2].map(|id| NodeId::new(id).unwrap());
    let payload = Payload::Normal(vec![7; bytes].into());
    let entry = Entry { term: Term::new(1), index: Index::new(1), payload };
    let append =
        AppendEntries { prev: LogPosition::default(), entries: vec![entry].into(), commit: Index::ZERO };
    Message { from, to, term: Term::new(1), body: Body::AppendEntries(append) }
}

#[tokio::test]
async fn a_large_entry_arrives() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, mut tasks) = (listener.local_addr().unwrap(), JoinSet::new());
    let (inbox, mut messages) = mpsc::channel(1);
    tasks.spawn(serve(7, listener, inbox));
    let message = append_of(10 << 20);
    connect(7, address, mpsc::channel(1).0, &mut tasks).send(message.clone()).await.unwrap();
    let arrived = tokio::time::timeout(Duration::from_secs(60), messages.recv()).await.unwrap();
    assert_eq!(arrived, Some(message));
}

/// The entry takes 6 s, and a ping would wait behind it.
#[tokio::test]
async fn an_entry_crosses_a_slow_link() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (relay, mut tasks) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), JoinSet::new());
    let (inbox, mut messages) = mpsc::channel(1);
    tasks.spawn(serve(7, listener, inbox));
    let outbox = connect(7, relay.local_addr().unwrap(), mpsc::channel(1).0, &mut tasks);
    outbox.send(append_of(600_000)).await.unwrap();
    let (mut from_client, mut to_client) = relay.accept().await.unwrap().0.into_split();
    let (mut from_server, mut to_server) = server.into_split();
    let uplink = async {
        let mut part = [0; 5_000];
        while let Ok(count @ 1..) = from_client.read(&mut part).await {
            tokio::time::sleep(Duration::from_millis(50)).await;
            to_server.write_all(&part[..count]).await.unwrap();
        }
    };
    tokio::select! {
        arrived = messages.recv() => assert_eq!(arrived, Some(append_of(600_000))),
        () = uplink => panic!("the client has closed the connection"),
        _ = tokio::io::copy(&mut from_server, &mut to_client) => panic!("the connection has ended"),
    }
    // The client must not have given up while the link still held the entry's end.
    let ended = tokio::time::timeout(Duration::from_millis(100), relay.accept());
    outbox.send(append_of(1)).await.unwrap();
    assert!(ended.await.is_err(), "the client has connected again");
}

#[tokio::test]
async fn a_silent_connection_ends_soon_and_its_error_has_the_cause() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, mut tasks) = (listener.local_addr().unwrap(), JoinSet::new());
    let outbox = connect(7, address, mpsc::channel(1).0, &mut tasks);
    tasks.spawn(async move {
        loop {
            outbox.send(append_of(1)).await?;
            tokio::time::sleep(KEEPALIVE_INTERVAL).await;
        }
    });
    let _silent = listener.accept().await.unwrap();
    tokio::time::timeout(Duration::from_secs(15), listener.accept()).await.unwrap().unwrap();

    drop(listener);
    let mut client =
        PeerClient::new(Endpoint::from_shared(format!("http://{address}")).unwrap().connect_lazy());
    let refused = describe(&client.deliver(tokio_stream::empty()).await.unwrap_err());
    assert!(refused.contains("refused"), "{refused}");
}

#[tokio::test]
async fn an_envelope_of_another_cluster_or_without_a_message_is_refused() {
    let inbox = Inbox { cluster: 7, messages: mpsc::channel(1).0 };
    for (cluster, code) in [(8, tonic::Code::FailedPrecondition), (7, tonic::Code::InvalidArgument)] {
        assert_eq!(inbox.receive(Envelope { cluster, message: None }).await.unwrap_err().code(), code);
    }
}
