//! The requests of clients and operators to a node.

use std::sync::Arc;

use bytes::Bytes;
use raft_core::{
    Body, ConfChange, ConfChangeProposal, Entry, LogPosition, Message, Payload, Proposal, Propose,
    ProposeError, ReadMode, RoleKind, Term,
};

use super::action::Change;
use super::world::World;
use crate::coverage::Mark;
use crate::members::Members;
use crate::oracle::{Cause, Request};
use crate::parts::{Command, Parts};
use crate::violation::Check;

impl<P: Parts> World<P> {
    /// Sends a client's commands to a node. A client that is still waiting may send the same commands again.
    pub(super) fn write(
        &mut self,
        at: usize,
        client: usize,
        first: u32,
        count: u32,
        padding: usize,
    ) -> Check {
        // A shrunk schedule may repeat commands that were already answered. Clients don't do that, so ignore
        // them.
        let clients = &self.oracle.clients;
        let is_due = match clients.request(client) {
            Some((request, _)) => request == Request::Write { first, count },
            None => first >= clients.next_command(client),
        };
        if !is_due {
            return Ok(());
        }
        let Some(raw) = &mut self.nodes[at].raw else { return Ok(()) };
        let command = |sequence| Command { client: client as u8, sequence }.encode::<P::Machine>(padding);
        let mut bytes = 0;
        let commands = (first..first + count).map(command).inspect(|data| bytes += data.len() as u64);
        match raw.propose_batch(commands) {
            Ok(proposal) => {
                let forwarded = matches!(proposal, Proposal::Forwarded { .. });
                self.coverage.hit_if(forwarded, Mark::ProposalForwarded);
                if !forwarded {
                    self.oracle.on_proposed(raw, bytes)?;
                }
                self.oracle.clients.write(client, at, first, count);
            }
            Err(error) => {
                let full = matches!(error, ProposeError::OverUncommittedLimit { .. });
                self.coverage.hit_if(full, Mark::LimitReached);
                let transfer = matches!(error, ProposeError::Transferring { .. });
                self.coverage.hit_if(transfer, Mark::TransferRefusesProposal);
            }
        }
        self.drain_unless_busy(at, Cause::Other)
    }

    /// Proposes entries for which no client waits.
    pub(super) fn propose(&mut self, at: usize, count: u32, bytes: usize) -> Check {
        let Some(raw) = &mut self.nodes[at].raw else { return Ok(()) };
        let payload = Bytes::from(vec![0xff; bytes]);
        if let Ok(Proposal::Appended { .. }) = raw.propose_batch((0..count).map(|_| payload.clone())) {
            self.oracle.on_proposed(raw, u64::from(count) * bytes as u64)?;
        }
        self.drain_unless_busy(at, Cause::Other)
    }

    /// Sends a client's read to a node.
    pub(super) fn read(&mut self, at: usize, client: usize, lease: bool) -> Check {
        if self.oracle.clients.request(client).is_some() {
            return Ok(());
        }
        let committed = self.oracle.committed();
        let Some(raw) = &mut self.nodes[at].raw else { return Ok(()) };
        let leads = raw.role() == RoleKind::Leader;
        self.coverage.hit_if(leads && !raw.inspect().has_committed_in_term(), Mark::ReadEarly);
        self.coverage.hit_if(lease && raw.inspect().holds_lease(), Mark::ReadByLease);
        let mode = if lease { ReadMode::Lease } else { ReadMode::Quorum };
        if raw.read_index(self.oracle.clients.next_context(at), mode).is_ok() {
            self.oracle.clients.read(client, at, committed);
        }
        self.drain_unless_busy(at, Cause::Other)
    }

    /// Proposes a membership change. If the core's validation is disabled, this function follows the rules
    /// instead.
    pub(super) fn change(&mut self, at: usize, change: Change, old_format: bool) -> Check {
        let Some(raw) = &mut self.nodes[at].raw else { return Ok(()) };
        if raw.inspect().config().disable_conf_change_validation {
            let members = Members::of(raw.membership());
            // A change of an earlier leader may still be uncommitted.
            let settled =
                raw.inspect().has_committed_in_term() && raw.applied_index() == raw.inspect().last_index();
            // A change that is impossible in a joint configuration is rejected when it is applied, unless the
            // configuration is left before that.
            let leaves = change == Change::LEAVE;
            if !settled || leaves && !members.is_joint() || !leaves && members.auto_leave {
                return Ok(());
            }
        }
        let result = match (old_format, change.steps) {
            (true, [Some((kind, id)), None, None, None]) => {
                raw.interop().propose_conf_change_v1(ConfChange {
                    kind,
                    node: Some(id),
                    context: change.to_v2().context,
                    ..ConfChange::default()
                })
            }
            _ => raw.propose_conf_change(change.to_v2()),
        };
        let refused = matches!(result, Ok(ConfChangeProposal::Refused { .. }));
        self.coverage.hit_if(refused, Mark::ChangeRefused);
        if matches!(result, Ok(ConfChangeProposal::Appended { .. })) {
            self.oracle.on_proposed(raw, 0)?;
        }
        self.drain(at, Cause::Other)
    }

    /// Delivers a proposal with `ahead` plain entries and two membership changes, forwarded by another node.
    pub(super) fn changes(&mut self, at: usize, from: usize, ahead: u32, changes: [Change; 2]) -> Check {
        let (from, to) = (self.nodes[from].id, self.nodes[at].id);
        let Some(raw) = &mut self.nodes[at].raw else { return Ok(()) };
        if raw.inspect().config().disable_conf_change_validation {
            return Ok(());
        }
        let plain = (0..ahead).map(|_| Payload::Normal(Bytes::from_static(&[0xff])));
        let changes = changes.into_iter().map(|change| Payload::ConfChangeV2(Arc::new(change.to_v2())));
        let entries = plain.chain(changes).map(|payload| Entry { payload, ..Entry::default() });
        let body = Body::Propose(Propose { entries: entries.collect() });
        // The core may reject the proposal. The oracle checks what it accepts.
        let _ = raw.step(Message { from, to, term: Term::ZERO, body });
        self.drain(at, Cause::Other)
    }

    /// Tells a node the commit index of a peer, unless that peer has a later term.
    pub(super) fn report_committed(&mut self, at: usize, peer: usize) -> Check {
        let Some(known) = self.nodes[peer].raw.as_ref().map(|raw| raw.inspect().hard_state()) else {
            return Ok(());
        };
        let Some(raw) = self.nodes[at].raw.as_mut().filter(|raw| raw.term() >= known.term) else {
            return Ok(());
        };
        let term = self.oracle.log(peer).term(known.commit).unwrap_or_default();
        raw.interop().report_committed(LogPosition::new(term, known.commit));
        self.drain(at, Cause::Other)
    }

    /// Asks a leader to transfer its leadership.
    pub(super) fn transfer(&mut self, at: usize, to: Option<usize>) -> Check {
        let to = to.map(|to| self.nodes[to].id);
        let Some(raw) = &mut self.nodes[at].raw else { return Ok(()) };
        let result = match to {
            Some(to) => raw.transfer_leader(to).map(|()| to),
            None => raw.transfer_leader_to_best(),
        };
        self.oracle.on_transfer_asked(at);
        let behind =
            |to| raw.inspect().peer(to).is_some_and(|peer| peer.match_index < raw.inspect().last_index());
        self.coverage.hit_if(result.is_ok_and(behind), Mark::TransferWaits);
        self.drain(at, Cause::Other)
    }
}
