// This file is @generated from proto/etcd.proto by `cargo run -p raft-generate`.

use bytes::Bytes;

/// The start of every response.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct ResponseHeader {
    /// The cluster that answers.
    #[prost(uint64, tag = "1")]
    pub cluster_id: u64,
    /// The member that answers.
    #[prost(uint64, tag = "2")]
    pub member_id: u64,
    /// The store's revision after the request.
    #[prost(int64, tag = "3")]
    pub revision: i64,
    /// The term of the member that answers.
    #[prost(uint64, tag = "4")]
    pub raft_term: u64,
}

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

/// A part of the response to a [`RangeRequest`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct RangeStreamResponse {
    /// The next keys. Only the last part has the other fields.
    #[prost(message, optional, tag = "1")]
    pub range_response: Option<RangeResponse>,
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

/// The kinds of [`RequestOp::request`].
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

/// The kinds of [`ResponseOp::response`].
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

/// The kinds of [`Compare::target_union`].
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

/// A change of a key.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Event {
    /// The kind of change.
    #[prost(enumeration = "EventType", tag = "1")]
    pub r#type: i32,
    /// The new value. If the key was deleted, only the key and the revision of the deletion, `mod_revision`.
    #[prost(message, optional, tag = "2")]
    pub kv: Option<KeyValue>,
    /// The previous value, if it was asked for and the key existed.
    #[prost(message, optional, tag = "3")]
    pub prev_kv: Option<KeyValue>,
}

/// The kinds of [`Event`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum EventType {
    /// The value was set.
    Put = 0,
    /// The key was deleted.
    Delete = 1,
}

/// A request on a stream of watches.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct WatchRequest {
    /// The request. Clients always set it.
    #[prost(oneof = "RequestUnion", tags = "1, 2, 3")]
    pub request_union: Option<RequestUnion>,
}

/// The kinds of [`WatchRequest::request_union`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Oneof)]
pub enum RequestUnion {
    /// Starts a watch.
    #[prost(message, tag = "1")]
    CreateRequest(WatchCreateRequest),
    /// Ends a watch.
    #[prost(message, tag = "2")]
    CancelRequest(WatchCancelRequest),
    /// Asks for the stream's progress.
    #[prost(message, tag = "3")]
    ProgressRequest(WatchProgressRequest),
}

/// Starts a watch.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct WatchCreateRequest {
    /// The first key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The end of the range.
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// The first revision to report, or 0 for the next one.
    #[prost(int64, tag = "3")]
    pub start_revision: i64,
    /// Reports progress from time to time while there are no events.
    #[prost(bool, tag = "4")]
    pub progress_notify: bool,
    /// The events to leave out.
    #[prost(enumeration = "FilterType", repeated, tag = "5")]
    pub filters: Vec<i32>,
    /// Adds the previous value to each event.
    #[prost(bool, tag = "6")]
    pub prev_kv: bool,
    /// The id of the new watch, or 0 to let the server choose it.
    #[prost(int64, tag = "7")]
    pub watch_id: i64,
    /// Whether the events of a large revision may be divided among several responses.
    #[prost(bool, tag = "8")]
    pub fragment: bool,
}

/// The events that a watch leaves out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum FilterType {
    /// Leaves out [`EventType::Put`].
    Noput = 0,
    /// Leaves out [`EventType::Delete`].
    Nodelete = 1,
}

/// Ends a watch.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct WatchCancelRequest {
    /// The watch.
    #[prost(int64, tag = "1")]
    pub watch_id: i64,
}

/// Asks for the revision up to which all events of the stream were sent.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct WatchProgressRequest {
}

/// A response on a stream of watches.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct WatchResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The watch, or -1 for the progress of the whole stream.
    #[prost(int64, tag = "2")]
    pub watch_id: i64,
    /// Whether the watch has just started.
    #[prost(bool, tag = "3")]
    pub created: bool,
    /// Whether the watch has ended.
    #[prost(bool, tag = "4")]
    pub canceled: bool,
    /// If the watch needs a revision that was compacted: the first revision that wasn't.
    #[prost(int64, tag = "5")]
    pub compact_revision: i64,
    /// The reason why the watch has ended.
    #[prost(string, tag = "6")]
    pub cancel_reason: String,
    /// Whether more events of the same revision follow.
    #[prost(bool, tag = "7")]
    pub fragment: bool,
    /// The events, in the order of the changes.
    #[prost(message, repeated, tag = "11")]
    pub events: Vec<Event>,
}

/// Creates a lease.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaseGrantRequest {
    /// The time until the lease expires, in seconds.
    #[prost(int64, tag = "1")]
    pub ttl: i64,
    /// The id of the lease, or 0 to let the server choose it.
    #[prost(int64, tag = "2")]
    pub id: i64,
}

