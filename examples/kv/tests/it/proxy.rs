//! A network that can be cut. For each pair of nodes and each direction there is a proxy.
//!
//! A cut link behaves like a broken network: connections stay open and new ones are accepted, but no data
//! arrives. The proxy delivers the held data when the link is mended.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// The connections that one node opens to another.
struct Link {
    cut: AtomicBool,
    /// Tells the proxy's threads to end.
    gone: AtomicBool,
    /// The number of bytes per second that each connection carries, or zero without a limit.
    rate: AtomicU64,
}

/// The proxies between the nodes.
#[derive(Default)]
pub(crate) struct Network {
    links: BTreeMap<(u64, u64), Arc<Link>>,
}

/// The interval at which a thread checks whether its link is cut or gone.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Network {
    /// Starts a proxy for the connections from one node to another, which listens at `target`. Returns the
    /// proxy's address.
    pub(crate) fn add(&mut self, from: u64, to: u64, target: SocketAddr) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap();
        let link = Arc::new(Link {
            cut: AtomicBool::new(false),
            gone: AtomicBool::new(false),
            rate: AtomicU64::new(0),
        });
        self.links.insert((from, to), link.clone());
        listener.set_nonblocking(true).unwrap();
        std::thread::spawn(move || {
            while !link.gone.load(Ordering::Relaxed) {
                match listener.accept() {
                    Ok((near, _)) => {
                        let link = link.clone();
                        std::thread::spawn(move || carry(&link, near, target));
                    }
                    Err(_) => std::thread::sleep(POLL_INTERVAL),
                }
            }
        });
        addr
    }

    /// Cuts all links to and from a node.
    pub(crate) fn isolate(&self, node: u64) {
        self.set(|from, to| from == node || to == node, true);
    }

    /// Limits each connection to this number of bytes per second.
    pub(crate) fn slow_down(&self, rate: u64) {
        self.links.values().for_each(|link| link.rate.store(rate, Ordering::Relaxed));
    }

    pub(crate) fn mend(&self) {
        self.set(|_, _| true, false);
    }

    fn set(&self, which: impl Fn(u64, u64) -> bool, cut: bool) {
        for ((from, to), link) in &self.links {
            if which(*from, *to) {
                link.cut.store(cut, Ordering::Relaxed);
            }
        }
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for link in self.links.values() {
            link.gone.store(true, Ordering::Relaxed);
        }
    }
}

impl Link {
    /// Waits while the link is cut. Returns false if it is gone.
    fn pass(&self) -> bool {
        while self.cut.load(Ordering::Relaxed) && !self.gone.load(Ordering::Relaxed) {
            std::thread::sleep(POLL_INTERVAL);
        }
        !self.gone.load(Ordering::Relaxed)
    }
}

fn carry(link: &Arc<Link>, near: TcpStream, target: SocketAddr) {
    if !link.pass() {
        return;
    }
    let Ok(far) = TcpStream::connect(target) else { return };
    let (Ok(near_too), Ok(far_too)) = (near.try_clone(), far.try_clone()) else { return };
    let _ = near.set_nonblocking(false);
    let link_too = link.clone();
    std::thread::spawn(move || pump(&link_too, far_too, near_too));
    pump(link, near, far);
}

fn pump(link: &Link, mut from: TcpStream, mut to: TcpStream) {
    let _ = from.set_read_timeout(Some(POLL_INTERVAL));
    let _ = to.set_nodelay(true);
    let mut buffer = [0; 64 << 10];
    while link.pass() {
        match from.read(&mut buffer) {
            Ok(0) => break,
            Ok(n) => {
                let rate = link.rate.load(Ordering::Relaxed);
                if rate > 0 {
                    std::thread::sleep(Duration::from_secs_f64(n as f64 / rate as f64));
                }
                if !link.pass() || to.write_all(&buffer[..n]).is_err() {
                    break;
                }
            }
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
            Err(_) => break,
        }
    }
    let _ = from.shutdown(Shutdown::Both);
    let _ = to.shutdown(Shutdown::Both);
}
