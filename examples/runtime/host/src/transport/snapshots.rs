//! Snapshot transfer. Snapshots use separate connections, so that a large one doesn't delay heartbeats.
//!
//! ```text
//! sender                          receiver
//! hello (snapshot)           →
//!                            ←    welcome
//! group, InstallSnapshot     →
//!                            ←    continue after N bytes | already present | refused, with the reason
//! chunk, chunk, …, empty     →    into a file
//!                            ←    complete and verified | refused, with the reason
//! ```
//!
//! The receiver's core gets the message only after the file is complete, verified and flushed. Both sides
//! keep only a few chunks in memory, however large the file is.
//!
//! A state machine on disk writes its state [directly](super::streamed) to the connection. A snapshot from a
//! file is sent only once, if possible:
//!
//! * If the connection breaks, the receiver keeps the file for a while, and any node that has the same
//!   snapshot can continue.
//! * A leader that is replaced finishes its transfer. Meanwhile the receiver refuses the snapshot of the next
//!   leader, which then sees what is still missing. A snapshot holds only committed entries, so it doesn't
//!   matter who sends it: see [`Driver::step`](crate::driver::Driver::step).

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft_driver::disk::snapshot::{SnapshotDescriptor, SnapshotError, SnapshotReader, SnapshotReceiver};
use raft_driver::internal::handshake::Identity;
use raft_driver::internal::handshake::hello::Purpose;
use raft_driver::internal::{Packet, PeerEvent};
use raft_driver::{GroupId, WriteSnapshot};
use raft_proto::{Body, Message, Snapshot};
use slog::{Logger, info, warn};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::frame::{invalid, put_frame, read_frame};
use super::network::Network;
use super::outgoing::dial;
use super::peer::Peer;
use super::signs::{self, Attentive, Signs};
use super::state::Transport;
use super::stream::Stream;
use super::streamed::{self, Spool};

/// The size of the chunks.
const CHUNK: usize = 256 << 10;
/// The number of chunks buffered between network and disk.
const CHUNKS_WAITING: usize = 4;
/// The maximum size of the `InstallSnapshot` message and of the responses.
const MAX_HEAD: usize = 64 << 10;
/// Timeout for a transfer that makes no progress, and for each response except the last.
const STEP: Duration = Duration::from_secs(10);
/// Timeout for each chunk that a state machine writes.
const PRODUCE: Duration = Duration::from_secs(60);
/// Timeout for the receiver to verify and flush the file.
const VERIFY: Duration = Duration::from_secs(300);
/// The time for which the receiver keeps the file of a transfer that broke off.
const KEPT: Duration = Duration::from_secs(60);
/// The longest time for restoring a state machine before the next snapshot is accepted.
const RESTORE: Duration = Duration::from_secs(60);

const CONTINUE: u8 = 0;
const ALREADY_PRESENT: u8 = 1;
const REFUSED: u8 = 2;

/// Sends the snapshot in a group's message to the peer, and reports the result to the core. `state` writes a
/// snapshot that has no file.
pub(super) async fn send(
    transport: Arc<Transport>,
    peer: Arc<Peer>,
    group: GroupId,
    message: Message,
    state: Option<WriteSnapshot>,
    log: Logger,
) {
    // The groups take turns.
    let turn = peer.stream.lock().await;
    let start = Instant::now();
    let sent = stream(&transport, &peer, group, &message, state).await;
    peer.counters.snapshot_bytes.store(0, Ordering::Relaxed);
    drop(turn);
    match &sent {
        Ok(bytes) => {
            peer.counters.snapshots_sent.fetch_add(1, Ordering::Relaxed);
            let millis = start.elapsed().as_millis();
            info!(log, "sent a snapshot"; "bytes" => bytes, "ms" => %millis, "index" => snapshot_index(&message));
        }
        Err(error) => {
            peer.counters.snapshots_failed.fetch_add(1, Ordering::Relaxed);
            warn!(log, "can't send a snapshot"; "reason" => %error, "index" => snapshot_index(&message));
            // Errors of the network have another type.
            if let Some(error) = error.get_ref().and_then(|error| error.downcast_ref::<SnapshotError>()) {
                if let Ok(file) = descriptor(&message) {
                    transport.store.group(group).note_failure(&file, error);
                }
                let _ = transport.events.send(PeerEvent::SnapshotDamaged(group)).await;
            }
        }
    }
    peer.streaming().remove(&group);
    // Sending fails only if the node has stopped.
    let _ = transport.events.send(PeerEvent::SnapshotSent { group, to: peer.id, ok: sent.is_ok() }).await;
}

