//! Holds the part of a request that has arrived, but that the protocol hasn't read.
//!
//! h2 needs about 256 bytes for each DATA frame, however small, and ends the connection if too many wait. So
//! a call moves its frames into one buffer as they arrive. The client's window opens only when the protocol
//! reads that buffer.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use axum_core::body::Body;
use bytes::{Bytes, BytesMut};
use h2::{Reason, RecvStream};
use hyper::body::Frame;

/// The call's side of a request's body. Dropping it ends the body with an error.
pub(super) struct Inbox(Arc<Mutex<State>>);

/// The protocol's side of a request's body.
struct Reader(Arc<Mutex<State>>);

struct State {
    /// The source of more bytes, until the call ends.
    stream: Option<RecvStream>,
    unread: BytesMut,
    end: Option<Result<(), h2::Error>>,
    reader: Option<Waker>,
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the body of a request. It needs no inbox if it has arrived in one frame, as most do.
pub(super) fn open(mut stream: RecvStream) -> (Body, Option<Inbox>) {
    // The first call of `fill` registers the real waker.
    let (unread, end) = match stream.poll_data(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(None) => return (Body::empty(), None),
        Poll::Ready(Some(Ok(bytes))) if stream.is_end_stream() => {
            let _ = stream.flow_control().release_capacity(bytes.len());
            return (Body::from(bytes), None);
        }
        Poll::Ready(Some(Ok(bytes))) => (BytesMut::from(&bytes[..]), None),
        Poll::Ready(Some(Err(error))) => (BytesMut::new(), Some(Err(error))),
        Poll::Pending => (BytesMut::new(), None),
    };
    let state = Arc::new(Mutex::new(State { stream: Some(stream), unread, end, reader: None }));
    (Body::new(Reader(state.clone())), Some(Inbox(state)))
}

impl Inbox {
    /// Returns whether the client may send more.
    pub(super) fn is_open(&self) -> bool {
        lock(&self.0).end.is_none()
    }

    /// Takes the frames that have arrived, and wakes the task when there are more.
    pub(super) fn fill(&self, context: &mut Context<'_>) {
        let State { stream: Some(stream), unread, end, reader } = &mut *lock(&self.0) else { return };
        while end.is_none()
            && let Poll::Ready(frame) = stream.poll_data(context)
        {
            match frame {
                Some(Ok(bytes)) => unread.extend_from_slice(&bytes),
                Some(Err(error)) => *end = Some(Err(error)),
                None => *end = Some(Ok(())),
            }
            if let Some(reader) = reader.take() {
                reader.wake();
            }
        }
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        let mut state = lock(&self.0);
        // h2 returns the unread bytes to the connection's window.
        state.stream = None;
        state.end.get_or_insert_with(|| Err(Reason::CANCEL.into()));
        if let Some(reader) = state.reader.take() {
            reader.wake();
        }
    }
}

impl hyper::body::Body for Reader {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        let State { stream, unread, end, reader } = &mut *lock(&self.0);
        if !unread.is_empty() {
            if let Some(stream) = stream {
                // This fails only if the stream has been reset.
                let _ = stream.flow_control().release_capacity(unread.len());
            }
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(unread).freeze()))));
        }
        match end {
            Some(end) => Poll::Ready(std::mem::replace(end, Ok(())).err().map(Err)),
            None => {
                *reader = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }
}
