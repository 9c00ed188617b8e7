//! Acts on the handshakes that call a node's data or its cluster into question.

use std::time::Duration;

use raft_disk::GroupId;
use raft_proto::{Index, NodeId};
use slog::warn;

use super::Engine;
use crate::fatal::Fatal;
use crate::handshake::hello::Dispute;
use crate::handshake::{Claims, Finding, Identity};
use crate::health::ProblemKind;
use crate::node::files::directory::with_mark;
use crate::node::state::effect::Effect;
use crate::protocol::relay::Relay;

const RETIRED: &str = "the node has used another data directory since, as after a start without its volume";
const CLONED: &str = "the node has run beside another process with its id and a copy of its data directory, so \
    its data no longer counts: stop one of the two. If that is the other one, this node needs to catch up as after a \
    lost disk";

/// The ticks and the least time for which a refused process is remembered. One that waits for its repair
/// connects only once in each round.
const DUPLICATE_TICKS: u32 = 150;
const DUPLICATE_TIME: Duration = Duration::from_secs(15);

impl Engine {
    pub(super) fn tick_greeting(&mut self) {
        let was_greeting = self.first_start.is_greeting();
        self.first_start.tick(|id| self.neighbours.is_present(id));
        if was_greeting {
            self.begin_if_decided();
        }
    }

    pub(super) fn on_response(&mut self, member: NodeId, finding: Finding) {
        let was_greeting = self.first_start.is_greeting();
        if self.first_start.on_response(member, finding) {
            let has_data = self.directory().is_some_and(|it| !it.reader.last_index().is_zero());
            self.fail(if has_data {
                Fatal::MemberHasCluster { member }
            } else {
                Fatal::ClusterExists { member }
            });
        } else if was_greeting {
            self.begin_if_decided();
        }
    }

    /// Lets the groups work if the greeting of the first start has just ended.
    fn begin_if_decided(&mut self) {
        if self.first_start.is_greeting() || self.failure.is_some() {
            return;
        }
        if let Some(Err(error)) = self.directory().map(|directory| directory.snapshots.marks().started()) {
            return self.fail(Fatal::other(error));
        }
        self.groups.with_all(|_| ());
        if std::mem::take(&mut self.known.is_undecided)
            && let Some((first, storage)) = self.groups.first().zip(self.state.storage())
        {
            let members = Box::new(first.summary.members.clone());
            self.effects.push_back(Effect::Connect { members, book: storage.dialable(self.known.book()) });
            self.update_handshake();
        }
    }

    pub(super) fn on_dispute(&mut self, dispute: Dispute) {
        match dispute {
            Dispute::Claimed(other) => self.on_claim(&other),
            Dispute::Retired => self.retire(RETIRED),
            Dispute::Duplicate(other) => self.on_duplicate(&other),
            Dispute::Cloned => self.give_up_data(CLONED),
            Dispute::OlderCopy(witness) => self.on_older_copy(witness),
            Dispute::Replaced(by) => self.successor.on_refused(by),
        }
    }

    /// Handles a member of another cluster that wants to connect: see [`Claims`].
    fn on_claim(&mut self, other: &Identity) {
        let Some((directory, first)) = self.directory().zip(self.groups.first()) else { return };
        // While the node replays its log, its voters are those of the past.
        let is_current = self.first_start.is_undecided() || first.summary.data.has_data(first.applied());
        if !is_current || !directory.reader.is_bootstrapped() || directory.snapshots.marks().is_established()
        {
            return;
        }
        let voters = first.summary.members.voters.len();
        if let Some(claimed_by) = self.claims.on_refused(other, self.now - self.started, voters) {
            self.fail(Fatal::SecondCluster { claimed_by });
        } else if voters == 1 && other.your_directory.is_some() {
            let detail = format!(
                "node {} of another cluster claims this node as its member. If this node was bootstrapped again after \
                 a lost disk, start it with an empty directory. Otherwise stop the other node",
                other.id
            );
            self.problems.raise_until(ProblemKind::Claimed, detail, self.now.saturating_add(Claims::WINDOW));
        }
    }

    /// Probes the process that is connected, after another with its id was refused.
    fn on_duplicate(&mut self, other: &Identity) {
        if !self.neighbours.is_present(other.id) || self.neighbours.process(other.id) == Some(other.process) {
            return;
        }
        let Some(directory) = self.neighbours.directory(other.id) else { return };
        let time = self.settings.tick.saturating_mul(DUPLICATE_TICKS).max(DUPLICATE_TIME);
        if let Some(id) = self.duplicates.on_refused(other, directory, self.now.saturating_add(time)) {
            let relay = Relay::Poll { id, commit: Index::ZERO };
            self.effects.push_back(Effect::Relay { group: GroupId::FIRST, to: other.id, relay });
        }
    }

    /// Handles a reply, which may be that to a probe.
    pub(super) fn on_reply(&mut self, from: NodeId, number: u64) {
        if let Some(addr) = self.duplicates.on_reply(from, number) {
            warn!(self.settings.log, "a peer runs twice"; "peer" => from.get(), "refused" => addr,
                "remedy" => "stop one of the two processes, or the refused one takes over once the other \
                    stops");
        }
        self.review_duplicates();
    }

    /// Forgets the duplicates that have gone, and tells the handshake which clones to refuse.
    pub(super) fn review_duplicates(&mut self) {
        self.duplicates.expire(self.now);
        let clones = self.duplicates.clones().collect();
        if self.known.clones != clones {
            self.known.clones = clones;
            self.update_handshake();
        }
    }

    /// Ends a node whose directory lacks some of the member's votes and entries.
    pub(super) fn give_up_data(&mut self, reason: &str) {
        // If the peers have admitted different processes, the leader's choice stands.
        if self.failure.is_some() || self.view(GroupId::FIRST).is_some_and(|view| view.leader.is_some()) {
            return;
        }
        if self.settings.repairs() {
            self.retire(reason);
        } else if let Some(directory) = self.directory() {
            self.failure =
                Some(with_mark(Fatal::other(reason), directory.snapshots.quarantine().impose(reason)));
        }
    }

    /// Ends a node that repairs itself, so that it never uses its present files again.
    fn retire(&mut self, reason: &str) {
        if let Some(directory) =
            self.directory().filter(|_| self.settings.repairs() && self.failure.is_none())
        {
            let marked = directory.snapshots.marks().retire(reason);
            self.failure = Some(with_mark(Fatal::Damaged { reason: reason.to_owned() }, marked));
        }
    }
}
