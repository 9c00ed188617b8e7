//! Counts the ticks that are due.

use std::time::Duration;

/// The most ticks that are counted at once.
const AT_ONCE: u32 = 10_000;
/// A node is behind while more groups than this are awake, and a turn has more messages than this.
const MANY_GROUPS: usize = 1_000;
const MANY_MESSAGES: usize = 64;

/// A clock that ticks at regular intervals. Its caller says what time it is: see [`uptime`].
#[derive(Debug)]
pub(crate) struct Ticks {
    length: Duration,
    next: Duration,
    /// The number of messages since the last turn.
    messages: usize,
    is_behind: bool,
    /// The ticks that the further groups haven't counted, and how often they were postponed.
    owed: u32,
    postponed: u32,
}

impl Ticks {
    /// Starts a clock whose first tick is due after `length`.
    pub(crate) fn new(length: Duration, now: Duration) -> Ticks {
        Ticks {
            length,
            next: now.saturating_add(length),
            messages: 0,
            is_behind: false,
            owed: 0,
            postponed: 0,
        }
    }

    /// Returns the time of the next tick.
    pub(crate) fn next(&self) -> Duration {
        self.next
    }

    /// Returns how many ticks have passed since the last call.
    pub(crate) fn passed(&mut self, now: Duration) -> u32 {
        let mut passed = 0;
        while self.next <= now && passed < AT_ONCE {
            self.next = self.next.saturating_add(self.length);
            passed += 1;
        }
        if self.next <= now {
            self.next = now.saturating_add(self.length);
        }
        passed
    }

    pub(crate) fn on_message(&mut self) {
        self.messages += 1;
    }

    /// Notes the number of groups that are awake in a turn.
    pub(crate) fn on_turn(&mut self, groups: usize) {
        self.is_behind = std::mem::take(&mut self.messages) > MANY_MESSAGES && groups > MANY_GROUPS;
    }

    /// Takes the ticks that have [passed](Ticks::passed), and returns those that the groups without leases
    /// count now. A node that is behind handles its messages first, for about half an election `timeout`.
    /// Otherwise the ticks of thousands of groups would leave no time for their votes.
    pub(crate) fn for_further_groups(&mut self, passed: u32, timeout: u64) -> u32 {
        self.owed += passed;
        self.postponed += u32::from(passed > 0);
        if self.is_behind && u64::from(self.postponed) < timeout / 2 && u64::from(self.owed) < timeout {
            return 0;
        }
        self.postponed = 0;
        std::mem::take(&mut self.owed)
    }
}

/// Returns the time since the machine was started, including the time for which it was suspended. On
/// Windows, it counts from the first call.
///
/// A leader's lease must run out meanwhile, because the other nodes continue. An
/// [`Instant`](std::time::Instant) may stand still instead.
pub fn uptime() -> Duration {
    raft_disk::internal::platform::uptime()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs itself again where the machine seems to have slept, if the system allows that.
    #[cfg(target_os = "linux")]
    #[test]
    fn the_uptime_includes_the_time_that_the_machine_has_slept() {
        const SLEPT: &str = "9999";
        let name = "node::ticks::tests::the_uptime_includes_the_time_that_the_machine_has_slept";
        if std::env::var_os("HAS_SLEPT").is_some() {
            let awake = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
            let asleep = uptime().saturating_sub(awake.try_into().unwrap());
            assert!(asleep > Duration::from_secs(9_000));
            return;
        }
        let again = |program: &std::ffi::OsStr, arguments: &[&str]| {
            let mut command = std::process::Command::new("unshare");
            command.args(["--user", "--map-root-user", "--time", "--boottime", SLEPT, "--fork"]);
            command.arg(program).args(arguments).env("HAS_SLEPT", "").output()
        };
        if again("true".as_ref(), &[]).is_ok_and(|output| output.status.success()) {
            let output = again(std::env::current_exe().unwrap().as_os_str(), &["--exact", name]).unwrap();
            assert!(output.status.success(), "{output:?}");
        } else {
            eprintln!("SKIPPED: this needs the program unshare and time namespaces");
        }
    }

    #[test]
    fn many_groups_postpone_a_few_ticks_for_their_messages_and_lose_none() {
        let mut ticks = Ticks::new(Duration::from_millis(100), Duration::ZERO);
        ticks.messages = 200;
        ticks.on_turn(10_000);
        assert_eq!(
            [1, 0, 1, 1, 1, 1, 50, 1].map(|passed| ticks.for_further_groups(passed, 10)),
            [0, 0, 0, 0, 0, 5, 50, 0]
        );
        ticks.messages = 3;
        ticks.on_turn(10_000);
        assert_eq!(ticks.for_further_groups(0, 10), 1);
        ticks.messages = 200;
        ticks.on_turn(10);
        assert_eq!(ticks.for_further_groups(1, 10), 1);
    }

    #[test]
    fn every_tick_is_counted_once_even_if_the_machine_has_slept() {
        let at = Duration::from_millis;
        let mut ticks = Ticks::new(at(100), at(1_000));
        assert_eq!((ticks.passed(at(1_099)), ticks.next() - at(1_099)), (0, at(1)));
        assert_eq!((ticks.passed(at(1_130)), ticks.next() - at(1_130)), (1, at(70)));
        assert_eq!((ticks.passed(at(31_120)), ticks.next() - at(31_120)), (300, at(80)));
        // After a very long time, the exact number doesn't matter.
        let later = Duration::from_secs(1_000_000);
        assert_eq!((ticks.passed(later), ticks.passed(later)), (AT_ONCE, 0));
        assert_eq!(ticks.next() - later, at(100));
    }
}
