//! The facts that a node needs when it can't read its log.

use std::collections::{BTreeMap, BTreeSet};

use raft_proto::{ConfState, NodeId};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::address_book::{AddressBook, Uid, members};
use crate::group::GroupId;
use crate::witness::Witness;

/// A node's cluster and groups. It is stored apart from the log, so that it survives damage and repairs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The cluster's identity, once the node knows it.
    pub cluster: Option<Uid>,
    /// The groups that count on this node. The cluster's list doesn't have their members.
    pub groups: BTreeMap<u64, Membership>,
    /// Whether the node has ever set its files aside.
    pub is_repaired: bool,
    /// The label of the last restored copy that was set aside.
    pub restored: Option<String>,
    /// The addresses of the peers in the node's last settings, if they are known.
    #[serde(default)]
    pub listed: Option<BTreeSet<String>>,
    /// The recorded addresses that belong to the original of which this directory is a copy.
    #[serde(default)]
    pub foreign: BTreeSet<String>,
    /// The facts that reveal an older copy, of this directory or of a peer's.
    #[serde(default)]
    pub witness: Witness,
}

/// A node's part in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Membership {
    /// The only member.
    Alone,
    /// One of two voters, with this other one.
    Pair(NodeId),
    /// Any other member.
    Member,
}

impl Manifest {
    /// Takes over a group's `changed_members` on the node `me`.
    /// Returns whether the manifest has changed, and must be stored.
    pub fn note(&mut self, group: GroupId, me: NodeId, state: &ConfState, book: &AddressBook) -> bool {
        let Some(cluster) = book.cluster() else { return false };
        let membership = match state.voters[..] {
            _ if group != GroupId::FIRST && !members(state).any(|id| id == me) => {
                return self.groups.remove(&group.0).is_some();
            }
            _ if members(state).all(|id| id == me) => Membership::Alone,
            [own, other] | [other, own] if own == me && state.voters_outgoing.is_empty() => {
                Membership::Pair(other)
            }
            _ => Membership::Member,
        };
        let is_new_cluster = group == GroupId::FIRST && self.cluster.replace(cluster) != Some(cluster);
        let deleted = book.groups.deleted.iter().filter_map(|group| self.groups.remove(group)).count();
        self.groups.insert(group.0, membership) != Some(membership) || is_new_cluster || deleted > 0
    }

    /// Returns the identity of the cluster, if it is known.
    pub fn cluster(&self) -> Option<Uid> {
        self.cluster
    }

    /// Returns whether the node is known to be a member of this group.
    pub fn contains(&self, group: GroupId) -> bool {
        self.groups.contains_key(&group.0)
    }

    /// Returns the number of those groups.
    pub fn group_count(&self) -> usize {
        self.groups.len()
    }

    /// Returns whether the node has ever set its files aside. **Don't vouch for its storage then.**
    pub fn is_repaired(&self) -> bool {
        self.is_repaired
    }

    /// Returns the label of the last restored copy that the node has set aside.
    pub fn restored(&self) -> Option<&str> {
        self.restored.as_deref()
    }

    /// Sets the label of the restored copy that the node is about to set aside.
    pub fn set_restored(&mut self, label: &str) {
        self.restored = Some(label.to_owned());
    }

    /// Encodes the manifest as a line with a checksum, followed by JSON.
    pub fn encode(&self) -> Vec<u8> {
        // Numbers and strings can always be encoded.
        let json = serde_json::to_vec(self).unwrap_or_default();
        [checksum(&json).into_bytes(), json].concat()
    }

    /// Returns `None` if the bytes are damaged.
    pub fn decode(bytes: &[u8]) -> Option<Manifest> {
        let (found, json) = bytes.split_at(bytes.iter().position(|byte| *byte == b'\n')? + 1);
        serde_json::from_slice(json).ok().filter(|_| found == checksum(json).as_bytes())
    }
}

fn checksum(json: &[u8]) -> String {
    format!("{:016x}\n", xxh3_64(json))
}
