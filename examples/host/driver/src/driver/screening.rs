//! Has the leader's applier check forwarded commands, because a follower may run a later program.
//!
//! `check` needs the state machine, which can hang. Followers that announce no later version of commands than
//! the leader don't wait for such a machine: their own check stands in.

use std::collections::VecDeque;

use bytes::Bytes;
use raft_core::Storage;
use raft_proto::{Index, NodeId, Term};

use super::Driver;
use crate::applier::Task;
use crate::machine::Machine;
use crate::protocol::relay::{Refusal, Relay};

/// The number of ticks without a finished check after which the applier counts as stalled.
const STALL_TICKS: u64 = 4;
/// The number of bytes of commands that may wait for their check. Further ones are refused.
const UNCHECKED_BYTES: usize = 256 << 20;
/// The approximate memory of a command without its bytes.
const OVERHEAD: usize = 128;

/// The commands of a [`Relay::Propose`].
pub(super) struct Forwarded {
    pub(super) from: NodeId,
    pub(super) id: u64,
    pub(super) term: Term,
    pub(super) commands: Vec<Bytes>,
}

#[derive(Default)]
pub(super) struct Screening {
    /// The size of each check that the applier has got, and its request unless that is answered.
    waiting: VecDeque<(usize, Option<Forwarded>)>,
    bytes: usize,
    /// The ticks since the applier began or last finished one of them.
    idle_ticks: u64,
    trusts_versions: bool,
}

impl Screening {
    pub(super) fn is_busy(&self) -> bool {
        !self.waiting.is_empty()
    }
}

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Skips the leader's check for followers that announce no later
    /// [version of commands](crate::StateMachine::COMMAND_VERSION), which saves a round trip to the applier.
    pub fn trust_command_versions(&mut self) {
        self.screening.trusts_versions = true;
    }

    pub(super) fn screen(&mut self, request: Forwarded) {
        if self.skips_check(&request) {
            return self.conclude(request, Vec::new());
        }
        if self.screening.bytes > UNCHECKED_BYTES {
            let refusal = Relay::Refused { id: request.id, reason: Refusal::Overloaded };
            return self.forwarding.post(request.from, refusal);
        }
        let bytes = request.commands.iter().map(|command| command.len() + OVERHEAD).sum();
        self.mailbox.push(Task::Check(request.commands.clone()));
        self.screening.bytes += bytes;
        self.screening.waiting.push_back((bytes, Some(request)));
        if let Some(applier) = &mut self.applier {
            while applier.run_next() {}
            self.take_checked();
        }
    }

    fn skips_check(&self, request: &Forwarded) -> bool {
        let trusts = self.screening.trusts_versions || self.screening.idle_ticks >= STALL_TICKS;
        let is_known = || self.peers.versions.of(request.from).is_some_and(|it| it <= self.own_version());
        // A request for another leader is refused in any case.
        (trusts && is_known()) || !self.leads(request.from) || self.raft.term() != request.term
    }

    /// Answers the requests that the applier has checked.
    pub(super) fn take_checked(&mut self) {
        if !self.screening.is_busy() {
            return;
        }
        for refused in self.mailbox.reports(|reports| std::mem::take(&mut reports.checked)) {
            let Some((bytes, request)) = self.screening.waiting.pop_front() else { break };
            self.screening.bytes -= bytes;
            self.screening.idle_ticks = 0;
            if let Some(request) = request {
                self.conclude(request, refused);
            }
        }
    }

    /// Counts a tick, and answers the requests that no longer wait for their check.
    pub(super) fn tick_screening(&mut self) {
        self.take_checked();
        self.screening.idle_ticks += u64::from(self.screening.is_busy());
        let mut waiting = std::mem::take(&mut self.screening.waiting);
        for (_, request) in &mut waiting {
            if let Some(request) = request.take_if(|request| self.skips_check(request)) {
                self.conclude(request, Vec::new());
            }
        }
        self.screening.waiting = waiting;
    }

    /// Proposes the commands that aren't refused, and replies.
    fn conclude(&mut self, Forwarded { from, id, term, commands }: Forwarded, refused: Vec<(u32, String)>) {
        let reply = if refused.is_empty() {
            self.propose_for(from, term, commands).map(|first| Relay::Appended { id, first })
        } else if self.protocol_of(from) == 0 {
            // Its protocol has no better reason. It tries again until its timeout.
            Err(Refusal::NotLeader)
        } else {
            let is_accepted = |position: &u32| refused.binary_search_by_key(position, |it| it.0).is_err();
            let rest: Vec<_> = (0..).zip(commands).filter(|it| is_accepted(&it.0)).map(|it| it.1).collect();
            let first = if rest.is_empty() { Ok(Index::ZERO) } else { self.propose_for(from, term, rest) };
            first.map(|first| Relay::Screened { id, first, refused })
        };
        self.forwarding.post(from, reply.unwrap_or_else(|reason| Relay::Refused { id, reason }));
    }
}
