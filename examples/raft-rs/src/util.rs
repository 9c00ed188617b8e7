//! Small helpers, mostly for storages.

/// A size that limits nothing.
pub const NO_LIMIT: u64 = u64::MAX;

/// Drops the entries beyond an encoded size of `max` bytes, but keeps at least one.
pub fn limit_size<T: protobuf::Message>(entries: &mut Vec<T>, max: Option<u64>) {
    entries.truncate(fitting(entries.iter().map(|entry| entry.compute_size().into()), max));
}

/// Returns the smallest number that is more than half of `total`.
pub fn majority(total: usize) -> usize {
    total / 2 + 1
}

/// Returns how many entries of these sizes [`limit_size`] keeps.
pub(crate) fn fitting(sizes: impl ExactSizeIterator<Item = u64>, max: Option<u64>) -> usize {
    let Some(max) = max.filter(|max| *max != NO_LIMIT && sizes.len() > 1) else { return sizes.len() };
    let mut total = 0;
    let fits = |size: &u64| {
        total += size;
        total <= max
    };
    sizes.take_while(fits).count().max(1)
}
