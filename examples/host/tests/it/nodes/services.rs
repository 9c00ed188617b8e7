//! Runs nodes as a service would: with slow code, with state on disk, and with requests on any node.

mod admin;
mod backups;
mod bootstrap;
mod digests;
mod events;
mod forwarding;
mod groups;
mod healing;
mod health;
mod leading;
mod machines;
mod on_disk;
mod once;
mod reads;
mod repair;
mod slow;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use raft_host::{Host, Machine, NodeId, Options, RoleKind, StartError, Status};
use tempfile::TempDir;

use super::{LIMIT, addresses, starts};
use machines::{Kind, Place};

fn id(id: usize) -> NodeId {
    NodeId::new(id as u64).unwrap()
}

/// Waits until the condition holds.
async fn until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let start = Instant::now();
    while !condition().await {
        assert!(start.elapsed() < LIMIT, "timed out waiting for {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(LIMIT, future).await.expect("it takes too long")
}

fn deadline() -> tokio::time::Instant {
    tokio::time::Instant::now() + LIMIT
}

async fn status<M: Machine>(node: &Host<M>) -> Status {
    let mut status = None;
    until("a status", async || {
        status = node.status().await;
        status.is_some()
    })
    .await;
    status.unwrap()
}

/// The addresses, directories and state machines of up to four nodes. Only a test causes elections.
struct Site {
    dir: TempDir,
    addrs: Vec<(u64, String)>,
    founders: usize,
    places: [Place; 4],
}

impl Site {
    fn new(founders: usize) -> Site {
        Site {
            dir: tempfile::tempdir().unwrap(),
            addrs: addresses::free(4),
            founders,
            places: Default::default(),
        }
    }

    fn data_dir(&self, number: usize) -> PathBuf {
        self.dir.path().join(number.to_string())
    }

    fn addr(&self, number: usize) -> &str {
        &self.addrs[number - 1].1
    }

    fn options(&self, number: usize) -> Options {
        let options = Options::new(number as u64, self.data_dir(number)).listen(self.addr(number));
        let options = options.new_cluster(self.addrs[..self.founders].to_vec());
        let (join, tick) = (number > self.founders, Duration::from_millis(20));
        let options = Options { join, tick, snapshot_every: 20, timeout: LIMIT, ..options };
        // A node that starts again waits for an election timeout, and a single voter can't be deposed.
        if self.founders == 1 { options } else { starts::steady(options) }
    }

    async fn start<M: Kind>(&self, number: usize) -> Result<Host<M>, StartError> {
        crate::builder(self.options(number)).forwarding(true).start(M::at(&self.places[number - 1])).await
    }

    /// Starts the founders, and returns once the first of them leads and has recorded their identities.
    async fn run<M: Kind>(&self) -> Vec<Host<M>> {
        let mut nodes = Vec::new();
        for number in 1..=self.founders {
            nodes.push(self.start(number).await.unwrap());
        }
        starts::elect(&nodes).await;
        for node in &nodes {
            soon(node.ready()).await.unwrap();
            until("the identities", async || node.command_version() == 2).await;
        }
        nodes
    }
}

/// Waits until a node has applied the whole log of the first one. It can't become the leader before.
async fn level<M: Machine>(nodes: &[Host<M>], number: usize) {
    let is_applied = async || status(&nodes[number - 1]).await.applied == status(&nodes[0]).await.last;
    until("the last entry", is_applied).await;
}

/// Lets the nodes campaign in turn whenever none of them leads, until the condition holds. A late campaign
/// can depose the winner of another.
async fn keep_led<M: Machine>(nodes: &[Host<M>], is_done: impl Fn() -> bool) {
    let (mut pause, start) = (Duration::from_millis(50), Instant::now());
    for node in nodes.iter().cycle().take_while(|_| !is_done()) {
        assert!(start.elapsed() < LIMIT, "no leader lasts");
        if nodes.iter().all(|node| node.view().role != RoleKind::Leader) {
            let _ = node.campaign().await;
            pause = pause * 3 / 2;
        }
        tokio::time::sleep(pause).await;
    }
}

async fn stop<M: Machine>(nodes: impl IntoIterator<Item = Host<M>>) {
    for node in nodes {
        node.stop().await.unwrap();
    }
}
