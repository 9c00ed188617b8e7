//! Checks the responses about one lease: it ends neither early nor late, and together with its key.

use super::uptime::Uptime;

const SECOND: u64 = 1_000_000;
/// The longest uptime for which a lease may outlast its time.
const LATE: u64 = 2 * SECOND;
/// The most by which a reported time may be too short: it is rounded down, and its clock moves in steps.
const ROUNDING: u64 = 2 * SECOND;

/// A response about a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Seen {
    /// The lease was granted or renewed.
    Renewed,
    /// A renewal got no response. It may take effect at any later time.
    MaybeRenewed,
    /// The lease has this many seconds left. This is no promise, because the lease clock lags behind.
    Left(u64),
    /// The lease's key exists.
    Key,
    /// The lease doesn't exist, or its key doesn't.
    Gone,
}

/// A call about a lease. One call ends before the next one starts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) seen: Seen,
    /// The times of the call's start and end, in microseconds.
    pub(super) from: u64,
    pub(super) to: u64,
}

/// Checks the calls about a lease of `ttl` seconds, starting with its grant.
///
/// # Errors
/// Returns the first broken promise.
pub(super) fn check(ttl: u64, steps: &[Step], uptime: &Uptime) -> Result<(), String> {
    // The last confirmed renewal allows no end before `promised`, and its call ended at `renewed`.
    let (mut promised, mut renewed, mut unknown, mut is_gone) = (0, 0, 0, false);
    for step in steps {
        let wrong = |why: &str, micros: u64| {
            Err(format!("a lease of {ttl} s {why} by at least {} ms: {step:?}", micros / 1_000))
        };
        let left = match step.seen {
            Seen::MaybeRenewed => {
                unknown += 1;
                continue;
            }
            Seen::Gone if step.to < promised => return wrong("ended early", promised - step.to),
            Seen::Gone => {
                is_gone = true;
                continue;
            }
            _ if is_gone => {
                return Err(format!("a lease or its key exists after its reported end: {step:?}"));
            }
            Seen::Renewed => {
                (promised, renewed) = (step.from + ttl * SECOND, step.to);
                ttl * SECOND
            }
            Seen::Left(seconds) if seconds > ttl => return wrong("has grown", (seconds - ttl) * SECOND),
            Seen::Left(seconds) if step.to + seconds * SECOND + ROUNDING < promised => {
                return wrong("has lost time", promised - step.to - (seconds + 1) * SECOND);
            }
            Seen::Left(seconds) => seconds * SECOND,
            Seen::Key => 0,
        };
        // Each renewal without a response may have arrived just before the lease would have ended.
        let (lasts, limit) =
            (uptime.between(renewed, step.from) + left, (unknown + 1) * (ttl * SECOND + LATE));
        if lasts > limit {
            return wrong("outlasts its time", lasts - limit + LATE);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::Seen::{Gone, Key, Left, MaybeRenewed, Renewed};
    use super::*;

    /// Checks a lease of 10 s that is granted at time 0. Times are in seconds, and each call takes 1 ms.
    fn run(steps: &[(u64, Seen)], up_from: u64) -> Result<(), String> {
        let step =
            |(at, seen): &(u64, Seen)| Step { seen: *seen, from: at * SECOND, to: at * SECOND + 1_000 };
        let steps: Vec<Step> = [(0, Renewed)].iter().chain(steps).map(step).collect();
        check(10, &steps, &Uptime::of(up_from * SECOND..u64::MAX))
    }

    #[test]
    fn kept_promises_are_accepted() {
        for (steps, up_from) in [
            (&[(1, Left(8)), (5, Renewed), (14, Left(0)), (17, Key), (17, Gone), (18, Gone)][..], 0),
            (&[(10, Gone)], 0),
            // Time without a leader doesn't count.
            (&[(30, Left(10)), (42, Key), (43, Gone)], 30),
            (&[(1, MaybeRenewed), (2, Renewed), (26, Key)], 0),
            (&[(5, MaybeRenewed), (10, Gone)], 0),
        ] {
            assert_eq!(run(steps, up_from), Ok(()), "{steps:?}");
        }
    }

    #[test]
    fn broken_promises_are_refused() {
        for (steps, why) in [
            (&[(9, Gone)][..], "ended early"),
            // The renewal was confirmed, but not made.
            (&[(5, Renewed), (11, Gone)], "ended early"),
            (&[(5, Renewed), (6, Left(4))], "has lost time"),
            (&[(0, Left(11))], "has grown"),
            (&[(13, Key)], "outlasts its time"),
            (&[(1, MaybeRenewed), (25, Key)], "outlasts its time"),
            // A new leader has given the full time again.
            (&[(5, Left(10))], "outlasts its time"),
            (&[(10, Gone), (10, Key)], "after its reported end"),
            (&[(10, Gone), (11, Renewed)], "after its reported end"),
        ] {
            let error = run(steps, 0).unwrap_err();
            assert!(error.contains(why), "{steps:?}: {error}");
        }
    }
}
