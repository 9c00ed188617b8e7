//! The packets that wait for a connection.
//!
//! The thread that queues packets also writes them, until the socket is full. So sending a message usually
//! wakes no other thread or task. The connection's task writes only the rest.
//!
//! Each lane encodes its own messages, even if several peers get the same entries. Sharing the encoding would
//! save at most 0.4 % of the CPU time of a write (measured with `raft-kv bench` on three nodes).

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::BytesMut;
use raft_driver::internal::Packet;
use slog::{Logger, error};
use tokio::io::AsyncWrite;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use super::frame::put_frame;
use super::signs::{self, Signs};

/// The maximum number of packets that wait for a connection. Thousands of groups may send one at the same
/// time. The core's limit on in-flight data bounds their size.
pub(super) const QUEUE: usize = 64 << 10;
/// After this time without progress in writing, the peer counts as unresponsive.
pub(super) const WRITE: Duration = Duration::from_secs(10);
/// The approximate number of bytes per write.
const COALESCE: usize = 1 << 20;
/// The maximum number of writes in one flush, because the calling thread has other work.
const WRITES_AT_ONCE: usize = 4;

/// One of the two connections for messages to a peer.
#[derive(Default)]
pub(super) struct Lane {
    connection: Mutex<Option<Connection>>,
    /// Wakes the connection's task.
    stalled: Notify,
    /// The number of connections of this kind that the peer has opened.
    arrivals: watch::Sender<u64>,
}

struct Connection {
    writer: Pin<Box<dyn AsyncWrite + Send>>,
    packets: VecDeque<Packet>,
    /// Whole frames, of which the first `written` bytes are written.
    frames: BytesMut,
    written: usize,
    /// Whether only the task may write. A full socket keeps only the waker of the latest attempt.
    is_stalled: bool,
    /// The reason why a write failed, until the task takes it.
    error: Option<io::Error>,
    log: Logger,
}

/// Tells whether a packet needn't be sent any more.
pub(super) type IsOutdated<'a> = &'a (dyn Fn(&Packet) -> bool + Sync);

impl Lane {
    fn connection(&self) -> MutexGuard<'_, Option<Connection>> {
        self.connection.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_connected(&self) -> bool {
        self.connection().is_some()
    }

    /// Queues a packet until the next [`flush`](Lane::flush). Returns false if the queue is full, or if there
    /// is no connection.
    pub(super) fn push(&self, packet: Packet) -> bool {
        let mut connection = self.connection();
        let open = connection.as_mut().filter(|connection| connection.packets.len() < QUEUE);
        open.map(|connection| connection.packets.push_back(packet)).is_some()
    }

    /// Writes the queue without waiting, and leaves the rest to the task.
    pub(super) fn flush(&self, is_outdated: IsOutdated<'_>) {
        let mut connection = self.connection();
        let Some(connection) = connection.as_mut() else { return };
        if connection.is_stalled || connection.packets.is_empty() {
            return;
        }
        for _ in 0..WRITES_AT_ONCE {
            match connection.poll_write(&mut Context::from_waker(Waker::noop()), is_outdated) {
                Poll::Ready(Ok(true)) => continue,
                Poll::Ready(Ok(false)) => return,
                Poll::Ready(Err(error)) => connection.error = Some(error),
                Poll::Pending => {}
            }
            break;
        }
        connection.is_stalled = true;
        self.stalled.notify_one();
    }

    /// Uses this connection until it fails, and returns the reason. Packets that still wait then are dropped.
    pub(super) async fn serve(
        &self,
        writer: impl AsyncWrite + Send + 'static,
        signs: Signs,
        is_outdated: IsOutdated<'_>,
        log: &Logger,
    ) -> io::Error {
        *self.connection() = Some(Connection {
            writer: Box::pin(writer),
            packets: VecDeque::new(),
            frames: BytesMut::new(),
            written: 0,
            is_stalled: false,
            error: None,
            log: log.clone(),
        });
        let _closes = Closes(self);
        let mut clock = signs.clock();
        // The handshake counts as the first keepalive.
        clock.reset();
        loop {
            tokio::select! {
                () = self.stalled.notified() => {}
                _ = clock.tick() => {
                    self.connection().iter_mut().for_each(|open| open.frames.extend_from_slice(&signs::FRAME));
                }
            }
            if let Err(error) = self.drain(is_outdated).await {
                return error;
            }
        }
    }

