//! The reasons for refusing a connection.

use std::{fmt, io};

use raft_proto::NodeId;

use crate::disk::Uid;

/// The version of the whole protocol between nodes.
pub const VERSION: u16 = 2;
/// The oldest release that can run in a cluster with this one.
const OLDEST_PEER: &str = "59cd4ac8";

/// The words after a node's id by which a refused node recognises, in every version, that it has a cluster.
pub(super) const OTHER_DATA: &str = "has data of the cluster";
pub(super) const OWN_HISTORY: &str = "has data of a new cluster";

/// The reason for refusing a connection.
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
    /// The other side refused the connection for this reason.
    ByPeer(String),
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
            // The refused node recognises these words, which every version begins with.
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
            Refusal::ByPeer(reason) => write!(f, "the peer refused: {reason}"),
        }
    }
}

impl From<Refusal> for io::Error {
    fn from(refusal: Refusal) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, refusal.to_string())
    }
}
