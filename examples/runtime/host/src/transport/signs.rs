//! Signs of life, which reveal a dead connection.
//!
//! The operating system notices when a machine is gone, but not when a proxy on the way holds a dead
//! connection open. So on each connection for messages, both ends send a small frame from time to time,
//! whatever else they send, and close the connection when nothing arrives any more. In the handshake, each
//! end announces this timeout.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::time::{Instant, Interval, MissedTickBehavior, Sleep};

use super::frame::read_frame;

/// After this many times its patience, a node closes a connection on which nothing arrives.
pub(super) const SILENCE: u32 = 3;

/// The content of the frame. No packet is so short, and no response in a snapshot transfer begins like this.
const SIGN: [u8; 1] = [255];
/// The whole frame.
pub(super) const FRAME: [u8; 5] = [0, 0, 0, 1, 255];
/// The number of signs that the other end can expect within its limit.
const WITHIN_LIMIT: u32 = 6;
/// The shortest time between two signs.
const SHORTEST: Duration = Duration::from_millis(10);

/// How often to send signs of life on a connection, and how long to wait for those of the other end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Signs {
    every: Duration,
    limit: Duration,
}

impl Signs {
    /// Returns what follows from the limits that both ends have told, in milliseconds.
    pub(super) fn agreed(own: u64, other: u64) -> Signs {
        Signs {
            every: (Duration::from_millis(other) / WITHIN_LIMIT).max(SHORTEST),
            limit: Duration::from_millis(own),
        }
    }

    /// Returns the clock for sending.
    pub(super) fn clock(self) -> Interval {
        let mut clock = tokio::time::interval(self.every);
        clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
        clock
    }

    /// Makes reading fail when nothing arrives any more.
    pub(super) fn expect<R>(self, stream: R) -> Attentive<R> {
        Attentive::new(stream, self.limit)
    }
}

/// Returns whether a frame is a sign of life.
pub(super) fn is_sign(frame: &[u8]) -> bool {
    frame == SIGN
}

/// Sends signs of life until that fails.
pub(super) async fn send(writer: &mut (impl AsyncWrite + Unpin), signs: Signs) -> io::Error {
    let mut clock = signs.clock();
    loop {
        clock.tick().await;
        // So few bytes are written at once or not at all, so this can be cancelled.
        let sent = async { writer.write_all(&FRAME).await.and(writer.flush().await) };
        if let Err(error) = sent.await {
            return error;
        }
    }
}

/// Sends signs of life until the work is done.
pub(super) async fn during<T>(
    writer: &mut (impl AsyncWrite + Unpin),
    signs: Signs,
    work: impl Future<Output = T>,
) -> T {
    let sending = async {
        // If this fails, so does the next read or write.
        send(writer, signs).await;
        std::future::pending().await
    };
    tokio::select! {
        biased;
        done = work => done,
        never = sending => never,
    }
}

/// Reads signs of life until the connection ends. Returns the reason.
pub(super) async fn watch(reader: impl AsyncRead + Unpin, signs: Signs) -> io::Error {
    let mut reader = signs.expect(reader);
    loop {
        match read_frame(&mut reader, SIGN.len()).await {
            Ok(Some(_)) => {}
            Ok(None) => return io::Error::other("the peer closed the connection"),
            Err(error) => return error,
        }
    }
}

/// A stream that can't be read any more after a long silence.
pub(super) struct Attentive<R> {
    stream: R,
    limit: Duration,
    sleep: Pin<Box<Sleep>>,
    /// Whether the last attempt to read found nothing. The time in which this node doesn't read doesn't
    /// count.
    waits: bool,
}

impl<R> Attentive<R> {
    pub(super) fn new(stream: R, limit: Duration) -> Attentive<R> {
        Attentive { stream, limit, sleep: Box::pin(tokio::time::sleep(limit)), waits: false }
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for Attentive<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Attentive { stream, limit, sleep, waits } = &mut *self;
        let read = Pin::new(stream).poll_read(context, buffer);
        let waited = std::mem::replace(waits, read.is_pending());
        if read.is_ready() {
            return read;
        }
        if !waited {
            sleep.as_mut().reset(Instant::now() + *limit);
        }
        ready!(sleep.as_mut().poll(context));
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, format!("nothing arrived for {limit:?}"))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_end_sends_what_the_other_one_expects() {
        let both = Signs { every: Duration::from_secs(1), limit: Duration::from_secs(3) };
        assert_eq!(Signs::agreed(3000, 6000), both);
    }
}
