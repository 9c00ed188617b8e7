//! Compares today's code with a release, in pairs of runs that share a world.
//!
//! A change of timing is luckier in some worlds and unluckier in others. So no single pair decides. Instead,
//! a sign test asks whether the worse pairs outnumber the better by more than chance explains. Unchanged code
//! gives equal pairs, so no limit depends on earlier results.
//!
//! Each kind of world and each cost has a count of its own, because a gain in one doesn't pay for a loss in
//! another.
//!
//! A rare kind has too few worlds for the test. So a count that *leans* towards worse gets twice the worlds,
//! again and again. In each round it must lean three times as clearly, until it is a loss or has passed.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// The chance below which a count is no accident. A run has hundreds of counts, so it must be small. It takes
/// 10 worse pairs against none, 16 against 2, or 27 against 8.
const SIGNIFICANCE: f64 = 0.001;
/// The chance below which a count leans in the first round. It takes 4 worse pairs against none.
const LEANING: f64 = 0.1;
/// The number of seeds that a report gives for a count.
const EXAMPLES: usize = 5;

/// A loss that a release accepts for a gain elsewhere. The changelog names it too.
#[derive(Clone, Copy, Debug)]
pub struct Trade {
    /// The kinds of world that pay.
    pub kinds: &'static [&'static str],
    /// The costs that rise in them.
    pub costs: &'static [&'static str],
    /// The factor by which each of them may rise, summed over the worlds of a kind.
    pub ceiling: f64,
    /// What users get in return.
    pub reason: &'static str,
}

/// The seeds of the worlds in which a cost is clearly higher than with the release, and clearly lower.
#[derive(Debug, Default)]
struct Count {
    worse: Vec<u64>,
    better: Vec<u64>,
    /// The cost in all worlds, today and with the release.
    sums: [f64; 2],
}

/// One cost in one world.
#[derive(Clone, Copy, Debug)]
pub struct Pair {
    /// How today's value compares with the release's. `Greater` means clearly worse.
    pub order: Ordering,
    /// Today's value and the release's.
    pub values: [u64; 2],
}

/// The pairs of one comparison, by kind of world and by cost.
#[derive(Debug, Default)]
pub struct Pairs {
    counts: BTreeMap<(String, String), Count>,
    /// The seeds of each kind.
    worlds: BTreeMap<String, BTreeSet<u64>>,
}

/// The result of a comparison.
#[derive(Debug)]
pub struct Verdict {
    /// The kinds and costs in which the worse pairs clearly outnumber the better, and no trade says why.
    pub losses: Vec<(String, String)>,
    /// One line for each kind and cost that has unequal pairs.
    pub report: String,
}

impl Pairs {
    /// Notes a cost in one world. A world may belong to several kinds.
    pub fn record(&mut self, kind: &str, cost: &str, seed: u64, Pair { order, values }: Pair) {
        self.worlds.entry(kind.to_owned()).or_default().insert(seed);
        let count = self.counts.entry((kind.to_owned(), cost.to_owned())).or_default();
        count.sums.iter_mut().zip(values).for_each(|(sum, value)| *sum += value as f64);
        match order {
            Ordering::Greater => count.worse.push(seed),
            Ordering::Less => count.better.push(seed),
            Ordering::Equal => {}
        }
    }

    /// Returns the seeds that double the worlds of each kind which leans after this many further rounds. They
    /// follow all recorded seeds, and `kinds` returns the kinds of one. There are none once the comparison
    /// is decided, which the first loss does too.
    pub fn further_seeds(
        &self,
        rounds: u32,
        trades: &[Trade],
        kinds: impl Fn(u64) -> Vec<String>,
    ) -> Vec<u64> {
        if !self.judge(trades).losses.is_empty() {
            return Vec::new();
        }
        let leaning = SIGNIFICANCE..LEANING / f64::from(3_u32.saturating_pow(rounds));
        let mut wanted = BTreeMap::new();
        for ((kind, _), count) in &self.counts {
            if leaning.contains(&chance(count.worse.len(), count.better.len())) {
                wanted.insert(kind, self.worlds_of(kind));
            }
        }
        let (mut seeds, mut seed) = (Vec::new(), self.worlds.values().flatten().copied().max().unwrap_or(0));
        while !wanted.is_empty() {
            seed = seed.wrapping_add(1);
            let kinds = kinds(seed);
            if wanted.keys().any(|kind| kinds.contains(kind)) {
                seeds.push(seed);
            }
            wanted.retain(|kind, left| {
                *left = left.saturating_sub(usize::from(kinds.contains(kind)));
                *left > 0
            });
        }
        seeds
    }

    fn worlds_of(&self, kind: &str) -> usize {
        self.worlds.get(kind).map_or(0, BTreeSet::len)
    }

    /// Returns the losses that none of the `trades` accepts.
    pub fn judge(&self, trades: &[Trade]) -> Verdict {
        let mut verdict = Verdict { losses: Vec::new(), report: String::new() };
        for ((kind, cost), Count { worse, better, sums: [today, release] }) in &self.counts {
            if worse.is_empty() && better.is_empty() {
                continue;
            }
            let (worlds, factor) = (self.worlds_of(kind), today / release);
            let mut line = format!(
                "{kind}, {cost}: {} worse, {} better, of {worlds}; {factor:.2} times in all",
                worse.len(),
                better.len()
            );
            if !worse.is_empty() {
                let mut seeds = worse.clone();
                seeds.sort_unstable();
                seeds.truncate(EXAMPLES);
                let _ = write!(line, "; worse in {seeds:?}");
            }
            if chance(worse.len(), better.len()) < SIGNIFICANCE {
                let accepts = |it: &&Trade| {
                    it.kinds.contains(&&**kind) && it.costs.contains(&&**cost) && factor <= it.ceiling
                };
                line = match trades.iter().find(accepts) {
                    Some(trade) => format!("TRADE {line}, because {}", trade.reason),
                    None => {
                        verdict.losses.push((kind.clone(), cost.clone()));
                        format!("LOSS {line}")
                    }
                };
            }
            let _ = writeln!(verdict.report, "{line}");
        }
        verdict
    }
}