/// The response to [`LeaseGrantRequest`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaseGrantResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The lease.
    #[prost(int64, tag = "2")]
    pub id: i64,
    /// The time until the lease expires, in seconds.
    #[prost(int64, tag = "3")]
    pub ttl: i64,
    /// Always empty.
    #[prost(string, tag = "4")]
    pub error: String,
}

/// Ends a lease and deletes its keys.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaseRevokeRequest {
    /// The lease.
    #[prost(int64, tag = "1")]
    pub id: i64,
}

/// The response to [`LeaseRevokeRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaseRevokeResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// Gives a lease its full time again.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaseKeepAliveRequest {
    /// The lease.
    #[prost(int64, tag = "1")]
    pub id: i64,
}

/// The response to [`LeaseKeepAliveRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaseKeepAliveResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The lease.
    #[prost(int64, tag = "2")]
    pub id: i64,
    /// The time until the lease expires, in seconds, or 0 if the lease doesn't exist.
    #[prost(int64, tag = "3")]
    pub ttl: i64,
}

/// Describes a lease.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaseTimeToLiveRequest {
    /// The lease.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// Returns the attached keys.
    #[prost(bool, tag = "2")]
    pub keys: bool,
}

/// The response to [`LeaseTimeToLiveRequest`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaseTimeToLiveResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The lease.
    #[prost(int64, tag = "2")]
    pub id: i64,
    /// The time until the lease expires, in seconds, or -1 if the lease doesn't exist.
    #[prost(int64, tag = "3")]
    pub ttl: i64,
    /// The full time of the lease, in seconds.
    #[prost(int64, tag = "4")]
    pub granted_ttl: i64,
    /// The attached keys, if they were asked for.
    #[prost(bytes = "bytes", repeated, tag = "5")]
    pub keys: Vec<Bytes>,
}

/// Lists all leases.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaseLeasesRequest {
}

/// A lease in a [`LeaseLeasesResponse`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaseStatus {
    /// The lease.
    #[prost(int64, tag = "1")]
    pub id: i64,
}

/// The response to [`LeaseLeasesRequest`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaseLeasesResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The leases.
    #[prost(message, repeated, tag = "2")]
    pub leases: Vec<LeaseStatus>,
}

/// A member of the cluster.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Member {
    /// The member's id.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The name, or an empty one if the member was never started.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The addresses for other members.
    #[prost(string, repeated, tag = "3")]
    pub peer_urls: Vec<String>,
    /// The addresses for clients.
    #[prost(string, repeated, tag = "4")]
    pub client_urls: Vec<String>,
    /// Whether the member is a learner, which doesn't vote.
    #[prost(bool, tag = "5")]
    pub is_learner: bool,
}

/// Lists the members.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct MemberListRequest {
    /// Whether the answer must be current.
    #[prost(bool, tag = "1")]
    pub linearizable: bool,
}

/// The response to [`MemberListRequest`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct MemberListResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The members.
    #[prost(message, repeated, tag = "2")]
    pub members: Vec<Member>,
}

/// Removes a member.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct MemberRemoveRequest {
    /// The member.
    #[prost(uint64, tag = "1")]
    pub id: u64,
}

/// The response to [`MemberRemoveRequest`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct MemberRemoveResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The members after the change.
    #[prost(message, repeated, tag = "2")]
    pub members: Vec<Member>,
}

/// Makes a learner a voter.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct MemberPromoteRequest {
    /// The learner.
    #[prost(uint64, tag = "1")]
    pub id: u64,
}

/// The response to [`MemberPromoteRequest`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct MemberPromoteResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The members after the change.
    #[prost(message, repeated, tag = "2")]
    pub members: Vec<Member>,
}

/// Transfers leadership.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct MoveLeaderRequest {
    /// The new leader.
    #[prost(uint64, tag = "1")]
    pub target_id: u64,
}

/// The response to [`MoveLeaderRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct MoveLeaderResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// Lists alarms, or changes one.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct AlarmRequest {
    /// The action.
    #[prost(enumeration = "AlarmAction", tag = "1")]
    pub action: i32,
    /// The member, or 0 for all.
    #[prost(uint64, tag = "2")]
    pub member_id: u64,
    /// The kind of alarm.
    #[prost(enumeration = "AlarmType", tag = "3")]
    pub alarm: i32,
}

/// The actions of an [`AlarmRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum AlarmAction {
    /// Lists the alarms.
    Get = 0,
    /// Raises an alarm.
    Activate = 1,
    /// Ends an alarm.
    Deactivate = 2,
}

/// An alarm of a member.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct AlarmMember {
    /// The member.
    #[prost(uint64, tag = "1")]
    pub member_id: u64,
    /// The kind of alarm.
    #[prost(enumeration = "AlarmType", tag = "2")]
    pub alarm: i32,
}

