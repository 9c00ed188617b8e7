//! The budget in bytes that the logs of all groups share. `STORAGE.md` has its formula.
//!
//! Beyond the budget, the groups with the longest logs take snapshots, and the writer discards old entries.
//! The log keeps growing meanwhile, and also for peers that are behind. The *ceiling* bounds both.
//!
//! Both follow from the *room*. A measurement doesn't show a quota, so the room is also limited by the size
//! that the operator states, and by the size at which the files have last found no space.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use raft_disk::GroupId;
use raft_disk::internal::{Space, Trim};

use super::suspected_quota::SuspectedQuota;
use crate::parts::disk_state::Room;
use crate::parts::snapshots::Footprint;

/// The budget on a large volume, unless the state is larger.
const BYTES: u64 = 512 << 20;
/// The lowest ceiling, which is four files.
const MIN_CEILING: u64 = 64 << 20;
/// The number of snapshots in progress at which no further one is requested.
const MAX_SNAPSHOTS: usize = 32;
/// The cost of a snapshot besides its state, in bytes of the log.
const SNAPSHOT_COST: u64 = 1 << 20;

/// The result of a review.
pub(crate) struct Plan {
    pub(crate) snapshots: Vec<GroupId>,
    pub(crate) room: Room,
    pub(crate) trim: Option<Trim>,
    pub(crate) keeps_for_peers: bool,
    /// Whether the log nears its ceiling, so that snapshots must no longer yield to it.
    pub(crate) is_pressing: bool,
    /// Whether to measure the volumes now, to learn whether they explain a lack of space.
    pub(crate) measures: bool,
}

#[derive(Default)]
pub(crate) struct Budget {
    /// The ceiling in a simulation, which ignores the volume.
    fixed_ceiling: Option<u64>,
    /// The size of the first volume, as the operator states it.
    stated: Option<u64>,
    volumes: Vec<Space>,
    quota: SuspectedQuota,
    /// The bytes of an unfinished snapshot, if a write has found no space since the last review.
    unfinished: Option<u64>,
    /// The size of the log when a snapshot found no space, until that snapshot is retried.
    log_at_failure: Option<u64>,
    is_full: bool,
    /// The bytes of all snapshots.
    state: u64,
    /// The size of the log's files, now and at the last review.
    log: u64,
    reviewed: u64,
    is_due: bool,
    snapshot_jobs: usize,
    /// The cleanups are numbered: the last that was requested, and the last that is complete.
    requested: u64,
    cleaned: u64,
    /// The last cleanup that the writer's present task includes.
    trimming: Option<u64>,
    /// Whether a trim beyond the ceiling has kept the peers' entries, since the last snapshot.
    has_spared_peers: bool,
}

impl Budget {
    pub(crate) fn new(fixed_ceiling: Option<u64>, stated: Option<u64>) -> Budget {
        Budget { fixed_ceiling, stated, ..Budget::default() }
    }

    /// Returns the space for the log and the snapshots, by the measurement and the stated size.
    fn room(&self) -> u64 {
        let unmeasured = Space { room: u64::MAX, ..Space::default() };
        let Space { room, machine, other } = self.volumes.first().copied().unwrap_or(unmeasured);
        self.stated.map_or(room, |size| room.min(size.saturating_sub(machine + other)))
    }

    /// Returns less than half of the room beside two snapshots: the next one may have grown by the whole log,
    /// which entries in flight take beyond its ceiling. The lower bound keeps a large state from writing
    /// snapshots all the time.
    fn ceiling(&self) -> u64 {
        let limit = if self.is_full { Some(self.log + self.state) } else { self.quota.size() };
        let room = self.room().min(limit.unwrap_or(u64::MAX));
        let share = room.saturating_sub(2 * self.state) / 5 * 2;
        self.fixed_ceiling.unwrap_or(share.max(self.state / 2).max(MIN_CEILING))
    }

    fn bytes(&self) -> u64 {
        BYTES.max(self.state).min(self.ceiling() / 2)
    }

