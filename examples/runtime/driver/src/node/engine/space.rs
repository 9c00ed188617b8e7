//! Carries out the decisions of the log's [budget](crate::node::files::budget), and warns of a full disk.

use std::sync::atomic::Ordering;

use slog::warn;

use super::Engine;
use crate::health::ProblemKind;
use crate::node::files::log_queue::LogTask;

impl Engine {
    pub(super) fn review_space(&mut self) {
        let Some(storage) = self.state.storage().filter(|_| self.budget.is_due()) else { return };
        let groups = &mut self.groups;
        let footprints = groups.all.values().map(|it| (it.id, it.driver.footprint())).collect();
        let plan = self.budget.review(footprints, groups.awake.len());
        storage.is_pressing.store(plan.is_pressing, Ordering::Relaxed);
        if plan.measures {
            storage.measure_soon();
        }
        for group in groups.all.values_mut() {
            group.driver.set_room(plan.room);
        }
        for id in plan.snapshots {
            groups.with(id, |group| group.driver.request_snapshot());
        }
        if let Some(mut trim) = plan.trim {
            let needed = |id| Some((id, groups.all.get_mut(&id)?.driver.kept_after()?));
            trim.needed_after
                .extend(groups.awake.iter().copied().filter(|_| plan.keeps_for_peers).filter_map(needed));
            storage.push(LogTask::Trim(trim));
        }
        self.warn_of_shortage();
    }

    pub(super) fn tick_budget(&mut self) {
        if let Some((bytes, left)) = self.budget.tick(self.now) {
            warn!(self.settings.log, "the files may have a quota, so the log is kept short";
                "bytes" => bytes, "next_try_in_s" => left.as_secs(),
                "remedy" => "under a quota, set max_disk_bytes (--max-disk-bytes); otherwise check the \
                    volume's inodes");
        }
    }

    /// The measure is the node's own data, because the volume may be shared.
    fn warn_of_shortage(&mut self) {
        let Some((used, free)) = self.budget.shortage() else {
            return self.problems.resolve(ProblemKind::DiskNearlyFull);
        };
        if !self.problems.has(ProblemKind::DiskNearlyFull) {
            warn!(self.settings.log, "the disk is nearly full"; "used" => used, "free" => free,
                "remedy" => "enlarge the volume, or delete data and take a snapshot");
        }
        let (id, used, free) = (self.own.id, used >> 20, free >> 20);
        let stated = self.settings.max_disk_bytes.map(|size| format!(" (stated as {} MiB)", size >> 20));
        let detail = format!(
            "the disk is nearly full: node {id} has {used} MiB in snapshots and state files, and only {free} \
             MiB for its growth, its log and its next snapshot; enlarge the volume{} or delete data, but never \
             log-* or snapshot-*",
            stated.unwrap_or_default()
        );
        self.problems.raise(ProblemKind::DiskNearlyFull, detail);
    }
}