fn snapshot_index(message: &Message) -> u64 {
    snapshot(message).map_or(0, |snapshot| snapshot.metadata.index.get())
}

fn snapshot(message: &Message) -> io::Result<&Snapshot> {
    match &message.body {
        Body::InstallSnapshot(install) => Ok(&install.snapshot),
        _ => Err(invalid("not a snapshot")),
    }
}

fn descriptor(message: &Message) -> io::Result<SnapshotDescriptor> {
    SnapshotDescriptor::of(snapshot(message)?).map_err(io::Error::other)
}

/// The bytes to send.
enum Source {
    File(Box<SnapshotReader>),
    Machine(WriteSnapshot),
}

impl Source {
    /// Passes all chunks after the first `skipped` bytes to `send`. This blocks.
    fn produce(self, skipped: u64, mut send: impl FnMut(Bytes) -> io::Result<()>) -> io::Result<()> {
        let mut file = match self {
            Source::File(file) => file,
            Source::Machine(write) => return streamed::produce(write, CHUNK, send),
        };
        file.skip(skipped).map_err(io::Error::other)?;
        while let Some(chunk) = file.next_chunk(CHUNK).map_err(io::Error::other)? {
            send(chunk)?;
        }
        Ok(())
    }
}

/// Performs a transfer. Returns the number of bytes that it has sent.
async fn stream(
    transport: &Transport,
    peer: &Peer,
    group: GroupId,
    message: &Message,
    state: Option<WriteSnapshot>,
) -> io::Result<u64> {
    let source = match state {
        Some(write) => Source::Machine(write),
        // Open the file first. Once open, it can be sent completely even if a later snapshot replaces it.
        None => {
            let file = transport.store.group(group).send(&descriptor(message)?);
            Source::File(Box::new(file.map_err(io::Error::other)?))
        }
    };
    // The source is used and dropped on another thread, because either can take long.
    let (begin, begun) = oneshot::channel();
    let (chunks, produced) = mpsc::channel(CHUNKS_WAITING);
    transport.network.spawn_blocking(move |mut waiter| {
        let Ok(skipped) = waiter.wait(begun) else { return };
        let send = |chunk| waiter.wait(chunks.send(Ok(chunk))).map_err(|_| io::ErrorKind::BrokenPipe.into());
        let end = source.produce(skipped, send).map(|()| Bytes::new());
        let _ = waiter.wait(chunks.send(end));
    });
    let target = peer.target().ok_or(io::ErrorKind::AddrNotAvailable)?;
    let (stream, identity) = dial(transport, peer, Purpose::Snapshot, &target).await?;
    let (reader, mut writer) = tokio::io::split(stream);
    let mut reader = Signs::agreed(transport.own.silence_ms, identity.silence_ms).expect(reader);
    let mut buffer = BytesMut::new();
    let packet = Packet::Message(group, message.clone());
    put_frame(&mut buffer, |buffer| packet.encode(buffer))?;
    write(&mut writer, &mut buffer).await?;
    let Answer::Continue(skipped) = within(STEP, answer(&mut reader)).await? else {
        return within(STEP, answer(&mut reader)).await.map(|_| 0);
    };
    let _ = begin.send(skipped);
    let present = &peer.counters.snapshot_bytes;
    present.store(skipped, Ordering::Relaxed);
    let sending = async {
        send_chunks(produced, &mut writer, present).await?;
        tokio::time::sleep(VERIFY).await;
        Err(late())
    };
    tokio::select! {
        biased;
        // This comes early only if the receiver refuses the snapshot.
        answered = answer(&mut reader) => answered.map(drop)?,
        failed = sending => failed?,
    }
    Ok(present.load(Ordering::Relaxed).saturating_sub(skipped))
}

/// Sends chunks up to the empty one, and adds their sizes to `sent`.
async fn send_chunks(
    mut chunks: mpsc::Receiver<io::Result<Bytes>>,
    writer: &mut (impl AsyncWrite + Unpin),
    sent: &AtomicU64,
) -> io::Result<()> {
    let mut buffer = BytesMut::new();
    loop {
        let chunk = chunks.recv().await.ok_or_else(|| io::Error::other("writing the state panicked"))??;
        put_frame(&mut buffer, |buffer| buffer.extend_from_slice(&chunk))?;
        write(writer, &mut buffer).await?;
        if chunk.is_empty() {
            return Ok(());
        }
        sent.fetch_add(chunk.len() as u64, Ordering::Relaxed);
    }
}

