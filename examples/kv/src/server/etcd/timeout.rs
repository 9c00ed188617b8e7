//! The header `grpc-timeout`, in which a client says how long it waits.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use raft_etcd::{Code, Error};

/// The time that is left for the reply: this share of the client's, up to a limit.
const REPLY_DIVISOR: u32 = 20;
const MAX_REPLY_TIME: Duration = Duration::from_millis(100);
/// The time before its deadline from which raft-host begins no further attempt of a request.
const EARLY_END: Duration = Duration::from_millis(20);

/// Reads up to eight digits and a unit. Returns `None` for anything else, which then sets no limit.
pub(super) fn parse(value: &[u8]) -> Option<Duration> {
    let (unit, digits) = value.split_last()?;
    if digits.len() > 8 || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let number: u64 = str::from_utf8(digits).ok()?.parse().ok()?;
    match unit {
        b'H' => Some(Duration::from_secs(3_600 * number)),
        b'M' => Some(Duration::from_secs(60 * number)),
        b'S' => Some(Duration::from_secs(number)),
        b'm' => Some(Duration::from_millis(number)),
        b'u' => Some(Duration::from_micros(number)),
        b'n' => Some(Duration::from_nanos(number)),
        _ => None,
    }
}

/// The limit of a call whose client has a deadline.
#[derive(Clone, Copy)]
pub(super) struct ClientDeadline {
    /// The time at which the client gives up.
    end: Instant,
    reply_time: Duration,
}

impl ClientDeadline {
    /// Returns the limit of a call that arrives now, and whose client waits for this long.
    pub(super) fn after(time: Duration) -> ClientDeadline {
        ClientDeadline { end: Instant::now() + time, reply_time: (time / REPLY_DIVISOR).min(MAX_REPLY_TIME) }
    }

    /// Returns the time by which the call's steps must end, so that a refusal still reaches the client.
    pub(super) fn for_steps(self) -> Instant {
        self.end - self.reply_time
    }

    /// Returns whether an error at this time only says that the client's time has run out. Some steps end a
    /// moment early, because their next attempt would come too late.
    fn explains(self, error: &Error, now: Instant) -> bool {
        error.code == Code::Unavailable && now + self.reply_time.max(EARLY_END) >= self.for_steps()
    }
}

/// Replaces the error of a call that has run into its client's deadline. Clients repeat a call on another
/// node after `UNAVAILABLE`, and would apply a slow write twice.
pub(super) async fn conclude<T>(
    deadline: Option<ClientDeadline>,
    result: Result<T, Error>,
) -> Result<T, Error> {
    let Err(error) = result else { return result };
    let Some(deadline) = deadline.filter(|it| it.explains(&error, Instant::now())) else { return Err(error) };
    // A client that still has time would take this status for that of one attempt, and make another.
    sleep_until(deadline.end).await;
    Err(Error::DEADLINE_EXCEEDED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_call_that_is_unavailable_at_the_end_of_its_time_has_exceeded_it() {
        let deadline = ClientDeadline::after(Duration::from_secs(2));
        let explains = |error, left| deadline.explains(error, deadline.end - Duration::from_millis(left));
        for error in &[Error::TIMEOUT, Error::TIMEOUT_LEADER_FAILED, Error::NO_LEADER] {
            assert_eq!([1_000, 150, 100, 0].map(|left| explains(error, left)), [false, true, true, true]);
        }
        assert!(!deadline.explains(&Error::TOO_MANY_REQUESTS, deadline.end));
        let hasty = ClientDeadline::after(Duration::from_millis(200));
        assert!(hasty.explains(&Error::NO_LEADER, hasty.for_steps() - EARLY_END));
    }

    #[test]
    fn a_timeout_has_up_to_eight_digits_and_a_unit() {
        for text in ["2S", "2000m", "2000000u", "00000002S"] {
            assert_eq!(parse(text.as_bytes()), Some(Duration::from_secs(2)), "{text}");
        }
        assert_eq!(parse(b"99999999H"), Some(Duration::from_secs(99_999_999 * 3_600)));
        for text in ["", "S", "2", "2s", "+2S", "-2S", "2.5S", " 2S", "123456789n", "2\u{e4}"] {
            assert_eq!(parse(text.as_bytes()), None, "{text}");
        }
    }
}
