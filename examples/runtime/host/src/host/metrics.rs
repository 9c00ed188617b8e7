//! Metrics for Prometheus.
//!
//! A metric that means the same as one of etcd's has its name, so that existing alerts and dashboards work.
//! Those of etcd's makers select the jobs in Prometheus whose name contains `etcd`. The other metrics start
//! with `raft_`. Those of a group have its number as the label `group`. All groups of the node share the
//! rest.

mod average;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use raft_driver::driver::{Status, WriteError};
use raft_driver::health::{ClusterHealth, NodeHealth, ProblemKind};
use raft_driver::node::Backlog;

use self::average::AverageTime;
use crate::transport::PeerLink;

/// The metrics that the node collects while it runs. All others come from its status. Clones share the
/// values.
#[derive(Clone, Debug)]
pub(crate) struct Measured {
    writes: Histogram,
    failed_writes: Counter,
    refused_writes: Counter,
    flushes: Histogram,
    writing: Arc<Mutex<Writing>>,
    turns: Histogram,
    applies: Histogram,
    average_sync: Arc<AverageTime>,
    average_apply: Arc<AverageTime>,
    pub(super) leader_changes: Counter,
    groups: Gauge,
    groups_awake: Gauge,
}

/// The start of the disk write in progress, and the duration of all earlier ones.
#[derive(Debug, Default)]
struct Writing {
    since: Option<Instant>,
    total: Duration,
}

/// The least time that a flush adds to the load, because even on a fast disk its entries need the processor.
const MIN_FLUSH_LOAD: Duration = Duration::from_millis(1);

