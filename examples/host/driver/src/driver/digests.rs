//! Compares the digests of the members' state machines.
//!
//! The leader names its last index. The request travels ahead of all later entries, so each member can freeze
//! its state exactly there. It sends its digest to all others, and judges only itself:
//!
//! | a majority of the voters has | the node |
//! |---|---|
//! | its digest | continues |
//! | one other digest | stops, even if it leads |
//! | no common digest | continues and reports a dispute, because any of them may be right |

use std::collections::BTreeMap;
use std::io;

use raft_core::Storage;
use raft_proto::{Index, NodeId};
use slog::{error, warn};

use super::Driver;
use crate::address_book::members;
use crate::applier::{DigestJob, Task};
use crate::fatal::Fatal;
use crate::machine::Machine;
use crate::protocol::comparison::{Digest, Step};

/// The pause between two rounds doubles up to this many election timeouts.
const MAX_PAUSE: u64 = 64;

/// A leader also pauses this many times as long as its last digest took.
const REST: u64 = 100;

/// The rounds in which this node takes part. Times are in ticks.
#[derive(Debug, Default)]
pub(super) struct Digests {
    /// The last response of this node, and of each connected one.
    latest: BTreeMap<NodeId, (Index, Option<Digest>)>,
    /// The index at which to freeze the state.
    pub(super) wanted: Option<Index>,
    /// The index of the digest in progress, and the time at which its state was frozen.
    running: Option<(Index, Option<u64>)>,
    /// The index of the last received snapshot. Earlier digests describe a state that is gone.
    pub(super) replaced: Index,
    disputed: Option<Index>,
    /// On a leader: the index of the last round, the election timeouts between it and the next, and the time
    /// of that one.
    requested: Index,
    pause: u64,
    next: u64,
    /// The time before which this node begins no round.
    rested: u64,
}

impl Digests {
    /// Makes the next rounds begin soon, because a member may not have been compared yet.
    pub(super) fn hurry(&mut self) {
        (self.pause, self.next) = (0, 0);
    }

    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Returns a node's response for this index, if it has arrived.
    pub(super) fn response(&self, id: NodeId, index: Index) -> Option<Option<Digest>> {
        self.latest.get(&id).filter(|(at, _)| *at == index).map(|(_, digest)| *digest)
    }
}

impl<M: Machine, S: Storage> Driver<M, S> {
    /// Returns a digest to compute. Call this after [`work`](Driver::work) if you
    /// [detect divergence](Driver::detect_divergence).
    pub fn due_digest(&mut self) -> Option<DigestJob> {
        let (_, start) = self.digests.running.as_mut()?;
        match self.mailbox.reports(|reports| reports.digest.take())? {
            Ok(Some(job)) => {
                *start = Some(self.ticks);
                return Some(job);
            }
            Ok(None) => self.end_digest(None),
            Err(error) => self.digest_made(Err(error)),
        }
        None
    }

    /// Handles the result of a [`DigestJob`].
    pub fn digest_made(&mut self, hash: io::Result<u64>) {
        if let Err(error) = &hash {
            warn!(self.log, "can't compute the digest of the state"; "reason" => %error);
        }
        self.end_digest(hash.ok().map(|hash| (M::DIGESTS, hash)));
    }

    /// Returns the index at which this node's digest differs from a voter's, while no digest has a majority.
    /// No node stops then, so they may give different answers.
    pub fn disputed_digest(&self) -> Option<Index> {
        self.digests.disputed
    }

    /// Returns whether this leader must begin a round before its group sleeps, because an entry or a member
    /// is new since the last one.
    pub(super) fn owes_digests(&self) -> bool {
        self.divergence.is_enabled
            && (self.digests.requested != self.raft.last_index() || self.digests.pause == 0)
    }

