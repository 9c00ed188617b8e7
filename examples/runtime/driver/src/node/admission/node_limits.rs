//! The limits that all groups of a node share, and the order in which they get the room. One limit follows
//! from the node's rate, and the operator may state another.

use std::collections::VecDeque;
use std::time::Duration;

use raft_disk::GroupId;

use super::meter::{Meter, Times};
use super::refusals::Refusals;

/// The number of groups with writes in flight from which a delay counts as the node's. With fewer, one slow
/// group could hold up the others, and their own limits suffice.
const MIN_BUSY_GROUPS: usize = 4;

/// A group's part of the node's load.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct GroupLoad {
    pub(super) is_busy: bool,
    /// Its writes in flight, unless they are stuck.
    pub(super) writes: usize,
    /// Its writes that are stuck, or whose reply from the leader is overdue.
    pub(super) stuck: usize,
}

pub(crate) struct NodeLimits {
    pub(super) meter: Meter,
    /// The longest round trip that a link can explain. Campaigns overlap on links that are any slower.
    pub(super) max_round_trip: Duration,
    /// The setting `max_writes_in_flight`.
    max_writes: Option<usize>,
    /// The sums of all groups' [`GroupLoad`]s. Each has at most `max_writes` stuck ones.
    writes: usize,
    stuck: usize,
    busy_groups: usize,
    /// The groups that wait for room. Only the first may take any.
    waiting: VecDeque<GroupId>,
    /// Whether the first of them may have got room since it last looked.
    has_changed: bool,
    pub(crate) refusals: Refusals,
}

impl NodeLimits {
    pub(crate) fn new(election_timeout: Duration, max_writes: Option<usize>) -> NodeLimits {
        NodeLimits {
            meter: Meter::default(),
            max_round_trip: election_timeout / 2,
            max_writes,
            writes: 0,
            stuck: 0,
            busy_groups: 0,
            waiting: VecDeque::new(),
            has_changed: false,
            refusals: Refusals::default(),
        }
    }

    /// Returns whether groups wait for room, or have just been refused for the lack of it.
    pub(crate) fn is_limiting(&self) -> bool {
        self.meter.is_limiting()
    }

    /// Returns the number of groups with writes in flight.
    pub(super) fn busy_groups(&self) -> usize {
        self.busy_groups
    }

    /// Forgets what is outdated. The silence of groups that are stuck says nothing about the node.
    pub(super) fn advance(&mut self, times: Times, now: Duration) {
        self.meter.advance(self.writes == 0, times, now);
    }

    /// Returns how many writes with this time `left` a group may begin now.
    pub(super) fn room(&self, group: GroupId, left: Duration, times: Times, now: Duration) -> usize {
        let has_rate = self.busy_groups >= MIN_BUSY_GROUPS;
        if !has_rate && self.max_writes.is_none() {
            return usize::MAX;
        }
        if !self.waiting.is_empty() && !self.is_next(group) {
            return 0;
        }
        let by_rate = if has_rate { self.meter.limit(left, times, now) } else { usize::MAX };
        // Stuck writes count half. So a stuck group leaves room for the others, but the room shrinks with
        // each further one, because all groups may be stalled. The last write keeps the others alive.
        let by_setting = self.max_writes.map_or(usize::MAX, |max| max.saturating_sub(self.stuck / 2).max(1));
        let limit = by_rate.min(by_setting);
        let share = limit.div_ceil(self.waiting.len().max(1));
        share.min(limit.saturating_sub(self.writes))
    }

    /// Returns how many writes a group may begin that has stuck ones. It gets none of the room that these
    /// leave for the other groups.
    pub(super) fn room_if_stuck(&self) -> usize {
        self.max_writes.map_or(usize::MAX, |max| max.saturating_sub(self.writes + self.stuck))
    }

    /// Notes that a group's load has changed.
    pub(super) fn on_load(&mut self, old: GroupLoad, new: GroupLoad) {
        self.writes = self.writes + new.writes - old.writes;
        // Urgent writes pass the limit, and must not take the room of the other groups when they get stuck.
        let stuck = |load: GroupLoad| load.stuck.min(self.max_writes.unwrap_or(0));
        self.stuck = self.stuck + stuck(new) - stuck(old);
        self.busy_groups = self.busy_groups + usize::from(new.is_busy) - usize::from(old.is_busy);
        self.has_changed |= new.writes < old.writes || new.stuck < old.stuck || (old.is_busy && !new.is_busy);
    }

    /// Returns whether this group is the first of those that wait.
    pub(super) fn is_next(&self, group: GroupId) -> bool {
        self.waiting.front() == Some(&group)
    }

