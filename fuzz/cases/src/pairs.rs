//! Compares today's code with a release, in pairs of runs that share a world.
//!
//! A change of timing is luckier in some worlds and unluckier in others. So no single pair decides. Instead,
//! a sign test asks whether the worse pairs outnumber the better by more than chance explains. Unchanged code
//! gives equal pairs, so no limit depends on earlier results.
//!
//! Each kind of world and each cost has a count of its own, because a gain in one doesn't pay for a loss in
//! another.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt::Write;

/// The chance below which a count is no accident. A run has hundreds of counts, so it must be small. It takes
/// 10 worse pairs against none, 16 against 2, or 27 against 8.
const SIGNIFICANCE: f64 = 0.001;
/// The number of seeds that a report gives for a count.
const EXAMPLES: usize = 5;

/// A loss that a release accepts for a gain elsewhere. The changelog names it too.
#[derive(Clone, Copy, Debug)]
pub struct Trade {
    /// The kinds of world that pay.
    pub kinds: &'static [&'static str],
    /// The costs that rise in them.
    pub costs: &'static [&'static str],
    /// What users get in return.
    pub reason: &'static str,
}

/// The seeds of the worlds in which a cost is clearly higher than with the release, and clearly lower.
#[derive(Debug, Default)]
struct Count {
    worse: Vec<u64>,
    better: Vec<u64>,
}

/// The unequal pairs of one comparison, by kind of world and by cost.
#[derive(Debug, Default)]
pub struct Pairs {
    counts: BTreeMap<(String, String), Count>,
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
    /// Notes how today's `cost` compares with the release's in one world. `Greater` means clearly worse. A
    /// world may belong to several kinds.
    pub fn record(&mut self, kind: &str, cost: &str, seed: u64, today: Ordering) {
        let key = || (kind.to_owned(), cost.to_owned());
        match today {
            Ordering::Greater => self.counts.entry(key()).or_default().worse.push(seed),
            Ordering::Less => self.counts.entry(key()).or_default().better.push(seed),
            Ordering::Equal => {}
        }
    }

    /// Returns the losses that none of the `trades` accepts.
    pub fn judge(&self, trades: &[Trade]) -> Verdict {
        let mut verdict = Verdict { losses: Vec::new(), report: String::new() };
        for ((kind, cost), Count { worse, better }) in &self.counts {
            let mut line = format!("{kind}, {cost}: {} worse, {} better", worse.len(), better.len());
            if !worse.is_empty() {
                let mut seeds = worse.clone();
                seeds.sort_unstable();
                seeds.truncate(EXAMPLES);
                let _ = write!(line, "; worse in {seeds:?}");
            }
            if chance(worse.len(), better.len()) < SIGNIFICANCE {
                let accepts = |it: &&Trade| it.kinds.contains(&&**kind) && it.costs.contains(&&**cost);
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
        for (count, today) in counts {
            (0..count).for_each(|seed| pairs.record(kind, cost, seed, today));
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
    fn a_trade_accepts_only_the_kinds_and_costs_that_it_names() {
        let mut pairs = Pairs::default();
        for (kind, cost) in [("flood", "pause"), ("flood", "bytes"), ("burst", "pause")] {
            add(&mut pairs, kind, cost, [12, 0, 0]);
        }
        let trade = Trade { kinds: &["flood"], costs: &["pause"], reason: "writes double" };
        let Verdict { losses, report } = pairs.judge(&[trade]);
        assert!(losses.len() == 2 && !losses.contains(&("flood".to_owned(), "pause".to_owned())));
        assert!(report.contains("TRADE flood, pause: 12 worse, 0 better") && report.contains(trade.reason));
    }
}
