//! The text of a run: options, then interventions with their simulated time in seconds.
//!
//! ```text
//! nodes=5,seed=7,pre_vote=0;1.2:drop=17;2.45:kill=2;2.45:write=color,blue
//! ```
//!
//! In a key or a value, `~2C` stands for the ASCII character with this code. Times never decrease.
//! `GET /lab/options` lists the options and the interventions.

use std::str::FromStr;

use super::intervention::Intervention;
use super::settings::{Change, LONGEST, Settings};

/// The longest text of a run, in bytes.
const LENGTH: usize = 8_192;
/// The most interventions in a run.
const MOST: usize = 300;

/// A run as data. The same run always happens in the same way.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Run {
    pub(super) settings: Settings,
    /// The interventions, each with its time in simulated milliseconds.
    pub(super) interventions: Vec<(u64, Intervention)>,
}

impl FromStr for Run {
    type Err = String;

    /// Parses a run. The error says where the problem is, and what to do.
    fn from_str(text: &str) -> Result<Run, String> {
        if text.len() > LENGTH {
            return Err(format!("the run has {} bytes (limit {LENGTH}); remove interventions", text.len()));
        }
        let mut run = Run::default();
        let mut position = 1;
        for part in text.split(';') {
            // An item that begins with a digit is an intervention. All others are options.
            let is_one = part.starts_with(|first: char| first.is_ascii_digit());
            let items = if is_one { vec![part] } else { part.split(',').collect() };
            for item in items {
                let parsed = if item.is_empty() { Ok(()) } else { run.parse(item) };
                parsed.map_err(|problem| format!("character {position}, `{}`: {problem}", shorten(item)))?;
                position += item.chars().count() + 1;
            }
        }
        run.settings.core.validate().map_err(|error| error.to_string())?;
        Ok(run)
    }
}

impl Run {
    fn parse(&mut self, item: &str) -> Result<(), String> {
        if !item.starts_with(|first: char| first.is_ascii_digit()) {
            if !self.interventions.is_empty() {
                return Err(
                    "options come before the first intervention; to change one later, use `set`".to_owned()
                );
            }
            let (name, value) = item.split_once('=').ok_or("write an option as `name=value`")?;
            self.settings.set(Change::parse(name, value)?);
            return Ok(());
        }
        let (time, what) = item.split_once(':').ok_or("write an intervention as `seconds:name=arguments`")?;
        let at = millis(time)?;
        if self.interventions.last().is_some_and(|(last, _)| *last > at) {
            return Err("an earlier intervention has a later time; sort them by time".to_owned());
        }
        if self.interventions.len() == MOST {
            return Err(format!("a run can have {MOST} interventions; remove some"));
        }
        self.interventions.push((at, Intervention::parse(what)?));
        Ok(())
    }
}

/// Parses a time in seconds. Returns milliseconds, rounded.
///
/// # Errors
/// Returns what is allowed.
pub(super) fn millis(text: &str) -> Result<u64, String> {
    let (seconds, decimals) = text.split_once('.').unwrap_or((text, ""));
    let digits = |text: &str| text.bytes().all(|digit| digit.is_ascii_digit());
    let number = text.parse::<f64>().ok().filter(|_| digits(seconds) && digits(decimals));
    let millis = number.map(|seconds| (seconds * 1e3).round() as u64);
    millis
        .filter(|time| *time <= LONGEST)
        .ok_or_else(|| format!("`{}` must be a time from 0 to {} seconds", shorten(text), LONGEST / 1_000))
}

/// Shortens text for an error message.
fn shorten(text: &str) -> String {
    const SHOWN: usize = 40;
    let mut shown: String = text.chars().take(SHOWN).collect();
    if shown.len() < text.len() {
        shown.push('…');
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lab::intervention::FORMS;

    #[test]
    fn every_intervention_can_be_written() {
        for form in FORMS {
            let names = ["OPTION,VALUE", "NODE", "TO", "NEW", "MS", "TICKS", "MESSAGE", "KEY", "VALUE"];
            let values = ["latency,5", "1", "2", "9", "100", "7", "3", "color", "blue"];
            let fill = |text: &str| {
                names
                    .iter()
                    .zip(values)
                    .fold(text.to_owned(), |text, (name, value)| text.replace(name, value))
            };
            let (needed, _) = form.arguments.split_once('[').unwrap_or((form.arguments, ""));
            for arguments in [needed.to_owned(), form.arguments.replace(['[', ']'], "")] {
                let run = format!("nodes=5;1.25:{}={}", form.name, fill(&arguments));
                let parsed = run.parse::<Run>().unwrap_or_else(|error| panic!("{run}: {error}"));
                assert_eq!(parsed.interventions.first().map(|(at, _)| *at), Some(1_250));
            }
        }
    }

    #[test]
    fn times_are_rounded_to_milliseconds() {
        for (text, expected) in
            [("0", 0), ("2.", 2_000), ("1.25", 1_250), ("1.6234199999996464", 1_623), ("299.9999", 300_000)]
        {
            assert_eq!(millis(text), Ok(expected), "{text}");
        }
    }

    #[test]
    fn errors_name_the_position_and_the_remedy() {
        let long = "x".repeat(LENGTH + 1);
        let many = "1:heal;".repeat(MOST + 1);
        for (text, expected) in [
            ("nodes=8", "character 1, `nodes=8`: `nodes` must be a number from 1 to 7, not `8`"),
            ("nodes=3,sed=1", "character 9, `sed=1`: there is no option `sed`; choose one of nodes, seed"),
            ("nodes", "write an option as `name=value`"),
            (
                "seed=1;2:kill=1;1:kill=2",
                "character 17, `1:kill=2`: an earlier intervention has a later time; sort",
            ),
            ("2:kil=1", "there is no intervention `kil`; choose one of kill, restart"),
            ("2:kill", "a node is missing; write `kill=NODE`"),
            ("2:kill=0", "`0` must be a node from 1 to 9; write `kill=NODE`"),
            ("2:kill=1,2", "`2` is too much; write `kill=NODE`"),
            ("2:write=a~8", "`~` must be followed by a code from `00` to `7F`"),
            (&format!("2:write={}", "长".repeat(33)), "keys and values must have at most 32 characters"),
            ("2:set=nodes,3", "`nodes` can't change during a run; set it at the beginning"),
            ("2", "write an intervention as `seconds:name=arguments`"),
            ("301:heal", "must be a time from 0 to 300 seconds"),
            ("1.x:heal", "`1.x` must be a time"),
            ("2:heal;nodes=3", "options come before the first intervention"),
            ("pre_vote=on", "`pre_vote` must be 1 (on) or 0 (off), not `on`"),
            ("election_ticks=2,heartbeat_ticks=2", "election_ticks must be greater than heartbeat_ticks"),
            (&long, "the run has 8193 bytes (limit 8192); remove interventions"),
            (&many, "a run can have 300 interventions; remove some"),
        ] {
            let error = text.parse::<Run>().unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
