//! Checks that no client can take a node down. Every server runs under a cap on its memory, which only Linux
//! enforces.

mod capacity;
mod connections;
mod memory;
mod requests;
mod responses;
mod stalls;
mod transactions;

use std::net::SocketAddr;

use bytes::Bytes;
use raft_etcd::Code;
use raft_etcd::messages::{PutRequest, PutResponse, RangeRequest, RangeResponse, Request, TxnResponse};

use crate::etcd::calls::txn;
use crate::grpc::{Grpc, Status};
use crate::harness::{Cluster, wait_for};

const MIB: usize = 1 << 20;
/// The cap on a server's heap and stacks, in MiB. A server that exceeds it aborts.
const MEMORY: usize = 600;
/// The limit on a server's open files.
const FILES: usize = 2048;

/// Servers with addresses for etcd's clients, and the smallest budget for responses.
struct Capped {
    cluster: Cluster,
    etcd: Vec<SocketAddr>,
}

impl Capped {
    fn new(count: u64, flags: &[&str]) -> Capped {
        Capped::with_memory(count, MEMORY, flags)
    }

    fn with_memory(count: u64, memory: usize, flags: &[&str]) -> Capped {
        let mut cluster = Cluster::new(count, flags);
        let etcd = cluster.serve_etcd();
        for node in &mut cluster.nodes {
            node.set_argument("--max-response-memory", (64 * MIB).to_string());
            // The allocator would otherwise reserve more than the cap at once.
            let limits = format!("ulimit -c 0 && ulimit -n {FILES} && ulimit -d {}", memory << 10);
            node.run_before("sh", &format!("export MIMALLOC_ARENA_RESERVE=32MiB && {limits}"));
        }
        Capped { cluster, etcd }
    }

    /// Starts the servers, and waits for a leader. Requests get `timeout` seconds.
    fn start(count: u64, timeout: u64) -> Capped {
        let mut servers = Capped::new(count, &["--request-timeout-ms", &(timeout * 1000).to_string()]);
        servers.cluster.start_all();
        servers.cluster.leader();
        servers
    }

    /// Connects to the first server.
    fn connect(&self) -> Grpc {
        Grpc::connect(self.etcd[0])
    }

    /// Checks that every server still runs and accepts writes.
    fn assert_alive(&mut self) {
        for (node, addr) in self.cluster.nodes.iter_mut().zip(&self.etcd) {
            assert!(node.is_running(), "node {} has died", node.id);
            write(&Grpc::connect(*addr), "alive", 0);
        }
    }

    /// Returns a metric of the first server.
    fn metric(&self, name: &str) -> usize {
        let metrics = self.cluster.nodes[0].get("/metrics").unwrap();
        let value = metrics.text().lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.unwrap_or_else(|| panic!("{name} is missing")).parse().unwrap()
    }
}

/// Repeats a call for as long as the cluster is unavailable, which a busy machine can cause.
fn retry<T>(mut call: impl FnMut() -> Result<T, Status>) -> T {
    wait_for("the cluster is available", || match call() {
        Err(status) if status.is(Code::Unavailable) => None,
        result => Some(result.unwrap()),
    })
}

fn put(key: &str, size: usize) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: vec![b'v'; size].into(), ..PutRequest::default() }
}

/// Sets a key to a value of this size.
fn write(client: &Grpc, key: &str, size: usize) -> PutResponse {
    retry(|| client.call("KV/Put", &put(key, size)))
}

/// Sets the keys `k/0`, `k/1` and so on to values of this size.
fn fill(client: &Grpc, count: usize, size: usize, lease: i64) {
    let keys: Vec<String> = (0..count).map(|number| format!("k/{number}")).collect();
    for keys in keys.chunks((MIB / size).clamp(1, 128)) {
        let puts = txn(keys.iter().map(|key| Request::RequestPut(PutRequest { lease, ..put(key, size) })));
        let _: TxnResponse = retry(|| client.call("KV/Txn", &puts));
    }
}

/// The range of the keys that [`fill`] sets.
const FIRST: Bytes = Bytes::from_static(b"k/");
const END: Bytes = Bytes::from_static(b"k0");

/// Returns a read of the keys that [`fill`] sets.
fn list() -> RangeRequest {
    RangeRequest { key: FIRST, range_end: END, ..RangeRequest::default() }
}

fn exists(client: &Grpc, key: &str) -> bool {
    let read = RangeRequest { key: key.to_owned().into(), keys_only: true, ..RangeRequest::default() };
    retry(|| client.call::<RangeResponse>("KV/Range", &read)).count > 0
}