    /// Returns the bytes of data on a volume that is nearly full, and the bytes that are left beside them.
    ///
    /// A node needs room for three copies of its state. In memory, those are its snapshot, its next one and a
    /// received one. On disk, they are the machine's files, a received snapshot and the files made from it.
    ///
    /// A suspected quota doesn't count, because it may have been raised.
    pub(crate) fn shortage(&self) -> Option<(u64, u64)> {
        let on_disk: u64 = self.volumes.iter().map(|space| space.machine).sum();
        let snapshots = if on_disk > 0 { on_disk } else { 3 * self.state };
        self.volumes.iter().enumerate().find_map(|(at, &Space { room, machine, .. })| {
            // The first volume is that of the data directory.
            if at > 0 {
                return (room < machine).then_some((machine, room));
            }
            let (room, log) = (self.room(), MIN_CEILING.min(3 * (self.log + self.state + machine)));
            (room < snapshots + machine + log)
                .then_some((self.state + on_disk, room.saturating_sub(self.state)))
        })
    }

    /// Returns the size up to which a state in memory has room for three copies and the shortest log.
    ///
    /// A volume that is too small for that log still holds a little, so that a trial works on it.
    pub(crate) fn capacity(&self) -> u64 {
        match self.room() {
            u64::MAX => u64::MAX,
            room => (room.saturating_sub(MIN_CEILING) / 3).max(room / 8),
        }
    }

    /// Notes whether the last write has failed for lack of space.
    pub(crate) fn set_full(&mut self, is_full: bool) {
        if is_full && !self.is_full {
            self.on_no_space(0);
        }
        self.is_due |= is_full != self.is_full;
        self.is_full = is_full;
    }

    /// Notes that a snapshot, made or received, has found no space after at least this many bytes.
    pub(crate) fn on_snapshot_too_large(&mut self, written: u64) {
        self.log_at_failure = Some(self.log);
        self.on_no_space(written);
    }

    fn on_no_space(&mut self, unfinished: u64) {
        self.unfinished = self.unfinished.max(Some(unfinished));
        self.clean_up();
    }

    pub(crate) fn on_measured(&mut self, volumes: Vec<Space>) {
        if self.fixed_ceiling.is_none() {
            // The volume itself is full, so a later measurement will show when that has ended. The margin is
            // for the reserve, and for a snapshot that was in progress.
            let room = volumes.first().map_or(u64::MAX, |space| space.room);
            self.quota.dismiss_if(|size| room <= size + self.state + MIN_CEILING);
            self.volumes = volumes;
            self.is_due = true;
        }
    }

    /// Returns the size of a suspected quota and the time for which it still holds, if they are to be logged.
    pub(crate) fn tick(&mut self, now: Duration) -> Option<(u64, Duration)> {
        let before = self.quota.size();
        let reminder = self.quota.tick(now, self.is_full);
        self.is_due |= self.log.max(self.reviewed) > self.bytes() || self.quota.size() != before;
        reminder
    }

    /// Notes the size of the log's files, and after a trim whether another may free more.
    pub(crate) fn on_written(&mut self, log: u64, may_free_more: Option<bool>) {
        self.log = log;
        self.is_due |= log.abs_diff(self.reviewed) > self.bytes() / 16;
        if let Some(may_free_more) = may_free_more {
            self.cleaned = self.trimming.take().filter(|_| !may_free_more).unwrap_or(self.cleaned);
            self.is_due |= may_free_more || self.cleaned < self.requested;
        }
    }

    pub(crate) fn on_snapshot_begun(&mut self) {
        self.snapshot_jobs += 1;
    }

    pub(crate) fn on_snapshot_ended(&mut self) {
        self.snapshot_jobs -= 1;
        self.has_spared_peers = false;
        self.is_due |= self.snapshot_jobs == 0;
    }

    /// Asks to discard all entries that snapshots cover. Returns the number of that cleanup.
    pub(crate) fn clean_up(&mut self) -> u64 {
        self.requested += 1;
        self.is_due = true;
        self.requested
    }

    pub(crate) fn has_cleaned(&self, number: u64) -> bool {
        self.cleaned >= number
    }

    /// Returns whether to review the groups, which takes too long for each turn.
    pub(crate) fn is_due(&self) -> bool {
        self.is_due
    }

