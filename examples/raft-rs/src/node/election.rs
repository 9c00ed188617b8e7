//! Campaigns at the program's request, and the commit index in the campaigns of others.

use raft_core::{Body, CampaignError, LogPosition, Message, NodeId, StorageError, Term, TransferLeader};
use slog::{error, warn};

use super::Raft;
use crate::errors::{self, Result};
use crate::log::Core;
use crate::status::StateRole;
use crate::storage::Storage;

impl<T: Storage> Raft<T> {
    pub(crate) fn campaign(&mut self) -> Result<()> {
        self.suspend_request();
        let mut result = self.start_campaign();
        if matches!(result, Err(CampaignError::Storage(StorageError::Compacted))) {
            self.skip_to_first_index();
            result = self.start_campaign();
        }
        match result {
            Ok(()) => self.lead_if_alone(),
            Err(CampaignError::AlreadyLeader) => {}
            Err(CampaignError::Storage(error)) => return Err(errors::from_core(error)),
            Err(why) => warn!(self.logger, "no campaign"; "node" => self.id, "why" => %why),
        }
        Ok(())
    }

    /// With leases, a restarted core waits for one election timeout, in case it had promised that to a
    /// leader. Programs expect the only voter to lead at once, so that time passes here.
    fn start_campaign(&mut self) -> std::result::Result<(), CampaignError> {
        loop {
            match self.with(Core::campaign) {
                Err(CampaignError::BoundByLease) if self.is_alone() && self.leader_id == 0 => {
                    self.with(Core::tick)
                }
                result => return result,
            }
            if self.state != StateRole::Follower {
                return Ok(());
            }
        }
    }

    /// Returns whether this node is the only voter.
    pub(super) fn is_alone(&self) -> bool {
        self.promotable() && self.core().membership().voters().voters().all(|id| id.get() == self.id)
    }

    /// Starts a campaign. The only voter of a cluster wins it at once.
    pub fn become_candidate(&mut self) {
        if let Err(why) = self.campaign() {
            error!(self.logger, "no campaign"; "node" => self.id, "why" => %why);
        }
    }

    /// Makes the only voter of a cluster its leader. If a committed membership change isn't applied yet, it
    /// leads once that is acknowledged, because the change may add a voter. Any other node has to win its
    /// campaign first, and logs an error.
    pub fn become_leader(&mut self) {
        if self.state == StateRole::Follower {
            self.become_candidate();
        }
        self.wants_to_lead = self.state == StateRole::Follower && self.is_alone();
        if let Some(why) = self.why_not_leader().filter(|_| !self.wants_to_lead) {
            error!(self.logger, "become_leader can't replace an election"; "node" => self.id, "why" => %why);
        }
    }

    #[cold]
    pub(super) fn lead_after_replay(&mut self) {
        if self.raft_log.applied == self.raft_log.committed {
            self.wants_to_lead = false;
            if self.is_alone() {
                self.become_candidate();
            }
        }
    }

    /// Learns the commit index of a candidate that is in `term`. If that commits a membership change, this
    /// node enters the term, because the new voters must not elect it for an earlier one.
    pub(super) fn learn_commit(&mut self, from: NodeId, term: Term, commit: LogPosition) {
        self.with(|core| {
            let (to, known) = (core.id(), core.commit_index());
            core.interop().report_committed(commit);
            if core.commit_index() > known && term > core.term() {
                // Any node may send this message, and a follower takes nothing from it but its term.
                let body = Body::TransferLeader(TransferLeader { transferee: from });
                _ = core.step(Message { from, to, term, body });
            }
        });
    }
}
