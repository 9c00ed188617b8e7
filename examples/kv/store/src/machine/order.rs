//! The order of the keys in a response.

use std::cmp::Ordering;

use bytes::Bytes;
use raft_etcd::messages::{RangeRequest, SortOrder, SortTarget};

use super::store::Record;

/// The number of keys that are faster to compare than to sort by their heads. Tests use a low number, so that
/// few keys take both ways.
const FEW: usize = if cfg!(test) { 1 } else { 32 };
/// The number of times that values are sorted by a head. Each may read all of them, so ties that remain are
/// compared.
const PASSES: u8 = 4;

/// A key in its state at the revision that is read.
pub(super) type Found<'a> = (&'a Bytes, &'a Record);

/// Compares two keys in the order of the response. Keys with equal fields ascend in both directions.
pub(super) fn order(request: &RangeRequest, (a_key, a): &Found<'_>, (b_key, b): &Found<'_>) -> Ordering {
    let order = match request.sort_target() {
        SortTarget::Key => a_key.cmp(b_key),
        SortTarget::Version => a.revised().version.cmp(&b.revised().version),
        SortTarget::Create => a.revised().created.cmp(&b.revised().created),
        SortTarget::Mod => a.revised().modified.cmp(&b.revised().modified),
        SortTarget::Value => a.versioned.value.cmp(&b.versioned.value),
    };
    let order = if request.sort_order() == SortOrder::Descend { order.reverse() } else { order };
    order.then_with(|| a_key.cmp(b_key))
}

/// Sorts keys in the [`order`] of the response. Its temporary memory is less than that of their messages.
pub(super) fn sort(request: &RangeRequest, found: &mut [Found<'_>]) {
    if request.sort_target() != SortTarget::Value || found.len() <= FEW {
        return found.sort_by(|a, b| order(request, a, b));
    }
    let mut headed: Vec<_> = found.iter().map(|found| (0, *found)).collect();
    sort_by_heads(request, &mut headed, PASSES);
    found.iter_mut().zip(headed).for_each(|(place, (_, found))| *place = found);
}

/// Sorts by a copy of each value's head, because comparing values misses the cache twice for each of them.
/// The head is the eight bytes after the prefix that all values share.
fn sort_by_heads(request: &RangeRequest, headed: &mut [(u64, Found<'_>)], passes: u8) {
    let values = headed.iter().map(|(_, (_, record))| &record.versioned.value[..]);
    let Some(prefix) = (passes > 0 && headed.len() > FEW).then(|| shared_prefix(values)).flatten() else {
        return headed.sort_by(|(_, a), (_, b)| order(request, a, b));
    };
    let direction = if request.sort_order() == SortOrder::Descend { u64::MAX } else { 0 };
    for (copy, (_, record)) in &mut *headed {
        *copy = head(&record.versioned.value[prefix..]) ^ direction;
    }
    headed.sort_by_key(|(head, _)| *head);
    for ties in headed.chunk_by_mut(|(a, _), (b, _)| a == b).filter(|ties| ties.len() > 1) {
        sort_by_heads(request, ties, passes - 1);
    }
}

/// Returns the length of the prefix that all values share, or `None` if they are equal.
fn shared_prefix<'a>(mut values: impl Iterator<Item = &'a [u8]>) -> Option<usize> {
    let (mut prefix, mut longest) = (values.next()?, 0);
    for value in values {
        longest = longest.max(value.len()).max(prefix.len());
        if !value.starts_with(prefix) {
            prefix = &prefix[..prefix.iter().zip(value).take_while(|(a, b)| a == b).count()];
        }
        if prefix.is_empty() && longest > 0 {
            break;
        }
    }
    (prefix.len() < longest).then_some(prefix.len())
}

/// Returns the first eight bytes, padded with zeros. So a lower head means lower bytes.
fn head(bytes: &[u8]) -> u64 {
    let padded = || std::array::from_fn(|at| bytes.get(at).copied().unwrap_or(0));
    u64::from_be_bytes(bytes.first_chunk().copied().unwrap_or_else(padded))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use raft_proto::Index;

    use super::*;
    use crate::machine::store::Versioned;

    proptest! {
        /// The parts make values that tie in many heads, end within one, or differ only in trailing zeros.
        #[test]
        fn heads_sort_values_as_comparisons_do(
            values in prop::collection::vec(prop::collection::vec(0..5_usize, 0..9), 0..200),
            prefix in 0..20_usize,
            sort_order in 0..3,
        ) {
            const PARTS: [&[u8]; 5] = [b"\0", b"\xff", b"12345678", b"12345678", b"123456789"];
            let record = |parts: &Vec<usize>| {
                let value = parts.iter().flat_map(|part| PARTS[*part]).copied();
                let value = std::iter::repeat_n(b'p', prefix).chain(value).collect();
                Record::new(Versioned { value, modified: Index::new(1) }, None)
            };
            let keys = (0..=u8::MAX).map(|n| Bytes::from(vec![n.reverse_bits()]));
            let stored: Vec<_> = keys.zip(values.iter().map(record)).collect();
            let mut found: Vec<Found<'_>> = stored.iter().map(|(key, record)| (key, record)).collect();
            let request = RangeRequest { sort_order, sort_target: SortTarget::Value.into(), ..Default::default() };
            let mut expected = found.clone();
            expected.sort_by(|a, b| order(&request, a, b));
            sort(&request, &mut found);
            prop_assert_eq!(found, expected);
        }
    }
}
