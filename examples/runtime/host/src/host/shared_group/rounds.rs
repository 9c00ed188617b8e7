//! Lets the linearizable reads of a group share their round trips.
//!
//! Reads that arrive during one round trip wait for the next. The first of them makes it for all, and another
//! takes over if it is cancelled. So a group needs no task, and the `raft` thread sees one request.

use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use raft_core::ReadError;
use tokio::sync::OnceCell;
use tokio::time::timeout;

/// The longest time for which reads wait for an earlier round trip, which may be slow or lost.
const OVERLAP: Duration = Duration::from_millis(5);

type Round = Arc<OnceCell<Result<(), ReadError>>>;

#[derive(Default)]
pub(crate) struct Rounds {
    /// The round that hasn't sent its request yet. Joining any other could miss an acknowledged write.
    open: Mutex<Option<Round>>,
    in_flight: tokio::sync::Mutex<()>,
}

impl Rounds {
    fn open(&self) -> MutexGuard<'_, Option<Round>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the result of a `request` that begins after this call, and may be another caller's.
    pub(crate) async fn join<F: Future<Output = Result<(), ReadError>>>(
        &self,
        request: impl FnOnce() -> F,
    ) -> Result<(), ReadError> {
        let round = &self.open().get_or_insert_default().clone();
        let lead = || {
            Box::pin(async move {
                let _turn = timeout(OVERLAP, self.in_flight.lock()).await;
                let_others_join().await;
                self.open().take_if(|open| Arc::ptr_eq(open, round));
                request().await
            })
        };
        *round.get_or_init(lead).await
    }

    /// Makes later reads begin a round of their own.
    pub(crate) fn close(&self) {
        self.open().take();
    }
}

/// Yields to the tasks that are ready. tokio's `yield_now` would also wait for a poll of the sockets.
async fn let_others_join() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
