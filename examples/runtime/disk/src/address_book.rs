//! The facts about a cluster and its members that raft-core doesn't keep. They are replicated like the state
//! machine.
//!
//! Each membership change can carry new facts, and each snapshot contains all of them. So a node that joins,
//! or returns after a long time, can find the others, and all nodes agree on who is who.

pub(crate) mod group_list;
pub(crate) mod timeline;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
use raft_proto::{ConfChangeV2, ConfState, Entry, Index, NodeId, Payload};
use serde::{Deserialize, Serialize};

use group_list::GroupList;
use timeline::Timeline;

/// The first version of commands, which every program knows.
pub const FIRST_VERSION: u32 = 1;

/// The random identity of a cluster, or of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Uid(pub u64);

impl fmt::Display for Uid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The facts about a cluster and its members, or those that a membership change adds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressBook {
    /// The identity of the cluster, which its first leader has drawn. It never changes.
    #[doc(hidden)]
    pub cluster: Option<Uid>,
    /// The clusters from whose data this one was recovered or restored.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[doc(hidden)]
    pub predecessors: BTreeSet<Uid>,
    /// The address at which each node accepts messages from the others, as `HOST:PORT`.
    #[doc(hidden)]
    pub addrs: BTreeMap<u64, String>,
    /// The data directory of each member. A node with another one isn't the member, even if it has its id.
    #[doc(hidden)]
    pub directories: BTreeMap<u64, Uid>,
    /// The data directories that were replaced. They never come back.
    #[serde(default)]
    #[doc(hidden)]
    pub retired: BTreeSet<Uid>,
    /// In a change: the members whose data directory was replaced.
    #[doc(hidden)]
    pub renewed: BTreeSet<u64>,
    /// The version of commands that all members know. It never decreases, because the log may have such
    /// commands. Zero if no node has noted one.
    #[serde(default)]
    #[doc(hidden)]
    pub commands: u32,
    /// Whether all members know stamped request ids. It never becomes false again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[doc(hidden)]
    pub stamps: bool,
    /// Whether the operator keeps `commands` and `stamps` from rising.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[doc(hidden)]
    pub held: Option<bool>,
    /// In the first group: the other groups.
    #[serde(default, skip_serializing_if = "GroupList::is_blank")]
    #[doc(hidden)]
    pub groups: GroupList,
    /// In a snapshot: its contents.
    #[serde(default, skip_serializing_if = "Layout::is_state")]
    #[doc(hidden)]
    pub layout: Layout,
    /// In a snapshot: the terms up to its position.
    #[serde(default, skip_serializing_if = "Timeline::is_empty")]
    #[doc(hidden)]
    pub timeline: Timeline,
    /// In a change that has no other effect: the random id of its term.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[doc(hidden)]
    pub term_id: Option<u64>,
}

/// The contents of a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Layout {
    /// The bytes that the state machine has written.
    #[default]
    State,
    /// The clients' last answers, followed by those bytes.
    SessionsAndState,
    /// Nothing, because the state machine keeps the state in its own files.
    Empty,
    /// The bytes of a machine on disk from outside this cluster, whose records end at this index, or at zero
    /// if it had none. No peer gets such a snapshot.
    Initial(Index),
}

impl Layout {
    fn is_state(&self) -> bool {
        *self == Layout::State
    }
}

impl AddressBook {
    /// Creates a book with these addresses.
    pub fn new(addrs: impl IntoIterator<Item = (NodeId, String)>) -> AddressBook {
        AddressBook {
            addrs: addrs.into_iter().map(|(id, addr)| (id.get(), addr)).collect(),
            ..AddressBook::default()
        }
    }

    /// Creates the book of a cluster that this node begins with a data directory.
    #[doc(hidden)]
    pub fn founded_by(id: NodeId, directory: Uid) -> AddressBook {
        let directories = BTreeMap::from([(id.get(), directory)]);
        AddressBook { cluster: Some(directory), directories, ..AddressBook::default() }
    }

    /// Returns the book of a new cluster with this one's data. It keeps only the facts about the data, and
    /// about its origin.
    #[doc(hidden)]
    pub fn refounded(self, id: NodeId, directory: Uid) -> AddressBook {
        let AddressBook { cluster, mut predecessors, commands, stamps, held, layout, groups, .. } = self;
        predecessors.extend(cluster);
        AddressBook {
            predecessors,
            commands,
            stamps,
            held,
            layout,
            groups: groups.settled(),
            ..AddressBook::founded_by(id, directory)
        }
    }

    /// Returns the address of a node, if it is in the book.
    pub fn addr(&self, id: NodeId) -> Option<&str> {
        self.addrs.get(&id.get()).map(String::as_str)
    }

