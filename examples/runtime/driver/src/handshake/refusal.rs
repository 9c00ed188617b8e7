//! The reasons for refusing a connection.

use std::{fmt, io};

use raft_disk::Uid;
use raft_proto::NodeId;
use serde::{Deserialize, Serialize};

/// The version of the whole protocol between nodes.
pub const VERSION: u16 = 2;
/// The oldest release with which this one can share a cluster.
const OLDEST_PEER: &str = "0.2.0";

/// The reason for refusing a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The other side uses another protocol.
    NotThisProtocol,
    /// The other side uses another version of the protocol.
    Version(u16),
    /// The other side's handshake lacks a field that all supported releases send.
    Outdated,
    /// The certificate belongs to another node.
    OtherCertificate(NodeId),
    /// The nodes belong to clusters with different names.
    OtherCluster { own: (NodeId, String), other: (NodeId, String) },
    /// The nodes have the data of different clusters, which have the same name.
    OtherData { own: (NodeId, Uid), other: (NodeId, Uid) },
    /// One node's cluster was recovered or restored from the data of the other's.
    Replaced { successor: NodeId, other: NodeId },
    /// One node has entries of a cluster without an identity, and nothing shows that it is the other's.
    OwnHistory { founder: NodeId, other: NodeId },
    /// This lone voter hasn't decided yet whether it begins its cluster.
    Undecided(NodeId),
    /// This node waits for its repair.
    InRepair(NodeId),
    /// These nodes of a new cluster have different initial voters.
    OtherVoters(NodeId, NodeId),
    /// The other node has a data directory that was replaced.
    OtherDirectory(NodeId),
    /// Another process with this id is connected, or has connected since.
    RunsTwice(NodeId),
    /// The other node has run beside another process with its id and its data directory.
    Cloned(NodeId),
    /// The witness has seen a later state of this node's data directory.
    OlderCopy { own: NodeId, witness: NodeId },
    /// The connection reached another node than intended.
    WrongNode { wanted: NodeId, found: NodeId },
    /// The other node has the same id.
    SameId(NodeId),
    /// The connection comes from this very process.
    Itself(NodeId),
    /// Too many nodes that aren't members are connected.
    TooManyGuests,
    /// The other side refused the connection.
    ByPeer(Rejection),
}

/// The fact about a node on which a refused node acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Code {
    /// The refusing node has the data of a cluster.
    HasCluster,
    /// The refusing node has a cluster that replaces that of the refused node.
    Successor,
    /// The refusing node is a lone voter that may yet begin a cluster.
    Undecided,
    /// The cluster has replaced the refused node's data directory.
    Retired,
    /// The refused node has run beside a process with a copy of its data directory.
    Cloned,
    /// Both nodes have this id.
    SameId,
    /// The node has connected to itself.
    Itself,
    /// The connection was meant for this node, and has reached another.
    WrongNode,
    /// The refusal is only for the operator to read, or has a code of a later release.
    #[serde(other)]
    Other,
}

/// A refusal as it travels to the refused node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejection {
    /// The text for the operator.
    pub reason: String,
    /// A fact about `node`.
    pub code: Code,
    /// The node that the fact concerns.
    pub node: NodeId,
}

impl Rejection {
    /// Returns whether the refusal states this fact about this node.
    pub fn says(&self, fact: Code, id: NodeId) -> bool {
        (self.code, self.node) == (fact, id)
    }
}

impl Refusal {
    /// The text before the reason that a peer has given.
    pub const BY_PEER: &str = "the peer refused: ";

    /// Returns what the node `own` tells the refused node.
    pub fn rejection(&self, own: NodeId) -> Rejection {
        let reason = self.to_string();
        let (code, node) = match *self {
            Refusal::OtherData { .. } | Refusal::OwnHistory { .. } | Refusal::InRepair(_) => {
                (Code::HasCluster, own)
            }
            Refusal::Replaced { successor, .. } => (Code::Successor, successor),
            Refusal::Undecided(id) => (Code::Undecided, id),
            Refusal::OtherDirectory(id) => (Code::Retired, id),
            Refusal::Cloned(id) => (Code::Cloned, id),
            Refusal::SameId(id) => (Code::SameId, id),
            Refusal::Itself(id) => (Code::Itself, id),
            Refusal::WrongNode { wanted, .. } => (Code::WrongNode, wanted),
            _ => (Code::Other, own),
        };
        Rejection { reason, code, node }
    }