type PeerGauge = Family<[(&'static str, u64); 1], Gauge<u64, AtomicU64>>;
type PeerCounter = Family<[(&'static str, u64); 1], Counter>;

impl Measured {
    pub(super) fn new() -> Measured {
        // From a quarter of a millisecond to eight seconds.
        let durations = || Histogram::new(exponential_buckets(0.000_25, 2.0, 16));
        Measured {
            writes: durations(),
            failed_writes: Counter::default(),
            refused_writes: Counter::default(),
            flushes: durations(),
            writing: Arc::default(),
            turns: durations(),
            applies: durations(),
            average_sync: Arc::default(),
            average_apply: Arc::default(),
            leader_changes: Counter::default(),
            groups: Gauge::default(),
            groups_awake: Gauge::default(),
        }
    }

    /// Records the result of a command that a client proposed.
    pub(super) fn write(&self, took: Duration, error: Option<&WriteError>) {
        let Some(error) = error else { return self.writes.observe(took.as_secs_f64()) };
        self.failed_writes.inc();
        self.refused_writes.inc_by((*error == WriteError::Overloaded).into());
    }

    /// Notes that a disk write begins. It ends when the result is dropped.
    pub(super) fn begin_write(&self) -> Unfinished {
        lock(&self.writing).since = Some(Instant::now());
        Unfinished(self.writing.clone())
    }

    /// Returns the age of the disk write in progress, or zero if the disk is idle.
    pub(super) fn unfinished_write(&self) -> Duration {
        lock(&self.writing).since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Returns the total time for which the log has been busy.
    pub(super) fn log_load(&self) -> Duration {
        let writing = lock(&self.writing);
        writing.total + writing.since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Records a finished flush of the log.
    pub(super) fn flush(&self, took: Duration) {
        lock(&self.writing).total += MIN_FLUSH_LOAD.saturating_sub(took);
        self.average_sync.record(took);
        self.flushes.observe(took.as_secs_f64());
    }

    pub(super) fn apply(&self, took: Duration) {
        self.average_apply.record(took);
        self.applies.observe(took.as_secs_f64());
    }

    pub(super) fn average_sync(&self) -> Duration {
        self.average_sync.get()
    }

    pub(super) fn average_apply(&self) -> Duration {
        self.average_apply.get()
    }

    pub(super) fn turn(&self, took: Duration) {
        self.turns.observe(took.as_secs_f64());
    }

    pub(super) fn leader_changed(&self) {
        self.leader_changes.inc();
    }

    /// Records the number of groups, and how many of them aren't asleep.
    pub(super) fn groups(&self, all: usize, awake: usize) {
        self.groups.set(i64::try_from(all).unwrap_or(i64::MAX));
        self.groups_awake.set(i64::try_from(awake).unwrap_or(i64::MAX));
    }

    /// Returns the metrics of a group, and those that all groups share. `queued` is the number of requests
    /// that the event loop hasn't seen yet.
    pub(super) fn registry(
        &self,
        status: &Status,
        backlog: Backlog,
        links: &[PeerLink],
        queued: usize,
    ) -> Registry {
        let mut all = Registry::default();
        let group = all.sub_registry_with_label(("group".into(), status.group.to_string().into()));
        let members = &status.conf_state;
        for (name, help, value) in [
            ("etcd_server_has_leader", "Whether a leader is known", status.leader.is_some().into()),
            ("etcd_server_is_leader", "Whether this node leads", (status.leader == Some(status.id)).into()),
            (
                "etcd_server_is_learner",
                "Whether this node is a learner",
                members.learners.contains(&status.id).into(),
            ),
            ("etcd_server_proposals_committed_total", "Commit index", status.commit),
            ("etcd_server_proposals_applied_total", "Index of the last applied entry", status.applied),
            ("etcd_server_proposals_pending", "Writes without a result yet", status.waiting_writes as u64),
            ("raft_writes_queued", "Writes that wait for their admission to the log", backlog.writes as u64),
            (
                "raft_writes_queued_bytes",
                "Memory of the writes that wait for admission",
                backlog.bytes as u64,
            ),
            ("raft_reads_pending", "Reads without a result yet", status.waiting_reads as u64),
            ("raft_term", "Current term", status.term),
            ("raft_log_entries", "Entries in the log", status.last.saturating_sub(status.first) + 1),
            ("raft_snapshot_index", "Index of the latest snapshot", status.snapshot),
            (
                "raft_full_standing",
                "Whether this node helps to commit entries; 0 while it recovers from the loss of its disk",
                (status.standing == "full").into(),
            ),
        ] {
            group.register(name, help, ConstGauge::new(value));
        }
        let lag = PeerGauge::default();
        for peer in &status.progress {
            lag.get_or_create(&[("peer", peer.id)]).set(status.last.saturating_sub(peer.matched));
        }
        group.register("raft_peer_lag_entries", "Entries that the peer lacks. Only the leader knows", lag);

        for (name, help, value) in [
            ("raft_requests_queued", "Requests that the node hasn't looked at yet", queued as u64),
            (
                "raft_disk_full",
                "Whether the disk is full, so that this node accepts no writes",
                status.disk_full.into(),
            ),
        ] {
            all.register(name, help, ConstGauge::new(value));
        }
        // The histogram of flushes knows only finished ones, so it can't tell that a disk hangs.
        all.register(
            "raft_disk_write_unfinished_seconds",
            "Age of the oldest unfinished disk write, or 0",
            ConstGauge::new(self.unfinished_write().as_secs_f64()),
        );
        all.register("raft_groups", "Groups on this node", self.groups.clone());
        all.register(
            "raft_groups_awake",
            "Groups that aren't asleep, because something has happened lately",
            self.groups_awake.clone(),
        );
        all.register("etcd_server_leader_changes_seen", "Changes of leader", self.leader_changes.clone());
        all.register("etcd_server_proposals_failed", "Writes that failed", self.failed_writes.clone());
        all.register("raft_writes_overloaded", "Writes refused as overload", self.refused_writes.clone());
        all.register(
            "etcd_disk_wal_fsync_duration_seconds",
            "Time to make a batch of entries durable",
            self.flushes.clone(),
        );
        all.register(
            "raft_write_duration_seconds",
            "Time from a client's write to its result",
            self.writes.clone(),
        );
        all.register(
            "raft_turn_duration_seconds",
            "Time to handle the waiting messages and requests",
            self.turns.clone(),
        );
        all.register(
            "raft_apply_duration_seconds",
            "Time to apply a batch of commands, including the wait for readers",
            self.applies.clone(),
        );
        register_links(&mut all, links);
        all
    }
}

/// A disk write in progress.
pub(crate) struct Unfinished(Arc<Mutex<Writing>>);

impl Drop for Unfinished {
    fn drop(&mut self) {
        let Writing { since, total } = &mut *lock(&self.0);
        *total += since.take().map_or(Duration::ZERO, |since| since.elapsed());
    }
}

fn lock<T>(state: &Mutex<T>) -> MutexGuard<'_, T> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(super) fn register_health(all: &mut Registry, node: &NodeHealth, cluster: &ClusterHealth) {
    let (problems, members) = (Family::<[(&str, &str); 1], Gauge>::default(), PeerGauge::default());
    for kind in ProblemKind::ALL {
        problems.get_or_create(&[("kind", kind.name())]).set(node.has(*kind).into());
    }
    for member in &cluster.members {
        members.get_or_create(&[("member", member.id.get())]).set(member.fault().is_none().into());
    }
    all.register(
        "raft_healthy",
        "Whether this node is healthy",
        ConstGauge::new(i64::from(node.is_healthy())),
    );
    all.register("raft_problem", "Whether this node has a problem of this kind", problems);
    all.register("raft_member_healthy", "Whether the member responds to this node and is healthy", members);
    all.register(
        "raft_failure_tolerance",
        "Further failures that the cluster survives, or -1 if this node finds no healthy majority",
        ConstGauge::new(cluster.tolerance.map_or(-1, |tolerance| tolerance as i64)),
    );
}

fn register_links(all: &mut Registry, links: &[PeerLink]) {
    let connected = PeerGauge::default();
    let (dropped, sent, failed) = (PeerCounter::default(), PeerCounter::default(), PeerCounter::default());
    let unsent = Family::<[(&str, String); 1], Counter>::default();
    for link in links.iter().filter(|link| link.member) {
        unsent.get_or_create(&[("To", format!("{:x}", link.id))]).inc_by(link.messages_dropped);
        let peer = [("peer", link.id)];
        connected.get_or_create(&peer).set(link.connected.into());
        dropped.get_or_create(&peer).inc_by(link.messages_dropped);
        sent.get_or_create(&peer).inc_by(link.snapshots_sent);
        failed.get_or_create(&peer).inc_by(link.snapshots_failed);
    }
    all.register("raft_peer_connected", "Whether this node is connected to the peer", connected);
    all.register("raft_peer_messages_dropped", "Messages to the peer that were dropped", dropped);
    all.register("etcd_network_peer_sent_failures", "Messages to the peer that were dropped", unsent);
    all.register("raft_peer_snapshots_sent", "Snapshots sent to the peer", sent);
    all.register("raft_peer_snapshots_failed", "Snapshots that couldn't be sent to the peer", failed);
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::prometheus_text;

    use super::*;

    /// A histogram of finished writes can't tell that a disk hangs.
    #[test]
    fn the_age_of_an_unfinished_write_is_a_metric() {
        let measured = Measured::new();
        let age = || {
            let mut text = String::new();
            prometheus_text::encode(
                &mut text,
                &measured.registry(&Status::default(), Backlog::default(), &[], 0),
            )
            .unwrap();
            let line = text.lines().find_map(|line| line.strip_prefix("raft_disk_write_unfinished_seconds "));
            line.unwrap().parse::<f64>().unwrap()
        };
        assert_eq!(age(), 0.0);
        let write = measured.begin_write();
        let first = age();
        assert!(first > 0.0 && age() > first);
        let load = measured.log_load();
        drop(write);
        assert_eq!(age(), 0.0);
        assert!(!load.is_zero() && measured.log_load() >= load);
    }
}
