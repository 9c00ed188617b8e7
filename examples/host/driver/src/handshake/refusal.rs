//! The reasons for refusing a connection.

use std::{fmt, io};

use raft_proto::NodeId;
use serde::{Deserialize, Serialize};

use crate::disk::Uid;

/// The version of the whole protocol between nodes.
pub const VERSION: u16 = 2;
/// The oldest release that can run in a cluster with this one.
const OLDEST_PEER: &str = "59cd4ac8";

/// The words after a node's id by which a release without [codes](Code) recognises that it has a cluster.
const OTHER_DATA: &str = "has data of the cluster";
const OWN_HISTORY: &str = "has data of a new cluster";

/// The reason for refusing a connection. Earlier releases read the texts of those that have a [`Code`], so
/// these texts must not change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The other side uses another protocol.
    NotThisProtocol,
    /// The other side uses another version of the protocol.
    Version(u16),
    /// The other node is older than the previous release.
    Outdated(NodeId),
    /// The other node doesn't know the commands that the cluster uses, and wouldn't notice that.
    RolledBack(NodeId),
    /// The certificate belongs to another node.
    OtherCertificate(NodeId),
    /// The nodes belong to clusters with different names.
    OtherCluster { own: (NodeId, String), other: (NodeId, String) },
    /// The nodes have the data of different clusters, which have the same name.
    OtherData { own: (NodeId, Uid), other: (NodeId, Uid) },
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
#[serde(untagged)]
pub enum Rejection {
    /// The only form that releases up to 0.1.4 send and read.
    Words(String),
    /// The code is a fact about this `node`.
    Coded { reason: String, code: Code, node: NodeId },
}

impl Rejection {
    /// Returns the text for the operator.
    pub fn reason(&self) -> &str {
        let (Rejection::Words(reason) | Rejection::Coded { reason, .. }) = self;
        reason
    }

    /// Returns whether the refusal states this fact about this node.
    pub fn says(&self, fact: Code, id: NodeId) -> bool {
        let words = match self {
            Rejection::Coded { code, node, .. } => return (*code, *node) == (fact, id),
            Rejection::Words(words) => words,
        };
        let begins = |refusal: Refusal| words.starts_with(&refusal.to_string());
        let is = |refusal: Refusal| *words == refusal.to_string();
        match fact {
            Code::HasCluster => {
                words.contains(&format!("node {id} {OTHER_DATA}"))
                    || words.contains(&format!("node {id} {OWN_HISTORY}"))
                    || is(Refusal::InRepair(id))
            }
            Code::Undecided => is(Refusal::Undecided(id)),
            Code::Retired => begins(Refusal::OtherDirectory(id)),
            Code::Cloned => begins(Refusal::Cloned(id)),
            Code::SameId => is(Refusal::SameId(id)),
            Code::Itself => is(Refusal::Itself(id)),
            Code::WrongNode => words.starts_with(&format!("expected node {id}, ")),
            Code::Other => false,
        }
    }
}

