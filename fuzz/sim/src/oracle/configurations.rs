//! Checks membership changes (`SingleChange`, `QuorumOverlap`, `ConfigurationAgreement`, `VotingLeader`).

use raft_core::{ConfChangeV2, ConfState, EntryBatches, Index, LogPosition, RoleKind, Storage};

use super::history::History;
use super::{Check, Context, broken};
use crate::cluster::{LogModel, Node, Raw};
use crate::coverage::{InputMark, Mark};
use crate::invariant::Invariant;
use crate::members::Members;
use crate::parts::Parts;

/// A membership change that some node has applied.
#[derive(Clone, Copy, Debug)]
struct Configured {
    at: Index,
    /// Whether the change was possible and took effect.
    made: bool,
    members: Members,
}

/// The configurations of the cluster.
#[derive(Debug)]
pub(super) struct Configurations {
    /// The applied changes and the configurations after them, ordered by index.
    applied: Vec<Configured>,
    /// The changes that leaders have appended, with the configurations that they would create.
    appended: Vec<(LogPosition, Members)>,
    /// The index of the last change that a quorum of its new voters has applied. No restart undoes that.
    finished: Index,
    /// The last change that a leader has applied, with the end of its log at that moment.
    unconfirmed: Option<(Configured, LogPosition)>,
}

impl Configurations {
    pub(super) fn new(at: Index, members: Members) -> Configurations {
        Configurations {
            applied: vec![Configured { at, made: true, members }],
            appended: Vec::new(),
            finished: at,
            unconfirmed: None,
        }
    }

    pub(super) fn finished(&self) -> Index {
        self.finished
    }

    /// Records the changes that have just finished.
    pub(super) fn note_finished<P: Parts>(&mut self, cx: &Context<P>) {
        let mut open = self.applied.iter().rev().take_while(|change| change.at > self.finished);
        let finished = open.find(|change| {
            let done = cx.nodes.iter().filter(|node| node.machine.index() >= change.at);
            change.members.is_quorum(done.map(|node| &node.id).collect())
        });
        self.finished = finished.map_or(self.finished, |change| change.at);
    }

    /// Checks the guide's test for a finished change: once the leader has committed a later entry, a majority
    /// has stored the change's commit index (`MustSync`).
    pub(super) fn check_confirmed<P: Parts>(&mut self, cx: &Context<P>, raw: &Raw<P>) -> Check {
        let is_passed = |last: LogPosition| raw.term() == last.term && raw.commit_index() > last.index;
        let Some((change, _)) = self.unconfirmed.take_if(|(_, last)| is_passed(*last)) else { return Ok(()) };
        let has_stored = |node: &&Node<P>| {
            let is_compacted = node.disk.look(|log| log.first_index().is_ok_and(|first| first > change.at));
            node.disk.synced().commit >= change.at || is_compacted || node.disks > 0
        };
        if change.members.is_quorum(cx.nodes.iter().filter(has_stored).map(|node| &node.id).collect()) {
            return Ok(());
        }
        broken(
            Invariant::MustSync,
            format!("a later entry is committed, but a power cut would undo the change at {}", change.at),
        )
    }

    /// Records the changes among a leader's new entries.
    pub(super) fn on_appended(&mut self, members: Members, entries: &EntryBatches) {
        for entry in entries {
            let after = entry.payload.as_conf_change().and_then(|change| members.after(&change));
            self.appended.extend(after.map(|after| (entry.position(), after)));
        }
    }

    /// Returns the configuration at an index, all later ones, and those that may still follow.
    pub(super) fn since(&self, index: Index, history: &History) -> Vec<Members> {
        let first = self.applied.iter().rposition(|configured| configured.at <= index).unwrap_or(0);
        let last_term = history.committed(history.last_committed()).map(|last| last.record.term);
        let may_follow = |(position, members): &&(LogPosition, Members)| match history
            .committed(position.index)
        {
            Some(committed) => {
                // A cancelled change binds the nodes that haven't applied it yet.
                let is_cancelled = position.index > index && self.at(position.index) != *members;
                committed.record.term == position.term && (position.index > self.changed_at() || is_cancelled)
            }
            None => Some(position.term) >= last_term,
        };
        let pending = self.appended.iter().filter(may_follow);
        let applied = self.applied[first..].iter().map(|configured| configured.members);
        applied.chain(pending.map(|(_, members)| *members)).collect()
    }

    fn last_at(&self, index: Index) -> Option<&Configured> {
        self.applied.iter().rev().find(|configured| configured.at <= index)
    }

    /// Returns the configuration at an index. It is empty if the cluster hadn't begun by then.
    pub(super) fn at(&self, index: Index) -> Members {
        self.last_at(index).map_or(Members::default(), |configured| configured.members)
    }

    pub(super) fn newest(&self) -> Members {
        self.applied.last().map_or(Members::default(), |configured| configured.members)
    }

    /// Returns the number of changes that took effect.
    pub(super) fn made(&self) -> u64 {
        self.applied.iter().skip(1).filter(|configured| configured.made).count() as u64
    }

    pub(super) fn changed_at(&self) -> Index {
        self.applied.last().map_or(Index::ZERO, |configured| configured.at)
    }