/// Runs the worlds of these seeds on all processors, and shows the progress.
///
/// # Panics
/// Panics if `run` does.
pub fn for_each_world(seeds: &[u64], run: impl Fn(u64) + Sync) {
    let begun = AtomicUsize::new(0);
    let work = || loop {
        let position = begun.fetch_add(1, Relaxed);
        let Some(seed) = seeds.get(position) else { break };
        if position > 0 && position.is_multiple_of(100) {
            eprintln!("{position} of {} worlds", seeds.len());
        }
        run(*seed);
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
}

/// Returns the chance that a fair coin splits so many pairs this unevenly towards the worse, or more so.
fn chance(worse: usize, better: usize) -> f64 {
    let pairs = worse as f64 + better as f64;
    // Logarithms, because the chance of one outcome underflows from about a thousand pairs.
    let mut log_chance = pairs * 0.5_f64.ln();
    let mut sum = 0.0;
    for count in 0..=better {
        sum += log_chance.exp();
        log_chance += ((pairs - count as f64) / (count as f64 + 1.0)).ln();
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(pairs: &mut Pairs, kind: &str, cost: &str, [worse, better, equal]: [u64; 3]) {
        let counts = [(worse, Ordering::Greater), (better, Ordering::Less), (equal, Ordering::Equal)];
        let orders = counts.into_iter().flat_map(|(count, order)| (0..count).map(move |_| order));
        for (seed, order) in (0..).zip(orders) {
            let values = [10_u64.saturating_add_signed((order as i64).saturating_mul(5)), 10];
            pairs.record(kind, cost, seed, Pair { order, values });
        }
    }

    fn fails(worse: u64, better: u64) -> bool {
        let mut pairs = Pairs::default();
        add(&mut pairs, "kind", "cost", [worse, better, 1_000]);
        !pairs.judge(&[]).losses.is_empty()
    }

    #[test]
    fn the_worse_must_outnumber_the_better_by_more_than_chance() {
        for (worse, better) in [(10, 0), (16, 2), (27, 8), (3_000, 2_000)] {
            assert!(fails(worse, better), "{worse} against {better}");
        }
        for (worse, better) in [(0, 0), (9, 0), (15, 2), (26, 8), (0, 50), (2_050, 2_000)] {
            assert!(!fails(worse, better), "{worse} against {better}");
        }
    }

    #[test]
    fn a_gain_pays_for_no_loss_in_another_kind_or_cost() {
        let mut pairs = Pairs::default();
        add(&mut pairs, "flood", "pause", [12, 0, 0]);
        add(&mut pairs, "flood", "bytes", [0, 100, 0]);
        add(&mut pairs, "burst", "pause", [0, 100, 0]);
        assert_eq!(pairs.judge(&[]).losses, [("flood".to_owned(), "pause".to_owned())]);
    }

    #[test]
    fn a_kind_that_leans_gets_twice_the_worlds_until_it_is_decided() {
        let further = |worse, better, rounds| {
            let mut pairs = Pairs::default();
            add(&mut pairs, "odd", "pause", [worse, better, 20 - worse - better]);
            add(&mut pairs, "even", "pause", [0, 9, 0]);
            pairs.further_seeds(rounds, &[], |seed| vec![["even", "odd"][seed as usize % 2].to_owned()])
        };
        assert_eq!(further(9, 0, 0), Vec::from_iter((21..60).step_by(2)));
        for (worse, better, rounds) in [(4, 0, 0), (6, 1, 0), (5, 0, 1), (9, 0, 3)] {
            assert_eq!(further(worse, better, rounds).len(), 20, "{worse} against {better}");
        }
        for (worse, better, rounds) in [(3, 0, 0), (4, 0, 1), (10, 0, 0), (9, 0, 4), (3, 9, 0)] {
            assert_eq!(further(worse, better, rounds), [0; 0], "{worse} against {better}");
        }
    }

    #[test]
    fn a_trade_accepts_only_the_kinds_and_costs_that_it_names_up_to_its_ceiling() {
        let mut pairs = Pairs::default();
        for (kind, cost) in [("flood", "pause"), ("flood", "bytes"), ("burst", "pause")] {
            add(&mut pairs, kind, cost, [12, 0, 0]);
        }
        let trade = Trade { kinds: &["flood"], costs: &["pause"], ceiling: 1.5, reason: "writes double" };
        assert_eq!(pairs.judge(&[Trade { ceiling: 1.4, ..trade }]).losses.len(), 3);
        let Verdict { losses, report } = pairs.judge(&[trade]);
        assert!(losses.len() == 2 && !losses.contains(&("flood".to_owned(), "pause".to_owned())));
        assert!(report.contains("TRADE flood, pause: 12 worse, 0 better") && report.contains(trade.reason));
    }
}
