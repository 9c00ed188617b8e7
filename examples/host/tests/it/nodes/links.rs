//! Runs nodes in this process that reach each other through proxies with faults.

use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_host::{Host, Index, NodeId, Options, RoleKind, StateMachine, WriteSnapshot};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::starts::status;
use super::{LIMIT, addresses};

/// The size of a snapshot.
const SIZE: u64 = 8 << 20;
/// The number of commands after which the nodes make a snapshot.
const SNAPSHOT_EVERY: u64 = 50;

/// The number of commands. Its snapshots are large.
#[derive(Default)]
struct Count(u64);

impl StateMachine for Count {
    type Output = u64;

    fn apply(&mut self, _: Index, _: &Bytes) -> u64 {
        self.0 += 1;
        self.0
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let count = self.0;
        Box::new(move |to| {
            to.write_all(&count.to_be_bytes())?;
            io::copy(&mut io::repeat(7).take(SIZE), to).map(drop)
        })
    }

    fn restore(from: &mut dyn Read) -> io::Result<Count> {
        let mut count = [0; 8];
        from.read_exact(&mut count)?;
        io::copy(from, &mut io::sink())?;
        Ok(Count(u64::from_be_bytes(count)))
    }
}

/// The fault of a proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    None,
    /// The connections up to now stay open at both ends, but nothing passes any more.
    Freeze,
    /// The next connection that has passed this many bytes to the node waits for the end of the fault.
    Hold(u64),
    /// The next connection that has passed this many bytes to the node closes.
    Close(u64),
}

/// Accepts the connections for a node.
struct Proxy {
    /// The node's own address.
    node: String,
    fault: watch::Sender<Fault>,
    /// Whether a connection has met the fault.
    met: watch::Sender<bool>,
    /// The number of bytes that were passed to the node.
    passed: AtomicU64,
}

impl Proxy {
    async fn start() -> (Arc<Proxy>, String) {
        let front = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = Arc::new(Proxy {
            node: addresses::free(1).remove(0).1,
            fault: watch::Sender::new(Fault::None),
            met: watch::Sender::new(false),
            passed: AtomicU64::new(0),
        });
        let (addr, accepting) = (front.local_addr().unwrap().to_string(), proxy.clone());
        tokio::spawn(async move {
            while let Ok((client, _)) = front.accept().await {
                tokio::spawn(accepting.clone().serve(client));
            }
        });
        (proxy, addr)
    }

    async fn serve(self: Arc<Proxy>, client: TcpStream) {
        let Ok(node) = TcpStream::connect(&self.node).await else { return };
        let ((from_client, to_client), (from_node, to_node)) = (client.into_split(), node.into_split());
        let mut fault = self.fault.subscribe();
        let frozen = async {
            fault.changed().await.unwrap();
            fault.wait_for(|fault| *fault == Fault::Freeze).await.unwrap();
        };
        // Both halves stay open until the end.
        let (mut there, mut back) = ((from_client, to_node), (from_node, to_client));
        tokio::select! {
            () = self.pass(&mut there.0, &mut there.1, true) => return,
            () = self.pass(&mut back.0, &mut back.1, false) => return,
            () = frozen => {}
        }
        let mut sinks = (tokio::io::sink(), tokio::io::sink());
        let _ = tokio::join!(
            tokio::io::copy(&mut there.0, &mut sinks.0),
            tokio::io::copy(&mut back.0, &mut sinks.1)
        );
    }

    /// Passes bytes on until the connection ends.
    async fn pass(
        &self,
        from: &mut (impl AsyncRead + Unpin),
        to: &mut (impl AsyncWrite + Unpin),
        counts: bool,
    ) {
        let (mut buffer, mut total) = (vec![0; 64 << 10], 0);
        while let Ok(read @ 1..) = from.read(&mut buffer).await {
            if to.write_all(&buffer[..read]).await.is_err() {
                return;
            }
            if !counts {
                continue;
            }
            total += read as u64;
            self.passed.fetch_add(read as u64, Ordering::Relaxed);
            let fault = *self.fault.borrow();
            match fault {
                Fault::Hold(at) if total >= at => {
                    self.met.send_replace(true);
                    self.fault.subscribe().wait_for(|fault| *fault == Fault::None).await.unwrap();
                }
                Fault::Close(at) if total >= at => {
                    self.fault.send_replace(Fault::None);
                    self.met.send_replace(true);
                    return;
                }
                _ => {}
            }
        }
    }
}

/// Three nodes. The others reach each of them through its proxy.
struct Cluster {
    dir: tempfile::TempDir,
    members: Vec<(u64, String)>,
    proxies: Vec<Arc<Proxy>>,
    nodes: Vec<Host<Count>>,
}

impl Cluster {
    async fn start(count: u64) -> Cluster {
        let (mut members, mut proxies) = (Vec::new(), Vec::new());
        for id in 1..=count {
            let (proxy, addr) = Proxy::start().await;
            members.push((id, addr));
            proxies.push(proxy);
        }
        let mut cluster = Cluster { dir: tempfile::tempdir().unwrap(), members, proxies, nodes: Vec::new() };
        for at in 0..cluster.proxies.len() {
            let node = cluster.start_node(at).await;
            cluster.nodes.push(node);
        }
        cluster
    }

