//! Runs transports on a [`Memory`] network in virtual time, so that the tests use the real timeouts and don't
//! depend on the machine's load. Each test takes the place of the nodes: it sends, and reads their events.

mod connections;
mod messages;
mod snapshots;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use raft_driver::disk::{self, Disk};
use raft_driver::internal::handshake::Identity;
use raft_driver::internal::handshake::hello::Purpose;
use raft_driver::internal::{Packet, PeerEvent};
use raft_driver::{AddressBook, GroupId};
use raft_proto::{Body, ConfState, Heartbeat, Index, Message, NodeId, Term};
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use super::frame::put_frame;
use super::network::memory::{Fault, Memory};
use super::network::{Listener, Network};
use super::{Settings, Tls, Transport};
use crate::logging::{self, Level};

/// The election timeout of a node with the default settings.
const PATIENCE: Duration = Duration::from_secs(1);
/// The time after which a node closes a connection on which nothing arrives.
const SILENCE: Duration = Duration::from_secs(3);
/// The longest virtual time that a test waits for anything.
const LIMIT: Duration = Duration::from_secs(600);
/// The capacity of a node's queue of events.
const EVENTS: usize = 256;
/// A rate in kbit/s at which a chunk of a snapshot takes half a minute.
const SLOW: u32 = 64;

fn id(number: u64) -> NodeId {
    NodeId::new(number).unwrap()
}

fn addr(number: u64) -> String {
    format!("node-{number}:1")
}

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn identity(number: u64) -> Identity {
    let fields = serde_json::json!({
        "cluster": "one", "id": number, "directory": number, "process": number, "addr": addr(number),
        "service_addr": "", "commands": 1, "silence_ms": 3_000, "reads_codes": true, "protocol": 2,
        "founding": false, "is_starting": false, "uptime_ms": 0, "initial_voters": [],
    });
    serde_json::from_value(fields).unwrap()
}

fn message(from: u64, to: u64, body: Body) -> Message {
    Message { from: id(from), to: id(to), term: Term::new(1), body }
}

fn heartbeat(from: u64, to: u64) -> Message {
    message(from, to, Body::Heartbeat(Heartbeat { commit: Index::new(1), ..Heartbeat::default() }))
}

fn frame(write: impl FnOnce(&mut BytesMut)) -> BytesMut {
    let mut frame = BytesMut::new();
    put_frame(&mut frame, write).unwrap();
    frame
}

/// Returns bytes in which a lost, repeated or misplaced part shows.
fn content(length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    fastrand::Rng::with_seed(1).fill(&mut bytes);
    bytes
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    timeout(LIMIT, future).await.expect("it takes too long")
}

async fn until(mut condition: impl FnMut() -> bool) {
    soon(async {
        while !condition() {
            sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

/// A transport, which stops when this is dropped.
struct Node {
    transport: Arc<Transport>,
    events: mpsc::Receiver<PeerEvent>,
    log: Arc<Mutex<Vec<String>>>,
    dir: TempDir,
}

impl Node {
    /// Starts a node that connects to the nodes from 1 to `members`.
    fn start(network: &Memory, number: u64, members: u64, tls: Option<Tls>) -> Node {
        let (dir, own) = (tempfile::tempdir().unwrap(), identity(number));
        let owner = disk::Identity { node: own.id, cluster: own.cluster.clone() };
        let store = Disk::open(&dir, &owner, disk::Options::default()).unwrap().snapshots;
        let log = Arc::new(Mutex::new(Vec::new()));
        let lines = log.clone();
        let logger = logging::with(Level::Info, move |_, line| {
            println!("node {number}: {line}");
            lines.lock().unwrap().push(line.to_owned());
        });
        let members = (1..=members).filter(|it| *it != number).map(|it| (id(it), addr(it))).collect();
        let (listener, (sender, events)) =
            (Listener::Memory(network.listen(&own.addr)), mpsc::channel(EVENTS));
        let settings = Settings { own, tls, patience: PATIENCE, members };
        let transport =
            Transport::start_on(Network::Memory(network.clone()), listener, settings, sender, store, &logger);
        transport.set_members(&ConfState::default(), &AddressBook::default());
        Node { transport, events, log, dir }
    }

    fn is_connected(&self) -> bool {
        self.transport.links().iter().all(|link| link.connected)
    }

    /// Sends messages, none of which may be dropped at once.
    fn send(&self, messages: impl IntoIterator<Item = Message>) {
        assert_eq!(self.transport.send(GroupId::FIRST, messages), []);
        self.transport.flush();
    }

    /// Skips events until `find` returns something.
    async fn event<T>(&mut self, mut find: impl FnMut(PeerEvent) -> Option<T>) -> T {
        soon(async {
            loop {
                if let Some(found) = find(self.events.recv().await.unwrap()) {
                    return found;
                }
            }
        })
        .await
    }

    async fn receive(&mut self) -> Message {
        self.event(|event| match event {
            PeerEvent::Packet(_, Packet::Message(_, message)) => Some(message),
            _ => None,
        })
        .await
    }

    /// Waits for the report that a connection to this peer has failed.
    async fn loses(&mut self, peer: u64) {
        self.event(|event| matches!(event, PeerEvent::Unreachable(it) if it == id(peer)).then_some(())).await;
    }

    /// Returns the number of lines in the log that contain this text.
    fn logged(&self, text: &str) -> usize {
        self.log.lock().unwrap().iter().filter(|line| line.contains(text)).count()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.transport.stop();
    }
}

/// Starts nodes from 1 on, and waits until all are connected.
async fn cluster<const N: usize>() -> (Memory, [Node; N]) {
    cluster_with(|_| None).await
}

async fn cluster_with<const N: usize>(tls: impl Fn(u64) -> Option<Tls>) -> (Memory, [Node; N]) {
    let network = Memory::default();
    let nodes = std::array::from_fn(|at| Node::start(&network, at as u64 + 1, N as u64, tls(at as u64 + 1)));
    until(|| nodes.iter().all(Node::is_connected)).await;
    (network, nodes)
}

/// Starts two nodes with certificates.
#[cfg(feature = "certificates")]
async fn encrypted_pair() -> (Memory, [Node; 2]) {
    let dir = tempfile::tempdir().unwrap();
    let authority = crate::certificates::Authority::open(dir.path(), "one").unwrap();
    cluster_with(|number| {
        authority.issue_node(number, &[]).unwrap();
        Some(Tls::load(&crate::TlsFiles::of_node(dir.path(), number)).unwrap())
    })
    .await
}
