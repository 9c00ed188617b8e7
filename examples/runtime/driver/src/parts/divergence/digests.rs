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

use raft_core::{RawNode, Storage};
use raft_proto::{Index, NodeId};
use slog::{Logger, error};

use crate::parts::part::{Moment, Part};
use crate::parts::peers::Peers;
use crate::parts::raft_ext::RaftExt;
use crate::parts::roster::Roster;
use crate::protocol::comparison::{Digest, Step};

/// The pause between two rounds doubles up to this many election timeouts.
const MAX_PAUSE: u64 = 64;

/// A leader also pauses this many times as long as its last digest took.
const REST: u64 = 100;

/// The rounds in which this node takes part. Times are in ticks.
#[derive(Debug, Default)]
pub(crate) struct Digests {
    /// The last response of this node, and of each connected one.
    latest: BTreeMap<NodeId, (Index, Option<Digest>)>,
    /// The index at which to freeze the state.
    wanted: Option<Index>,
    /// The index of the digest in progress, and the time at which its state was frozen.
    running: Option<(Index, Option<u64>)>,
    /// The index of the last received snapshot. Earlier digests describe a state that is gone.
    replaced: Index,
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
    pub(crate) fn hurry(&mut self) {
        (self.pause, self.next) = (0, 0);
    }

    pub(crate) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub(crate) fn disputed(&self) -> Option<Index> {
        self.disputed
    }

    /// Returns a node's response for this index, if it has arrived.
    pub(crate) fn response(&self, id: NodeId, index: Index) -> Option<Option<Digest>> {
        self.latest.get(&id).filter(|(at, _)| *at == index).map(|(_, digest)| *digest)
    }

    /// Returns whether this leader must begin a round before its group sleeps, because an entry or a member
    /// is new since the last one.
    pub(crate) fn owes_round(&self, last: Index) -> bool {
        self.requested != last || self.pause == 0
    }

    /// Begins a round on this leader, if one is due. Returns the index to request from all members.
    pub(crate) fn begin_round(
        &mut self,
        is_quiet: bool,
        raft: &RawNode<impl Storage>,
        roster: &Roster,
        peers: &Peers,
        now: u64,
    ) -> Option<Index> {
        let (timeout, last) = (raft.timeouts(1), raft.inspect().last_index());
        let sleeps_soon = self.requested != last && is_quiet;
        if (now < self.next && !sleeps_soon) || now < self.rested || self.is_running() {
            return None;
        }
        // A round before the leader's own first entries would have to be repeated.
        if roster.book().cluster.is_none()
            || raft.inspect().has_pending_conf_change()
            || !raft.inspect().has_applied_in_term()
        {
            return None;
        }
        self.pause = (self.pause * 2).clamp(1, MAX_PAUSE);
        (self.requested, self.next) = (last, now.saturating_add(self.pause * timeout));
        let own = self.response(raft.id(), last);
        let is_open = |id| peers.is_connected(id) && (own.is_none() || self.response(id, last) != own);
        roster.members().any(is_open).then_some(last)
    }

    /// Handles a request for a digest. Returns the response for all members, unless it must be computed.
    pub(crate) fn on_wanted(&mut self, me: NodeId, index: Index, is_possible: bool) -> Option<Step> {
        let known = self.response(me, index).flatten();
        match self.running {
            Some((running, _)) if running == index => {}
            None if known.is_none() && is_possible => self.wanted = Some(index),
            _ => return Some(Step::Digest(index.get(), known)),
        }
        None
    }

    /// Returns whether the applier must freeze the state now, after the entries up to `handed`.
    pub(crate) fn begin(&mut self, handed: Index) -> bool {
        let is_due = self.wanted.take_if(|index| *index == handed).is_some();
        if is_due {
            self.running = Some((handed, None));
        }
        is_due
    }

    pub(crate) fn on_frozen(&mut self, now: u64) {
        self.running = self.running.map(|(index, _)| (index, Some(now)));
    }

    /// Notes ticks for which the whole process was suspended. They say nothing about the cost of a digest.
    pub(crate) fn on_suspended(&mut self, ticks: u64) {
        if let Some((_, Some(start))) = &mut self.running {
            *start = start.saturating_add(ticks);
        }
    }

