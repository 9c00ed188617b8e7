//! Notices a state machine that is stuck, or that falls behind.

use raft_proto::Index;

use crate::applier::Activity;
use crate::parts::part::{Moment, Part};

/// The number of periods that the preparation of a snapshot for a peer may take. Only a leader has this task,
/// and its successor would have to begin again.
const OFFER_PERIODS: u64 = 60;

/// The state machine, as far as its progress tells. All times are in ticks.
#[derive(Debug, Default)]
pub(crate) struct MachineHealth {
    seen: Activity,
    /// The last time at which the machine was idle or had made progress.
    moved: u64,
    /// The last entry that the applier had got by then.
    applying: Index,
    /// A commit index that the machine hasn't reached yet, and its time.
    chased: (Index, u64),
    /// The time that the machine has needed for the previous such index, unless it has caught up since.
    last_chase: u64,
}

impl MachineHealth {
    /// Handles a tick. The applier has got the entries up to `handed`.
    pub(crate) fn observe(&mut self, activity: Activity, handed: Index, commit: Index, now: u64) {
        let activity = Activity { is_busy: activity.is_busy || activity.applied < handed, ..activity };
        if std::mem::replace(&mut self.seen, activity) != activity || !activity.is_busy {
            (self.moved, self.applying) = (now, handed);
        }
        if activity.applied >= self.chased.0 {
            self.last_chase = if activity.applied < commit { now.saturating_sub(self.chased.1) } else { 0 };
            self.chased = (commit, now);
        }
    }

    pub(crate) fn applying(&self) -> Index {
        self.applying
    }

    /// Returns the number of whole periods without progress.
    pub(crate) fn wait(&self, now: u64, period: u64) -> u64 {
        let allowed = if self.seen.is_offering { OFFER_PERIODS } else { 0 };
        (now.saturating_sub(self.moved) / period).saturating_sub(allowed)
    }

    /// Returns whether the machine is more than a period behind the commit index.
    pub(crate) fn is_lagging(&self, now: u64, period: u64) -> bool {
        now.saturating_sub(self.chased.1).max(self.last_chase) > period
    }
}

impl Part for MachineHealth {
    /// It times only work that keeps the group awake.
    fn needs_ticks(&self, _: &Moment) -> bool {
        false
    }
}
