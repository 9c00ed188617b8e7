//! Renews leases, and ends them.

use std::time::Duration;

use raft_proto::Index;

use super::Machine;
use super::deadlines::Deadline;
use crate::command::leases::Tick;

/// A tick ends no further lease once it has ended this many leases and keys together. All nodes must agree on
/// this number.
const ENDED_AT_ONCE: usize = 20_000;

/// The result of renewing leases.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Renewed {
    /// The store's revision at that moment.
    pub revision: i64,
    /// The full time of each lease in seconds, or 0 if it doesn't exist.
    pub ttls: Vec<i64>,
}

/// The result of a tick that has advanced the clock.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Ticked {
    /// The leases that have ended.
    pub ended: Vec<i64>,
    /// Whether the time of further leases is over, so that the next tick should follow at once.
    pub more: bool,
}

impl Machine {
    /// Returns the number of ticks of the leases' clock.
    pub fn ticks(&self) -> u64 {
        self.revisions.deadlines.ticks
    }

    /// Returns the time that a lease had left at the last tick, or `None` if it doesn't exist.
    pub fn time_left(&self, lease: i64) -> Option<Duration> {
        let (ttl, deadlines) = (self.revisions.leases.get(&lease)?.ttl, &self.revisions.deadlines);
        Some(match deadlines.get(lease) {
            Some(Deadline::At(end)) => Duration::from_micros(end.saturating_sub(deadlines.now)),
            Some(Deadline::Pending(_)) | None => {
                Duration::from_secs(deadlines.shortened.get(&lease).unwrap_or(&ttl).unsigned_abs())
            }
        })
    }

    pub(super) fn renew(&mut self, index: Index, ids: &[i64]) -> Renewed {
        let revisions = &mut self.revisions;
        let renew = |id: &i64| {
            let Some(lease) = revisions.leases.get(id) else { return 0 };
            revisions.deadlines.renew(*id, index);
            lease.ttl
        };
        Renewed { ttls: ids.iter().map(renew).collect(), revision: revisions.current }
    }

    /// Advances the clock, unless another tick was earlier.
    pub(super) fn tick(&mut self, index: Index, tick: &Tick) -> Option<Ticked> {
        let (leases, deadlines) = (&self.revisions.leases, &mut self.revisions.deadlines);
        if tick.number != deadlines.ticks || (self.revisions.current == 0 && self.imports.staged.is_none()) {
            return None;
        }
        self.imports.on_tick(tick.elapsed);
        deadlines.advance(tick, |id| leases.get(&id).map_or(0, |lease| lease.ttl));
        if tick.number == 0 {
            // Earlier versions kept the deadlines in the leader's memory.
            leases.keys().for_each(|id| deadlines.set(*id, Deadline::Pending(index)));
        }
        let (mut ended, mut work) = (Vec::new(), 0);
        while work < ENDED_AT_ONCE
            && let Some(id) = self.revisions.deadlines.overdue()
        {
            // As in etcd, each lease ends in a revision of its own.
            self.revisions.end_revision();
            work += 1 + self.revoke(index, id).unwrap_or(0);
            ended.push(id);
        }
        Some(Ticked { ended, more: self.revisions.deadlines.overdue().is_some() })
    }

    /// Ends a lease and deletes its keys. Returns their number, or `None` if the lease doesn't exist.
    pub(super) fn revoke(&mut self, index: Index, id: i64) -> Option<usize> {
        self.revisions.deadlines.remove(id);
        let lease = self.revisions.leases.remove(&id)?;
        for key in &lease.keys {
            self.remove(index, key);
        }
        Some(lease.keys.len())
    }
}
