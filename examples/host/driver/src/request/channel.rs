//! A channel for one value. Its interface must stay a subset of `tokio::sync::oneshot`, which the feature
//! `tokio` puts in its place.

use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

/// Creates a channel for one value.
pub fn channel<T>() -> (Sender<T>, Receiver<T>) {
    let slot = Arc::new(Mutex::new(Slot { value: None, waker: None, is_closed: false }));
    (Sender(slot.clone()), Receiver(slot))
}

#[derive(Debug)]
struct Slot<T> {
    value: Option<T>,
    waker: Option<Waker>,
    /// Whether either end has been dropped.
    is_closed: bool,
}

fn lock<T>(slot: &Mutex<Slot<T>>) -> MutexGuard<'_, Slot<T>> {
    slot.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The sending end of a channel.
#[derive(Debug)]
pub struct Sender<T>(Arc<Mutex<Slot<T>>>);

impl<T> Sender<T> {
    /// Sends the value without waiting.
    ///
    /// # Errors
    /// Returns the value if the receiver has been dropped.
    pub fn send(self, value: T) -> Result<(), T> {
        let mut slot = lock(&self.0);
        if slot.is_closed {
            return Err(value);
        }
        // Dropping `self` wakes the receiver.
        slot.value = Some(value);
        Ok(())
    }

    /// Returns whether the receiver has been dropped.
    pub fn is_closed(&self) -> bool {
        lock(&self.0).is_closed
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        let mut slot = lock(&self.0);
        slot.is_closed = true;
        let waker = slot.waker.take();
        drop(slot);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

/// The receiving end of a channel. You can await it on any executor. Drop it to give up the request.
#[derive(Debug)]
pub struct Receiver<T>(Arc<Mutex<Slot<T>>>);

impl<T> Receiver<T> {
    /// Returns the value without waiting.
    ///
    /// # Errors
    /// Returns an error that says whether a value can still arrive.
    pub fn try_recv(&mut self) -> Result<T, TryRecvError> {
        let mut slot = lock(&self.0);
        slot.value.take().ok_or(if slot.is_closed { TryRecvError::Closed } else { TryRecvError::Empty })
    }

    /// Blocks this thread until the value arrives. Don't call this in an async task.
    ///
    /// # Errors
    /// Returns an error if the sender is dropped without a value.
    pub fn blocking_recv(mut self) -> Result<T, RecvError> {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        loop {
            match Pin::new(&mut self).poll(&mut Context::from_waker(&waker)) {
                Poll::Ready(result) => return result,
                Poll::Pending => thread::park(),
            }
        }
    }
}

impl<T> Future for Receiver<T> {
    type Output = Result<T, RecvError>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut slot = lock(&self.0);
        if slot.is_closed {
            return Poll::Ready(slot.value.take().ok_or(RecvError(())));
        }
        slot.waker = Some(context.waker().clone());
        Poll::Pending
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        lock(&self.0).is_closed = true;
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Unpark>) {
        self.0.unpark();
    }
}

/// The sender was dropped without a value, for example because the node has stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecvError(());

impl fmt::Display for RecvError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        TryRecvError::Closed.fmt(f)
    }
}

impl std::error::Error for RecvError {}

/// The reason why a channel has no value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TryRecvError {
    /// The value can still arrive.
    Empty,
    /// The sender has been dropped.
    Closed,
}

impl fmt::Display for TryRecvError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            TryRecvError::Empty => "the response hasn't arrived yet",
            TryRecvError::Closed => "the request was dropped without a response",
        })
    }
}

impl std::error::Error for TryRecvError {}

/// The errors of a receiver.
pub mod error {
    pub use super::{RecvError, TryRecvError};
}
