//! A client's socket. Notices when a request begins, and closes without destroying the last response.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep_until};

use super::Visit;

/// Limits for reading the rest of a request that was refused: the pause between two packets, the total time,
/// and the number of bytes.
const PAUSE: Duration = Duration::from_secs(2);
const TOTAL: Duration = Duration::from_secs(10);
const BYTES: usize = 64 << 20;

/// The socket. See the [module](self).
pub(super) struct Socket {
    stream: TcpStream,
    visit: Arc<Visit>,
    rest: Option<Rest>,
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
    pub(super) fn new(stream: TcpStream, visit: Arc<Visit>) -> Socket {
        Socket { stream, visit, rest: None }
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
            self.visit.receives();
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
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    /// Ends the response, and reads and drops what the client still sends.
    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Socket { stream, visit, rest } = &mut *self;
        if rest.is_none() {
            ready!(Pin::new(&mut *stream).poll_shutdown(context))?;
            if !visit.is_sending() {
                return Poll::Ready(Ok(()));
            }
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
