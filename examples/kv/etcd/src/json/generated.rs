// This file is @generated from proto/etcd.proto by `cargo run -p raft-generate`.

use super::{Call, Field, Fields, Kind};

pub(super) static CALLS: &[Call] = &[
    Call {
        path: "/v3/kv/range",
        method: "/etcdserverpb.KV/Range",
        request: RANGE_REQUEST,
        response: RANGE_RESPONSE,
    },
    Call {
        path: "/v3/kv/put",
        method: "/etcdserverpb.KV/Put",
        request: PUT_REQUEST,
        response: PUT_RESPONSE,
    },
    Call {
        path: "/v3/kv/deleterange",
        method: "/etcdserverpb.KV/DeleteRange",
        request: DELETE_RANGE_REQUEST,
        response: DELETE_RANGE_RESPONSE,
    },
    Call {
        path: "/v3/kv/txn",
        method: "/etcdserverpb.KV/Txn",
        request: TXN_REQUEST,
        response: TXN_RESPONSE,
    },
    Call {
        path: "/v3/kv/compaction",
        method: "/etcdserverpb.KV/Compact",
        request: COMPACTION_REQUEST,
        response: COMPACTION_RESPONSE,
    },
    Call {
        path: "/v3/watch",
        method: "/etcdserverpb.Watch/Watch",
        request: WATCH_REQUEST,
        response: WATCH_RESPONSE,
    },
    Call {
        path: "/v3/lease/grant",
        method: "/etcdserverpb.Lease/LeaseGrant",
        request: LEASE_GRANT_REQUEST,
        response: LEASE_GRANT_RESPONSE,
    },
    Call {
        path: "/v3/lease/revoke",
        method: "/etcdserverpb.Lease/LeaseRevoke",
        request: LEASE_REVOKE_REQUEST,
        response: LEASE_REVOKE_RESPONSE,
    },
    Call {
        path: "/v3/kv/lease/revoke",
        method: "/etcdserverpb.Lease/LeaseRevoke",
        request: LEASE_REVOKE_REQUEST,
        response: LEASE_REVOKE_RESPONSE,
    },
    Call {
        path: "/v3/lease/keepalive",
        method: "/etcdserverpb.Lease/LeaseKeepAlive",
        request: LEASE_KEEP_ALIVE_REQUEST,
        response: LEASE_KEEP_ALIVE_RESPONSE,
    },
    Call {
        path: "/v3/lease/timetolive",
        method: "/etcdserverpb.Lease/LeaseTimeToLive",
        request: LEASE_TIME_TO_LIVE_REQUEST,
        response: LEASE_TIME_TO_LIVE_RESPONSE,
    },
    Call {
        path: "/v3/kv/lease/timetolive",
        method: "/etcdserverpb.Lease/LeaseTimeToLive",
        request: LEASE_TIME_TO_LIVE_REQUEST,
        response: LEASE_TIME_TO_LIVE_RESPONSE,
    },
    Call {
        path: "/v3/lease/leases",
        method: "/etcdserverpb.Lease/LeaseLeases",
        request: LEASE_LEASES_REQUEST,
        response: LEASE_LEASES_RESPONSE,
    },
    Call {
        path: "/v3/kv/lease/leases",
        method: "/etcdserverpb.Lease/LeaseLeases",
        request: LEASE_LEASES_REQUEST,
        response: LEASE_LEASES_RESPONSE,
    },
    Call {
        path: "/v3/cluster/member/list",
        method: "/etcdserverpb.Cluster/MemberList",
        request: MEMBER_LIST_REQUEST,
        response: MEMBER_LIST_RESPONSE,
    },
    Call {
        path: "/v3/cluster/member/remove",
        method: "/etcdserverpb.Cluster/MemberRemove",
        request: MEMBER_REMOVE_REQUEST,
        response: MEMBER_REMOVE_RESPONSE,
    },
    Call {
        path: "/v3/cluster/member/promote",
        method: "/etcdserverpb.Cluster/MemberPromote",
        request: MEMBER_PROMOTE_REQUEST,
        response: MEMBER_PROMOTE_RESPONSE,
    },
    Call {
        path: "/v3/maintenance/alarm",
        method: "/etcdserverpb.Maintenance/Alarm",
        request: ALARM_REQUEST,
        response: ALARM_RESPONSE,
    },
    Call {
        path: "/v3/maintenance/status",
        method: "/etcdserverpb.Maintenance/Status",
        request: STATUS_REQUEST,
        response: STATUS_RESPONSE,
    },
    Call {
        path: "/v3/maintenance/defragment",
        method: "/etcdserverpb.Maintenance/Defragment",
        request: DEFRAGMENT_REQUEST,
        response: DEFRAGMENT_RESPONSE,
    },
    Call {
        path: "/v3/maintenance/snapshot",
        method: "/etcdserverpb.Maintenance/Snapshot",
        request: SNAPSHOT_REQUEST,
        response: SNAPSHOT_RESPONSE,
    },
    Call {
        path: "/v3/maintenance/hash",
        method: "/etcdserverpb.Maintenance/Hash",
        request: HASH_REQUEST,
        response: HASH_RESPONSE,
    },
    Call {
        path: "/v3/maintenance/hashkv",
        method: "/etcdserverpb.Maintenance/HashKV",
        request: HASH_KVREQUEST,
        response: HASH_KVRESPONSE,
    },
    Call {
        path: "/v3/maintenance/transfer-leadership",
        method: "/etcdserverpb.Maintenance/MoveLeader",
        request: MOVE_LEADER_REQUEST,
        response: MOVE_LEADER_RESPONSE,
    },
    Call {
        path: "/v3/auth/authenticate",
        method: "/etcdserverpb.Auth/Authenticate",
        request: AUTHENTICATE_REQUEST,
        response: AUTHENTICATE_RESPONSE,
    },
    Call {
        path: "/v3/auth/status",
        method: "/etcdserverpb.Auth/AuthStatus",
        request: AUTH_STATUS_REQUEST,
        response: AUTH_STATUS_RESPONSE,
    },
    Call {
        path: "/v3/lock/lock",
        method: "/v3lockpb.Lock/Lock",
        request: LOCK_REQUEST,
        response: LOCK_RESPONSE,
    },
    Call {
        path: "/v3/lock/unlock",
        method: "/v3lockpb.Lock/Unlock",
        request: UNLOCK_REQUEST,
        response: UNLOCK_RESPONSE,
    },
    Call {
        path: "/v3/election/campaign",
        method: "/v3electionpb.Election/Campaign",
        request: CAMPAIGN_REQUEST,
        response: CAMPAIGN_RESPONSE,
    },
    Call {
        path: "/v3/election/proclaim",
        method: "/v3electionpb.Election/Proclaim",
        request: PROCLAIM_REQUEST,
        response: PROCLAIM_RESPONSE,
    },
    Call {
        path: "/v3/election/leader",
        method: "/v3electionpb.Election/Leader",
        request: LEADER_REQUEST,
        response: LEADER_RESPONSE,
    },
    Call {
        path: "/v3/election/observe",
        method: "/v3electionpb.Election/Observe",
        request: LEADER_REQUEST,
        response: LEADER_RESPONSE,
    },
    Call {
        path: "/v3/election/resign",
        method: "/v3electionpb.Election/Resign",
        request: RESIGN_REQUEST,
        response: RESIGN_RESPONSE,
    },
];

