//! Compares the costs of today's code with those of a release, in the same worlds.

use std::cmp::Ordering;

use cases::pairs::{Pairs, Trade, Verdict};

use super::costs::{Cost, Records};
use super::kinds;

/// The losses against the last release that the changelog names. Empty this list at a release.
const TRADES: &[Trade] = &[
    Trade {
        kinds: &["pool", "pool beside others"],
        costs: &["p99 of writes during", "p99 of writes after"],
        reason: "the writes of a pool wait and succeed again, instead of being refused early",
    },
    Trade {
        kinds: &["overload", "lasting overload"],
        costs: &["p99 of late writes"],
        reason: "a node probes whether its overload is over",
    },
    Trade {
        kinds: &["import on the leader", "import on a follower"],
        costs: &["p99 of late writes"],
        reason: "the import leaves the other nodes their share",
    },
    Trade {
        kinds: &["transfer"],
        costs: &["p99 of writes during", "p99 of writes after"],
        reason: "a slow leader doesn't return leadership to a drained node",
    },
];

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
