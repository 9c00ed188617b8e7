//! Small helpers, mostly for storages.

/// A size that limits nothing.
pub const NO_LIMIT: u64 = u64::MAX;

/// Drops the entries beyond an encoded size of `max` bytes, but keeps at least one.
pub fn limit_size<T: protobuf::Message>(entries: &mut Vec<T>, max: Option<u64>) {
    entries.truncate(fitting(entries.iter(), max));
}

/// Returns the smallest number that is more than half of `total`.
pub fn majority(total: usize) -> usize {
    total / 2 + 1
}

/// Returns how many entries [`limit_size`] keeps.
pub(crate) fn fitting<'a, T: protobuf::Message>(
    entries: impl ExactSizeIterator<Item = &'a T>,
    max: Option<u64>,
) -> usize {
    let Some(max) = max.filter(|max| *max != NO_LIMIT && entries.len() > 1) else { return entries.len() };
    let mut total = 0;
    let fits = |entry: &&T| {
        total += u64::from(entry.compute_size());
        total <= max
    };
    entries.take_while(fits).count().max(1)
}
