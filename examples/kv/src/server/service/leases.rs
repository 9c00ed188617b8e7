//! The remaining time of leases, and the leader's part: it advances their clock.

use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;
use raft_etcd::messages::RangeRequest;
use raft_host::{Host, WriteOptions};
use raft_kv::command::leases::{LeaseCommand, SINCE};
use raft_kv::machine::{Answer, Replica, View};
use raft_kv_store::ticker::{INTERVAL, Ticker};
use slog::info;
use tokio::task::yield_now;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::memory::Charged;
use super::state::Service;
use crate::server::error::Error;

/// The number of leases, or keys of one, that are copied under the lock.
const AT_ONCE: usize = 4_096;
/// The memory that a lease needs in a list, in any form, in bytes.
const LISTED: u64 = 64;

/// A lease that exists.
pub(in crate::server) struct Alive {
    /// The whole seconds that it has left.
    pub(in crate::server) left: i64,
    /// Its full time, in seconds.
    pub(in crate::server) ttl: i64,
    pub(in crate::server) keys: Vec<Bytes>,
}

fn seconds(time: Duration) -> i64 {
    i64::try_from(time.as_secs()).unwrap_or(i64::MAX)
}

/// Searches all keys for those of a lease, because a pinned state has no leases.
fn attached(view: View<'_>, lease: i64) -> Result<Vec<Bytes>, raft_etcd::Error> {
    let (all, mut keys) = (Bytes::from_static(b"\0"), Vec::new());
    let mut page = RangeRequest {
        key: all.clone(),
        range_end: all,
        limit: 1_000,
        keys_only: true,
        ..Default::default()
    };
    loop {
        let found = view.range(&page)?.kvs;
        let Some(last) = found.last() else { return Ok(keys) };
        page.key = [&last.key[..], b"\0"].concat().into();
        keys.extend(found.into_iter().filter(|kv| kv.lease == lease).map(|kv| kv.key));
    }
}

impl Service {
    /// Describes a lease. It exists exactly as long as its keys do.
    pub(in crate::server) async fn lease(&self, id: i64, with_keys: bool) -> Result<Option<Alive>, Error> {
        let deadline = self.deadline();
        self.await_version(SINCE, deadline).await?;
        self.confirm(deadline).await?;
        let found = self.store(|machine| {
            let lease = machine.view()?.leases().get(&id)?;
            // The last tick is up to an interval old.
            let left = machine.time_left(id)?.saturating_sub(INTERVAL);
            let pinned = if with_keys && lease.keys.len() > AT_ONCE { machine.pin() } else { None };
            let keys =
                if with_keys && pinned.is_none() { lease.keys.iter().cloned().collect() } else { Vec::new() };
            Some((Alive { left: seconds(left), ttl: lease.ttl, keys }, pinned))
        });
        let Some((alive, Some(pinned))) = found else { return Ok(found.map(|(alive, _)| alive)) };
        let keys = self.aside(Some(deadline), move || attached(pinned.view(), id)).await??;
        Ok(Some(Alive { keys, ..alive }))
    }

    /// Returns the ids of all leases, those with the least time left first. A long list is read in steps, so
    /// it may lack leases that are granted meanwhile.
    pub(in crate::server) async fn leases(&self) -> Result<Charged<Vec<i64>>, Error> {
        let deadline = self.deadline();
        self.confirm(deadline).await?;
        let reserved = self.reserve(self.view(|view| view.leases().len())? as u64 * LISTED, deadline).await?;
        let (mut leases, mut after) = (Vec::new(), Bound::Unbounded);
        loop {
            let before = leases.len();
            self.store(|machine| {
                let next = machine
                    .view()
                    .into_iter()
                    .flat_map(|view| view.leases().range((after, Bound::Unbounded)));
                leases.extend(
                    next.take(AT_ONCE).map(|(id, lease)| (machine.time_left(*id), lease.granted, *id)),
                );
            });
            match leases.last() {
                Some((.., id)) if leases.len() == before + AT_ONCE => after = Bound::Excluded(*id),
                _ => break,
            }
            yield_now().await;
        }
        let sort = move || {
            leases.sort_unstable();
            reserved.map(|()| leases.into_iter().map(|(.., id)| id).collect())
        };
        self.aside(None, sort).await
    }

    /// Ends leases whenever this node leads.
    pub(super) async fn run_lease_clock(&self) {
        self.here.while_leading(|leader, _| self.tick_while_leading(leader)).await;
    }

    async fn tick_while_leading(&self, leader: Host<Replica>) {
        let (start, mut ticker, mut due) = (Instant::now(), Ticker::default(), interval(INTERVAL));
        due.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            due.tick().await;
            if self.here.command_version() < SINCE {
                continue;
            }
            let Some(made) = self.store(|machine| ticker.tick(machine, start.elapsed())) else {
                continue;
            };
            let command = LeaseCommand::Tick(made.tick).encode();
            let options = WriteOptions::new().deadline(self.deadline()).single_attempt(true).urgent(true);
            let applied = leader.write_with(command, options).await;
            let Ok(Answer::Ticked(Some(ticked))) = applied.map(|applied| applied.output) else {
                // Renewals fail too, for example because the disk is full. So this time must not count.
                ticker = Ticker::default();
                continue;
            };
            ticker.on_ticked(made);
            if let Some(first) = ticked.ended.first() {
                let others = ticked.ended.len() - 1;
                info!(self.settings.log, "lease expired"; "lease" => format!("{first:x}"), "others" => others);
            }
            if ticked.more {
                due.reset_immediately();
            }
        }
    }
}
