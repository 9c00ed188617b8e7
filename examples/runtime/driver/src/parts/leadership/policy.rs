//! The operator's settings for the choice of a leader.

use std::time::Duration;

/// Moves leadership away from a node that has a problem, and to the node that you prefer.
///
/// The leader of each group compares itself with the voters that respond and keep up with its log. It chooses
/// the healthiest, then the one with the highest priority, then the one with the longest log.
///
/// | the leader has | it transfers leadership to a voter that | after about |
/// |---|---|---|
/// | a full disk | has space | one tick |
/// | an unreadable log | can read its own | 2 s |
/// | a disk or state machine that hangs | finished the same work in half the time, or 10 s ago | 3 s |
/// | a state machine that is over a second behind | has applied more, and is less than a second behind | 3 s |
/// | a state machine that always has 100 ms of work | applies commands four times as fast | 3 s |
/// | syncs of 40 ms or more, in five seconds with writes | syncs four times as fast | 7 s |
/// | a lower [priority](LeaderPolicy::priority) | has none of these problems, and isn't both busy and twice as slow | 10 s |
///
/// That voter must reach a majority. In the last four cases the leader still works, so the voter must also
/// reach every member that the leader reaches. A node is *busy* if its state machine has 100 ms of work.
///
/// An operator who moves leadership away from a node may be about to stop it. So
/// [for a while](LeaderPolicy::respect_transfer_for), the rules above choose any other voter first. They
/// choose that node only if the group can't work otherwise: in the first three cases, or if the leader's
/// state machine is 10 s behind, or has that much work. An election or another requested transfer can still
/// choose that node.
///
/// Leadership stays if all nodes are equally slow. The same order picks the successor in a transfer
/// without a target, after the leader's removal, and when a lost leader is replaced early.
///
/// # Limits
///
/// - **A process asks the same peer to lead a group at most 11 times in an hour.** The pause begins at 10 s
///   and doubles up to 640 s, until an hour passes without a request. Only a leader with a full disk always
///   asks again after 10 s, or at once after a requested transfer to it, because it refuses all writes. The
///   pauses take precedence over the times in the table.
/// - While no node's condition changes, leadership never returns to a node that gave it up. The load is part
///   of that condition: a preferred node with a slow state machine gets leadership back after 10 s in which
///   it keeps up, and can lose it again under the next load. Only the pauses limit such moves.
/// - If the election timeout is longer than a second, the fixed delays and pauses grow in proportion.
/// - Only writes measure a disk. In an idle cluster, a disk keeps its last rating until its node restarts. A
///   sleeping group acts on a new rating when it wakes.
/// - A state machine may take a minute longer to prepare a snapshot for a peer. A query that holds up
///   commands counts as a hang.
/// - A node whose report hasn't arrived is asked only if the leader's disk is full, unreadable or hangs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct LeaderPolicy {
    pub(super) priority: i32,
    pub(super) return_after: Duration,
    pub(super) respect_transfer_for: Duration,
}

impl LeaderPolicy {
    /// Returns the default policy, which prefers no node.
    pub fn new() -> LeaderPolicy {
        LeaderPolicy {
            priority: 0,
            return_after: Duration::from_secs(10),
            respect_transfer_for: Duration::from_secs(300),
        }
    }

    /// Sets this node's priority. Among healthy voters, one with the highest priority leads. Default 0, which
    /// also applies to nodes without a policy.
    ///
    /// Each node announces its own, so the nodes can't disagree. Any voter can still win an election.
    pub fn priority(self, priority: i32) -> LeaderPolicy {
        LeaderPolicy { priority, ..self }
    }

    /// Sets how long a voter with a higher priority must be healthy before this node transfers leadership to
    /// it. Default 10 s, and at least 2 s.
    pub fn return_after(self, return_after: Duration) -> LeaderPolicy {
        LeaderPolicy { return_after, ..self }
    }

    /// Sets how long this node ignores priorities after a requested transfer has made it the leader, so that
    /// an operator can work on the previous one. For as long, this node avoids that node if it must give
    /// leadership up, also in later terms. Both end early when the previous leader disconnects. Default 5
    /// minutes.
    pub fn respect_transfer_for(self, respect_transfer_for: Duration) -> LeaderPolicy {
        LeaderPolicy { respect_transfer_for, ..self }
    }
}

impl Default for LeaderPolicy {
    fn default() -> LeaderPolicy {
        LeaderPolicy::new()
    }
}
