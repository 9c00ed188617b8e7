//! A limit on the memory that large responses use together.
//!
//! A response is measured before it is built, and waits until its memory is free. Small ones don't count,
//! because the number of calls bounds them, and so they never wait behind large ones.

use std::sync::Arc;

use raft_etcd::Code;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

use crate::server::error::Error;

/// The memory that a response may use without the budget, in bytes.
pub(super) const SMALL: u64 = 32 << 10;
/// A response with more bytes than this is built and encoded on a thread of its own.
pub(super) const QUICK: u64 = 1 << 20;
/// The number of bytes for each permit.
const UNIT: u64 = 1 << 10;

/// The budget.
pub(super) struct Memory {
    free: Arc<Semaphore>,
    limit: u64,
}

/// A value that counts towards a budget until this is dropped.
pub(in crate::server) struct Charged<T> {
    pub(in crate::server) value: T,
    permit: Option<OwnedSemaphorePermit>,
}

impl Memory {
    pub(super) fn new(limit: u64) -> Memory {
        let permits = usize::try_from(limit.div_ceil(UNIT)).unwrap_or(Semaphore::MAX_PERMITS);
        Memory { free: Arc::new(Semaphore::new(permits)), limit }
    }

    /// Returns the number of bytes in use.
    pub(super) fn used(&self) -> u64 {
        self.limit.saturating_sub(self.free.available_permits() as u64 * UNIT)
    }

    /// Waits until these bytes are free, at most until the deadline.
    pub(super) async fn reserve(&self, bytes: u64, deadline: Option<Instant>) -> Result<Charged<()>, Error> {
        if bytes <= SMALL {
            return Ok(Charged::free(()));
        }
        let Some(count) = u32::try_from(bytes.div_ceil(UNIT)).ok().filter(|_| bytes <= self.limit) else {
            let text = format!(
                "the response needs {bytes} bytes of memory (limit {}, see --max-response-memory); \
                 read fewer keys at once",
                self.limit
            );
            return Err(raft_etcd::Error::new(Code::ResourceExhausted, text).into());
        };
        let acquired = self.free.clone().acquire_many_owned(count);
        let permit = match deadline {
            Some(deadline) => timeout_at(deadline, acquired).await.map_err(|_| Error::Busy)?,
            None => acquired.await,
        };
        Ok(Charged { value: (), permit: permit.ok() })
    }
}

impl<T> Charged<T> {
    /// Wraps a small value.
    pub(in crate::server) fn free(value: T) -> Charged<T> {
        Charged { value, permit: None }
    }

    /// Returns whether the value keeps others from using memory.
    pub(in crate::server) fn counts(&self) -> bool {
        self.permit.is_some()
    }

    /// Returns whether work on the whole value would delay other clients.
    pub(in crate::server) fn is_large(&self) -> bool {
        self.permit.as_ref().is_some_and(|permit| permit.num_permits() as u64 * UNIT > QUICK)
    }

    pub(in crate::server) fn map<U>(self, map: impl FnOnce(T) -> U) -> Charged<U> {
        Charged { value: map(self.value), permit: self.permit }
    }

    /// Frees the memory beyond this number of bytes.
    pub(in crate::server) fn shrink_to(&mut self, bytes: usize) {
        let needed = usize::try_from((bytes as u64).div_ceil(UNIT)).unwrap_or(usize::MAX);
        self.permit = self.permit.take().filter(|_| bytes as u64 > SMALL);
        if let Some(permit) = &mut self.permit {
            drop(permit.split(permit.num_permits().saturating_sub(needed)));
        }
    }
}

impl<T, E> Charged<Result<T, E>> {
    pub(super) fn transpose(self) -> Result<Charged<T>, E> {
        Ok(Charged { value: self.value?, permit: self.permit })
    }
}

impl AsRef<[u8]> for Charged<Vec<u8>> {
    fn as_ref(&self) -> &[u8] {
        &self.value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn large_responses_wait_and_small_ones_do_not() {
        let (memory, now) = (Memory::new(1 << 20), Some(Instant::now()));
        let mut first = memory.reserve(1 << 20, now).await.unwrap();
        assert!(matches!(memory.reserve(SMALL + 1, now).await, Err(Error::Busy)));
        assert!(!memory.reserve(SMALL, now).await.unwrap().counts());
        first.shrink_to(1 << 19);
        let second = memory.reserve(1 << 19, now).await.unwrap();
        assert_eq!(memory.used(), 1 << 20);
        drop((first, second));
        assert_eq!(memory.used(), 0);
        assert!(matches!(memory.reserve((1 << 20) + 1, None).await, Err(Error::Refused(_))));
    }
}