static RANGE_REQUEST: Fields = &[
    Field::single(1, "key", Kind::Bytes),
    Field::single(2, "range_end", Kind::Bytes),
    Field::single(3, "limit", Kind::Int64),
    Field::single(4, "revision", Kind::Int64),
    Field::single(5, "sort_order", Kind::Enum(&["NONE", "ASCEND", "DESCEND"])),
    Field::single(6, "sort_target", Kind::Enum(&["KEY", "VERSION", "CREATE", "MOD", "VALUE"])),
    Field::single(7, "serializable", Kind::Bool),
    Field::single(8, "keys_only", Kind::Bool),
    Field::single(9, "count_only", Kind::Bool),
    Field::single(10, "min_mod_revision", Kind::Int64),
    Field::single(11, "max_mod_revision", Kind::Int64),
    Field::single(12, "min_create_revision", Kind::Int64),
    Field::single(13, "max_create_revision", Kind::Int64),
];

static RANGE_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::list(2, "kvs", Kind::Message(&KEY_VALUE)),
    Field::single(3, "more", Kind::Bool),
    Field::single(4, "count", Kind::Int64),
];

static PUT_REQUEST: Fields = &[
    Field::single(1, "key", Kind::Bytes),
    Field::single(2, "value", Kind::Bytes),
    Field::single(3, "lease", Kind::Int64),
    Field::single(4, "prev_kv", Kind::Bool),
    Field::single(5, "ignore_value", Kind::Bool),
    Field::single(6, "ignore_lease", Kind::Bool),
];

