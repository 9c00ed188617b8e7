//! The network: a gRPC service whose request embeds the core's message.
//!
//! It doesn't authenticate peers. Add TLS with client certificates before you leave the loopback interface.

use std::error::Error;
use std::net::SocketAddr;

use raft_core::Message;
use tokio::net::TcpListener;
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::task::JoinSet;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Request, Response, Status};

use generated::Envelope;
use generated::peer_client::PeerClient;
use generated::peer_server::{Peer, PeerServer};

/// The maximum size of a message. tonic's default of 4 MiB would refuse a larger entry or snapshot each time
/// that the leader sends it.
const MAX_MESSAGE: usize = 64 << 20;

/// The code of `proto/peer.proto`. The function `service` in `raft-proto/generate` generates it.
#[allow(unreachable_pub)]
mod generated {
    include!("generated/peer.rs");
}

/// Passes incoming messages to the task that drives the node.
struct Inbox {
    cluster: u64,
    messages: Sender<Message>,
}

#[tonic::async_trait]
impl Peer for Inbox {
    async fn deliver(&self, request: Request<Envelope>) -> Result<Response<()>, Status> {
        let Envelope { cluster, message } = request.into_inner();
        if cluster != self.cluster {
            return Err(Status::failed_precondition("this node belongs to another cluster"));
        }
        let message = Message::try_from(message.unwrap_or_default())
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        self.messages.send(message).await.map_err(|_| Status::unavailable("the node has stopped"))?;
        Ok(Response::new(()))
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
    Server::builder().add_service(service).serve_with_incoming(incoming).await?;
    Ok(())
}

/// Starts a task that sends messages to a peer, and returns its queue.
pub(crate) fn connect(
    cluster: u64,
    address: SocketAddr,
    tasks: &mut JoinSet<Result<(), Box<dyn Error + Send + Sync>>>,
) -> Sender<Message> {
    let (outbox, messages) = mpsc::channel(1024);
    tasks.spawn(async move {
        // Connects when the first message is sent, and reconnects after a failure.
        let channel = Endpoint::from_shared(format!("http://{address}"))?.connect_lazy();
        send(cluster, PeerClient::new(channel), messages).await;
        Ok(())
    });
    outbox
}

/// Sends messages one by one, so that they arrive in order. Drops a message that can't be sent, because Raft
/// repeats what matters.
async fn send(cluster: u64, mut client: PeerClient<Channel>, mut messages: Receiver<Message>) {
    while let Some(message) = messages.recv().await {
        if let Err(status) = client.deliver(Envelope { cluster, message: Some((&message).into()) }).await {
            eprintln!("can't send a message to node {}: {}", message.to, status.message());
        }
    }
}

#[tokio::test]
async fn a_large_entry_arrives() {
    use raft_core::{AppendEntries, Body, Entry, Index, LogPosition, NodeId, Payload, Term};

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, mut tasks) = (listener.local_addr().unwrap(), JoinSet::new());
    let (inbox, mut messages) = mpsc::channel(1);
    tasks.spawn(serve(7, listener, inbox));
    let [from, to] = [1, 2].map(|id| NodeId::new(id).unwrap());
    let payload = Payload::Normal(vec![7; 10 << 20].into());
    let entry = Entry { term: Term::new(1), index: Index::new(1), payload };
    let append =
        AppendEntries { prev: LogPosition::default(), entries: vec![entry].into(), commit: Index::ZERO };
    let message = Message { from, to, term: Term::new(1), body: Body::AppendEntries(append) };
    connect(7, address, &mut tasks).send(message.clone()).await.unwrap();
    let arrived = tokio::time::timeout(std::time::Duration::from_secs(60), messages.recv()).await.unwrap();
    assert_eq!(arrived, Some(message));
}

#[tokio::test]
async fn an_envelope_of_another_cluster_or_without_a_message_is_refused() {
    let inbox = Inbox { cluster: 7, messages: mpsc::channel(1).0 };
    for (cluster, code) in [(8, tonic::Code::FailedPrecondition), (7, tonic::Code::InvalidArgument)] {
        let request = Request::new(Envelope { cluster, message: None });
        assert_eq!(inbox.deliver(request).await.unwrap_err().code(), code);
    }
}
