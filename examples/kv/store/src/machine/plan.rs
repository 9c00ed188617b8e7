//! The conditions of transactions, and the operations that they choose.

use std::cmp::Ordering;

use raft_etcd::messages::{
    Compare, CompareResult, CompareTarget, RangeRequest, Request, RequestOp, Response, ResponseHeader,
    ResponseOp, TargetUnion, TxnRequest, TxnResponse,
};
use raft_etcd::{Code, Error, Keys};

use super::store::{Record, Revised};
use super::view::View;
use super::work::Work;

/// The operations of a transaction whose turn it is, once all conditions are decided.
#[derive(Default)]
pub(super) struct Plan<'a> {
    /// Whether the conditions of each transaction hold, first the outer one.
    succeeded: Vec<bool>,
    /// The operations, without those that only contain others.
    pub(super) requests: Vec<&'a Request>,
}

impl<'a> Plan<'a> {
    /// Decides the conditions. Even in nested transactions, they refer to the state before the first
    /// operation.
    pub(super) fn new(txn: &'a TxnRequest, view: &View<'_>) -> Plan<'a> {
        Plan::within(txn, view, &mut Work::unlimited()).unwrap_or_default()
    }

    /// Decides the conditions like [`Plan::new`]. Returns `None` once they exceed `work`.
    pub(super) fn within(txn: &'a TxnRequest, view: &View<'_>, work: &mut Work) -> Option<Plan<'a>> {
        let mut plan = Plan::default();
        plan.add(txn, view, work)?;
        Some(plan)
    }

    fn add(&mut self, txn: &'a TxnRequest, view: &View<'_>, work: &mut Work) -> Option<()> {
        let mut succeeded = true;
        for compare in &txn.compare {
            succeeded = succeeded && view.holds(compare, work)?;
        }
        self.succeeded.push(succeeded);
        for request in chosen(txn, succeeded).iter().filter_map(|operation| operation.request.as_ref()) {
            match request {
                Request::RequestTxn(nested) => self.add(nested, view, work)?,
                _ => self.requests.push(request),
            }
        }
        Some(())
    }

    /// Returns the number of transactions that are executed, including the outer one.
    pub(super) fn transactions(&self) -> usize {
        self.succeeded.len()
    }

    /// Returns the response to the transaction from those to its operations.
    pub(super) fn response(
        self,
        txn: &TxnRequest,
        responses: Vec<Response>,
        header: ResponseHeader,
    ) -> TxnResponse {
        let response = assemble(txn, &mut self.succeeded.into_iter(), &mut responses.into_iter());
        TxnResponse { header: Some(header), ..response }
    }
}

fn chosen(txn: &TxnRequest, succeeded: bool) -> &[RequestOp] {
    if succeeded { &txn.success } else { &txn.failure }
}

fn assemble(
    txn: &TxnRequest,
    succeeded: &mut impl Iterator<Item = bool>,
    responses: &mut impl Iterator<Item = Response>,
) -> TxnResponse {
    let succeeds = succeeded.next().unwrap_or_default();
    let response_to = |operation: &RequestOp| {
        let response = match &operation.request {
            Some(Request::RequestTxn(nested)) => {
                Some(Response::ResponseTxn(assemble(nested, succeeded, responses)))
            }
            Some(_) => responses.next(),
            None => None,
        };
        ResponseOp { response }
    };
    let responses = chosen(txn, succeeds).iter().map(response_to).collect();
    TxnResponse { header: Some(ResponseHeader::default()), succeeded: succeeds, responses }
}

/// Returns the read of an operation.
///
/// # Errors
/// Returns an error if the operation writes.
pub(super) fn only_reads(request: &Request) -> Result<&RangeRequest, Error> {
    match request {
        Request::RequestRange(request) => Ok(request),
        _ => Err(Error::new(Code::Internal, "this transaction writes, so the log must contain it")),
    }
}

impl View<'_> {
    /// Executes a transaction that only reads. The caller has [checked](raft_etcd::check::txn) it, and limits
    /// its work with [`txn_cost`](View::txn_cost).
    ///
    /// # Errors
    /// Returns an error if an operation fails or would write.
    pub fn txn(&self, request: &TxnRequest) -> Result<TxnResponse, Error> {
        let plan = Plan::new(request, self);
        let read = |request: &&Request| self.range(only_reads(request)?).map(Response::ResponseRange);
        let responses = plan.requests.iter().map(read).collect::<Result<_, _>>()?;
        Ok(plan.response(request, responses, self.header()))
    }

    /// Returns whether a condition holds, or `None` once it exceeds `work`.
    fn holds(&self, compare: &Compare, work: &mut Work) -> Option<bool> {
        let given = match (&compare.target_union, compare.target()) {
            (Some(TargetUnion::Value(value)), CompareTarget::Value) => value.len(),
            _ => 0,
        };
        let mut holds_for = |record: Option<&Record>| {
            work.add(1)?;
            let Some(record) = record else {
                // A value can't be compared with an absent one, because that looks like an empty one.
                return Some(
                    compare.target() != CompareTarget::Value && holds(compare, Revised::default(), b""),
                );
            };
            work.compare(given.min(record.versioned.value.len()))?;
            Some(holds(compare, record.revised(), &record.versioned.value))
        };
        let keys = Keys::new(&compare.key, &compare.range_end);
        if let Some(key) = keys.single() {
            return holds_for(self.store().get(key).map(|(_, record)| record));
        }
        let found = self.store().select(keys);
        if found.len() == 0 {
            return holds_for(None);
        }
        found
            .map(|(_, record)| holds_for(Some(record)))
            .find(|held| *held != Some(true))
            .unwrap_or(Some(true))
    }
}

/// Returns whether a condition holds for a key. Fields of an absent key are 0.
fn holds(compare: &Compare, kv: Revised, value: &[u8]) -> bool {
    let given = compare.target_union.as_ref();
    let order = match compare.target() {
        CompareTarget::Version => {
            kv.version.cmp(&given.map_or(0, |given| if let TargetUnion::Version(n) = given { *n } else { 0 }))
        }
        CompareTarget::Create => kv
            .created
            .cmp(&given.map_or(0, |given| if let TargetUnion::CreateRevision(n) = given { *n } else { 0 })),
        CompareTarget::Mod => kv
            .modified
            .cmp(&given.map_or(0, |given| if let TargetUnion::ModRevision(n) = given { *n } else { 0 })),
        CompareTarget::Lease => {
            kv.lease.cmp(&given.map_or(0, |given| if let TargetUnion::Lease(n) = given { *n } else { 0 }))
        }
        CompareTarget::Value => {
            value.cmp(given.map_or(b"", |given| if let TargetUnion::Value(v) = given { v } else { b"" }))
        }
    };
    match compare.result() {
        CompareResult::Equal => order == Ordering::Equal,
        CompareResult::NotEqual => order != Ordering::Equal,
        CompareResult::Greater => order == Ordering::Greater,
        CompareResult::Less => order == Ordering::Less,
    }
}