    pub(crate) fn review(&mut self, groups: Vec<(GroupId, Footprint)>, awake: usize) -> Plan {
        self.is_due = false;
        self.reviewed = self.log;
        self.state = groups.iter().map(|(_, it)| it.state).sum();
        let size = self.log + self.state;
        let failed_at = self.unfinished.take().map(|unfinished| size + unfinished);
        // Files that have outgrown the remembered size show that the limit was raised.
        self.quota.dismiss_if(|limit| size > limit + MIN_CEILING);
        failed_at.into_iter().for_each(|size| self.quota.on_failure(size));
        let (budget, is_over) = (self.bytes(), self.log > self.ceiling());
        // Entries wait only if that helps. Otherwise they may fill the disk.
        let will_shrink = groups.iter().any(|(_, it)| it.is_in_progress || it.unapplied > budget / 2);
        // New entries would use up the space that a trim has freed before a failed snapshot's pause is over.
        let snapshots = if self.log_at_failure.take_if(|before| self.log < *before).is_some() {
            groups.iter().filter(|(_, it)| it.has_failed).map(|(id, _)| *id).take(MAX_SNAPSHOTS).collect()
        } else {
            choose(groups, budget)
        };
        let max_in_flight = Room::default()
            .max_in_flight
            .min(usize::try_from(self.ceiling() / 8 / awake.max(1) as u64 + 1).unwrap_or(usize::MAX));
        let room = Room { max_in_flight, is_used_up: is_over && (will_shrink || !snapshots.is_empty()) };
        let aim = if self.cleaned < self.requested { 0 } else { budget };
        let trim = (self.trimming.is_none() && self.log >= aim).then(|| {
            self.trimming = Some(self.requested);
            Trim { recent_bytes: aim / 2, needed_after: BTreeMap::new(), max_bytes: aim + aim / 2 }
        });
        // The log may be long only because a snapshot was slow, which is no reason to give up on a peer.
        let keeps_for_peers = !(is_over && self.has_spared_peers);
        self.has_spared_peers = is_over && (self.has_spared_peers || trim.is_some());
        let is_pressing = self.log > self.ceiling() / 8 * 5;
        let measures = failed_at.is_some() && self.fixed_ceiling.is_none();
        Plan { snapshots, room, trim, keeps_for_peers, is_pressing, measures }
    }
}

