//! The work of requests, and its limits.

use raft_etcd::check::{MAX_TXN_DEPTH, MAX_TXN_TOTAL};

use super::*;

fn key(n: usize) -> String {
    format!("k{n:05}")
}

fn delete_all() -> DeleteRangeRequest {
    DeleteRangeRequest { key: bytes("k"), range_end: bytes("l"), prev_kv: false }
}

/// Returns a store with this many keys, of which each revision has set 64.
fn filled(keys: usize) -> At {
    let mut at = At(Machine::new(), 0);
    for first in (0..keys).step_by(64) {
        at.write(txn((first..first + 64).map(|n| set(&key(n))).collect())).unwrap();
    }
    at
}

/// Returns a condition that holds for all keys.
fn all_exist() -> Compare {
    Compare {
        result: CompareResult::Greater.into(),
        key: bytes("k"),
        range_end: bytes("l"),
        ..Compare::default()
    }
}

#[test]
fn a_page_visits_only_its_keys_and_the_fewest_changes() {
    let mut at = filled(2_048);
    let revision = at.view().revision();
    for _ in 0..100 {
        at.set("other", "").unwrap();
    }
    let visits = |request: RangeRequest| at.view().range_cost(&request, 1_024).unwrap().map(|cost| cost.keys);
    let page = || RangeRequest { limit: 10, ..all() };
    for order in [SortOrder::None, SortOrder::Ascend, SortOrder::Descend] {
        assert_eq!(visits(RangeRequest { sort_order: order.into(), ..page() }), Some(11));
    }
    assert_eq!(visits(RangeRequest { count_only: true, ..all() }), Some(0));
    assert_eq!(visits(RangeRequest { revision, ..page() }), Some(11 + 100));
    let few = RangeRequest { key: bytes(&key(0)), range_end: bytes(&key(20)), revision, ..page() };
    assert_eq!(visits(few), Some(11 + 20));
    assert_eq!(visits(RangeRequest { key: bytes("other"), revision, ..RangeRequest::default() }), Some(1));
    assert_eq!(visits(all()), None);
    assert_eq!(visits(RangeRequest { sort_order: 1, sort_target: SortTarget::Mod.into(), ..page() }), None);
    assert_eq!(at.view().range(&RangeRequest { revision, ..page() }).unwrap().count, 2_048);
}

#[test]
fn an_old_range_visits_few_changes_of_keys_that_change_often() {
    let mut at = filled(64);
    let revision = at.view().revision();
    let old = RangeRequest { revision, ..all() };
    let expected = at.view().range(&all()).unwrap().kvs;
    let visits = |at: &At| {
        assert_eq!(at.view().range(&old).unwrap().kvs, expected);
        at.view().range_cost(&old, u64::MAX).unwrap().unwrap().keys
    };
    for rounds in [10, 100] {
        for _ in 0..rounds {
            at.write(txn((0..64).map(|n| set(&key(n))).collect())).unwrap();
        }
        assert_eq!(visits(&at), 4 * 64);
    }
    at.write(Write::DeleteRange(delete_all())).unwrap();
    assert_eq!(visits(&at), 3 * 64);

    // Seeking doesn't pay for keys that were only created and deleted, so it is given up.
    let mut at = filled(2_048);
    at.write(Write::DeleteRange(delete_all())).unwrap();
    let changes = 2 * 2_048 - 64;
    assert!((changes..changes * 5 / 4).contains(&visits(&at)));
}

#[test]
fn a_watch_pays_only_for_the_values_that_it_wants() {
    let mut at = At(Machine::new(), 0);
    at.set("a", &"v".repeat(10_000)).unwrap();
    at.set("a", "").unwrap();
    let now = at.view().revision();
    let count = |prev_kv| at.view().events_within(now..=now, Keys::ALL, prev_kv, 9, 1_000).unwrap().0.len();
    assert_eq!([false, true].map(count), [1, 0]);
}

