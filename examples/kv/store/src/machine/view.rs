//! Reads of etcd's protocol.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use raft_etcd::messages::{
    Compare, CompareResult, CompareTarget, Event, EventType, KeyValue, Request, Response, ResponseHeader,
    TargetUnion, TxnRequest, TxnResponse,
};
use raft_etcd::{Code, Error, Keys};

use super::history::History;
use super::revisions::{Lease, Revisions};
use super::store::Store;
use super::txn::Plan;

/// The keys as etcd's protocol shows them: the current ones, and their history since the last compaction.
///
/// Responses have a header with the revision only.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    store: &'a Store,
    revisions: &'a Revisions,
}

impl<'a> View<'a> {
    pub(super) fn new(store: &'a Store, revisions: &'a Revisions) -> View<'a> {
        View { store, revisions }
    }

    /// Returns the current revision.
    pub fn revision(&self) -> i64 {
        self.revisions.current
    }

    /// Returns the first revision that can be read, or -1 if nothing was compacted.
    pub fn compacted(&self) -> i64 {
        self.revisions.compacted
    }

    /// Returns two sizes in bytes: that of the keys and their values, which counts towards
    /// [`MAX_DATA`](super::MAX_DATA), and that of the history.
    pub fn sizes(&self) -> (u64, u64) {
        (self.store.size(), self.revisions.history.size())
    }

    /// Returns whether the store accepts no more keys, which is etcd's alarm `NOSPACE`. Reads and deletes
    /// still work. The alarm ends when enough was deleted.
    pub fn is_full(&self) -> bool {
        self.revisions.is_full(self.store)
    }

    /// Returns all leases, by id.
    pub fn leases(&self) -> &'a BTreeMap<i64, Lease> {
        &self.revisions.leases
    }

    pub(super) fn header(&self) -> ResponseHeader {
        ResponseHeader { revision: self.revision(), ..ResponseHeader::default() }
    }

    pub(super) fn store(&self) -> &'a Store {
        self.store
    }

    pub(super) fn history(&self) -> &'a History {
        &self.revisions.history
    }

    /// Checks that a revision can be read.
    pub(super) fn check(&self, revision: i64) -> Result<(), Error> {
        if revision > self.revision() {
            return Err(Error::FUTURE_REVISION);
        }
        if revision > 0 && revision < self.compacted() {
            return Err(Error::COMPACTED);
        }
        Ok(())
    }

    /// Executes a transaction that only reads. The caller has [checked](raft_etcd::check::txn) it.
    ///
    /// # Errors
    /// Returns an error if an operation fails or would write.
    pub fn txn(&self, request: &TxnRequest) -> Result<TxnResponse, Error> {
        let plan = Plan::new(request, self);
        let read = |request: &&Request| match request {
            Request::RequestRange(request) => self.range(request).map(Response::ResponseRange),
            _ => Err(Error::new(Code::Internal, "this transaction writes, so the log must contain it")),
        };
        let responses = plan.requests.iter().map(read).collect::<Result<_, _>>()?;
        Ok(plan.response(request, responses, self.header()))
    }

    /// Returns whether a condition holds.
    pub(super) fn holds(&self, compare: &Compare) -> bool {
        let mut found = self.store.select(Keys::new(&compare.key, &compare.range_end)).peekable();
        if found.peek().is_none() {
            // A value can't be compared with an absent one, because that looks like an empty one.
            return compare.target() != CompareTarget::Value && holds(compare, &KeyValue::default());
        }
        found.all(|(key, record)| holds(compare, &record.message(key)))
    }

    /// Returns the events from a revision on, in their order. Those of keys that existed have the value
    /// before the revision, unless it was compacted.
    ///
    /// # Errors
    /// Returns [`Error::COMPACTED`] if the revision was compacted.
    pub fn events(&self, from: i64, keys: Keys<'a>) -> Result<impl Iterator<Item = Event> + use<'a>, Error> {
        if from < self.compacted() {
            return Err(Error::COMPACTED);
        }
        let View { store, revisions } = *self;
        let changes = revisions.history.after(from.saturating_sub(1));
        // The first change of the present revision.
        let mut first = (0, 0);
        Ok(changes.filter(move |(_, change)| keys.contains(&change.key)).map(move |(number, change)| {
            if first.0 != change.revision {
                first = (change.revision, number);
            }
            let next = revisions.history.next_of(&change.key, number + 1);
            let after = match next {
                Some(next) => next.before.as_ref(),
                None => store.get(&change.key).map(|(_, record)| record),
            };
            let deleted =
                || KeyValue { key: change.key.clone(), mod_revision: change.revision, ..KeyValue::default() };
            let kind = if after.is_some() { EventType::Put } else { EventType::Delete };
            // A transaction can set and delete the same key.
            let earlier = || match first.1 {
                first if first == number => change.before.as_ref(),
                first => revisions.history.next_of(&change.key, first)?.before.as_ref(),
            };
            let before = change.before.as_ref().filter(|_| change.revision > revisions.compacted);
            let before = before.and_then(|_| earlier());
            Event {
                r#type: kind.into(),
                kv: Some(after.map_or_else(deleted, |record| record.message(&change.key))),
                prev_kv: before.map(|record| record.message(&change.key)),
            }
        }))
    }
}

/// Returns whether a condition holds for a key. Fields of an absent key are 0.
fn holds(compare: &Compare, kv: &KeyValue) -> bool {
    let given = compare.target_union.as_ref();
    let order = match compare.target() {
        CompareTarget::Version => {
            kv.version.cmp(&given.map_or(0, |given| if let TargetUnion::Version(n) = given { *n } else { 0 }))
        }
        CompareTarget::Create => kv
            .create_revision
            .cmp(&given.map_or(0, |given| if let TargetUnion::CreateRevision(n) = given { *n } else { 0 })),
        CompareTarget::Mod => kv
            .mod_revision
            .cmp(&given.map_or(0, |given| if let TargetUnion::ModRevision(n) = given { *n } else { 0 })),
        CompareTarget::Lease => {
            kv.lease.cmp(&given.map_or(0, |given| if let TargetUnion::Lease(n) = given { *n } else { 0 }))
        }
        CompareTarget::Value => kv.value[..]
            .cmp(given.map_or(b"", |given| if let TargetUnion::Value(v) = given { v } else { b"" })),
    };
    match compare.result() {
        CompareResult::Equal => order == Ordering::Equal,
        CompareResult::NotEqual => order != Ordering::Equal,
        CompareResult::Greater => order == Ordering::Greater,
        CompareResult::Less => order == Ordering::Less,
    }
}
