//! Decides when leases expire.

use std::collections::BTreeMap;
use std::time::Duration;

/// The time that each lease has left.
///
/// Only the leader needs it. A new leader starts with an empty one, and so gives all leases their full time
/// again. All times are measured from the same moment, for example the start of the process.
#[deprecated(note = "each new leader extends all leases; raft-kv-store replicates their deadlines instead")]
#[derive(Clone, Debug, Default)]
pub struct Lessor {
    /// For each known lease, the time at which it expires.
    ends: BTreeMap<Granted, Duration>,
}

/// A lease: its id, and the number of the command that created it. An id can be used again.
pub type Granted = (i64, u64);

impl Lessor {
    /// Takes all leases of the store, each with its full time in seconds. Returns the ids of those that have
    /// expired. The store must end them.
    pub fn expired(&mut self, leases: impl IntoIterator<Item = (Granted, i64)>, now: Duration) -> Vec<i64> {
        let known = std::mem::take(&mut self.ends);
        let end = |(lease, ttl)| (lease, known.get(&lease).copied().unwrap_or_else(|| after(now, ttl)));
        self.ends = leases.into_iter().map(end).collect();
        self.ends.iter().filter(|(_, end)| **end <= now).map(|((id, _), _)| *id).collect()
    }

    /// Returns the time until a lease of the store expires, or `None` if it has expired. With `renew`, it
    /// first gets its full time again, which is `ttl` seconds.
    pub fn left(&mut self, lease: Granted, ttl: i64, renew: bool, now: Duration) -> Option<Duration> {
        let end = self.ends.entry(lease).or_insert_with(|| after(now, ttl));
        if *end <= now {
            return None;
        }
        if renew {
            *end = after(now, ttl);
        }
        Some(end.saturating_sub(now))
    }
}

fn after(now: Duration, seconds: i64) -> Duration {
    now.saturating_add(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
}
