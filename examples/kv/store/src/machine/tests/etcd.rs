//! Behaviour that clients of etcd rely on, and the limits.

mod claims;
mod deadlines;
mod import;
mod responses;
mod settings;
mod work;

use raft_etcd::messages::*;
use raft_etcd::{Code, Error, Keys};

use super::*;
use crate::command::etcd::Rules;

impl At {
    fn write(&mut self, write: Write) -> Result<Written, Error> {
        self.write_for(write, Rules::Bounded)
    }

    fn write_for(&mut self, write: Write, rules: Rules) -> Result<Written, Error> {
        command::etcd::answer(self.apply(&command::etcd::encode_stored(write, rules)?)).unwrap()
    }

    fn set(&mut self, key: &str, value: &str) -> Result<Written, Error> {
        self.write(Write::Put(put_request(key, value)))
    }

    fn view(&self) -> View<'_> {
        self.0.view().unwrap()
    }
}

fn put_request(key: &str, value: &str) -> PutRequest {
    PutRequest { key: bytes(key), value: bytes(value), ..PutRequest::default() }
}

fn all() -> RangeRequest {
    RangeRequest { key: bytes("\0"), range_end: bytes("\0"), ..RangeRequest::default() }
}

fn set(key: &str) -> Request {
    Request::RequestPut(put_request(key, ""))
}

fn delete(key: &str, end: &str, prev_kv: bool) -> Request {
    Request::RequestDeleteRange(DeleteRangeRequest { key: bytes(key), range_end: bytes(end), prev_kv })
}

/// Returns a transaction without conditions.
fn of(requests: Vec<Request>) -> TxnRequest {
    let success = requests.into_iter().map(|request| RequestOp { request: Some(request) }).collect();
    TxnRequest { success, ..TxnRequest::default() }
}

fn nested(requests: Vec<Request>) -> Request {
    Request::RequestTxn(of(requests))
}

fn txn(requests: Vec<Request>) -> Write {
    Write::Txn(of(requests))
}

fn grant(id: i64, ttl: i64) -> Write {
    Write::LeaseGrant(LeaseGrantRequest { id, ttl })
}

fn compact(revision: i64) -> Write {
    Write::Compact(CompactionRequest { revision, physical: false })
}

#[test]
fn errors_have_the_codes_and_texts_of_etcd() {
    let mut at = At(Machine::new(), 0);
    at.set("a", "1").unwrap();
    at.set("a", "2").unwrap();
    at.write(grant(7, 60)).unwrap();
    at.write(compact(2)).unwrap();
    let mut fails = |write: Write, code: Code, text: &str| {
        let error = at.write(write).unwrap_err();
        assert_eq!((error.code, error.to_string()), (code, format!("etcdserver: {text}")));
    };
    let put = |change: fn(&mut PutRequest)| {
        let mut request = put_request("b", "");
        change(&mut request);
        Write::Put(request)
    };
    let read = |revision| txn(vec![Request::RequestRange(RangeRequest { revision, ..all() })]);
    let duplicate = "duplicate key given in txn request";

    fails(put(|put| put.key = Bytes::new()), Code::InvalidArgument, "key is not provided");
    fails(put(|put| put.ignore_value = true), Code::InvalidArgument, "key not found");
    fails(put(|put| put.ignore_lease = true), Code::InvalidArgument, "key not found");
    fails(
        put(|put| (put.ignore_value, put.value) = (true, bytes("1"))),
        Code::InvalidArgument,
        "value is provided",
    );
    fails(put(|put| (put.ignore_lease, put.lease) = (true, 7)), Code::InvalidArgument, "lease is provided");
    fails(put(|put| put.lease = 8), Code::NotFound, "requested lease not found");
    fails(put(|put| put.key = vec![b'k'; 20_000].into()), Code::InvalidArgument, "request is too large");
    fails(read(1), Code::OutOfRange, "mvcc: required revision has been compacted");
    fails(read(4), Code::OutOfRange, "mvcc: required revision is a future revision");
    for revision in [0, 2] {
        fails(compact(revision), Code::OutOfRange, "mvcc: required revision has been compacted");
    }
    fails(compact(4), Code::OutOfRange, "mvcc: required revision is a future revision");
    for writes in [
        vec![set("a"), set("a")],
        vec![set("b"), delete("a", "c", false)],
        vec![delete("b", "", false), set("b")],
        vec![set("b"), delete("a", "\0", false)],
        vec![nested(vec![set("a")]), set("a")],
        vec![nested(vec![set("a")]), nested(vec![set("a")])],
        vec![nested(vec![delete("a", "b", false)]), nested(vec![set("a")])],
    ] {
        fails(txn(writes), Code::InvalidArgument, duplicate);
    }
    fails(txn(vec![set("a"); 129]), Code::InvalidArgument, "too many operations in txn request");
    let deep = (0..70).fold(vec![set("a"), set("b")], |inner, _| vec![nested(inner), set("c")]);
    fails(txn(deep), Code::InvalidArgument, "too many operations in txn request");
    fails(
        txn(vec![Request::RequestRange(RangeRequest { sort_order: 9, ..all() })]),
        Code::InvalidArgument,
        "invalid sort option",
    );
    fails(grant(7, 1), Code::FailedPrecondition, "lease already exists");
    fails(grant(0, 9_000_000_001), Code::OutOfRange, "too large lease TTL");
    fails(Write::LeaseRevoke(LeaseRevokeRequest { id: 8 }), Code::NotFound, "requested lease not found");
    assert_eq!(at.view().revision(), 3, "a refused write has changed something");
}

