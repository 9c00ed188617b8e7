//! Compares the costs of today's code with those of a release, in the same worlds.

use std::cmp::Ordering;

use cases::pairs::{Pair, Pairs, Trade, Verdict};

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

fn pair_up(today: &Records, release: &Records) -> Pairs {
    let mut pairs = Pairs::default();
    for (seed, costs) in today {
        let (kind, _) = kinds::draw(*seed);
        for (name, own) in costs {
            let other = release[seed][name];
            pairs.record(
                kind,
                name,
                *seed,
                Pair { order: compare(*own, other), values: [own.value, other.value] },
            );
        }
    }
    pairs
}

/// Returns the seeds that both sides must run too, after this many further rounds.
pub(super) fn further_seeds(today: &Records, release: &Records, rounds: u32) -> Vec<u64> {
    pair_up(today, release).further_seeds(rounds, TRADES, |seed| vec![kinds::draw(seed).0.to_owned()])
}

/// Judges two runs of the same seeds. For a single world, the report has its values too.
pub(super) fn judge(today: &Records, release: &Records) -> Verdict {
    let mut values = String::new();
    if let Some((seed, costs)) = today.first_key_value().filter(|_| today.len() == 1) {
        for (name, own) in costs.iter().filter(|(name, own)| **own != release[seed][*name]) {
            values += &format!("{name}: {}, against {}\n", own.value, release[seed][name].value);
        }
        if !values.is_empty() {
            values += &format!("in {:?}\n", kinds::draw(*seed).1);
        }
    }
    let verdict = pair_up(today, release).judge(TRADES);
    Verdict { report: values + &verdict.report, ..verdict }
}
