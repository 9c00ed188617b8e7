//! The timers of a node. Time is measured in ticks, which the caller counts out.

#[cfg(test)]
mod tests;

use core::hash::{Hash, Hasher};

use super::rng::Rng;

/// The timers of a node (§5.2).
///
/// While nothing is due, a tick costs one comparison: the clock sleeps until the first tick at which the role
/// may have something to do. Waking too early costs little, but it must never wake too late. So code that
/// brings a deadline forward calls [`wake`](Clock::wake).
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    /// Ticks since the node started.
    now: u64,
    /// The first tick at which something may be due.
    sleeps_until: u64,
    /// The start of the election timer: the tick of the last contact with the leader, of the last vote or of
    /// the last campaign. On a leader, the tick of its last quorum check.
    election_since: u64,
    /// The number of ticks from `election_since` until the node campaigns.
    election_timeout: u32,
    election_ticks: u32,
    /// Whether the caller has chosen `election_timeout`.
    is_chosen: bool,
}

/// Leaves out how long the clock sleeps, which doesn't influence the node's behaviour.
impl Hash for Clock {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let Clock { now, sleeps_until: _, election_since, election_timeout, election_ticks, is_chosen } =
            self;
        (now, election_since, election_timeout, election_ticks, is_chosen).hash(state);
    }
}

impl Clock {
    pub(crate) fn new(election_ticks: u32, rng: &mut Rng) -> Clock {
        let mut clock = Clock {
            now: 0,
            sleeps_until: 0,
            election_since: 0,
            election_timeout: election_ticks,
            election_ticks,
            is_chosen: false,
        };
        clock.restart(rng);
        clock
    }

    /// Restarts the election timer with a new random timeout from `election_ticks .. 2 * election_ticks`.
    pub(crate) fn restart(&mut self, rng: &mut Rng) {
        self.election_since = self.now;
        self.is_chosen = false;
        self.draw(rng, self.election_ticks);
    }

    /// Draws one of the `count` shortest election timeouts, unless the caller has chosen the current one.
    pub(crate) fn draw(&mut self, rng: &mut Rng, count: u32) {
        if !self.is_chosen {
            self.election_timeout = self.election_ticks.saturating_add(rng.below(count));
        }
        self.wake();
    }

    /// Lets the election timer end with the next tick, or later if the node has just started.
    pub(crate) fn end_election_timeout(&mut self) {
        self.election_since = self.now.saturating_add(1).saturating_sub(u64::from(self.election_timeout));
    }

    /// Advances the time by one tick. Returns whether anything may be due.
    pub(crate) fn tick(&mut self) -> bool {
        self.now = self.now.saturating_add(1);
        self.now >= self.sleeps_until
    }

    /// Sleeps until `tick`, because nothing is due before it.
    pub(crate) fn sleep_until(&mut self, tick: u64) {
        self.sleeps_until = tick;
    }

    /// Wakes the clock, because something may be due at the next tick.
    pub(crate) fn wake(&mut self) {
        self.sleeps_until = 0;
    }

    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn sleeps_until(&self) -> u64 {
        self.sleeps_until
    }

    pub(crate) fn now(&self) -> u64 {
        self.now
    }

    /// Returns the number of ticks since the election timer started.
    pub(crate) fn election_elapsed(&self) -> u32 {
        u32::try_from(self.now.saturating_sub(self.election_since)).unwrap_or(u32::MAX)
    }

    pub(crate) fn election_timeout(&self) -> u32 {
        self.election_timeout
    }

    pub(crate) fn set_election_timeout(&mut self, ticks: u32) {
        self.election_timeout = ticks;
        self.is_chosen = true;
        self.wake();
    }

    /// Returns the configured election timeout, which is the shortest random one.
    pub(crate) fn election_ticks(&self) -> u32 {
        self.election_ticks
    }

    /// Returns the tick that was one election timeout ago.
    pub(crate) fn one_timeout_ago(&self) -> u64 {
        self.now.saturating_sub(u64::from(self.election_ticks))
    }

    /// Returns the tick at which the election timer was last restarted.
    pub(crate) fn election_since(&self) -> u64 {
        self.election_since
    }

    /// Restarts the election timer, with the same timeout.
    pub(crate) fn restart_election(&mut self) {
        self.election_since = self.now;
    }

    /// Returns the tick at which the node campaigns.
    pub(crate) fn election_at(&self) -> u64 {
        self.election_since.saturating_add(u64::from(self.election_timeout))
    }

    /// Returns whether it is time to campaign.
    pub(crate) fn election_due(&self) -> bool {
        self.now >= self.election_at()
    }

    /// Returns whether the election timer started less than the shortest election timeout ago.
    pub(crate) fn within_election_ticks(&self) -> bool {
        self.now < self.quorum_check_at()
    }

    /// Returns the tick at which a leader checks its quorum and gives up a leadership transfer.
    pub(crate) fn quorum_check_at(&self) -> u64 {
        self.election_since.wrapping_add(u64::from(self.election_ticks))
    }

    /// Returns whether that check is due. If so, restarts the timer.
    pub(crate) fn take_quorum_check_due(&mut self) -> bool {
        let due = self.now >= self.quorum_check_at();
        if due {
            self.election_since = self.now;
        }
        due
    }
}
