//! The service `KV`.

use bytes::Bytes;

use super::ResponseHeader;

/// A key with its value.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct KeyValue {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The revision that created the key.
    #[prost(int64, tag = "2")]
    pub create_revision: i64,
    /// The revision that set this value.
    #[prost(int64, tag = "3")]
    pub mod_revision: i64,
    /// The number of writes since the key was created, including that one.
    #[prost(int64, tag = "4")]
    pub version: i64,
    /// The value.
    #[prost(bytes = "bytes", tag = "5")]
    pub value: Bytes,
    /// The lease that the key is attached to, or 0.
    #[prost(int64, tag = "6")]
    pub lease: i64,
}

/// Reads keys.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct RangeRequest {
    /// The first key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The end of the range.
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// The maximum number of keys in the response, or 0 for all.
    #[prost(int64, tag = "3")]
    pub limit: i64,
    /// The revision to read at, or 0 for the current one.
    #[prost(int64, tag = "4")]
    pub revision: i64,
    /// The order of the keys in the response.
    #[prost(enumeration = "SortOrder", tag = "5")]
    pub sort_order: i32,
    /// The field that the order refers to.
    #[prost(enumeration = "SortTarget", tag = "6")]
    pub sort_target: i32,
    /// Whether the member may answer from its own state, which can be outdated.
    #[prost(bool, tag = "7")]
    pub serializable: bool,
    /// Leaves out the values.
    #[prost(bool, tag = "8")]
    pub keys_only: bool,
    /// Returns only the number of keys.
    #[prost(bool, tag = "9")]
    pub count_only: bool,
    /// Leaves out keys with a lower `mod_revision`.
    #[prost(int64, tag = "10")]
    pub min_mod_revision: i64,
    /// Leaves out keys with a higher `mod_revision`, unless it is 0.
    #[prost(int64, tag = "11")]
    pub max_mod_revision: i64,
    /// Leaves out keys with a lower `create_revision`.
    #[prost(int64, tag = "12")]
    pub min_create_revision: i64,
    /// Leaves out keys with a higher `create_revision`, unless it is 0.
    #[prost(int64, tag = "13")]
    pub max_create_revision: i64,
}

/// An order of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum SortOrder {
    /// By key, if the target is [`SortTarget::Key`]. Otherwise ascending.
    None = 0,
    /// The lowest first.
    Ascend = 1,
    /// The highest first.
    Descend = 2,
}

/// The field that a [`SortOrder`] refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum SortTarget {
    /// The key.
    Key = 0,
    /// The version.
    Version = 1,
    /// The revision that created the key.
    Create = 2,
    /// The revision that set the value.
    Mod = 3,
    /// The value.
    Value = 4,
}

/// The response to [`RangeRequest`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct RangeResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The keys.
    #[prost(message, repeated, tag = "2")]
    pub kvs: Vec<KeyValue>,
    /// Whether the limit left out keys.
    #[prost(bool, tag = "3")]
    pub more: bool,
    /// The number of keys in the range, whatever the limit and the minimal and maximal revisions.
    #[prost(int64, tag = "4")]
    pub count: i64,
}

/// Sets the value of a key.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct PutRequest {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The value.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
    /// The lease to attach the key to, or 0.
    #[prost(int64, tag = "3")]
    pub lease: i64,
    /// Returns the previous value.
    #[prost(bool, tag = "4")]
    pub prev_kv: bool,
    /// Keeps the value. The key must exist.
    #[prost(bool, tag = "5")]
    pub ignore_value: bool,
    /// Keeps the lease. The key must exist.
    #[prost(bool, tag = "6")]
    pub ignore_lease: bool,
}

/// The response to [`PutRequest`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct PutResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The previous value, if it was asked for.
    #[prost(message, optional, tag = "2")]
    pub prev_kv: Option<KeyValue>,
}

/// Deletes keys.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct DeleteRangeRequest {
    /// The first key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The end of the range.
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// Returns the deleted keys.
    #[prost(bool, tag = "3")]
    pub prev_kv: bool,
}

/// The response to [`DeleteRangeRequest`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct DeleteRangeResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The number of deleted keys.
    #[prost(int64, tag = "2")]
    pub deleted: i64,
    /// The deleted keys, if they were asked for.
    #[prost(message, repeated, tag = "3")]
    pub prev_kvs: Vec<KeyValue>,
}

/// An operation of a transaction.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct RequestOp {
    /// The operation. Clients always set it.
    #[prost(oneof = "Request", tags = "1, 2, 3, 4")]
    pub request: Option<Request>,
}

