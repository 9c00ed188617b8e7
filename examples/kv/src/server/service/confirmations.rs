//! Lets the linearizable reads of a node share their round trips.
//!
//! Reads that arrive during one round trip wait for the next, which serves all of them.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use raft_core::{ReadError, ReadMode};
use raft_host::Host;
use raft_kv::machine::Replica;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep, timeout_at};

/// The longest time for which reads wait for an earlier round trip, which may be slow or lost.
const OVERLAP: Duration = Duration::from_millis(5);

/// The reads that wait for the next round trip.
#[derive(Default)]
pub(super) struct Confirmations {
    waiting: Mutex<Vec<oneshot::Sender<Result<(), ReadError>>>>,
    /// Notified when the first read begins to wait.
    wanted: Notify,
}

impl Confirmations {
    /// Does the same as [`Host::confirm_read`] with a quorum, while [`run`](Confirmations::run) runs.
    pub(super) async fn confirm(&self, deadline: Instant) -> Result<(), ReadError> {
        let (answer, answered) = oneshot::channel();
        {
            let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
            if waiting.is_empty() {
                self.wanted.notify_one();
            }
            waiting.push(answer);
        }
        timeout_at(deadline, answered).await.ok().and_then(Result::ok).unwrap_or(Err(ReadError::TimedOut))
    }

    /// Makes the round trips, each for at most `timeout`.
    pub(super) async fn run(&self, node: &Host<Replica>, timeout: Duration) {
        let mut in_flight = FuturesUnordered::new();
        loop {
            tokio::select! {
                () = self.wanted.notified() => {}
                Some(()) = in_flight.next() => continue,
            }
            if !in_flight.is_empty() {
                tokio::select! {
                    _ = in_flight.next() => {}
                    () = sleep(OVERLAP) => {}
                }
            }
            let reads = std::mem::take(&mut *self.waiting.lock().unwrap_or_else(PoisonError::into_inner));
            in_flight.push(async move {
                let confirmed = node.confirm_read(ReadMode::Quorum, Instant::now() + timeout).await;
                reads.into_iter().for_each(|read| _ = read.send(confirmed));
            });
        }
    }
}
