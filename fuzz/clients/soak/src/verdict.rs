//! Decides whether the measurements of a run have levelled off.

use std::collections::BTreeMap;

/// The number of cycles in a run. All cycles have the same restarts and leaders, so they are comparable.
pub(crate) const CYCLES: usize = 20;
const QUARTER: usize = CYCLES / 4;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Quantity {
    Memory,
    Disk,
    Files,
    Threads,
    MedianLatency,
    TailLatency,
}

impl Quantity {
    fn name(self) -> &'static str {
        match self {
            Quantity::Memory => "memory (MiB)",
            Quantity::Disk => "disk (MiB)",
            Quantity::Files => "open files",
            Quantity::Threads => "threads",
            Quantity::MedianLatency => "p50 (ms)",
            Quantity::TailLatency => "p99 (ms)",
        }
    }

    /// Returns the highest level that still counts as equal to an earlier one.
    fn limit(self, node: u64, earlier: f64) -> f64 {
        match self {
            Quantity::Memory if node == 1 => earlier * 1.1,
            // The other nodes restart, and each new process settles at a different level.
            Quantity::Memory => earlier * 1.25,
            // Half of a log file.
            Quantity::Disk => earlier + 8.0,
            Quantity::Files | Quantity::Threads => earlier + 2.0,
            Quantity::MedianLatency => earlier * 1.5 + 0.5,
            Quantity::TailLatency => earlier * 2.0 + 10.0,
        }
    }

    /// Reduces the samples of a cycle to one value, which is NaN if there are none.
    fn of_cycle(self, samples: &[f64]) -> f64 {
        match self {
            Quantity::MedianLatency => percentile(samples.to_vec(), 50),
            Quantity::TailLatency => percentile(samples.to_vec(), 99),
            _ => samples.iter().sum::<f64>() / samples.len() as f64,
        }
    }
}

fn percentile(mut values: Vec<f64>, percent: usize) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() * percent / 100).copied().unwrap_or(f64::NAN)
}

/// All samples, by quantity, node and cycle.
#[derive(Default)]
pub(crate) struct Verdict(BTreeMap<Quantity, BTreeMap<u64, [Vec<f64>; CYCLES]>>);

impl Verdict {
    pub(crate) fn record(&mut self, cycle: usize, quantity: Quantity, node: u64, value: f64) {
        self.0.entry(quantity).or_default().entry(node).or_default()[cycle].push(value);
    }

    /// Returns a line with the values of all nodes in a cycle.
    pub(crate) fn progress(&self, cycle: usize) -> String {
        let parts = self.0.iter().map(|(quantity, nodes)| {
            let values = nodes.values().map(|cycles| format!("{:.1}", quantity.of_cycle(&cycles[cycle])));
            format!("{} {}", quantity.name(), values.collect::<Vec<_>>().join(" "))
        });
        parts.collect::<Vec<_>>().join("; ")
    }

    /// Returns the name of each series, the median cycle of each quarter, and the limit for the last quarter.
    /// The first quarter is the warm-up, so the second sets the limit.
    fn levels(&self) -> impl Iterator<Item = (String, [f64; 4], f64)> {
        self.0.iter().flat_map(|(quantity, nodes)| {
            nodes.iter().map(move |(node, cycles)| {
                let values = cycles.each_ref().map(|samples| quantity.of_cycle(samples));
                let levels = [0, 1, 2, 3].map(|n| percentile(values[n * QUARTER..][..QUARTER].to_vec(), 50));
                (format!("{} of node {node}", quantity.name()), levels, quantity.limit(*node, levels[1]))
            })
        })
    }

    pub(crate) fn table(&self) -> String {
        let mut table = format!("{:<22}{:>8}{:>8}{:>8}{:>8}{:>8}\n", "quarter", 1, 2, 3, 4, "limit");
        for (name, levels, limit) in self.levels() {
            let levels = levels.map(|level| format!("{level:>8.1}")).concat();
            table += &format!("{name:<22}{levels}{limit:>8.1}\n");
        }
        table
    }

    /// Fails with a list of everything that hasn't levelled off.
    pub(crate) fn check(&self) -> Result<(), String> {
        let mut failures = Vec::new();
        for (name, [_, earlier, _, last], limit) in self.levels() {
            if earlier.is_nan() || last.is_nan() {
                failures.push(format!("{name} wasn't measured"));
            } else if last > limit {
                failures.push(format!("{name} grew from {earlier:.1} to {last:.1} (limit {limit:.1})"));
            }
        }
        if failures.is_empty() { Ok(()) } else { Err(failures.join("; ")) }
    }
}

#[cfg(test)]
mod tests {
    use super::Quantity::*;
    use super::*;

    const ALL: [Quantity; 6] = [Memory, Disk, Files, Threads, MedianLatency, TailLatency];

    /// Checks a run with 100 samples per cycle, in which node 1 follows a curve and node 2 is constant.
    fn check(quantity: Quantity, curve: impl Fn(usize) -> usize) -> Result<(), String> {
        let mut verdict = Verdict::default();
        for time in 0..CYCLES * 100 {
            verdict.record(time / 100, quantity, 1, curve(time) as f64);
            verdict.record(time / 100, quantity, 2, 1_000.0);
        }
        verdict.check()
    }

    #[test]
    fn a_warm_up_a_sawtooth_and_a_short_peak_pass() {
        for quantity in ALL {
            assert_eq!(check(quantity, |time| time.min(500)), Ok(()));
            assert_eq!(check(quantity, |time| 30 + time % 17), Ok(()));
            assert_eq!(check(quantity, |time| if time / 200 == 8 { 900 } else { 30 }), Ok(()));
        }
    }

    #[test]
    fn steady_growth_and_late_growth_fail() {
        for quantity in ALL {
            assert!(check(quantity, |time| time).is_err());
            assert!(check(quantity, |time| 30 + time.saturating_sub(1_500)).is_err());
        }
    }

    #[test]
    fn a_small_leak_in_each_cycle_fails_even_under_a_sawtooth() {
        let failure = "open files of node 1 grew from 37.0 to 47.0 (limit 39.0)";
        assert_eq!(check(Files, |time| 30 + time / 100), Err(failure.into()));
        for quantity in [Memory, Disk, Threads] {
            assert!(check(quantity, |time| 30 + time % 17 + time / 100).is_err());
        }
    }

    #[test]
    fn rare_stalls_that_get_longer_fail() {
        let stalls = |time| if time % 50 == 7 { time } else { 1 };
        assert!(check(MedianLatency, stalls).is_ok() && check(TailLatency, stalls).is_err());
    }

    #[test]
    fn missing_samples_fail() {
        let mut verdict = Verdict::default();
        (0..CYCLES / 2).for_each(|cycle| verdict.record(cycle, Threads, 1, 9.0));
        assert_eq!(verdict.check(), Err("threads of node 1 wasn't measured".into()));
    }
}
