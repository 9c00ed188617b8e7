//! The handshake: the first frame in each direction on every connection.
//!
//! The connecting node sends a [`Hello`]. The other side responds with a [`Welcome`], which contains the
//! reason if it refuses. Both sides check the other's identity, so that a node with a reused address or from
//! another cluster is refused and gets no messages.
//!
//! Both are JSON after eight fixed bytes and the version. Later versions may add fields.

use bytes::{Buf, Bytes, BytesMut};
use raft_proto::NodeId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::first_start::Finding;
use super::identity::Identity;
use super::known::Known;
use super::refusal::{Code, Refusal, Rejection, VERSION};

const MAGIC: &[u8; 8] = b"rafthost";
/// The maximum size of a hello or welcome.
pub const MAX_HELLO: usize = 4096;

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    /// All messages without entries.
    Control,
    /// Messages with entries.
    Appends,
    /// A single snapshot.
    Snapshot,
}

/// The first frame from the connecting node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    pub purpose: Purpose,
    pub from: Identity,
    pub to: NodeId,
    /// The address to which the node has connected.
    pub dialled: Option<String>,
}

/// The response to a [`Hello`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Welcome {
    Accepted(Identity),
    Refused(Rejection),
}

/// A refused handshake that calls a node's data into question. It recurs with each attempt to connect.
#[derive(Clone, Debug)]
pub enum Dispute {
    /// This member of another cluster wants to connect to this node.
    Claimed(Box<Identity>),
    /// The cluster has replaced this node's data directory.
    Retired,
    /// This process wants to connect, while another with its id is connected.
    Duplicate(Box<Identity>),
    /// A peer has found that this node runs beside another process with the same data directory.
    Cloned,
    /// This peer has seen a later state of this node's data directory.
    OlderCopy(NodeId),
    /// This node belongs to a cluster that replaces this node's.
    Replaced(NodeId),
}

impl Dispute {
    /// Returns what the node `own` learns about its data from a connection that it has opened in vain.
    pub fn of_refused(refusal: &Refusal, own: NodeId) -> Option<Dispute> {
        match *refusal {
            Refusal::OlderCopy { witness, .. } => Some(Dispute::OlderCopy(witness)),
            Refusal::ByPeer(Rejection { code, node, .. }) => match code {
                Code::Retired if node == own => Some(Dispute::Retired),
                Code::Cloned if node == own => Some(Dispute::Cloned),
                Code::Successor => Some(Dispute::Replaced(node)),
                _ => None,
            },
            _ => None,
        }
    }
}

/// Appends a hello or a welcome.
pub fn encode(message: &impl Serialize, buffer: &mut BytesMut) {
    buffer.extend_from_slice(MAGIC);
    buffer.extend_from_slice(&VERSION.to_be_bytes());
    // Numbers and strings can always be encoded.
    buffer.extend_from_slice(&serde_json::to_vec(message).unwrap_or_default());
}

/// Decodes a hello or a welcome.
///
/// # Errors
/// Returns an error if the frame isn't one of this protocol and version.
pub fn decode<T: DeserializeOwned>(mut frame: Bytes) -> Result<T, Refusal> {
    if frame.len() < MAGIC.len() || frame.split_to(MAGIC.len()) != MAGIC[..] {
        return Err(Refusal::NotThisProtocol);
    }
    match frame.try_get_u16() {
        Ok(VERSION) => from_json(&frame),
        Ok(version) => Err(Refusal::Version(version)),
        Err(_) => Err(Refusal::NotThisProtocol),
    }
}

/// Decodes a step of a handshake, on either carrier.
pub(crate) fn from_json<T: DeserializeOwned>(json: &[u8]) -> Result<T, Refusal> {
    serde_json::from_slice(json)
        .map_err(|error| if error.is_data() { Refusal::Outdated } else { Refusal::NotThisProtocol })
}

impl Hello {
    /// Checks that the connection is for this node and that the other node may connect. A node that is
    /// unknown here may still be a member, and even the leader, because membership changes.
    ///
    /// # Errors
    /// Returns the reason for refusing the connection.
    pub fn admit(&self, own: &Identity, known: &Known, runs_twice: bool) -> Result<(), Refusal> {
        match self.check(own, known) {
            // A process beside the member must not repair itself, because it would compete for the id.
            Ok(()) | Err(Refusal::OtherDirectory(_)) if runs_twice => Err(Refusal::RunsTwice(self.from.id)),
            checked => checked,
        }
    }

