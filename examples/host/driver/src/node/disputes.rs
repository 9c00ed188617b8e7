//! Acts on the handshakes that call this node's data or its cluster into question.

use raft_proto::NodeId;

use super::Node;
use super::directory::with_mark;
use super::effect::Effect;
use crate::fatal::Fatal;
use crate::handshake::hello::Dispute;
use crate::handshake::{Claims, Finding, Identity};
use crate::health::ProblemKind;
use crate::machine::Machine;

const RETIRED: &str = "the node has used another data directory since, as after a start without its volume";

impl<M: Machine> Node<M> {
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
            self.fail(Fatal::ClusterExists { member });
        } else if was_greeting {
            self.begin_if_decided();
        }
    }

    /// Lets the groups work if the greeting of the first start has just ended.
    fn begin_if_decided(&mut self) {
        if self.first_start.is_greeting() || self.failure.is_some() {
            return;
        }
        self.groups.with_all(|_| ());
        if std::mem::take(&mut self.known.is_undecided)
            && let Some(first) = self.groups.first()
        {
            let members = (first.summary.members.clone(), self.known.book().clone());
            self.effects.push_back(Effect::Connect(Box::new(members)));
            self.effects.push_back(Effect::Admit(Box::new(self.known.clone())));
        }
    }

    pub(super) fn on_dispute(&mut self, dispute: Dispute) {
        match dispute {
            Dispute::Claimed(other) => self.on_claim(&other),
            Dispute::Retired => self.on_retired(),
        }
    }

    /// Handles a member of another cluster that wants to connect: see [`Claims`].
    fn on_claim(&mut self, other: &Identity) {
        let Some((directory, first)) = self.directory().zip(self.groups.first()) else { return };
        // While the node replays its log, its voters are those of the past.
        let is_current = self.first_start.is_undecided()
            || first.summary.complete_at.is_some_and(|index| first.applied() >= index);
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

    fn on_retired(&mut self) {
        if let Some(directory) =
            self.directory().filter(|_| self.settings.repairs() && self.failure.is_none())
        {
            let marked = directory.snapshots.marks().retire(RETIRED);
            self.failure = Some(with_mark(Fatal::Damaged { reason: RETIRED.to_owned() }, marked));
        }
    }
}