/// Returns the groups that free the most log for the cost of their snapshots, if the logs exceed the budget.
fn choose(mut groups: Vec<(GroupId, Footprint)>, budget: u64) -> Vec<GroupId> {
    let free = MAX_SNAPSHOTS.saturating_sub(groups.iter().filter(|(_, it)| it.is_in_progress).count());
    groups.retain(|(_, it)| !it.is_in_progress && !it.has_failed);
    let mut log: u64 = groups.iter().map(|(_, it)| it.log).sum();
    if log <= budget {
        return Vec::new();
    }
    groups.sort_by_key(|(_, it)| Reverse(it.log.saturating_mul(SNAPSHOT_COST) / (it.state + SNAPSHOT_COST)));
    let needed = groups.iter().take(free).take_while(|(_, it)| {
        log -= it.log;
        log + it.log > budget - budget / 4
    });
    needed.map(|(id, _)| *id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Reviews groups that have these MiB of state and of log, on a volume of this size.
    fn review(volume: u64, groups: &[(u64, u64)]) -> (Budget, Plan) {
        let mut budget = Budget::new(None, None);
        measure(&mut budget, volume);
        let plan = review_again(&mut budget, groups);
        (budget, plan)
    }

    fn measure(budget: &mut Budget, volume: u64) {
        budget.on_measured(vec![Space { room: volume * MIB, ..Space::default() }]);
    }

    fn review_again(budget: &mut Budget, groups: &[(u64, u64)]) -> Plan {
        budget.on_written(groups.iter().map(|(_, log)| log * MIB).sum(), None);
        let footprint =
            |&(state, log)| Footprint { state: state * MIB, log: log * MIB, ..Footprint::default() };
        budget.review((0..).map(GroupId).zip(groups.iter().map(footprint)).collect(), 1)
    }

    #[test]
    fn the_cheapest_groups_take_snapshots_once_all_logs_together_are_too_long() {
        assert_eq!(review(100_000, &[(0, 5); 100]).1.snapshots, []);
        assert_eq!(review(100_000, &[(400, 250), (0, 60), (0, 210)]).1.snapshots, [GroupId(2)]);
        assert_eq!(review(100_000, &[(0, 1); 1_000]).1.snapshots.len(), MAX_SNAPSHOTS);
    }

    #[test]
    fn a_large_state_is_not_written_all_the_time_on_any_volume() {
        for (volume, log) in [(100_000, 2_000), (8_256, 800), (4_100, 500)] {
            assert_eq!(review(volume, &[(2_000, log)]).1.snapshots, []);
            assert_eq!(review(volume, &[(2_000, log + 100)]).1.snapshots, [GroupId(0)]);
        }
    }

    #[test]
    fn snapshots_hurry_before_writes_wait_at_the_ceiling() {
        let plans = [220, 350, 450].map(|log| review(1_000, &[(0, log)]).1);
        let states = plans.map(|plan| (plan.is_pressing, plan.room.is_used_up));
        assert_eq!(states, [(false, false), (true, false), (true, true)]);
    }

    #[test]
    fn a_write_that_fails_for_space_shrinks_the_log_whatever_the_volume_reports() {
        let (mut budget, before) = review(100_000, &[(0, 3); 100]);
        assert!(before.trim.is_none() && before.snapshots.is_empty());
        budget.set_full(true);
        assert!(budget.is_due());
        let footprint = Footprint { log: 3 * MIB, ..Footprint::default() };
        let plan = budget.review((0..100).map(|id| (GroupId(id), footprint)).collect(), 1);
        assert_eq!((plan.trim.map(|it| it.recent_bytes), plan.snapshots.len()), (Some(0), MAX_SNAPSHOTS));
        assert!(plan.measures);
        budget.set_full(false);
        measure(&mut budget, 100_000);
        assert_eq!(budget.ceiling(), review(300, &[]).0.ceiling());
        assert!(budget.shortage().is_none());
    }

    #[test]
    fn a_stated_size_counts_like_that_of_a_volume() {
        for (volume, state) in [(u64::MAX, 30), (100_000 * MIB, 30), (100_000 * MIB, 120), (200 * MIB, 30)] {
            let mut budget = Budget::new(None, Some(376 * MIB));
            budget.on_measured(vec![Space { room: volume, machine: 0, other: 16 * MIB }]);
            review_again(&mut budget, &[(state, 70)]);
            let (whole, _) = review(360.min(volume / MIB), &[(state, 70)]);
            assert_eq!((budget.ceiling(), budget.shortage()), (whole.ceiling(), whole.shortage()));
            assert_eq!(budget.shortage().is_some(), state == 120);
        }
        let mut budget = Budget::new(None, Some(480 * MIB));
        budget.on_measured(vec![Space { room: u64::MAX, machine: 180 * MIB, other: 0 }]);
        assert_eq!(budget.shortage(), Some((180 * MIB, 300 * MIB)));
    }

    #[test]
    fn the_size_of_a_failure_is_forgotten_if_the_volume_explains_it_or_the_files_outgrow_it() {
        let failed = || {
            let (mut budget, _) = review(100_000, &[(50, 350)]);
            budget.on_snapshot_too_large(40 * MIB);
            review_again(&mut budget, &[(50, 350)]);
            assert_eq!(budget.ceiling(), review(440, &[(50, 0)]).0.ceiling());
            budget
        };
        let mut budget = failed();
        [456, 100_000].into_iter().for_each(|volume| measure(&mut budget, volume));
        assert_eq!(budget.bytes(), BYTES);
        let mut budget = failed();
        review_again(&mut budget, &[(300, 150)]);
        assert!(budget.bytes() < BYTES);
        review_again(&mut budget, &[(400, 150)]);
        assert_eq!(budget.bytes(), BYTES);
    }

    #[test]
    fn the_budget_grows_again_some_time_after_a_failure() {
        let (mut budget, _) = review(100_000, &[(50, 100)]);
        budget.on_snapshot_too_large(0);
        review_again(&mut budget, &[(50, 100)]);
        let budgets = [0, 9, 11].map(|second| {
            budget.tick(Duration::from_secs(second));
            budget.bytes()
        });
        assert_eq!(budgets, [MIN_CEILING / 2, MIN_CEILING / 2, BYTES]);
    }

    #[test]
    fn a_snapshot_that_found_no_space_is_retried_once_the_log_has_shrunk() {
        let (mut budget, _) = review(100_000, &[(50, 350)]);
        budget.on_snapshot_too_large(0);
        let failed = Footprint { state: 50 * MIB, has_failed: true, ..Footprint::default() };
        let plans = [350, 360, 250, 240].map(|log| {
            budget.on_written(log * MIB, None);
            budget.review(vec![(GroupId(0), failed)], 1)
        });
        assert_eq!(plans[0].trim.as_ref().map(|it| it.recent_bytes), Some(0));
        assert_eq!(plans.map(|plan| plan.snapshots.len()), [0, 0, 1, 0]);
    }

    #[test]
    fn without_a_warning_a_machine_on_disk_has_room_to_catch_up() {
        // Each volume has these MiB in all, and these in the machine's files.
        let warns = |volumes: &[(u64, u64)]| {
            let mut budget = Budget::new(None, None);
            let space = |&(size, machine): &(u64, u64)| Space {
                room: (size - machine) * MIB,
                machine: machine * MIB,
                other: 0,
            };
            budget.on_measured(volumes.iter().map(space).collect());
            budget.shortage().is_some()
        };
        assert!(warns(&[(480, 180)]) && warns(&[(30_000, 10_000)]) && !warns(&[(30_000, 9_900)]));
        assert!(!warns(&[(1_100, 0), (2_000, 1_000)]));
        assert!(warns(&[(990, 0), (2_000, 1_000)]) && warns(&[(1_100, 0), (1_900, 1_000)]));
    }

    #[test]
    fn a_peer_loses_its_entries_only_if_the_log_stays_above_the_ceiling() {
        let (mut budget, first) = review(1_000, &[(0, 450)]);
        let keeps = |budget: &mut Budget, log| {
            budget.on_written(log * MIB, Some(false));
            budget.review(Vec::new(), 1).keeps_for_peers
        };
        budget.on_snapshot_begun();
        assert!(first.keeps_for_peers && !keeps(&mut budget, 450));
        budget.on_snapshot_ended();
        assert_eq!([450, 450, 350, 350].map(|log| keeps(&mut budget, log)), [true, false, true, true]);
    }

    #[test]
    fn without_a_warning_a_snapshot_fits_even_if_the_state_has_grown_by_a_full_log() {
        for volume in (400..20_000).step_by(997) {
            for state in (0..volume).step_by(13) {
                let (budget, _) = review(volume, &[(state, 0)]);
                let log = budget.ceiling() / MIB + 16;
                assert!(budget.shortage().is_some() || 2 * (state + log) <= volume, "{state} of {volume}");
            }
        }
    }

    #[test]
    fn a_state_at_the_capacity_has_room_for_its_next_snapshot_beside_a_full_log() {
        assert_eq!(Budget::new(None, None).capacity(), u64::MAX);
        for volume in (160..20_000).step_by(97) {
            let state = review(volume, &[]).0.capacity() / MIB;
            let log = review(volume, &[(state, 0)]).0.ceiling() / MIB + 16;
            assert!(2 * state + log <= volume, "{state} of {volume}");
            // A volume of the planned size is never the limit.
            assert!(4 * state + 256 > volume, "{state} of {volume}");
        }
    }

    #[test]
    fn a_growing_store_warns_while_its_next_snapshot_still_fits() {
        for volume in (240..20_000).step_by(97) {
            let mut state = 0;
            while let (budget, _) = review(volume, &[(state, 0)])
                && budget.shortage().is_none()
            {
                let log = budget.bytes() / MIB;
                assert!(state + (state + log) + budget.ceiling() / MIB <= volume);
                state += log;
            }
            assert!(4 * state + 240 > volume && 2 * state + state / 4 < volume, "{state} of {volume}");
        }
    }
}