    /// Ends the digest in progress, and returns its index.
    pub(crate) fn end(&mut self, now: u64) -> Option<Index> {
        let (index, start) = self.running.take()?;
        // Even the shortest digest may span the end of a tick.
        let took = start.map_or(0, |start| now.saturating_sub(start).saturating_sub(1));
        self.rested = now.saturating_add(took.saturating_mul(REST));
        Some(index)
    }

    /// Notes a node's response. Returns whether to [`judge`](Digests::judge) again.
    pub(crate) fn on_digest(&mut self, from: NodeId, index: Index, digest: Option<Digest>) -> bool {
        // A slow node still needs the responses of its own round when the others have finished the next.
        let needed = self.running.and_then(|(running, _)| self.response(from, running)?);
        if needed.is_none() {
            self.latest.insert(from, (index, digest));
        }
        needed.is_none()
    }

    /// Forgets the digest of a node that has disconnected, because it may return with another state.
    pub(crate) fn on_disconnected(&mut self, id: NodeId) {
        self.latest.remove(&id);
    }

    pub(crate) fn on_restored(&mut self, index: Index) {
        self.replaced = index;
    }

    /// Compares the responses. Returns their index if this node must stop.
    pub(crate) fn judge(
        &mut self,
        raft: &RawNode<impl Storage>,
        peers: &Peers,
        log: &Logger,
    ) -> Option<Index> {
        let voters = raft.membership().voters();
        let own = self.latest.get(&raft.id()).filter(|(index, _)| *index >= self.replaced);
        let Some(&(index, Some(own @ (version, _)))) = own else { return None };
        let digest_of = |id| self.response(id, index)?.filter(|(other, _)| *other == version);
        let has_majority = |digest| voters.is_quorum(|id| digest_of(id) == Some(digest));
        let others = || peers.connected().filter(|id| voters.contains(*id));
        let differing = || others().filter(|id| digest_of(*id).is_some_and(|digest| digest != own));
        if differing().filter_map(digest_of).any(has_majority) {
            return Some(index);
        }
        if has_majority(own) {
            self.disputed = None;
        } else if others().all(|id| !peers.is_connected(id) || self.response(id, index).is_some()) {
            let peer = differing().next();
            if let Some(peer) = peer.filter(|_| self.disputed.is_none()) {
                error!(log, "the nodes have different states, and none has a majority";
                    "index" => index.get(), "peer" => peer.get());
            }
            self.disputed = peer.map(|_| index);
        }
        None
    }
}

impl Part for Digests {
    fn needs_ticks(&self, at: &Moment) -> bool {
        at.leads && at.detects_divergence && self.owes_round(at.last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{core, id};

    #[test]
    fn a_request_is_declined_only_if_no_digest_will_follow() {
        let (mut part, index) = (Digests::default(), Index::new(5));
        assert!(matches!(part.on_wanted(id(1), index, false), Some(Step::Digest(5, None))));
        assert!(part.on_wanted(id(1), index, true).is_none() && part.begin(index));
        assert!(part.on_wanted(id(1), index, false).is_none());
    }

    #[test]
    fn a_suspension_does_not_lengthen_the_rest_after_a_digest() {
        let mut part = Digests { running: Some((Index::new(5), Some(0))), ..Digests::default() };
        part.on_suspended(29);
        part.end(30);
        assert_eq!(part.rested, 30);
    }

    #[test]
    fn digests_of_other_versions_and_indexes_are_not_compared() {
        let (mut part, mut peers, own) = (Digests::default(), Peers::default(), Index::new(5));
        let log = Logger::root(slog::Discard, slog::o!());
        part.on_digest(id(1), own, Some((1, 7)));
        for (index, version, stops) in [(own, 2, false), (own.next(), 1, false), (own, 1, true)] {
            for peer in [2, 3].map(id) {
                peers.set_connected(peer);
                part.on_digest(peer, index, Some((version, 0)));
            }
            assert_eq!(part.judge(&core(), &peers, &log), stops.then_some(own));
        }
        part.on_restored(own.next());
        assert_eq!(part.judge(&core(), &peers, &log), None, "a snapshot has replaced the state");
    }
}