    /// Returns what the node `own` learns from refusing this hello.
    pub fn dispute(&self, refusal: &Refusal, own: NodeId) -> Option<Dispute> {
        let from = Box::new(self.from.clone());
        match refusal {
            Refusal::OtherData { .. } | Refusal::Undecided(_) if self.to == own => {
                Some(Dispute::Claimed(from))
            }
            Refusal::RunsTwice(_) | Refusal::Cloned(_) => Some(Dispute::Duplicate(from)),
            Refusal::OlderCopy { witness, .. } if self.to == own => Some(Dispute::OlderCopy(*witness)),
            _ => None,
        }
    }

    fn check(&self, own: &Identity, known: &Known) -> Result<(), Refusal> {
        own.admit(&self.from, known)?;
        if self.to != own.id {
            Err(Refusal::WrongNode { wanted: self.to, found: own.id })
        } else if self.from.id == own.id && self.from.process == own.process {
            Err(Refusal::Itself(own.id))
        } else if self.from.id == own.id {
            Err(Refusal::SameId(own.id))
        } else {
            Ok(())
        }
    }
}

impl Welcome {
    /// Returns what the response reveals about the data of the intended node.
    pub fn finding(&self, dialled: NodeId) -> Option<Finding> {
        match self {
            Welcome::Accepted(peer) => (peer.id == dialled).then(|| Finding::of_accepting(peer)),
            Welcome::Refused(rejection) => Finding::of_refusing(dialled, rejection),
        }
    }

