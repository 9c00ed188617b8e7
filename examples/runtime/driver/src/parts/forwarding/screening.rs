//! Has the leader's applier check forwarded commands, because a follower may run a later program.
//!
//! `check` needs the state machine, which can hang. Followers that announce no later version of commands than
//! the leader don't wait for such a machine: their own check stands in.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use raft_core::{RawNode, Storage};
use raft_proto::{Index, NodeId, Term};

use crate::applier::{Mailbox, Task};
use crate::parts::part::{Moment, Part};
use crate::parts::peers::Peers;
use crate::parts::raft_ext::RaftExt;
use crate::protocol::relay::{Outbox, Refusal, Relay};

/// The number of ticks without a finished task after which the applier counts as stalled.
const STALL_TICKS: u64 = 4;
/// The number of bytes of commands that may wait on the leader. Further ones are refused.
const UNCHECKED_BYTES: usize = 256 << 20;
/// The approximate memory of a command without its bytes.
const OVERHEAD: usize = 128;

/// The commands of a [`Relay::Propose`].
pub(crate) struct Forwarded {
    pub(crate) from: NodeId,
    pub(crate) id: u64,
    pub(crate) term: Term,
    pub(crate) commands: Vec<Bytes>,
    /// The positions of those that have failed the check, with the reasons.
    pub(crate) refused: Vec<(u32, String)>,
}

impl Forwarded {
    /// Returns whether this node leads the sender in the request's term. A node that was removed would never
    /// learn the outcome.
    pub(crate) fn is_for(&self, raft: &RawNode<impl Storage>) -> bool {
        raft.leads() && raft.inspect().peer(self.from).is_some() && raft.term() == self.term
    }

    /// Proposes the commands that aren't refused. Returns the reply.
    pub(crate) fn conclude(self, propose: impl FnOnce(Vec<Bytes>) -> Result<Index, Refusal>) -> Relay {
        let Forwarded { id, commands, refused, .. } = self;
        let reply = if refused.is_empty() {
            propose(commands).map(|first| Relay::Appended { id, first })
        } else {
            let is_accepted = |position: &u32| refused.binary_search_by_key(position, |it| it.0).is_err();
            let rest: Vec<_> = (0..).zip(commands).filter(|it| is_accepted(&it.0)).map(|it| it.1).collect();
            let first = if rest.is_empty() { Ok(Index::ZERO) } else { propose(rest) };
            first.map(|first| Relay::Screened { id, first, refused })
        };
        reply.unwrap_or_else(|reason| Relay::Refused { id, reason })
    }
}

#[derive(Default)]
pub(crate) struct Screening {
    /// The size of each check that the applier has got, and its request unless that is answered.
    waiting: VecDeque<(usize, Option<Forwarded>)>,
    /// The requests that only wait for room in the log, with their sizes.
    passed: VecDeque<(usize, Forwarded)>,
    /// The indexes of the forwarded commands that aren't applied, and their number.
    proposed: VecDeque<Range<Index>>,
    unapplied: usize,
    /// The bytes and the number of the commands that wait.
    bytes: usize,
    commands: usize,
    /// The ticks since the applier last began a task while they waited, and the number of its tasks then.
    idle_ticks: u64,
    begun: u64,
    trusts_versions: bool,
}

impl Screening {
    pub(crate) fn trust_versions(&mut self) {
        self.trusts_versions = true;
    }

    pub(crate) fn is_busy(&self) -> bool {
        !self.waiting.is_empty() || self.has_passed()
    }

    pub(crate) fn skips_check(
        &self,
        request: &Forwarded,
        raft: &RawNode<impl Storage>,
        peers: &Peers,
    ) -> bool {
        let trusts = self.trusts_versions || self.idle_ticks >= STALL_TICKS;
        let is_known = || peers.commands(request.from).is_some_and(|it| !peers.lacks(raft.id(), it));
        // A request for another leader is refused in any case.
        (trusts && is_known()) || !request.is_for(raft)
    }

    /// Queues a request for its check, or with `skips_check` for the log. Refuses it if too many wait.
    pub(crate) fn add(&mut self, request: Forwarded, skips_check: bool, mailbox: &Mailbox, out: &mut Outbox) {
        if self.bytes > UNCHECKED_BYTES && (!skips_check || self.has_passed()) {
            return out.push((request.from, Relay::Refused { id: request.id, reason: Refusal::Overloaded }));
        }
        let bytes = request.commands.iter().map(|command| command.len() + OVERHEAD).sum();
        self.bytes += bytes;
        self.commands += request.commands.len();
        if skips_check {
            self.passed.push_back((bytes, request));
        } else {
            mailbox.push(Task::Check(request.commands.clone()));
            self.waiting.push_back((bytes, Some(request)));
        }
    }

    /// Takes the results of the applier's checks.
    pub(crate) fn take_results(&mut self, mailbox: &Mailbox) {
        if self.waiting.is_empty() {
            return;
        }
        let results = mailbox.reports(|reports| std::mem::take(&mut reports.checked));
        debug_assert!(results.len() <= self.waiting.len(), "results are matched to checks by their order");
        for refused in results {
            self.idle_ticks = 0;
            match self.waiting.pop_front() {
                Some((bytes, Some(request))) => {
                    self.passed.push_back((bytes, Forwarded { refused, ..request }))
                }
                Some((bytes, None)) => self.bytes -= bytes,
                None => {}
            }
        }
    }

    /// Returns whether a request needs no further check.
    pub(crate) fn has_passed(&self) -> bool {
        !self.passed.is_empty()
    }

    pub(crate) fn pop_passed(&mut self) -> Option<Forwarded> {
        let (bytes, request) = self.passed.pop_front()?;
        self.bytes -= bytes;
        self.commands -= request.commands.len();
        Some(request)
    }

    pub(crate) fn on_proposed(&mut self, indexes: Range<Index>) {
        self.unapplied += indexes.end.since(indexes.start) as usize;
        self.proposed.push_back(indexes);
    }

    pub(crate) fn on_applied(&mut self, applied: Index) {
        while let Some(first) = self.proposed.front_mut().filter(|first| first.start <= applied) {
            let end = first.end.min(applied.next());
            self.unapplied -= end.since(first.start) as usize;
            first.start = end;
            if first.is_empty() {
                self.proposed.pop_front();
            }
        }
    }

    /// Returns the number of forwarded commands in the log that aren't applied.
    pub(crate) fn unapplied(&self) -> usize {
        self.unapplied
    }

    /// Counts a tick, and lets the requests pass that no longer wait for their check.
    pub(crate) fn tick(&mut self, mailbox: &Mailbox, raft: &RawNode<impl Storage>, peers: &Peers) {
        self.take_results(mailbox);
        if !self.waiting.is_empty() {
            let before = std::mem::replace(&mut self.begun, mailbox.activity().begun);
            self.idle_ticks = if before == self.begun { self.idle_ticks + 1 } else { 1 };
        }
        let mut waiting = std::mem::take(&mut self.waiting);
        for (_, request) in &mut waiting {
            // Its bytes count until the applier has dropped its copy.
            let skipped = request.take_if(|request| self.skips_check(request, raft, peers));
            self.passed.extend(skipped.map(|request| (0, request)));
        }
        self.waiting = waiting;
    }
}

impl Part for Screening {
    fn needs_ticks(&self, _: &Moment) -> bool {
        self.is_busy()
    }
}
