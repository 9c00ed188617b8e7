//! Bounds the memory of the requests that a carrier holds.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use raft_disk::GroupId;

use crate::node::admission::share::{MAX_BYTES, OVERHEAD, has_room};
use crate::request::class::Class;

/// The maximum number of a group's requests of one class.
const MAX_REQUESTS: usize = 1 << 16;

#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    requests: usize,
    bytes: usize,
}

/// The memory of one request, until it is [released](RequestMemory::release).
#[derive(Debug)]
#[must_use]
pub struct Reservation {
    owner: (GroupId, Class),
    bytes: usize,
}

/// The memory of a node's requests. The groups compete only within a class, so that no number of writes keeps
/// out a read or an operator.
#[derive(Debug, Default)]
pub struct RequestMemory {
    /// Has no entry without requests, so a deleted group leaves nothing behind.
    shares: BTreeMap<(GroupId, Class), Usage>,
    totals: BTreeMap<Class, Usage>,
}

impl RequestMemory {
    /// Reserves the memory of a request whose command has this size in bytes, unless the node has too many.
    pub fn reserve(&mut self, group: GroupId, class: Class, command: usize) -> Option<Reservation> {
        let (owner, bytes) = ((group, class), command + OVERHEAD);
        let own = self.shares.get(&owner).copied().unwrap_or_default();
        let total = self.totals.entry(class).or_default();
        if !has_room(own.requests, total.requests, MAX_REQUESTS)
            || !has_room(own.bytes, total.bytes, MAX_BYTES)
        {
            return None;
        }
        total.add(bytes);
        self.shares.entry(owner).or_default().add(bytes);
        Some(Reservation { owner, bytes })
    }

    /// Frees the memory of a request.
    pub fn release(&mut self, reservation: Reservation) {
        let Reservation { owner: owner @ (_, class), bytes } = reservation;
        self.totals.entry(class).and_modify(|total| total.remove(bytes));
        if let Entry::Occupied(mut own) = self.shares.entry(owner) {
            own.get_mut().remove(bytes);
            if own.get().requests == 0 {
                own.remove();
            }
        }
    }

    pub(super) fn writes(&self, group: GroupId) -> usize {
        self.shares
            .range((group, Class::Write)..=(group, Class::UrgentWrite))
            .map(|(_, it)| it.requests)
            .sum()
    }
}

impl Usage {
    fn add(&mut self, bytes: usize) {
        *self = Usage { requests: self.requests + 1, bytes: self.bytes + bytes };
    }

    fn remove(&mut self, bytes: usize) {
        *self = Usage { requests: self.requests - 1, bytes: self.bytes - bytes };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::MAX_COMMAND;

    #[test]
    fn a_full_group_leaves_room_for_other_groups_and_classes_and_releases_it_all() {
        let mut memory = RequestMemory::default();
        let mut fill = || {
            let mut reserve = |group, class| memory.reserve(GroupId(group), class, 1 << 20);
            let all = Vec::from_iter((0..2_000).map_while(|_| reserve(1, Class::Write)));
            let others = [reserve(2, Class::Write).unwrap(), reserve(1, Class::UrgentWrite).unwrap()];
            let count = all.len();
            all.into_iter().chain(others).for_each(|it| memory.release(it));
            count
        };
        assert_eq!([fill(), fill()], [1_024; 2]);
        assert!(memory.shares.is_empty());
    }

    #[test]
    fn the_writes_of_many_groups_leave_room_for_the_other_classes() {
        for (command, limit) in [(0, 2 * MAX_REQUESTS), (MAX_COMMAND, 64)] {
            let (mut memory, mut writes) = (RequestMemory::default(), Vec::new());
            for group in (0..100).map(GroupId) {
                writes.extend(std::iter::from_fn(|| memory.reserve(group, Class::Write, command)));
            }
            assert_eq!(writes.len(), limit);
            for class in [Class::UrgentWrite, Class::Read, Class::Administration] {
                writes.push(memory.reserve(GroupId::FIRST, class, 0).unwrap());
            }
            writes.into_iter().for_each(|it| memory.release(it));
            assert!(memory.shares.is_empty(), "the refused groups have left no entry either");
        }
    }
}