static PUT_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::single(2, "prev_kv", Kind::Message(&KEY_VALUE)),
];

static DELETE_RANGE_REQUEST: Fields = &[
    Field::single(1, "key", Kind::Bytes),
    Field::single(2, "range_end", Kind::Bytes),
    Field::single(3, "prev_kv", Kind::Bool),
];

static DELETE_RANGE_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::single(2, "deleted", Kind::Int64),
    Field::list(3, "prev_kvs", Kind::Message(&KEY_VALUE)),
];

static TXN_REQUEST: Fields = &[
    Field::list(1, "compare", Kind::Message(&COMPARE)),
    Field::list(2, "success", Kind::Message(&REQUEST_OP)),
    Field::list(3, "failure", Kind::Message(&REQUEST_OP)),
];

static TXN_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::single(2, "succeeded", Kind::Bool),
    Field::list(3, "responses", Kind::Message(&RESPONSE_OP)),
];

static COMPACTION_REQUEST: Fields = &[
    Field::single(1, "revision", Kind::Int64),
    Field::single(2, "physical", Kind::Bool),
];

static COMPACTION_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
];

static WATCH_REQUEST: Fields = &[
    Field::single(1, "create_request", Kind::Message(&WATCH_CREATE_REQUEST)),
    Field::single(2, "cancel_request", Kind::Message(&WATCH_CANCEL_REQUEST)),
    Field::single(3, "progress_request", Kind::Message(&WATCH_PROGRESS_REQUEST)),
];

static WATCH_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::single(2, "watch_id", Kind::Int64),
    Field::single(3, "created", Kind::Bool),
    Field::single(4, "canceled", Kind::Bool),
    Field::single(5, "compact_revision", Kind::Int64),
    Field::single(6, "cancel_reason", Kind::Text),
    Field::single(7, "fragment", Kind::Bool),
    Field::list(11, "events", Kind::Message(&EVENT)),
];

static LEASE_GRANT_REQUEST: Fields = &[
    Field::single(1, "TTL", Kind::Int64),
    Field::single(2, "ID", Kind::Int64),
];

static LEASE_GRANT_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::single(2, "ID", Kind::Int64),
    Field::single(3, "TTL", Kind::Int64),
    Field::single(4, "error", Kind::Text),
];

static LEASE_REVOKE_REQUEST: Fields = &[
    Field::single(1, "ID", Kind::Int64),
];

static LEASE_REVOKE_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
];

static LEASE_KEEP_ALIVE_REQUEST: Fields = &[
    Field::single(1, "ID", Kind::Int64),
];

static LEASE_KEEP_ALIVE_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::single(2, "ID", Kind::Int64),
    Field::single(3, "TTL", Kind::Int64),
];

static LEASE_TIME_TO_LIVE_REQUEST: Fields = &[
    Field::single(1, "ID", Kind::Int64),
    Field::single(2, "keys", Kind::Bool),
];

static LEASE_TIME_TO_LIVE_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::single(2, "ID", Kind::Int64),
    Field::single(3, "TTL", Kind::Int64),
    Field::single(4, "grantedTTL", Kind::Int64),
    Field::list(5, "keys", Kind::Bytes),
];

static LEASE_LEASES_REQUEST: Fields = &[
];

static LEASE_LEASES_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::list(2, "leases", Kind::Message(&LEASE_STATUS)),
];

static MEMBER_LIST_REQUEST: Fields = &[
    Field::single(1, "linearizable", Kind::Bool),
];

static MEMBER_LIST_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::list(2, "members", Kind::Message(&MEMBER)),
];

static MEMBER_REMOVE_REQUEST: Fields = &[
    Field::single(1, "ID", Kind::Uint64),
];

