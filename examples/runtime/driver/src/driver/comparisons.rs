//! Connects the comparisons of logs, voters and digests with the peers and the applier.

use std::io;

use raft_disk::internal::Timeline;
use raft_proto::{Body, Heartbeat, Index, Message, NodeId, Snapshot};
use slog::warn;

use super::Driver;
use crate::applier::DigestJob;
use crate::parts::divergence::voters::{self, Mismatch, Objection};
use crate::parts::divergence::{leader_timeline, timeline};
use crate::parts::raft_ext::RaftExt;
use crate::protocol::comparison::{Comparison, Digest, Step};

/// # Divergence
impl Driver {
    /// Queues the comparisons that a leader begins.
    pub(super) fn begin_comparisons(&mut self) {
        // The followers of a new group need the report ahead of their first entries.
        if self.raft.leads() && self.raft.commit_index().is_zero() {
            let sent = self.reporting.sent();
            if (sent.term, sent.leader) != (self.raft.term(), self.raft.leader()) {
                let next = self.ticks.saturating_add(self.raft.timeouts(1));
                self.reporting.send(&self.own_report(), next, &self.roster, &self.peers, &mut self.outbox);
            }
        }
        if !self.divergence.is_enabled() || !self.raft.leads() {
            return;
        }
        if self.divergence.announce(self.raft.term()) {
            self.leader_timeline().iter().for_each(|step| self.tell_members(step));
            self.digests.hurry();
        }
        let is_quiet = self.clock.is_quiet(self.ticks, self.raft.timeouts(1));
        if let Some(index) =
            self.digests.begin_round(is_quiet, &self.raft, &self.roster, &self.peers, self.ticks)
        {
            self.tell_members(&Step::DigestWanted(index.get()));
            self.on_digest_wanted(index);
        }
    }

    pub(super) fn on_comparison(&mut self, from: NodeId, Comparison(step): Comparison) {
        match step {
            Step::TimelineWanted => {
                self.outbox.extend(self.leader_timeline().map(|step| (from, step.into())))
            }
            Step::DigestWanted(index) => self.on_digest_wanted(index.into()),
            _ if !self.divergence.is_enabled() => {}
            Step::Timeline(term, commit, other) => {
                let own = timeline(&self.raft, &self.roster, self.delivery.handed());
                let held =
                    self.divergence.on_timeline(from, term.into(), commit.into(), &other, own, &self.raft);
                held.into_iter().for_each(|message| self.step(message));
                if self.raft.leader() == Some(from) && self.raft.term().get() == term {
                    self.adopt_late_snapshot(from, &other);
                }
            }
            Step::Digest(index, digest) => {
                self.on_digest(from, index.into(), digest.filter(|_| self.is_comparable(from)))
            }
        }
    }

    /// Handles a snapshot whose sender no longer leads, with the timeline from its file if that is known.
    pub(crate) fn on_late_snapshot(&mut self, snapshot: Snapshot, timeline: Timeline) {
        self.late_snapshot.keep(snapshot, timeline);
        self.compare_late_snapshot();
    }

    /// Asks the leader for its timeline if a late snapshot waits. Adopts one that can't be compared.
    pub(super) fn compare_late_snapshot(&mut self) {
        let Some(leader) = self.raft.leader().filter(|_| self.late_snapshot.is_waiting()) else { return };
        if self.divergence.is_enabled() && self.peers.has_met(leader) {
            self.outbox.push((leader, Step::TimelineWanted.into()));
        } else {
            self.adopt_late_snapshot(leader, &Timeline::default());
        }
    }

    fn adopt_late_snapshot(&mut self, leader: NodeId, timeline: &Timeline) {
        match self.late_snapshot.take(timeline) {
            // A leader has those entries.
            Some(Ok(snapshot)) if !self.raft.leads() => {
                let body = Body::InstallSnapshot(raft_core::InstallSnapshot { snapshot }.into());
                self.step(Message { from: leader, to: self.raft.id(), term: self.raft.term(), body });
            }
            Some(Err(index)) => {
                let reason = format!("it has another history than the leader's log at index {index}");
                warn!(self.log, "refused a snapshot"; "reason" => reason);
            }
            Some(Ok(_)) | None => {}
        }
    }

    fn tell_members(&mut self, step: &Step) {
        for id in self.roster.members().filter(|id| self.peers.is_connected(*id)) {
            let step = match step {
                // Its state differs by design, so it must not compare the hash.
                Step::Digest(index, _) if !self.is_comparable(id) => Step::Digest(*index, None),
                other => other.clone(),
            };
            self.outbox.push((id, step.into()));
        }
    }