    /// Checks that the response comes from the intended node.
    ///
    /// # Errors
    /// Returns the reason if either side refuses the connection.
    pub fn check(self, own: &Identity, known: &Known, dialled: NodeId) -> Result<Identity, Refusal> {
        match self {
            Welcome::Refused(rejection) => Err(Refusal::ByPeer(rejection)),
            Welcome::Accepted(identity) => {
                if identity.id != dialled {
                    return Err(Refusal::WrongNode { wanted: dialled, found: identity.id });
                }
                own.admit(&identity, known).map(|()| identity)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_disk::{AddressBook, Uid};
    use raft_proto::ConfState;

    use super::*;
    use crate::fixtures::{id as node, identity};

    /// Node 3 had another data directory before.
    fn known() -> Known {
        let book = br#"{"cluster":7,"addrs":{},"directories":{"5":5},"retired":[9],"renewed":[]}"#;
        let book = AddressBook::decode(book);
        let state =
            ConfState { learners: vec![node(4), node(5)], ..ConfState::of_voters([1, 2, 3].map(node)) };
        let mut known = Known::default();
        known.set_members(&identity(1), &state, &book);
        known
    }

    fn in_other_cluster(id: u64) -> Identity {
        Identity { cluster: "two".to_owned(), ..identity(id) }
    }

    fn hello(from: u64, to: u64) -> Hello {
        Hello { purpose: Purpose::Snapshot, from: identity(from), to: node(to), dialled: None }
    }

    fn encoded(message: &impl Serialize) -> Bytes {
        let mut buffer = BytesMut::new();
        encode(message, &mut buffer);
        buffer.freeze()
    }

    /// The identity that 0.2.0 sends. Earlier releases lack `is_starting`.
    fn released() -> serde_json::Value {
        serde_json::json!({
            "cluster": "one", "cluster_uid": 7, "founding": false, "your_directory": null, "your_stamp": null,
            "is_starting": false, "id": 3, "directory": 3, "process": 0, "addr": "127.0.0.1:3",
            "service_addr": "host:3", "commands": 2, "silence_ms": 60_000, "relays": true, "protocol": 2,
            "reads_codes": true, "uptime_ms": 0, "initial_voters": [],
        })
    }

    #[test]
    fn the_last_release_is_understood_and_an_earlier_one_is_refused_with_the_remedy() {
        assert_eq!(decode(encoded(&released())), Ok(Identity { protocol: 2, ..identity(3) }));
        let mut earlier = released();
        earlier.as_object_mut().unwrap().remove("is_starting");
        let refusal = decode::<Identity>(encoded(&earlier)).unwrap_err();
        assert!(refusal.to_string().contains("upgrade all nodes to 0.2.0 first"), "{refusal}");
    }

    #[test]
    fn a_truncated_hello_and_another_version_are_refused() {
        let whole = encoded(&hello(1, 2));
        assert_eq!(decode(whole.clone()), Ok(hello(1, 2)));
        for length in 0..whole.len() {
            assert_eq!(decode::<Hello>(whole.slice(..length)), Err(Refusal::NotThisProtocol), "{length}");
        }
        let mut later = BytesMut::from(&whole[..]);
        later[9] = 9;
        assert_eq!(decode::<Hello>(later.freeze()), Err(Refusal::Version(9)));
    }

    #[test]
    fn a_hello_from_a_wrong_node_is_refused() {
        assert_eq!(hello(1, 2).check(&identity(2), &known()), Ok(()));
        let wrong = Refusal::WrongNode { wanted: node(3), found: node(2) };
        assert_eq!(hello(1, 3).check(&identity(2), &known()), Err(wrong));
        assert_eq!(hello(2, 2).check(&identity(2), &known()), Err(Refusal::Itself(node(2))));
        let twin = Identity { process: Uid(1), ..identity(2) };
        assert_eq!(hello(2, 2).check(&twin, &known()), Err(Refusal::SameId(node(2))));
        let other = hello(1, 2).check(&in_other_cluster(2), &known()).unwrap_err();
        assert_eq!(
            other.to_string(),
            r#"the nodes belong to different clusters: node 2 to "two", and node 1 to "one""#
        );
    }

    #[test]
    fn a_node_with_other_data_is_refused() {
        let check = |other| identity(1).check(&other, &known());
        assert_eq!(check(identity(3)), Ok(()));
        assert_eq!(check(Identity { cluster_uid: None, ..identity(4) }), Ok(()));
        let merged = Identity { cluster_uid: Some(Uid(8)), ..identity(3) };
        let other = Refusal::OtherData { own: (node(1), Uid(7)), other: (node(3), Uid(8)) };
        assert_eq!(check(merged), Err(other));
        let replaced = Identity { directory: Uid(9), ..identity(3) };
        assert_eq!(check(replaced), Err(Refusal::OtherDirectory(node(3))));
    }

    #[test]
    fn a_node_with_entries_and_no_identity_must_be_a_voter_or_have_a_recorded_directory() {
        let admit = |id| {
            let founder = Identity { cluster_uid: None, founding: true, ..identity(id) };
            identity(1).admit(&founder, &known())
        };
        assert_eq!([3, 5].map(admit), [Ok(()), Ok(())]);
        for id in [4, 6] {
            assert_eq!(admit(id), Err(Refusal::OwnHistory { founder: node(id), other: node(1) }));
        }
    }

    #[test]
    fn a_node_with_entries_and_no_identity_accepts_its_founders_and_nodes_that_know_its_directory() {
        let mut known = Known::default();
        for is_new in [true, false] {
            assert_eq!(known.add_founders([1, 2].map(node).into_iter()), is_new);
        }
        let check =
            |id, your_directory| identity(1).check(&Identity { your_directory, ..identity(id) }, &known);
        assert_eq!([check(2, None), check(3, Some(Uid(1)))], [Ok(()), Ok(())]);
        for directory in [None, Some(Uid(8))] {
            assert_eq!(check(3, directory), Err(Refusal::OwnHistory { founder: node(1), other: node(3) }));
        }
    }

    #[test]
    fn a_single_voter_names_its_cluster_from_the_start() {
        let mut known = Known::default();
        known.set_members(&identity(4), &ConfState::of_voters([node(4)]), &AddressBook::default());
        assert_eq!(known.introduce(&identity(4), node(1)).cluster_uid, Some(Uid(4)));
    }

    #[test]
    fn a_welcome_from_a_wrong_node_is_refused() {
        let accepted =
            |identity| Welcome::Accepted(identity).check(&crate::fixtures::identity(1), &known(), node(3));
        assert_eq!(accepted(identity(3)), Ok(identity(3)));
        assert_eq!(accepted(identity(2)), Err(Refusal::WrongNode { wanted: node(3), found: node(2) }));
        assert!(matches!(accepted(in_other_cluster(3)), Err(Refusal::OtherCluster { .. })));
        let rejection = Refusal::TooManyGuests.rejection(node(3));
        let told = Welcome::Refused(rejection.clone()).check(&identity(1), &known(), node(3));
        assert_eq!(told, Err(Refusal::ByPeer(rejection)));
    }
}