static MEMBER_REMOVE_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::list(2, "members", Kind::Message(&MEMBER)),
];

static MEMBER_PROMOTE_REQUEST: Fields = &[
    Field::single(1, "ID", Kind::Uint64),
];

static MEMBER_PROMOTE_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::list(2, "members", Kind::Message(&MEMBER)),
];

static ALARM_REQUEST: Fields = &[
    Field::single(1, "action", Kind::Enum(&["GET", "ACTIVATE", "DEACTIVATE"])),
    Field::single(2, "memberID", Kind::Uint64),
    Field::single(3, "alarm", Kind::Enum(&["NONE", "NOSPACE", "CORRUPT"])),
];

static ALARM_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::list(2, "alarms", Kind::Message(&ALARM_MEMBER)),
];

static STATUS_REQUEST: Fields = &[
];

static STATUS_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::single(2, "version", Kind::Text),
    Field::single(3, "dbSize", Kind::Int64),
    Field::single(4, "leader", Kind::Uint64),
    Field::single(5, "raftIndex", Kind::Uint64),
    Field::single(6, "raftTerm", Kind::Uint64),
    Field::single(7, "raftAppliedIndex", Kind::Uint64),
    Field::list(8, "errors", Kind::Text),
    Field::single(9, "dbSizeInUse", Kind::Int64),
    Field::single(10, "isLearner", Kind::Bool),
    Field::single(11, "storageVersion", Kind::Text),
    Field::single(12, "dbSizeQuota", Kind::Int64),
];

static DEFRAGMENT_REQUEST: Fields = &[
];

static DEFRAGMENT_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
];

static SNAPSHOT_REQUEST: Fields = &[
];

static SNAPSHOT_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::single(2, "remaining_bytes", Kind::Uint64),
    Field::single(3, "blob", Kind::Bytes),
    Field::single(4, "version", Kind::Text),
];

static HASH_REQUEST: Fields = &[
];

static HASH_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::single(2, "hash", Kind::Uint32),
];

static HASH_KVREQUEST: Fields = &[
    Field::single(1, "revision", Kind::Int64),
];

static HASH_KVRESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::single(2, "hash", Kind::Uint32),
    Field::single(3, "compact_revision", Kind::Int64),
    Field::single(4, "hash_revision", Kind::Int64),
];

static MOVE_LEADER_REQUEST: Fields = &[
    Field::single(1, "targetID", Kind::Uint64),
];

static MOVE_LEADER_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
];

static AUTHENTICATE_REQUEST: Fields = &[
    Field::single(1, "name", Kind::Text),
    Field::single(2, "password", Kind::Text),
];

static AUTHENTICATE_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::single(2, "token", Kind::Text),
];

static AUTH_STATUS_REQUEST: Fields = &[
];

static AUTH_STATUS_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::single(2, "enabled", Kind::Bool),
    Field::single(3, "authRevision", Kind::Uint64),
];

static LOCK_REQUEST: Fields = &[
    Field::single(1, "name", Kind::Bytes),
    Field::single(2, "lease", Kind::Int64),
];

static LOCK_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::single(2, "key", Kind::Bytes),
];

static UNLOCK_REQUEST: Fields = &[
    Field::single(1, "key", Kind::Bytes),
];

static UNLOCK_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
];

static CAMPAIGN_REQUEST: Fields = &[
    Field::single(1, "name", Kind::Bytes),
    Field::single(2, "lease", Kind::Int64),
    Field::single(3, "value", Kind::Bytes),
];

static CAMPAIGN_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::single(2, "leader", Kind::Message(&LEADER_KEY)),
];

static PROCLAIM_REQUEST: Fields = &[
    Field::single(1, "leader", Kind::Message(&LEADER_KEY)),
    Field::single(2, "value", Kind::Bytes),
];

static PROCLAIM_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
];

static LEADER_REQUEST: Fields = &[
    Field::single(1, "name", Kind::Bytes),
];

static LEADER_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
    Field::single(2, "kv", Kind::Message(&KEY_VALUE)),
];

static RESIGN_REQUEST: Fields = &[
    Field::single(1, "leader", Kind::Message(&LEADER_KEY)),
];