    /// Returns whether a peer's digest can equal this node's. New commands usually come with new fields.
    fn is_comparable(&self, peer: NodeId) -> bool {
        self.peers.commands(peer).is_none_or(|version| version == self.machine.profile().commands)
    }

    fn leader_timeline(&self) -> Option<Step> {
        leader_timeline(&self.raft, &self.roster, self.delivery.handed())
    }

    /// Returns whether commands may be appended.
    pub(super) fn identify_term(&mut self) -> bool {
        self.divergence.identify_term(&mut self.raft, |facts, raft| {
            self.membership.propose_facts(facts, raft, self.ticks).is_ok()
        })
    }

    /// Returns the message, unless it must wait for its sender's timeline.
    pub(super) fn admit(&mut self, message: Message) -> Option<Message> {
        if !self.divergence.is_unverified(&message, &self.peers) {
            return Some(message);
        }
        self.wake();
        self.divergence.hold(message, self.raft.inspect().last_index(), self.ticks, &mut self.outbox)
    }

    /// Returns whether a message fits this node's initial voters. If not, requests a report or a snapshot.
    /// The leader repeats the message, and thereby the request.
    pub(super) fn check_initial_voters(&mut self, message: &Message) -> bool {
        let Some(objection) = voters::objection(message, &self.raft, &self.roster, &self.peers) else {
            return true;
        };
        if self.raft.leader() != Some(message.from) {
            // The core asks only a leader that it knows, and the next heartbeat may be far away.
            self.step(Message { body: Body::Heartbeat(Heartbeat::default()), ..*message });
        }
        if objection == Objection::NoReport {
            self.report_to(message.from);
        } else if self.raft.request_snapshot().is_ok() {
            // A lasting request would keep this node from campaigning, although the leader may be wrong.
            self.raft.cancel_snapshot_request();
        }
        if objection == Objection::OtherVoters && self.peers.set_refusal(message.from, "other voters") {
            warn!(self.log, "the leader has other initial voters"; "peer" => message.from.get(),
                "remedy" => "none if this node catches up; otherwise give the node whose list is \
                    wrong an empty directory");
        }
        false
    }

    pub(super) fn voters_mismatch(&self) -> Option<Mismatch> {
        voters::mismatch(self.delivery.applied(), &self.raft, &self.roster, &self.peers)
    }

    pub(super) fn on_digest_wanted(&mut self, index: Index) {
        let is_possible = self.divergence.is_enabled() && self.delivery.handed().index <= index;
        if let Some(response) = self.digests.on_wanted(self.raft.id(), index, is_possible) {
            self.tell_members(&response);
        }
    }

    /// Returns a digest to compute. Call this after [`work`](Driver::work) if you
    /// [detect divergence](Driver::detect_divergence).
    pub(crate) fn due_digest(&mut self) -> Option<DigestJob> {
        if !self.digests.is_running() {
            return None;
        }
        match self.mailbox.reports(|reports| reports.digest.take())? {
            Ok(Some(job)) => {
                self.digests.on_frozen(self.ticks);
                return Some(job);
            }
            Ok(None) => self.end_digest(None),
            Err(error) => self.digest_made(Err(error)),
        }
        None
    }

    /// Handles the result of a [`DigestJob`].
    pub(crate) fn digest_made(&mut self, hash: io::Result<u64>) {
        if let Err(error) = &hash {
            warn!(self.log, "can't compute the digest of the state"; "reason" => %error);
        }
        self.end_digest(hash.ok().map(|hash| (self.machine.profile().digests, hash)));
    }

    /// Returns the index at which this node's digest differs from a voter's, while no digest has a majority.
    /// No node stops then, so they may give different answers.
    #[cfg(feature = "simulation")]
    pub(crate) fn disputed_digest(&self) -> Option<Index> {
        self.digests.disputed()
    }

    fn end_digest(&mut self, digest: Option<Digest>) {
        let Some(index) = self.digests.end(self.ticks) else { return };
        self.tell_members(&Step::Digest(index.get(), digest));
        self.on_digest(self.raft.id(), index, digest);
    }

    fn on_digest(&mut self, from: NodeId, index: Index, digest: Option<Digest>) {
        if self.digests.on_digest(from, index, digest) {
            self.judge_digests();
        }
    }

    pub(super) fn judge_digests(&mut self) {
        if let Some(index) = self.digests.judge(&self.raft, &self.peers, &self.log) {
            self.divergence.on_digest_mismatch(index);
        }
    }
}
