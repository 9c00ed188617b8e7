//! The keys that a request selects.

use std::ops::Bound;

/// The keys that a request selects with its fields `key` and `range_end`: see [`messages`](crate::messages).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Keys<'a> {
    first: &'a [u8],
    end: Bound<&'a [u8]>,
}

impl<'a> Keys<'a> {
    /// Selects all keys.
    pub const ALL: Keys<'static> = Keys { first: b"", end: Bound::Unbounded };

    /// Returns the selection of these two fields.
    pub fn new(key: &'a [u8], range_end: &'a [u8]) -> Keys<'a> {
        let end = match range_end {
            b"" => Bound::Included(key),
            b"\0" => Bound::Unbounded,
            // An end before the start selects nothing.
            end => Bound::Excluded(end.max(key)),
        };
        Keys { first: key, end }
    }

    /// Returns the key if the selection can't have others.
    pub fn single(&self) -> Option<&'a [u8]> {
        matches!(self.end, Bound::Included(_)).then_some(self.first)
    }

    /// Returns whether the selection has this key.
    pub fn contains(&self, key: &[u8]) -> bool {
        let before_end = match self.end {
            Bound::Included(last) => key <= last,
            Bound::Excluded(end) => key < end,
            Bound::Unbounded => true,
        };
        self.first <= key && before_end
    }

    /// Returns the bounds, for example for `BTreeMap::range`.
    pub fn bounds(&self) -> (Bound<&'a [u8]>, Bound<&'a [u8]>) {
        (Bound::Included(self.first), self.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selection_is_a_key_or_a_range() {
        let selected = |key: &'static str, end: &'static str| {
            let keys = Keys::new(key.as_bytes(), end.as_bytes());
            let all = ["", "\0", "a", "a\0", "ab", "b", "c"];
            let found: Vec<_> = all.into_iter().filter(|key| keys.contains(key.as_bytes())).collect();
            let map: std::collections::BTreeMap<&[u8], ()> =
                all.iter().map(|key| (key.as_bytes(), ())).collect();
            let ranged = map.range::<[u8], _>(keys.bounds()).map(|(key, ())| *key);
            assert!(ranged.eq(found.iter().map(|key| key.as_bytes())));
            found
        };
        assert_eq!(selected("a", ""), ["a"]);
        assert_eq!(selected("a", "b"), ["a", "a\0", "ab"]);
        assert_eq!(selected("ab", "\0"), ["ab", "b", "c"]);
        assert_eq!(selected("\0", "\0"), ["\0", "a", "a\0", "ab", "b", "c"]);
        assert_eq!(selected("b", "b"), [""; 0]);
        assert_eq!(selected("b", "a"), [""; 0]);
    }
}
