//! Checks that the history of a key is linearizable, with the algorithm of Wing and Gong.

use std::collections::{BTreeSet, HashSet};

/// A client's operation on the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Get,
    /// Finds out whether the key exists.
    Exists,
    Put(u64),
    Delete,
    /// Compare and set: sets the second value if the current value is the first.
    Swap(Option<u64>, u64),
}

/// The outcome of an operation, as far as the client knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// A read returned this value.
    Value(Option<u64>),
    /// A list contained the key, or didn't.
    Exists(bool),
    Done,
    /// A compare and set failed because it found this value.
    Found(Option<u64>),
    /// No response, or one that says that the outcome is unknown.
    Unknown,
}

/// An operation, with the times of its start and end.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    pub(super) operation: Operation,
    pub(super) outcome: Outcome,
    pub(super) from: u64,
    pub(super) to: u64,
}

/// Returns the value after the call if its outcome is possible with `value` before it.
fn step(value: Option<u64>, call: &Call) -> Option<Option<u64>> {
    let (outcome, after) = match call.operation {
        Operation::Get => (Outcome::Value(value), value),
        Operation::Exists => (Outcome::Exists(value.is_some()), value),
        Operation::Put(new) => (Outcome::Done, Some(new)),
        Operation::Delete => (Outcome::Done, None),
        Operation::Swap(expected, new) if expected == value => (Outcome::Done, Some(new)),
        Operation::Swap(..) => (Outcome::Found(value), value),
    };
    (call.outcome == outcome || call.outcome == Outcome::Unknown).then_some(after)
}

/// Returns whether some order of the calls explains all their outcomes.
///
/// Each call takes effect at one moment between its start and its end. A call with an unknown outcome may
/// take effect at any moment after its start, or never.
pub(super) fn is_linearizable(calls: &[Call]) -> bool {
    // Values are unique. If no call saw the value of a write with an unknown outcome, the write can only
    // explain why a list has the key.
    let met: HashSet<u64> = calls.iter().filter_map(value_met).collect();
    let is_unseen = |call: &Call| match (call.outcome, call.operation) {
        (Outcome::Unknown, Operation::Put(value) | Operation::Swap(_, value)) => !met.contains(&value),
        _ => false,
    };
    let matters = |call: &&Call| {
        call.outcome != Outcome::Unknown || !matches!(call.operation, Operation::Get | Operation::Exists)
    };
    let end = |call: &Call| if call.outcome == Outcome::Unknown { u64::MAX } else { call.to };
    let mut calls: Vec<Call> =
        calls.iter().filter(matters).map(|call| Call { to: end(call), ..*call }).collect();
    calls.sort_by_key(|call| call.from);
    let mut seen = HashSet::new();
    // The search states: all calls before `prefix` and those in `beyond` have taken effect, and left `value`.
    let mut open = vec![(0, BTreeSet::<usize>::new(), None)];
    while let Some((prefix, beyond, value)) = open.pop() {
        // The next call must have started before any remaining call ended.
        let mut first_end = u64::MAX;
        let mut next = Vec::new();
        for (place, call) in
            calls.iter().enumerate().skip(prefix).filter(|(place, _)| !beyond.contains(place))
        {
            if call.from > first_end {
                break;
            }
            first_end = first_end.min(call.to);
            next.push((place, call));
        }
        next.retain(|(_, call)| call.from <= first_end);
        if first_end == u64::MAX {
            return true;
        }
        // Try the call that ended first before the others, because it is the likeliest. Unknown outcomes come
        // last.
        next.sort_by_key(|(_, call)| std::cmp::Reverse(call.to));
        let mut deleted = false;
        let mut needs_key =
            value.is_none() && next.iter().any(|(_, call)| call.outcome == Outcome::Exists(true));
        for (place, call) in next {
            let Some(after) = step(value, call) else { continue };
            // Skip a call with an unknown outcome that changes nothing here: it may as well never take
            // effect. Of several such deletes, try only one, and likewise of the writes that no call saw.
            if call.outcome == Outcome::Unknown {
                let delete = call.operation == Operation::Delete;
                if after == value
                    || (delete && deleted)
                    || (is_unseen(call) && !std::mem::take(&mut needs_key))
                {
                    continue;
                }
                deleted |= delete;
            }
            let (mut prefix, mut beyond) = (prefix, beyond.clone());
            beyond.insert(place);
            while beyond.remove(&prefix) {
                prefix += 1;
            }
            if seen.insert((prefix, beyond.clone(), after)) {
                open.push((prefix, beyond, after));
            }
        }
    }
    false
}

/// Returns the calls that have ended when the first answer contradicts earlier ones, with that answer at the
/// end. `None` if the history is linearizable.
pub(super) fn contradiction(calls: &[Call]) -> Option<Vec<Call>> {
    if is_linearizable(calls) {
        return None;
    }
    let mut calls = calls.to_vec();
    calls.sort_by_key(|call| call.to);
    // The client doesn't know the outcome of a call that hasn't ended.
    let until = |end: u64| {
        let begun = calls.iter().filter(move |call| call.from <= end);
        begun.map(move |call| if call.to > end { Call { outcome: Outcome::Unknown, ..*call } } else { *call })
    };
    let first = calls.partition_point(|call| is_linearizable(&until(call.to).collect::<Vec<_>>()));
    calls.truncate(first + 1);
    Some(calls)
}

