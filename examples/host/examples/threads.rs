//! Runs a replicated counter on plain threads, with the driver and the log files of raft-host, but without
//! tokio. The state is on disk, any node takes writes, and a repeated write takes effect once.
//!
//! ```text
//! cargo run -p raft-example-threads
//! ```
//!
//! `threads/node.rs` is the runtime. This file starts three nodes, and is their client.

#[path = "threads/counter.rs"]
mod counter;
#[path = "threads/node.rs"]
mod node;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use raft_driver::driver::{Read, Status, Write, oneshot};
use raft_driver::{Bytes, NodeId, ReadMode, RequestId};

use node::{Failure, Input, Network, Running, TICK};

/// The time after which the client stops retrying.
const TIMEOUT: Duration = Duration::from_secs(60);

struct Cluster {
    dir: PathBuf,
    network: Network,
    nodes: BTreeMap<NodeId, Running>,
}

impl Cluster {
    /// Bootstraps a cluster of nodes 1 to 3, and waits until it can lose one.
    fn create(dir: &Path) -> Result<Cluster, Failure> {
        let ids: Vec<NodeId> = (1..=3).filter_map(NodeId::new).collect();
        let mut cluster =
            Cluster { dir: dir.to_owned(), network: Network::default(), nodes: BTreeMap::new() };
        for id in &ids {
            node::bootstrap(*id, &cluster.dir(*id), &ids)?;
            cluster.start(*id)?;
        }
        ids.into_iter().try_for_each(|id| cluster.catch_up(id))?;
        Ok(cluster)
    }

    fn dir(&self, id: NodeId) -> PathBuf {
        self.dir.join(id.to_string())
    }

    fn ids(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    fn start(&mut self, id: NodeId) -> Result<(), Failure> {
        self.nodes.insert(id, node::start(id, &self.dir(id), self.network.clone())?);
        Ok(())
    }

    fn stop(&mut self, id: NodeId) -> Result<(), Failure> {
        let node = self.nodes.remove(&id).ok_or("the node has stopped")?;
        self.network.send(id, Input::Stop);
        node.thread.join().map_err(|_| "the node's thread panicked")?
    }

    fn stop_all(&mut self) -> Result<(), Failure> {
        self.ids().into_iter().try_for_each(|id| self.stop(id))
    }

    /// Sends a request to a node, and waits for the response.
    fn ask<T>(&self, id: NodeId, request: impl FnOnce(oneshot::Sender<T>) -> Input) -> Result<T, Failure> {
        let (answer, answered) = oneshot::channel();
        self.network.send(id, request(answer));
        Ok(answered.blocking_recv()?)
    }

    fn status(&self, id: NodeId) -> Result<Status, Failure> {
        self.ask(id, |answer| Input::With(Box::new(|driver| drop(answer.send(driver.status(0))))))
    }

    /// Waits until a node has the data, and its vote counts.
    fn catch_up(&self, id: NodeId) -> Result<(), Failure> {
        self.read(id)?;
        retry(|| if self.status(id)?.standing == "full" { Ok(()) } else { Err("it is catching up".into()) })
    }

    /// Returns the leader and one of its followers.
    fn roles(&self) -> Result<(NodeId, NodeId), Failure> {
        let find = |role| self.ids().into_iter().find(|id| self.status(*id).is_ok_and(|it| it.role == role));
        retry(|| Ok(find("leader").zip(find("follower")).ok_or("there is no leader")?))
    }

    /// Adds one to the counter, through any node. The serial number makes each retry safe.
    fn increment(&self, id: NodeId, serial: u64) -> Result<u64, Failure> {
        let command = Bytes::from("+1");
        self.nodes[&id].counter.check(&command)?;
        let command = RequestId { client: 1, serial }.wrap(&command);
        let write = |answer| Input::Write(Write { number: serial, command: command.clone(), answer });
        retry(|| Ok(self.ask(id, write)??.output))
    }

    /// Reads the counter on any node. The result includes every write that was acknowledged before.
    fn read(&self, id: NodeId) -> Result<u64, Failure> {
        retry(|| Ok(self.ask(id, |answer| Input::Read(Read { mode: ReadMode::Quorum, answer }))??))?;
        Ok(self.nodes[&id].counter.with_state(|counter| counter.count))
    }
}

fn retry<T>(attempt: impl Fn() -> Result<T, Failure>) -> Result<T, Failure> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(_) if start.elapsed() < TIMEOUT => thread::sleep(TICK),
            result => return result,
        }
    }
}

fn main() -> Result<(), Failure> {
    let dir = tempfile::tempdir()?;
    let mut cluster = Cluster::create(dir.path())?;
    let (first, follower) = cluster.roles()?;
    println!("node {first} leads and counts {}", cluster.increment(follower, 1)?);
    cluster.stop(first)?;
    let (leader, follower) = cluster.roles()?;
    println!("without it, node {leader} leads and counts {}", cluster.increment(follower, 2)?);
    std::fs::remove_dir_all(cluster.dir(first))?;
    cluster.start(first)?;
    println!("node {first} returns with an empty disk");
    for id in cluster.ids() {
        println!("node {id} reads {}", cluster.read(id)?);
    }
    cluster.stop_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_increment_is_lost_or_repeated_when_the_leader_stops_or_all_nodes_restart() {
        let dir = tempfile::tempdir().unwrap();
        let mut cluster = Cluster::create(dir.path()).unwrap();
        let (ids, last) = (cluster.ids(), 3 * node::LOG_LENGTH);
        for (serial, id) in (1..last).zip(ids.iter().cycle()) {
            assert_eq!(cluster.increment(*id, serial).unwrap(), serial);
        }
        let (leader, follower) = cluster.roles().unwrap();
        cluster.stop(leader).unwrap();
        assert_eq!(cluster.increment(follower, last).unwrap(), last);
        assert!(cluster.status(follower).unwrap().first > 1, "the log isn't compacted");
        cluster.stop_all().unwrap();
        assert_eq!(counter::Counter::open(cluster.dir(follower)).unwrap().count, last);

        ids.iter().for_each(|id| cluster.start(*id).unwrap());
        for id in ids {
            assert_eq!(cluster.increment(id, last).unwrap(), last);
            assert_eq!(cluster.read(id).unwrap(), last);
        }
        cluster.stop_all().unwrap();
    }

    #[test]
    fn a_wiped_node_gets_a_snapshot_and_never_bootstraps() {
        let dir = tempfile::tempdir().unwrap();
        let mut cluster = Cluster::create(dir.path()).unwrap();
        let ids = cluster.ids();
        for (serial, id) in (1..).zip(ids.clone()) {
            assert_eq!(cluster.increment(id, serial).unwrap(), serial);
            cluster.stop_all().unwrap();
            std::fs::remove_dir_all(cluster.dir(id)).unwrap();
            cluster.start(id).unwrap();
            assert!(cluster.status(id).unwrap().conf_state.voters.is_empty());
            ids.iter().filter(|other| **other != id).for_each(|other| cluster.start(*other).unwrap());
            cluster.catch_up(id).unwrap();
            assert_eq!(cluster.increment(id, serial).unwrap(), serial);
        }
        cluster.stop_all().unwrap();
    }
}
