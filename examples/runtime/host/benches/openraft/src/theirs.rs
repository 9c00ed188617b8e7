//! Three nodes of openraft, which leaves the log and the network to its user.

mod counter;
mod log;
mod network;

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::{BasicNode, Config, Raft, SnapshotPolicy};

use counter::{Counter, Increment, Types};
use log::Log;
use network::Network;

type Node = Raft<Types, Counter>;

#[derive(Clone)]
pub struct Cluster {
    leader: Node,
    all: Vec<(Node, Counter)>,
}

impl crate::Cluster for Cluster {
    async fn start(listeners: [TcpListener; 3], dir: &Path) -> Cluster {
        // The batches are those of openraft's own benchmark. With a shorter log, a follower could skip work
        // by installing a snapshot.
        let config = Config {
            heartbeat_interval: 100,
            election_timeout_min: 1_000,
            election_timeout_max: 2_000,
            purge_batch_size: 1_024,
            max_payload_entries: 1_024,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(10_000),
            max_in_snapshot_log_to_keep: 10_000,
            ..Config::default()
        };
        let config = Arc::new(config.validate().unwrap());
        let (mut all, mut members) = (Vec::new(), BTreeMap::new());
        for (id, listener) in (1_u64..).zip(listeners) {
            let (log, counter) = (Log::create(&dir.join(id.to_string())).unwrap(), Counter::default());
            let node = Raft::new(id, config.clone(), Network, log, counter.clone()).await.unwrap();
            members.insert(id, BasicNode::new(listener.local_addr().unwrap()));
            tokio::spawn(network::serve(listener, node.clone()));
            all.push((node, counter));
        }
        let leader = all[0].0.clone();
        leader.initialize(members).await.unwrap();
        for (node, _) in &all {
            // The members are the first entry, and the leader's empty one the second.
            let limit = Some(Duration::from_secs(10));
            node.wait(limit).applied_index_at_least(Some(1), "the leader's first entry").await.unwrap();
        }
        Cluster { leader, all }
    }

    async fn write(&self, command: Bytes) -> u64 {
        self.leader.client_write(Increment(command)).await.expect("the leader stays the same").data
    }

    async fn stop(self, applied: u64) {
        while self.all.iter().any(|(_, counter)| counter.count() < applied) {
            tokio::task::yield_now().await;
        }
        for (node, _) in self.all {
            node.shutdown().await.unwrap();
        }
    }
}
