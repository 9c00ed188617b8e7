//! The progress of this node's writes, by which a node admits further ones.

use std::time::Duration;

use raft_core::{ProposeError, Storage};
use raft_proto::{Index, NodeId, Term};

use super::{Driver, WriteError};
use crate::machine::Machine;
use crate::parts::raft_ext::RaftExt;
use crate::request::attempt::Attempt;

/// The committed work at which a leader asks for a pause.
const MAX_BACKLOG: Duration = Duration::from_millis(1200);

pub(crate) struct Pipeline {
    pub(crate) term: Term,
    leader: Option<NodeId>,
    leads: bool,
    pub(crate) voters: usize,
    /// The id of the last request to the leader, and the id up to which all writes have its reply.
    pub(crate) sent: u64,
    pub(crate) answered: u64,
    /// The last index of a write of this node, and of its log.
    pub(crate) last_own: Index,
    pub(crate) last: Index,
    pub(crate) commit: Index,
    pub(crate) applied: Index,
    /// The machine's average time for a command.
    pub(crate) cost: Duration,
    /// Whether the leader or this node's log needs a pause.
    pub(crate) is_held: bool,
    /// The uncommitted bytes for which the log has room.
    pub(crate) max_bytes: usize,
}

impl Pipeline {
    pub(crate) fn is_idle(&self) -> bool {
        self.applied >= self.last && self.answered == self.sent
    }

    /// Returns the error of a write that needn't wait for its turn to fail.
    pub(crate) fn refusal<T>(&self, attempt: &Attempt<T>) -> Option<WriteError> {
        let error = match self.leader {
            // For a checked write, the core has the exact reason.
            None if attempt.unchecked.is_some() => ProposeError::NoLeader,
            Some(leader) if !self.leads && !attempt.forwards => ProposeError::NotLeader { leader },
            _ => return None,
        };
        Some(WriteError::NotProposed(error))
    }
}

impl<M: Machine, S: Storage> Driver<M, S> {
    pub(crate) fn pipeline(&self) -> Pipeline {
        let (answered, sent) = self.forwarding.progress();
        let report = self.raft.other_leader().and_then(|leader| self.peers.report(leader));
        let lacks_room = self.raft.leader().is_some() && self.disk.room().is_used_up;
        Pipeline {
            term: self.raft.term(),
            leader: self.raft.leader(),
            leads: self.raft.leads(),
            voters: self.roster.conf_state().voters.len(),
            sent,
            answered,
            last_own: self.delivery.last_own().index,
            last: self.raft.inspect().last_index(),
            commit: self.raft.commit_index(),
            applied: self.delivery.applied(),
            cost: self.machine.cost(),
            is_held: lacks_room || report.is_some_and(|report| report.needs_pause),
            max_bytes: self.disk.room().max_in_flight,
        }
    }

    /// Returns whether this leader's followers must hold their writes. They judge by their own machines, and
    /// could leave the leader's ever further behind. A stuck leader asks for no pause, and is replaced.
    pub(super) fn needs_pause(&self) -> bool {
        let (now, period) = (self.ticks, self.leadership.period());
        let backlog =
            self.machine.cost().mul_f64(self.raft.commit_index().since(self.delivery.applied()) as f64);
        let is_late = backlog > MAX_BACKLOG || self.stages.is_applying_late();
        let is_behind = is_late && self.machine_health.wait(now, period) == 0;
        self.raft.leads() && (is_behind || self.disk.room().is_used_up)
    }
}
