//! Derives the health of a cluster from that of its nodes.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use raft_proto::NodeId;
use serde::{Deserialize, Serialize};

use super::links::Links;
use super::node::{GroupView, NodeHealth, PeerView, found_by_leader};
use super::problem::{self, Problem, ProblemKind};

/// The health of a cluster, with all of its groups. Displays as a summary in one line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClusterHealth {
    /// The members of all groups, in order of their ids. Includes those that don't respond.
    pub members: Vec<MemberHealth>,
    /// The number of further nodes that can fail, whichever they are, while each group keeps a majority of
    /// healthy voters that all reach each other. A joint configuration needs both majorities. `None` if a
    /// group has too few healthy voters already. It can be too low while several links are down.
    pub tolerance: Option<usize>,
    /// The lowest group with that tolerance.
    pub weakest_group: u64,
}

/// The health of a member, as it and its leaders see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberHealth {
    /// The node's id.
    pub id: NodeId,
    /// Whether it is a voter in any group.
    pub votes: bool,
    /// Its version of raft-driver. `None` if it doesn't respond.
    pub version: Option<String>,
    /// The latest version of commands that it knows. `None` if it hasn't connected to a node that responds.
    pub command_version: Option<u32>,
    /// The number of committed entries that it hasn't stored or applied, in all groups. `None` if no leader
    /// has reported on it.
    pub lag: Option<u64>,
    /// Its problems, one of each kind, and the most fundamental one first.
    pub problems: Vec<Problem>,
    /// The lowest group in which it votes, and that has no [healthy majority](ClusterHealth::tolerance)
    /// without it. [`ClusterHealth::can_stop`] checks this and more.
    pub needed_by: Option<u64>,
}

impl MemberHealth {
    fn of(id: NodeId, nodes: &[NodeHealth]) -> MemberHealth {
        let own = nodes.iter().find(|node| node.id == id);
        let seen_by = |node: &NodeHealth| node.peers.get(&id.get()).copied();
        let seen = nodes.iter().filter_map(seen_by).fold(PeerView::default(), PeerView::merge);
        let silent = || vec![Problem::new(ProblemKind::Unreachable, format!("node {id} doesn't respond"))];
        MemberHealth {
            id,
            votes: false,
            version: own.and_then(|own| own.version.clone()),
            command_version: own.and_then(seen_by).unwrap_or(seen).command_version,
            lag: seen.missing.map(|missing| missing.saturating_add(own.map_or(0, |own| own.unapplied))),
            problems: own.map_or_else(silent, |own| own.problems.clone()),
            needed_by: None,
        }
    }

    /// Returns the main reason why the member isn't healthy.
    pub fn fault(&self) -> Option<&Problem> {
        self.problems.iter().find(|problem| problem.is_fault)
    }
}

impl ClusterHealth {
    /// Combines the health of the nodes that respond. A voter counts in a group if it is healthy there, and
    /// the group's leader agrees.
    pub fn of(nodes: &[NodeHealth]) -> ClusterHealth {
        let mut members = BTreeMap::new();
        let mut weakest = None;
        let links = Links::new(nodes.iter().map(|node| (node.id, &node.disconnected)));
        for (group, (view, mut healthy)) in groups(nodes) {
            healthy.retain(|id| view.behind.iter().all(|(behind, _)| behind != id));
            let tolerance = |stopped| {
                let counts =
                    |id: &NodeId| Some(*id) != stopped && view.voters.iter().any(|it| it.contains(id));
                spare(view, &links.mesh(healthy.iter().copied().filter(counts).collect()))
            };
            // The present leader needs no links between its followers.
            let found = (spare(view, &healthy).map(|_| tolerance(None).unwrap_or(0)), group);
            weakest = Some(weakest.map_or(found, |known| found.min(known)));
            for id in view.voters.iter().flatten().chain(&view.learners) {
                let member = members.entry(*id).or_insert_with(|| MemberHealth::of(*id, nodes));
                let votes = !view.learners.contains(id);
                member.votes |= votes;
                if votes && tolerance(Some(*id)).is_none() {
                    member.needed_by.get_or_insert(group);
                }
                if !healthy.contains(id) && member.fault().is_none() {
                    // Without an objection of the leader, the node doesn't know yet that it is a member.
                    let objection = view.behind.iter().find(|(behind, _)| behind == id);
                    let found = found_by_leader(*id, objection.map_or(ProblemKind::Lagging, |it| it.1));
                    problem::insert(&mut member.problems, Problem { group: Some(group), ..found });
                }
            }
        }
        let healthy: Vec<_> = members.values().filter(|it| it.fault().is_none()).map(|it| it.id).collect();
        for (id, member) in members.iter_mut().filter(|(id, _)| healthy.contains(id)) {
            if let Some(other) = healthy.iter().find(|other| links.is_down(*id, **other)) {
                let found =
                    Problem::new(ProblemKind::Isolated, format!("node {id} has no link with node {other}"));
                problem::insert(&mut member.problems, Problem { is_fault: false, ..found });
            }
            if let Some(moved) = outdated_address(*id, nodes) {
                let detail = format!("node {id} hasn't stored the new address of node {moved} yet");
                let found = Problem::new(ProblemKind::Lagging, detail);
                problem::insert(&mut member.problems, Problem { is_fault: false, ..found });
            }
        }
        let (tolerance, weakest_group) = weakest.unwrap_or_default();
        ClusterHealth { members: members.into_values().collect(), tolerance, weakest_group }
    }