#[test]
fn the_answer_to_a_write_is_limited() {
    let mut at = At(Machine::new(), 0);
    for key in ["1", "2", "3", "4", "5"] {
        at.write(Write::Put(PutRequest { value: vec![0; 8 << 20].into(), ..put_request(key, "") })).unwrap();
    }
    let revision = at.view().revision();
    let read = |limit| Request::RequestRange(RangeRequest { limit, ..all() });
    let delete = DeleteRangeRequest { key: bytes("1"), range_end: bytes("9"), prev_kv: true };
    let in_txn = txn(vec![Request::RequestDeleteRange(delete.clone())]);
    for write in [txn(vec![set("a"), read(0)]), in_txn, Write::DeleteRange(delete.clone())] {
        assert_eq!(at.write_for(write.clone(), Rules::Estimated), Err(Error::REQUEST_TOO_LARGE));
        assert!(at.write(write).unwrap_err().text.starts_with("etcdserver: request is too large"));
    }
    assert_eq!(at.view().revision(), revision);
    at.write(txn(vec![set("a"), read(1)])).unwrap();
    at.write(Write::DeleteRange(DeleteRangeRequest { prev_kv: false, ..delete })).unwrap();
}

#[test]
fn a_put_can_keep_the_value_or_the_lease() {
    let mut at = At(Machine::new(), 0);
    at.write(grant(7, 60)).unwrap();
    for (put, value, lease) in [
        (PutRequest { lease: 7, ..put_request("a", "1") }, "1", 7),
        (PutRequest { ignore_lease: true, ..put_request("a", "2") }, "2", 7),
        (PutRequest { ignore_value: true, ..put_request("a", "") }, "2", 0),
    ] {
        at.write(Write::Put(put)).unwrap();
        let kv = at.view().range(&all()).unwrap().kvs.remove(0);
        assert_eq!((kv.value, kv.lease), (bytes(value), lease));
    }
}

