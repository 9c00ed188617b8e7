//! Refuses puts and imports that exceed the [capacity](super::capacity), while the nodes still have room to
//! delete keys and to take a snapshot.

use std::sync::atomic::Ordering;
use std::sync::{MutexGuard, PoisonError};

use raft_host::WriteError;
use raft_kv::command::Session;
use raft_kv::command::import::{self, MAX_LENGTH};
use tokio::time::{Instant, sleep, timeout_at};

use super::capacity::{Gate, Step, fitting_into};
use super::replicated::AGAIN;
use super::state::{Service, Sizes};
use crate::server::error::Error;
use crate::server::memory_limit::memory_limit;

/// Counts a put as in flight until it is dropped.
pub(in crate::server) struct Admitted<'a> {
    service: &'a Service,
    growth: u64,
}

impl Drop for Admitted<'_> {
    fn drop(&mut self) {
        self.service.gate().on_finished(self.growth);
    }
}

impl Service {
    fn gate(&self) -> MutexGuard<'_, Gate> {
        self.gate.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the limit on the memory, which can change while the server runs.
    pub(super) fn measure_memory(&self) {
        self.memory_capacity.store(memory_limit().map_or(u64::MAX, fitting_into), Ordering::Relaxed);
    }

    /// Returns the sizes, and judges the next puts by them.
    pub(super) async fn measure(&self) -> Sizes {
        let sizes = self.sizes().await;
        self.gate().on_measured(sizes.usage.room());
        sizes
    }

    /// Waits until a write that adds at most `growth` bytes may be proposed. Keep the result until the write
    /// has ended. A write that adds nothing always passes, and so does a retry that the store recognises.
    pub(in crate::server) async fn admit(
        &self,
        growth: u64,
        session: Option<&Session>,
        deadline: Instant,
    ) -> Result<Option<Admitted<'_>>, Error> {
        if growth == 0 {
            return Ok(None);
        }
        if self.gate().admit(growth) == Step::Pass {
            return Ok(Some(Admitted { service: self, growth }));
        }
        Box::pin(self.admit_slowly(growth, session, deadline)).await
    }

    async fn admit_slowly(
        &self,
        growth: u64,
        session: Option<&Session>,
        deadline: Instant,
    ) -> Result<Option<Admitted<'_>>, Error> {
        let (late, mut is_current) = (|_| Error::Write(WriteError::Overloaded), false);
        loop {
            let step = self.gate().admit(growth);
            let usage = match step {
                Step::Pass => return Ok(Some(Admitted { service: self, growth })),
                Step::Measure => timeout_at(deadline, self.measure()).await.map_err(late)?.usage,
                Step::Wait => {
                    timeout_at(deadline, sleep(AGAIN)).await.map_err(late)?;
                    continue;
                }
            };
            if !usage.is_full() {
                continue;
            }
            if is_current {
                return Err(Error::NoRoom(usage.explain()));
            }
            // This node may not have applied the latest deletes, or an earlier attempt.
            if let Some(session) = session {
                self.apply_earlier_writes(deadline).await?;
                if !self.local(|machine| machine.is_new(session)).await? {
                    return Ok(None);
                }
            } else {
                self.confirm(deadline).await?;
            }
            is_current = true;
        }
    }

    /// Checks that a step of an import fits. An import may exceed the capacity a little, as the store that
    /// it copies may have.
    pub(in crate::server) async fn admit_import(
        &self,
        step: &import::Step,
        deadline: Instant,
    ) -> Result<(), Error> {
        if !matches!(step, import::Step::Begin(_) | import::Step::Chunk { .. }) {
            return Ok(());
        }
        let lack = |Sizes { space, mut usage, .. }| {
            if let import::Step::Begin(begin) = step {
                // The step discards any other import.
                usage.size = (usage.size - space.staged).saturating_add(begin.size);
            }
            let exceeds = usage.size.saturating_sub(MAX_LENGTH as u64) > usage.capacity?;
            exceeds.then(|| Error::NoRoom(format!("the store has no room for these keys: {usage}")))
        };
        if lack(self.sizes().await).is_none() {
            return Ok(());
        }
        self.confirm(deadline).await?;
        lack(self.sizes().await).map_or(Ok(()), Err)
    }
}