#[test]
fn the_cost_covers_the_response_and_little_more() {
    let mut at = filled(64);
    let revision = at.view().revision() + 64;
    for size in [10_000, 1_000] {
        for n in 0..64 {
            at.set(&key(n), &"v".repeat(size + n)).unwrap();
        }
    }
    let sorted = RangeRequest { limit: 9, sort_order: 2, sort_target: SortTarget::Value.into(), ..all() };
    let requests =
        [all(), RangeRequest { limit: 9, ..all() }, sorted, RangeRequest { keys_only: true, ..all() }];
    for request in requests.into_iter().flat_map(|now| [RangeRequest { revision, ..now.clone() }, now]) {
        let response = at.view().range(&request).unwrap();
        let used = raft_etcd::wire::reply(&response).len() + response.kvs.capacity() * size_of::<KeyValue>();
        let cost = at.view().range_cost(&request, u64::MAX).unwrap().unwrap();
        assert!((used..3 * used).contains(&(cost.bytes as usize)), "{cost:?} for {used}: {request:?}");

        let twice = vec![nested(vec![Request::RequestRange(request)]); 2];
        let twice = TxnRequest { compare: vec![all_exist()], ..of(twice) };
        let keys = 64 + 2 * cost.keys;
        let both = at.view().txn_cost(&twice, keys).unwrap().unwrap();
        assert!(both.keys == keys && both.bytes >= 2 * cost.bytes, "{both:?}");
        assert_eq!(at.view().txn_cost(&twice, keys - 1), Ok(None));
    }
    assert!(at.view().txn_cost(&of(vec![set("a")]), 9).is_err());
}

#[test]
fn a_watch_does_not_visit_the_changes_of_other_keys() {
    let mut at = filled(1_024);
    at.set("a", "").unwrap();
    at.write(Write::DeleteRange(delete_all())).unwrap();
    let now = at.view().revision();
    let within = |from, keys, bytes| {
        let (events, complete) = at.view().events_within(from..=i64::MAX, keys, true, 100, bytes).unwrap();
        (events.len(), complete)
    };
    assert_eq!(within(1, Keys::new(b"a", b""), 1_000), (1, now));
    assert_eq!(within(1, Keys::new(b"a", b"b"), 1_000), (1, now));
    assert_eq!(within(1, Keys::new(b"k00000", b"k00010"), 10_000), (20, now));
    // Revisions stay whole.
    assert_eq!(within(1, Keys::ALL, 1 << 20), (64, 2));
    assert_eq!(within(1, Keys::ALL, 1_000), (0, 1));
    assert_eq!(within(now, Keys::ALL, 1 << 20), (0, now - 1));
    assert_eq!(within(now + 9, Keys::ALL, 1 << 20), (0, now));

    // A watch of one key spends its limit only on that key's changes.
    at.set("a", "").unwrap();
    let (events, complete) =
        at.view().events_within(1..=i64::MAX, Keys::new(b"a", b""), true, 1, 1_000).unwrap();
    assert_eq!((events.len(), complete), (1, now));
}

#[test]
fn the_depth_and_the_size_of_a_transaction_are_limited() {
    let mut at = At(Machine::new(), 0);
    let deep = |depth| txn((1..depth).fold(vec![set("a")], |inner, _| vec![nested(inner)]));
    at.write(deep(MAX_TXN_DEPTH)).unwrap();
    let error = at.write(deep(MAX_TXN_DEPTH + 1)).unwrap_err();
    assert!(error.code == Code::InvalidArgument && error.text.contains("17 deep (limit 16)"), "{error}");
    assert_eq!(at.write(deep(129)), Err(Error::TOO_MANY_OPS));

    let read = Request::RequestRange(RangeRequest { count_only: true, ..all() });
    let mut wide = of(vec![nested(vec![nested(vec![read; 32]); 31]); 16]);
    assert_eq!(16 * (1 + 31 * (1 + 32)), MAX_TXN_TOTAL);
    at.write(Write::Txn(wide.clone())).unwrap();
    wide.compare.push(all_exist());
    let error = at.write(Write::Txn(wide)).unwrap_err();
    assert!(error.code == Code::InvalidArgument && error.text.contains("(limit 16384)"), "{error}");
}

#[test]
fn a_transaction_with_too_much_work_changes_nothing() {
    let mut at = filled(1_024);
    let many = |request: Request| vec![nested(vec![request; 33]); 32];
    let read = |request| many(Request::RequestRange(RangeRequest { limit: 1, ..request }));
    let revision = at.view().revision();
    let conditions = Request::RequestTxn(TxnRequest { compare: vec![all_exist(); 33], ..of(vec![]) });
    let expensive = [
        ("conditions", vec![conditions; 32]),
        ("sorts", read(RangeRequest { sort_order: 1, sort_target: SortTarget::Mod.into(), ..all() })),
        ("deletes", many(Request::RequestDeleteRange(DeleteRangeRequest { prev_kv: true, ..delete_all() }))),
        ("filters", read(RangeRequest { min_mod_revision: 999, ..all() })),
        ("old revisions", read(RangeRequest { revision: 1, ..all() })),
        (
            "own deletes",
            [vec![Request::RequestDeleteRange(delete_all())], read(RangeRequest { revision, ..all() })]
                .concat(),
        ),
    ];
    for (name, requests) in expensive.clone() {
        let error =
            at.write_for(txn([vec![set("a")], requests].concat()), Rules::Bounded).map(drop).expect_err(name);
        assert_eq!(error.code, Code::InvalidArgument, "{name}");
        assert!(error.text.contains("(limit 1048576), so nothing was changed"), "{name}: {error}");
        assert_eq!((at.view().revision(), at.0.len()), (revision, 1_024), "{name}");
    }
    at.write(txn([vec![set("pages")], read(all())].concat())).unwrap();

    // Existing logs have such entries.
    let [(_, conditions), ..] = expensive;
    at.write_for(txn([vec![set("a")], conditions].concat()), Rules::Measured).unwrap();
    assert!(at.0.get(b"a").is_some());
    at.write(txn(many(Request::RequestDeleteRange(delete_all())))).unwrap();
}

