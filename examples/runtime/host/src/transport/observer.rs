//! The connections of a node that waits for its [repair](raft_driver::repair). They carry only control
//! messages.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use raft_driver::internal::handshake::hello::{self, Hello, MAX_HELLO, Purpose, Welcome};
use raft_driver::internal::handshake::{Identity, Refusal};
use raft_driver::internal::{Packet, Waiting};
use raft_proto::NodeId;
use slog::{Logger, debug};
use tokio::io::{AsyncWrite, AsyncWriteExt, BufReader, split};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::frame::{MAX_FRAME, invalid, put_frame, read_frame};
use super::network;
use super::signs::{self, Signs};
use super::stream::Stream;
use super::tls::{self, Tls};
use crate::connect::connect_from;

/// Timeout for connecting, and for a handshake.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of connections.
const MAX_CONNECTIONS: usize = 64;
/// The pause after a connection couldn't be accepted.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

type RepairQuery = Box<dyn FnOnce(&mut Waiting) + Send>;

/// Passes the peers' handshakes and packets to the node, and sends its responses.
pub(crate) struct Observer {
    pub(crate) id: NodeId,
    pub(crate) tls: Option<Tls>,
    /// The addresses of the other nodes in the settings.
    pub(crate) peers: BTreeMap<NodeId, String>,
    pub(crate) questions: mpsc::Sender<RepairQuery>,
    pub(crate) log: Logger,
}

impl Observer {
    async fn ask<T: Send + 'static>(
        &self,
        question: impl FnOnce(&mut Waiting) -> T + Send + 'static,
    ) -> io::Result<T> {
        let (answer, answered) = oneshot::channel();
        let _ = self.questions.send(Box::new(|node| drop(answer.send(question(node))))).await;
        answered.await.map_err(io::Error::other)
    }

    /// Serves the peers until the future is dropped, which closes all connections.
    pub(crate) async fn run(self: &Arc<Observer>, listener: &TcpListener) {
        let mut tasks = JoinSet::new();
        for (id, addr) in self.peers.clone() {
            let this = self.clone();
            // This tells the peer the node's address, and makes it connect at once.
            tasks.spawn(async move {
                let Ok(from) = this.ask(|node| node.announcement()).await else { return };
                let hello = Hello { purpose: Purpose::Snapshot, from, to: id, dialled: None };
                this.trace(this.dial(&hello, &addr).await.map(drop));
            });
        }
        loop {
            while tasks.try_join_next().is_some() {}
            match listener.accept().await {
                Ok((stream, _)) if tasks.len() < MAX_CONNECTIONS => {
                    let this = self.clone();
                    tasks.spawn(async move { this.trace(this.serve(stream).await) });
                }
                _ => sleep(RETRY_INTERVAL).await,
            }
        }
    }

    fn trace(&self, ended: io::Result<()>) {
        if let Err(error) = ended {
            debug!(self.log, "peer connection failed"; "reason" => %error);
        }
    }

    /// Reads a peer's control messages, and responds through a connection in the other direction.
    async fn serve(&self, stream: TcpStream) -> io::Result<()> {
        let (incoming, peer, own) = timeout(TIMEOUT, self.accept(stream)).await??;
        let signs = Signs::agreed(own.silence_ms, peer.silence_ms);
        let (reader, mut writer) = split(incoming);
        let respond = async {
            let hello = Hello { purpose: Purpose::Control, from: own, to: peer.id, dialled: None };
            let mut outgoing = match (self.dial(&hello, &peer.addr).await, self.peers.get(&peer.id)) {
                (Err(_), Some(addr)) => self.dial(&hello, addr).await?,
                (dialled, _) => dialled?,
            };
            let id = peer.id;
            send_all(&mut outgoing, self.ask(move |node| node.on_connected(&peer)).await?).await?;
            let mut reader = BufReader::new(signs.expect(reader));
            while let Some(frame) = read_frame(&mut reader, MAX_FRAME).await? {
                if signs::is_sign(&frame) {
                    outgoing.write_all(&signs::FRAME).await.and(outgoing.flush().await)?;
                } else {
                    let packet = Packet::decode(frame)?;
                    send_all(&mut outgoing, self.ask(move |node| node.on_packet(id, packet)).await?).await?;
                }
            }
            Ok(())
        };
        tokio::select! {
            failed = signs::send(&mut writer, signs) => Err(failed),
            ended = respond => ended,
        }
    }

    /// Performs the handshake. Returns the peer's identity, and the one that this node has told it.
    async fn accept(&self, stream: TcpStream) -> io::Result<(Stream, Identity, Identity)> {
        let (mut stream, cert) = network::server(stream, self.tls.as_ref()).await?;
        let frame = read_frame(&mut stream, MAX_HELLO).await?.ok_or(io::ErrorKind::UnexpectedEof)?;
        let hello: Hello = hello::decode(frame)?;
        let from = hello.from.clone();
        let own = match cert {
            Some(cert) if !tls::belongs_to(&cert, from.id) => Err(Refusal::OtherCertificate(from.id)),
            _ => self.ask(move |node| node.accept(&hello)).await?,
        };
        // This node echoes the peer's keepalives, so they must be frequent enough for both.
        let own = own.map(|own| Identity { silence_ms: from.silence_ms, ..own });
        let welcome = match &own {
            Ok(own) => Welcome::Accepted(own.clone()),
            Err(refusal) => Welcome::Refused(refusal.rejection(self.id)),
        };
        send(&mut stream, |out| hello::encode(&welcome, out)).await?;
        Ok((stream, from, own?))
    }

    async fn dial(&self, hello: &Hello, addr: &str) -> io::Result<Stream> {
        Ok(dial(hello, self.tls.as_ref(), addr).await?.0)
    }
}

/// Returns the identity of the node at this address. If it refuses, the error has the kind `InvalidData`.
pub(crate) async fn identify(
    own: &Identity,
    tls: Option<&Tls>,
    to: NodeId,
    addr: &str,
) -> io::Result<Identity> {
    Ok(dial(&Hello { purpose: Purpose::Snapshot, from: own.clone(), to, dialled: None }, tls, addr).await?.1)
}

async fn dial(hello: &Hello, tls: Option<&Tls>, addr: &str) -> io::Result<(Stream, Identity)> {
    let stream = connect_from(0, addr, TIMEOUT).await?;
    stream.set_nodelay(true)?;
    let handshake = async {
        let mut stream = network::client(stream, tls, hello.to).await?;
        send(&mut stream, |out| hello::encode(hello, out)).await?;
        let frame = read_frame(&mut stream, MAX_HELLO).await?.ok_or(io::ErrorKind::UnexpectedEof)?;
        match hello::decode(frame)? {
            Welcome::Accepted(peer) => Ok((stream, peer)),
            Welcome::Refused(rejection) => Err(invalid(rejection.reason)),
        }
    };
    timeout(TIMEOUT, handshake).await?
}

async fn send_all(stream: &mut Stream, packets: Vec<Packet>) -> io::Result<()> {
    for packet in packets {
        send(stream, |out| packet.encode(out)).await?;
    }
    Ok(())
}

async fn send(stream: &mut (impl AsyncWrite + Unpin), write: impl FnOnce(&mut BytesMut)) -> io::Result<()> {
    let mut buffer = BytesMut::new();
    put_frame(&mut buffer, write)?;
    stream.write_all(&buffer).await?;
    stream.flush().await
}
