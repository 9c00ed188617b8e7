//! Checks the membership changes and transfers that operators request, before the core gets them.

use raft_core::Storage;
use raft_proto::{ConfChangeKind, ConfChangeV2, Index, NodeId};

use super::{AdminError, Change, Driver, Transfer};
use crate::address_book::members;
use crate::machine::Machine;

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Proposes a membership change. Unless it is forced, most of the next voters must respond, because
    /// otherwise the cluster would stop, and new members must know the commands that the others write.
    pub fn change(&mut self, mut change: Change) {
        self.wake();
        // Only the identity tells a new member from a node of another cluster, so it can't come later.
        if self.roster.book.cluster.is_none() {
            self.add_identities(&mut change.book);
        }
        match self.missing_majority(&change).or_else(|| self.outdated(&change)).filter(|_| !change.force) {
            Some(why) => drop(change.answer.send(Err(AdminError::Refused(why)))),
            None => {
                if let Some(index) = self.admin.propose(&mut self.raft, change) {
                    self.roster.on_change_proposed(index, self.ticks);
                }
            }
        }
    }

    /// Returns whether this node's last membership change isn't applied yet, or the configuration is joint.
    pub(super) fn is_change_pending(&self) -> bool {
        self.roster.proposed_at > self.delivery.applied || !self.roster.conf_state.voters_outgoing.is_empty()
    }

    /// Explains why the voters after this change would be no majority. `None` if they would be one, or if
    /// this node can't tell.
    fn missing_majority(&self, change: &Change) -> Option<String> {
        let me = self.raft.id();
        let next = ConfChangeV2 { changes: change.changes.clone(), ..ConfChangeV2::default() };
        let next = self.raft.membership().apply(&next).ok().filter(|_| self.raft.leader() == Some(me))?;
        let since = self.ticks.saturating_sub(u64::from(self.election_ticks()).saturating_mul(2));
        let is_alive = |id: NodeId| {
            // A new node sends nothing until it is a member.
            let is_new = !members(&self.roster.conf_state).any(|member| member == id);
            let is_active = self.peers.last_active.get(&id).is_some_and(|tick| *tick >= since);
            id == me || is_active || (is_new && self.peers.connected.contains(&id))
        };
        let voters = next.voters().incoming.voters();
        let silent: Vec<String> =
            voters.iter().filter(|id| !is_alive(**id)).map(ToString::to_string).collect();
        let alive = voters.len().saturating_sub(silent.len());
        (alive < next.voters().incoming.size()).then(|| {
            format!(
                "the cluster would stop, because only {alive} of its {} voters would respond (not node {})",
                voters.len(),
                silent.join(", ")
            )
        })
    }

    /// Explains why a node that this change adds would stop: it doesn't know the commands of the others.
    fn outdated(&self, change: &Change) -> Option<String> {
        let version = self.roster.book.command_version();
        let added = change.changes.iter().filter(|single| single.kind != ConfChangeKind::Remove);
        let outdated =
            added.filter_map(|single| single.node).find(|id| self.peers.versions.lacks(*id, version));
        outdated.map(|id| {
            format!("node {id} runs an earlier version of the program, which doesn't know all commands: update it first")
        })
    }

    /// Starts a leadership transfer. The next leader must have applied the last membership change, so the
    /// transfer waits for two heartbeats after it. It waits up to an election timeout for a change in
    /// progress.
    pub fn transfer(&mut self, transfer: Transfer) {
        self.wake();
        let heartbeats = self.raft.config().heartbeat_ticks.saturating_mul(2);
        let pause = u64::from(if self.is_change_pending() { self.election_ticks() } else { heartbeats });
        if self.roster.proposed_at > Index::ZERO
            && self.ticks <= self.roster.changed_tick.saturating_add(pause)
        {
            self.admin.delayed.push(transfer);
        } else {
            let to = transfer.to.or_else(|| self.successor());
            self.admin.transfer(&mut self.raft, Transfer { to, ..transfer });
        }
    }
}
