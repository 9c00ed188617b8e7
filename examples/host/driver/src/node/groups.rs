//! The groups of a node, and which of them the next tick and the next turn concern.

use std::collections::{BTreeMap, BTreeSet};

use super::group::Group;
use crate::disk::GroupId;
use crate::fatal::Fatal;
use crate::machine::Machine;
use crate::neighbours::Change;

/// The ticks for which a node that has caught up in the first group listens for the members of the others.
const LISTEN_TICKS: u8 = 20;

pub(super) struct Groups<M: Machine> {
    pub(super) all: BTreeMap<GroupId, Box<Group<M>>>,
    /// The groups with a running clock.
    pub(super) awake: BTreeSet<GroupId>,
    /// The groups to look at in the next turn.
    pub(super) due: Vec<GroupId>,
    /// The groups that can't be restored, with the reason, while the first one may yet apply their deletion.
    pub(super) unusable: Vec<(GroupId, String)>,
    /// The remaining ticks for which an empty group may have this node as a member without having said so.
    listening: u8,
}

impl<M: Machine> Groups<M> {
    pub(super) fn new() -> Groups<M> {
        Groups {
            all: BTreeMap::new(),
            awake: BTreeSet::new(),
            due: Vec::new(),
            unusable: Vec::new(),
            listening: 0,
        }
    }

    pub(super) fn first(&self) -> Option<&Group<M>> {
        self.all.get(&GroupId::FIRST).map(Box::as_ref)
    }

    /// Counts the start of the node, or a tick.
    pub(super) fn listen(&mut self) {
        let lacks_data = self.first().is_some_and(|first| first.summary.complete_at.is_none());
        self.listening = if lacks_data { LISTEN_TICKS } else { self.listening.saturating_sub(1) };
    }

    /// Returns a group whose data this node may have lost, although none of its members has said so yet.
    pub(super) fn possibly_lost(&self) -> Option<GroupId> {
        let list = self.first().filter(|_| self.listening > 0)?.driver.groups();
        let mut empty = self.all.values().filter(|group| group.summary.members.voters.is_empty());
        empty.find(|group| list.is_settled(group.id.0)).map(|group| group.id)
    }

    /// Fails if an unusable group is known not to be deleted. A machine's files outlive a deleted log.
    pub(super) fn check_unusable(&mut self) -> Result<(), Fatal> {
        let Some(first) = self.all.get(&GroupId::FIRST).filter(|it| it.driver.has_replayed()) else {
            return Ok(());
        };
        let damaged = self.unusable.drain(..).find(|(id, _)| !first.driver.groups().is_deleted(*id));
        damaged.map_or(Ok(()), |(id, why)| Err(Fatal::Damaged { reason: format!("group {id}: {why}") }))
    }

    /// Returns a group for a change, and lets the next turn look at it.
    pub(super) fn touch(&mut self, id: GroupId) -> Option<&mut Group<M>> {
        let group = self.all.get_mut(&id)?;
        mark(group, &mut self.due);
        Some(group)
    }

    /// Changes a group. Ignores one that doesn't run here (yet).
    pub(super) fn with(&mut self, id: GroupId, change: impl FnOnce(&mut Group<M>)) {
        self.touch(id).map(change);
    }

    pub(super) fn with_all(&mut self, change: impl Fn(&mut Group<M>)) {
        for group in self.all.values_mut() {
            change(group);
            mark(group, &mut self.due);
        }
    }

    pub(super) fn tell(&mut self, changes: impl IntoIterator<Item = Change>) {
        changes.into_iter().for_each(|change| self.with_all(|group| group.on_neighbour(change)));
    }
}

/// Lets the next turn look at a group.
pub(super) fn mark<M: Machine>(group: &mut Group<M>, due: &mut Vec<GroupId>) {
    if !std::mem::replace(&mut group.is_due, true) {
        due.push(group.id);
    }
}
