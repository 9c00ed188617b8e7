//! Stops the clocks of idle groups. Without ticks there are no heartbeats and no elections, so a node can
//! have thousands of groups that cost nothing.
//!
//! 1. Once its group has been quiet for a while, and all connected members have the same entries, a leader
//!    tells them and stops its clock.
//! 2. Each follower that has these entries stops its clock, too. Any other one continues, and wakes the
//!    leader when it misses the heartbeats.
//! 3. Every message wakes a member, and so does a part that needs ticks, the loss of the connection to the
//!    leader's node, and a new connection, because that node may need entries.
//!
//! None of this can lose data or elect two leaders, because in Raft the clock only decides when an election
//! begins. Leases do rely on the clock. Therefore groups with
//! [`lease_reads`](raft_core::Config::lease_reads) never sleep.

use raft_core::{PeerStatus, RawNode, Storage};
use raft_proto::NodeId;

use super::peers::Peers;
use super::raft_ext::RaftExt;
use crate::protocol::sleep::Sleep;

/// The clock of a group. All times are in ticks.
#[derive(Debug)]
pub(crate) struct Clock {
    can_stop: bool,
    stopped: bool,
    /// The time of the last message or request.
    busy: u64,
    has_slept: bool,
    /// The leader that has announced its sleep, and has sent no message since.
    sleeper: Option<NodeId>,
    /// Whether the group has done nothing but start, and has finished that.
    is_unused: bool,
}

impl Clock {
    pub(crate) fn new(can_stop: bool) -> Clock {
        Clock { can_stop, stopped: false, busy: 0, has_slept: false, sleeper: None, is_unused: false }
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

    pub(crate) fn on_notice(&mut self, leader: NodeId) {
        self.sleeper = Some(leader);
    }

    pub(crate) fn on_message(&mut self, from: NodeId) {
        self.sleeper.take_if(|leader| *leader == from);
    }

    /// Returns a leader that sleeps while this node is awake, before this node would give it up. If the
    /// notice was lost, a voter wakes it by campaigning, which a learner can't.
    pub(crate) fn leader_to_wake(&mut self, raft: &RawNode<impl Storage>, peers: &Peers) -> Option<NodeId> {
        let leader = raft.other_leader().filter(|leader| peers.is_connected(*leader))?;
        let (silence, timeout) =
            (|| u64::from(raft.inspect().basic_status().election_elapsed), raft.timeouts(1));
        let sleeps = self.sleeper.take_if(|sleeper| *sleeper == leader && silence() >= timeout / 2).is_some();
        let may_sleep =
            raft.membership().is_learner(raft.id()) && silence() > 0 && silence().is_multiple_of(timeout);
        (sleeps || may_sleep).then_some(leader)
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