#[test]
fn an_event_has_the_value_before_the_revision() {
    let mut at = At(Machine::new(), 0);
    at.set("old", "1").unwrap();
    let change = |key| [set(key), delete(key, "", false)].map(|request| nested(vec![request]));
    at.write(txn([change("old"), change("new")].concat())).unwrap();
    let events = at.view().events(3..=i64::MAX, Keys::ALL, true).unwrap();
    let seen: Vec<_> =
        events.map(|event| (event.r#type, event.kv.unwrap().key, event.prev_kv.map(|kv| kv.value))).collect();
    let (old, new, before) = (bytes("old"), bytes("new"), Some(bytes("1")));
    assert_eq!(
        seen,
        [(0, old.clone(), before.clone()), (1, old, before), (0, new.clone(), None), (1, new, None)]
    );
}

#[test]
fn a_read_in_steps_shows_one_revision() {
    let mut at = At(Machine::new(), 0);
    for n in 1..9 {
        at.set(&format!("key-{n}"), "old").unwrap();
    }
    let (request, expected) = (all(), at.view().range(&all()).unwrap());
    let mut reading = Reading::new(&request);
    while !at.view().read(&mut reading, 3).unwrap() {
        let delete = DeleteRangeRequest { key: bytes("key-8"), ..DeleteRangeRequest::default() };
        at.write(Write::DeleteRange(delete)).unwrap();
        for key in ["key-1", "key-7", "key-77"] {
            at.set(key, "new").unwrap();
        }
    }
    assert_eq!(reading.finish(), expected);

    // Once the changes in between are gone, it starts again.
    let mut reading = Reading::new(&request);
    assert!(!at.view().read(&mut reading, 3).unwrap());
    at.set("key-1", "newer").unwrap();
    at.set("key-2", "newer").unwrap();
    let revision = at.view().revision();
    at.write(compact(revision)).unwrap();
    while !at.view().read(&mut reading, 3).unwrap() {}
    assert_eq!(reading.finish(), at.view().range(&request).unwrap());
}

#[test]
fn a_lease_gets_an_id_and_enough_time_to_outlast_an_election() {
    let mut at = At(Machine::new(), 0);
    let written = at.write(grant(0, 1));
    let Ok(Written::LeaseGrant(granted)) = written else { panic!("{written:?}") };
    assert!(granted.id != 0 && granted.ttl == 2, "{granted:?}");
    assert!(at.view().leases().keys().eq([&granted.id]));
    assert_eq!(at.view().leases()[&granted.id].granted, at.0.applied());
}

#[test]
fn the_history_is_limited_in_size_and_the_same_after_a_restore() {
    let limits = revisions::Limits { data: 1 << 20, history: 50_000 };
    let mut at = At(Machine::new(), 0);
    at.0.revisions.limits = limits;
    let mut copy = At(Machine::new(), 0);
    for n in 0..2_000 {
        if n % 300 == 0 {
            copy = At(restored(&mut at.0), at.1);
            copy.0.revisions.limits = limits;
        }
        for machine in [&mut at, &mut copy] {
            machine.set(&format!("{}", n % 7), &"v".repeat(n % 90)).unwrap();
        }
        let (view, other) = (at.view(), copy.view());
        assert!(view.sizes().1 <= 50_000);
        assert_eq!((view.compacted(), view.sizes()), (other.compacted(), other.sizes()));
    }
    let first = at.view().compacted();
    assert!(first > 1_500, "{first}");
    assert_eq!(at.view().events(first..=i64::MAX, Keys::ALL, true).unwrap().count(), 2_002 - first as usize);
    let before = RangeRequest { revision: first - 1, ..all() };
    assert_eq!(at.view().range(&before), Err(Error::COMPACTED));
    assert_eq!(at.view().range(&RangeRequest { revision: first, ..all() }).unwrap().count, 7);
}

#[test]
fn a_full_store_still_reads_and_deletes() {
    let mut at = At(Machine::new(), 0);
    at.0.revisions.limits = revisions::Limits { data: 10_000, history: 1_000 };
    let written = (0..).take_while(|n| at.set(&format!("{n:03}"), &"v".repeat(100)).is_ok()).count();
    assert_eq!(written, 10_000_usize.div_ceil(303));
    assert!(at.view().is_full());
    assert_eq!(at.set("000", ""), Err(Error::NO_SPACE));
    assert_eq!(at.write(grant(7, 60)), Err(Error::NO_SPACE));
    assert_eq!(at.view().range(&all()).unwrap().count, written as i64);
    // The default doesn't hold for the HTTP API.
    assert_eq!(at.apply(&command(put("http", ""))), Outcome::Done);
    let (key, range_end) = (bytes("000"), bytes("002"));
    at.write(Write::DeleteRange(DeleteRangeRequest { key, range_end, prev_kv: false })).unwrap();
    assert!(!at.view().is_full());
    at.set("000", "").unwrap();
}

#[test]
fn compacted_values_are_freed() {
    let mut at = At(Machine::new(), 0);
    for n in 0..3_000 {
        at.set("a", &format!("{n}")).unwrap();
    }
    let old = at.0.revisions.history.next_of(b"a", 10).unwrap().before.clone().unwrap();
    let frozen = at.0.freeze();
    at.write(compact(3_000)).unwrap();
    drop(frozen);
    for _ in 0..3 {
        at.apply(&Bytes::new());
    }
    assert!(old.versioned.value.is_unique());
    assert_eq!(at.view().sizes().1, 2 * (1 + 4 + 200));
}

#[test]
fn the_server_learns_of_new_revisions_and_of_a_restore() {
    let mut at = At(Machine::new(), 0);
    let mut news = at.0.subscribe();
    at.set("a", "").unwrap();
    assert!(news.has_changed().unwrap());
    assert_eq!(*news.borrow_and_update(), 2);
    at.write(Write::Enable(EnableRequest {})).unwrap();
    assert!(!news.has_changed().unwrap());
    at.0 = restored(&mut at.0);
    assert!(news.has_changed().is_err());
    assert_eq!(*at.0.subscribe().borrow(), 2);
}

#[test]
fn compacted_changes_stay_in_memory_only_while_they_are_retained() {
    let mut at = At(Machine::new(), 0);
    at.set("a", "").unwrap();
    at.0.pin().unwrap().view().retain_changes(Some(2));
    for key in ["b", "c", "d"] {
        at.set(key, "").unwrap();
    }
    at.write(compact(5)).unwrap();
    let revisions =
        |view: View<'_>| view.retained_keys(3).map(|keys| keys.map(|it| it.0).collect::<Vec<_>>());
    assert_eq!(revisions(at.view()), Ok(vec![3, 4, 5]));
    assert_eq!(revisions(restored(&mut at.0).view().unwrap()), Err(Error::COMPACTED));
    at.view().retain_changes(None);
    at.set("e", "").unwrap();
    assert_eq!((revisions(at.view()), at.view().unfreed()), (Err(Error::COMPACTED), 0));
}
