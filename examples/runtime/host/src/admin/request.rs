//! The requests, and their text form.

use std::path::PathBuf;
use std::str::FromStr;

use raft_driver::driver::{AdminError, Member};
use raft_proto::NodeId;
use serde::{Deserialize, Serialize};

/// A request of an operator. See the [module](super), and [`USAGE`](Request::USAGE) for the text form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum Request {
    /// Returns the [state of this node](crate::Host::inspect).
    Status,
    /// Returns the [health of this node](crate::Host::health). An unhealthy node is no error.
    Health,
    /// Returns the [health of all members](crate::Host::cluster_health).
    ClusterHealth,
    /// Succeeds if each group has a healthy majority without this node.
    CanStop(NodeId),
    /// Waits until the cluster [can lose a node](crate::Host::ready). Has no timeout by default.
    Ready,
    /// Returns the [metrics](crate::Host::metrics) in the text format of Prometheus.
    Metrics,
    /// Lists the members as far as this node knows them. Needs no leader.
    Members,
    /// [Adds, changes or replaces](crate::Host::set_member_with) a member.
    SetMember(Member),
    /// [Removes](crate::Host::remove) a member. Unlike that method, it refuses a node that isn't one.
    Remove {
        /// The member.
        id: NodeId,
        /// Whether to remove it even if too few of the remaining voters respond.
        #[serde(default)]
        force: bool,
    },
    /// [Transfers leadership](crate::Host::transfer) to this voter, or to the best one.
    Transfer(Option<NodeId>),
    /// Takes a [backup](crate::Host::backup) of all groups.
    Backup {
        /// A new file on this node, **anywhere that its process may write**. Without one, the backup is
        /// streamed to the [`output`](crate::Administration::output).
        file: Option<PathBuf>,
        /// Whether to take this node's state as it is, which needs no majority but may lack recent writes.
        #[serde(default)]
        stale: bool,
    },
    /// Takes a [snapshot](crate::Host::take_snapshot) on this node, which frees the disk space of its log and
    /// of deleted data. Needs no leader, and has no timeout.
    Snapshot,
    /// Lists the [groups](crate::Host::groups) of the cluster.
    Groups,
    /// [Deletes](crate::Host::delete_group) the group with this number, and its data on all nodes.
    DeleteGroup(u64),
    /// [Holds back](crate::Host::hold_upgrade) new commands, so that upgraded nodes can be rolled back.
    HoldUpgrade,
    /// [Enables](crate::Host::confirm_upgrade) the commands that all members know. This is final.
    ConfirmUpgrade,
}

impl Request {
    /// The forms that [`str::parse`] accepts, for your help text.
    pub const USAGE: &str = "status, health, cluster-health, can-stop ID, ready, metrics, members, \
        add ID ADDRESS, add-learner ID ADDRESS, replace OLD NEW ADDRESS, remove ID [force], transfer [ID], \
        backup [FILE], stale-backup [FILE], snapshot, groups, delete-group ID, hold-upgrade, \
        confirm-upgrade";

    /// Returns whether the request changes nothing, and reveals none of the state machine's data.
    pub fn is_monitoring(&self) -> bool {
        use Request::{CanStop, ClusterHealth, Groups, Health, Members, Metrics, Ready, Status};
        matches!(self, Status | Health | ClusterHealth | CanStop(_) | Ready | Metrics | Members | Groups)
    }
}

impl FromStr for Request {
    type Err = AdminError;

    fn from_str(line: &str) -> Result<Request, AdminError> {
        let set = |id, addr: &str, votes, replaces| {
            let mut member = Member::new(id, votes);
            (member.addr, member.replaces) = (Some(addr.to_owned()), replaces);
            Request::SetMember(member)
        };
        Ok(match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["status"] => Request::Status,
            ["health"] => Request::Health,
            ["cluster-health"] => Request::ClusterHealth,
            ["can-stop", id] => Request::CanStop(node(id)?),
            ["ready"] => Request::Ready,
            ["metrics"] => Request::Metrics,
            ["members"] => Request::Members,
            ["add", id, addr] => set(node(id)?, addr, true, None),
            ["add-learner", id, addr] => set(node(id)?, addr, false, None),
            ["replace", old, new, addr] => set(node(new)?, addr, true, Some(node(old)?)),
            ["remove", id] => Request::Remove { id: node(id)?, force: false },
            ["remove", id, "force"] => Request::Remove { id: node(id)?, force: true },
            ["transfer"] => Request::Transfer(None),
            ["transfer", to] => Request::Transfer(Some(node(to)?)),
            [verb @ ("backup" | "stale-backup"), ..] => {
                // A path may contain spaces.
                let file = line.trim().split_once(char::is_whitespace).map(|(_, file)| file.trim().into());
                Request::Backup { file, stale: verb != "backup" }
            }
            ["snapshot"] => Request::Snapshot,
            ["groups"] => Request::Groups,
            ["delete-group", id] => {
                let invalid = |_| AdminError::Refused(format!("`{id}` isn't the number of a group"));
                Request::DeleteGroup(id.parse().map_err(invalid)?)
            }
            ["hold-upgrade"] => Request::HoldUpgrade,
            ["confirm-upgrade"] => Request::ConfirmUpgrade,
            _ => return Err(AdminError::Refused(format!("unknown request; use one of: {}", Request::USAGE))),
        })
    }
}

fn node(word: &str) -> Result<NodeId, AdminError> {
    word.parse().map_err(|_| AdminError::Refused(format!("`{word}` isn't a node id: use a number from 1")))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    proptest! {
        #[test]
        fn each_documented_form_parses_and_survives_json(
            form in select(Request::USAGE.split(", ").collect::<Vec<_>>()),
            id in 1_u64..,
            has_options: bool,
            space in "[ \t]{1,3}",
        ) {
            let id = id.to_string();
            let words = form.split(' ').filter(|word| has_options || !word.starts_with('['));
            let words = words.map(|word| word.trim_matches(['[', ']']));
            let words: Vec<&str> = words.map(|it| if it == it.to_uppercase() { &id } else { it }).collect();
            let request: Request = (words.join(&space) + "\r\n").parse().unwrap();
            let json = serde_json::to_string(&request).unwrap();
            prop_assert_eq!(json.contains(&id), words.contains(&id.as_str()));
            prop_assert_eq!(serde_json::from_str::<Request>(&json).unwrap(), request);
        }

        #[test]
        fn a_wrong_argument_is_refused(verb in "remove|transfer|remove 1", word in "0|-[0-9]|[^0-9f\\s]+") {
            let line = [verb, word].join(" ");
            prop_assert!(matches!(line.parse::<Request>(), Err(AdminError::Refused(_))));
        }
    }
}
