//! Finds the problems of a group on this node.

pub(crate) mod bootstrap;
pub(crate) mod machine;
pub(crate) mod reporting;
pub(crate) mod stages;

use std::collections::BTreeSet;

use bootstrap::why_not_begun;
use raft_core::{RawNode, RoleKind, Standing, Storage, WhyNotCommitted};
use raft_disk::GroupId;
use raft_disk::internal::members;
use raft_proto::{Index, NodeId};
use raft_status::role_name;
use stages::Stages;

use super::disk_state::DiskState;
use super::peers::Peers;
use super::raft_ext::RaftExt;
use super::roster::Roster;
use crate::health::{GroupView, NodeHealth, PeerView, Problem, ProblemKind, found_by_leader};
use crate::protocol::report::Report;

/// The way out after the loss of a majority.
const RECOVER: &str = "keep all data directories, and recover a new cluster from those that have data";
/// The condition for it, on a node that can't tell what the others have.
const IF_LOST: &str = "if a majority of the voters has lost its data";

/// The facts from which the health of a group follows, at one moment.
pub(crate) struct Diagnosis<'a, S> {
    pub(crate) group: GroupId,
    pub(crate) raft: &'a RawNode<S>,
    pub(crate) roster: &'a Roster,
    pub(crate) peers: &'a Peers,
    pub(crate) disk: &'a DiskState,
    pub(crate) stages: &'a Stages,
    /// The problems that the runtime has found.
    pub(crate) raised: &'a [Problem],
    pub(crate) applied: Index,
    pub(crate) disputed_digest: Option<Index>,
    /// A peer that counts other voters, unless most nodes agree with this one.
    pub(crate) other_voters: Option<NodeId>,
    pub(crate) commit_on_followers: bool,
    pub(crate) is_asleep: bool,
    pub(crate) now: u64,
}

