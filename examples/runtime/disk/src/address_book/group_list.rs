//! The list of a cluster's groups, which the first group replicates in its address book.
//!
//! ```text
//! unknown ──► created ──► begun ──► deleted
//! ```
//!
//! A group only moves to the right, so a change is a list too, and may be applied more than once.

use std::collections::{BTreeMap, BTreeSet};

use raft_proto::NodeId;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::group::GroupId;

/// The maximum size of an encoded list, in bytes. It must fit into the header of a snapshot.
pub const MAX_BYTES: usize = 768 << 10;

/// The groups of a cluster other than the first, and the ids of the deleted ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupList {
    /// The groups that aren't known to have had a leader.
    #[doc(hidden)]
    pub created: BTreeMap<u64, InitialVoters>,
    #[doc(hidden)]
    pub begun: BTreeSet<u64>,
    #[doc(hidden)]
    pub deleted: BTreeSet<u64>,
}

/// The initial voters of a group, each with whether it still has the data directory that it had then.
pub(crate) type InitialVoters = Vec<(NodeId, bool)>;

impl GroupList {
    /// Returns the groups in ascending order, without the first and the deleted ones.
    pub fn iter(&self) -> impl Iterator<Item = GroupId> + use<> {
        let all: BTreeSet<u64> = self.created.keys().chain(&self.begun).copied().collect();
        all.into_iter().map(GroupId)
    }

    /// Returns whether [`iter`](GroupList::iter) includes this group.
    pub fn contains(&self, group: GroupId) -> bool {
        self.begun.contains(&group.0) || self.created.contains_key(&group.0)
    }

    /// Returns whether this group was deleted. Its id can't be used again.
    pub fn is_deleted(&self, group: GroupId) -> bool {
        self.deleted.contains(&group.0)
    }

    /// Returns whether no node may bootstrap this group any more.
    #[doc(hidden)]
    pub fn is_settled(&self, group: u64) -> bool {
        self.begun.contains(&group) || self.deleted.contains(&group)
    }

    #[doc(hidden)]
    pub fn is_blank(&self) -> bool {
        *self == GroupList::default()
    }

    /// Returns the part of the list that holds for any members, at any later time.
    #[doc(hidden)]
    pub fn settled(&self) -> GroupList {
        GroupList { created: BTreeMap::new(), begun: self.begun.clone(), deleted: self.deleted.clone() }
    }

    /// Returns a hash of the settled part, or zero if that is empty.
    #[doc(hidden)]
    pub fn digest(&self) -> u64 {
        Some(self.settled()).filter(|list| !list.is_blank()).map_or(0, |list| xxh3_64(&list.encode()))
    }

    /// Applies a change. The first initial voters of a group stay.
    #[doc(hidden)]
    pub fn merge(&mut self, mut change: GroupList) {
        change.subtract(self);
        self.created.extend(change.created);
        for group in change.begun {
            self.created.remove(&group);
            self.begun.insert(group);
        }
        for group in change.deleted {
            self.created.remove(&group);
            self.begun.remove(&group);
            self.deleted.insert(group);
        }
    }

    /// Removes the parts of a change that would have no effect on `list`.
    #[doc(hidden)]
    pub fn subtract(&mut self, list: &GroupList) {
        let first = GroupId::FIRST.0;
        self.created.retain(|id, _| *id != first && !list.is_settled(*id) && !list.created.contains_key(id));
        self.begun.retain(|id| *id != first && !list.is_settled(*id));
        self.deleted.retain(|id| *id != first && !list.deleted.contains(id));
    }

    /// Removes new ids from a change until `list` has room for it. Returns whether there were too many.
    #[doc(hidden)]
    pub fn fit_into(&mut self, list: &GroupList) -> bool {
        let (mut room, mut is_full) = (MAX_BYTES.saturating_sub(list.encode().len()), false);
        let mut fits = |id: &u64, voters: usize| {
            // An upper bound for the JSON.
            let bytes = if list.contains(GroupId(*id)) { 0 } else { 26 + 29 * voters };
            let left = room.checked_sub(bytes);
            (room, is_full) = (left.unwrap_or(room), is_full || left.is_none());
            left.is_some()
        };
        self.deleted.retain(|id| fits(id, 0));
        self.begun.retain(|id| fits(id, 0));
        self.created.retain(|id, voters| fits(id, voters.len()));
        is_full
    }

    /// Notes that a node's data directory is gone. It may have bootstrapped its groups there.
    pub(crate) fn on_directory_lost(&mut self, node: u64) {
        let voters = self.created.values_mut().flatten();
        voters.filter(|(id, _)| id.get() == node).for_each(|(_, has_directory)| *has_directory = false);
    }

    #[doc(hidden)]
    pub fn encode(&self) -> Vec<u8> {
        // Numbers can always be encoded.
        serde_json::to_vec(self).unwrap_or_default()
    }

    #[doc(hidden)]
    pub fn decode(bytes: &[u8]) -> Option<GroupList> {
        serde_json::from_slice(bytes).ok()
    }
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;

    use super::*;

    fn change(rng: &mut Rng) -> GroupList {
        GroupList {
            created: [(rng.u64(..9), vec![(NodeId::new(rng.u64(1..)).unwrap(), true)])].into(),
            begun: [rng.u64(..9)].into(),
            deleted: [rng.u64(..9)].into(),
        }
    }

    #[test]
    fn late_and_repeated_changes_undo_nothing() {
        let mut rng = Rng::with_seed(1);
        for _ in 0..200 {
            let (mut list, mut changes) = (GroupList::default(), [(); 4].map(|()| change(&mut rng)));
            changes.iter().for_each(|change| list.merge(change.clone()));
            let before = list.clone();
            rng.shuffle(&mut changes);
            changes.into_iter().for_each(|change| list.merge(change));
            assert_eq!(list, before);
            assert!(list.iter().all(|group| !list.is_deleted(group)));
            assert!(!list.contains(GroupId::FIRST) && !list.is_deleted(GroupId::FIRST));

            let mut bytes = list.encode();
            assert_eq!(GroupList::decode(&bytes), Some(list));
            let at = rng.usize(..bytes.len());
            bytes[at] = rng.u8(..);
            assert!(GroupList::decode(&bytes).is_none_or(|it| GroupList::decode(&it.encode()) == Some(it)));
        }
    }

    #[test]
    fn a_full_list_takes_no_new_id_but_deletes_its_groups() {
        let list = GroupList { begun: (u64::MAX - 38_000..=u64::MAX).collect(), ..GroupList::default() };
        let mut change = GroupList { deleted: [u64::MAX].into(), ..change(&mut Rng::with_seed(1)) };
        assert!(change.fit_into(&list));
        assert_eq!(change, GroupList { deleted: [u64::MAX].into(), ..GroupList::default() });
    }
}
