//! Reads this node's store without stalling the runtime, which may have only one worker, if `apply` hangs.

use std::pin::{Pin, pin};
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use raft_kv::machine::Replica;
use tokio::task::block_in_place;
use tokio::time::timeout;

use super::capacity::Usage;
use super::state::{Service, Sizes};

/// The time for which a worker waits for the store before it passes its other tasks to another thread. Doing
/// that for every ordinary batch would be slow.
const BLOCK_TIMEOUT: Duration = Duration::from_millis(10);
/// The time after which monitoring shows the last known sizes.
const SIZES_TIMEOUT: Duration = Duration::from_millis(500);

impl Service {
    /// Calls `read` once with this node's store, in code that can't await. Only the calling task waits long.
    pub(in crate::server) fn store<T>(&self, mut read: impl FnMut(&Replica) -> T) -> T {
        let result = wait_briefly(pin!(self.local(&mut read)));
        result.and_then(Result::ok).unwrap_or_else(|| block_in_place(|| self.node.read_stale(read)))
    }

    /// Returns the sizes of the store, or the last known ones if it stays busy.
    pub(in crate::server) async fn sizes(&self) -> Sizes {
        let read = async {
            let capacity = self.node.capacity(self.memory_capacity.load(Ordering::Relaxed)).await?;
            let sizes = self.local(|store| {
                let space = store.space();
                let usage = Usage::new(&space, capacity.disk, capacity.overall);
                Sizes { keys: store.len(), sessions: store.sessions(), space, usage }
            });
            sizes.await.ok()
        };
        let now = timeout(SIZES_TIMEOUT, read).await;
        let mut last = self.last_sizes.lock().unwrap_or_else(PoisonError::into_inner);
        if let Ok(Some(now)) = now {
            *last = now;
        }
        last.clone()
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Unpark>) {
        self.0.unpark();
    }
}

/// Blocks until the future is ready, for at most [`BLOCK_TIMEOUT`].
fn wait_briefly<T>(mut future: Pin<&mut dyn Future<Output = T>>) -> Option<T> {
    future.as_mut().now_or_never().or_else(|| {
        let (start, waker) = (Instant::now(), Waker::from(Arc::new(Unpark(thread::current()))));
        loop {
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                return Some(output);
            }
            thread::park_timeout(BLOCK_TIMEOUT.checked_sub(start.elapsed())?);
        }
    })
}