impl Refusal {
    /// Returns what the node `own` tells the refused node, which may be too old to read a code.
    pub fn rejection(&self, own: NodeId, reads_codes: bool) -> Rejection {
        let reason = self.to_string();
        if !reads_codes {
            return Rejection::Words(reason);
        }
        let (code, node) = match *self {
            Refusal::OtherData { .. } | Refusal::OwnHistory { .. } | Refusal::InRepair(_) => {
                (Code::HasCluster, own)
            }
            Refusal::Undecided(id) => (Code::Undecided, id),
            Refusal::OtherDirectory(id) => (Code::Retired, id),
            Refusal::Cloned(id) => (Code::Cloned, id),
            Refusal::SameId(id) => (Code::SameId, id),
            Refusal::Itself(id) => (Code::Itself, id),
            Refusal::WrongNode { wanted, .. } => (Code::WrongNode, wanted),
            _ => (Code::Other, own),
        };
        Rejection::Coded { reason, code, node }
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
            Refusal::Outdated(id) => write!(
                f,
                "node {id} runs a version that is too old: upgrade all nodes to commit {OLDEST_PEER} first"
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
                "the nodes belong to different clusters: node {id} {OTHER_DATA} {own}, and node {other_id} \
                 of the cluster {other}; to let one join the other's cluster, start it with a new data directory"
            ),
            Refusal::OwnHistory { founder, other } => write!(
                f,
                "the nodes belong to different clusters, as far as they know: node {founder} {OWN_HISTORY} \
                 that node {other} hasn't founded; if this lasts, start the node that must join the other's cluster \
                 with a new data directory"
            ),
            Refusal::Undecided(id) => write!(f, "node {id} is about to begin a cluster of its own"),
            Refusal::InRepair(id) => write!(f, "node {id} can't use its files, and waits for its repair"),
            Refusal::OtherVoters(own, other) => write!(
                f,
                "nodes {own} and {other} were bootstrapped with different members; delete the data directory of \
                 the one that is wrong, and bootstrap it again"
            ),
            Refusal::OtherDirectory(id) => write!(f, "node {id} has used another data directory since"),
            Refusal::RolledBack(id) => {
                write!(f, "node {id} runs an earlier version than the cluster uses: upgrade it")
            }
            Refusal::RunsTwice(id) => write!(f, "node {id} runs twice: stop one of the processes"),
            Refusal::Cloned(id) => write!(f, "node {id} runs twice, with copies of one data directory"),
            Refusal::WrongNode { wanted, found } => {
                write!(f, "expected node {wanted}, found node {found}")
            }
            Refusal::SameId(id) => write!(f, "two nodes have the id {id}"),
            Refusal::Itself(id) => write!(f, "node {id} has connected to itself"),
            Refusal::TooManyGuests => f.write_str("too many nodes that aren't members are connected"),
            Refusal::ByPeer(rejection) => write!(f, "the peer refused: {}", rejection.reason()),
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

    const FACTS: [Code; 7] = [
        Code::HasCluster,
        Code::Undecided,
        Code::Retired,
        Code::Cloned,
        Code::SameId,
        Code::Itself,
        Code::WrongNode,
    ];

    fn facts(rejection: &Rejection) -> Vec<(Code, u64)> {
        let all = FACTS.into_iter().flat_map(|fact| [1, 2, 12].map(|node| (fact, node)));
        all.filter(|(fact, node)| rejection.says(*fact, id(*node))).collect()
    }

    #[test]
    fn a_code_and_the_released_words_state_the_same_fact() {
        let (own, other) = (id(1), id(12));
        for (refusal, words, fact) in [
            (
                Refusal::OtherData { own: (own, Uid(1)), other: (other, Uid(2)) },
                "node 1 has data of the cluster",
                (Code::HasCluster, 1),
            ),
            (
                Refusal::OwnHistory { founder: own, other },
                "node 1 has data of a new cluster",
                (Code::HasCluster, 1),
            ),
            (
                Refusal::InRepair(own),
                "node 1 can't use its files, and waits for its repair",
                (Code::HasCluster, 1),
            ),
            (Refusal::Undecided(own), "node 1 is about to begin a cluster of its own", (Code::Undecided, 1)),
            (
                Refusal::OtherDirectory(other),
                "node 12 has used another data directory since",
                (Code::Retired, 12),
            ),
            (
                Refusal::Cloned(other),
                "node 12 runs twice, with copies of one data directory",
                (Code::Cloned, 12),
            ),
            (Refusal::SameId(own), "two nodes have the id 1", (Code::SameId, 1)),
            (Refusal::Itself(own), "node 1 has connected to itself", (Code::Itself, 1)),
            (
                Refusal::WrongNode { wanted: id(2), found: own },
                "expected node 2, found node 1",
                (Code::WrongNode, 2),
            ),
        ] {
            for reads_codes in [false, true] {
                let json = serde_json::to_string(&refusal.rejection(own, reads_codes)).unwrap();
                assert!(json.contains(words) && json.starts_with('"') != reads_codes, "{json}");
                assert_eq!(facts(&serde_json::from_str(&json).unwrap()), [fact], "{json}");
            }
        }
    }

    #[test]
    fn the_words_beside_a_code_decide_nothing() {
        let name = format!("node 1 {OTHER_DATA}");
        let refusal = Refusal::OtherCluster { own: (id(1), name), other: (id(2), String::new()) };
        assert_eq!(facts(&refusal.rejection(id(1), true)), []);
        let later = r#"{"reason":"two nodes have the id 1","code":"later","node":1,"more":0}"#;
        assert_eq!(facts(&serde_json::from_str(later).unwrap()), []);
    }
}