fn late() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "the peer took too long")
}

async fn within<T>(limit: Duration, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(limit, step).await.map_err(|_| late())?
}

/// Writes, flushes and empties the buffer. It may take long, as long as each [`STEP`] has progress.
async fn write(writer: &mut (impl AsyncWrite + Unpin), buffer: &mut BytesMut) -> io::Result<()> {
    let mut rest = &buffer[..];
    while !rest.is_empty() {
        if within(STEP, writer.write_buf(&mut rest)).await? == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
    }
    buffer.clear();
    within(STEP, writer.flush()).await
}

/// A response of the receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    /// Everything is right so far, and the receiver has this many bytes of the file.
    Continue(u64),
    AlreadyPresent,
}

/// Reads the peer's response, after any signs of life.
///
/// # Errors
/// Returns an error if the peer refuses the snapshot, falls silent or sends an invalid response.
async fn answer(reader: &mut (impl AsyncRead + Unpin)) -> io::Result<Answer> {
    loop {
        let frame = read_frame(reader, MAX_HEAD).await?.ok_or(io::ErrorKind::UnexpectedEof)?;
        if signs::is_sign(&frame) {
            continue;
        }
        return match frame.split_first() {
            Some((&CONTINUE, mut rest)) => rest.try_get_u64().map(Answer::Continue).map_err(invalid),
            Some((&ALREADY_PRESENT, _)) => Ok(Answer::AlreadyPresent),
            Some((&REFUSED, reason)) => Err(io::Error::other(format!(
                "the peer refused the snapshot: {}",
                String::from_utf8_lossy(reason)
            ))),
            _ => Err(invalid("invalid response")),
        };
    }
}

async fn reply(writer: &mut (impl AsyncWrite + Unpin), answer: Result<Answer, &str>) -> io::Result<()> {
    let mut buffer = BytesMut::new();
    put_frame(&mut buffer, |buffer| match answer {
        Ok(Answer::Continue(from)) => {
            buffer.put_u8(CONTINUE);
            buffer.put_u64(from);
        }
        Ok(Answer::AlreadyPresent) => buffer.put_u8(ALREADY_PRESENT),
        Err(reason) => {
            buffer.put_u8(REFUSED);
            buffer.extend_from_slice(reason.as_bytes());
        }
    })?;
    write(writer, &mut buffer).await
}

