//! The service `Watch`.

use bytes::Bytes;

use super::{KeyValue, ResponseHeader};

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

/// The kinds of [`WatchRequest`].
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
pub struct WatchProgressRequest {}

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
