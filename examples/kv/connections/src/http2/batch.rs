//! Limits what a turn reads, and joins what it writes.
//!
//! h2 reads for as long as bytes arrive, and writes and flushes each large DATA frame on its own.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::coop::unconstrained;

use crate::transport::Transport;

/// The number of bytes after which a turn stops reading.
const READ: usize = 64 << 10;
/// The number of bytes that are written without waiting for the end of the turn.
const WRITE: usize = 64 << 10;
/// The number of bytes that are read from a client that accepts none. Replies to them pile up in h2.
const BACKLOG: usize = 256 << 10;

/// A transport that h2 uses by reference, so that its owner can begin and end turns.
pub(super) struct Batch(Mutex<State>);

struct State {
    transport: Transport,
    /// The number of bytes that this turn has read.
    read: usize,
    /// Whether anything was read since [`Batch::take_activity`].
    active: bool,
    output: Vec<u8>,
    /// The length of the part of `output` that has been written.
    written: usize,
    /// The number of bytes that were read since the transport last accepted any, while it is full.
    backlog: Option<usize>,
}

impl Batch {
    pub(super) fn new(transport: Transport) -> Batch {
        Batch(Mutex::new(State {
            transport,
            read: 0,
            active: false,
            output: Vec::new(),
            written: 0,
            backlog: None,
        }))
    }

    /// Locks the state. Only one task uses it, so this never waits.
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn begin_turn(&self) {
        self.state().read = 0;
    }

    /// Writes the turn's output. Wakes the task when the rest can be written, if the transport is full.
    pub(super) fn end_turn(&self, context: &mut Context<'_>) -> io::Result<()> {
        let mut state = self.state();
        // The output must leave even if the calls have used up the task's budget.
        match pin!(unconstrained(poll_fn(|context| state.poll_send(context)))).poll(context) {
            Poll::Ready(result) => result,
            Poll::Pending => Ok(()),
        }
    }

    /// Returns whether anything was read since the previous call. Frees the buffer if it is unused.
    pub(super) fn take_activity(&self) -> bool {
        let mut state = self.state();
        state.output.shrink_to_fit();
        std::mem::take(&mut state.active)
    }
}

impl State {
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.output.is_empty() {
            return Poll::Ready(Ok(()));
        }
        while self.written < self.output.len() {
            self.backlog.get_or_insert(0);
            match ready!(Pin::new(&mut self.transport).poll_write(context, &self.output[self.written..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.written += written,
            }
            self.resume_reading(context);
        }
        self.backlog.get_or_insert(0);
        ready!(Pin::new(&mut self.transport).poll_flush(context))?;
        self.resume_reading(context);
        self.output.clear();
        self.written = 0;
        Poll::Ready(Ok(()))
    }

    fn resume_reading(&mut self, context: &Context<'_>) {
        if self.backlog.take() >= Some(BACKLOG) {
            context.waker().wake_by_ref();
        }
    }
}

impl AsyncRead for &Batch {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = self.state();
        if state.backlog >= Some(BACKLOG) {
            return Poll::Pending;
        }
        if state.read >= READ {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        ready!(Pin::new(&mut state.transport).poll_read(context, buffer))?;
        let read = buffer.filled().len() - before;
        state.read += read;
        state.backlog = state.backlog.map(|backlog| backlog + read);
        state.active = true;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for &Batch {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut state = self.state();
        if state.output.len() >= WRITE {
            ready!(state.poll_send(context))?;
        }
        state.output.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    /// Does nothing, because the end of the turn flushes.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.state();
        ready!(state.poll_send(context))?;
        Pin::new(&mut state.transport).poll_shutdown(context)
    }
}
