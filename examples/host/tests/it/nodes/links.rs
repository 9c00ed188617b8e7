//! Runs nodes in this process that reach each other through proxies with faults.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raft_host::WriteOptions;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::*;

/// The size of a snapshot.
const SIZE: u64 = 8 << 20;
/// The number of commands after which the nodes make a snapshot.
const SNAPSHOT_EVERY: u64 = 50;

/// The fault of a proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    None,
    /// The connections up to now stay open at both ends, but nothing passes any more.
    Freeze,
    /// The next connection that has passed this many bytes to the node waits for the end of the fault.
    Hold(u64),
    /// Like `Hold`, but then the connection closes, and the bytes in its buffers are lost.
    Lose(u64),
    /// The next connection that has passed this many bytes to the node closes.
    Close(u64),
    /// Each connection passes this many bytes per second to the node.
    Slow(u32),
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
    async fn start(node: &str) -> (Arc<Proxy>, String) {
        let front = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = Arc::new(Proxy {
            node: node.to_owned(),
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
                Fault::Hold(at) | Fault::Lose(at) if total >= at => {
                    self.met.send_replace(true);
                    self.fault.subscribe().wait_for(|fault| *fault == Fault::None).await.unwrap();
                    if fault == Fault::Lose(at) {
                        return;
                    }
                }
                Fault::Close(at) if total >= at => {
                    self.fault.send_replace(Fault::None);
                    self.met.send_replace(true);
                    return;
                }
                Fault::Slow(rate) => tokio::time::sleep(Duration::from_secs(read as u64) / rate).await,
                _ => {}
            }
        }
    }
}

/// Nodes with large snapshots. The others reach each of them through its proxy.
struct Proxied {
    site: Site,
    proxies: Vec<Arc<Proxy>>,
    nodes: Vec<Host<InMemory>>,
}

impl Proxied {
    async fn start(voters: usize) -> Proxied {
        Proxied::with_tick(voters, Duration::from_millis(100)).await
    }

    async fn with_tick(voters: usize, tick: Duration) -> Proxied {
        let (site, mut members, mut proxies) = (Site::new(voters).await, Vec::new(), Vec::new());
        for number in 1..=voters {
            let (proxy, addr) = Proxy::start(site.addr(number)).await;
            members.push((number as u64, addr));
            proxies.push(proxy);
        }
        site.places.iter().for_each(|place| place.zeros.store(SIZE as usize, SeqCst));
        let site = site.with(move |it| {
            it.members.extend(members.clone());
            (it.tick, it.election_ticks) = (tick, 5);
            (it.snapshot_every, it.timeout) = (SNAPSHOT_EVERY, Duration::from_secs(2));
        });
        Proxied { nodes: site.start_voters().await, site, proxies }
    }

    async fn write(&self) {
        until("a write", async || self.nodes[leader(&self.nodes).await].write("+1").await.is_ok()).await;
    }

    /// Stops the last node, and writes until it needs a snapshot. Then starts it again, behind a proxy with
    /// this fault, and waits until the transfer meets the fault.
    async fn begin_transfer(&mut self, fault: Fault) {
        self.write().await;
        // Until then a node counts as failed, and the cluster couldn't replace its leader.
        for node in &self.nodes {
            until("an entry", async || status(node).await.applied > 0).await;
            until("full standing", async || status(node).await.standing == "full").await;
        }
        let last = self.nodes.pop().unwrap();
        let stored = status(&last).await.last;
        last.stop().await.unwrap();
        // The leader keeps the log for a node that was active recently.
        until("an inactive node", async || {
            let leader = &self.nodes[leader(&self.nodes).await];
            let progress = status(leader).await.progress;
            progress.iter().any(|peer| peer.id == 3 && !peer.recently_active)
        })
        .await;
        // Each of the others makes a single snapshot, unless a new leader has kept its log all the same.
        until("a compacted log", async || {
            let before = status(&self.nodes[0]).await.applied;
            for _ in 0..SNAPSHOT_EVERY + 10 {
                self.write().await;
            }
            let mut is_compacted = true;
            for node in &self.nodes {
                until("a snapshot", async || status(node).await.snapshot > before).await;
                is_compacted &= status(node).await.first > stored + 1;
            }
            is_compacted
        })
        .await;
        let proxy = self.proxies.last().unwrap();
        proxy.passed.store(0, Ordering::Relaxed);
        proxy.fault.send_replace(fault);
        self.nodes.push(self.site.start(3).await);
        soon(proxy.met.subscribe().wait_for(|met| *met)).await.unwrap();
    }