/// The response to [`AlarmRequest`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct AlarmResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The alarms that the request refers to.
    #[prost(message, repeated, tag = "2")]
    pub alarms: Vec<AlarmMember>,
}

/// Describes a member's state.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct StatusRequest {
}

/// The response to [`StatusRequest`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct StatusResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The version of etcd whose protocol the member speaks.
    #[prost(string, tag = "2")]
    pub version: String,
    /// The size of the store, in bytes.
    #[prost(int64, tag = "3")]
    pub db_size: i64,
    /// The leader that the member knows, or 0.
    #[prost(uint64, tag = "4")]
    pub leader: u64,
    /// The commit index.
    #[prost(uint64, tag = "5")]
    pub raft_index: u64,
    /// The term.
    #[prost(uint64, tag = "6")]
    pub raft_term: u64,
    /// The index of the last applied entry.
    #[prost(uint64, tag = "7")]
    pub raft_applied_index: u64,
    /// Alarms and other problems.
    #[prost(string, repeated, tag = "8")]
    pub errors: Vec<String>,
    /// The part of the size that isn't free, in bytes.
    #[prost(int64, tag = "9")]
    pub db_size_in_use: i64,
    /// Whether the member is a learner.
    #[prost(bool, tag = "10")]
    pub is_learner: bool,
    /// The version of the stored data.
    #[prost(string, tag = "11")]
    pub storage_version: String,
    /// The limit of the size, in bytes.
    #[prost(int64, tag = "12")]
    pub db_size_quota: i64,
}

/// Asks a member to return free space to the system.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct DefragmentRequest {
}

/// The response to [`DefragmentRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct DefragmentResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// Asks for a backup.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct SnapshotRequest {
}

/// A part of a backup.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct SnapshotResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The number of bytes that follow this part.
    #[prost(uint64, tag = "2")]
    pub remaining_bytes: u64,
    /// The part.
    #[prost(bytes = "bytes", tag = "3")]
    pub blob: Bytes,
    /// The version of the stored data.
    #[prost(string, tag = "4")]
    pub version: String,
}

/// Asks for a checksum of a member's present data.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct HashRequest {
}

/// The response to [`HashRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct HashResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The checksum.
    #[prost(uint32, tag = "2")]
    pub hash: u32,
}

/// Asks for a checksum of a member's keys.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct HashKVRequest {
    /// The revision of the keys, or 0 for the current one.
    #[prost(int64, tag = "1")]
    pub revision: i64,
}

/// The response to [`HashKVRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct HashKVResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The checksum.
    #[prost(uint32, tag = "2")]
    pub hash: u32,
    /// The revision of the latest compaction, or -1.
    #[prost(int64, tag = "3")]
    pub compact_revision: i64,
    /// The revision of the keys.
    #[prost(int64, tag = "4")]
    pub hash_revision: i64,
}

/// Exchanges a password for a token.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthenticateRequest {
    /// The name of the user.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The user's password.
    #[prost(string, tag = "2")]
    pub password: String,
}

/// The response to [`AuthenticateRequest`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthenticateResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The token to send with each request.
    #[prost(string, tag = "2")]
    pub token: String,
}

/// Asks whether clients need a token.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthStatusRequest {
}

/// The response to [`AuthStatusRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct AuthStatusResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// Whether the server has tokens.
    #[prost(bool, tag = "2")]
    pub enabled: bool,
    /// The number of changes to users and roles, plus 1.
    #[prost(uint64, tag = "3")]
    pub auth_revision: u64,
}

/// Waits for a lock, and takes it.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct LockRequest {
    /// The name of the lock.
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    /// The lease whose end releases the lock, or 0 for a new one of 60 seconds.
    #[prost(int64, tag = "2")]
    pub lease: i64,
}

/// The response to [`LockRequest`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct LockResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// A key that exists as long as the client holds the lock.
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
}

/// Releases a lock.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct UnlockRequest {
    /// The key of [`LockResponse`].
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
}

/// The response to [`UnlockRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct UnlockResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// Enters an election, and waits until the client leads.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct CampaignRequest {
    /// The name of the election.
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    /// The lease whose end withdraws the candidate, or 0 for a new one of 60 seconds.
    #[prost(int64, tag = "2")]
    pub lease: i64,
    /// The value that observers see while the client leads.
    #[prost(bytes = "bytes", tag = "3")]
    pub value: Bytes,
}

/// The response to [`CampaignRequest`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct CampaignResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The proof of leadership.
    #[prost(message, optional, tag = "2")]
    pub leader: Option<LeaderKey>,
}

