//! Connects to other nodes, and connects again after a failure.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::BytesMut;
use raft_driver::internal::handshake::hello::{self, Dispute, Hello, MAX_HELLO, Purpose, Welcome};
use raft_driver::internal::handshake::{Identity, Outage, Refusal};
use raft_driver::internal::{Packet, PeerEvent, Target};
use slog::{Logger, info};
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use super::frame::{put_frame, read_frame};
use super::lane::WRITE;
use super::peer::Peer;
use super::signs::{self, Signs};
use super::state::Transport;
use super::stream::Stream;

/// The shortest timeout for connecting, and for the handshake.
const CONNECT: Duration = Duration::from_secs(1);
/// The first and the longest pause before reconnecting. The pause doubles with each attempt.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));

/// Keeps a lane connected to the peer. Ends when the connection fails and the peer isn't a member.
pub(super) async fn run(transport: Arc<Transport>, peer: Arc<Peer>, purpose: Purpose, log: Logger) {
    let Some(lane) = peer.lane(purpose) else { return };
    let mut wake = peer.wake.subscribe();
    let (mut attempt, mut pause) = (0, BACKOFF.0);
    let mut was_up = false;
    loop {
        let target = peer.addresses().choose(attempt);
        let dialled = match &target {
            Some(target) => dial(&transport, &peer, purpose, target).await,
            None => Err(io::Error::new(io::ErrorKind::AddrNotAvailable, "no address is known")),
        };
        match dialled {
            Ok((stream, identity)) => {
                peer.set_error(None);
                (pause, was_up) = (BACKOFF.0, true);
                let other = if purpose == Purpose::Control { &peer.appends } else { &peer.control };
                if other.is_connected() {
                    peer.outage().on_connected(peer.id, &transport.log);
                }
                if let Some(event) = target.as_ref().and_then(|it| PeerEvent::reached(&identity, &it.addr)) {
                    // Sending fails only if the node has stopped.
                    let _ = transport.events.send(event).await;
                }
                let addr = target.as_ref().map(|target| target.addr.as_str());
                info!(log, "connected to a peer"; "addr" => addr, "lane" => ?purpose);
                peer.set_reached(target);
                let signs = Signs::agreed(transport.own.silence_ms, identity.silence_ms);
                let (reader, writer) = tokio::io::split(stream);
                let is_outdated = |packet: &Packet| peer.is_outdated(packet);
                let reason = tokio::select! {
                    failed = lane.serve(writer, signs, &is_outdated, &log) => failed,
                    gone = signs::watch(reader, signs) => gone,
                    refuted = transport.refuted(&identity) => refuted,
                };
                transport.spare.fill();
                info!(log, "lost the connection to a peer"; "reason" => %reason, "lane" => ?purpose);
                if transport.events.send(PeerEvent::Unreachable(peer.id)).await.is_err() {
                    return;
                }
            }
            Err(error) => {
                // Keep trying to reach members. Other nodes connect again themselves if they need to.
                if !peer.member.load(Ordering::Acquire) {
                    return;
                }
                attempt = attempt.wrapping_add(1);
                let is_refusal = error.kind() == io::ErrorKind::InvalidData;
                let is_expected = !is_refusal && !was_up && transport.started.elapsed() < Outage::START_GRACE;
                let error = error.to_string();
                if !is_expected {
                    let addr = target.as_ref().map(|target| target.addr.as_str());
                    peer.outage().on_failure(peer.id, addr, &error, is_refusal, &transport.log);
                }
                peer.set_error(Some(error));
            }
        }
        tokio::select! {
            () = tokio::time::sleep(jitter(pause)) => {
                pause = (pause * 2).min(BACKOFF.1).min(transport.patience);
            }
            _ = wake.changed() => {}
        }
    }
}

/// Returns between half and all of the pause. This keeps nodes that lost each other at the same time from
/// reconnecting at the same time.
fn jitter(pause: Duration) -> Duration {
    let draw = RandomState::new().build_hasher().finish() % 1024;
    pause.mul_f64(0.5 + draw as f64 / 2048.0)
}

/// Connects to the peer and performs the handshake.
///
/// # Errors
/// Returns an error if the connection fails or times out, or if one side refuses the other.
pub(super) async fn dial(
    transport: &Transport,
    peer: &Peer,
    purpose: Purpose,
    target: &Target,
) -> io::Result<(Stream, Identity)> {
    let limit = CONNECT.max(transport.patience);
    let socket = loop {
        match transport.network.dial(target, limit).await {
            Err(error) if transport.spare.release(&error) => {}
            connected => break connected?,
        }
    };
    // The receiver of a snapshot may wait for its disk.
    let patience =
        if purpose == Purpose::Snapshot { WRITE.max(transport.patience) } else { transport.patience };
    let handshake = async {
        let mut stream = socket.into_client(transport.tls().as_deref(), peer.id, patience).await?;
        let hello = Hello {
            purpose,
            from: transport.identity(peer.id),
            to: peer.id,
            dialled: Some(target.addr.clone()),
        };
        let mut buffer = BytesMut::new();
        put_frame(&mut buffer, |buffer| hello::encode(&hello, buffer))?;
        stream.write_all(&buffer).await?;
        let welcome = read_frame(&mut stream, MAX_HELLO).await?.ok_or(io::ErrorKind::UnexpectedEof)?;
        let welcome = hello::decode::<Welcome>(welcome)?;
        if let Some(finding) = welcome.finding(peer.id) {
            // Only a first start needs this, and its queue is empty.
            let _ = transport.events.try_send(PeerEvent::Responded(peer.id, finding));
        }
        let identity = welcome.check(&transport.own, &transport.cluster.borrow(), peer.id);
        if let Err(refusal) = &identity
            && let Some(dispute) = Dispute::of_refused(refusal, transport.own.id)
        {
            let _ = transport.events.try_send(PeerEvent::Dispute(dispute));
        }
        let identity = identity?;
        // A clone can respond at an earlier address of the peer, so try the next one.
        if peer.runs_twice(&identity) {
            return Err(Refusal::RunsTwice(peer.id).into());
        }
        peer.update_service_addr(&identity);
        Ok((stream, identity))
    };
    let late =
        |_| io::Error::new(io::ErrorKind::TimedOut, "the connection opened, but the peer didn't respond");
    timeout(limit, handshake).await.map_err(late)?
}