    /// Returns whether the peer has refused, and states this fact about this node.
    pub fn peer_says(&self, fact: Code, id: NodeId) -> bool {
        matches!(self, Refusal::ByPeer(rejection) if rejection.says(fact, id))
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refusal::NotThisProtocol => f.write_str("the other side doesn't use raft-host's protocol"),
            Refusal::Version(version) => {
                write!(f, "protocol version {version} isn't supported (expected {VERSION})")
            }
            Refusal::Outdated => write!(
                f,
                "one of the two nodes runs a version that is too old: upgrade all nodes to {OLDEST_PEER} first, \
                 or stop all nodes and upgrade them together"
            ),
            Refusal::OtherCluster { own: (id, own), other: (other_id, other) } => write!(
                f,
                "the nodes belong to different clusters: node {id} to \"{own}\", and node {other_id} to \"{other}\""
            ),
            Refusal::OtherCertificate(id) => {
                write!(f, "the certificate isn't valid for the name node-{id}.raft")
            }
            Refusal::OtherData { own: (id, own), other: (other_id, other) } => write!(
                f,
                "the nodes belong to different clusters: node {id} has data of the cluster {own}, and node \
                 {other_id} of the cluster {other}; to let one join the other's cluster, start it with a new data \
                 directory"
            ),
            Refusal::Replaced { successor, other } => write!(
                f,
                "the nodes belong to different clusters: that of node {successor} was recovered or restored from \
                 that of node {other}; to let node {other} join it, start that node with a new data directory"
            ),
            Refusal::OlderCopy { own, witness } => {
                write!(
                    f,
                    "node {own} runs on an older copy of the data directory that node {witness} has seen"
                )
            }
            Refusal::OwnHistory { founder, other } => write!(
                f,
                "the nodes belong to different clusters, as far as they know: node {founder} has data of a new \
                 cluster that node {other} hasn't founded; if this lasts, start the node that must join the other's \
                 cluster with a new data directory"
            ),
            Refusal::Undecided(id) => write!(f, "node {id} is about to begin a cluster of its own"),
            Refusal::InRepair(id) => write!(f, "node {id} can't use its files, and waits for its repair"),
            Refusal::OtherVoters(own, other) => write!(
                f,
                "nodes {own} and {other} were bootstrapped with different members; delete the data directory of \
                 the one that is wrong, and bootstrap it again"
            ),
            Refusal::OtherDirectory(id) => write!(f, "node {id} has used another data directory since"),
            Refusal::RunsTwice(id) => write!(f, "node {id} runs twice: stop one of the processes"),
            Refusal::Cloned(id) => write!(f, "node {id} runs twice, with copies of one data directory"),
            Refusal::WrongNode { wanted, found } => {
                write!(f, "expected node {wanted}, found node {found}")
            }
            Refusal::SameId(id) => write!(f, "two nodes have the id {id}"),
            Refusal::Itself(id) => write!(f, "node {id} has connected to itself"),
            Refusal::TooManyGuests => f.write_str("too many nodes that aren't members are connected"),
            Refusal::ByPeer(rejection) => write!(f, "{}{}", Refusal::BY_PEER, rejection.reason),
        }
    }
}

impl std::error::Error for Refusal {}

impl From<Refusal> for io::Error {
    fn from(refusal: Refusal) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, refusal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::id;

    /// Pins the codes, on which the peers of a rolling upgrade act.
    #[test]
    fn a_refusal_states_its_fact_in_a_code() {
        let (own, other) = (id(1), id(12));
        for (refusal, code, node) in [
            (Refusal::OtherData { own: (own, Uid(1)), other: (other, Uid(2)) }, "has_cluster", 1),
            (Refusal::OwnHistory { founder: own, other }, "has_cluster", 1),
            (Refusal::InRepair(own), "has_cluster", 1),
            (Refusal::Replaced { successor: own, other }, "successor", 1),
            (Refusal::Undecided(own), "undecided", 1),
            (Refusal::OtherDirectory(other), "retired", 12),
            (Refusal::Cloned(other), "cloned", 12),
            (Refusal::SameId(own), "same_id", 1),
            (Refusal::Itself(own), "itself", 1),
            (Refusal::WrongNode { wanted: id(2), found: own }, "wrong_node", 2),
            (Refusal::TooManyGuests, "other", 1),
        ] {
            let expected = serde_json::json!({ "reason": refusal.to_string(), "code": code, "node": node });
            assert_eq!(serde_json::to_value(refusal.rejection(own)).unwrap(), expected);
        }
    }

    #[test]
    fn words_and_unknown_codes_decide_nothing() {
        let says = |json| serde_json::from_str::<Rejection>(json).unwrap().says(Code::SameId, id(1));
        assert!(says(r#"{"reason":"","code":"same_id","node":1}"#));
        assert!(!says(r#"{"reason":"two nodes have the id 1","code":"later","node":1,"more":0}"#));
    }
}
