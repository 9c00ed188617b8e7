//! Describes what a node does and waits for.

use raft_core::{PeerState, PeerStatus, Standing, Storage};
use raft_proto::{Index, NodeId};
use raft_status::{Members, Status};

use super::Driver;
use super::waiting::Waits;
use crate::machine::Machine;

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Returns whether this node leads, and the other voters could replace any one of them. A group with fewer
    /// than three voters only needs all of them.
    pub(crate) fn can_lose_a_node(&self) -> bool {
        let voters = &self.roster.conf_state.voters;
        let is_fit = |id: &&NodeId| {
            let has_entries = |peer: PeerStatus| {
                peer.caught_up && peer.state == PeerState::Replicate && self.peers.connected.contains(id)
            };
            **id == self.raft.id() || self.raft.peer(**id).is_some_and(has_entries)
        };
        self.raft.has_applied_in_term()
            && self.catch_up.is_over()
            && self.roster.conf_state.voters_outgoing.is_empty()
            && voters.iter().filter(is_fit).count() >= voters.len().min(voters.len() / 2 + 2)
    }

    /// Returns whether this node has its full vote, and would have it after a crash.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.raft.basic_status().standing == Standing::Full && self.catch_up.is_over()
    }

    /// Returns whether this node prepares a snapshot for a peer.
    pub(crate) fn prepares_snapshot(&self) -> bool {
        self.snapshots.is_awaited()
    }

    /// Returns the index up to which the state machine is known to include the log.
    pub(crate) fn applied(&self) -> Index {
        self.delivery.applied
    }

    /// Explains why the oldest waiting read isn't answered.
    fn why_read_waits(&self) -> Option<String> {
        match self.reads.oldest()? {
            Waits::Unconfirmed(context) => self.raft.why_read_waits(&context).map(|why| why.to_string()),
            Waits::Unapplied(index) => {
                Some(format!("confirmed, but index {index} isn't applied on this node yet"))
            }
        }
    }

    /// Returns the node's status. `disk_writes` is the number of writes to the data directory.
    pub fn status(&self, disk_writes: u64) -> Status {
        let status = Status::of(&self.raft);
        Status {
            group: self.group.0,
            asleep: self.is_asleep(),
            applied: self.delivery.applied.get(),
            snapshot: self.snapshots.latest().get(),
            disk_writes,
            disk_full: self.disk.is_full(),
            conf_state: Members::of(&self.roster.conf_state),
            why_read_waits: self.why_read_waits(),
            waiting_writes: self.writes.len() + self.forwarding.len(),
            waiting_reads: self.reads.len(),
            why_not_leader: self.why_not_begun().or(status.why_not_leader),
            standing: if self.catch_up.is_over() {
                status.standing
            } else {
                Standing::CatchingUp.to_string()
            },
            ..status
        }
    }
}
