//! Random requests.

use bytes::Bytes;
use fastrand::Rng;
use raft_etcd::messages::{
    CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseLeasesRequest,
    LeaseRevokeRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest, Request, RequestOp, TargetUnion,
    TxnRequest, WatchCreateRequest,
};

/// A request for both servers.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    Range(RangeRequest),
    Put(PutRequest),
    DeleteRange(DeleteRangeRequest),
    Txn(TxnRequest),
    Compact(CompactionRequest),
    Grant(LeaseGrantRequest),
    Revoke(LeaseRevokeRequest),
    TimeToLive(LeaseTimeToLiveRequest),
    Leases(LeaseLeasesRequest),
    Watch(WatchCreateRequest),
}

/// Returns the requests of this seed. They concern few keys, so that they affect each other.
pub(crate) fn random(seed: u64, count: usize) -> Vec<Step> {
    let mut random = Random { rng: Rng::with_seed(seed), revision: 1 };
    (0..count).map(|_| random.step()).collect()
}

struct Random {
    rng: Rng,
    /// About the revision of the servers.
    revision: i64,
}

/// The keys. With more of them, some versions of etcd show equal values in another order.
const KEYS: [&str; 6] = ["a", "aa", "b", "b\0", "ca", "d"];

impl Random {
    fn chance(&mut self, one_in: u32) -> bool {
        self.rng.u32(..one_in) == 0
    }

    fn key(&mut self) -> Bytes {
        if self.chance(100) {
            return Bytes::new();
        }
        Bytes::from_static(KEYS[self.rng.usize(..KEYS.len())].as_bytes())
    }

    /// Returns the end of a range: often that of a single key.
    fn end(&mut self) -> Bytes {
        match self.rng.u8(..6) {
            0 => Bytes::from_static(b"\0"),
            1 | 2 => self.key(),
            _ => Bytes::new(),
        }
    }

    fn value(&mut self) -> Bytes {
        Bytes::from(self.rng.u8(..5).to_string())
    }

    /// Returns 0, or a revision that probably exists.
    fn revision(&mut self) -> i64 {
        if self.chance(2) { 0 } else { self.rng.i64(1..self.revision + 3) }
    }

    fn lease(&mut self) -> i64 {
        if self.chance(3) { self.rng.i64(1..5) } else { 0 }
    }

    fn range(&mut self) -> RangeRequest {
        let mut limits = [0; 4];
        if self.chance(5) {
            limits = limits.map(|_| self.revision());
        }
        let [min_mod_revision, max_mod_revision, min_create_revision, max_create_revision] = limits;
        RangeRequest {
            key: self.key(),
            range_end: self.end(),
            limit: if self.chance(3) { self.rng.i64(0..4) } else { 0 },
            revision: self.revision(),
            sort_order: self.rng.i32(0..3),
            sort_target: self.rng.i32(0..5),
            serializable: self.rng.bool(),
            keys_only: self.chance(4),
            count_only: self.chance(6),
            min_mod_revision,
            max_mod_revision,
            min_create_revision,
            max_create_revision,
        }
    }

    fn put(&mut self) -> PutRequest {
        let (ignore_value, ignore_lease) = (self.chance(10), self.chance(10));
        PutRequest {
            key: self.key(),
            value: if ignore_value && !self.chance(5) { Bytes::new() } else { self.value() },
            lease: if ignore_lease && !self.chance(5) { 0 } else { self.lease() },
            prev_kv: self.rng.bool(),
            ignore_value,
            ignore_lease,
        }
    }

    fn delete(&mut self) -> DeleteRangeRequest {
        DeleteRangeRequest { key: self.key(), range_end: self.end(), prev_kv: self.rng.bool() }
    }

    fn compare(&mut self) -> Compare {
        let target = self.rng.i32(0..5);
        let number = if self.chance(3) { 0 } else { self.rng.i64(0..self.revision + 1) };
        let target_union = match target {
            0 => TargetUnion::Version(self.rng.i64(0..4)),
            1 => TargetUnion::CreateRevision(number),
            2 => TargetUnion::ModRevision(number),
            3 => TargetUnion::Value(self.value()),
            _ => TargetUnion::Lease(self.rng.i64(0..4)),
        };
        Compare {
            result: self.rng.i32(0..4),
            target,
            key: self.key(),
            target_union: Some(target_union),
            range_end: self.end(),
        }
    }

    fn txn(&mut self, depth: u32) -> TxnRequest {
        let conditions = self.rng.usize(..3);
        TxnRequest {
            compare: (0..conditions).map(|_| self.compare()).collect(),
            success: self.operations(depth),
            failure: self.operations(depth),
        }
    }

    /// Returns the operations of a transaction. None of them deletes a range without an end: etcd 3.4 crashes
    /// if the transaction also sets one of its keys and keeps its lease.
    fn operations(&mut self, depth: u32) -> Vec<RequestOp> {
        let count = self.rng.usize(..4);
        let delete = |random: &mut Random| {
            let delete = random.delete();
            let range_end = if delete.range_end == "\0" { Bytes::new() } else { delete.range_end };
            DeleteRangeRequest { range_end, ..delete }
        };
        let operation = |random: &mut Random| match random.rng.u8(..8) {
            0..3 => Request::RequestRange(random.range()),
            3..6 => Request::RequestPut(random.put()),
            6 if depth > 0 => Request::RequestTxn(random.txn(depth - 1)),
            _ => Request::RequestDeleteRange(delete(random)),
        };
        (0..count).map(|_| RequestOp { request: Some(operation(self)) }).collect()
    }

    fn watch(&mut self) -> WatchCreateRequest {
        WatchCreateRequest {
            key: Bytes::from_static(KEYS[self.rng.usize(..KEYS.len())].as_bytes()),
            range_end: if self.rng.bool() { Bytes::new() } else { Bytes::from_static(b"\0") },
            start_revision: self.revision(),
            filters: if self.chance(4) { vec![self.rng.i32(0..2)] } else { Vec::new() },
            prev_kv: self.rng.bool(),
            fragment: self.rng.bool(),
            ..WatchCreateRequest::default()
        }
    }

    fn step(&mut self) -> Step {
        match self.rng.u8(..100) {
            0..30 => Step::Range(self.range()),
            30..55 => {
                self.revision += 1;
                Step::Put(self.put())
            }
            55..65 => Step::DeleteRange(self.delete()),
            65..88 => Step::Txn(self.txn(2)),
            // Rarely, so that there is a history to read.
            88 => Step::Compact(CompactionRequest { revision: self.revision(), physical: self.rng.bool() }),
            89..92 => Step::Grant(LeaseGrantRequest { ttl: 3_600, id: self.rng.i64(1..5) }),
            92 => Step::Revoke(LeaseRevokeRequest { id: self.rng.i64(1..5) }),
            93..96 => Step::TimeToLive(LeaseTimeToLiveRequest { id: self.rng.i64(1..5), keys: true }),
            96 => Step::Leases(LeaseLeasesRequest {}),
            _ => Step::Watch(self.watch()),
        }
    }
}
