//! Renews leases, also on a follower that has fallen behind.
//!
//! The renewals of all streams share writes, at the times that [`pacing`](super::pacing) decides.
//!
//! A renewal is a write, so a node knows its result only after it has applied all earlier entries. If that
//! takes long, a follower also asks the leader to write the renewal, and returns the first result. Both are
//! results of a committed entry, and a second renewal can only lengthen a lease. Neither way is enough alone,
//! because the leader may be the slower node, or run a release that refuses the call.
//!
//! ```text
//! call    the command that renews the leases
//! reply   i64 revision, then an i64 for each lease; empty if the write has failed
//! ```

use std::collections::VecDeque;
use std::iter::{from_fn, once};
use std::pin::pin;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::FutureExt;
use futures_util::future::OptionFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use raft_host::{Host, WriteError, WriteOptions};
use raft_kv::command::leases::{LeaseCommand, SINCE};
use raft_kv::machine::{Answer, Replica};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::state::{Renewal, Service, Unwritten};
use crate::server::error::Error;
use crate::task::spawn;

/// The maximum number of leases in one write.
pub(in crate::server) const MAX_RENEWALS: usize = 8_192;
/// The time for which a follower waits for its own result before it asks the leader.
const OWN_TIMEOUT: Duration = Duration::from_millis(200);
/// The pause between two calls. All streams share a call, so a slow cluster gets few additional writes.
const CALL_INTERVAL: Duration = Duration::from_millis(50);
/// The maximum number of leases in one call. It keeps a call below raft-host's limit.
const MAX_CALL: usize = 1 << 16;

impl Service {
    /// Gives leases their full time again, all in one write. Returns a revision at which they existed, and
    /// the time of each in seconds, or 0 if it doesn't exist. This node may not have that revision yet.
    ///
    /// `idle` is the time for which the client has awaited no renewal before this one.
    pub(in crate::server) async fn renew(
        &self,
        ids: &[i64],
        idle: Duration,
    ) -> Result<(i64, Vec<i64>), Error> {
        let left = self.local(|machine| ids.iter().filter_map(|id| machine.time_left(*id)).min());
        // The store may be busy for long.
        let left = left.now_or_never().and_then(|left| left.ok()?);
        let (answer, answered) = oneshot::channel();
        {
            let Unwritten { renewals, pacing } = &mut *self.unwritten();
            let before = pacing.due();
            renewals.push_back(Renewal { ids: ids.to_vec(), answer });
            pacing.on_renewal(Instant::now(), idle, left);
            if pacing.due() != before {
                self.rescheduled.notify_one();
            }
        }
        answered.await.map_err(|_| raft_etcd::Error::STOPPED)?
    }

    fn unwritten(&self) -> MutexGuard<'_, Unwritten> {
        self.unwritten.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes the renewals of all streams when they are due.
    pub(super) async fn write_renewals(&self) {
        let mut writes = FuturesUnordered::new();
        loop {
            let due = {
                let (Unwritten { renewals, pacing }, now) = (&mut *self.unwritten(), Instant::now());
                if pacing.due().is_some_and(|due| due <= now) {
                    let batches: Vec<_> = batches(renewals, MAX_RENEWALS).collect();
                    pacing.on_write(now, batches.iter().map(Vec::len).sum());
                    writes.extend(batches.into_iter().map(|batch| self.write_batch(batch)));
                }
                pacing.due()
            };
            tokio::select! {
                Some(()) = writes.next() => {}
                () = self.rescheduled.notified() => {}
                Some(()) = OptionFuture::from(due.map(sleep_until)) => {}
            }
        }
    }

    /// Writes renewals and passes on the result, unless all their streams end before that.
    async fn write_batch(&self, mut batch: Vec<Renewal>) {
        let ids = ids_of(&batch);
        let abandoned = async {
            for renewal in &mut batch {
                renewal.answer.closed().await;
            }
        };
        let result = tokio::select! {
            result = self.write_now(&ids) => Some(result),
            () = abandoned => None,
        };
        self.unwritten().pacing.on_written(Instant::now(), batch.len());
        if let Some(result) = result {
            answer(batch, &result);
        }
    }

    async fn write_now(&self, ids: &[i64]) -> Result<(i64, Vec<i64>), Error> {
        let deadline = self.deadline();
        self.await_version(SINCE, deadline).await?;
        let mut on_leader = pin!(self.renew_on_leader(ids));
        let own = tokio::select! {
            biased;
            own = self.commit(LeaseCommand::Renew(ids.to_vec()).encode(), options(deadline)) => own,
            renewed = &mut on_leader => return Ok(renewed),
        };
        match own.map(|written| written.output) {
            Ok(Answer::Renewed(renewed)) => Ok((renewed.revision, renewed.ttls)),
            Ok(_) => Err(Error::mismatch()),
            // The earlier renewals in this node's backlog can fill its room for urgent writes.
            Err(error @ Error::Write(WriteError::Overloaded)) if self.is_following() => {
                timeout_at(deadline, on_leader).await.map_err(|_| error)
            }
            Err(error) => Err(error),
        }
    }