    /// Ends the fault, and checks that the last node catches up with about one snapshot's bytes.
    async fn end_transfer(self) {
        self.proxies[2].fault.send_replace(Fault::None);
        let count = |node: &Host<InMemory>| node.read_stale(InMemory::count);
        until("the state", async || count(self.nodes.last().unwrap()) == count(&self.nodes[0])).await;
        let sent = self.proxies[2].passed.load(Ordering::Relaxed);
        assert!((SIZE..SIZE * 5 / 4).contains(&sent), "{sent} bytes were sent");
        stop(self.nodes).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_connection_that_a_proxy_holds_open_is_replaced() {
    let cluster = Proxied::start(2).await;
    cluster.write().await;
    for proxy in &cluster.proxies {
        proxy.fault.send_replace(Fault::Freeze);
    }
    // This needs both nodes.
    cluster.write().await;
    stop(cluster.nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_transfer_continues_on_the_next_connection() {
    let mut cluster = Proxied::start(3).await;
    cluster.begin_transfer(Fault::Close(SIZE * 3 / 4)).await;
    cluster.end_transfer().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_replaced_finishes_its_snapshot_transfer() {
    let mut cluster = Proxied::start(3).await;
    cluster.begin_transfer(Fault::Hold(SIZE / 2)).await;
    let old = leader(&cluster.nodes).await;
    let next = Some(id(2 - old));
    until("the next leader", async || {
        // Fails once the other node leads, or if an election interferes.
        let _ = cluster.nodes[old].transfer(next, deadline()).await;
        cluster.nodes[2].view().leader == next
    })
    .await;
    cluster.end_transfer().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_leader_continues_the_snapshot_transfer_of_one_that_failed() {
    let mut cluster = Proxied::start(3).await;
    cluster.begin_transfer(Fault::Lose(SIZE * 3 / 4)).await;
    // The next leader's connection replaces this one, with whatever is still in its buffers.
    let has_most = |file: &PathBuf| file.metadata().is_ok_and(|file| file.len() > SIZE * 9 / 16);
    until("most of the file", async || cluster.site.files(3, "snapshot-").iter().any(has_most)).await;
    let at = leader(&cluster.nodes).await;
    cluster.nodes.remove(at).stop().await.unwrap();
    cluster.end_transfer().await;
}

/// It takes several election timeouts to send this command, and heartbeats don't wait for it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_command_does_not_unseat_the_leader_on_a_slow_network() {
    // A busy machine causes elections too, but only a bug causes one at every pace.
    for slower in [1, 3, 9] {
        let cluster = Proxied::with_tick(3, Duration::from_millis(80) * slower).await;
        cluster.write().await;
        let leader = &cluster.nodes[leader(&cluster.nodes).await];
        let before = leader.view();
        for proxy in &cluster.proxies {
            proxy.fault.send_replace(Fault::Slow((1 << 20) / slower));
        }
        let (command, started) = ([&b"+1 "[..], &vec![0; 4 << 20]].concat(), Instant::now());
        let written = leader.write_with(command, WriteOptions::new().deadline(deadline())).await;
        if leader.view() == before {
            written.unwrap();
            assert!(started.elapsed() > Duration::from_secs(3), "the command has bypassed the proxies");
            return;
        }
    }
    panic!("the leader was deposed at every pace");
}
