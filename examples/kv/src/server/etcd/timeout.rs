//! The header `grpc-timeout`, in which a client says how long it waits.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use raft_etcd::Error;

use crate::server::service::by_deadline;

/// The time that is left for the reply: this share of the client's, up to a limit.
const REPLY_DIVISOR: u32 = 20;
const MAX_REPLY_TIME: Duration = Duration::from_millis(100);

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

/// Runs a call whose client gives up at this time, so that the node admits its writes by that deadline.
pub(super) async fn within<T>(
    client_deadline: Option<Instant>,
    call: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let reply_time = |end: Instant| (end.duration_since(Instant::now()) / REPLY_DIVISOR).min(MAX_REPLY_TIME);
    let deadline = client_deadline.map(|end| end - reply_time(end));
    let result = by_deadline(deadline, call).await;
    if let Some(end) = client_deadline.filter(|_| result.as_ref().is_err_and(|it| *it == Error::TIMEOUT)) {
        // Programs expect the error of their own deadline, and this one says no more.
        sleep_until(end.min(Instant::now() + MAX_REPLY_TIME)).await;
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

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
