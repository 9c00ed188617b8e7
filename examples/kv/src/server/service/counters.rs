//! Counts and times the calls of etcd's protocol, under the names of gRPC's metrics. A call costs a few
//! atomic additions.

use std::fmt::{self, Write};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use raft_etcd::{Code, Error};

/// The package of most services.
const ETCD: &str = "etcdserverpb";
const UNARY: &str = "unary";
const DOWN: &str = "server_stream";
const BOTH: &str = "bidi_stream";

/// The name, package and type of each method, the most frequent ones first. Other calls aren't counted, so a
/// client can't invent labels.
const METHODS: &[(&str, &str, &str)] = &[
    ("KV/Range", ETCD, UNARY),
    ("KV/Put", ETCD, UNARY),
    ("KV/Txn", ETCD, UNARY),
    ("KV/DeleteRange", ETCD, UNARY),
    ("KV/Compact", ETCD, UNARY),
    ("KV/RangeStream", ETCD, DOWN),
    ("Watch/Watch", ETCD, BOTH),
    ("Lease/LeaseGrant", ETCD, UNARY),
    ("Lease/LeaseRevoke", ETCD, UNARY),
    ("Lease/LeaseKeepAlive", ETCD, BOTH),
    ("Lease/LeaseTimeToLive", ETCD, UNARY),
    ("Lease/LeaseLeases", ETCD, UNARY),
    ("Cluster/MemberList", ETCD, UNARY),
    ("Cluster/MemberRemove", ETCD, UNARY),
    ("Cluster/MemberPromote", ETCD, UNARY),
    ("Maintenance/Status", ETCD, UNARY),
    ("Maintenance/Alarm", ETCD, UNARY),
    ("Maintenance/Defragment", ETCD, UNARY),
    ("Maintenance/Hash", ETCD, UNARY),
    ("Maintenance/HashKV", ETCD, UNARY),
    ("Maintenance/MoveLeader", ETCD, UNARY),
    ("Maintenance/Snapshot", ETCD, DOWN),
    ("Auth/Authenticate", ETCD, UNARY),
    ("Auth/AuthStatus", ETCD, UNARY),
    ("Lock/Lock", "v3lockpb", UNARY),
    ("Lock/Unlock", "v3lockpb", UNARY),
    ("Election/Campaign", "v3electionpb", UNARY),
    ("Election/Proclaim", "v3electionpb", UNARY),
    ("Election/Leader", "v3electionpb", UNARY),
    ("Election/Resign", "v3electionpb", UNARY),
    ("Election/Observe", "v3electionpb", DOWN),
];

/// The names of gRPC's status codes, by their number.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// The upper bounds of the buckets, in microseconds. etcd's alert for slow calls fires above 150 ms.
const BOUNDS: [u64; 11] =
    [1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 150_000, 500_000, 1_000_000, 5_000_000];

/// The counters of one method.
struct Row {
    started: AtomicU64,
    handled: [AtomicU64; CODES.len()],
    /// The calls in each bucket alone, and those beyond the last one.
    buckets: [AtomicU64; BOUNDS.len() + 1],
    micros: AtomicU64,
}

/// A process runs one server, so the table can be static, and a call needs no reference count.
static ROWS: [Row; METHODS.len()] = [const {
    Row {
        started: AtomicU64::new(0),
        handled: [const { AtomicU64::new(0) }; CODES.len()],
        buckets: [const { AtomicU64::new(0) }; BOUNDS.len() + 1],
        micros: AtomicU64::new(0),
    }
}; METHODS.len()];

/// A call in progress. If it is dropped before its [end](Counted::end), its client has cancelled it.
pub(in crate::server) struct Counted {
    call: Option<(&'static Row, Instant)>,
    /// The time for which the client waits.
    timeout: Option<Duration>,
}

impl Counted {
    /// Counts the start of a call. `method` has the names of the service and the method: `KV/Range`.
    pub(in crate::server) fn begin(method: &str, timeout: Option<Duration>) -> Counted {
        let found = METHODS.iter().zip(&ROWS).find(|((name, ..), _)| *name == method);
        let call = found.map(|(_, row)| {
            row.started.fetch_add(1, Relaxed);
            (row, Instant::now())
        });
        Counted { call, timeout }
    }

