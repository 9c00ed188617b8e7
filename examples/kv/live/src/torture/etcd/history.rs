//! Checks the answers to transactions against the events of a watch.
//!
//! Each write has a revision of its own, so revisions say in which order the transactions took effect. The
//! answers are linearizable if they fit this order, and it fits the times of the calls.

use std::collections::{BTreeMap, HashMap};

/// The value of a pair, and the revision that set it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Version {
    pub(super) value: u64,
    pub(super) revision: i64,
}

/// The condition of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    None,
    /// This revision has set the value. 0 stands for an absent pair.
    Revision(i64),
    Value(u64),
}

impl Condition {
    fn holds(self, state: Option<Version>) -> bool {
        match self {
            Condition::None => true,
            Condition::Revision(revision) => state.map_or(0, |state| state.revision) == revision,
            Condition::Value(value) => state.is_some_and(|state| state.value == value),
        }
    }
}

/// A change of a pair: its new value, or `None` to delete it.
pub(super) type Change = Option<u64>;

/// The outcome of a transaction, as far as the client knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The write took effect at this revision.
    Written(i64),
    /// The pair had this state at this revision. If there was a write, its condition didn't hold.
    Found(i64, Option<Version>),
    Unknown,
}

/// A transaction that writes a pair if a condition holds, and reads it otherwise. Without a write, it reads.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) pair: String,
    pub(super) write: Option<(Condition, Change)>,
    pub(super) outcome: Outcome,
    /// The times of the call's start and end.
    pub(super) from: u64,
    pub(super) to: u64,
}

/// The events of a pair at a revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Event {
    pub(super) pair: String,
    pub(super) revision: i64,
    pub(super) change: Change,
}

/// The states of all pairs, at all revisions.
#[derive(Default)]
pub(super) struct States<'a>(BTreeMap<&'a str, BTreeMap<i64, Change>>);

