//! Tells a connection to close.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;

/// An order to close, which one task can poll without taking a lock.
#[derive(Default)]
pub(super) struct Signal {
    closed: AtomicBool,
    evicted: AtomicBool,
    task: AtomicWaker,
}

impl Signal {
    /// Tells the connection to close once its requests are served.
    pub(super) fn close(&self) {
        self.closed.store(true, Ordering::Release);
        self.task.wake();
    }

    /// Tells the connection to close without waiting for the client, because another client needs its slot.
    pub(super) fn evict(&self) {
        self.evicted.store(true, Ordering::Release);
        self.close();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    pub(super) fn is_evicted(&self) -> bool {
        self.evicted.load(Ordering::Acquire)
    }

    pub(super) fn poll_closed(&self, context: &Context<'_>) -> Poll<()> {
        self.task.register(context.waker());
        if self.is_closed() { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Waits until the connection must close.
    pub(super) async fn closed(&self) {
        poll_fn(|context| self.poll_closed(context)).await;
    }
}