    /// Moves the count to the result, for a task that continues the call.
    pub(in crate::server) fn take(&mut self) -> Counted {
        Counted { call: self.call.take(), timeout: self.timeout }
    }

    /// Counts the end of the call.
    pub(in crate::server) fn end<T>(mut self, result: &Result<T, Error>) {
        self.count(result.as_ref().map_or_else(|error| error.status() as usize, |_| 0));
    }

    fn count(&mut self, code: usize) {
        let Some((row, start)) = self.call.take() else { return };
        let micros = u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX);
        let bucket = row.buckets.get(BOUNDS.partition_point(|bound| *bound < micros));
        for counter in row.handled.get(code).into_iter().chain(bucket) {
            counter.fetch_add(1, Relaxed);
        }
        row.micros.fetch_add(micros, Relaxed);
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        // A client also cancels a call at its deadline. Its clock began before the call got here.
        let is_late = |((_, start), timeout): ((_, Instant), Duration)| start.elapsed() >= timeout / 4 * 3;
        let has_timed_out = self.call.zip(self.timeout).is_some_and(is_late);
        let code =
            if has_timed_out { Error::DEADLINE_EXCEEDED.status() as usize } else { Code::Cancelled as usize };
        self.count(code);
    }
}

/// Appends the metrics of the methods that were called, in Prometheus' text format.
pub(super) fn encode(to: &mut String) -> fmt::Result {
    let called = METHODS.iter().zip(&ROWS).filter(|(_, row)| row.started.load(Relaxed) > 0);
    let called: Vec<_> = called
        .map(|(&(name, package, kind), row)| {
            let (service, method) = name.split_once('/').unwrap_or_default();
            let labels =
                format!(r#"grpc_method="{method}",grpc_service="{package}.{service}",grpc_type="{kind}""#);
            (labels, name, kind, row)
        })
        .collect();
    let head =
        |to: &mut String, name, kind, help| writeln!(to, "# HELP {name} {help}.\n# TYPE {name} {kind}");

    let name = "etcd_server_client_requests_total";
    head(to, name, "counter", "Calls of etcd's protocol")?;
    for label in [UNARY, "stream"] {
        let rows = called.iter().filter(|(.., kind, _)| (*kind == UNARY) == (label == UNARY));
        let count: u64 = rows.map(|(.., row)| row.started.load(Relaxed)).sum();
        writeln!(to, r#"{name}{{client_api_version="unknown",type="{label}"}} {count}"#)?;
    }
    let name = "grpc_server_started_total";
    head(to, name, "counter", "Calls that have begun")?;
    for (labels, .., row) in &called {
        writeln!(to, "{name}{{{labels}}} {}", row.started.load(Relaxed))?;
    }
    let name = "grpc_server_handled_total";
    head(to, name, "counter", "Calls that have ended")?;
    for (labels, .., row) in &called {
        // A series that first appears with a value above 0 has no rate.
        for (code, count) in CODES.iter().zip(&row.handled) {
            writeln!(to, r#"{name}{{grpc_code="{code}",{labels}}} {}"#, count.load(Relaxed))?;
        }
    }
    let name = "grpc_server_handling_seconds";
    head(to, name, "histogram", "Time until the response to a call is ready")?;
    // The time of streams, locks and campaigns depends on the clients.
    let is_timed = |method, kind| kind == UNARY && !matches!(method, "Lock/Lock" | "Election/Campaign");
    for (labels, .., row) in called.iter().filter(|(_, method, kind, _)| is_timed(*method, *kind)) {
        let bounds = BOUNDS.iter().map(|bound| (*bound as f64 / 1e6).to_string()).chain(["+Inf".to_owned()]);
        let mut count = 0;
        for (bound, bucket) in bounds.zip(&row.buckets) {
            count += bucket.load(Relaxed);
            writeln!(to, r#"{name}_bucket{{{labels},le="{bound}"}} {count}"#)?;
        }
        let seconds = row.micros.load(Relaxed) as f64 / 1e6;
        writeln!(to, "{name}_sum{{{labels}}} {seconds}\n{name}_count{{{labels}}} {count}")?;
    }
    Ok(())
}
