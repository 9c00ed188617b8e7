//! The metrics that both ports serve to Prometheus.

use prometheus_client::encoding::prometheus_text;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use super::counters;
use super::state::{Service, Sizes};

/// The media type of the metrics.
pub(in crate::server) const METRICS_TYPE: &str = prometheus_text::CONTENT_TYPE;

/// Returns the size of this process in memory in bytes, on Linux.
fn resident_memory() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let size = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.strip_suffix("kB"))?;
    size.trim().parse().ok().map(|kib: u64| kib << 10)
}

impl Service {
    /// Returns all metrics as text, or `None` if the node doesn't respond.
    pub(in crate::server) async fn metrics(&self) -> Option<String> {
        let mut all = self.node.metrics().await?;
        let sizes = self.sizes().await;
        let is_full = self.lack_of_space(&sizes).is_some();
        let Sizes { keys, sessions, space, usage } = sizes;
        let (connections, (streams, watches)) = (self.settings.connections.stats(), self.watch_counts());
        let [responses, events] = self.memory_used();
        let is_optimised = env!("RAFT_KV_OPT_LEVEL") != "0";
        let always = [
            ("raft_kv_keys", "Keys", keys as u64),
            ("raft_kv_sessions", "Remembered clients", sessions as u64),
            ("raft_kv_connections", "Open connections of clients", connections.open),
            ("raft_kv_connections_limit", "Connections that clients may have", connections.limit),
            ("raft_kv_watch_streams", "Streams of watches", streams as u64),
            ("raft_kv_watches", "Watches", watches as u64),
            ("etcd_debugging_mvcc_watcher_total", "Watches", watches as u64),
            ("raft_kv_response_memory_bytes", "Memory of large responses in flight", responses),
            ("raft_kv_event_memory_bytes", "Memory of large events in flight", events),
            ("raft_kv_optimised", "Whether the build is optimised", is_optimised.into()),
            // etcd's alerts compare this size with the limit, to which the history doesn't count.
            ("etcd_mvcc_db_total_size_in_bytes", "Size of the keys and values", space.data),
            ("etcd_mvcc_db_total_size_in_use_in_bytes", "Size of the keys and values", space.data),
            ("raft_kv_history_bytes", "Size of the history of old values", space.history),
            ("raft_kv_full", "Whether puts fail for lack of space", is_full.into()),
        ];
        let limit = self.is_limited(&space).then_some(space.limit);
        let credentials = self.settings.credentials.borrow().clone();
        let (expires, ca_expires) = (credentials.etcd_expires, credentials.client_ca_expires());
        let sometimes = [
            ("raft_kv_etcd_certificate_expires_timestamp_seconds", "When --etcd-cert expires", expires),
            ("raft_kv_etcd_client_ca_expires_timestamp_seconds", "When a CA of clients expires", ca_expires),
            ("etcd_server_quota_backend_bytes", "Limit on the size of the keys and values", limit),
            ("raft_kv_capacity_bytes", "Room of the voters for keys, values and history", usage.capacity),
            ("process_resident_memory_bytes", "Size of the process in memory", resident_memory()),
        ];
        let present = sometimes.into_iter().filter_map(|(name, help, value)| Some((name, help, value?)));
        for (name, help, value) in always.into_iter().chain(present) {
            all.register(name, help, ConstGauge::new(value));
        }
        let refused = ConstCounter::new(connections.refused);
        all.register("raft_kv_connections_refused", "Connections refused at the limit", refused);
        let mut text = String::new();
        // Writing to a string can't fail.
        let _ = prometheus_text::encode(&mut text, &all).and_then(|()| counters::encode(&mut text));
        Some(text)
    }
}