/// The kinds of [`RequestOp`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Oneof)]
pub enum Request {
    /// Reads keys.
    #[prost(message, tag = "1")]
    RequestRange(RangeRequest),
    /// Sets the value of a key.
    #[prost(message, tag = "2")]
    RequestPut(PutRequest),
    /// Deletes keys.
    #[prost(message, tag = "3")]
    RequestDeleteRange(DeleteRangeRequest),
    /// A nested transaction.
    #[prost(message, tag = "4")]
    RequestTxn(TxnRequest),
}

/// The response to a [`RequestOp`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct ResponseOp {
    /// The response, of the operation's kind.
    #[prost(oneof = "Response", tags = "1, 2, 3, 4")]
    pub response: Option<Response>,
}

/// The kinds of [`ResponseOp`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Oneof)]
pub enum Response {
    /// The response to [`Request::RequestRange`].
    #[prost(message, tag = "1")]
    ResponseRange(RangeResponse),
    /// The response to [`Request::RequestPut`].
    #[prost(message, tag = "2")]
    ResponsePut(PutResponse),
    /// The response to [`Request::RequestDeleteRange`].
    #[prost(message, tag = "3")]
    ResponseDeleteRange(DeleteRangeResponse),
    /// The response to [`Request::RequestTxn`].
    #[prost(message, tag = "4")]
    ResponseTxn(TxnResponse),
}

/// A condition of a transaction. It holds for a range if it holds for each key.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Compare {
    /// The relation between the key's field and the given one.
    #[prost(enumeration = "CompareResult", tag = "1")]
    pub result: i32,
    /// The field to compare.
    #[prost(enumeration = "CompareTarget", tag = "2")]
    pub target: i32,
    /// The first key.
    #[prost(bytes = "bytes", tag = "3")]
    pub key: Bytes,
    /// The value to compare with. If it is absent or of another kind, the field is compared with 0.
    #[prost(oneof = "TargetUnion", tags = "4, 5, 6, 7, 8")]
    pub target_union: Option<TargetUnion>,
    /// The end of the range.
    #[prost(bytes = "bytes", tag = "64")]
    pub range_end: Bytes,
}

/// The relation that a [`Compare`] wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum CompareResult {
    /// The fields are equal.
    Equal = 0,
    /// The key's field is greater.
    Greater = 1,
    /// The key's field is less.
    Less = 2,
    /// The fields differ.
    NotEqual = 3,
}

/// The field that a [`Compare`] refers to. All are 0 if the key is absent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum CompareTarget {
    /// The version.
    Version = 0,
    /// The revision that created the key.
    Create = 1,
    /// The revision that set the value.
    Mod = 2,
    /// The value. This never holds if the key is absent.
    Value = 3,
    /// The lease.
    Lease = 4,
}

/// The value that a [`Compare`] compares with.
#[derive(Clone, PartialEq, Eq, Hash, prost::Oneof)]
pub enum TargetUnion {
    /// For [`CompareTarget::Version`].
    #[prost(int64, tag = "4")]
    Version(i64),
    /// For [`CompareTarget::Create`].
    #[prost(int64, tag = "5")]
    CreateRevision(i64),
    /// For [`CompareTarget::Mod`].
    #[prost(int64, tag = "6")]
    ModRevision(i64),
    /// For [`CompareTarget::Value`].
    #[prost(bytes = "bytes", tag = "7")]
    Value(Bytes),
    /// For [`CompareTarget::Lease`].
    #[prost(int64, tag = "8")]
    Lease(i64),
}

/// Executes one of two lists of operations. All changes get the same revision.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct TxnRequest {
    /// The conditions.
    #[prost(message, repeated, tag = "1")]
    pub compare: Vec<Compare>,
    /// The operations if all conditions hold.
    #[prost(message, repeated, tag = "2")]
    pub success: Vec<RequestOp>,
    /// The operations if a condition doesn't hold.
    #[prost(message, repeated, tag = "3")]
    pub failure: Vec<RequestOp>,
}

/// The response to [`TxnRequest`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct TxnResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Whether all conditions held.
    #[prost(bool, tag = "2")]
    pub succeeded: bool,
    /// The response to each executed operation.
    #[prost(message, repeated, tag = "3")]
    pub responses: Vec<ResponseOp>,
}

/// Forgets the history up to a revision. Reads at that revision still work.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct CompactionRequest {
    /// The revision.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// Waits until the space is free.
    #[prost(bool, tag = "2")]
    pub physical: bool,
}

/// The response to [`CompactionRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct CompactionResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}
