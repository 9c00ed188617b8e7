//! The fields of the messages, and the calls that have a JSON form.

use super::{Field, Fields, Kind};

/// A call of the gateway.
#[derive(Debug)]
pub struct Call {
    /// The path over HTTP/1.1.
    pub path: &'static str,
    /// The path of the same method of gRPC.
    pub method: &'static str,
    /// The fields of the request.
    pub request: Fields,
    /// The fields of the response.
    pub response: Fields,
}

/// Returns the call with this path over HTTP/1.1.
pub fn call(path: &str) -> Option<&'static Call> {
    CALLS.iter().find(|call| call.path == path)
}

macro_rules! calls {
    ($($path:literal $method:literal $request:ident $response:ident;)*) => {
        static CALLS: &[Call] = &[$(Call {
            path: concat!("/v3/", $path),
            method: concat!("/etcdserverpb.", $method),
            request: $request,
            response: $response,
        }),*];
    };
}

calls! {
    "kv/range" "KV/Range" RANGE RANGE_RESPONSE;
    "kv/put" "KV/Put" PUT PUT_RESPONSE;
    "kv/deleterange" "KV/DeleteRange" DELETE DELETE_RESPONSE;
    "kv/txn" "KV/Txn" TXN TXN_RESPONSE;
    "kv/compaction" "KV/Compact" COMPACTION HEADER_ONLY;
    "watch" "Watch/Watch" WATCH WATCH_RESPONSE;
    "lease/grant" "Lease/LeaseGrant" GRANT LEASE;
    "lease/revoke" "Lease/LeaseRevoke" LEASE_ID HEADER_ONLY;
    "kv/lease/revoke" "Lease/LeaseRevoke" LEASE_ID HEADER_ONLY;
    "lease/keepalive" "Lease/LeaseKeepAlive" LEASE_ID LEASE;
    "lease/timetolive" "Lease/LeaseTimeToLive" TIME_TO_LIVE TIME_TO_LIVE_RESPONSE;
    "kv/lease/timetolive" "Lease/LeaseTimeToLive" TIME_TO_LIVE TIME_TO_LIVE_RESPONSE;
    "lease/leases" "Lease/LeaseLeases" EMPTY LEASES;
    "kv/lease/leases" "Lease/LeaseLeases" EMPTY LEASES;
    "cluster/member/list" "Cluster/MemberList" MEMBER_LIST MEMBERS;
    "maintenance/alarm" "Maintenance/Alarm" ALARM ALARMS;
    "maintenance/status" "Maintenance/Status" EMPTY STATUS;
    "maintenance/defragment" "Maintenance/Defragment" EMPTY HEADER_ONLY;
    "maintenance/snapshot" "Maintenance/Snapshot" EMPTY SNAPSHOT;
    "auth/authenticate" "Auth/Authenticate" AUTHENTICATE TOKEN;
}

macro_rules! messages {
    ($($message:ident { $($number:literal $name:literal $kind:ident $(($of:expr))? $([$many:ident])?;)* })*) => {
        $(static $message: Fields = &[$(Field {
            number: $number,
            name: $name,
            kind: Kind::$kind $(($of))?,
            repeated: messages!(@repeated $($many)?),
        }),*];)*
    };
    (@repeated many) => { true };
    (@repeated) => { false };
}

