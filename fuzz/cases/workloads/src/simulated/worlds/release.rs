//! Compares the core with its last release, in pairs of trials that share a world and their luck.
//!
//! Unchanged code gives equal pairs. So small losses count here, if a kind of world has clearly more of them
//! than gains.

use std::cmp::Ordering;

use cases::pairs::{Pair, Trade};

use super::judge::Trials;
use super::measures::{Costs, MEASURES, Measure, PHASES, Phase};

/// The losses that the next release accepts, and that its changelog names. Empty this list at a release.
pub(super) const TRADES: &[Trade] = &[];

/// Compares each cost of today's core with the release's. Two pairs of trials must agree, because a
/// difference in only one is luck.
pub(super) fn compare(own: &mut Trials<'_>, release: &mut Trials<'_>) -> Vec<(String, Pair)> {
    let first = [own.first(1)[0], release.first(1)[0]];
    let mut found = unequal(&first[0], &first[1]);
    if !found.is_empty() {
        let again = unequal(&own.first(2)[1], &release.first(2)[1]);
        found.retain(|it| again.contains(it));
    }
    let pair = |phase, measure| {
        let order =
            found.iter().find(|it| (it.0, it.1) == (phase, measure)).map_or(Ordering::Equal, |it| it.2);
        // A jam counts as a trace, and would outweigh all other values.
        let values = first.map(|it| if first.contains(&Costs::JAMMED) { 0 } else { it.get(phase, measure) });
        (format!("{phase:?} {measure:?}"), Pair { order, values })
    };
    PHASES.into_iter().flat_map(|phase| MEASURES.map(|measure| pair(phase, measure))).collect()
}

/// Returns the costs that are higher on one side, by a fifth plus the measure's resolution. The side that
/// pauses longer has more entries in memory, so its reads of the storage don't compare.
fn unequal(own: &Costs, other: &Costs) -> Vec<(Phase, Measure, Ordering)> {
    let mut found = Vec::new();
    for phase in PHASES {
        let compare = |measure: Measure| {
            let (own, other) = (own.get(phase, measure), other.get(phase, measure));
            let (low, high) = (own.min(other), own.max(other));
            (high >= low + low / 5 + measure.resolution()).then(|| own.cmp(&other))
        };
        for measure in MEASURES {
            let Some(order) = compare(measure) else { continue };
            if measure != Measure::StorageReads || compare(Measure::PausedTime) != Some(order.reverse()) {
                found.push((phase, measure, order));
            }
        }
    }
    found
}
