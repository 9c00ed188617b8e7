//! Connections that are idle, go silent or never begin.

use raft_driver::internal::handshake::Known;
use raft_driver::internal::handshake::hello::{self, Hello, MAX_HELLO, Welcome};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

use super::*;
use crate::transport::frame::read_frame;

/// Waits until the node closes the connection, and returns how long that took.
async fn time_to_close(mut stream: DuplexStream) -> Duration {
    let start = Instant::now();
    soon(stream.read_to_end(&mut Vec::new())).await.unwrap();
    start.elapsed()
}

#[tokio::test(start_paused = true)]
async fn idle_connections_stay_open() {
    let (network, nodes) = cluster::<2>().await;
    sleep(20 * SILENCE).await;
    assert!(nodes.iter().all(Node::is_connected));
    assert_eq!(network.counts().opened, 4);
}

#[tokio::test(start_paused = true)]
async fn dead_connections_that_a_proxy_holds_open_are_replaced() {
    let (network, [mut first, mut second]) = cluster().await;
    let start = Instant::now();
    network.silence();
    tokio::join!(first.loses(2), second.loses(1));
    until(|| network.counts().opened == 8 && first.is_connected() && second.is_connected()).await;
    assert!(start.elapsed() < SILENCE + PATIENCE / 10);
    assert_eq!(network.counts().open, 4);
    first.send([heartbeat(1, 2)]);
    second.send([heartbeat(2, 1)]);
    assert_eq!([second.receive().await, first.receive().await], [heartbeat(1, 2), heartbeat(2, 1)]);
}

/// No newer connection replaces those of the peer, and no end of them arrives.
#[tokio::test(start_paused = true)]
async fn a_peer_that_loses_power_counts_as_disconnected() {
    let (network, [mut node, peer]) = cluster().await;
    let start = Instant::now();
    network.silence();
    drop(peer);
    node.event(|event| matches!(event, PeerEvent::Disconnected(_)).then_some(())).await;
    until(|| network.counts().open == 0).await;
    assert!(start.elapsed() < SILENCE + PATIENCE / 10);
    assert_eq!(node.transport.send(GroupId::FIRST, [heartbeat(1, 2)]), [id(2)]);
}

#[tokio::test(start_paused = true)]
async fn a_long_outage_is_logged_once_and_ends_promptly() {
    let (network, [node, peer]) = cluster().await;
    drop(peer);
    sleep(seconds(300)).await;
    // This peer doesn't know the node, so it can't prompt it by connecting first.
    let (_peer, start) = (Node::start(&network, 2, 0, None), Instant::now());
    until(|| node.is_connected()).await;
    assert!(start.elapsed() <= PATIENCE);
    assert_eq!([node.logged("can't connect to a peer"), node.logged("reachable again")], [1, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_accepts_but_never_responds_is_dialled_again() {
    let network = Memory::default();
    let (mut port, node) = (network.listen(&addr(2)), Node::start(&network, 1, 2, None));
    assert_eq!(time_to_close(port.accept().await).await, PATIENCE);
    let link = node.transport.links().remove(0);
    assert_eq!(link.error.as_deref(), Some("the connection opened, but the peer didn't respond"));
    until(|| network.counts().opened > 2).await;
}

#[tokio::test(start_paused = true)]
async fn strangers_that_send_nothing_keep_no_peer_out() {
    let network = Memory::default();
    let node = Node::start(&network, 1, 2, None);
    let mut strangers: Vec<_> = (0..100).map(|_| network.dial(&addr(1)).unwrap()).collect();
    let (peer, start) = (Node::start(&network, 2, 2, None), Instant::now());
    assert_eq!(time_to_close(strangers.remove(0)).await, Duration::ZERO);
    until(|| node.is_connected() && peer.is_connected()).await;
    assert!(start.elapsed() < PATIENCE / 10);
    time_to_close(strangers.pop().unwrap()).await;
    assert_eq!(start.elapsed(), seconds(5));
}

/// A new node accepts each cluster until it has joined one.
#[tokio::test(start_paused = true)]
async fn a_transfer_ends_when_the_node_joins_another_cluster() {
    let (network, [node]) = cluster().await;
    let from = Identity { cluster_uid: Some(raft_driver::Uid(7)), ..identity(2) };
    let hello = Hello { purpose: Purpose::Snapshot, from, to: id(1), dialled: None };
    let mut sender = network.dial(&addr(1)).unwrap();
    sender.write_all(&frame(|out| hello::encode(&hello, out))).await.unwrap();
    let welcome = read_frame(&mut sender, MAX_HELLO).await.unwrap().unwrap();
    assert!(matches!(hello::decode(welcome), Ok(Welcome::Accepted(_))));

    let book = AddressBook::decode(br#"{"cluster":8,"addrs":{},"directories":{},"renewed":[]}"#);
    let mut known = Known::default();
    known.set_members(&node.transport.own, &ConfState::default(), &book);
    node.transport.set_known(known);
    assert_eq!(time_to_close(sender).await, Duration::ZERO);
}

/// A peer can connect while the node stops. Its task would keep the data directory in use.
#[tokio::test(start_paused = true)]
async fn no_task_starts_after_the_end() {
    let (_network, [node]) = cluster().await;
    node.transport.stop();
    let used = Arc::new(());
    let uses = used.clone();
    node.transport.spawn(async move {
        std::future::pending::<()>().await;
        drop(uses);
    });
    assert_eq!(Arc::strong_count(&used), 1);
}
