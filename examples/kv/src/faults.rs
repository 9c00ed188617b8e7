//! Faults that are injected on purpose: the requests, and the faults of links.
//!
//! `raft-kv cluster` injects all of them, because it owns the processes. It tells each server about the
//! faults of its links through the server's standard input, where no other program can write.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use clap::ValueEnum;
use raft_host::{LinkFault, LinkFaults};
use raft_proto::NodeId;
use serde::{Deserialize, Serialize};

/// The longest delay of a link, in milliseconds.
pub(crate) const LONGEST: u64 = 10_000;

/// The body of `POST /faults`, and the arguments of `raft-kv fault`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Order {
    /// The fault, or its remedy.
    #[serde(rename = "do")]
    pub(crate) action: Action,
    /// Id of the node. For links: all links from and to it.
    pub(crate) node: Option<u64>,
    /// Node where the links start. Without it, they start anywhere.
    pub(crate) from: Option<u64>,
    /// Node where the links end. Without it, they end anywhere.
    pub(crate) to: Option<u64>,
    /// Delay in milliseconds.
    pub(crate) ms: Option<u64>,
}

/// Everything that can be done to a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Action {
    /// Kill the process, like `kill -9`.
    Kill,
    /// Suspend the process.
    Pause,
    /// Resume a suspended process.
    Resume,
    /// Start the process, after killing it if it runs.
    Restart,
    /// Kill the process and delete its data.
    Wipe,
    /// Make the node's election timer expire.
    Timeout,
    /// Start a new node and make it a voter.
    Add,
    /// Remove a node from the cluster, then stop it and delete its data.
    Remove,
    /// Replace a node by a new one, in one joint change.
    Replace,
    /// Drop all messages on the selected links.
    Cut,
    /// Remove all faults from the selected links.
    Heal,
    /// Delay all messages on the selected links.
    Delay,
}

/// A fault in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub(crate) enum Fault {
    Cut { from: u64, to: u64 },
    Delay { from: u64, to: u64, ms: u64 },
    Paused { node: u64 },
    Stopped { node: u64 },
    Wiped { node: u64 },
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::Cut { from, to } => write!(f, "the link from node {from} to node {to} is cut"),
            Fault::Delay { from, to, ms } => {
                write!(f, "the link from node {from} to node {to} is delayed by {ms} ms")
            }
            Fault::Paused { node } => write!(f, "node {node} is paused"),
            Fault::Stopped { node } => write!(f, "node {node} is stopped"),
            Fault::Wiped { node } => write!(f, "node {node} is stopped and has lost its data"),
        }
    }
}

/// A line on a server's standard input.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Line {
    /// Replaces the faults of all links.
    Links(Vec<Fault>),
    /// Lets the election timeout pass.
    Timeout,
    /// Blocks the state machine for this many milliseconds.
    Hang(u64),
}

/// The faults of the links between nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Links(BTreeMap<(u64, u64), Fault>);

impl Links {
    /// Carries out an order about links. `nodes` are all nodes. Returns a description.
    ///
    /// # Errors
    /// Returns an error if the order is invalid, or isn't about links. Nothing has changed then.
    pub(crate) fn apply(&mut self, order: &Order, nodes: &[u64]) -> Result<String, String> {
        let Order { action, node, from, to, ms } = *order;
        if let Some(unknown) = [node, from, to].into_iter().flatten().find(|id| !nodes.contains(id)) {
            return Err(format!("there is no node {unknown}"));
        }
        if node.is_some() && (from.is_some() || to.is_some()) {
            return Err("use either `node`, or `from` and `to`".to_owned());
        }
        if from.is_some() && from == to {
            return Err("`from` and `to` must differ".to_owned());
        }
        let fault = |from, to| match (action, ms) {
            (Action::Cut, None) => Ok(Some(Fault::Cut { from, to })),
            (Action::Heal, None) => Ok(None),
            (Action::Delay, Some(ms @ 1..=LONGEST)) => Ok(Some(Fault::Delay { from, to, ms })),
            (Action::Delay, _) => Err(format!("`ms` must be from 1 to {LONGEST}")),
            (Action::Cut | Action::Heal, Some(_)) => Err("only a delay needs `ms`".to_owned()),
            _ => Err("this isn't a fault of a link".to_owned()),
        };
        fault(0, 0)?;
        let chosen = |start: u64, end: u64| {
            node.is_none_or(|node| node == start || node == end)
                && from.is_none_or(|from| from == start)
                && to.is_none_or(|to| to == end)
        };
        for start in nodes {
            for end in nodes.iter().filter(|end| *end != start && chosen(*start, **end)) {
                match fault(*start, *end)? {
                    Some(fault) => self.0.insert((*start, *end), fault),
                    None => self.0.remove(&(*start, *end)),
                };
            }
        }
        let which = match (node, from, to) {
            (Some(node), ..) => format!("all links of node {node}"),
            (None, Some(from), Some(to)) => format!("the link from node {from} to node {to}"),
            (None, Some(from), None) => format!("all links from node {from}"),
            (None, None, Some(to)) => format!("all links to node {to}"),
            (None, None, None) => "all links".to_owned(),
        };
        Ok(match (action, ms) {
            (Action::Cut, _) => format!("cut {which}"),
            (_, Some(ms)) => format!("delayed {which} by {ms} ms"),
            _ => format!("repaired {which}"),
        })
    }

