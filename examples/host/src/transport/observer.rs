//! The connections of a node that waits for its [repair](raft_driver::repair). They carry only control
//! messages.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::BytesMut;
use raft_driver::GroupId;
use raft_driver::driver::Relay;
use raft_driver::repair::Repair;
use raft_proto::{Message, NodeId};
use slog::{Logger, debug};
use tokio::io::{AsyncWrite, AsyncWriteExt, BufReader, split};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::frame::{MAX_FRAME, invalid, put_frame, read_frame};
use super::hello::{self, Hello, Identity, MAX_HELLO, Purpose, Welcome};
use super::packet::Packet;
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

/// Passes the peers' messages to a [`Repair`], and sends its requests.
pub(crate) struct Observer {
    pub(crate) own: Identity,
    pub(crate) tls: Option<Tls>,
    /// The addresses of the other nodes in the settings.
    pub(crate) peers: BTreeMap<NodeId, String>,
    pub(crate) repair: Mutex<Repair>,
    pub(crate) log: Logger,
}

impl Observer {
    pub(crate) fn repair(&self) -> MutexGuard<'_, Repair> {
        self.repair.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Serves the peers until the future is dropped, which closes all connections.
    pub(crate) async fn run(self: &Arc<Observer>, listener: &TcpListener) {
        let mut tasks = JoinSet::new();
        for (id, addr) in self.peers.clone() {
            let this = self.clone();
            // This tells the peer the node's address, and makes it connect at once.
            tasks.spawn(async move {
                let hello = Hello { purpose: Purpose::Snapshot, from: this.own.clone(), to: id };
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
            let hello = Hello { purpose: Purpose::Control, from: own, to: peer.id };
            let mut outgoing = match (self.dial(&hello, &peer.addr).await, self.peers.get(&peer.id)) {
                (Err(_), Some(addr)) => self.dial(&hello, addr).await?,
                (dialled, _) => dialled?,
            };
            if peer.protocol > 0 {
                send(&mut outgoing, |out| Packet::Relay(GroupId::FIRST, Relay::ListGroups).encode(out))
                    .await?;
                let requests = self.repair().requests(peer.id);
                send_all(&mut outgoing, requests).await?;
            }
            let mut reader = BufReader::new(signs.expect(reader));
            while let Some(frame) = read_frame(&mut reader, MAX_FRAME).await? {
                if signs::is_sign(&frame) {
                    outgoing.write_all(&signs::FRAME).await.and(outgoing.flush().await)?;
                } else {
                    send_all(&mut outgoing, self.handle(peer.id, Packet::decode(frame)?)).await?;
                }
            }
            Ok(())
        };
        tokio::select! {
            failed = signs::send(&mut writer, signs) => Err(failed),
            ended = respond => ended,
        }
    }

    /// Returns the requests with which to respond to a packet.
    fn handle(&self, from: NodeId, packet: Packet) -> Vec<(GroupId, Message)> {
        match packet {
            Packet::Message(group, message) if message.from == from => {
                self.repair().step(group, &message).map(|request| (group, request)).into_iter().collect()
            }
            Packet::Relay(_, Relay::Groups(list)) => self.repair().on_groups(from, *list),
            _ => Vec::new(),
        }
    }

    /// Performs the handshake. Returns the peer's identity, and the one that this node has told it.
    async fn accept(&self, stream: TcpStream) -> io::Result<(Stream, Identity, Identity)> {
        let (mut stream, cert): (Stream, _) = match &self.tls {
            Some(tls) => tls.accept(stream).await.map(|(stream, cert)| (stream, Some(cert)))?,
            None => (Box::new(stream), None),
        };
        let frame = read_frame(&mut stream, MAX_HELLO).await?.ok_or(io::ErrorKind::UnexpectedEof)?;
        let Hello { purpose, from, to } = hello::decode(frame)?;
        let is_peer = cert.is_none_or(|cert| tls::belongs_to(&cert, from.id))
            && (to, &from.cluster) == (self.own.id, &self.own.cluster)
            && self.repair().admits(from.cluster_uid, from.your_directory);
        if !is_peer || purpose != Purpose::Control {
            let reason = format!("node {} can't use its files, and waits for its repair", self.own.id);
            send(&mut stream, |out| hello::encode(&Welcome::Refused(reason), out)).await?;
            return Err(invalid(format!("refused the lane {purpose:?} of node {}", from.id)));
        }
        let own = Identity {
            // With another directory, the leader would retire the one that is still in place.
            directory: from.your_directory.unwrap_or(self.own.directory),
            // This node echoes the peer's keepalives, so they must be frequent enough for both.
            silence_ms: from.silence_ms,
            ..self.own.clone()
        };
        send(&mut stream, |out| hello::encode(&Welcome::Accepted(own.clone()), out)).await?;
        Ok((stream, from, own))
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
    Ok(dial(&Hello { purpose: Purpose::Snapshot, from: own.clone(), to }, tls, addr).await?.1)
}

async fn dial(hello: &Hello, tls: Option<&Tls>, addr: &str) -> io::Result<(Stream, Identity)> {
    let stream = connect_from(0, addr, TIMEOUT).await?;
    stream.set_nodelay(true)?;
    let handshake = async {
        let mut stream: Stream = match tls {
            Some(tls) => tls.connect(stream, hello.to).await?,
            None => Box::new(stream),
        };
        send(&mut stream, |out| hello::encode(hello, out)).await?;
        let frame = read_frame(&mut stream, MAX_HELLO).await?.ok_or(io::ErrorKind::UnexpectedEof)?;
        match hello::decode(frame)? {
            Welcome::Accepted(peer) => Ok((stream, peer)),
            Welcome::Refused(reason) => Err(invalid(reason)),
        }
    };
    timeout(TIMEOUT, handshake).await?
}

async fn send_all(stream: &mut Stream, messages: Vec<(GroupId, Message)>) -> io::Result<()> {
    for (group, message) in messages {
        send(stream, |out| Packet::Message(group, message).encode(out)).await?;
    }
    Ok(())
}

async fn send(stream: &mut (impl AsyncWrite + Unpin), write: impl FnOnce(&mut BytesMut)) -> io::Result<()> {
    let mut buffer = BytesMut::new();
    put_frame(&mut buffer, write).map_err(|_| io::ErrorKind::InvalidData)?;
    stream.write_all(&buffer).await?;
    stream.flush().await
}
