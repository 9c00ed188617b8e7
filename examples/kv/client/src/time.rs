//! Durations on the command line: `10s`, `500ms`, or only a number in the unit of the option.

use std::ops::RangeInclusive;
use std::time::Duration;

const DAY: u64 = 24 * 60 * 60 * 1_000;

/// Parses a duration, in which a bare number counts units of `unit` milliseconds. Returns milliseconds.
fn parse(text: &str, unit: u64) -> Result<u64, String> {
    if let Ok(number) = text.parse::<u64>() {
        return Ok(number.saturating_mul(unit));
    }
    match humantime::parse_duration(text) {
        Ok(time) if time.subsec_nanos() % 1_000_000 != 0 => Err("must be whole milliseconds".to_owned()),
        // The largest number exceeds any limit.
        Ok(time) => Ok(time.as_millis().try_into().unwrap_or(u64::MAX)),
        Err(humantime::DurationError::NumberOverflow) => Ok(u64::MAX),
        Err(_) => Err(format!("`{text}` is not of the form 10s, 500ms or 2m")),
    }
}

/// Parses the value of an option whose unit is the second.
///
/// # Errors
/// Returns an error if it isn't a duration, is zero, or exceeds a day.
pub fn seconds(text: &str) -> Result<Duration, String> {
    match parse(text, 1_000)? {
        0 => Err("must be greater than zero".to_owned()),
        millis @ ..=DAY => Ok(Duration::from_millis(millis)),
        _ => Err("must not exceed one day".to_owned()),
    }
}

/// Creates the parser of an option whose unit is the millisecond, with these limits.
pub fn millis(
    limits: RangeInclusive<u64>,
) -> impl Fn(&str) -> Result<u64, String> + Clone + Send + Sync + 'static {
    move |text| match parse(text, 1)? {
        millis if limits.contains(&millis) => Ok(millis),
        _ => Err(format!("must be from {} to {} ms", limits.start(), limits.end())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_has_a_unit_or_that_of_the_option() {
        for (text, as_seconds, as_millis) in [
            ("10s", 10_000, 10_000),
            ("500ms", 500, 500),
            ("2m", 120_000, 120_000),
            ("3", 3_000, 3),
            ("3 s", 3_000, 3_000),
            ("1.5s", 1_500, 1_500),
            ("1m 30s", 90_000, 90_000),
            ("1440m", DAY, DAY),
        ] {
            assert_eq!(seconds(text), Ok(Duration::from_millis(as_seconds)), "{text}");
            assert_eq!(millis(1..=DAY)(text), Ok(as_millis), "{text}");
        }
    }

    #[test]
    fn other_durations_are_refused_with_the_reason() {
        for text in ["", "s", "-1s", "1,5s", "10 parsecs"] {
            let reason = Err(format!("`{text}` is not of the form 10s, 500ms or 2m"));
            assert_eq!(seconds(text).map(drop), reason);
            assert_eq!(millis(1..=5)(text).map(drop), reason);
        }
        assert_eq!(seconds("1500us"), Err("must be whole milliseconds".to_owned()));
        assert_eq!(seconds("0ms"), Err("must be greater than zero".to_owned()));
        for text in ["1441m", "18446744073709551615m", "99999999999999999999"] {
            assert_eq!(seconds(text), Err("must not exceed one day".to_owned()), "{text}");
        }
        for text in ["0", "6", "1s", "99999999999999999999"] {
            assert_eq!(millis(1..=5)(text), Err("must be from 1 to 5 ms".to_owned()), "{text}");
        }
    }
}
