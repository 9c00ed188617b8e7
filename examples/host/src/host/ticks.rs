//! Counts the ticks that are due.

use std::time::Duration;

/// The most ticks that are counted at once.
const AT_ONCE: u32 = 10_000;
/// A node is behind while more groups than this are awake, and a turn has more messages than this.
const MANY_GROUPS: usize = 1_000;
const MANY_MESSAGES: usize = 64;

/// A clock that ticks at regular intervals. Its caller says what time it is: see [`uptime`].
#[derive(Debug)]
pub(super) struct Ticks {
    length: Duration,
    next: Duration,
    is_behind: bool,
    /// The ticks that the further groups haven't counted, and how often they were postponed.
    owed: u32,
    postponed: u32,
}

impl Ticks {
    /// Starts a clock whose first tick is due after `length`.
    pub(super) fn new(length: Duration, now: Duration) -> Ticks {
        Ticks { length, next: now.saturating_add(length), is_behind: false, owed: 0, postponed: 0 }
    }

    /// Returns the time until the next tick.
    pub(super) fn left(&self, now: Duration) -> Duration {
        self.next.saturating_sub(now)
    }

    /// Returns how many ticks have passed since the last call.
    pub(super) fn passed(&mut self, now: Duration) -> u32 {
        let mut passed = 0;
        while self.next <= now && passed < AT_ONCE {
            self.next = self.next.saturating_add(self.length);
            passed += 1;
        }
        self.next = self.next.max(now);
        passed
    }

    /// Notes the number of groups that are awake in a turn, and of its messages.
    pub(super) fn on_turn(&mut self, groups: usize, messages: usize) {
        self.is_behind = groups > MANY_GROUPS && messages > MANY_MESSAGES;
    }

    /// Takes the ticks that have [passed](Ticks::passed), and returns those that the groups without leases
    /// count now. A node that is behind handles its messages first, for about half an election `timeout`.
    /// Otherwise the ticks of thousands of groups would leave no time for their votes.
    pub(super) fn for_further_groups(&mut self, passed: u32, timeout: u64) -> u32 {
        self.owed += passed;
        self.postponed += u32::from(passed > 0);
        if self.is_behind && u64::from(self.postponed) < timeout / 2 && u64::from(self.owed) < timeout {
            return 0;
        }
        self.postponed = 0;
        std::mem::take(&mut self.owed)
    }
}

/// Returns the time since the machine was started, including the time that it has slept. A leader's lease
/// runs out while its machine sleeps, because the other nodes continue. So [`Instant`](std::time::Instant) can't
/// be used, which stands still in the meantime.
pub(super) fn uptime() -> Duration {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    let clock = rustix::time::ClockId::Boottime;
    // Elsewhere, this clock includes that time.
    #[cfg(not(any(target_os = "linux", target_os = "android")))]
    let clock = rustix::time::ClockId::Monotonic;
    rustix::time::clock_gettime(clock).try_into().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs itself again where the machine seems to have slept, if the system allows that.
    #[cfg(target_os = "linux")]
    #[test]
    fn the_uptime_includes_the_time_that_the_machine_has_slept() {
        const SLEPT: &str = "9999";
        let name = "host::ticks::tests::the_uptime_includes_the_time_that_the_machine_has_slept";
        if std::env::var_os("HAS_SLEPT").is_some() {
            let awake = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
            let asleep = uptime().saturating_sub(awake.try_into().unwrap());
            assert!(asleep > Duration::from_secs(9_000));
            return;
        }
        let again = |program: &std::ffi::OsStr, arguments: &[&str]| {
            let mut command = std::process::Command::new("unshare");
            command.args(["--user", "--map-root-user", "--time", "--boottime", SLEPT, "--fork"]);
            command
                .arg(program)
                .args(arguments)
                .env("HAS_SLEPT", "")
                .status()
                .is_ok_and(|status| status.success())
        };
        if again("true".as_ref(), &[]) {
            assert!(again(std::env::current_exe().unwrap().as_os_str(), &["--exact", name]));
        } else {
            eprintln!("SKIPPED: this needs the program unshare and time namespaces");
        }
    }

    #[test]
    fn many_groups_postpone_a_few_ticks_for_their_messages_and_lose_none() {
        let mut ticks = Ticks::new(Duration::from_millis(100), Duration::ZERO);
        ticks.on_turn(10_000, 200);
        assert_eq!(
            [1, 0, 1, 1, 1, 1, 50, 1].map(|passed| ticks.for_further_groups(passed, 10)),
            [0, 0, 0, 0, 0, 5, 50, 0]
        );
        ticks.on_turn(10_000, 3);
        assert_eq!(ticks.for_further_groups(0, 10), 1);
        ticks.on_turn(10, 200);
        assert_eq!(ticks.for_further_groups(1, 10), 1);
    }

    #[test]
    fn every_tick_is_counted_once_even_if_the_machine_has_slept() {
        let at = Duration::from_millis;
        let mut ticks = Ticks::new(at(100), at(1_000));
        assert_eq!((ticks.passed(at(1_099)), ticks.left(at(1_099))), (0, at(1)));
        assert_eq!((ticks.passed(at(1_130)), ticks.left(at(1_130))), (1, at(70)));
        assert_eq!((ticks.passed(at(31_120)), ticks.left(at(31_120))), (300, at(80)));
        // After a very long time, the exact number doesn't matter.
        let later = Duration::from_secs(1_000_000);
        assert_eq!((ticks.passed(later), ticks.passed(later)), (AT_ONCE, 1));
        assert_eq!(ticks.left(later), at(100));
    }
}
