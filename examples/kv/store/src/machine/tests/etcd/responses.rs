//! The limit on the response to a transaction.

use super::*;

const MIB: usize = 1 << 20;

fn large(key: &str, size: usize) -> PutRequest {
    PutRequest { value: vec![7; size].into(), ..put_request(key, "") }
}

fn get(key: &str) -> RangeRequest {
    RangeRequest { key: bytes(key), ..RangeRequest::default() }
}

fn reads(request: RangeRequest, count: usize) -> Vec<Request> {
    vec![Request::RequestRange(request); count]
}

/// Returns a store in which the key `gone` had 1 MiB at revision 2, and five keys have 7 MiB each.
fn filled() -> At {
    let mut at = At(Machine::new(), 0);
    at.write(Write::Put(large("gone", MIB))).unwrap();
    at.write(txn(vec![delete("gone", "", false)])).unwrap();
    for key in ["k1", "k2", "k3", "k4", "k5"] {
        at.write(Write::Put(large(key, 7 * MIB))).unwrap();
    }
    at
}

/// Returns operations on [`filled`] whose response is too large, although the estimate is small.
fn underestimated() -> Vec<(&'static str, Vec<Request>)> {
    let old = || RangeRequest { revision: 2, ..get("gone") };
    let own = |key| Request::RequestPut(large(key, 7 * MIB));
    let replace = |key| Request::RequestPut(PutRequest { prev_kv: true, ..put_request(key, "") });
    let last = RangeRequest { limit: 1, sort_order: SortOrder::Descend.into(), ..all() };
    let own_keys = ["o1", "o2", "o3", "o4", "o5"].map(own).to_vec();
    vec![
        ("an old revision", reads(old(), 40)),
        ("nested ranges", vec![nested(vec![nested(reads(old(), 4)); 4]); 4]),
        ("its own put", [vec![own("own")], reads(get("own"), 5)].concat()),
        ("previous values", ["k1", "k2", "k3", "k4", "k5"].map(replace).to_vec()),
        ("deleted own puts", vec![nested(own_keys), nested(vec![delete("o", "p", true)])]),
        ("sorted keys", reads(last, 5)),
    ]
}

/// Returns a transaction that writes before and after these operations.
fn around(requests: Vec<Request>) -> Write {
    txn([vec![set("first")], requests, vec![set("last"), delete("a", "", false)]].concat())
}

/// Returns everything that later commands and reads depend on.
fn state(at: &At) -> impl PartialEq + use<> {
    let view = at.view();
    let events: Vec<_> = view.events(view.compacted()..=i64::MAX, Keys::ALL, true).unwrap().collect();
    (view.range(&all()), events, view.sizes(), view.leases().clone(), at.0.len(), *at.0.subscribe().borrow())
}

#[test]
fn a_transaction_with_too_large_a_response_changes_nothing() {
    let mut at = filled();
    at.set("a", "").unwrap();
    let before = state(&at);
    for (name, requests) in underestimated() {
        let error = at.write_for(around(requests), Rules::Measured).map(drop).expect_err(name);
        assert_eq!(error.code, Code::InvalidArgument, "{name}: {error}");
        assert!(error.text.contains("(limit 33554432), so nothing was changed"), "{name}: {error}");
        assert!(state(&at) == before, "{name}");
    }
}

/// Logs have such entries, and nodes that aren't updated apply them.
#[test]
fn a_transaction_of_the_earlier_version_keeps_its_effect_and_loses_its_response() {
    for (name, requests) in underestimated() {
        let mut at = filled();
        at.set("a", "").unwrap();
        let revision = at.view().revision();
        let error = at.write_for(around(requests), Rules::Estimated).map(drop).expect_err(name);
        assert_eq!(error.code, Code::Unknown, "{name}: {error}");
        assert!(error.text.starts_with("the transaction was applied"), "{name}: {error}");
        let exist = ["first", "last", "a"].map(|key| at.0.get(key.as_bytes()).is_some());
        assert_eq!((exist, at.view().revision()), ([true, true, false], revision + 1), "{name}");
    }
}

#[test]
fn only_what_is_returned_counts() {
    let overestimated = [
        reads(RangeRequest { keys_only: true, ..all() }, 9),
        reads(RangeRequest { revision: 3, ..all() }, 9),
        reads(RangeRequest { min_mod_revision: 99, ..all() }, 9),
        [vec![delete("k", "l", false)], reads(all(), 9)].concat(),
    ];
    let mut at = filled();
    for requests in overestimated {
        assert_eq!(at.write_for(around(requests.clone()), Rules::Estimated), Err(Error::REQUEST_TOO_LARGE));
        at.write_for(around(requests), Rules::Measured).unwrap();
    }
}

#[test]
fn a_response_may_have_exactly_the_limit() {
    let mut at = At(Machine::new(), 0);
    let mut write =
        |size| at.write(txn([vec![Request::RequestPut(large("k", size))], reads(get("k"), 32)].concat()));
    assert!(write(MIB - 201).is_ok());
    assert!(write(MIB - 200).is_err());
}

#[test]
fn a_response_keeps_no_memory_for_the_keys_beyond_its_limit() {
    let mut at = At(Machine::new(), 0);
    for n in 0..1_000 {
        at.set(&n.to_string(), "").unwrap();
    }
    let last = RangeRequest { limit: 1, sort_order: SortOrder::Descend.into(), ..all() };
    assert!(at.view().range(&last).unwrap().kvs.capacity() < 10);
}

/// The changes span chunks of the history, which a snapshot may share.
#[test]
fn a_store_continues_after_a_refusal_as_if_there_was_none() {
    let [mut at, mut twin] = [(); 2].map(|()| At(Machine::new(), 0));
    for store in [&mut at, &mut twin] {
        store.write(Write::Put(large("large", 256 << 10))).unwrap();
        for id in [1, 2] {
            store.write(grant(id, 60)).unwrap();
        }
    }
    let leased = |key: &str, lease| PutRequest { lease, ..put_request(key, "") };
    let changes = vec![
        Request::RequestPut(leased("k0", 2)),
        Request::RequestPut(leased("new", 1)),
        delete("k1", "l", false),
    ];
    let refused = txn([changes, vec![nested(reads(get("large"), 64)); 2]].concat());
    let mut frozen = None;
    for n in 0..530 {
        assert!(at.write(refused.clone()).is_err());
        twin.apply(&Bytes::new());
        for store in [&mut at, &mut twin] {
            store.write(Write::Put(leased(&format!("k{}", n % 20), n % 3))).unwrap();
            if n % 50 == 49 {
                let revision = store.view().revision();
                store.write(Write::Compact(CompactionRequest { revision, physical: true })).unwrap();
            }
        }
        if n % 7 == 0 {
            frozen = frozen.is_none().then(|| at.0.freeze());
        }
        assert!(state(&at) == state(&twin), "after {n} writes");
    }
}
