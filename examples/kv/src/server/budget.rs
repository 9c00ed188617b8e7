//! A limit on the memory that all request bodies use together, whatever their protocol.
//!
//! A body counts only as it arrives, so a client that announces much and sends little uses little. A body
//! that exceeds the budget is refused at once. If partial bodies waited for memory, they would wait for each
//! other.
//!
//! Refused bodies waste the time that reading them took. So large bodies of a known length take turns: a few
//! of them keep the disk busy, and the others wait in the network, in the order of their arrival. A client
//! that sends slowly leaves its turn to the next one.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::web::failure::Failure;

/// The budget in bytes.
const BYTES: usize = 256 << 20;

/// A body waits for its turn when this many bytes have arrived, and more are to come.
const LARGE: usize = 64 << 10;
/// The number of bytes in the bodies whose turn it is.
const TURNS: u32 = 16 << 20;
/// The time after which an incomplete body goes on without its turn.
const SLOW: Duration = Duration::from_millis(500);

/// The budget and the turns, each with one permit for each byte.
#[derive(Clone, Debug)]
pub(super) struct Budget {
    pub(super) memory: Arc<Semaphore>,
    turns: Arc<Semaphore>,
}

/// A request body. It counts towards the budget until it is dropped.
#[derive(Debug)]
pub(super) struct Held {
    pub(super) bytes: Bytes,
    _permits: Option<OwnedSemaphorePermit>,
    _turn: Option<OwnedSemaphorePermit>,
}

/// The reason why a body wasn't read.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Unread {
    TooLarge,
    OverBudget,
    BrokeOff,
}

impl Default for Budget {
    fn default() -> Budget {
        Budget::of(BYTES)
    }
}

impl Budget {
    /// Returns the budget of the renewals of leases, which a flood of writes must not crowd out.
    pub(super) fn for_renewals() -> Budget {
        Budget::of(BYTES / 16)
    }

    fn of(bytes: usize) -> Budget {
        Budget { memory: Arc::new(Semaphore::new(bytes)), turns: Arc::new(Semaphore::new(TURNS as usize)) }
    }

    /// Reads a body of at most `limit` bytes. If it is large, waits for its turn until the time `latest`.
    /// Without such a time, it needs no turn.
    ///
    /// # Errors
    /// Returns an error if the body exceeds `limit` or the budget, gets no turn, or is incomplete. The bytes
    /// read so far are discarded.
    pub(super) async fn read(
        &self,
        mut body: Body,
        limit: u64,
        mut latest: Option<Instant>,
    ) -> Result<Held, Unread> {
        let length = body.size_hint().lower();
        let mut bytes = BytesMut::new();
        let mut permits: Option<OwnedSemaphorePermit> = None;
        let (mut turn, mut slow_at) = (None, Instant::now());
        loop {
            if let Some(latest) = latest.take_if(|_| (LARGE as u64..length).contains(&(bytes.len() as u64))) {
                turn = Some(self.turn(length, latest).await?);
                slow_at = Instant::now() + SLOW;
            }
            let frame = tokio::select! {
                biased;
                () = sleep_until(slow_at), if turn.is_some() => {
                    turn = None;
                    continue;
                }
                frame = body.frame() => frame,
            };
            let Some(frame) = frame else { break };
            // Other frames are trailers, which aren't used.
            let Ok(data) = frame.map_err(|_| Unread::BrokeOff)?.into_data() else { continue };
            if (bytes.len() as u64).saturating_add(data.len() as u64) > limit {
                return Err(Unread::TooLarge);
            }
            let count = u32::try_from(data.len()).map_err(|_| Unread::TooLarge)?;
            let more = self.memory.clone().try_acquire_many_owned(count).map_err(|_| Unread::OverBudget)?;
            match &mut permits {
                Some(permits) => permits.merge(more),
                None => permits = Some(more),
            }
            bytes.extend_from_slice(&data);
        }
        Ok(Held { bytes: bytes.freeze(), _permits: permits, _turn: turn })
    }