    /// Returns the member with this id.
    pub fn member(&self, id: NodeId) -> Option<&MemberHealth> {
        self.members.iter().find(|member| member.id == id)
    }

    /// Checks that each group in which this node votes keeps a majority of healthy voters that all reach each
    /// other, and that the node has stored the address of each member that has moved.
    ///
    /// # Errors
    /// Returns the reason why the node must keep running. An unknown id is an error too, because it may be a
    /// typing mistake.
    pub fn can_stop(&self, id: NodeId) -> Result<(), String> {
        let member =
            self.member(id).ok_or_else(|| format!("node {id} isn't a known member: check its id"))?;
        let Some(group) = member.needed_by else {
            let outdated = member.problems.iter().find(|it| it.kind == ProblemKind::Lagging && !it.is_fault);
            return outdated.map_or(Ok(()), |problem| Err(problem.to_string()));
        };
        let is_cause = |problem: &&Problem| problem.is_fault || problem.kind == ProblemKind::Isolated;
        let causes = self.other_voters(id).filter_map(|voter| voter.problems.iter().find(is_cause));
        let faults: String = causes.map(|cause| format!("; {cause}")).collect();
        Err(format!("{} has no healthy majority without node {id}{faults}", name(group)))
    }

    /// Returns a warning if another voter is unhealthy, because one more voter can then raise the majority
    /// without making the cluster any safer. `replaces` is the voter that leaves in the same change.
    ///
    /// A voter that only lacks a leader causes none, because replacing the leader begins an election.
    pub fn warning_for_new_voter(&self, id: NodeId, replaces: Option<NodeId>) -> Option<String> {
        let (other, fault) = self
            .other_voters(id)
            .filter_map(|voter| Some((voter.id, voter.fault()?)))
            .find(|(other, fault)| Some(*other) != replaces && fault.kind != ProblemKind::NoLeader)?;
        Some(format!(
            "voter {other} isn't healthy ({fault}), but still counts towards the size of a majority. If it is \
             gone for good, remove it"
        ))
    }

    fn other_voters(&self, except: NodeId) -> impl Iterator<Item = &MemberHealth> {
        self.members.iter().filter(move |member| member.votes && member.id != except)
    }
}

impl fmt::Display for ClusterHealth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = name(self.weakest_group);
        match self.tolerance {
            None => write!(f, "{name} has no healthy majority"),
            Some(0) => write!(f, "{name} survives no further failure"),
            Some(1) => write!(f, "{name} survives 1 more failure"),
            Some(more) => write!(f, "{name} survives {more} more failures"),
        }
    }
}

fn name(group: u64) -> String {
    if group == 0 { "the cluster".to_owned() } else { format!("group {group}") }
}

/// Returns a member that this node would look for at an earlier address after a restart.
fn outdated_address(id: NodeId, nodes: &[NodeHealth]) -> Option<u64> {
    let own = nodes.iter().find(|node| node.id == id)?;
    let leader = nodes.iter().find(|node| Some(node.id) == own.leader)?;
    let latest = |member| leader.new_addresses.get(member).or(leader.addresses.get(member));
    let outdated = own.addresses.iter().find(|(member, addr)| latest(member).is_some_and(|it| it != *addr));
    outdated.map(|(member, _)| *member)
}

/// Returns the best view of each group, and the nodes that know of no fault of their own in it.
fn groups(nodes: &[NodeHealth]) -> BTreeMap<u64, (&GroupView, Vec<NodeId>)> {
    let unreported = nodes.iter().filter(|node| node.version.is_none() && node.is_healthy());
    let unreported: Vec<NodeId> = unreported.map(|node| node.id).collect();
    let mut all = BTreeMap::new();
    for node in nodes {
        let works = !node.problems.iter().any(|problem| problem.is_fault && problem.group.is_none());
        for (view, groups) in &node.groups {
            for group in groups {
                let (best, healthy) = all.entry(*group).or_insert_with(|| (view, unreported.clone()));
                *best = view.max(*best);
                healthy.extend((works && view.is_healthy).then_some(node.id));
            }
        }
    }
    all
}

/// Returns by how many voters these nodes exceed a majority.
fn spare(view: &GroupView, nodes: &[NodeId]) -> Option<usize> {
    let spare = |voters: &Vec<NodeId>| {
        voters.iter().filter(|id| nodes.contains(id)).count().checked_sub(voters.len() / 2 + 1)
    };
    view.voters.iter().filter(|voters| !voters.is_empty()).map(spare).min()?
}