impl<S: Storage> Diagnosis<'_, S> {
    pub(crate) fn health(&self) -> NodeHealth {
        let (id, is_first) = (self.raft.id(), self.group == GroupId::FIRST);
        let mut health = NodeHealth::new(id, None);
        health.version = Some(env!("CARGO_PKG_VERSION").to_owned());
        if self.is_outside() {
            if self.is_awaited() {
                let detail = format!("node {id} lacks data and is waiting for a snapshot");
                health.add(Problem {
                    group: Some(self.group.0),
                    ..Problem::new(ProblemKind::CatchingUp, detail)
                });
            }
            return health;
        }
        for problem in self.problems() {
            health.add(Problem { group: Some(self.group.0), ..problem });
        }
        let (state, commit) = (self.roster.conf_state(), self.raft.commit_index());
        health.leader = self.raft.active_leader().filter(|_| is_first);
        health.unapplied = commit.since(self.applied);
        health.disconnected = self.disconnected();
        if is_first {
            health.addresses = self.roster.book().addrs.clone();
            if self.raft.leads() {
                health.new_addresses = self.peers.unrecorded_addresses(id, self.roster);
            }
        }
        let mut view = GroupView {
            leads: self.raft.leads(),
            is_healthy: health.is_healthy(),
            term: self.raft.term(),
            voters: [state.voters.clone(), state.voters_outgoing.clone()],
            learners: state.learners.clone(),
            behind: Vec::new(),
        };
        for member in members(state) {
            let peer = self.raft.inspect().peer(member);
            let catches_up = peer.as_ref().filter(|peer| !peer.caught_up).map(|_| ProblemKind::Lagging);
            let verdict = self.stages.verdict_on(member, self.raft, self.peers, self.now);
            view.behind.extend(verdict.or(catches_up).map(|kind| (member, kind)));
            let missing = peer.map(|peer| commit.since(peer.match_index));
            let command_version = self.peers.commands(member);
            health.peers.insert(member.get(), PeerView { command_version, missing });
        }
        if !state.voters.is_empty() {
            health.groups.push((view, vec![self.group.0]));
        }
        health
    }

    /// Returns the other members that aren't connected to this node.
    pub(crate) fn disconnected(&self) -> BTreeSet<NodeId> {
        let others = self.roster.members().filter(|id| *id != self.raft.id());
        others.filter(|id| !self.peers.is_connected(*id)).collect()
    }

    /// Returns whether this is a further group of which the node isn't a member, as far as it knows.
    pub(crate) fn is_outside(&self) -> bool {
        self.group != GroupId::FIRST && (!self.is_member() || self.has_missed_removal())
    }

    fn is_member(&self) -> bool {
        self.roster.contains(self.raft.id())
    }

    /// Returns whether this node is empty, and other nodes treat it as a member. Only a member gets
    /// heartbeats, and reports that don't say otherwise. Those of a former member are outdated.
    fn is_awaited(&self) -> bool {
        let counts = |report: &Report| {
            !report.commit.is_zero()
                && report.verdicts.iter().all(|(_, kind)| *kind != ProblemKind::NotMember)
        };
        let has_reported = |id| {
            self.peers.report(id).is_some_and(counts)
                && self.peers.reported_at(id).is_some_and(|at| self.now - at <= self.raft.timeouts(2))
        };
        self.roster.members().next().is_none()
            && (self.raft.active_leader().is_some() || self.peers.connected().any(has_reported))
    }

    /// Returns whether a peer with a later configuration says that this node is no member. A node that is
    /// removed while it is down never gets that entry.
    fn has_missed_removal(&self) -> bool {
        let (removed, commit) = ((self.raft.id(), ProblemKind::NotMember), self.raft.commit_index());
        self.raft.active_leader().is_none()
            && self.peers.reports().any(|it| it.applied > commit && it.verdicts.contains(&removed))
    }

    pub(crate) fn problems(&self) -> Vec<Problem> {
        let (id, mut all) = (self.raft.id(), self.raised.to_vec());
        let mut add = |kind, detail: String| all.push(Problem::new(kind, detail));
        if !self.is_member() && !self.roster.conf_state().voters.is_empty() {
            add(ProblemKind::NotMember, format!("node {id} is not a member of the cluster"));
        }
        if let Some(index) = self.disputed_digest {
            let detail = format!(
                "node {id} and another voter have different states at entry {index}, or the digest \
                 isn't deterministic"
            );
            add(ProblemKind::DigestMismatch, detail);
        }
        if let Some(peer) = self.other_voters {
            let detail = format!("nodes {id} and {peer} count different voters, so writes can be lost");
            add(ProblemKind::DigestMismatch, detail);
        }
        if self.disk.is_full() {
            add(ProblemKind::DiskFull, format!("the disk of node {id} is full"));
        }
        if let Some(leader) =
            self.raft.active_leader().filter(|id| self.peers.report(*id).is_some_and(|it| it.disk_full))
        {
            add(ProblemKind::LeaderDiskFull, format!("node {leader} leads, and its disk is full"));
        }
        let waited = self.disk.wait(self.now);
        if waited > self.raft.timeouts(1) {
            let detail = format!("the disk of node {id} hasn't finished a write for {waited} ticks");
            add(ProblemKind::DiskStalled, detail);
        }
        // The measurements of a sleeping group are old.
        if self.disk.sync().is_slow() && !self.is_asleep {
            let millis = self.disk.sync().typical().as_millis();
            add(ProblemKind::SlowDisk, format!("the disk of node {id} needs {millis} ms for a sync"));
        }
        if self.disk.is_unreadable(self.raft.storage(), self.now) {
            add(ProblemKind::Damaged, format!("node {id} can't read a part of its log"));
        }
        let (applied, commit) = (self.applied, self.raft.commit_index());
        if self.stages.is_applying_late() && applied < commit {
            let detail =
                format!("the state machine of node {id} is stuck or slow, at entry {applied} of {commit}");
            add(ProblemKind::MachineStuck, detail);
        }
        if self.stages.is_forwarding_late() && !self.is_asleep {
            add(ProblemKind::Isolated, format!("the writes that node {id} forwards get no reply"));
        }
        let standing = self.disk.standing(self.raft);
        let stall = self.why_no_commits(standing).or_else(|| {
            let verdict = self.stages.verdict(self.is_asleep, self.raft, self.peers);
            let kind = verdict.or(self.lacks_commits().then_some(ProblemKind::NoCommit));
            kind.map(|kind| found_by_leader(id, kind))
        });
        let stalls_as = |kind| stall.as_ref().is_some_and(|problem| problem.kind == kind);
        if standing != Standing::Full {
            let mut detail = format!("node {id} lacks data and is {standing}");
            // It catches up only through a commit, for which the voters with data must be a majority.
            if stalls_as(ProblemKind::NoCommit) && self.has_commits_of_leader() {
                detail += &format!(", but gets no commits; {IF_LOST}, {RECOVER}");
            }
            add(ProblemKind::CatchingUp, detail);
        }
        if [ProblemKind::NoCommit, ProblemKind::NoLeader, ProblemKind::Bootstrapping]
            .into_iter()
            .any(stalls_as)
        {
            all.extend(self.lost_majority());
        }
        all.extend(stall);
        all
    }

    /// Returns whether this follower has all that its leader has committed, so that it awaits no snapshot.
    fn has_commits_of_leader(&self) -> bool {
        let report = self.raft.other_leader().and_then(|leader| self.peers.report(leader));
        report.is_some_and(|report| report.commit <= self.raft.commit_index())
    }

    fn lacks_commits(&self) -> bool {
        self.stages.lacks_commits(self.raft, self.roster)
    }

    /// Explains why this leader's next entry isn't committed, if its reads may wait for that.
    fn why_write_is_in_flight(&self) -> Option<WhyNotCommitted> {
        let next = self.raft.commit_index().next();
        let may_wait = self.commit_on_followers && next <= self.raft.inspect().last_index();
        may_wait.then(|| self.raft.inspect().why_not_committed(next))?
    }

    /// Returns a problem if this node has no leader, or leads and can't commit or confirm reads.
    fn why_no_commits(&self, standing: Standing) -> Option<Problem> {
        let (id, role, voters) = (self.raft.id(), self.raft.role(), self.roster.conf_state().voters.len());
        let is_new = self.raft.commit_index().is_zero() && voters > 1;
        if self.stages.are_reads_late(self.raft) && !self.lacks_commits() {
            let why = match self.why_write_is_in_flight() {
                Some(why) => format!("they wait for a write in flight: {why}"),
                None => "the voters that respond and have all their data are no majority".to_owned(),
            };
            let detail = format!("node {id} leads, but can't confirm reads: {why}");
            return Some(Problem::new(ProblemKind::NoCommit, detail));
        }
        if role == RoleKind::Leader {
            let (kind, what) = if is_new {
                (ProblemKind::Bootstrapping, "leads a new cluster that has committed nothing yet")
            } else {
                self.lacks_commits().then_some((ProblemKind::NoCommit, "leads, but can't commit"))?
            };
            let why = self.raft.inspect().why_not_committed(self.raft.inspect().last_index())?;
            return Some(Problem::new(kind, format!("node {id} {what}: {why}")));
        }
        let why = match self.raft.leader() {
            Some(_) if self.raft.active_leader().is_some() => return None,
            Some(leader) => format!("node {leader} no longer sends heartbeats"),
            None => why_not_begun(self.raft, self.roster, self.peers)
                .or_else(|| Some(self.raft.inspect().why_not_leader()?.to_string()))
                .unwrap_or_default(),
        };
        let mut detail = format!("no leader is known to node {id} ({}): {why}", role_name(role));
        // A node without data can't tell whether it is new, nor what the others have.
        if standing != Standing::Full {
            detail += &format!("; {IF_LOST}, {RECOVER}");
        }
        let waits_for_all = is_new && standing != Standing::Full;
        Some(Problem::new(
            if waits_for_all { ProblemKind::Bootstrapping } else { ProblemKind::NoLeader },
            detail,
        ))
    }

    /// Returns a problem if so many voters have returned with another data directory that the rest is no
    /// majority.
    fn lost_majority(&self) -> Option<Problem> {
        let is_wiped = |id: &&NodeId| {
            let both = self.roster.book().directory(**id).zip(self.peers.directory(**id));
            both.is_some_and(|(recorded, found)| recorded != found)
        };
        let state = self.roster.conf_state();
        [&state.voters, &state.voters_outgoing].into_iter().find_map(|voters| {
            let wiped: Vec<String> = voters.iter().filter(is_wiped).map(ToString::to_string).collect();
            (!wiped.is_empty() && wiped.len() * 2 >= voters.len()).then(|| {
                let wiped = wiped.join(", ");
                let detail =
                    format!("too many voters have lost their data (node {wiped}); if this lasts, {RECOVER}");
                Problem::new(ProblemKind::MajorityLost, detail)
            })
        })
    }
}
