//! The options of a single read or write.

use std::time::Duration;

use raft_driver::RequestId;
use raft_driver::node::WritePolicy;
use tokio::time::Instant;

/// How a read is confirmed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// The read includes every write that was acknowledged to any client before. Works on every node.
    #[default]
    Linearizable,
    /// The same, without asking the other nodes, as long as the leader's lease lasts. Relies on clocks that
    /// run at nearly the same rate: see [`ReadMode::Lease`](crate::ReadMode::Lease).
    Lease,
    /// The read returns what this node has applied, which may be old. A node that has started empty first
    /// waits until it has caught up, and fails with `NoLeader` or `TimedOut` at the deadline.
    Stale,
}

/// The options of [`Host::read_with`](crate::Host::read_with).
#[derive(Clone, Copy, Debug, Default)]
#[must_use]
pub struct ReadOptions {
    pub(crate) consistency: Consistency,
    pub(crate) deadline: Option<Instant>,
    pub(crate) fail_fast: bool,
    pub(crate) single_attempt: bool,
    pub(crate) allow_incomplete: bool,
}

impl ReadOptions {
    /// Returns the options of [`Host::read`](crate::Host::read).
    pub fn new(consistency: Consistency) -> ReadOptions {
        ReadOptions { consistency, ..ReadOptions::default() }
    }

    /// Ends the read at this time. By default, its confirmation ends after
    /// [`Settings::timeout`](crate::NodeSettings::timeout), and its wait for a busy state machine has no limit.
    pub fn deadline(self, deadline: Instant) -> ReadOptions {
        ReadOptions { deadline: Some(deadline), ..self }
    }

    /// Doesn't retry on a node that [is removed](crate::Host::is_removed). Default false.
    pub fn fail_fast(self, fail_fast: bool) -> ReadOptions {
        ReadOptions { fail_fast, ..self }
    }

    /// Never retries, so the read fails at once if no leader is known. Such a read shares no round trip with
    /// others. Has no effect on a stale read. Default false.
    pub fn single_attempt(self, single_attempt: bool) -> ReadOptions {
        ReadOptions { single_attempt, ..self }
    }

    /// Lets a stale read see the state of a node that doesn't have the data yet. Use this for monitoring, or
    /// after [`confirm`](crate::Host::confirm). Default false.
    pub fn allow_incomplete(self, allow_incomplete: bool) -> ReadOptions {
        ReadOptions { allow_incomplete, ..self }
    }
}

/// The options of [`Host::write_with`](crate::Host::write_with).
#[derive(Clone, Copy, Debug, Default)]
#[must_use]
pub struct WriteOptions {
    pub(crate) deadline: Option<Instant>,
    pub(crate) number: Option<u64>,
    pub(crate) leaderless_timeout: Option<Duration>,
    pub(crate) policy: WritePolicy,
}

impl WriteOptions {
    /// Returns the options of [`Host::write`](crate::Host::write).
    pub fn new() -> WriteOptions {
        WriteOptions::default()
    }

    /// Ends the write at this time, instead of after [`Settings::timeout`](crate::NodeSettings::timeout).
    pub fn deadline(self, deadline: Instant) -> WriteOptions {
        WriteOptions { deadline: Some(deadline), ..self }
    }

    /// Applies the command at most once: see [`Host::write_once`](crate::Host::write_once).
    pub fn id(self, id: RequestId) -> WriteOptions {
        WriteOptions { policy: self.policy.id(id), ..self }
    }

    /// Also retries after an unknown outcome. Set this only if a second copy of the command does no harm,
    /// even after later writes. Default false.
    pub fn idempotent(self, idempotent: bool) -> WriteOptions {
        WriteOptions { policy: self.policy.idempotent(idempotent), ..self }
    }

    /// Lets the write overtake those that wait under [overload](crate::node#overload). Use this for a few cheap writes
    /// that must get through, such as the renewal of a lease. Default false.
    pub fn urgent(self, urgent: bool) -> WriteOptions {
        WriteOptions { policy: self.policy.urgent(urgent), ..self }
    }

    /// Doesn't retry on a node that is overloaded or [removed](crate::Host::is_removed). The write still waits
    /// for its admission, which only a [deadline](WriteOptions::deadline) shortens. Default false.
    pub fn fail_fast(self, fail_fast: bool) -> WriteOptions {
        WriteOptions { policy: self.policy.fail_fast(fail_fast), ..self }
    }

    /// Never retries, so the write fails at once if no leader is known. An empty node that knows its leader
    /// still waits for the data. Default false.
    pub fn single_attempt(self, single_attempt: bool) -> WriteOptions {
        WriteOptions { policy: self.policy.single_attempt(single_attempt), ..self }
    }

    /// Ends a proposed attempt with an unknown outcome once the node has known no leader for this long. By
    /// default it waits for the next leader, which usually decides the outcome.
    pub fn leaderless_timeout(self, timeout: Duration) -> WriteOptions {
        WriteOptions { leaderless_timeout: Some(timeout), ..self }
    }

    /// Identifies the write in the log lines by this number from
    /// [`Host::next_write`](crate::Host::next_write).
    pub fn number(self, number: u64) -> WriteOptions {
        WriteOptions { number: Some(number), ..self }
    }
}
