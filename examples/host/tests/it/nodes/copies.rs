//! Puts the disks of a cluster back from copies of different moments.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use raft_host::{Consistency, Host, Options, StartError};
use raft_proto::Term;
use tokio::time::{sleep, timeout};

use super::starts::{Count, status};
use super::{LIMIT, addresses};

struct Machines<'a> {
    dir: &'a Path,
    members: Vec<(u64, String)>,
}

impl Machines<'_> {
    fn options(&self, id: u64, disk: &str) -> Options {
        let listen = self.members.iter().find(|member| member.0 == id).unwrap().1.clone();
        let options = Options::new(id, self.dir.join(format!("{disk}-{id}"))).listen(listen);
        Options { tick: Duration::from_millis(50), ..options.new_cluster(self.members.clone()) }
    }

    async fn start(&self, ids: &[u64], disk: &str) -> Vec<Host<Count>> {
        let mut nodes = Vec::new();
        for id in ids {
            nodes.push(crate::start(self.options(*id, disk), Count::default()).await.unwrap());
        }
        nodes
    }

    /// Runs the nodes until they have counted so far, and know the identity of their cluster.
    async fn run(&self, ids: &[u64], disk: &str, count: u64) {
        let nodes = self.start(ids, disk).await;
        count_to(&nodes, count).await;
        for node in &nodes {
            wait_for_identity(node).await;
        }
        stop(nodes).await;
    }

    /// Returns the term on the disk of a stopped node.
    fn stored_term(&self, id: u64, disk: &str) -> Term {
        self.options(id, disk).open_disk().unwrap().reader.initial_state().0.term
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
    let (mut progress, mut written) = (Instant::now(), 0);
    while written == 0 || nodes.iter().any(|node| node.read_stale(|now| now.0) < count.max(written)) {
        assert!(progress.elapsed() < LIMIT, "the nodes don't count to {count}");
        for node in nodes {
            if written < count
                && let Ok(now) = node.write("+1").await
            {
                (progress, written) = (Instant::now(), now);
            }
        }
        sleep(Duration::from_millis(2)).await;
    }
}

/// Waits until a node has applied the identity of its cluster, which may follow the first write. Copies
/// without it would found another cluster, to which the remaining node refuses to connect.
async fn wait_for_identity(node: &Host<Count>) {
    let start = Instant::now();
    loop {
        // It is the first entry that is neither a write nor the start of a term.
        let status = status(node).await;
        if status.applied > node.read_stale(|now| now.0) + status.terms.len() as u64 {
            return;
        }
        assert!(start.elapsed() < LIMIT, "the cluster gets no identity");
        sleep(Duration::from_millis(2)).await;
    }
}

/// Transfers leadership back and forth until all nodes have a later term than this one.
async fn pass_term(nodes: &[Host<Count>], term: Term) {
    let start = Instant::now();
    while nodes.iter().any(|node| node.view().term <= term) {
        assert!(start.elapsed() < LIMIT, "the nodes don't pass term {term}");
        for node in nodes {
            // Fails on a follower.
            let _ = node.transfer(None, (start + LIMIT).into()).await;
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
    machines.run(&[1, 2, 3], "first", 100).await;
    let restored = machines.start(&[1, 2], "copy").await;
    // Both logs must end in a later term than that of node 3. Otherwise its longer log could win an election.
    pass_term(&restored, machines.stored_term(3, "first")).await;
    count_to(&restored, 3).await;
    let ahead = machines.start(&[3], "first").await.remove(0);
    let Ok(ended) = timeout(LIMIT, ahead.ended()).await else {
        panic!("node 3 doesn't stop: {:?}, {:?}", ahead.view(), ahead.links());
    };
    let reason = ended.unwrap_err();
    assert!(reason.contains("has diverged from its cluster"), "{reason}");
    drop(ahead);

    let refused = crate::start(machines.options(3, "first"), Count::default()).await.unwrap_err();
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