    /// Checks that a change had the expected result, and the same result on every node (`QuorumOverlap`,
    /// `ConfigurationAgreement`).
    pub(super) fn on_configured<P: Parts>(
        &mut self,
        cx: &Context<P>,
        index: Index,
        change: &ConfChangeV2,
        result: Option<&ConfState>,
    ) -> Check {
        let id = cx.node().id;
        let known = self.last_at(index).filter(|configured| configured.at == index).copied();
        let expected = match known {
            Some(configured) => configured,
            None => {
                let before = self.at(index);
                let after = before.after(change);
                let configured =
                    Configured { at: index, made: after.is_some(), members: after.unwrap_or(before) };
                if configured.made && !before.voters.is_empty() && before.is_apart_from(&configured.members) {
                    return broken(
                        Invariant::QuorumOverlap,
                        format!(
                            "quorums of {before} and of the next configuration, {}, may not overlap",
                            configured.members
                        ),
                    );
                }
                self.applied.push(configured);
                count(cx, &before, &configured.members, change, configured.made);
                configured
            }
        };
        if result.map(Members::of_state) != expected.made.then_some(expected.members) {
            let members =
                if expected.made { expected.members.to_string() } else { "no configuration".to_owned() };
            return broken(
                Invariant::ConfigurationAgreement,
                format!("the change at {index} results in {result:?} on node {id} instead of {members}"),
            );
        }
        if let Some(raw) = cx.raw().filter(|raw| raw.role() == RoleKind::Leader) {
            self.unconfirmed = Some((expected, raw.inspect().last_position()));
        }
        if expected.made { self.check_renewed(cx, index, change) } else { Ok(()) }
    }

    /// Checks that a leader forgets the progress of a node that one change removes and adds again
    /// (`MatchAccuracy`).
    fn check_renewed<P: Parts>(&self, cx: &Context<P>, index: Index, change: &ConfChangeV2) -> Check {
        let renewed = self.at(index.prev()).renewed_by(change);
        let Some(raw) = cx.raw().filter(|raw| raw.role() == RoleKind::Leader) else { return Ok(()) };
        for id in renewed.iter().filter(|id| *id != raw.id()) {
            cx.hit(Mark::Renewed);
            if let Some(peer) = raw.inspect().peer(id).filter(|peer| !peer.match_index.is_zero()) {
                return broken(
                    Invariant::MatchAccuracy,
                    format!(
                        "node {id} was removed and added again at {index}, but leader {} still has {peer:?}",
                        raw.id()
                    ),
                );
            }
        }
        Ok(())
    }

    /// Checks that a node uses the configuration at its applied index, or that of a snapshot that it is
    /// writing, and that a leader is a voter in it (`ConfigurationAgreement`, `VotingLeader`).
    pub(super) fn check<P: Parts>(&self, cx: &Context<P>, raw: &Raw<P>) -> Check {
        let node = cx.node();
        let applied = node.machine.index();
        let acts_by = Members::of(raw.membership());
        let index = node.disk.queued_snapshot().map_or(applied, |snapshot| snapshot.max(applied));
        // A node that has applied nothing uses the configuration that it was set up with, if any.
        let expected =
            if index.is_zero() { Members::of_state(&node.machine.conf_state) } else { self.at(index) };
        if acts_by != expected {
            return broken(
                Invariant::ConfigurationAgreement,
                format!("node {} uses the configuration {acts_by}, but at {index} it is {expected}", node.id),
            );
        }
        let leads = raw.role() == RoleKind::Leader && raw.inspect().config().step_down_on_removal;
        if leads && !acts_by.is_voter(node.id) {
            return broken(
                Invariant::VotingLeader,
                format!("node {} leads but isn't a voter: {acts_by}", node.id),
            );
        }
        Ok(())
    }

    /// Checks that a leader's log holds at most one change that isn't applied (`SingleChange`).
    pub(super) fn check_single<P: Parts>(&self, cx: &Context<P>, raw: &Raw<P>, log: &LogModel) -> Check {
        let unapplied = log.after(raw.applied_index()).filter(|(_, record)| record.is_change).count();
        if unapplied > 1 {
            return broken(
                Invariant::SingleChange,
                format!("leader {} has {unapplied} unapplied membership changes", cx.node().id),
            );
        }
        Ok(())
    }
}

fn count<P: Parts>(cx: &Context<P>, before: &Members, after: &Members, change: &ConfChangeV2, made: bool) {
    let is_cancelled = made && change.changes.iter().any(|single| single.node.is_none());
    cx.coverage.hit_input(is_cancelled, InputMark::ChangeCancelled);
    cx.coverage.hit_input(is_cancelled && after.is_joint(), InputMark::CancelledIntoJoint);
    cx.coverage.hit_if(!made, Mark::ChangeImpossible);
    cx.coverage.hit_if(after.is_joint() && !before.is_joint(), Mark::JointEntered);
    cx.coverage.hit_if(before.is_joint() && !made, Mark::ChangeInJoint);
    if before.is_joint() && !after.is_joint() {
        cx.hit(if before.auto_leave { Mark::AutoLeft } else { Mark::LeftExplicitly });
    }
    let names = change.changes.iter().filter_map(|single| single.node);
    for id in names.filter(|_| made) {
        cx.coverage.hit_if(before.learners.contains(id) && after.voters.contains(id), Mark::Promoted);
        let demoted = after.learners.contains(id) || after.learners_next.contains(id);
        cx.coverage.hit_if(before.voters.contains(id) && demoted, Mark::Demoted);
        cx.coverage.hit_if(before.contains(id) && !after.voters.contains(id) && !demoted, Mark::Removed);
        cx.coverage.hit_if(!before.contains(id) && after.contains(id), Mark::Readmitted);
    }
}