/// Receives a snapshot and passes its message to the core. Only one snapshot is received at a time.
pub(super) async fn receive(
    transport: &Arc<Transport>,
    stream: Stream,
    from: &Identity,
    log: &Logger,
) -> io::Result<()> {
    let signs = Signs::agreed(transport.own.silence_ms, from.silence_ms);
    let (mut reader, mut writer) = tokio::io::split(stream);
    let head = within(STEP, read_frame(&mut reader, MAX_HEAD)).await?;
    let packet = Packet::decode(head.ok_or(io::ErrorKind::UnexpectedEof)?)?;
    let Packet::Message(group, mut message) = packet else { return Err(invalid("not a snapshot")) };
    if message.from != from.id || message.to != transport.own.id {
        return Err(invalid("the snapshot has a wrong sender or recipient"));
    }
    let (store, inbox) = (transport.store.group(group), &transport.inbox);
    let is_streamed = streamed::is_announced(snapshot(&message)?);
    let known = if is_streamed { None } else { Some(descriptor(&message)?) };
    let turn = signs::during(&mut writer, signs, timeout(STEP / 2, inbox.broken.lock())).await;
    let Ok(mut broken) = turn else {
        return reply(&mut writer, Err("another snapshot is being received")).await;
    };
    let index = snapshot_index(&message);
    let refuse = |error: SnapshotError| {
        warn!(log, "refused a snapshot"; "index" => index, "reason" => %error);
        // If the queue is full, the leader's next attempt reports it.
        let _ = PeerEvent::of_unstored_snapshot(group, &error)
            .map(|event| transport.events.try_send(event).is_ok());
        error.to_string()
    };
    if known.is_some_and(|descriptor| store.has(&descriptor)) {
        reply(&mut writer, Ok(Answer::AlreadyPresent)).await?;
    } else if inbox.restoring().get(&group).is_some_and(|since| since.elapsed() < RESTORE) {
        // The leader may not need to send this one any more.
        return reply(&mut writer, Err("an earlier snapshot is being restored")).await;
    } else if let Some(descriptor) = known {
        let continues =
            |(of, file): &(GroupId, SnapshotReceiver)| *of == group && *file.descriptor() == descriptor;
        let file = match broken.take().filter(continues) {
            Some((_, file)) => Ok(file),
            None => store.receive(descriptor),
        };
        let file = match file {
            Ok(file) => file,
            Err(error) => return reply(&mut writer, Err(&refuse(error))).await,
        };
        info!(log, "receiving a snapshot"; "index" => index, "bytes" => descriptor.size, "present" => file.received());
        reply(&mut writer, Ok(Answer::Continue(file.received()))).await?;
        let push = |file: &mut SnapshotReceiver, chunk: Bytes| file.push(&chunk);
        let stored =
            store_chunks(&transport.network, &mut reader, STEP, file, push, SnapshotReceiver::finish);
        match signs::during(&mut writer, signs, stored).await {
            Ok(Ok(_)) => info!(log, "received a snapshot"; "index" => index, "bytes" => descriptor.size),
            Ok(Err((file, reason))) => {
                tokio::spawn(expire(Arc::downgrade(transport), file.received()));
                *broken = Some((group, file));
                return Err(reason);
            }
            Err(error) => return reply(&mut writer, Err(&refuse(error))).await,
        }
    } else if let Body::InstallSnapshot(install) = &mut message.body {
        let file = match Spool::create(&store, &install.snapshot) {
            Ok(file) => file,
            Err(error) => return reply(&mut writer, Err(&refuse(error))).await,
        };
        info!(log, "receiving a snapshot"; "index" => index);
        reply(&mut writer, Ok(Answer::Continue(0))).await?;
        let stored = store_chunks(&transport.network, &mut reader, PRODUCE, file, Spool::push, Spool::finish);
        install.snapshot = match signs::during(&mut writer, signs, stored).await {
            Ok(stored) => stored.map_err(|(_, reason)| reason)?,
            Err(error) => return reply(&mut writer, Err(&refuse(error))).await,
        };
        info!(log, "received a snapshot"; "index" => index, "bytes" => descriptor(&message)?.size);
    }
    let size = descriptor(&message)?.size;
    if transport.links.is_cut(from.id, transport.own.id) {
        return Err(io::ErrorKind::NetworkUnreachable.into());
    }
    transport.recorder.received(group, &message, from.id);
    inbox.on_received(group);
    if transport.events.send(PeerEvent::Packet(from.id, Packet::Message(group, message))).await.is_err() {
        return Ok(());
    }
    reply(&mut writer, Ok(Answer::Continue(size))).await
}

/// Drops the file of a broken transfer if no sender has continued it after a while.
async fn expire(transport: Weak<Transport>, received: u64) {
    tokio::time::sleep(KEPT).await;
    let Some(transport) = transport.upgrade() else { return };
    transport.inbox.broken.lock().await.take_if(|(_, file)| file.received() == received);
}

/// Writes the chunks to a file. If the connection fails, or no byte arrives within `patience`, returns the
/// unfinished file and the reason.
async fn store_chunks<F: Send + 'static, T: Send + 'static>(
    network: &Network,
    reader: &mut (impl AsyncRead + Unpin),
    patience: Duration,
    mut file: F,
    push: fn(&mut F, Bytes) -> Result<(), SnapshotError>,
    finish: fn(F) -> Result<T, SnapshotError>,
) -> Result<Result<T, (F, io::Error)>, SnapshotError> {
    let (chunks, mut to_disk) = mpsc::channel::<Bytes>(CHUNKS_WAITING);
    let storing = network.spawn_blocking(move |mut waiter| {
        while let Some(chunk) = waiter.wait(to_disk.recv()) {
            // An empty chunk marks the end.
            if chunk.is_empty() {
                return finish(file).map(Ok);
            }
            push(&mut file, chunk)?;
        }
        Ok(Err(file))
    });
    let mut reader = Attentive::new(reader, patience);
    let broken = loop {
        let chunk = read_frame(&mut reader, CHUNK).await;
        match chunk.and_then(|chunk| chunk.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())) {
            Ok(chunk) => {
                let last = chunk.is_empty();
                if chunks.send(chunk).await.is_err() || last {
                    break io::ErrorKind::UnexpectedEof.into();
                }
            }
            Err(error) => break error,
        }
    };
    drop(chunks);
    let stored = storing.await.map_err(io::Error::other)??;
    Ok(stored.map_err(|file| (file, broken)))
}
