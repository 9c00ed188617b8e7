//! Checks that all nodes agree, and that no client is told an untrue outcome, whichever node it writes on.

use std::collections::BTreeSet;

use bytes::Bytes;
use fastrand::Rng;
use raft_etcd::messages::{
    CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest,
    Request, RequestOp, TxnRequest, Write, Written,
};
use raft_host::simulation::simulate;
use raft_host::{Index, StateMachine};
use raft_kv_store::command::{ClientId, Command, Operation, Session};
use raft_kv_store::machine::{Answer, Replica};

use crate::{encode, key};

/// Returns a command of either protocol. Values are unique, so the log shows which writes took effect.
fn command(rng: &mut Rng) -> Bytes {
    let (id, range_end, key) = (rng.i64(1..4), key(rng), key(rng));
    let value = Bytes::from(rng.u64(..).to_string());
    let put = PutRequest { key: key.clone(), value: value.clone(), prev_kv: true, ..PutRequest::default() };
    encode(match rng.u32(0..12) {
        0 => Write::LeaseGrant(LeaseGrantRequest { id, ttl: 60 }),
        1 => Write::LeaseRevoke(LeaseRevokeRequest { id }),
        2 => Write::DeleteRange(DeleteRangeRequest { key, range_end, prev_kv: true }),
        3 => Write::Compact(CompactionRequest { revision: rng.i64(1..100), physical: false }),
        4 | 5 => Write::Put(PutRequest { lease: id, ..put }),
        6 | 7 => Write::Txn(TxnRequest {
            compare: vec![Compare { key, ..Compare::default() }],
            success: vec![RequestOp { request: Some(Request::RequestPut(put)) }],
            failure: Vec::new(),
        }),
        _ => {
            let client = ClientId::new(rng.u8(..20).to_string()).unwrap();
            let session = Some(Session { client, serial: rng.u64(1..4), stamp: None });
            return Command { session, operation: Operation::Put { key, value } }.encode().unwrap();
        }
    })
}

#[test]
fn all_stores_agree_and_no_client_is_told_an_untrue_outcome() {
    let view = |store: &Replica| {
        let entry = |key| store.get(&[key]).map(|it| (it.value.clone(), it.modified));
        let revisions = store.view().map(|it| (it.revision(), it.compacted(), it.leases().len()));
        ((b'a'..=b'l').map(entry).collect::<Vec<_>>(), revisions)
    };
    let mut sums = [0; 5];
    for seed in 1..=cases::of(18) {
        let run = simulate(seed, |_| Ok(Replica::default()), command, view);
        let it = run.unwrap_or_else(|failure| panic!("{failure}"));
        let counts = [it.acknowledged, it.forwarded, it.never_applied, it.unknown, it.installed];
        sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
    }
    let least = [1_000, 300, 100, 100, 10].map(cases::of);
    assert!(sums.iter().zip(least).all(|(sum, least)| *sum > least), "{sums:?}");
}

#[test]
fn each_kind_of_command_takes_effect() {
    let (mut store, mut rng) = (Replica::default(), Rng::with_seed(1));
    let kind = |index| match store.apply(Index::new(index), &command(&mut rng)) {
        Answer::Etcd(Ok(Written::Put(_))) => "put",
        Answer::Etcd(Ok(Written::Txn(response))) if response.succeeded => "transaction",
        Answer::Etcd(Ok(Written::DeleteRange(response))) if response.deleted > 1 => "delete of a range",
        Answer::Etcd(Ok(Written::LeaseGrant(_))) => "lease",
        Answer::Etcd(Ok(Written::LeaseRevoke(_))) => "end of a lease",
        Answer::Etcd(Ok(Written::Compact(_))) => "compaction",
        _ => "other",
    };
    let kinds: BTreeSet<_> = (1..200).map(kind).collect();
    assert_eq!(kinds.len(), 7, "{kinds:?}");
}