    /// Begins a round on this leader, if one is due.
    pub(super) fn request_digests(&mut self) {
        let (now, timeout, last) = (self.ticks, u64::from(self.election_ticks()), self.raft.last_index());
        let digests = &mut self.digests;
        let sleeps_soon = digests.requested != last && self.clock.is_quiet(now, timeout);
        if (now < digests.next && !sleeps_soon) || now < digests.rested || digests.is_running() {
            return;
        }
        // A round before the leader's own first entries would have to be repeated.
        if self.roster.book.cluster.is_none()
            || self.raft.inspect().has_pending_conf_change()
            || !self.raft.has_applied_in_term()
        {
            return;
        }
        digests.pause = (digests.pause * 2).clamp(1, MAX_PAUSE);
        (digests.requested, digests.next) = (last, now.saturating_add(digests.pause * timeout));
        let own = digests.response(self.raft.id(), last);
        let is_open = |id| self.can_compare(id) && (own.is_none() || self.digests.response(id, last) != own);
        if members(&self.roster.conf_state).any(is_open) {
            self.tell_members(&Step::DigestWanted(last.get()));
            self.on_digest_wanted(last);
        }
    }

    pub(super) fn on_digest_wanted(&mut self, index: Index) {
        let known = self.digests.response(self.raft.id(), index).flatten();
        let is_possible = self.divergence.is_enabled && self.delivery.handed.index <= index;
        match self.digests.running {
            Some((running, _)) if running == index => {}
            None if known.is_none() && is_possible => self.digests.wanted = Some(index),
            _ => self.tell_members(&Step::Digest(index.get(), known)),
        }
    }

    /// Has the applier freeze the state, if it has got exactly the entries up to the wanted index.
    pub(super) fn begin_digest(&mut self) {
        if let Some(index) = self.digests.wanted.take_if(|index| *index == self.delivery.handed.index) {
            self.digests.running = Some((index, None));
            self.mailbox.push(Task::Digest(index));
        }
    }

    fn end_digest(&mut self, digest: Option<Digest>) {
        let Some((index, start)) = self.digests.running.take() else { return };
        // Even the shortest digest may span the end of a tick.
        let took = start.map_or(0, |start| self.ticks.saturating_sub(start).saturating_sub(1));
        self.digests.rested = self.ticks.saturating_add(took.saturating_mul(REST));
        self.tell_members(&Step::Digest(index.get(), digest));
        self.on_digest(self.raft.id(), index, digest);
    }

    pub(super) fn on_digest(&mut self, from: NodeId, index: Index, digest: Option<Digest>) {
        // A slow node still needs the responses of its own round when the others have finished the next.
        let needed = self.digests.running.and_then(|(running, _)| self.digests.response(from, running)?);
        if needed.is_none() {
            self.digests.latest.insert(from, (index, digest));
            self.judge_digest();
        }
    }

    /// Forgets the digest of a node that has disconnected, because it may return with another state.
    pub(super) fn forget_digest(&mut self, id: NodeId) {
        self.digests.latest.remove(&id);
        self.judge_digest();
    }

    fn judge_digest(&mut self) {
        let (digests, voters) = (&self.digests, self.raft.membership().voters());
        let own = digests.latest.get(&self.raft.id()).filter(|(index, _)| *index >= digests.replaced);
        let Some(&(index, Some(own @ (version, _)))) = own else { return };
        let digest_of = |id| digests.response(id, index)?.filter(|(other, _)| *other == version);
        let has_majority = |digest| voters.is_quorum(|id| digest_of(id) == Some(digest));
        let peers = || self.peers.connected.iter().copied().filter(|id| voters.contains(*id));
        let differing = || peers().filter(|id| digest_of(*id).is_some_and(|digest| digest != own));
        if differing().filter_map(digest_of).any(has_majority) {
            self.divergence.found = Some(Fatal::DigestMismatch { index });
        } else if has_majority(own) {
            self.digests.disputed = None;
        } else if peers().all(|id| !self.can_compare(id) || digests.response(id, index).is_some()) {
            let peer = differing().next();
            if let Some(peer) = peer.filter(|_| digests.disputed.is_none()) {
                error!(self.log, "the nodes have different states, and none has a majority";
                    "index" => index.get(), "peer" => peer.get());
            }
            self.digests.disputed = peer.map(|_| index);
        }
    }
}
