//! A client's socket. Notices when a request begins and when the client leaves, and closes without destroying
//! the last response.

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep, sleep_until};

use super::pool::Connection;

/// Limits for reading the rest of a request that was refused: the pause between two packets, the total time,
/// and the number of bytes.
const PAUSE: Duration = Duration::from_secs(2);
const TOTAL: Duration = Duration::from_secs(10);
const BYTES: usize = 64 << 20;
/// The time without traffic after which the system probes the client, and the interval between probes.
const KEEPALIVE: [Duration; 2] = [Duration::from_secs(30), Duration::from_secs(10)];
/// Timeout for a client to read more of its response.
#[cfg(target_os = "linux")]
const UNREAD: Duration = Duration::from_secs(30);
/// The time for which a response may pause after the client has closed its side.
const HALF_CLOSED: Duration = Duration::from_secs(2);

/// Sets the options of a new connection. It is usable even if the system refuses one.
pub(super) fn configure(stream: &TcpStream) {
    let _ = stream.set_nodelay(true);
    // Frees the slot of a quiet watch whose client has lost power or its network.
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE[0]).with_interval(KEEPALIVE[1]);
    let _ = SockRef::from(stream).set_tcp_keepalive(&keepalive);
    // Closes the connection if the client stops reading its response, which would otherwise stay in memory.
    #[cfg(target_os = "linux")]
    let _ = SockRef::from(stream).set_tcp_user_timeout(Some(UNREAD));
}

/// The socket. See the [module](self).
pub(super) struct Socket {
    stream: TcpStream,
    connection: Arc<Connection>,
    rest: Option<Rest>,
    /// Runs while a response pauses although the client may have closed its side.
    departure: Option<Pin<Box<Sleep>>>,
}

/// The rest of a request that was answered before it was complete.
///
/// If a socket is closed while data arrives, the system resets the connection, and the client loses a
/// response that it hasn't read yet (RFC 9112 §9.6).
struct Rest {
    buffer: Vec<u8>,
    read: usize,
    end: Instant,
    pause: Pin<Box<Sleep>>,
}

impl Socket {
    pub(super) fn new(stream: TcpStream, connection: Arc<Connection>) -> Socket {
        Socket { stream, connection, rest: None, departure: None }
    }

    /// Completes if the client has closed its side, and the response has paused for [`HALF_CLOSED`].
    ///
    /// A client that has left looks like one that has only finished sending, until something is written to
    /// it. A quiet watch would therefore keep its slot forever.
    fn poll_departure(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            if let Some(departure) = &mut self.departure {
                let is_due = departure.as_mut().poll(context).is_ready();
                // Unread bytes can precede the end, such as the alert that closes a TLS session.
                let readiness = pin!(self.stream.ready(Interest::READABLE)).poll(context);
                let is_closed = matches!(readiness, Poll::Ready(Ok(readiness)) if readiness.is_read_closed());
                if is_closed && (is_due || self.connection.waiting.load(Relaxed)) {
                    return Poll::Ready(());
                } else if !is_due {
                    return Poll::Pending;
                }
                self.departure = None;
            }
            if ready!(self.stream.poll_peek(context, &mut ReadBuf::new(&mut [0]))).is_err() {
                return Poll::Ready(());
            }
            self.departure = Some(Box::pin(sleep(HALF_CLOSED)));
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = ready!(Pin::new(&mut self.stream).poll_read(context, buffer));
        if buffer.filled().len() > before {
            self.connection.receive();
        }
        Poll::Ready(read)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.departure = None;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.departure = None;
        Pin::new(&mut self.stream).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    /// Fails if the client has left. hyper calls this whenever it waits for more of a response.
    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.connection.is_paused() && self.poll_departure(context).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        Pin::new(&mut self.stream).poll_flush(context)
    }

    /// Ends the response, and reads and drops what the client still sends.
    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Socket { stream, connection, rest, .. } = &mut *self;
        if rest.is_none() {
            ready!(Pin::new(&mut *stream).poll_shutdown(context))?;
            if !connection.is_sending() {
                return Poll::Ready(Ok(()));
            }
        }
        // Another client needs the file.
        if connection.signal().is_evicted() {
            return Poll::Ready(Ok(()));
        }
        let now = Instant::now();
        let rest = rest.get_or_insert_with(|| Rest {
            buffer: vec![0; 64 << 10],
            read: 0,
            end: now + TOTAL,
            pause: Box::pin(sleep_until(now + PAUSE)),
        });
        loop {
            let mut buffer = ReadBuf::new(&mut rest.buffer);
            match Pin::new(&mut *stream).poll_read(context, &mut buffer) {
                Poll::Pending => return rest.pause.as_mut().poll(context).map(Ok),
                Poll::Ready(Err(_)) => return Poll::Ready(Ok(())),
                Poll::Ready(Ok(())) if buffer.filled().is_empty() => return Poll::Ready(Ok(())),
                Poll::Ready(Ok(())) => rest.read += buffer.filled().len(),
            }
            let now = Instant::now();
            if rest.read > BYTES || now >= rest.end {
                return Poll::Ready(Ok(()));
            }
            rest.pause.as_mut().reset(rest.end.min(now + PAUSE));
        }
    }
}
