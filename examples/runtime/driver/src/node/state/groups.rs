//! The groups of a node, and which of them the next tick and the next turn concern.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_disk::GroupId;

use super::group::Group;
use crate::fatal::Fatal;
use crate::neighbours::Change;
use crate::node::admission::share::{MAX_BYTES, has_room};
use crate::node::admission::{NodeLimits, refuse};
use crate::request::attempt::Attempt;
use crate::write::WriteError;

/// The ticks for which a node that has caught up in the first group listens for the members of the others.
const LISTEN_TICKS: u8 = 20;

pub(crate) struct Groups {
    pub(crate) all: BTreeMap<GroupId, Box<Group>>,
    /// The groups with a running clock.
    pub(crate) awake: BTreeSet<GroupId>,
    /// The groups to look at in the next turn.
    pub(crate) due: Vec<GroupId>,
    /// The groups that can't be restored, with the reason, while the first one may yet apply their deletion.
    pub(crate) unusable: Vec<(GroupId, String)>,
    /// The memory of the writes that wait for their admission, in bytes.
    pub(crate) queued_bytes: usize,
    pub(crate) limits: NodeLimits,
    /// The remaining ticks for which an empty group may have this node as a member without having said so.
    listening: u8,
}

impl Groups {
    pub(crate) fn new(election_timeout: Duration, max_writes_in_flight: Option<usize>) -> Groups {
        Groups {
            all: BTreeMap::new(),
            awake: BTreeSet::new(),
            due: Vec::new(),
            unusable: Vec::new(),
            queued_bytes: 0,
            limits: NodeLimits::new(election_timeout, max_writes_in_flight),
            listening: 0,
        }
    }

    pub(crate) fn first(&self) -> Option<&Group> {
        self.all.get(&GroupId::FIRST).map(Box::as_ref)
    }

    /// Counts the start of the node, or a tick.
    pub(crate) fn listen(&mut self) {
        let lacks_data = self.first().is_some_and(|first| !first.summary.data.has_caught_up());
        self.listening = if lacks_data { LISTEN_TICKS } else { self.listening.saturating_sub(1) };
    }

    /// Returns a group whose data this node may have lost, although none of its members has said so yet.
    pub(crate) fn possibly_lost(&self) -> Option<GroupId> {
        let list = self.first().filter(|_| self.listening > 0)?.driver.groups();
        let mut empty = self.all.values().filter(|group| group.summary.members.voters.is_empty());
        empty.find(|group| list.is_settled(group.id.0)).map(|group| group.id)
    }

    /// Fails if an unusable group is known not to be deleted. A machine's files outlive a deleted log.
    pub(crate) fn check_unusable(&mut self) -> Result<(), Fatal> {
        let Some(first) = self.all.get(&GroupId::FIRST).filter(|it| it.driver.has_replayed()) else {
            return Ok(());
        };
        let damaged = self.unusable.drain(..).find(|(id, _)| !first.driver.groups().is_deleted(*id));
        damaged.map_or(Ok(()), |(id, why)| Err(Fatal::Damaged { reason: format!("group {id}: {why}") }))
    }

    /// Returns a group for a change, and lets the next turn look at it.
    pub(crate) fn touch(&mut self, id: GroupId) -> Option<&mut Group> {
        let group = self.all.get_mut(&id)?;
        mark(group, &mut self.due);
        Some(group)
    }

    /// Queues a write in its group, unless that has used up its share of the memory.
    pub(crate) fn write(&mut self, id: GroupId, attempt: Attempt, now: Duration) {
        let Some(group) = self.all.get_mut(&id) else { return };
        mark(group, &mut self.due);
        let before = group.admission.bytes();
        if !has_room(if attempt.is_urgent { 0 } else { before }, self.queued_bytes, MAX_BYTES) {
            return refuse(attempt, WriteError::Overloaded);
        }
        group.write(attempt, now);
        self.queued_bytes += group.admission.bytes() - before;
    }

    pub(crate) fn remove(&mut self, id: GroupId) {
        if let Some(mut group) = self.all.remove(&id) {
            self.queued_bytes -= group.admission.bytes();
            group.admission.leave(&mut self.limits);
        }
        self.awake.remove(&id);
    }

    /// Lets the next turn look at the group that may have got room. If the node has only just reached its
    /// limit, the others look too, because they haven't watched for the end of their writes so far.
    pub(crate) fn offer_room(&mut self, was_limiting: bool) {
        if self.limits.is_limiting() && !was_limiting {
            for id in &self.awake {
                if let Some(group) = self.all.get_mut(id) {
                    mark(group, &mut self.due);
                }
            }
        }
        if let Some(next) = self.limits.take_due() {
            self.touch(next);
        }
    }

    /// Changes a group. Ignores one that doesn't run here (yet).
    pub(crate) fn with(&mut self, id: GroupId, change: impl FnOnce(&mut Group)) {
        if let Some(group) = self.touch(id) {
            change(group);
        }
    }

    pub(crate) fn with_all(&mut self, change: impl Fn(&mut Group)) {
        for group in self.all.values_mut() {
            change(group);
            mark(group, &mut self.due);
        }
    }

    pub(crate) fn tell(&mut self, changes: impl IntoIterator<Item = Change>) {
        for change in changes {
            self.with_all(|group| group.on_neighbour(change));
        }
    }
}

/// Lets the next turn look at a group.
pub(crate) fn mark(group: &mut Group, due: &mut Vec<GroupId>) {
    if !std::mem::replace(&mut group.is_due, true) {
        due.push(group.id);
    }
}