static RESIGN_RESPONSE: Fields = &[
    Field::single(1, "header", Kind::Message(&RESPONSE_HEADER)),
];

static RESPONSE_HEADER: Fields = &[
    Field::single(1, "cluster_id", Kind::Uint64),
    Field::single(2, "member_id", Kind::Uint64),
    Field::single(3, "revision", Kind::Int64),
    Field::single(4, "raft_term", Kind::Uint64),
];

static KEY_VALUE: Fields = &[
    Field::single(1, "key", Kind::Bytes),
    Field::single(2, "create_revision", Kind::Int64),
    Field::single(3, "mod_revision", Kind::Int64),
    Field::single(4, "version", Kind::Int64),
    Field::single(5, "value", Kind::Bytes),
    Field::single(6, "lease", Kind::Int64),
];

static COMPARE: Fields = &[
    Field::single(1, "result", Kind::Enum(&["EQUAL", "GREATER", "LESS", "NOT_EQUAL"])),
    Field::single(2, "target", Kind::Enum(&["VERSION", "CREATE", "MOD", "VALUE", "LEASE"])),
    Field::single(3, "key", Kind::Bytes),
    Field::single(4, "version", Kind::Int64),
    Field::single(5, "create_revision", Kind::Int64),
    Field::single(6, "mod_revision", Kind::Int64),
    Field::single(7, "value", Kind::Bytes),
    Field::single(8, "lease", Kind::Int64),
    Field::single(64, "range_end", Kind::Bytes),
];

static REQUEST_OP: Fields = &[
    Field::single(1, "request_range", Kind::Message(&RANGE_REQUEST)),
    Field::single(2, "request_put", Kind::Message(&PUT_REQUEST)),
    Field::single(3, "request_delete_range", Kind::Message(&DELETE_RANGE_REQUEST)),
    Field::single(4, "request_txn", Kind::Message(&TXN_REQUEST)),
];

static RESPONSE_OP: Fields = &[
    Field::single(1, "response_range", Kind::Message(&RANGE_RESPONSE)),
    Field::single(2, "response_put", Kind::Message(&PUT_RESPONSE)),
    Field::single(3, "response_delete_range", Kind::Message(&DELETE_RANGE_RESPONSE)),
    Field::single(4, "response_txn", Kind::Message(&TXN_RESPONSE)),
];

static WATCH_CREATE_REQUEST: Fields = &[
    Field::single(1, "key", Kind::Bytes),
    Field::single(2, "range_end", Kind::Bytes),
    Field::single(3, "start_revision", Kind::Int64),
    Field::single(4, "progress_notify", Kind::Bool),
    Field::list(5, "filters", Kind::Enum(&["NOPUT", "NODELETE"])),
    Field::single(6, "prev_kv", Kind::Bool),
    Field::single(7, "watch_id", Kind::Int64),
    Field::single(8, "fragment", Kind::Bool),
];

static WATCH_CANCEL_REQUEST: Fields = &[
    Field::single(1, "watch_id", Kind::Int64),
];

static WATCH_PROGRESS_REQUEST: Fields = &[
];

static EVENT: Fields = &[
    Field::single(1, "type", Kind::Enum(&["PUT", "DELETE"])),
    Field::single(2, "kv", Kind::Message(&KEY_VALUE)),
    Field::single(3, "prev_kv", Kind::Message(&KEY_VALUE)),
];

static LEASE_STATUS: Fields = &[
    Field::single(1, "ID", Kind::Int64),
];

static MEMBER: Fields = &[
    Field::single(1, "ID", Kind::Uint64),
    Field::single(2, "name", Kind::Text),
    Field::list(3, "peerURLs", Kind::Text),
    Field::list(4, "clientURLs", Kind::Text),
    Field::single(5, "isLearner", Kind::Bool),
];

static ALARM_MEMBER: Fields = &[
    Field::single(1, "memberID", Kind::Uint64),
    Field::single(2, "alarm", Kind::Enum(&["NONE", "NOSPACE", "CORRUPT"])),
];

static LEADER_KEY: Fields = &[
    Field::single(1, "name", Kind::Bytes),
    Field::single(2, "key", Kind::Bytes),
    Field::single(3, "rev", Kind::Int64),
    Field::single(4, "lease", Kind::Int64),
];