    /// Writes everything. It may take long, as long as there is progress.
    async fn drain(&self, is_outdated: IsOutdated<'_>) -> io::Result<()> {
        let mut write = |context: &mut Context<'_>| {
            let mut connection = self.connection();
            let connection = connection.as_mut().ok_or(io::ErrorKind::NotConnected)?;
            let more = connection.poll_write(context, is_outdated);
            connection.is_stalled = !matches!(more, Poll::Ready(Ok(false)));
            more
        };
        let late = |_| io::Error::new(io::ErrorKind::TimedOut, "the peer stopped reading");
        while timeout(WRITE, poll_fn(&mut write)).await.map_err(late)?? {}
        Ok(())
    }

    /// Counts a new connection from the peer. The returned future completes when the peer opens the next one.
    /// The earlier connection is then obsolete, even if its end is never noticed (after a power failure or
    /// with a cut cable), and must be closed.
    pub(super) fn arrived(&self) -> impl Future<Output = ()> + use<> {
        let mut own = 0;
        self.arrivals.send_modify(|number| {
            *number = number.wrapping_add(1);
            own = *number;
        });
        let mut arrivals = self.arrivals.subscribe();
        async move {
            // An error means that the peer was removed or the server is stopping.
            let _ = arrivals.wait_for(|number| *number != own).await;
        }
    }
}

/// Closes the connection when its task ends or is cancelled.
struct Closes<'a>(&'a Lane);

impl Drop for Closes<'_> {
    fn drop(&mut self) {
        *self.0.connection() = None;
    }
}

impl Connection {
    /// Writes once. Returns whether to call this again.
    fn poll_write(
        &mut self,
        context: &mut Context<'_>,
        is_outdated: IsOutdated<'_>,
    ) -> Poll<io::Result<bool>> {
        if let Some(error) = self.error.take() {
            return Poll::Ready(Err(error));
        }
        if self.written == self.frames.len() {
            self.encode(is_outdated);
        }
        let rest = self.frames.get(self.written..).unwrap_or_default();
        if rest.is_empty() {
            // An encrypted connection may still hold the end.
            return self.writer.as_mut().poll_flush(context).map_ok(|()| false);
        }
        match ready!(self.writer.as_mut().poll_write(context, rest))? {
            0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
            written => self.written += written,
        }
        Poll::Ready(Ok(true))
    }

