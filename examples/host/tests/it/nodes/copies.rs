//! Puts the disks of a cluster back from copies of different moments.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use raft_host::{Consistency, Host, Options, StartError};
use raft_proto::Term;
use tokio::time::{sleep, timeout};

use super::starts::Count;
use super::{LIMIT, addresses};

struct Machines<'a> {
    dir: &'a Path,
    members: Vec<(u64, String)>,
}

impl Machines<'_> {
    fn options(&self, id: u64, disk: &str) -> Options {
        let listen = self.members.iter().find(|member| member.0 == id).unwrap().1.clone();
        let options = Options::new(id, self.dir.join(format!("{disk}-{id}"))).listen(listen);
        Options { tick: Duration::from_millis(20), ..options.new_cluster(self.members.clone()) }
    }

    async fn start(&self, ids: &[u64], disk: &str) -> Vec<Host<Count>> {
        let mut nodes = Vec::new();
        for id in ids {
            nodes.push(Host::start(self.options(*id, disk), Count::default()).await.unwrap());
        }
        nodes
    }

    /// Runs the nodes until they have counted so far. Returns their term.
    async fn run(&self, ids: &[u64], disk: &str, count: u64) -> Term {
        let nodes = self.start(ids, disk).await;
        count_to(&nodes, count).await;
        let term = nodes.iter().map(|node| node.view().term).max().unwrap();
        stop(nodes).await;
        term
    }

    fn copy(&self, id: u64) {
        let copy = self.dir.join(format!("copy-{id}"));
        fs::create_dir(&copy).unwrap();
        for file in fs::read_dir(self.dir.join(format!("first-{id}"))).unwrap().map(Result::unwrap) {
            fs::copy(file.path(), copy.join(file.file_name())).unwrap();
        }
    }
}

/// Writes at least once, and until each of the nodes has counted at least so far.
async fn count_to(nodes: &[Host<Count>], count: u64) {
    let start = Instant::now();
    let mut written = 0;
    while written == 0 || nodes.iter().any(|node| node.read_stale(|now| now.0) < count.max(written)) {
        assert!(start.elapsed() < LIMIT, "the nodes don't count to {count}");
        for node in nodes {
            if written < count {
                written = node.write("+1").await.unwrap_or(written);
            }
        }
        sleep(Duration::from_millis(2)).await;
    }
}

async fn stop(nodes: Vec<Host<Count>>) {
    for node in nodes {
        node.stop().await.unwrap();
    }
}

#[tokio::test]
async fn a_node_with_writes_that_the_majority_lacks_stops_until_its_disk_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let machines = Machines { dir: dir.path(), members: addresses::free(3) };
    machines.run(&[1, 2, 3], "first", 1).await;
    [1, 2].into_iter().for_each(|id| machines.copy(id));
    let term = machines.run(&[1, 2, 3], "first", 100).await;
    // In a later term, node 3 would depose the leader.
    while machines.run(&[1, 2], "copy", 2).await.next() < term {}
    let restored = machines.start(&[1, 2], "copy").await;
    count_to(&restored, 3).await;
    let ahead = machines.start(&[3], "first").await.remove(0);
    let reason = timeout(LIMIT, ahead.ended()).await.unwrap().unwrap_err();
    assert!(reason.contains("has diverged from its cluster"), "{reason}");
    drop(ahead);

    let refused = Host::start(machines.options(3, "first"), Count::default()).await.unwrap_err();
    assert!(
        matches!(&refused, StartError::Disk(error) if error.to_string().contains("has diverged")),
        "{refused}"
    );
    let mut nodes = machines.start(&[3], "empty").await;
    nodes.extend(restored);
    count_to(&nodes, 4).await;
    assert!(nodes[0].read(Consistency::Linearizable, |now| now.0).await.unwrap() < 100);
    stop(nodes).await;
}
