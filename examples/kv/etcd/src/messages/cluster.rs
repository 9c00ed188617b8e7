//! The services `Cluster` and `Maintenance`.

use bytes::Bytes;

use super::ResponseHeader;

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
pub struct StatusRequest {}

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
pub struct DefragmentRequest {}

/// The response to [`DefragmentRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct DefragmentResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}

/// Asks for a backup.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct SnapshotRequest {}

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
