//! Checks of requests that don't depend on the store.

use std::collections::BTreeSet;

use crate::messages::{
    DeleteRangeRequest, PutRequest, RangeRequest, Request, RequestOp, SortOrder, SortTarget, TxnRequest,
    Write,
};
use crate::{Code, Error, Keys};

/// The maximum number of conditions or operations of a transaction, including those around it.
pub const MAX_TXN_OPS: usize = 128;
/// The maximum number of transactions inside each other, including the outer one. Each level nests two
/// messages, and decoders limit that nesting, so a deeper response could be unreadable.
pub const MAX_TXN_DEPTH: usize = 16;
/// The maximum number of conditions and operations in a transaction and in all that it contains, whether they
/// are executed or not. A nested transaction counts as an operation, too.
pub const MAX_TXN_TOTAL: usize = 16_384;

/// Checks a write.
///
/// # Errors
/// Returns etcd's error if the request is invalid.
pub fn write(write: &Write) -> Result<(), Error> {
    match write {
        Write::Put(request) => put(request),
        Write::DeleteRange(request) => delete_range(request),
        Write::Txn(request) => txn(request),
        Write::Enable(_) | Write::LeaseGrant(_) | Write::LeaseRevoke(_) | Write::Compact(_) => Ok(()),
    }
}

/// Checks a read.
///
/// # Errors
/// Returns etcd's error if the request is invalid.
pub fn range(request: &RangeRequest) -> Result<(), Error> {
    has_key(&request.key)?;
    let known =
        SortOrder::try_from(request.sort_order).is_ok() && SortTarget::try_from(request.sort_target).is_ok();
    if known { Ok(()) } else { Err(Error::INVALID_SORT_OPTION) }
}

/// Checks a transaction.
///
/// # Errors
/// Returns etcd's error if the request is invalid, and an error with [`Code::InvalidArgument`] if it exceeds
/// [`MAX_TXN_DEPTH`] or [`MAX_TXN_TOTAL`].
pub fn txn(request: &TxnRequest) -> Result<(), Error> {
    operations(request, MAX_TXN_OPS)?;
    let (depth, total) = extent(request);
    if depth > MAX_TXN_DEPTH {
        let text =
            format!("transactions are nested {depth} deep (limit {MAX_TXN_DEPTH}); nest fewer of them");
        return Err(Error::new(Code::InvalidArgument, format!("{}: {text}", Error::TOO_MANY_OPS)));
    }
    if total > MAX_TXN_TOTAL {
        let text =
            format!("it has {total} conditions and operations in all (limit {MAX_TXN_TOTAL}); split it");
        return Err(Error::new(Code::InvalidArgument, format!("{}: {text}", Error::TOO_MANY_OPS)));
    }
    if depth == 1 && request.success.len() <= 1 && request.failure.len() <= 1 {
        // A single operation can't change a key twice.
        return Ok(());
    }
    Changes::of(&request.success)?;
    Changes::of(&request.failure)?;
    Ok(())
}

fn has_key(key: &[u8]) -> Result<(), Error> {
    if key.is_empty() { Err(Error::EMPTY_KEY) } else { Ok(()) }
}

fn put(request: &PutRequest) -> Result<(), Error> {
    has_key(&request.key)?;
    if request.ignore_value && !request.value.is_empty() {
        return Err(Error::VALUE_PROVIDED);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(Error::LEASE_PROVIDED);
    }
    Ok(())
}

fn delete_range(request: &DeleteRangeRequest) -> Result<(), Error> {
    has_key(&request.key)
}

/// Checks each operation. Nested transactions share the limit, so this also limits their depth.
fn operations(txn: &TxnRequest, limit: usize) -> Result<(), Error> {
    let most = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
    let rest = limit.checked_sub(most).ok_or(Error::TOO_MANY_OPS)?;
    txn.compare.iter().try_for_each(|compare| has_key(&compare.key))?;
    txn.success.iter().chain(&txn.failure).try_for_each(|operation| match &operation.request {
        Some(Request::RequestRange(request)) => range(request),
        Some(Request::RequestPut(request)) => put(request),
        Some(Request::RequestDeleteRange(request)) => delete_range(request),
        Some(Request::RequestTxn(nested)) => operations(nested, rest),
        None => Err(Error::KEY_NOT_FOUND),
    })
}

/// Returns the depth of a transaction, and the number of its conditions and operations at all levels.
fn extent(txn: &TxnRequest) -> (usize, usize) {
    let (mut depth, mut total) = (1, txn.compare.len() + txn.success.len() + txn.failure.len());
    for operation in txn.success.iter().chain(&txn.failure) {
        if let Some(Request::RequestTxn(nested)) = &operation.request {
            let (below, more) = extent(nested);
            (depth, total) = (depth.max(below + 1), total + more);
        }
    }
    (depth, total)
}

/// The keys that a list of operations changes.
#[derive(Default)]
struct Changes<'a> {
    puts: BTreeSet<&'a [u8]>,
    deletes: Vec<Keys<'a>>,
}

impl<'a> Changes<'a> {
    /// Collects the changes.
    ///
    /// # Errors
    /// Returns an error if a key could be set twice, or set and deleted. As in etcd, a nested transaction may
    /// delete what an earlier one has set.
    fn of(operations: &'a [RequestOp]) -> Result<Changes<'a>, Error> {
        let mut changes = Changes::default();
        let requests = || operations.iter().filter_map(|operation| operation.request.as_ref());
        for request in requests() {
            if let Request::RequestDeleteRange(delete) = request {
                changes.deletes.push(Keys::new(&delete.key, &delete.range_end));
            }
        }
        for request in requests() {
            if let Request::RequestTxn(txn) = request {
                let (mut success, failure) = (Changes::of(&txn.success)?, Changes::of(&txn.failure)?);
                // Only one of the two lists is executed, so both may set the same key.
                success.puts.extend(failure.puts);
                changes.set(success.puts)?;
                changes.deletes.extend(success.deletes.into_iter().chain(failure.deletes));
            }
        }
        for request in requests() {
            if let Request::RequestPut(put) = request {
                changes.set(BTreeSet::from([&put.key[..]]))?;
            }
        }
        Ok(changes)
    }

    fn set(&mut self, puts: BTreeSet<&'a [u8]>) -> Result<(), Error> {
        let deleted = |keys: &Keys<'_>| puts.range::<[u8], _>(keys.bounds()).next().is_some();
        if self.deletes.iter().any(deleted) || puts.iter().any(|key| self.puts.contains(key)) {
            return Err(Error::DUPLICATE_KEY);
        }
        self.puts.extend(puts);
        Ok(())
    }
}
