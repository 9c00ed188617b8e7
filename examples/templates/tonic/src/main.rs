//! Runs three nodes that exchange their messages over gRPC.
//!
//! ```text
//! cargo run -p raft-example-tonic
//! ```
//!
//! Each node has a gRPC server, which passes incoming messages to the task that drives the node, and a client
//! for each peer. The nodes elect a leader and replicate a few commands. The program ends when all three
//! nodes have applied them. `proto/peer.proto` shows how to embed Raft's messages in your own.

mod node;
mod transport;

use std::error::Error;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use raft_core::{MemoryStorage, NodeId};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use node::{Applied, Node};

const COMMANDS: [&str; 5] = ["set a = 1", "set b = 2", "delete a", "set c = 3", "set b = 4"];

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    // The core logs through tracing.
    tracing_subscriber::fmt().init();
    let applied = tokio::time::timeout(Duration::from_secs(60), run()).await??;
    for (id, commands) in applied {
        println!("node {id} applied {commands:?}");
    }
    Ok(())
}

/// Runs a cluster until every node has applied all commands. Returns the commands that each node applied.
async fn run() -> Result<Vec<Applied>, Box<dyn Error + Send + Sync>> {
    let ids: Vec<NodeId> = (1..=3).filter_map(NodeId::new).collect();
    let mut listeners = Vec::new();
    let mut addresses = Vec::new();
    for id in &ids {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        addresses.push((*id, listener.local_addr()?));
        listeners.push((*id, listener));
    }

    // Each run bootstraps a new cluster with a new id. A node that restarts needs its storage instead, or
    // `MemoryStorage::joining` if that is lost.
    let cluster = RandomState::new().hash_one("cluster");
    let storage = MemoryStorage::new_cluster(ids.clone());

    // Dropping the set at the end stops all tasks.
    let mut tasks = JoinSet::new();
    let (report, mut reports) = mpsc::channel(ids.len());
    for (id, listener) in listeners {
        let (inbox, messages) = mpsc::channel(1024);
        tasks.spawn(transport::serve(cluster, listener, inbox));
        let peers = addresses.iter().filter(|(peer, _)| *peer != id);
        let (broken, unreachable) = mpsc::channel(1024);
        let mut connect = |address| transport::connect(cluster, address, broken.clone(), &mut tasks);
        let peers = peers.map(|(peer, address)| (*peer, connect(*address))).collect();
        let node = Node::new(id, storage.clone(), peers)?;
        tasks.spawn(node.run(messages, unreachable, report.clone()));
    }

    let mut applied = Vec::new();
    while applied.len() < ids.len() {
        tokio::select! {
            Some(report) = reports.recv() => applied.push(report),
            // A task ends only if it fails.
            Some(ended) = tasks.join_next() => ended??,
        }
    }
    applied.sort();
    Ok(applied)
}

#[tokio::test]
async fn all_nodes_apply_the_commands_in_order() {
    let applied = tokio::time::timeout(Duration::from_secs(60), run()).await.unwrap().unwrap();
    let expected: Vec<Applied> =
        (1..=3).filter_map(NodeId::new).map(|id| (id, COMMANDS.map(String::from).to_vec())).collect();
    assert_eq!(applied, expected);
}
