//! Checks that a server rejects connections and messages that don't come from its peers.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use crate::harness::{Cluster, LONG, wait_until};

/// Sends bytes to a node's peer port, and checks that the node closes the connection without an answer.
fn is_disconnected(cluster: &Cluster, bytes: &[u8]) {
    let mut stream = TcpStream::connect(cluster.nodes[0].raft).unwrap();
    stream.set_read_timeout(Some(LONG)).unwrap();
    stream.write_all(bytes).unwrap();
    let mut answer = Vec::new();
    // The node may also reset the connection.
    let _ = stream.read_to_end(&mut answer);
    assert!(answer.is_empty(), "{}", answer.escape_ascii());
}

#[test]
fn connections_with_an_invalid_greeting_are_rejected() {
    let cluster = Cluster::start(1, &[]);
    is_disconnected(&cluster, b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\n");
    is_disconnected(&cluster, &[0, 0, 0, 4, 1, 2, 3, 4]);
    is_disconnected(&cluster, &[0xff; 1000]);
    let mut long = vec![0, 0, 3, 0xff];
    long.extend_from_slice(&[7; 0x3ff]);
    is_disconnected(&cluster, &long);
    assert_eq!(cluster.nodes[0].put("/kv/k", "v").unwrap().status, 204);
    let refused =
        || cluster.nodes[0].log().iter().filter(|line| line["msg"] == "refused a connection").count();
    wait_until("the log has a line for each connection", || refused() == 4);
}

#[test]
fn a_node_of_another_cluster_is_rejected_with_the_reason() {
    let mut cluster = Cluster::start(1, &["--cluster-id", "ours"]);
    // The other node is configured with our node as its peer, but with another cluster id.
    let mut theirs = Cluster::new(2, &["--cluster-id", "theirs", "--tick-ms", "20"]);
    let other = &mut theirs.nodes[1];
    let members = [cluster.nodes[0].member(), other.member()];
    other.set_argument("--cluster", members.join(","));
    other.start();
    let reason = "the peer refused: the nodes belong to different clusters";
    wait_until("the refusal", || other.log().iter().any(|line| line.to_string().contains(reason)));
    other.kill();
    // The other node's campaigns didn't disturb ours.
    assert_eq!(cluster.nodes[0].status().unwrap()["role"], "leader");
    assert!(cluster.nodes[0].is_running());
}

/// After a power failure or a network failure, a server never learns that the old connection has ended.
#[test]
fn a_new_connection_of_a_peer_replaces_the_old_one() {
    let mut cluster = Cluster::new(3, &["--vouch"]);
    cluster.nodes[0].start();
    cluster.nodes[1].start();
    cluster.leader();
    let connect = || {
        let mut stream = TcpStream::connect(cluster.nodes[0].raft).unwrap();
        stream.set_read_timeout(Some(LONG)).unwrap();
        stream.write_all(&hello("Control", 3, 1)).unwrap();
        let mut length = [0; 4];
        stream.read_exact(&mut length).unwrap();
        let mut welcome = vec![0; usize::try_from(u32::from_be_bytes(length)).unwrap()];
        stream.read_exact(&mut welcome).unwrap();
        assert!(is_welcome(&welcome), "the connection must be accepted");
        stream
    };
    // Many more connections than the server allows at the same time.
    let mut streams: Vec<TcpStream> = (0..150).map(|_| connect()).collect();
    let last = streams.pop().unwrap();
    for mut stream in streams {
        // Until the server closes the connection.
        stream.read_to_end(&mut Vec::new()).unwrap();
    }
    // The server still reads from the latest connection.
    (&last).write_all(&heartbeat(3, 2)).unwrap();
    wait_until("the core rejects its message", || {
        cluster.nodes[0].log().iter().any(|line| line["msg"] == "refused a message" && line["peer"] == 3)
    });
    cluster.nodes[0].write("/kv/k", "v");
}

/// Encodes a frame: its length and its contents.
fn frame(bytes: &[u8]) -> Vec<u8> {
    [&u32::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat()
}

/// Returns the first frame on a connection between two nodes.
fn hello(purpose: &str, from: u64, to: u64) -> Vec<u8> {
    let address = "127.0.0.1:1";
    let from = serde_json::json!({
        "cluster": "raft-kv", "id": from, "directory": 1, "process": 1,
        "addr": address, "service_addr": address, "commands": raft_kv::command::KNOWN,
        "silence_ms": 60_000, "relays": true,
    });
    let hello = serde_json::json!({ "purpose": purpose, "from": from, "to": to }).to_string();
    frame(&[b"rafthost", &2_u16.to_be_bytes()[..], hello.as_bytes()].concat())
}

/// Returns whether the server has accepted the connection.
fn is_welcome(answer: &[u8]) -> bool {
    String::from_utf8_lossy(answer).contains(r#"{"Accepted":"#)
}

/// Encodes a heartbeat in term 1 of the first group. The protobuf field numbers are: `type` 1, `to` 2,
/// `from` 3, `term` 4.
fn heartbeat(from: u8, to: u8) -> Vec<u8> {
    let (group, message) = ([0; 8], [0]);
    frame(&[&group[..], &message, &[8, 8, 16, to, 24, from, 32, 1]].concat())
}

#[test]
fn a_peer_that_sends_invalid_messages_is_disconnected() {
    let mut cluster = Cluster::new(3, &["--vouch"]);
    cluster.nodes[0].start();
    cluster.nodes[1].start();
    cluster.leader();
    let talk = |bytes: &[u8]| {
        let mut stream = TcpStream::connect(cluster.nodes[0].raft).unwrap();
        stream.set_read_timeout(Some(LONG)).unwrap();
        stream.write_all(bytes).unwrap();
        let mut answer = Vec::new();
        let _ = stream.read_to_end(&mut answer);
        answer
    };
    let oversized = [&hello("Control", 3, 1)[..], &(65_u32 << 20).to_be_bytes()].concat();
    let cut_short = [&hello("Control", 3, 1)[..], &frame(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 8])].concat();
    let in_other_name = [&hello("Control", 3, 1)[..], &heartbeat(2, 1)].concat();
    let snapshot_of_nothing = [&hello("Snapshot", 3, 1)[..], &heartbeat(3, 1)].concat();
    for (bytes, reason) in [
        (oversized, "a frame of 68157440 bytes is too large (limit 67108864)"),
        (cut_short, "malformed"),
        (in_other_name, "a message from node 2"),
        (snapshot_of_nothing, "not a snapshot"),
    ] {
        assert!(is_welcome(&talk(&bytes)), "{reason}");
        wait_until(reason, || {
            cluster.nodes[0].log().iter().any(|line| {
                line["msg"] == "peer connection failed"
                    && line["reason"].as_str().is_some_and(|said| said.contains(reason))
            })
        });
    }
    for (bytes, refusal) in [
        (hello("Control", 1, 1), "two nodes have the id 1"),
        (hello("Control", 3, 2), "expected node 2, found node 1"),
    ] {
        let answer = talk(&bytes);
        assert!(String::from_utf8_lossy(&answer).contains(refusal), "{refusal}: {}", answer.escape_ascii());
    }
    // A message that the core rejects does no harm.
    let mut stream = TcpStream::connect(cluster.nodes[0].raft).unwrap();
    stream.write_all(&[&hello("Control", 3, 1)[..], &heartbeat(3, 2)].concat()).unwrap();
    wait_until("the core rejects it", || {
        cluster.nodes[0].log().iter().any(|line| line["msg"] == "refused a message" && line["peer"] == 3)
    });
    cluster.nodes[0].write("/kv/k", "v");
}

/// Clients hold more connections than the server may have open files.
#[test]
fn idle_clients_do_not_keep_the_other_nodes_out() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.nodes.iter_mut().for_each(|node| node.limit_files(300));
    cluster.start_all();
    let leader = cluster.leader();
    let follower = cluster.followers()[0];
    let address = cluster.nodes[leader].http;
    // Until the system's queue is full, too.
    let connect = |_| TcpStream::connect_timeout(&address, Duration::from_millis(200)).ok();
    let clients: Vec<TcpStream> = (0..400).map_while(connect).collect();
    assert!(clients.len() > 100, "{}", clients.len());
    cluster.nodes[follower].kill();
    cluster.nodes[follower].start();
    let id = cluster.nodes[follower].id;
    wait_until("the restarted node is connected", || {
        cluster.nodes[leader]
            .log()
            .iter()
            .rev()
            .any(|line| line["msg"] == "connected to a peer" && line["peer"] == id)
            && cluster.nodes[follower].status().is_some_and(|status| !status["leader"].is_null())
    });
    drop(clients);
    assert_eq!(cluster.nodes[leader].put("/kv/k", "v").unwrap().status, 204);
}

#[test]
fn a_node_whose_peers_were_rolled_back_too_late_names_the_way_out() {
    let mut cluster = Cluster::start(2, &[]);
    wait_until("the version", || cluster.nodes[0].status().is_some_and(|it| it["cluster_uid"].is_string()));
    cluster.nodes[1].kill();
    let earlier = TcpListener::bind(cluster.nodes[1].raft).unwrap();
    let welcome = br#"{"Accepted": {"cluster": "raft-kv", "id": 2, "directory": 1, "process": 1, "addr": "",
        "service_addr": "", "commands": 1, "relays": true}}"#;
    std::thread::spawn(move || {
        for mut stream in earlier.incoming().flatten() {
            let _ = stream.write_all(&frame(&[b"rafthost", &2_u16.to_be_bytes()[..], welcome].concat()));
            let _ = stream.read_to_end(&mut Vec::new());
        }
    });
    wait_until("the advice", || cluster.nodes[0].get("/health").unwrap().text().contains("stop all nodes"));
}