#[test]
fn comparing_long_values_is_work() {
    let mut at = At(Machine::new(), 0);
    let value = "v".repeat(1 << 20);
    at.set("k1", &value).unwrap();
    at.set("k2", &value).unwrap();
    let (target, target_union) = (CompareTarget::Value.into(), Some(TargetUnion::Value(bytes(&value[1..]))));
    let condition =
        TxnRequest { compare: vec![Compare { target, target_union, ..all_exist() }], ..of(vec![]) };
    assert_eq!(at.view().txn_cost(&condition, 1_024), Ok(None));
    let sort = RangeRequest { keys_only: true, sort_target: SortTarget::Value.into(), ..all() };
    assert_eq!(at.view().range_cost(&sort, 1_024), Ok(None));
    assert!(at.write(txn(vec![nested(vec![Request::RequestRange(sort); 32]); 17])).is_err());
}

#[test]
fn the_work_of_a_write_does_not_depend_on_what_a_node_has_freed() {
    let mut at = filled(2_048);
    let revision = at.view().revision() - 16;
    at.write(compact(revision)).unwrap();
    let mut copy = At(restored(&mut at.0), at.1);
    assert!(at.view().unfreed() > 500 && copy.view().unfreed() == 0);
    let read = RangeRequest {
        key: bytes(&key(0)),
        range_end: bytes(&key(900)),
        revision,
        ..RangeRequest::default()
    };
    let write = txn(vec![nested(vec![Request::RequestRange(read); 32]); 32]);
    let error = at.write(write.clone()).map(drop).unwrap_err();
    assert!(error.text.contains("may visit"), "{error}");
    assert_eq!(copy.write(write).map(drop), Err(error));
}

#[test]
fn compacted_changes_are_freed_in_steps_that_keep_pace_with_writes() {
    let mut at = filled(10_240);
    let revision = at.view().revision();
    at.write(Write::Compact(CompactionRequest { revision, physical: true })).unwrap();
    let unfreed = at.view().unfreed();
    assert!((1..10_240 / 2).contains(&unfreed));
    at.write(txn((0..100).map(|n| set(&key(n))).collect())).unwrap();
    assert_eq!(unfreed - at.view().unfreed(), 64 + 2 * 100, "each put also pays for its later delete");
    at.0.revisions.limits.history = 0;
    at.write(Write::DeleteRange(delete_all())).unwrap();
    for round in 0..10 {
        let puts = |part: usize| nested((0..64).map(|n| set(&key(64 * part + n))).collect());
        at.write(txn((0..32).map(puts).collect())).unwrap();
        assert!(round < 5 || at.view().unfreed() == 0, "{} in round {round}", at.view().unfreed());
    }
}

#[test]
fn the_history_loses_no_more_revisions_than_its_limit_requires() {
    let mut at = filled(640);
    let (now, (_, size)) = (at.view().revision(), at.view().sizes());
    for (history, compacted) in [(size, -1), (size - 1, 3), (size / 2, 7), (size / 2 - 1, 8), (0, now)] {
        at.0.revisions.limits = revisions::Limits { data: 0, history };
        at.apply(&Bytes::new());
        assert_eq!(at.view().compacted(), compacted, "with {history} bytes");
    }
}

#[test]
fn only_unknown_kinds_of_commands_fail_the_check() {
    let check = |command: &[u8]| Machine::new().check(&Bytes::copy_from_slice(command)).is_ok();
    for tag in [4, 5, 8] {
        // An empty field 7 is a compaction, and an empty field 8 is a write of a later version.
        assert!(check(&[1, tag, 7 << 3 | 2, 0]) && check(&[1, tag, 7 << 3 | 2, 9]));
        assert!(!check(&[1, tag, 8 << 3 | 2, 0]) && !check(&[1, tag]));
    }
    assert!(!check(&[1, 99, 7 << 3 | 2, 0]));
}
