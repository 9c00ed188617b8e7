//! Describes what a node does and waits for.

use raft_core::{Standing, Storage};
use raft_proto::{Index, NodeId};
use raft_status::{Members, Status};

use super::Driver;
use crate::machine::Machine;

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Returns whether this node prepares a snapshot for a peer.
    pub fn prepares_snapshot(&self) -> bool {
        self.snapshots.is_awaited()
    }

    /// Returns the index up to which the state machine is known to include the log.
    pub fn applied(&self) -> Index {
        self.delivery.applied
    }

    /// Explains why the oldest waiting read isn't answered.
    fn why_read_waits(&self) -> Option<String> {
        if let Some(index) = self.callers.awaited_index() {
            return Some(format!("confirmed, but index {index} isn't applied on this node yet"));
        }
        self.raft.why_read_waits(&self.callers.oldest_unconfirmed()?).map(|why| why.to_string())
    }

    /// Returns the node's status. `disk_writes` is the number of writes to the data directory.
    pub fn status(&self, disk_writes: u64) -> Status {
        let status = Status::of(&self.raft);
        Status {
            group: self.group.0,
            asleep: self.is_asleep(),
            leader: self.active_leader().map(NodeId::get),
            applied: self.delivery.applied.get(),
            snapshot: self.snapshots.latest().get(),
            disk_writes,
            disk_full: self.disk.is_full(),
            conf_state: Members::of(&self.roster.conf_state),
            why_read_waits: self.why_read_waits(),
            waiting_writes: self.waiting_writes(),
            waiting_reads: self.waiting_reads(),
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
