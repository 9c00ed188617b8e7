//! Percentiles of measurements.

/// Returns the value that so many percent of the values don't exceed, or zero if there is none.
pub(super) fn percentile(values: impl IntoIterator<Item = u64>, percent: usize) -> u64 {
    let mut values: Vec<u64> = values.into_iter().collect();
    let Some(last) = values.len().checked_sub(1) else { return 0 };
    *values.select_nth_unstable(last * percent / 100).1
}