    /// Waits until this node has applied all writes that the leader has appended. Unlike a read, an empty
    /// renewal also waits for those that aren't committed yet.
    pub(super) async fn apply_earlier_writes(&self, deadline: Instant) -> Result<(), Error> {
        self.await_version(SINCE, deadline).await?;
        self.commit(LeaseCommand::Renew(Vec::new()).encode(), options(deadline)).await.map(drop)
    }

    fn is_following(&self) -> bool {
        self.node.view().leader.is_some_and(|leader| leader != self.settings.id)
    }

    /// Waits until the renewal is overdue, and then asks the leader until it succeeds.
    async fn renew_on_leader(&self, ids: &[i64]) -> (i64, Vec<i64>) {
        loop {
            sleep(OWN_TIMEOUT).await;
            if !self.is_following() {
                continue;
            }
            let (answer, answered) = oneshot::channel();
            self.overdue().push_back(Renewal { ids: ids.to_vec(), answer });
            self.has_overdue.notify_one();
            if let Ok(Ok(renewed)) = answered.await {
                return renewed;
            }
        }
    }

    fn overdue(&self) -> MutexGuard<'_, VecDeque<Renewal>> {
        self.overdue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends the overdue renewals of all streams to the leader, without waiting for earlier calls.
    pub(super) async fn forward_renewals(&self) {
        loop {
            let Some(batch) = batches(&mut self.overdue(), MAX_CALL).next() else {
                self.has_overdue.notified().await;
                continue;
            };
            spawn(call_leader(self.node.clone(), batch));
            sleep(CALL_INTERVAL).await;
        }
    }

    /// Writes the renewals that followers send.
    pub(super) async fn serve_renewals(self: Arc<Service>) {
        let mut calls = self.node.calls();
        while let Some(call) = calls.next().await {
            let service = self.clone();
            spawn(async move {
                let reply = service.renew_for_follower(call.request().clone()).await;
                call.reply(reply.unwrap_or_default());
            });
        }
    }

    async fn renew_for_follower(&self, command: Bytes) -> Option<Vec<u8>> {
        let Ok(LeaseCommand::Renew(_)) = LeaseCommand::decode(&command)? else { return None };
        let written = self.here.write_with(command, options(self.deadline())).await.ok()?;
        let Answer::Renewed(renewed) = written.output else { return None };
        Some(once(renewed.revision).chain(renewed.ttls).flat_map(i64::to_le_bytes).collect())
    }
}

fn options(deadline: Instant) -> WriteOptions {
    WriteOptions::new().deadline(deadline).idempotent(true).urgent(true)
}

/// Takes renewals in batches of at most `most` leases, and drops those that have ended meanwhile. A larger
/// renewal is a batch of its own.
fn batches(waiting: &mut VecDeque<Renewal>, most: usize) -> impl Iterator<Item = Vec<Renewal>> {
    waiting.retain(|renewal| !renewal.answer.is_closed());
    from_fn(move || {
        let mut leases = 0;
        let fitting = waiting.iter().take_while(|renewal| {
            leases += renewal.ids.len();
            leases <= most
        });
        let count = fitting.count().max(1);
        (count <= waiting.len()).then(|| waiting.drain(..count).collect())
    })
}

fn ids_of(batch: &[Renewal]) -> Vec<i64> {
    batch.iter().flat_map(|renewal| &renewal.ids).copied().collect()
}

/// Passes each renewal its part of the result for all their leases.
fn answer(batch: Vec<Renewal>, result: &Result<(i64, Vec<i64>), Error>) {
    let mut result = result.as_ref().map(|(revision, ttls)| (*revision, ttls.iter().copied()));
    for Renewal { ids, answer } in batch {
        let part = result.as_mut().map(|(revision, ttls)| (*revision, ttls.take(ids.len()).collect()));
        // Fails if the renewal has ended meanwhile.
        let _ = answer.send(part.map_err(|error| error.clone()));
    }
}

/// Makes one call for these renewals. Drops them if it fails, or if another leader could answer sooner.
async fn call_leader(node: Host<Replica>, batch: Vec<Renewal>) {
    let ids = ids_of(&batch);
    let (expected, term) = (8 * (1 + ids.len()), node.view().term);
    let mut events = node.events().without_progress();
    let replaced = async { while events.next().await.is_some() && node.view().term == term {} };
    let reply = tokio::select! {
        reply = node.call_leader(LeaseCommand::Renew(ids).encode()) => reply.ok(),
        () = replaced => None,
    };
    let Some(mut reply) = reply.filter(|reply| reply.len() == expected) else { return };
    let revision = reply.get_i64_le();
    let ttls = reply.chunks_exact(8).map(|mut ttl| ttl.get_i64_le()).collect();
    answer(batch, &Ok((revision, ttls)));
}
