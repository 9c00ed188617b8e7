//! Compares the machine with a naive model, which keeps the whole map of each revision.

use fastrand::Rng;
use raft_etcd::messages::*;
use raft_etcd::{Error, Keys};

use super::*;
use crate::command::etcd::Rules;

type State = BTreeMap<Bytes, KeyValue>;

/// The naive model.
#[derive(Clone, Default)]
struct Model {
    /// The keys before revisions are counted.
    state: State,
    past: BTreeMap<i64, State>,
    compacted: i64,
    leases: BTreeMap<i64, i64>,
    events: Vec<Event>,
}

/// A transaction in progress.
struct Running<'a> {
    start: &'a State,
    now: State,
    revision: i64,
    events: Vec<Event>,
}

fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision, ..ResponseHeader::default() })
}

fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().unwrap().mod_revision
}

fn selected<'a>(state: &'a State, key: &'a [u8], end: &'a [u8]) -> Vec<&'a KeyValue> {
    state.values().filter(|kv| Keys::new(key, end).contains(&kv.key)).collect()
}

fn holds(compare: &Compare, state: &State) -> bool {
    let relation = |order: std::cmp::Ordering| match compare.result() {
        CompareResult::Equal => order.is_eq(),
        CompareResult::NotEqual => order.is_ne(),
        CompareResult::Greater => order.is_gt(),
        CompareResult::Less => order.is_lt(),
    };
    let absent = KeyValue::default();
    let mut found = selected(state, &compare.key, &compare.range_end);
    if found.is_empty() {
        found.push(&absent);
    }
    found.into_iter().all(|kv| match compare.target_union.as_ref().unwrap() {
        TargetUnion::Version(n) => relation(kv.version.cmp(n)),
        TargetUnion::CreateRevision(n) => relation(kv.create_revision.cmp(n)),
        TargetUnion::ModRevision(n) => relation(kv.mod_revision.cmp(n)),
        TargetUnion::Lease(n) => relation(kv.lease.cmp(n)),
        TargetUnion::Value(value) => kv.version > 0 && relation(kv.value.cmp(value)),
    })
}