    pub(super) fn join(&mut self, group: GroupId) {
        debug_assert!(!self.waiting.contains(&group), "group {group} waits already");
        self.waiting.push_back(group);
        self.meter.is_full = true;
    }

    /// Moves on to the next group that waits. If the first one `wants_more`, it waits behind the others.
    pub(super) fn serve_next(&mut self, wants_more: bool) {
        debug_assert!(!self.waiting.is_empty(), "no group waits for room");
        if wants_more {
            self.waiting.rotate_left(1);
        } else {
            self.waiting.pop_front();
        }
        self.on_changed();
    }

    /// Forgets a group that was deleted.
    pub(super) fn leave(&mut self, group: GroupId) {
        self.waiting.retain(|other| *other != group);
        self.on_changed();
    }

    /// Notes that there may be room for the first group that waits.
    fn on_changed(&mut self) {
        self.has_changed = true;
        self.meter.is_full = !self.waiting.is_empty();
    }

    /// Returns the group that must look for room again.
    pub(crate) fn take_due(&mut self) -> Option<GroupId> {
        let has_changed = std::mem::take(&mut self.has_changed);
        self.waiting.front().copied().filter(|_| has_changed)
    }
}

#[cfg(test)]
mod tests {
    use super::super::meter::MAX_DELAY;
    use super::*;

    const QUICK: Times = Times { usual: Duration::ZERO, longest: MAX_DELAY };

    /// Returns the limits of a node on which a write has taken a millisecond.
    fn measured() -> NodeLimits {
        let mut limits = NodeLimits::new(Duration::from_secs(1), None);
        limits.meter.on_finished(
            1,
            64 << 10,
            Duration::ZERO,
            limits.meter.start(Duration::ZERO),
            Duration::from_millis(1),
        );
        limits
    }

    /// Each group always has writes to admit. They finish in a random order, one in each step.
    #[test]
    fn groups_that_always_want_room_are_served_equally_often_within_the_limit() {
        for seed in 0..cases::of(60) {
            let mut rng = fastrand::Rng::with_seed(seed);
            let (mut limits, mut now) = (measured(), Duration::from_millis(1));
            let (groups, step) = (rng.u64(4..40), Duration::from_millis(rng.u64(1..50)));
            let (mut flying, mut counts) = (Vec::new(), vec![0; groups as usize]);
            // Other groups keep the node busy, so its limit always applies.
            for _ in 0..MIN_BUSY_GROUPS {
                limits.on_load(GroupLoad::default(), GroupLoad { is_busy: true, writes: 0, stuck: 0 });
            }
            (0..groups).for_each(|group| limits.join(GroupId(group)));
            limits.on_changed();
            for _ in 0..300 {
                while let Some(group) = limits.take_due() {
                    let other = GroupId((group.0 + rng.u64(1..groups)) % groups);
                    assert_eq!(limits.room(other, Duration::MAX, QUICK, now), 0, "{seed}");
                    let writes = limits.room(group, Duration::MAX, QUICK, now);
                    if writes > 0 {
                        limits.on_load(GroupLoad::default(), GroupLoad { is_busy: false, writes, stuck: 0 });
                        assert!(limits.writes <= limits.meter.limit(Duration::MAX, QUICK, now));
                        flying.extend(std::iter::repeat_n(limits.meter.start(now), writes));
                        counts[group.0 as usize] += 1;
                        limits.serve_next(true);
                    }
                }
                assert!(!flying.is_empty(), "{seed}: the node is idle while groups wait");
                now += step;
                limits.meter.on_finished(
                    1,
                    64 << 10,
                    Duration::ZERO,
                    flying.swap_remove(rng.usize(..flying.len())),
                    now,
                );
                limits.on_load(GroupLoad { is_busy: false, writes: 1, stuck: 0 }, GroupLoad::default());
                limits.advance(QUICK, now);
            }
            assert!(counts.iter().all(|count| (counts[0] - 1..=counts[0]).contains(count)), "{counts:?}");
        }
    }

    #[test]
    fn groups_that_are_stuck_leave_the_room_to_the_others() {
        let (mut limits, now) = (measured(), Duration::from_secs(60));
        for _ in 0..40 {
            limits.on_load(GroupLoad::default(), GroupLoad { is_busy: true, writes: 0, stuck: 0 });
        }
        limits.advance(QUICK, now);
        assert!(limits.room(GroupId(1), Duration::MAX, QUICK, now) > 100);
    }

    #[test]
    fn the_backlog_of_one_group_holds_up_no_other() {
        let mut limits = measured();
        limits.on_load(GroupLoad::default(), GroupLoad { is_busy: true, writes: 1_000, stuck: 0 });
        limits.join(GroupId(1));
        assert!(limits.room(GroupId(2), Duration::MAX, QUICK, Duration::from_secs(2)) > 0);
    }
}
