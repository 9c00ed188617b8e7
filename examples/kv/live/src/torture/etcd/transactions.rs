//! Clients that change and read pairs of keys in transactions.

use std::collections::BTreeMap;

use raft_etcd::messages::{
    Compare, CompareTarget, DeleteRangeRequest, PutRequest, RangeRequest, Request, RequestOp, Response,
    TargetUnion, TxnRequest, TxnResponse,
};
use tokio::time::sleep;

use super::BETWEEN;
use super::calls::{Answer, Caller, keys, pairs, range, revision};
use super::history::{Call, Change, Condition, Outcome, Version};

/// The number of pairs in each round.
const PAIRS: u64 = 4;

/// Changes and reads pairs until the round ends.
pub(super) async fn run(mut caller: Caller, prefix: String) -> Result<Vec<Call>, String> {
    let mut known: BTreeMap<String, Option<Version>> = BTreeMap::new();
    let mut calls = Vec::new();
    while !caller.load.stops() {
        let pair = format!("{prefix}{}", caller.random.u64(0..PAIRS));
        let state = known.get(&pair).copied().flatten();
        let new = caller.load.next_value();
        let is_revision = Condition::Revision(state.map_or(0, |state| state.revision));
        let write: Option<(Condition, Change)> = match (caller.random.u32(0..8), state) {
            (0 | 1, _) => None,
            (2, _) => Some((Condition::None, Some(new))),
            (3, Some(_)) => Some((is_revision, None)),
            (4, Some(state)) => Some((Condition::Value(state.value), Some(new))),
            _ => Some((is_revision, Some(new))),
        };
        let from = caller.load.now();
        let request = transaction(&pair, write);
        let outcome = match caller.call::<TxnResponse>("kv/txn", &request).await? {
            Answer::Done(response) => outcome(&pair, write.is_some(), &response),
            Answer::Refused(error) => Err(error),
            Answer::Unknown => Ok(Outcome::Unknown),
        };
        let outcome = outcome.map_err(|why| format!("{request:?} -> {why}"))?;
        let to = caller.load.now();
        match (outcome, write) {
            (Outcome::Written(revision), Some((_, change))) => {
                known.insert(pair.clone(), change.map(|value| Version { value, revision }));
            }
            (Outcome::Found(_, found), _) => drop(known.insert(pair.clone(), found)),
            _ => {}
        }
        calls.push(Call { pair, write, outcome, from, to });
        sleep(BETWEEN).await;
    }
    Ok(calls)
}

/// Returns a transaction that writes a pair if the condition holds, and reads it otherwise.
fn transaction(pair: &str, write: Option<(Condition, Change)>) -> TxnRequest {
    let (key, range_end) = range(&format!("{pair}/"));
    let operation = |request| RequestOp { request: Some(request) };
    let read = RangeRequest { key: key.clone(), range_end: range_end.clone(), ..RangeRequest::default() };
    let read = vec![operation(Request::RequestRange(read))];
    let Some((condition, change)) = write else {
        return TxnRequest { success: read, ..TxnRequest::default() };
    };
    let compare = match condition {
        Condition::None => None,
        Condition::Revision(revision) => Some((CompareTarget::Mod, TargetUnion::ModRevision(revision))),
        Condition::Value(value) => Some((CompareTarget::Value, TargetUnion::Value(value.to_string().into()))),
    };
    let compare = compare.map(|(target, union)| Compare {
        target: target as i32,
        target_union: Some(union),
        key: key.clone(),
        range_end: range_end.clone(),
        ..Compare::default()
    });
    let success = match change {
        Some(value) => keys(pair)
            .map(|key| PutRequest { key, value: value.to_string().into(), ..PutRequest::default() })
            .map(|put| operation(Request::RequestPut(put)))
            .into(),
        None => {
            let delete = DeleteRangeRequest { key, range_end, ..DeleteRangeRequest::default() };
            vec![operation(Request::RequestDeleteRange(delete))]
        }
    };
    TxnRequest { compare: compare.into_iter().collect(), success, failure: read }
}

/// Returns the outcome that a response tells.
fn outcome(pair: &str, writes: bool, response: &TxnResponse) -> Result<Outcome, String> {
    let at = revision(response.header);
    match response.responses.first().and_then(|first| first.response.as_ref()) {
        Some(Response::ResponseRange(range)) if !writes || !response.succeeded => {
            Ok(Outcome::Found(at, pairs(&range.kvs)?.get(pair).copied()))
        }
        Some(_) if writes && response.succeeded => Ok(Outcome::Written(at)),
        _ => Err(format!("{response:?}")),
    }
}
