//! Renews leases, also on a follower that has fallen behind.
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
use std::iter::once;
use std::pin::pin;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::{Buf, Bytes};
use raft_host::{Host, WriteError, WriteOptions};
use raft_kv::command::leases::{LeaseCommand, SINCE};
use raft_kv::machine::{Answer, Replica};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

use super::state::{Overdue, Service};
use crate::server::error::Error;
use crate::task::spawn;

/// The time for which a follower waits for its own result before it asks the leader.
const OWN_TIMEOUT: Duration = Duration::from_millis(200);
/// The pause between two calls. All streams share a call, so a slow cluster gets few additional writes.
const CALL_INTERVAL: Duration = Duration::from_millis(50);
/// The number of leases from which a call takes no further ones. It keeps a call below raft-host's limit.
const MAX_CALL: usize = 1 << 16;

impl Service {
    /// Gives leases their full time again, all in one write. Returns a revision at which they existed, and
    /// the time of each in seconds, or 0 if it doesn't exist. This node may not have that revision yet.
    pub(in crate::server) async fn renew(&self, ids: &[i64]) -> Result<(i64, Vec<i64>), Error> {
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
            self.overdue().push_back(Overdue { ids: ids.to_vec(), answer });
            self.has_overdue.notify_one();
            if let Ok(renewed) = answered.await {
                return renewed;
            }
        }
    }

    fn overdue(&self) -> MutexGuard<'_, VecDeque<Overdue>> {
        self.overdue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends the overdue renewals of all streams to the leader, without waiting for earlier calls.
    pub(super) async fn forward_renewals(&self) {
        loop {
            let batch = next_batch(&mut self.overdue());
            if batch.is_empty() {
                self.has_overdue.notified().await;
            } else {
                spawn(call_leader(self.node.clone(), batch));
                sleep(CALL_INTERVAL).await;
            }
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

/// Takes the renewals for one call, and drops those that have ended meanwhile.
fn next_batch(overdue: &mut VecDeque<Overdue>) -> Vec<Overdue> {
    overdue.retain(|renewal| !renewal.answer.is_closed());
    let (mut leases, mut batch) = (0, Vec::new());
    while leases < MAX_CALL
        && let Some(renewal) = overdue.pop_front()
    {
        leases += renewal.ids.len();
        batch.push(renewal);
    }
    batch
}

/// Makes one call for these renewals. Drops them if it fails, or if another leader could answer sooner.
async fn call_leader(node: Host<Replica>, batch: Vec<Overdue>) {
    let ids: Vec<i64> = batch.iter().flat_map(|renewal| &renewal.ids).copied().collect();
    let (expected, term) = (8 * (1 + ids.len()), node.view().term);
    let mut events = node.events().without_progress();
    let replaced = async { while events.next().await.is_some() && node.view().term == term {} };
    let reply = tokio::select! {
        reply = node.call_leader(LeaseCommand::Renew(ids).encode()) => reply.ok(),
        () = replaced => None,
    };
    let Some(mut reply) = reply.filter(|reply| reply.len() == expected) else { return };
    let revision = reply.get_i64_le();
    for Overdue { ids, answer } in batch {
        let ttls = ids.iter().map(|_| reply.get_i64_le()).collect();
        // This node may have applied the renewal meanwhile.
        let _ = answer.send((revision, ttls));
    }
}