    /// Forgets the links of a node that no longer exists.
    pub(crate) fn remove(&mut self, node: u64) {
        self.0.retain(|(from, to), _| *from != node && *to != node);
    }

    /// Returns the number of cuts that affect a node.
    pub(crate) fn cuts(&self, node: u64) -> usize {
        let cut = |fault: &&Fault| matches!(fault, Fault::Cut { from, to } if *from == node || *to == node);
        self.0.values().filter(cut).count()
    }

    pub(crate) fn list(&self) -> Vec<Fault> {
        self.0.values().copied().collect()
    }

    pub(crate) fn of(faults: impl IntoIterator<Item = Fault>) -> Links {
        let link = |fault| match fault {
            Fault::Cut { from, to } | Fault::Delay { from, to, .. } => Some(((from, to), fault)),
            Fault::Paused { .. } | Fault::Stopped { .. } | Fault::Wiped { .. } => None,
        };
        Links(faults.into_iter().filter_map(link).collect())
    }

    /// Converts the faults for [`raft_host::Host::set_link_faults`].
    pub(crate) fn to_host(&self) -> LinkFaults {
        let link = |((from, to), fault): (&(u64, u64), &Fault)| {
            let fault = match fault {
                Fault::Delay { ms, .. } => LinkFault::Delay(Duration::from_millis(*ms)),
                _ => LinkFault::Cut,
            };
            Some(((NodeId::new(*from)?, NodeId::new(*to)?), fault))
        };
        self.0.iter().filter_map(link).collect()
    }

    /// The inverse of [`to_host`](Links::to_host).
    pub(crate) fn from_host(faults: &LinkFaults) -> Links {
        Links::of(faults.iter().map(|((from, to), fault)| match (from.get(), to.get(), fault) {
            (from, to, LinkFault::Cut) => Fault::Cut { from, to },
            (from, to, LinkFault::Delay(time)) => {
                Fault::Delay { from, to, ms: u64::try_from(time.as_millis()).unwrap_or(LONGEST) }
            }
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(text: &str) -> Order {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn an_order_can_choose_one_link_or_many() {
        for (text, happened, count) in [
            (r#"{"do":"cut","from":1,"to":2}"#, "cut the link from node 1 to node 2", 1),
            (r#"{"do":"cut","from":1}"#, "cut all links from node 1", 2),
            (r#"{"do":"cut","to":1}"#, "cut all links to node 1", 2),
            (r#"{"do":"cut","node":1}"#, "cut all links of node 1", 4),
            (r#"{"do":"delay","ms":50}"#, "delayed all links by 50 ms", 6),
        ] {
            let mut links = Links::default();
            assert_eq!(links.apply(&order(text), &[1, 2, 3]), Ok(happened.to_owned()));
            assert_eq!(links.list().len(), count, "{text}");
            assert_eq!(Links::from_host(&links.to_host()), links);
            links.apply(&order(r#"{"do":"heal","node":1}"#), &[1, 2, 3]).unwrap();
            assert_eq!(links.list().len(), count.saturating_sub(4), "{text}");
        }
    }

    #[test]
    fn an_invalid_order_changes_nothing() {
        let mut links = Links::default();
        for text in [
            r#"{"do":"cut","from":4}"#,
            r#"{"do":"cut","from":1,"to":1}"#,
            r#"{"do":"cut","from":1,"node":1}"#,
            r#"{"do":"cut","ms":5}"#,
            r#"{"do":"delay"}"#,
            r#"{"do":"delay","ms":10001}"#,
            r#"{"do":"kill","node":1}"#,
        ] {
            assert!(links.apply(&order(text), &[1, 2, 3]).is_err(), "{text}");
        }
        assert_eq!(links, Links::default());
    }
}
