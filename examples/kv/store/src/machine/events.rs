//! The history as the events of watches.

use std::ops::{Range, RangeInclusive};

use bytes::Bytes;
use raft_etcd::messages::{Event, EventType, KeyValue};
use raft_etcd::{Error, Keys};

use super::history::Numbered;
use super::store::Record;
use super::view::View;

/// An upper bound on the encoding of a key in an event beyond its own bytes and its value, with the event's
/// own tags and length, in bytes.
const FRAMING: usize = 72;

impl<'a> View<'a> {
    /// Returns the events of these revisions, in their order. With `prev_kv`, those of keys that existed have
    /// the value before the revision, unless it was compacted.
    ///
    /// This visits the changes of these revisions, or the history of the keys if that is shorter. For a range
    /// it may then allocate 8 bytes for each event, before it returns.
    ///
    /// # Errors
    /// Returns [`Error::COMPACTED`] if the first revision was compacted.
    pub fn events(
        &self,
        revisions: RangeInclusive<i64>,
        keys: Keys<'a>,
        prev_kv: bool,
    ) -> Result<impl Iterator<Item = Event> + use<'a>, Error> {
        let (view, changes) = (*self, self.history().select(keys, self.numbers(&revisions)?));
        Ok(changes.ordered().map(move |change| view.event(change, prev_kv)))
    }

    /// Returns the [`events`](View::events) of the first of these revisions, with bounded work, and the
    /// revision up to which they are complete. That revision is at most the current one.
    ///
    /// This visits at most `most` changes, and the events take at most `bytes` bytes in an encoded response.
    /// Revisions are never split. If the first revision with events alone exceeds a limit, the result has no
    /// events, and is complete up to the revision before that one. So it may make no progress: use
    /// [`events`](View::events) on a [`Pinned`](super::Pinned) state then. The result also ends before a
    /// revision that would exceed `bytes` if it were as large as the last one.
    ///
    /// Changes of other keys are visited only if they are fewer than those of `keys`, or if a range has more
    /// than `most` changes in the whole history.
    ///
    /// # Errors
    /// Returns [`Error::COMPACTED`] if the first revision was compacted.
    pub fn events_within(
        &self,
        revisions: RangeInclusive<i64>,
        keys: Keys<'_>,
        prev_kv: bool,
        most: u64,
        bytes: usize,
    ) -> Result<(Vec<Event>, i64), Error> {
        let end = self.revision().min(*revisions.end());
        let mut changes = self.history().select(keys, self.numbers(&revisions)?);
        let mut complete = changes.shorten(most).map_or(end, |incomplete| incomplete - 1);
        let (mut events, mut left) = (Vec::new(), bytes);
        // The latest revision with events, and the number of events and the bytes that were left before it.
        let mut latest = (0, 0, bytes);
        for change in changes.ordered() {
            if change.revision > complete {
                break;
            }
            if change.revision != latest.0 {
                // The events of a revision that doesn't fit would be built twice.
                if left < latest.2 - left {
                    complete = change.revision - 1;
                    break;
                }
                latest = (change.revision, events.len(), left);
            }
            let event = self.event(change, prev_kv);
            let Some(rest) = left.checked_sub(encoded_size(&event)) else {
                events.truncate(latest.1);
                complete = change.revision - 1;
                break;
            };
            left = rest;
            events.push(event);
        }
        Ok((events, complete))
    }

    /// Returns the revision and the key of each change from a revision on, in their order.
    ///
    /// # Errors
    /// Returns [`Error::COMPACTED`] if the revision was compacted.
    pub fn changed_keys(&self, from: i64) -> Result<impl Iterator<Item = (i64, &'a Bytes)> + use<'a>, Error> {
        Ok(self.keys_from(self.first_change(from)?))
    }

    /// Like [`changed_keys`](View::changed_keys), but includes the compacted changes that were
    /// [retained](View::retain_changes). The result can differ between nodes.
    ///
    /// # Errors
    /// Returns [`Error::COMPACTED`] if some of the changes are no longer in memory.
    pub fn retained_keys(
        &self,
        from: i64,
    ) -> Result<impl Iterator<Item = (i64, &'a Bytes)> + use<'a>, Error> {
        let retained = |compacted| self.history().first_in_memory(from, self.compacted()).ok_or(compacted);
        Ok(self.keys_from(self.first_change(from).or_else(retained)?))
    }

    /// Keeps the changes after a revision in the machine's memory even if they get compacted, until the next
    /// call. `None` keeps none. This has no effect on commands and snapshots.
    pub fn retain_changes(&self, after: Option<i64>) {
        // A change of that revision itself proves that none after it was freed.
        self.history().retain(after);
    }

    fn keys_from(&self, number: u64) -> impl Iterator<Item = (i64, &'a Bytes)> + use<'a> {
        self.history().changes(number..self.history().end()).map(|found| (found.revision, &found.change.key))
    }

    /// Returns the number of the first change from a revision on.
    fn first_change(&self, from: i64) -> Result<u64, Error> {
        if from < self.compacted() {
            return Err(Error::COMPACTED);
        }
        Ok(self.history().after(from.saturating_sub(1)))
    }

    /// Returns the numbers of the changes of these revisions.
    fn numbers(&self, revisions: &RangeInclusive<i64>) -> Result<Range<u64>, Error> {
        let first = self.first_change(*revisions.start())?;
        Ok(first..self.history().after(*revisions.end()).max(first))
    }

    /// Returns the state that a put has set.
    fn state_after(&self, put: Numbered<'_>) -> Option<&'a Record> {
        let (key, history) = (&put.change.key, self.history());
        history.linked_state(put).or_else(|| {
            let current = self.store().get(key).map(|(_, record)| record);
            // A revision sets a key at most once.
            let current = current.filter(|record| record.revised().modified == put.revision);
            current.or_else(|| history.next_of(key, put.number + 1)?.before.as_deref())
        })
    }

    fn event(&self, numbered: Numbered<'_>, prev_kv: bool) -> Event {
        let Numbered { revision, change, .. } = numbered;
        let (key, history) = (&change.key, self.history());
        let after = change.exists.then(|| self.state_after(numbered));
        let mut before = change.before.as_deref().filter(|_| prev_kv && revision > self.compacted());
        if before.is_some_and(|record| record.revised().modified == revision) {
            // A transaction has set the key, and deletes it now.
            before =
                history.next_of(key, history.after(revision - 1)).and_then(|first| first.before.as_deref());
        }
        let (kind, kv) = match after.flatten() {
            Some(record) => (EventType::Put, record.message(key)),
            None => (
                EventType::Delete,
                KeyValue { key: key.clone(), mod_revision: revision, ..KeyValue::default() },
            ),
        };
        Event { r#type: kind.into(), kv: Some(kv), prev_kv: before.map(|record| record.message(key)) }
    }
}

/// Returns an upper bound on the size of an event in an encoded response, in bytes.
fn encoded_size(event: &Event) -> usize {
    event.kv.iter().chain(&event.prev_kv).map(|kv| kv.key.len() + kv.value.len() + FRAMING).sum()
}
