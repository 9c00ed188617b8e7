//! Stops the clocks of idle groups. Without ticks there are no heartbeats and no elections, so a node can
//! have thousands of groups that cost nothing.
//!
//! 1. Once its group has been quiet for a while, and all connected members have the same entries, a leader
//!    tells them and stops its clock.
//! 2. Each follower that has these entries stops its clock, too. Any other one continues, hears no
//!    heartbeats, and asks for votes. That wakes the leader.
//! 3. Every message wakes a member, and so does a part that needs ticks, the loss of the connection to the
//!    leader's node, and a new connection, because that node may need entries.
//!
//! None of this can lose data or elect two leaders, because in Raft the clock only decides when an election
//! begins. Leases do rely on the clock. Therefore groups with
//! [`lease_reads`](raft_core::Config::lease_reads) never sleep.

use raft_core::{PeerStatus, RawNode, Storage};
use raft_proto::{Index, NodeId, Term};

use super::peers::Peers;
use super::raft_ext::RaftExt;

/// Tells the members that the leader of this term stops its clock, and has entries up to this index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sleep {
    /// The leader's term.
    pub term: Term,
    /// The last index, which is committed.
    pub last: Index,
}

/// The clock of a group. All times are in ticks.
#[derive(Debug)]
pub(crate) struct Clock {
    can_stop: bool,
    stopped: bool,
    /// The time of the last message or request.
    busy: u64,
    has_slept: bool,
    /// Whether the group has done nothing but start, and has finished that.
    is_unused: bool,
}

impl Clock {
    pub(crate) fn new(can_stop: bool) -> Clock {
        Clock { can_stop, stopped: false, busy: 0, has_slept: false, is_unused: false }
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stopped
    }

    /// Notes a message or a request, which also starts the clock again.
    pub(crate) fn wake(&mut self, now: u64) {
        (self.stopped, self.busy, self.is_unused) = (false, now, false);
    }

    /// Returns whether nothing has happened for this long.
    pub(crate) fn is_quiet(&self, now: u64, pause: u64) -> bool {
        self.can_stop && now.saturating_sub(self.busy) >= pause
    }

    /// Returns whether this node leads, and its group has been quiet for long enough to sleep.
    pub(crate) fn is_due(&self, raft: &RawNode<impl Storage>, now: u64) -> bool {
        self.is_quiet(now, if self.is_unused { 1 } else { raft.timeouts(2) }) && raft.leads()
    }

    /// Counts a tick. A group that `has_only_started` needn't wait before its first sleep.
    pub(crate) fn tick(&mut self, has_only_started: impl FnOnce() -> bool) {
        self.is_unused = !self.has_slept && has_only_started();
    }

    pub(crate) fn stop(&mut self) {
        (self.stopped, self.has_slept) = (self.can_stop, true);
    }
}

impl Sleep {
    /// Returns a leader's notice, if each connected member has all entries and is healthy.
    pub(crate) fn of_leader(
        raft: &RawNode<impl Storage>,
        peers: &Peers,
        is_healthy: impl Fn(NodeId) -> bool,
    ) -> Option<Sleep> {
        let (term, last) = (raft.term(), raft.inspect().last_index());
        let has_all = |&PeerStatus { id, match_index, .. }: &PeerStatus| {
            id == raft.id() || !peers.is_connected(id) || (match_index == last && is_healthy(id))
        };
        raft.inspect().progress().iter().all(has_all).then_some(Sleep { term, last })
    }

    /// Returns whether this notice is from the node's leader, and describes the node's log.
    pub(crate) fn is_current(self, from: NodeId, raft: &RawNode<impl Storage>, peers: &Peers) -> bool {
        let is_led = raft.leader() == Some(from) && peers.is_connected(from);
        is_led && self == Sleep { term: raft.term(), last: raft.inspect().last_index() }
    }
}

/// Returns a leader that may have fallen asleep without this learner. A voter wakes it by campaigning.
pub(crate) fn leader_to_wake(raft: &RawNode<impl Storage>, peers: &Peers) -> Option<NodeId> {
    let leader = raft.other_leader().filter(|_| raft.membership().is_learner(raft.id()))?;
    let silence = u64::from(raft.inspect().basic_status().election_elapsed);
    (peers.is_connected(leader) && silence > 0 && silence.is_multiple_of(raft.timeouts(1))).then_some(leader)
}