    /// Replaces the frames with those of the next packets.
    fn encode(&mut self, is_outdated: IsOutdated<'_>) {
        if self.frames.capacity() > 4 * COALESCE {
            self.frames = BytesMut::new();
        }
        self.frames.clear();
        self.written = 0;
        while self.frames.len() < COALESCE
            && let Some(packet) = self.packets.pop_front()
        {
            if !is_outdated(&packet)
                && let Err(error) = put_frame(&mut self.frames, |frames| packet.encode(frames))
            {
                error!(self.log, "message too large to send"; "reason" => %error,
                    "remedy" => "write smaller commands, because the peer can't catch up past this one");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::task::Wake;

    use raft_driver::GroupId;
    use raft_driver::internal::Sleep;
    use slog::{Discard, o};
    use tokio::io::{AsyncReadExt, DuplexStream, duplex};

    use super::super::frame::{MAX_FRAME, read_frame};
    use super::*;

    fn packet(number: u64) -> Packet {
        Packet::Sleep(GroupId(number), Sleep { term: Default::default(), last: Default::default() })
    }

    fn number(packet: &Packet) -> u64 {
        let Packet::Sleep(GroupId(number), _) = packet else { panic!("{packet:?}") };
        *number
    }

    fn is_odd(packet: &Packet) -> bool {
        number(packet) % 2 == 1
    }

    async fn receive(peer: &mut DuplexStream) -> u64 {
        let frame = timeout(WRITE, read_frame(peer, MAX_FRAME)).await.expect("a frame arrives");
        number(&Packet::decode(frame.unwrap().unwrap()).unwrap())
    }

    /// Connects the lane to a peer whose socket holds this many bytes. Returns the task, which doesn't run
    /// by itself. Packets with odd numbers are outdated.
    async fn connect(lane: &Lane, bytes: usize) -> (Pin<Box<impl Future<Output = io::Error>>>, DuplexStream) {
        let (writer, peer) = duplex(bytes);
        let mut task = Box::pin(async {
            lane.serve(writer, Signs::agreed(600_000, 600_000), &is_odd, &Logger::root(Discard, o!())).await
        });
        assert!(poll_fn(|context| Poll::Ready(task.as_mut().poll(context))).await.is_pending());
        (task, peer)
    }

    #[tokio::test]
    async fn a_flush_needs_no_task_while_the_socket_has_room() {
        let lane = Lane::default();
        let (_task, mut peer) = connect(&lane, 1_000).await;
        assert!((2..=4).all(|number| lane.push(packet(number))));
        lane.flush(&is_odd);
        assert_eq!([receive(&mut peer).await, receive(&mut peer).await], [2, 4]);
    }

    #[tokio::test]
    async fn the_task_writes_the_rest_in_order() {
        let lane = Lane::default();
        let (task, mut peer) = connect(&lane, 7).await;
        let exchange = async {
            for number in (2..200).step_by(4) {
                for number in [number, number + 2] {
                    assert!(lane.push(packet(number)));
                    lane.flush(&is_odd);
                    tokio::task::yield_now().await;
                }
                assert_eq!([receive(&mut peer).await, receive(&mut peer).await], [number, number + 2]);
            }
        };
        tokio::select! {
            failed = task => panic!("{failed}"),
            () = exchange => {}
        }
    }

    #[derive(Default)]
    struct Woken(AtomicBool);

    impl Wake for Woken {
        fn wake(self: Arc<Woken>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    #[tokio::test]
    async fn a_full_socket_wakes_the_task_although_a_flush_came_later() {
        let lane = Lane::default();
        let (mut task, mut peer) = connect(&lane, 1).await;
        assert!(lane.push(packet(2)));
        lane.flush(&is_odd);
        let woken = Arc::new(Woken::default());
        assert!(task.as_mut().poll(&mut Context::from_waker(&woken.clone().into())).is_pending());
        assert!(lane.push(packet(4)));
        lane.flush(&is_odd);
        assert!(!woken.0.load(Ordering::Relaxed));
        peer.read_u8().await.unwrap();
        assert!(woken.0.load(Ordering::Relaxed));
    }

    #[tokio::test]
    async fn a_failed_flush_ends_the_connection() {
        let lane = Lane::default();
        let (task, _) = connect(&lane, 1_000).await;
        assert!(lane.push(packet(2)));
        lane.flush(&is_odd);
        assert_eq!(timeout(WRITE, task).await.unwrap().kind(), io::ErrorKind::BrokenPipe);
        assert!(!lane.is_connected() && !lane.push(packet(4)));
    }

    #[tokio::test]
    async fn the_queue_is_bounded_and_ends_with_its_connection() {
        let lane = Lane::default();
        let (task, mut peer) = connect(&lane, 1_000).await;
        assert!((0..QUEUE).all(|_| lane.push(packet(2))));
        assert!(!lane.push(packet(2)));
        drop(task);
        assert_eq!(read_frame(&mut peer, MAX_FRAME).await.unwrap(), None);

        let (_task, mut peer) = connect(&lane, 1_000).await;
        assert!(lane.push(packet(4)));
        lane.flush(&is_odd);
        assert_eq!(receive(&mut peer).await, 4);
    }
}
