//! Compares the costs of today's code with those of a release, in the same worlds.

use std::cmp::Ordering;

use cases::pairs::{Pairs, Trade, Verdict};

use super::costs::{Cost, Records};
use super::kinds;

/// The losses against the last release that the changelog names. Empty this list at a release.
const TRADES: &[Trade] = &[];

/// Returns whether a cost is a tenth above or below the other, plus its slack.
fn compare(own: Cost, other: Cost) -> Ordering {
    let slack = own.slack.max(other.slack);
    let exceeds = |high: Cost, low: Cost| high.value > low.value + low.value / 10 + slack;
    exceeds(own, other).cmp(&exceeds(other, own))
}

/// Judges two runs of the same seeds. For a single world, the report has its values too.
pub(super) fn judge(today: &Records, release: &Records) -> Verdict {
    let (mut pairs, mut values) = (Pairs::default(), String::new());
    for (seed, costs) in today {
        let (kind, world) = kinds::draw(*seed);
        for (name, own) in costs {
            let other = release[seed][name];
            pairs.record(kind, name, *seed, compare(*own, other));
            if today.len() == 1 && *own != other {
                values += &format!("{name}: {}, against {}\n", own.value, other.value);
            }
        }
        if !values.is_empty() {
            values += &format!("in {world:?}\n");
        }
    }
    let verdict = pairs.judge(TRADES);
    Verdict { report: values + &verdict.report, ..verdict }
}