impl<'a> States<'a> {
    pub(super) fn new(events: &'a [Event]) -> States<'a> {
        let mut states = States::default();
        for event in events {
            states.0.entry(&event.pair).or_default().insert(event.revision, event.change);
        }
        states
    }

    fn at(&self, pair: &str, revision: i64) -> Option<Version> {
        let (revision, change) = self.0.get(pair)?.range(..=revision).next_back()?;
        change.map(|value| Version { value, revision: *revision })
    }

    /// Returns all pairs that exist at a revision.
    pub(super) fn all_at(&self, revision: i64) -> BTreeMap<String, Version> {
        self.0.keys().filter_map(|pair| Some((pair.to_string(), self.at(pair, revision)?))).collect()
    }
}

/// Checks that these calls explain all events, and that the events explain all answers.
///
/// # Errors
/// Returns the first contradiction.
pub(super) fn check(calls: &[Call], events: &[Event]) -> Result<(), String> {
    let states = States::new(events);
    let mut writes: HashMap<(&str, Change), Vec<&Call>> = HashMap::new();
    for call in calls {
        if let Some((_, change)) = call.write {
            writes.entry((&call.pair, change)).or_default().push(call);
        }
        explained(call, &states).map_err(|why| format!("{why}: {call:?}"))?;
    }
    let mut values = HashMap::new();
    for event in events {
        let before = states.at(&event.pair, event.revision - 1);
        let explains = |call: &&Call| match call.outcome {
            Outcome::Written(revision) => revision == event.revision,
            Outcome::Found(..) => false,
            Outcome::Unknown => call.write.is_some_and(|(condition, _)| condition.holds(before)),
        };
        let candidates = writes.get(&(event.pair.as_str(), event.change)).map_or(&[][..], Vec::as_slice);
        if !candidates.iter().any(explains) {
            return Err(format!("no call explains {event:?} after {before:?}: {candidates:?}"));
        }
        if let Some(value) = event.change
            && let Some(first) = values.insert(value, event)
        {
            return Err(format!("a transaction was applied twice: {first:?}, {event:?}"));
        }
    }
    in_order(calls)
}

/// Checks that the events explain the answer to a call.
fn explained(call: &Call, states: &States<'_>) -> Result<(), &'static str> {
    match (call.outcome, call.write) {
        (Outcome::Unknown, _) => Ok(()),
        (Outcome::Written(_), None) => Err("a read has written"),
        (Outcome::Written(revision), Some((condition, change))) => {
            if states.0.get(call.pair.as_str()).and_then(|changes| changes.get(&revision)) != Some(&change) {
                Err("an acknowledged write has no event")
            } else if !condition.holds(states.at(&call.pair, revision - 1)) {
                Err("a write took effect although its condition didn't hold")
            } else {
                Ok(())
            }
        }
        (Outcome::Found(revision, found), write) => {
            if states.at(&call.pair, revision) != found {
                Err("the pair had another state at this revision")
            } else if write.is_some_and(|(condition, _)| condition.holds(found)) {
                Err("a write was refused although its condition held")
            } else {
                Ok(())
            }
        }
    }
}

/// Checks that revisions grow with time: a call has a revision at least as high as those of all calls that
/// ended before it started, and a higher one if it has written.
fn in_order(calls: &[Call]) -> Result<(), String> {
    let known = calls.iter().filter_map(|call| match call.outcome {
        Outcome::Written(revision) => Some((call, revision, revision)),
        Outcome::Found(revision, _) => Some((call, revision, revision + 1)),
        Outcome::Unknown => None,
    });
    let mut by_start: Vec<(&Call, i64, i64)> = known.collect();
    let mut by_end = by_start.clone();
    by_start.sort_by_key(|(call, ..)| call.from);
    by_end.sort_by_key(|(call, ..)| call.to);
    let (mut ended, mut latest) = (by_end.into_iter().peekable(), None);
    for (call, _, limit) in by_start {
        while let Some((earlier, revision, _)) = ended.next_if(|(earlier, ..)| earlier.to < call.from) {
            if latest.is_none_or(|(_, highest)| revision > highest) {
                latest = Some((earlier, revision));
            }
        }
        if let Some((earlier, revision)) = latest
            && revision >= limit
        {
            return Err(format!("revisions don't grow with time: {earlier:?}, {call:?}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(write: Option<(Condition, Change)>, outcome: Outcome, from: u64) -> Call {
        Call { pair: "k".to_owned(), write, outcome, from, to: from + 5 }
    }

    fn put(value: u64, outcome: Outcome, from: u64) -> Call {
        call(Some((Condition::None, Some(value))), outcome, from)
    }

    fn get(revision: i64, found: Option<(u64, i64)>, from: u64) -> Call {
        let found = found.map(|(value, revision)| Version { value, revision });
        call(None, Outcome::Found(revision, found), from)
    }

    fn events(changes: &[(i64, Change)]) -> Vec<Event> {
        let event = |(revision, change): &(i64, Change)| Event {
            pair: "k".to_owned(),
            revision: *revision,
            change: *change,
        };
        changes.iter().map(event).collect()
    }

    #[test]
    fn true_answers_are_accepted() {
        let calls = [
            get(1, None, 0),
            put(7, Outcome::Written(2), 10),
            call(Some((Condition::Revision(2), Some(8))), Outcome::Unknown, 20),
            call(
                Some((Condition::Value(7), Some(9))),
                Outcome::Found(3, Some(Version { value: 8, revision: 3 })),
                30,
            ),
            call(Some((Condition::Value(8), None)), Outcome::Written(5), 40),
            // At the same time as the delete.
            get(4, Some((8, 3)), 41),
            put(10, Outcome::Unknown, 50),
        ];
        assert_eq!(check(&calls, &events(&[(2, Some(7)), (3, Some(8)), (5, None)])), Ok(()));
    }

    #[test]
    fn untrue_answers_are_refused() {
        let refused = |calls: &[Call], changes: &[(i64, Change)], why: &str| {
            let error = check(calls, &events(changes)).unwrap_err();
            assert!(error.contains(why), "{error}");
        };
        let first = || put(7, Outcome::Written(2), 0);
        refused(&[first()], &[], "an acknowledged write has no event");
        refused(&[first()], &[(3, Some(7))], "an acknowledged write has no event");
        refused(&[first()], &[(2, Some(7)), (3, Some(7))], "no call explains");
        refused(&[put(7, Outcome::Unknown, 0)], &[(2, Some(7)), (3, Some(7))], "applied twice");
        refused(&[first()], &[(2, Some(7)), (3, None)], "no call explains");
        refused(&[first(), get(3, None, 10)], &[(2, Some(7))], "another state");
        // The answer is from before the write, but the call isn't.
        refused(&[first(), get(1, None, 10)], &[(2, Some(7))], "revisions don't grow");
        refused(
            &[put(7, Outcome::Written(3), 0), put(8, Outcome::Written(2), 10)],
            &[(2, Some(8)), (3, Some(7))],
            "revisions don't grow",
        );
        let swap = |condition, outcome| call(Some((condition, Some(8))), outcome, 10);
        let found = Outcome::Found(2, Some(Version { value: 7, revision: 2 }));
        for condition in [Condition::None, Condition::Revision(2), Condition::Value(7)] {
            refused(&[first(), swap(condition, found)], &[(2, Some(7))], "although its condition held");
        }
        for condition in [Condition::Revision(0), Condition::Revision(1), Condition::Value(6)] {
            let changes = [(2, Some(7)), (3, Some(8))];
            refused(&[first(), swap(condition, Outcome::Written(3))], &changes, "its condition didn't hold");
            refused(&[first(), swap(condition, Outcome::Unknown)], &changes, "no call explains");
        }
        // The server has repeated the transaction, and reported the second attempt.
        let own = Outcome::Found(3, Some(Version { value: 8, revision: 3 }));
        refused(
            &[first(), swap(Condition::Revision(2), own)],
            &[(2, Some(7)), (3, Some(8))],
            "no call explains",
        );
    }
}