messages! {
    EMPTY {}
    HEADER {
        1 "cluster_id" Uint64;
        2 "member_id" Uint64;
        3 "revision" Int64;
        4 "raft_term" Uint64;
    }
    HEADER_ONLY {
        1 "header" Message(&HEADER);
    }
    KEY_VALUE {
        1 "key" Bytes;
        2 "create_revision" Int64;
        3 "mod_revision" Int64;
        4 "version" Int64;
        5 "value" Bytes;
        6 "lease" Int64;
    }
    RANGE {
        1 "key" Bytes;
        2 "range_end" Bytes;
        3 "limit" Int64;
        4 "revision" Int64;
        5 "sort_order" Enum(&["NONE", "ASCEND", "DESCEND"]);
        6 "sort_target" Enum(&["KEY", "VERSION", "CREATE", "MOD", "VALUE"]);
        7 "serializable" Bool;
        8 "keys_only" Bool;
        9 "count_only" Bool;
        10 "min_mod_revision" Int64;
        11 "max_mod_revision" Int64;
        12 "min_create_revision" Int64;
        13 "max_create_revision" Int64;
    }
    RANGE_RESPONSE {
        1 "header" Message(&HEADER);
        2 "kvs" Message(&KEY_VALUE) [many];
        3 "more" Bool;
        4 "count" Int64;
    }
    PUT {
        1 "key" Bytes;
        2 "value" Bytes;
        3 "lease" Int64;
        4 "prev_kv" Bool;
        5 "ignore_value" Bool;
        6 "ignore_lease" Bool;
    }
    PUT_RESPONSE {
        1 "header" Message(&HEADER);
        2 "prev_kv" Message(&KEY_VALUE);
    }
    DELETE {
        1 "key" Bytes;
        2 "range_end" Bytes;
        3 "prev_kv" Bool;
    }
    DELETE_RESPONSE {
        1 "header" Message(&HEADER);
        2 "deleted" Int64;
        3 "prev_kvs" Message(&KEY_VALUE) [many];
    }
    OPERATION {
        1 "request_range" Message(&RANGE);
        2 "request_put" Message(&PUT);
        3 "request_delete_range" Message(&DELETE);
        4 "request_txn" Message(&TXN);
    }
    OPERATION_RESPONSE {
        1 "response_range" Message(&RANGE_RESPONSE);
        2 "response_put" Message(&PUT_RESPONSE);
        3 "response_delete_range" Message(&DELETE_RESPONSE);
        4 "response_txn" Message(&TXN_RESPONSE);
    }
    COMPARE {
        1 "result" Enum(&["EQUAL", "GREATER", "LESS", "NOT_EQUAL"]);
        2 "target" Enum(&["VERSION", "CREATE", "MOD", "VALUE", "LEASE"]);
        3 "key" Bytes;
        4 "version" Int64;
        5 "create_revision" Int64;
        6 "mod_revision" Int64;
        7 "value" Bytes;
        8 "lease" Int64;
        64 "range_end" Bytes;
    }
    TXN {
        1 "compare" Message(&COMPARE) [many];
        2 "success" Message(&OPERATION) [many];
        3 "failure" Message(&OPERATION) [many];
    }
    TXN_RESPONSE {
        1 "header" Message(&HEADER);
        2 "succeeded" Bool;
        3 "responses" Message(&OPERATION_RESPONSE) [many];
    }
    COMPACTION {
        1 "revision" Int64;
        2 "physical" Bool;
    }
    WATCH {
        1 "create_request" Message(&WATCH_CREATE);
        2 "cancel_request" Message(&WATCH_CANCEL);
        3 "progress_request" Message(&EMPTY);
    }
    WATCH_CREATE {
        1 "key" Bytes;
        2 "range_end" Bytes;
        3 "start_revision" Int64;
        4 "progress_notify" Bool;
        5 "filters" Enum(&["NOPUT", "NODELETE"]) [many];
        6 "prev_kv" Bool;
        7 "watch_id" Int64;
        8 "fragment" Bool;
    }
    WATCH_CANCEL {
        1 "watch_id" Int64;
    }
    WATCH_RESPONSE {
        1 "header" Message(&HEADER);
        2 "watch_id" Int64;
        3 "created" Bool;
        4 "canceled" Bool;
        5 "compact_revision" Int64;
        6 "cancel_reason" Text;
        7 "fragment" Bool;
        11 "events" Message(&EVENT) [many];
    }
    EVENT {
        1 "type" Enum(&["PUT", "DELETE"]);
        2 "kv" Message(&KEY_VALUE);
        3 "prev_kv" Message(&KEY_VALUE);
    }
    GRANT {
        1 "TTL" Int64;
        2 "ID" Int64;
    }
    LEASE {
        1 "header" Message(&HEADER);
        2 "ID" Int64;
        3 "TTL" Int64;
        4 "error" Text;
    }
    LEASE_ID {
        1 "ID" Int64;
    }
    TIME_TO_LIVE {
        1 "ID" Int64;
        2 "keys" Bool;
    }
    TIME_TO_LIVE_RESPONSE {
        1 "header" Message(&HEADER);
        2 "ID" Int64;
        3 "TTL" Int64;
        4 "grantedTTL" Int64;
        5 "keys" Bytes [many];
    }
    LEASES {
        1 "header" Message(&HEADER);
        2 "leases" Message(&LEASE_ID) [many];
    }
    MEMBER_LIST {
        1 "linearizable" Bool;
    }
    MEMBERS {
        1 "header" Message(&HEADER);
        2 "members" Message(&MEMBER) [many];
    }
    MEMBER {
        1 "ID" Uint64;
        2 "name" Text;
        3 "peerURLs" Text [many];
        4 "clientURLs" Text [many];
        5 "isLearner" Bool;
    }
    ALARM {
        1 "action" Enum(&["GET", "ACTIVATE", "DEACTIVATE"]);
        2 "memberID" Uint64;
        3 "alarm" Enum(ALARM_TYPES);
    }
    ALARMS {
        1 "header" Message(&HEADER);
        2 "alarms" Message(&ALARM_MEMBER) [many];
    }
    ALARM_MEMBER {
        1 "memberID" Uint64;
        2 "alarm" Enum(ALARM_TYPES);
    }
    STATUS {
        1 "header" Message(&HEADER);
        2 "version" Text;
        3 "dbSize" Int64;
        4 "leader" Uint64;
        5 "raftIndex" Uint64;
        6 "raftTerm" Uint64;
        7 "raftAppliedIndex" Uint64;
        8 "errors" Text [many];
        9 "dbSizeInUse" Int64;
        10 "isLearner" Bool;
        11 "storageVersion" Text;
        12 "dbSizeQuota" Int64;
    }
    SNAPSHOT {
        1 "header" Message(&HEADER);
        2 "remaining_bytes" Uint64;
        3 "blob" Bytes;
        4 "version" Text;
    }
    AUTHENTICATE {
        1 "name" Text;
        2 "password" Text;
    }
    TOKEN {
        1 "header" Message(&HEADER);
        2 "token" Text;
    }
}

static ALARM_TYPES: &[&str] = &["NONE", "NOSPACE", "CORRUPT"];