    /// Returns the identity of the cluster, which it gets shortly after its first election.
    pub fn cluster(&self) -> Option<Uid> {
        self.cluster
    }

    /// Returns the identity of a member's data directory, if the leader has recorded it.
    pub fn directory(&self, id: NodeId) -> Option<Uid> {
        self.directories.get(&id.get()).copied()
    }

    /// Returns the cluster's other groups, if this is the book of the first one.
    pub fn groups(&self) -> &GroupList {
        &self.groups
    }

    /// Returns whether this data directory was replaced by another. It must never take part again.
    pub fn is_retired(&self, directory: Uid) -> bool {
        self.retired.contains(&directory)
    }

    /// Returns the version of commands that all members know.
    #[doc(hidden)]
    pub fn command_version(&self) -> u32 {
        self.commands.max(FIRST_VERSION)
    }

    /// Takes over the facts of a membership change, then removes those about nodes that aren't members any
    /// more.
    #[doc(hidden)]
    pub fn update(&mut self, change: AddressBook, now: &ConfState) {
        self.cluster = self.cluster.or(change.cluster);
        self.commands = self.commands.max(change.commands);
        self.stamps |= change.stamps;
        self.held = change.held.or(self.held);
        self.addrs.extend(change.addrs);
        self.groups.merge(change.groups);
        for id in change.renewed {
            if let Some(old) = self.directories.remove(&id)
                && change.directories.get(&id) != Some(&old)
            {
                self.retired.insert(old);
                self.groups.on_directory_lost(id);
            }
        }
        for (id, directory) in change.directories {
            self.directories.entry(id).or_insert(directory);
        }
        let is_member = |id: &u64| members(now).any(|member| member.get() == *id);
        self.addrs.retain(|id, _| is_member(id));
        self.directories.keys().filter(|id| !is_member(id)).for_each(|id| self.groups.on_directory_lost(*id));
        self.directories.retain(|id, _| is_member(id));
    }

    /// Encodes the book for a membership change or a snapshot.
    pub fn encode(&self) -> Bytes {
        // Numbers and strings can always be encoded.
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    /// Decodes a book. It is empty if the bytes aren't one, because others may have made the change.
    pub fn decode(bytes: &[u8]) -> AddressBook {
        serde_json::from_slice(bytes).unwrap_or_default()
    }
}

/// Returns all members of a configuration. Some may appear twice.
pub fn members(state: &ConfState) -> impl Iterator<Item = NodeId> {
    [&state.voters, &state.learners, &state.voters_outgoing, &state.learners_next]
        .into_iter()
        .flatten()
        .copied()
}

/// Returns the membership change in an entry, if there is one.
pub fn change_of(entry: &Entry) -> Option<ConfChangeV2> {
    match &entry.payload {
        Payload::ConfChangeV2(change) => Some(change.as_ref().clone()),
        Payload::ConfChange(change) => Some(change.to_v2()),
        Payload::LeaveJoint => Some(ConfChangeV2::default()),
        Payload::Normal(_) | Payload::TermStart | Payload::RefusedChange => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_book_has_the_addresses_of_members_only() {
        let id = |id| NodeId::new(id).unwrap();
        let mut book = AddressBook::new([(id(4), "four:1".to_owned()), (id(5), "five:1".to_owned())]);
        let change = AddressBook::new([(id(6), "six:1".to_owned()), (id(4), "[::1]:2".to_owned())]);
        book.update(AddressBook::decode(&change.encode()), &ConfState::of_voters([id(1), id(4), id(6)]));
        assert_eq!(
            (book.addr(id(4)), book.addr(id(5)), book.addr(id(6))),
            (Some("[::1]:2"), None, Some("six:1"))
        );
        assert_eq!(AddressBook::decode(b"made by another program"), AddressBook::default());
    }

    #[test]
    fn a_cluster_and_a_data_directory_keep_their_identity() {
        let id = |id| NodeId::new(id).unwrap();
        let now = ConfState::of_voters([id(1), id(2)]);
        let named = |cluster, directory| AddressBook {
            cluster: Some(Uid(cluster)),
            directories: BTreeMap::from([(2, Uid(directory))]),
            ..AddressBook::default()
        };
        let mut book = AddressBook::default();
        book.update(named(7, 1), &now);
        book.update(named(8, 9), &now);
        assert_eq!(book, named(7, 1));
        book.update(AddressBook { renewed: BTreeSet::from([2]), ..named(8, 9) }, &now);
        assert_eq!(book, AddressBook { retired: BTreeSet::from([Uid(1)]), ..named(7, 9) });
        book.update(AddressBook::default(), &ConfState::of_voters([id(1)]));
        assert!(book.directories.is_empty());
    }
}