/// A candidate in an election.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaderKey {
    /// The name of the election.
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    /// The candidate's key.
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    /// The revision that created the key.
    #[prost(int64, tag = "3")]
    pub rev: i64,
    /// The lease of the key.
    #[prost(int64, tag = "4")]
    pub lease: i64,
}

/// Changes a candidate's value.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct ProclaimRequest {
    /// The candidate, as [`CampaignResponse`] names it.
    #[prost(message, optional, tag = "1")]
    pub leader: Option<LeaderKey>,
    /// The new value.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}

/// The response to [`ProclaimRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct ProclaimResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// Asks for the leader of an election.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaderRequest {
    /// The name of the election.
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
}

/// The response to [`LeaderRequest`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct LeaderResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The leader's key and value.
    #[prost(message, optional, tag = "2")]
    pub kv: Option<KeyValue>,
}

/// Leaves an election.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct ResignRequest {
    /// The candidate, as [`CampaignResponse`] names it.
    #[prost(message, optional, tag = "1")]
    pub leader: Option<LeaderKey>,
}

/// The response to [`ResignRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct ResignResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// Asks whether a server accepts calls.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct HealthCheckRequest {
    /// The name of a service, or an empty one for the whole server.
    #[prost(string, tag = "1")]
    pub service: String,
}

/// The response to [`HealthCheckRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct HealthCheckResponse {
    /// The state.
    #[prost(enumeration = "ServingStatus", tag = "1")]
    pub status: i32,
}

/// The states of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum ServingStatus {
    /// Never sent.
    Unknown = 0,
    /// The service accepts calls.
    Serving = 1,
    /// The service refuses calls.
    NotServing = 2,
    /// The server doesn't know the name.
    ServiceUnknown = 3,
}

/// A write in the log.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct WriteRequest {
    /// The write. Never `None`, except for a kind that only later versions know.
    #[prost(oneof = "Write", tags = "1, 2, 3, 4, 5, 6, 7")]
    pub write: Option<Write>,
}

/// The kinds of [`WriteRequest::write`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Oneof)]
pub enum Write {
    /// Starts to count revisions. Other writes do this, too.
    #[prost(message, tag = "1")]
    Enable(EnableRequest),
    /// Sets the value of a key.
    #[prost(message, tag = "2")]
    Put(PutRequest),
    /// Deletes keys.
    #[prost(message, tag = "3")]
    DeleteRange(DeleteRangeRequest),
    /// Executes a transaction.
    #[prost(message, tag = "4")]
    Txn(TxnRequest),
    /// Creates a lease.
    #[prost(message, tag = "5")]
    LeaseGrant(LeaseGrantRequest),
    /// Ends a lease and deletes its keys.
    #[prost(message, tag = "6")]
    LeaseRevoke(LeaseRevokeRequest),
    /// Forgets a part of the history.
    #[prost(message, tag = "7")]
    Compact(CompactionRequest),
}

/// Starts to count revisions.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct EnableRequest {
}

/// The outcome of a write: a response or an error.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct WriteOutcome {
    /// The response. `None` after an error.
    #[prost(message, optional, tag = "1")]
    pub response: Option<WriteResponse>,
    /// The status code of the error.
    #[prost(int32, tag = "2")]
    pub code: i32,
    /// The text of the error.
    #[prost(string, tag = "3")]
    pub error: String,
}

/// The response to a [`WriteRequest`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct WriteResponse {
    /// The response, of the write's kind.
    #[prost(oneof = "Written", tags = "1, 2, 3, 4, 5, 6, 7")]
    pub written: Option<Written>,
}

/// The kinds of [`WriteResponse::written`].
#[derive(Clone, PartialEq, Eq, Hash, prost::Oneof)]
pub enum Written {
    /// The response to [`Write::Enable`].
    #[prost(message, tag = "1")]
    Enable(ResponseHeader),
    /// The response to [`Write::Put`].
    #[prost(message, tag = "2")]
    Put(PutResponse),
    /// The response to [`Write::DeleteRange`].
    #[prost(message, tag = "3")]
    DeleteRange(DeleteRangeResponse),
    /// The response to [`Write::Txn`].
    #[prost(message, tag = "4")]
    Txn(TxnResponse),
    /// The response to [`Write::LeaseGrant`].
    #[prost(message, tag = "5")]
    LeaseGrant(LeaseGrantResponse),
    /// The response to [`Write::LeaseRevoke`].
    #[prost(message, tag = "6")]
    LeaseRevoke(LeaseRevokeResponse),
    /// The response to [`Write::Compact`].
    #[prost(message, tag = "7")]
    Compact(CompactionResponse),
}

/// The kinds of alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum AlarmType {
    /// Any kind.
    None = 0,
    /// The store has reached its limit and refuses to grow.
    Nospace = 1,
    /// The members' data differs.
    Corrupt = 2,
}
