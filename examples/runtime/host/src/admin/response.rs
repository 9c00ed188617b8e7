//! The responses, and their text form.

use std::fmt;
use std::time::Duration;

use raft_driver::Uid;
use raft_driver::backup::Summary;
use raft_driver::driver::{Changed, Members, Status};
use raft_driver::health::{ClusterHealth, NodeHealth};
use raft_proto::{Index, NodeId};
use serde::{Deserialize, Serialize};

use crate::transport::PeerLink;

/// The result of a [`Request`](super::Request). Displays as one line, except for the metrics.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Response {
    /// The state of the node.
    Status(Box<Inspection>),
    /// The health of the node.
    Health(NodeHealth),
    /// The health of all members.
    ClusterHealth(ClusterHealth),
    /// The metrics in the text format of Prometheus.
    Metrics(String),
    /// The members.
    Members(MemberList),
    /// A member was set or removed.
    Changed(MemberChange),
    /// A backup is complete.
    Backup(Summary),
    /// The numbers of all groups, including the first, in ascending order.
    Groups(Vec<u64>),
    /// Any other request has succeeded, as this sentence says.
    Done(String),
}

/// The state of a node and one of its groups, from [`inspect`](crate::Host::inspect).
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Inspection {
    /// The group's role, log and members.
    pub status: Status,
    /// The connections to the other nodes: see [`links`](crate::Host::links).
    pub links: Vec<PeerLink>,
    /// The identity of the cluster: see [`cluster_uid`](crate::Host::cluster_uid).
    pub cluster_uid: Option<Uid>,
    /// The version of commands that all members know: see [`command_version`](crate::Host::command_version).
    pub command_version: u32,
    /// Whether new commands [wait for a confirmation](crate::Host::confirm_upgrade), as far as this node has
    /// applied the log. Only the first group knows of a hold.
    pub is_upgrade_held: bool,
    /// The age of the disk write in progress, if it takes longer than an election timeout. The disk has
    /// probably failed then, although the operating system reports no error.
    pub stalled_write: Option<Duration>,
}

impl fmt::Display for Inspection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Status { id, role, term, leader, commit, applied, standing, conf_state, .. } = &self.status;
        let leader = leader.map_or_else(|| "unknown".to_owned(), |id| id.to_string());
        write!(f, "node {id}: {role} in term {term}, leader {leader}, standing {standing}; ")?;
        write!(f, "commit {commit}, applied {applied}; voters {:?}; ", conf_state.voters)?;
        let held = if self.is_upgrade_held { " (held)" } else { "" };
        write!(f, "command version {}{held}", self.command_version)?;
        if let (None, Some(why)) = (self.status.leader, &self.status.why_not_leader) {
            write!(f, "; {why}")?;
        }
        let mut missing = self.links.iter().filter(|link| link.member && !link.connected);
        missing.try_for_each(|link| write!(f, "; no connection to node {}", link.id))
    }
}

/// The members of a group, from [`Host::members`](crate::Host::members).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberList {
    /// The leader, if it is known.
    pub leader: Option<NodeId>,
    /// The list includes the changes up to this index.
    pub applied: Index,
    /// The members, in order of their ids.
    pub members: Vec<ListedMember>,
}

/// A member and its addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ListedMember {
    /// The node's id.
    pub id: NodeId,
    /// Its role in the configuration.
    pub role: Role,
    /// The address at which other nodes reach it, if it is known.
    pub raft_addr: Option<String>,
    /// The address at which [clients](crate::Host::service_addr) reach it, if it is known.
    pub service_addr: Option<String>,
}

/// The role of a member in the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Role {
    /// It votes.
    Voter,
    /// It only receives the data.
    Learner,
    /// It votes until the joint configuration is left.
    OutgoingVoter,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Role::Voter => "voter",
            Role::Learner => "learner",
            Role::OutgoingVoter => "outgoing voter",
        })
    }
}

/// A membership change that is done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberChange {
    /// A sentence that describes the change.
    pub happened: String,
    /// Its index, and the configuration from there on.
    pub changed: Changed,
    /// A [warning](ClusterHealth::warning_for_new_voter) if another voter is unhealthy.
    pub warning: Option<String>,
}

impl fmt::Display for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Response::Status(all) => write!(f, "{all}"),
            Response::Health(health) => {
                f.write_str(if health.is_healthy() { "healthy" } else { "unhealthy" })?;
                health.problems.iter().try_for_each(|problem| write!(f, "; {problem}"))
            }
            Response::ClusterHealth(health) => {
                write!(f, "{health}")?;
                health.members.iter().try_for_each(|member| {
                    member
                        .problems
                        .iter()
                        .try_for_each(|problem| write!(f, "; node {}: {problem}", member.id))
                })
            }
            Response::Members(MemberList { leader, members, .. }) => {
                match leader {
                    Some(leader) => write!(f, "node {leader} leads")?,
                    None => f.write_str("no leader is known")?,
                }
                members.iter().try_for_each(|ListedMember { id, role, raft_addr, .. }| {
                    let addr = raft_addr.as_deref().unwrap_or("an unknown address");
                    write!(f, "; {role} {id} at {}", addr.escape_debug())
                })
            }
            Response::Changed(MemberChange { happened, changed, warning }) => {
                let warning = warning.as_ref().map(|why| format!("; warning: {why}")).unwrap_or_default();
                write!(f, "{happened}{warning}; voters: {:?}", Members::of(&changed.now).voters)
            }
            Response::Backup(summary) => write!(f, "{summary}"),
            Response::Groups(groups) => write!(f, "groups: {groups:?}"),
            Response::Metrics(text) | Response::Done(text) => f.write_str(text),
        }
    }
}
