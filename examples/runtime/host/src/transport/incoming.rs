//! Accepts connections from other nodes and reads their messages.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use bytes::BytesMut;
use raft_driver::internal::handshake::Refusal;
use raft_driver::internal::handshake::hello::{self, Hello, MAX_HELLO, Purpose, Welcome};
use raft_driver::internal::{Packet, PeerEvent};
use raft_proto::NodeId;
use slog::{debug, info, o, warn};
use tokio::io::{AsyncRead, AsyncWriteExt, BufReader};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::frame::{MAX_FRAME, put_frame, read_frame};
use super::lane::Lane;
use super::network::{Listener, Socket};
use super::peer::Presence;
use super::signs::{self, Signs};
use super::state::Transport;
use super::stream::Stream;
use super::{snapshots, tls};

/// The maximum number of connections that haven't completed the handshake. The oldest one gives way to the
/// next, so a stranger who opens many of them can't keep the peers out.
const STRANGERS: usize = 64;
/// Timeout for the handshake.
const HELLO: Duration = Duration::from_secs(5);

/// Accepts connections until the node stops.
pub(super) async fn run(transport: Arc<Transport>, mut listener: Listener) {
    // Dropping a sender ends its handshake.
    let mut strangers = VecDeque::new();
    let mut fails = false;
    loop {
        match listener.accept().await {
            Ok((socket, addr)) => {
                fails = false;
                let (known, gives_way) = oneshot::channel::<()>();
                strangers.push_back(known);
                strangers.retain(|known: &oneshot::Sender<()>| !known.is_closed());
                if strangers.len() > STRANGERS {
                    strangers.pop_front();
                }
                let serving = transport.clone();
                transport.spawn(async move {
                    serve(&serving, socket, addr, gives_way).await;
                    serving.spare.fill();
                });
            }
            Err(error) if transport.spare.release(&error) => {}
            Err(error) => {
                if !std::mem::replace(&mut fails, true) {
                    warn!(transport.log, "can't accept connections"; "reason" => %error,
                        "remedy" => "if too many files are open, raise the limit (ulimit -n)");
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

async fn serve(
    transport: &Arc<Transport>,
    socket: Socket,
    addr: SocketAddr,
    gives_way: oneshot::Receiver<()>,
) {
    let shaken = tokio::select! {
        shaken = timeout(HELLO, handshake(transport, socket)) => {
            shaken.unwrap_or_else(|_| Err(io::Error::new(io::ErrorKind::TimedOut, "no handshake in time")))
        }
        _ = gives_way => Err(io::Error::other("too many connections without a handshake")),
    };
    let (stream, hello, replaced, present) = match shaken {
        Ok(accepted) => accepted,
        Err(error) => {
            let mut refusals = transport.refusals.lock().unwrap_or_else(PoisonError::into_inner);
            return refusals.on_refusing(
                &addr.to_string(),
                &error.to_string(),
                transport.started.elapsed(),
                &transport.log,
            );
        }
    };
    let log = transport.log.new(o!("peer" => hello.from.id.get()));
    let ended = match hello.purpose {
        Purpose::Control | Purpose::Appends => {
            debug!(log, "peer connected"; "addr" => %addr, "lane" => ?hello.purpose);
            // Sending fails only if the node has stopped.
            let _ = transport.events.send(PeerEvent::connected(&hello.from)).await;
            if let Some(event) = hello.dialled.as_ref().and_then(|it| PeerEvent::reached(&transport.own, it))
            {
                let _ = transport.events.send(event).await;
            }
            let signs = Signs::agreed(transport.own.silence_ms, hello.from.silence_ms);
            let (reader, mut writer) = tokio::io::split(stream);
            tokio::select! {
                // No further message of a refuted node may be read.
                biased;
                refuted = transport.refuted(&hello.from) => Err(refuted),
                () = replaced => Err(io::Error::other("replaced by a newer connection")),
                failed = signs::send(&mut writer, signs) => Err(failed),
                ended = read_messages(transport, signs.expect(reader), hello.from.id) => ended,
            }
        }
        Purpose::Snapshot => tokio::select! {
            biased;
            // The core would take the snapshot for one of its own cluster.
            refuted = transport.refuted(&hello.from) => Err(refuted),
            ended = snapshots::receive(transport, stream, &hello.from, &log) => ended,
        },
    };
    drop(present);
    if transport.peer(hello.from.id).is_none_or(|peer| peer.present().is_none()) {
        let _ = transport.events.send(PeerEvent::Disconnected(hello.from.id)).await;
    }
    match ended {
        Ok(()) => debug!(log, "peer connection closed"),
        Err(error) => info!(log, "peer connection failed"; "reason" => %error),
    }
}

/// Performs the handshake. For a message connection, the returned future completes when the peer opens a
/// newer one.
async fn handshake(
    transport: &Arc<Transport>,
    socket: Socket,
) -> io::Result<(Stream, Hello, impl Future<Output = ()> + use<>, Presence)> {
    let (mut stream, cert) = socket.into_server(transport.tls().as_deref(), transport.patience).await?;
    let frame = read_frame(&mut stream, MAX_HELLO).await?.ok_or(io::ErrorKind::UnexpectedEof)?;
    let decoded = hello::decode::<Hello>(frame);
    let checked = decoded.and_then(|hello| {
        if cert.is_some_and(|cert| !tls::belongs_to(&cert, hello.from.id)) {
            return Err(Refusal::OtherCertificate(hello.from.id));
        }
        check(transport, &hello).map(|()| hello)
    });
    // Register the connection before responding. The peer may reconnect as soon as it has the response, and
    // that connection must count as the newer one.
    let checked = checked.and_then(|hello| Ok((register(transport, &hello)?, hello)));
    // Don't respond to a client that uses another protocol.
    if !matches!(checked, Err(Refusal::NotThisProtocol)) {
        let welcome = match &checked {
            Ok((_, hello)) => Welcome::Accepted(transport.identity(hello.from.id)),
            Err(refusal) => Welcome::Refused(refusal.rejection(transport.own.id)),
        };
        let mut buffer = BytesMut::new();
        put_frame(&mut buffer, |buffer| hello::encode(&welcome, buffer))?;
        stream.write_all(&buffer).await?;
        stream.flush().await?;
    }
    let ((present, replaced), hello) = checked?;
    let replaced = async move {
        match replaced {
            Some(replaced) => replaced.await,
            None => std::future::pending().await,
        }
    };
    Ok((stream, hello, replaced, present))
}

fn check(transport: &Transport, hello: &Hello) -> Result<(), Refusal> {
    let runs_twice = transport.peer(hello.from.id).is_some_and(|it| it.runs_twice(&hello.from));
    hello.admit(&transport.own, &transport.cluster.borrow(), runs_twice).inspect_err(|refusal| {
        if let Some(dispute) = hello.dispute(refusal, transport.own.id) {
            // If the queue is full, the peer's next attempt reports it.
            let _ = transport.events.try_send(PeerEvent::Dispute(dispute));
        }
    })
}

/// Registers a peer, and its connection if that is for messages.
///
/// # Errors
/// Returns an error if too many nodes that aren't members are connected.
fn register(
    transport: &Arc<Transport>,
    hello: &Hello,
) -> Result<(Presence, Option<impl Future<Output = ()> + use<>>), Refusal> {
    let peer = transport.peer_for(&hello.from).ok_or(Refusal::TooManyGuests)?;
    let present = peer.admit(hello.from.directory, hello.from.process);
    let present = present.ok_or(Refusal::RunsTwice(hello.from.id))?;
    Transport::told(&peer, &hello.from);
    peer.update_service_addr(&hello.from);
    // The future doesn't keep the peer alive.
    Ok((present, peer.lane(hello.purpose).map(Lane::arrived)))
}

async fn read_messages(
    transport: &Transport,
    stream: impl AsyncRead + Unpin,
    from: NodeId,
) -> io::Result<()> {
    let mut stream = BufReader::with_capacity(64 << 10, stream);
    while let Some(frame) = read_frame(&mut stream, MAX_FRAME).await? {
        if signs::is_sign(&frame) {
            continue;
        }
        let packet = Packet::decode(frame)?.sent_by(from)?;
        if transport.links.is_cut(from, transport.own.id) {
            continue;
        }
        if let Packet::Message(group, message) = &packet {
            transport.recorder.received(*group, message, from);
            transport.round_trips.received(*group, message);
        }
        // If the queue is full, only this peer has to wait.
        if transport.events.send(PeerEvent::Packet(from, packet)).await.is_err() {
            break;
        }
    }
    Ok(())
}