    async fn start_node(&self, at: usize) -> Host<Count> {
        let id = self.members[at].0;
        let options = Options::new(id, self.dir.path().join(id.to_string()))
            .listen(&self.proxies[at].node)
            .new_cluster(self.members.clone());
        let options = Options {
            election_ticks: 5,
            snapshot_every: SNAPSHOT_EVERY,
            timeout: Duration::from_secs(2),
            ..options
        };
        crate::start(options, Count::default()).await.unwrap()
    }

    /// Writes until a write succeeds on one of the nodes.
    async fn write(&self) {
        wait(async || {
            for node in &self.nodes {
                if node.write("+1").await.is_ok() {
                    return true;
                }
            }
            false
        })
        .await;
    }

    /// Waits until a node leads, and returns its position in `nodes`.
    async fn leader(&self) -> usize {
        let mut at = None;
        wait(async || {
            at = self.nodes.iter().position(|node| node.view().role == RoleKind::Leader);
            at.is_some()
        })
        .await;
        at.unwrap()
    }

    /// Stops the last node, and writes until it needs a snapshot. Then starts it again, behind a proxy with
    /// this fault, and waits until the transfer meets the fault.
    async fn begin_transfer(&mut self, fault: Fault) {
        self.write().await;
        // Until then a node counts as failed, and the cluster couldn't replace its leader.
        for node in &self.nodes {
            wait(async || status(node).await.standing == "full").await;
        }
        let last = self.nodes.pop().unwrap();
        let stored = status(&last).await.last;
        last.stop().await.unwrap();
        drop(last);
        // The leader keeps the log for a node that was active recently.
        let id = self.members.last().unwrap().0;
        wait(async || {
            let leader = &self.nodes[self.leader().await];
            let progress = status(leader).await.progress;
            progress.iter().any(|peer| peer.id == id && !peer.recently_active)
        })
        .await;
        // Each of the others makes a single snapshot.
        for _ in 0..SNAPSHOT_EVERY + 10 {
            self.write().await;
        }
        for node in &self.nodes {
            wait(async || status(node).await.first > stored + 1).await;
        }
        let proxy = self.proxies.last().unwrap();
        proxy.passed.store(0, Ordering::Relaxed);
        proxy.fault.send_replace(fault);
        let node = self.start_node(self.proxies.len() - 1).await;
        self.nodes.push(node);
        let mut met = proxy.met.subscribe();
        tokio::time::timeout(LIMIT, met.wait_for(|met| *met)).await.unwrap().unwrap();
    }

    /// Waits until the last node has the state of the leader. Returns how much was sent to it.
    async fn end_transfer(&self) -> u64 {
        let count = |node: &Host<Count>| node.read_stale(|count| count.0);
        wait(async || count(self.nodes.last().unwrap()) == count(&self.nodes[0])).await;
        self.proxies.last().unwrap().passed.load(Ordering::Relaxed)
    }

    async fn stop(self) {
        for node in self.nodes {
            node.stop().await.unwrap();
        }
    }
}

async fn wait(mut done: impl AsyncFnMut() -> bool) {
    let start = Instant::now();
    while !done().await {
        assert!(start.elapsed() < LIMIT);
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_connection_that_a_proxy_holds_open_is_replaced() {
    let cluster = Cluster::start(2).await;
    cluster.write().await;
    for proxy in &cluster.proxies {
        proxy.fault.send_replace(Fault::Freeze);
    }
    // This needs both nodes.
    cluster.write().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_transfer_continues_on_the_next_connection() {
    let mut cluster = Cluster::start(3).await;
    cluster.begin_transfer(Fault::Close(SIZE * 3 / 4)).await;
    let sent = cluster.end_transfer().await;
    assert!((SIZE..SIZE * 5 / 4).contains(&sent), "{sent} bytes were sent");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_replaced_finishes_its_snapshot_transfer() {
    let mut cluster = Cluster::start(3).await;
    cluster.begin_transfer(Fault::Hold(SIZE / 2)).await;
    let old = cluster.leader().await;
    let next = NodeId::new(cluster.members[1 - old].0);
    wait(async || {
        // Fails once the other node leads, or if an election interferes.
        let _ = cluster.nodes[old].transfer(next, tokio::time::Instant::now() + LIMIT).await;
        cluster.nodes[2].view().leader == next
    })
    .await;
    cluster.proxies[2].fault.send_replace(Fault::None);
    let sent = cluster.end_transfer().await;
    assert!((SIZE..SIZE * 5 / 4).contains(&sent), "{sent} bytes were sent");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_leader_continues_the_snapshot_transfer_of_one_that_failed() {
    let mut cluster = Cluster::start(3).await;
    cluster.begin_transfer(Fault::Hold(SIZE * 3 / 4)).await;
    // The next leader's connection replaces this one, with whatever is still in its buffers.
    let has_most = |file: std::fs::DirEntry| {
        file.file_name().to_string_lossy().starts_with("snapshot-")
            && file.metadata().is_ok_and(|file| file.len() > SIZE * 9 / 16)
    };
    wait(async || cluster.dir.path().join("3").read_dir().unwrap().flatten().any(has_most)).await;
    let at = cluster.leader().await;
    cluster.nodes.remove(at).stop().await.unwrap();
    cluster.proxies[2].fault.send_replace(Fault::None);
    let sent = cluster.end_transfer().await;
    assert!((SIZE..SIZE * 5 / 4).contains(&sent), "{sent} bytes were sent");
    cluster.stop().await;
}