/// Returns the value that the call saw.
fn value_met(call: &Call) -> Option<u64> {
    match (call.outcome, call.operation) {
        (Outcome::Value(value) | Outcome::Found(value), _) => value,
        (Outcome::Done, Operation::Swap(expected, _)) => expected,
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(operation: Operation, outcome: Outcome, from: u64, to: u64) -> Call {
        Call { operation, outcome, from, to }
    }

    #[test]
    fn linearizable_histories_are_accepted() {
        let put = |value, from, to| call(Operation::Put(value), Outcome::Done, from, to);
        let get = |value, from, to| call(Operation::Get, Outcome::Value(value), from, to);
        assert!(is_linearizable(&[]));
        assert!(is_linearizable(&[put(1, 0, 9), get(None, 1, 2), get(Some(1), 3, 4)]));
        assert!(is_linearizable(&[put(1, 0, 1), put(2, 2, 9), get(Some(2), 3, 4), get(Some(2), 5, 6)]));
        let unknown = call(Operation::Put(2), Outcome::Unknown, 2, 3);
        assert!(is_linearizable(&[put(1, 0, 1), unknown, get(Some(1), 4, 5), get(Some(2), 6, 7)]));
        assert!(is_linearizable(&[put(1, 0, 1), unknown, get(Some(1), 4, 5)]));
        let swap = call(Operation::Swap(Some(1), 3), Outcome::Found(Some(2)), 4, 5);
        assert!(is_linearizable(&[put(1, 0, 1), unknown, swap]));
    }

    #[test]
    fn other_histories_are_rejected() {
        let put = |value, from, to| call(Operation::Put(value), Outcome::Done, from, to);
        let get = |value, from, to| call(Operation::Get, Outcome::Value(value), from, to);
        // In order: a lost write, a stale read, a value that returns, a value that was never written, a read
        // before the write, and a compare and set with the wrong expectation.
        assert!(!is_linearizable(&[put(1, 0, 1), get(None, 2, 3)]));
        assert!(!is_linearizable(&[put(1, 0, 1), put(2, 2, 3), get(Some(1), 4, 5)]));
        assert!(!is_linearizable(&[put(1, 0, 1), put(2, 2, 9), get(Some(2), 3, 4), get(Some(1), 5, 6)]));
        assert!(!is_linearizable(&[get(Some(1), 0, 1)]));
        assert!(!is_linearizable(&[get(Some(1), 0, 1), put(1, 2, 3)]));
        assert!(!is_linearizable(&[put(1, 0, 1), call(Operation::Swap(None, 2), Outcome::Done, 2, 3)]));
        let deleted = call(Operation::Delete, Outcome::Done, 2, 3);
        assert!(!is_linearizable(&[put(1, 0, 1), deleted, get(Some(1), 4, 5)]));
        assert!(!is_linearizable(&[put(1, 0, 1), call(Operation::Exists, Outcome::Exists(false), 2, 3)]));
    }

    #[test]
    fn a_list_may_be_the_only_call_that_sees_a_write() {
        let listed = |from| call(Operation::Exists, Outcome::Exists(true), from, from + 1);
        let deleted = call(Operation::Delete, Outcome::Done, 4, 5);
        for write in [Operation::Put(1), Operation::Swap(None, 1)] {
            let unknown = |from| call(write, Outcome::Unknown, from, from + 1);
            assert!(is_linearizable(&[unknown(0), listed(2), deleted]));
            assert!(is_linearizable(&[unknown(0), deleted, listed(6)]));
            assert!(!is_linearizable(&[listed(0), unknown(2)]));
            // It takes effect only once.
            assert!(!is_linearizable(&[unknown(0), listed(2), deleted, listed(6)]));
            let another = call(Operation::Put(2), Outcome::Unknown, 0, 1);
            assert!(is_linearizable(&[unknown(0), another, listed(2), deleted, listed(6)]));
        }
        assert!(!is_linearizable(&[call(Operation::Swap(Some(1), 2), Outcome::Unknown, 0, 1), listed(2)]));
    }

    #[test]
    fn a_contradiction_ends_with_the_first_wrong_answer() {
        let put = |value, from, to| call(Operation::Put(value), Outcome::Done, from, to);
        let get = |value, from, to| call(Operation::Get, Outcome::Value(value), from, to);
        let calls = [get(Some(2), 8, 9), put(1, 0, 1), get(None, 4, 6), put(2, 2, 7), get(Some(1), 3, 5)];
        let until: Vec<u64> = contradiction(&calls).unwrap().iter().map(|call| call.to).collect();
        assert_eq!(until, [1, 5, 6]);
        assert!(contradiction(&calls[1..2]).is_none());
    }
}
