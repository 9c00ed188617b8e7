//! Runs a replicated counter on raft-driver's `Node`, with one blocking thread for each node and no tokio.
//! The state is on disk, any node takes writes, and a repeated write takes effect once.
//!
//! ```text
//! cargo run -p raft-driver --example threads
//! ```
//!
//! `node.rs` is the loop. This file starts three nodes, and is their client.

mod counter;
mod node;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use raft_driver::driver::Status;
use raft_driver::node::{Input, Request};
use raft_driver::{NodeSettings, OnDisk, ReadMode, logging};

use node::{Event, Failure, Network};

const TICK: Duration = Duration::from_millis(20);

/// The number of entries after which the log is compacted. A real service takes thousands.
const LOG_LENGTH: u64 = 10;

/// The time after which the client stops retrying.
const TIMEOUT: Duration = Duration::from_secs(60);

struct Cluster {
    dir: PathBuf,
    network: Network,
    nodes: BTreeMap<u64, JoinHandle<Result<(), Failure>>>,
}

impl Cluster {
    /// Bootstraps a cluster of nodes 1 to 3, and waits until it can lose one.
    fn create(dir: &Path) -> Result<Cluster, Failure> {
        let mut cluster =
            Cluster { dir: dir.to_owned(), network: Network::default(), nodes: BTreeMap::new() };
        for id in 1..=3 {
            cluster.settings(id).bootstrap()?;
            cluster.start(id);
        }
        (1..=3).try_for_each(|id| cluster.catch_up(id))?;
        Ok(cluster)
    }

    fn dir(&self, id: u64) -> PathBuf {
        self.dir.join(id.to_string())
    }

    fn ids(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    fn settings(&self, id: u64) -> NodeSettings {
        let mut settings =
            NodeSettings::new(id, self.dir(id), (1..=3).map(|id| (id, format!("thread:{id}"))));
        (settings.tick, settings.snapshot_every) = (TICK, LOG_LENGTH);
        // The faults below are intended.
        settings.log = logging::stderr(logging::Level::Critical);
        settings
    }

    fn start(&mut self, id: u64) {
        let (settings, network, inbox) = (self.settings(id), self.network.clone(), self.network.listen(id));
        self.nodes.insert(id, thread::spawn(move || node::run(settings, &network, &inbox)));
    }

    fn stop(&mut self, id: u64) -> Result<(), Failure> {
        let node = self.nodes.remove(&id).ok_or("the node has stopped")?;
        self.network.send(id, Event::Stop);
        node.join().map_err(|_| "the node's thread panicked")?
    }

    fn stop_all(&mut self) -> Result<(), Failure> {
        self.ids().into_iter().try_for_each(|id| self.stop(id))
    }

    /// Sends a request to a node, and waits for the response.
    fn ask<T>(&self, id: u64, request: impl FnOnce(Sender<T>) -> Event) -> Result<T, Failure> {
        let (answer, answered) = channel();
        self.network.send(id, request(answer));
        Ok(answered.recv()?)
    }

    fn status(&self, id: u64) -> Result<Status, Failure> {
        Ok(self.ask(id, Event::Status)?.ok_or("the node waits for its repair")?)
    }

    /// Waits until a node has the data, and its vote counts.
    fn catch_up(&self, id: u64) -> Result<(), Failure> {
        self.read(id)?;
        retry(|| if self.status(id)?.standing == "full" { Ok(()) } else { Err("it is catching up".into()) })
    }

    /// Returns the leader and one of its followers.
    fn roles(&self) -> Result<(u64, u64), Failure> {
        let find = |role| self.ids().into_iter().find(|id| self.status(*id).is_ok_and(|it| it.role == role));
        retry(|| Ok(find("leader").zip(find("follower")).ok_or("there is no leader")?))
    }

    /// Adds one to the counter, through any node. The request id makes each retry safe.
    fn increment(&self, id: u64, serial: u64) -> Result<u64, Failure> {
        let identify = |answer: Sender<_>| {
            Event::Input(Input::Request(Request::request_id(1, serial, move |it| _ = answer.send(it))))
        };
        let request = retry(|| Ok(self.ask(id, identify)??))?;
        let write = |answer: Sender<_>| {
            let done = move |count| drop(answer.send(count));
            Event::Input(Input::Request(Request::write_once(request, "+1", done)))
        };
        retry(|| Ok(self.ask(id, write)??))
    }

    /// Reads the counter on any node. The result includes every write that was acknowledged before.
    fn read(&self, id: u64) -> Result<u64, Failure> {
        let read = |answer: Sender<_>| {
            let read = Request::<OnDisk<counter::Counter>>::read(ReadMode::Quorum, move |counter| {
                let _ = answer.send(counter.map(|counter| counter.count));
            });
            Event::Input(Input::Request(read))
        };
        retry(|| Ok(self.ask(id, read)??))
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
    cluster.start(first);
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
        let (ids, last) = (cluster.ids(), 3 * LOG_LENGTH);
        for (serial, id) in (1..last).zip(ids.iter().cycle()) {
            assert_eq!(cluster.increment(*id, serial).unwrap(), serial);
        }
        let (leader, follower) = cluster.roles().unwrap();
        cluster.stop(leader).unwrap();
        assert_eq!(cluster.increment(follower, last).unwrap(), last);
        assert!(cluster.status(follower).unwrap().first > 1, "the log isn't compacted");
        cluster.stop_all().unwrap();
        assert_eq!(counter::Counter::open(cluster.dir(follower).join("counter")).unwrap().count, last);

        ids.iter().for_each(|id| cluster.start(*id));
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
            cluster.start(id);
            assert!(cluster.status(id).unwrap().conf_state.voters.is_empty());
            ids.iter().filter(|other| **other != id).for_each(|other| cluster.start(*other));
            cluster.catch_up(id).unwrap();
            assert_eq!(cluster.increment(id, serial).unwrap(), serial);
        }
        cluster.stop_all().unwrap();
    }
}