    /// Reads the body of a request of the HTTP API.
    ///
    /// # Errors
    /// Returns an error if the body exceeds `limit` or the budget, arrives too late or is incomplete.
    pub(super) async fn read_by(&self, body: Body, limit: u64, deadline: Instant) -> Result<Held, Failure> {
        // The length that the client has announced.
        if body.size_hint().lower() > limit {
            return Err(Failure::too_large(limit));
        }
        // A write that begins later might end with an unknown outcome, which is worse than a refusal.
        let latest = deadline - deadline.saturating_duration_since(Instant::now()) / 5;
        match timeout_at(deadline, self.read(body, limit, Some(latest))).await {
            Ok(Ok(held)) => Ok(held),
            Ok(Err(Unread::TooLarge)) => Err(Failure::too_large(limit)),
            Ok(Err(Unread::OverBudget)) => Err(Failure::over_budget()),
            Ok(Err(Unread::BrokeOff)) => Err(Failure::bad_request("the body is incomplete")),
            Err(_) => Err(Failure::request_timeout()),
        }
    }

    async fn turn(&self, length: u64, latest: Instant) -> Result<OwnedSemaphorePermit, Unread> {
        // However large a body is, the next one can arrive while it is written.
        let count = u32::try_from(length).unwrap_or(u32::MAX).min(TURNS / 4);
        let turn = timeout_at(latest, self.turns.clone().acquire_many_owned(count)).await;
        turn.ok().and_then(Result::ok).ok_or(Unread::OverBudget)
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::pin::{Pin, pin};
    use std::task::{Context, Poll, Waker};

    use hyper::body::{Frame, SizeHint};

    use super::*;

    /// The number of parts of a body that takes a quarter of the turns.
    const PARTS: usize = TURNS as usize / 4 / LARGE;

    /// A large body, whose client sends only some of its parts.
    struct Upload {
        sent: usize,
        sends: usize,
    }

    impl HttpBody for Upload {
        type Data = Bytes;
        type Error = Infallible;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
            if self.sent == self.sends {
                return if self.sent == PARTS { Poll::Ready(None) } else { Poll::Pending };
            }
            self.sent += 1;
            Poll::Ready(Some(Ok(Frame::data(vec![0; LARGE].into()))))
        }

        fn size_hint(&self) -> SizeHint {
            SizeHint::with_exact(((PARTS - self.sent) * LARGE) as u64)
        }
    }

    async fn upload(budget: Budget, sends: usize, seconds: u64) -> Result<Held, Unread> {
        let latest = Instant::now() + Duration::from_secs(seconds);
        budget.read(Body::new(Upload { sent: 0, sends }), u64::MAX, Some(latest)).await
    }

    #[tokio::test]
    async fn large_bodies_wait_for_their_turn_and_small_ones_do_not() {
        let budget = Budget::default();
        // A complete body keeps its turn until it is dropped.
        let mut others = Vec::new();
        for _ in 0..4 {
            others.push(upload(budget.clone(), PARTS, 60).await.unwrap());
        }
        assert_eq!(upload(budget.clone(), PARTS, 0).await.err(), Some(Unread::OverBudget));
        let mut waits = pin!(upload(budget.clone(), PARTS, 60));
        assert!(waits.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        assert_eq!(budget.memory.available_permits(), BYTES - TURNS as usize - LARGE);
        assert_eq!(budget.read(Body::from("1"), 8, Some(Instant::now())).await.unwrap().bytes, "1");
        drop(others);
        assert_eq!(waits.await.unwrap().bytes.len(), PARTS * LARGE);
    }

    #[tokio::test]
    async fn clients_that_stop_sending_lose_their_turns() {
        let budget = Budget::default();
        for _ in 0..4 {
            tokio::spawn(upload(budget.clone(), 2, 60));
        }
        while budget.memory.available_permits() > BYTES - 8 * LARGE {
            tokio::task::yield_now().await;
        }
        assert!(upload(budget, PARTS, 60).await.is_ok());
    }

    #[tokio::test]
    async fn bodies_count_until_they_are_dropped() {
        let budget = Budget::of(10);
        let first = budget.read(Body::from("123456"), 8, None).await.unwrap();
        assert_eq!(first.bytes, "123456");
        assert_eq!(budget.read(Body::from("12345"), 8, None).await.unwrap_err(), Unread::OverBudget);
        // The refused body holds no permits.
        let second = budget.read(Body::from("1234"), 8, None).await.unwrap();
        drop(first);
        let third = budget.read(Body::from("123456"), 8, None).await.unwrap();
        assert_eq!(budget.read(Body::from("1"), 8, None).await.unwrap_err(), Unread::OverBudget);
        assert_eq!(budget.read(Body::empty(), 8, None).await.unwrap().bytes, "");
        drop((second, third));
        assert_eq!(budget.read(Body::from("123456789"), 8, None).await.unwrap_err(), Unread::TooLarge);
    }
}