impl Running<'_> {
    fn header(&self) -> Option<ResponseHeader> {
        header(if self.events.is_empty() { self.revision - 1 } else { self.revision })
    }

    fn put(&mut self, key: &Bytes, value: &Bytes, lease: i64) -> Option<KeyValue> {
        let prev_kv = self.now.get(key).cloned();
        let kv = KeyValue {
            key: key.clone(),
            create_revision: prev_kv.as_ref().map_or(self.revision, |before| before.create_revision),
            mod_revision: self.revision,
            version: prev_kv.as_ref().map_or(1, |before| before.version + 1),
            value: value.clone(),
            lease,
        };
        self.now.insert(key.clone(), kv.clone());
        let before = prev_kv.as_ref().and_then(|_| self.start.get(key).cloned());
        self.events.push(Event { r#type: 0, kv: Some(kv), prev_kv: before });
        prev_kv
    }

    fn delete(&mut self, key: &Bytes) {
        if self.now.remove(key).is_some() {
            let kv = KeyValue { key: key.clone(), mod_revision: self.revision, ..KeyValue::default() };
            self.events.push(Event { r#type: 1, kv: Some(kv), prev_kv: self.start.get(key).cloned() });
        }
    }
}

impl Model {
    fn revision(&self) -> i64 {
        *self.past.last_key_value().unwrap().0
    }

    fn begin<'a>(&self, start: &'a State) -> Running<'a> {
        Running { start, now: start.clone(), revision: self.revision() + 1, events: Vec::new() }
    }

    fn end(&mut self, running: Running<'_>) {
        if !running.events.is_empty() {
            self.past.insert(running.revision, running.now);
            self.events.extend(running.events);
        }
    }

    fn latest(&self) -> State {
        self.past.last_key_value().unwrap().1.clone()
    }

    fn readable(&self, revision: i64) -> Result<(), Error> {
        match revision {
            ..=0 => Ok(()),
            _ if revision > self.revision() => Err(Error::FUTURE_REVISION),
            _ if revision < self.compacted => Err(Error::COMPACTED),
            _ => Ok(()),
        }
    }

    fn range(&self, request: &RangeRequest, now: &State, header: Option<ResponseHeader>) -> RangeResponse {
        let state = if request.revision > 0 { &self.past[&request.revision] } else { now };
        let mut kvs: Vec<KeyValue> =
            selected(state, &request.key, &request.range_end).into_iter().cloned().collect();
        let count = kvs.len() as i64;
        let limit = request.limit as usize;
        let (min, max) = (request.min_mod_revision, request.max_mod_revision);
        let (first, last) = (request.min_create_revision, request.max_create_revision);
        if request.sort_order == 0 && limit > 0 && [min, max, first, last] == [0; 4] {
            kvs.truncate(limit + 1);
        }
        kvs.retain(|kv| kv.mod_revision >= min && (max == 0 || kv.mod_revision <= max));
        kvs.retain(|kv| kv.create_revision >= first && (last == 0 || kv.create_revision <= last));
        // Keys with equal fields stay in order, even if the highest field comes first.
        let descends = request.sort_order() == SortOrder::Descend;
        if descends {
            kvs.reverse();
        }
        match request.sort_target() {
            SortTarget::Key => kvs.sort_by_key(|kv| kv.key.clone()),
            SortTarget::Version => kvs.sort_by_key(|kv| kv.version),
            SortTarget::Create => kvs.sort_by_key(|kv| kv.create_revision),
            SortTarget::Mod => kvs.sort_by_key(|kv| kv.mod_revision),
            SortTarget::Value => kvs.sort_by_key(|kv| kv.value.clone()),
        }
        if descends {
            kvs.reverse();
        }
        let more = limit > 0 && kvs.len() > limit && !request.count_only;
        if more {
            kvs.truncate(limit);
        }
        if request.count_only {
            kvs.clear();
        }
        if request.keys_only {
            kvs.iter_mut().for_each(|kv| kv.value = Bytes::new());
        }
        RangeResponse { header, kvs, more, count }
    }

    /// Checks the reads or the other operations.
    fn check(&self, operation: &Request, start: &State, reads: bool) -> Result<(), Error> {
        match operation {
            Request::RequestRange(range) if reads => self.readable(range.revision),
            Request::RequestPut(put) if !reads && put.ignore_value && !start.contains_key(&put.key) => {
                Err(Error::KEY_NOT_FOUND)
            }
            Request::RequestPut(put) if !reads && put.lease != 0 && !self.leases.contains_key(&put.lease) => {
                Err(Error::LEASE_NOT_FOUND)
            }
            Request::RequestPut(_) | Request::RequestRange(_) | Request::RequestDeleteRange(_) => Ok(()),
            Request::RequestTxn(txn) => {
                let succeeded = txn.compare.iter().all(|compare| holds(compare, start));
                let chosen = if succeeded { &txn.success } else { &txn.failure };
                chosen
                    .iter()
                    .try_for_each(|nested| self.check(nested.request.as_ref().unwrap(), start, reads))
            }
        }
    }

    fn execute(&self, operation: &Request, running: &mut Running<'_>) -> Response {
        match operation {
            Request::RequestRange(range) => {
                Response::ResponseRange(self.range(range, &running.now, running.header()))
            }
            Request::RequestPut(put) => {
                let before = running.now.get(&put.key).map(|before| before.value.clone());
                let value = if put.ignore_value { before.unwrap() } else { put.value.clone() };
                let prev_kv = running.put(&put.key, &value, put.lease).filter(|_| put.prev_kv);
                Response::ResponsePut(PutResponse { header: running.header(), prev_kv })
            }
            Request::RequestDeleteRange(delete) => {
                let found = selected(&running.now, &delete.key, &delete.range_end);
                let found: Vec<_> = found.into_iter().cloned().collect();
                found.iter().for_each(|kv| running.delete(&kv.key));
                let deleted = found.len() as i64;
                let prev_kvs = if delete.prev_kv { found } else { Vec::new() };
                Response::ResponseDeleteRange(DeleteRangeResponse {
                    header: running.header(),
                    deleted,
                    prev_kvs,
                })
            }
            Request::RequestTxn(txn) => {
                let succeeded = txn.compare.iter().all(|compare| holds(compare, running.start));
                let chosen = if succeeded { &txn.success } else { &txn.failure };
                let answer = |nested: &RequestOp| ResponseOp {
                    response: Some(self.execute(nested.request.as_ref().unwrap(), running)),
                };
                let responses = chosen.iter().map(answer).collect();
                Response::ResponseTxn(TxnResponse { header: header(0), succeeded, responses })
            }
        }
    }

    fn apply(&mut self, index: i64, write: &Write) -> Result<Written, Error> {
        if self.past.is_empty() {
            let first = if self.state.is_empty() { 1 } else { index };
            self.compacted = if self.state.is_empty() { -1 } else { index };
            self.past.insert(first, self.state.clone());
        }
        let start = self.latest();
        let mut running = self.begin(&start);
        let mut run = |operation: Request| {
            // Of several errors, the first one counts, in this order.
            self.check(&operation, &start, false)?;
            self.check(&operation, &start, true)?;
            Ok(self.execute(&operation, &mut running))
        };
        let written = match write.clone() {
            Write::Enable(_) => Written::Enable(header(self.revision()).unwrap()),
            // Outside of a transaction, the lease comes first.
            Write::Put(put) if put.lease != 0 && !self.leases.contains_key(&put.lease) => {
                return Err(Error::LEASE_NOT_FOUND);
            }
            Write::Put(put) => match run(Request::RequestPut(put))? {
                Response::ResponsePut(response) => Written::Put(response),
                other => panic!("{other:?}"),
            },
            Write::DeleteRange(delete) => match run(Request::RequestDeleteRange(delete))? {
                Response::ResponseDeleteRange(response) => Written::DeleteRange(response),
                other => panic!("{other:?}"),
            },
            Write::Txn(txn) => match run(Request::RequestTxn(txn))? {
                Response::ResponseTxn(response) => {
                    Written::Txn(TxnResponse { header: running.header(), ..response })
                }
                other => panic!("{other:?}"),
            },
            Write::LeaseGrant(LeaseGrantRequest { id, .. }) if self.leases.contains_key(&id) => {
                return Err(Error::LEASE_EXISTS);
            }
            Write::LeaseGrant(LeaseGrantRequest { id, ttl }) => {
                self.leases.insert(id, ttl);
                let (header, error) = (header(self.revision()), String::new());
                Written::LeaseGrant(LeaseGrantResponse { header, id, ttl, error })
            }
            Write::LeaseRevoke(LeaseRevokeRequest { id }) => {
                self.leases.remove(&id).ok_or(Error::LEASE_NOT_FOUND)?;
                start.values().filter(|kv| kv.lease == id).for_each(|kv| running.delete(&kv.key));
                Written::LeaseRevoke(LeaseRevokeResponse { header: running.header() })
            }
            Write::Compact(CompactionRequest { revision, .. }) => {
                if revision <= self.compacted {
                    return Err(Error::COMPACTED);
                }
                if revision > self.revision() {
                    return Err(Error::FUTURE_REVISION);
                }
                self.compacted = revision;
                Written::Compact(CompactionResponse { header: header(self.revision()) })
            }
        };
        self.end(running);
        Ok(written)
    }

    fn apply_http(&mut self, index: i64, operation: &Operation) {
        if self.past.is_empty() {
            match operation {
                Operation::Put { key, value } => {
                    let (key, value) = (key.clone(), value.clone());
                    let kv = KeyValue {
                        key: key.clone(),
                        create_revision: index,
                        mod_revision: index,
                        version: 1,
                        value,
                        lease: 0,
                    };
                    self.state.insert(key, kv);
                }
                _ => drop(self.state.remove(operation.key())),
            }
            return;
        }
        let start = self.latest();
        let mut running = self.begin(&start);
        match operation {
            Operation::Put { key, value } => drop(running.put(key, value, 0)),
            _ => running.delete(operation.key()),
        }
        self.end(running);
    }

    /// Checks that all reads have the same result as in the model.
    fn check_reads(&self, machine: &Machine) {
        let Some(view) = machine.view() else {
            assert!(self.past.is_empty() && machine.pin().is_none());
            return;
        };
        assert_eq!(*machine.subscribe().borrow(), self.revision());
        self.check_history(view);
        let state = self.latest();
        for (id, lease) in view.leases() {
            let attached = state.values().filter(|kv| kv.lease == *id).map(|kv| &kv.key);
            assert!(lease.keys.iter().eq(attached));
        }
        assert!(view.leases().iter().map(|(id, lease)| (id, &lease.ttl)).eq(&self.leases));
        let size = |(key, record): &(Bytes, Record)| store::size(key.len(), Some(record));
        assert_eq!(view.sizes().0, machine.store.select(Keys::ALL).map(size).sum::<u64>());
    }

    /// Checks the keys at each revision, and the events.
    fn check_history(&self, view: View<'_>) {
        assert_eq!((view.revision(), view.compacted()), (self.revision(), self.compacted));
        let all = RangeRequest { range_end: bytes("\0"), ..RangeRequest::default() };
        for (revision, state) in self.past.range(self.compacted..) {
            let found = view.range(&RangeRequest { revision: *revision, ..all.clone() }).unwrap();
            assert_eq!(found.kvs, state.values().cloned().collect::<Vec<_>>());
            assert_eq!(found.count, state.len() as i64);
            for key in KEYS.map(bytes) {
                let request =
                    RangeRequest { key: key.clone(), revision: *revision, ..RangeRequest::default() };
                assert_eq!(view.range(&request).unwrap().kvs.first(), state.get(&key));
            }
        }
        for from in [1, self.compacted, (self.compacted + self.revision()) / 2, self.revision()] {
            let Ok(found) = view.events(from..=i64::MAX, Keys::new(b"a", b"b"), true) else {
                assert!(from < self.compacted);
                continue;
            };
            assert_eq!(found.collect::<Vec<_>>(), self.events(from, Keys::new(b"a", b"b")));
        }
    }

    /// Returns the events of some keys from a revision on.
    fn events(&self, from: i64, keys: Keys<'_>) -> Vec<Event> {
        let wanted =
            |event: &&Event| revision_of(event) >= from && keys.contains(&event.kv.as_ref().unwrap().key);
        let mut events: Vec<Event> = self.events.iter().filter(wanted).cloned().collect();
        for event in &mut events {
            event.prev_kv = event.prev_kv.take().filter(|_| revision_of(event) > self.compacted);
        }
        events
    }

    /// Checks a random read in all its forms.
    fn check_range(&self, view: View<'_>, random: &mut Random) {
        let request = random.range();
        let expected = || self.range(&request, &self.latest(), header(self.revision()));
        let expected = self.readable(request.revision).map(|()| expected());
        assert_eq!(view.range(&request), expected, "{request:?}");
        let cost = view.range_cost(&request, u64::MAX);
        let Ok(expected) = expected else { return assert_eq!(cost.err(), expected.err()) };
        let cost = cost.unwrap().unwrap();
        assert!(cost.keys >= expected.kvs.len() as u64);
        assert_eq!(view.range_cost(&request, cost.keys), Ok(Some(cost)));
        assert!(cost.keys == 0 || view.range_cost(&request, cost.keys - 1) == Ok(None));
        let mut reading = Reading::new(&request);
        while !view.read(&mut reading, random.rng.usize(1..4)).unwrap() {}
        assert_eq!(reading.finish(), expected, "{request:?}");
    }

    /// Checks the events of random keys, at once and within random limits.
    fn check_events(&self, view: View<'_>, random: &mut Random) {
        let (key, range_end) = (random.key(), random.end());
        let keys = Keys::new(&key, &range_end);
        let from = random.rng.i64(self.compacted..=self.revision() + 1);
        let to = random.rng.i64(from..=self.revision() + 1);
        let mut expected = self.events(from, keys);
        expected.retain(|event| revision_of(event) <= to);
        let prev_kv = random.rng.bool();
        expected.iter_mut().filter(|_| !prev_kv).for_each(|event| event.prev_kv = None);
        assert_eq!(view.events(from..=to, keys, prev_kv).unwrap().collect::<Vec<_>>(), expected);
        let all = self.events(from, Keys::ALL);
        let changed = all.iter().map(|event| (revision_of(event), &event.kv.as_ref().unwrap().key));
        assert!(view.changed_keys(from).unwrap().eq(changed));

        let (most, bytes) = (random.rng.u64(..30), random.rng.usize(..3_000));
        let (events, complete) = view.events_within(from..=to, keys, prev_kv, most, bytes).unwrap();
        assert!((from - 1..=to.min(self.revision())).contains(&complete));
        assert!(events.len() as u64 <= most);
        assert!(most < 20 || bytes < 2_500 || complete >= from.min(self.revision()), "no progress");
        expected.retain(|event| revision_of(event) <= complete);
        assert_eq!(events, expected);
        let response = WatchResponse { events, ..WatchResponse::default() };
        assert!(raft_etcd::wire::reply(&response).len() <= bytes + 5);
    }
}

/// Makes requests from random numbers.
struct Random {
    rng: Rng,
    /// The current revision.
    now: i64,
}

impl Random {
    fn one_of<const N: usize>(&mut self, words: [&str; N]) -> Bytes {
        bytes(words[self.rng.usize(..N)])
    }

    fn key(&mut self) -> Bytes {
        self.one_of(KEYS)
    }

    fn end(&mut self) -> Bytes {
        self.one_of(["", "", "\0", "b", "c", "c"])
    }

    /// Returns a revision that usually exists.
    fn revision(&mut self) -> i64 {
        self.rng.i64((self.now - 9).max(0)..self.now + 2)
    }

    fn lease(&mut self) -> i64 {
        if self.rng.u8(..4) > 0 { 0 } else { self.rng.i64(1..4) }
    }

    fn range(&mut self) -> RangeRequest {
        let [revision, min, max] = [(); 3].map(|()| if self.rng.u8(..4) == 0 { self.revision() } else { 0 });
        let [first, last] = [(); 2].map(|()| if self.rng.u8(..8) == 0 { self.revision() } else { 0 });
        let limit = self.rng.i64(0..4);
        RangeRequest {
            key: self.key(),
            range_end: self.end(),
            limit,
            revision,
            sort_order: self.rng.i32(0..3),
            sort_target: if self.rng.bool() { 0 } else { self.rng.i32(1..5) },
            keys_only: self.rng.u8(..4) == 0,
            count_only: self.rng.u8(..4) == 0,
            min_mod_revision: min,
            max_mod_revision: max,
            min_create_revision: first,
            max_create_revision: last,
            ..RangeRequest::default()
        }
    }

    fn put(&mut self) -> PutRequest {
        let ignore_value = self.rng.u8(..9) == 0;
        let value = if ignore_value { Bytes::new() } else { self.one_of(["", "1", "2"]) };
        let (key, lease, prev_kv) = (self.key(), self.lease(), self.rng.bool());
        PutRequest { key, value, lease, prev_kv, ignore_value, ignore_lease: false }
    }

    fn delete(&mut self) -> DeleteRangeRequest {
        DeleteRangeRequest { key: self.key(), range_end: self.end(), prev_kv: self.rng.bool() }
    }

    fn compare(&mut self) -> Compare {
        let number = self.revision();
        let (target, union) = match self.rng.u8(..5) {
            0 => (CompareTarget::Version, TargetUnion::Version(number % 4)),
            1 => (CompareTarget::Create, TargetUnion::CreateRevision(number)),
            2 => (CompareTarget::Mod, TargetUnion::ModRevision(number)),
            3 => (CompareTarget::Lease, TargetUnion::Lease(number % 4)),
            _ => (CompareTarget::Value, TargetUnion::Value(self.one_of(["", "1", "2"]))),
        };
        Compare {
            result: self.rng.i32(0..4),
            target: target.into(),
            key: self.key(),
            target_union: Some(union),
            range_end: self.end(),
        }
    }

    fn operations(&mut self, depth: u8) -> Vec<RequestOp> {
        let operation = |random: &mut Random| match random.rng.u8(..if depth == 0 { 8 } else { 10 }) {
            0..3 => Request::RequestRange(random.range()),
            3..7 => Request::RequestPut(random.put()),
            7 => Request::RequestDeleteRange(random.delete()),
            _ => Request::RequestTxn(random.txn(depth - 1)),
        };
        (0..self.rng.u8(..4)).map(|_| RequestOp { request: Some(operation(self)) }).collect()
    }

    fn txn(&mut self, depth: u8) -> TxnRequest {
        let compare = (0..self.rng.u8(..3)).map(|_| self.compare()).collect();
        TxnRequest { compare, success: self.operations(depth), failure: self.operations(depth) }
    }

    fn write(&mut self) -> Write {
        match self.rng.u8(..20) {
            0..5 => Write::Put(self.put()),
            5 => Write::DeleteRange(self.delete()),
            6..15 => Write::Txn(self.txn(2)),
            15 | 16 => Write::LeaseGrant(LeaseGrantRequest { ttl: 60, id: self.rng.i64(1..4) }),
            17 => Write::LeaseRevoke(LeaseRevokeRequest { id: self.rng.i64(1..4) }),
            18 => Write::Compact(CompactionRequest { revision: self.revision(), physical: false }),
            _ => Write::Enable(EnableRequest {}),
        }
    }
}

/// Checks that revisions behave like a list of all past maps. Each step has a seed of its own, so a failing
/// list of steps can be shortened.
fn matches_the_model(seeds: Vec<u64>) -> Result<(), TestCaseError> {
    let (mut machine, mut model) = (Machine::new(), Model::default());
    let mut frozen: Vec<(Frozen, Option<Pinned>, Model)> = Vec::new();
    for (seed, index) in seeds.into_iter().zip(1..) {
        let now = machine.view().map_or(0, |view| view.revision());
        let mut random = Random { rng: Rng::with_seed(seed), now };
        let at = Index::new(index as u64);
        match random.rng.u8(..20) {
            0 => frozen.push((machine.freeze(), machine.pin(), model.clone())),
            1 => drop(frozen.pop()),
            2 => machine = restored(&mut machine),
            3..6 => {
                let operation = if random.rng.u8(..4) > 0 {
                    Operation::Put { key: random.key(), value: random.one_of(["", "1", "2"]) }
                } else {
                    Operation::Delete { key: random.key() }
                };
                machine.apply(at, &command(operation.clone()));
                model.apply_http(index, &operation);
            }
            _ => {
                let write = random.write();
                let rules = [Rules::Estimated, Rules::Measured, Rules::Bounded][random.rng.usize(..3)];
                let Ok(encoded) = command::etcd::encode_stored(write.clone(), rules) else { continue };
                let answer = command::etcd::answer(machine.apply(at, &encoded));
                prop_assert_eq!(answer, Some(model.apply(index, &write)));
            }
        }
        model.check_reads(&machine);
        if let Some(view) = machine.view() {
            (0..2).for_each(|_| model.check_range(view, &mut random));
            model.check_events(view, &mut random);
        }
    }
    for (frozen, pinned, model) in frozen {
        pinned.inspect(|pinned| model.check_history(pinned.view()));
        let mut stream = Vec::new();
        frozen.write_to(&mut stream).unwrap();
        model.check_reads(&Machine::restore(&stream[..]).unwrap());
    }
    Ok(())
}

fn with_cases(all: u64) -> ProptestConfig {
    ProptestConfig::with_cases(cases::of(all).try_into().unwrap())
}

proptest! {
    #![proptest_config(with_cases(192))]
    #[test]
    fn short_histories_match_the_model(seeds in prop::collection::vec(any::<u64>(), 0..90)) {
        matches_the_model(seeds)?;
    }
}

proptest! {
    #![proptest_config(with_cases(64))]
    #[test]
    fn long_histories_match_the_model(seeds in prop::collection::vec(any::<u64>(), 90..120)) {
        matches_the_model(seeds)?;
    }
}
