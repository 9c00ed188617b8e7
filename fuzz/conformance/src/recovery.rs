//! Checks that a cluster carries on after a call was rejected: the invariants hold, and if a majority of the
//! voters is there, it elects a leader and commits.

use bytes::Bytes;
use raft_core::{NodeId, Proposal, ProposeError, RoleKind};

use super::environment::{CommandError, Environment};

/// Maximum number of ticks. An election takes less, even after some split votes.
const TICKS: usize = 200;

impl Environment {
    /// Ticks all nodes and delivers all messages until a leader commits a new proposal.
    ///
    /// # Errors
    /// Returns an error if an invariant is violated, or if nothing is committed although a majority of the
    /// voters is there.
    pub(super) fn check_progress(&mut self) -> Result<(), CommandError> {
        let ids: Vec<u64> = self.nodes.iter().map(|node| node.id.get()).collect();
        for _ in 0..TICKS {
            self.nodes.iter_mut().for_each(|node| node.raw.tick());
            self.stabilize_nodes(&ids)?;
            self.check_invariants()?;
            if self.commits(&ids)? {
                return Ok(());
            }
        }
        if self.majority_exists() { Err(format!("nothing is committed in {TICKS} ticks")) } else { Ok(()) }
    }

    /// Returns whether there is a leader that commits a new proposal.
    fn commits(&mut self, ids: &[u64]) -> Result<bool, CommandError> {
        let leaders = self.nodes.iter_mut().filter(|node| node.raw.role() == RoleKind::Leader);
        let Some(leader) = leaders.max_by_key(|node| node.raw.term()) else { return Ok(false) };
        let id = leader.id.get();
        let proposal = leader.call(|raw| raw.propose(Bytes::from_static(b"on")));
        let (term, last) = match proposal {
            Ok(Proposal::Appended { term, last, .. }) => (term, last),
            // A removed leader continues to lead if the script says so. Its caller must replace it.
            Err(ProposeError::NotInConfiguration) => {
                let _ = leader.call(|raw| raw.transfer_leader_to_best());
                return Ok(false);
            }
            // A transfer may be in progress, for example.
            Ok(_) | Err(_) => return Ok(false),
        };
        self.stabilize_nodes(ids)?;
        self.check_invariants()?;
        let leader = &self.node(id)?.raw;
        Ok(leader.role() == RoleKind::Leader && leader.term() == term && leader.commit_index() >= last)
    }

    /// Returns whether the nodes of the script are a majority of the voters, in both halves of each node's
    /// configuration. A script may start fewer nodes than its configurations name.
    fn majority_exists(&self) -> bool {
        let present = |voters: &[NodeId]| {
            let there = voters.iter().filter(|id| self.nodes.iter().any(|node| node.id == **id)).count();
            voters.is_empty() || there > voters.len() / 2
        };
        self.nodes.iter().all(|node| {
            let conf = node.raw.inspect().conf_state();
            present(&conf.voters) && present(&conf.voters_outgoing)
        }) && !self.nodes.is_empty()
    }
}
