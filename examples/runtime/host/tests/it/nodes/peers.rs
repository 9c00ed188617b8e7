//! Connections that don't come from a working peer. The tests write the bytes themselves.

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::*;

const ACCEPTED: &str = r#"{"Accepted":"#;

/// Encodes a frame: its length and its contents.
fn frame(bytes: &[u8]) -> Vec<u8> {
    [&u32::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat()
}

/// Encodes the reply to a heartbeat in term 1 of the first group. The protobuf field numbers are: `type` 1,
/// `to` 2, `from` 3, `term` 4.
fn heartbeat_reply(from: u8, to: u8) -> Vec<u8> {
    let (group, message) = ([0; 8], [0]);
    frame(&[&group[..], &message, &[8, 9, 16, to, 24, from, 32, 1]].concat())
}

/// Encodes the first frame in either direction.
fn greeting(content: &Value) -> Vec<u8> {
    frame(&[b"rafthost", &2_u16.to_be_bytes()[..], content.to_string().as_bytes()].concat())
}

/// Describes a node.
fn peer(site: &Site, number: usize) -> Value {
    json!({
        "cluster": "raft", "id": number, "directory": 1, "process": 1, "addr": site.addr(number),
        "service_addr": "", "commands": 2, "silence_ms": 60_000, "reads_codes": true, "protocol": 2,
        "founding": false, "is_starting": false, "uptime_ms": 0, "initial_voters": [],
    })
}

fn hello(site: &Site, purpose: &str, from: usize, to: usize) -> Vec<u8> {
    greeting(&json!({ "purpose": purpose, "from": peer(site, from), "to": to }))
}

/// Runs two nodes of three, and collects the log of the first.
async fn without_third() -> (Site, [Host<InMemory>; 2], Log) {
    let site = Site::empty(1..=3).with(|it| (it.vouch, it.election_ticks) = (true, 25));
    let (site, log) = (site.bootstrap().await, Log::default());
    let nodes = [site.start_with(1, |it| log.attach(it)).await, site.start(2).await];
    count_to(&nodes[0], 1).await;
    (site, nodes, log)
}

/// Connects to node 1, and sends these bytes.
async fn send(site: &Site, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(site.addr(1)).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    stream
}

/// Reads until the node closes or resets the connection.
async fn rest(mut stream: TcpStream) -> String {
    let mut response = Vec::new();
    let _ = soon(stream.read_to_end(&mut response)).await;
    String::from_utf8_lossy(&response).into_owned()
}

#[tokio::test]
async fn an_invalid_greeting_is_refused() {
    let (site, nodes, log) = without_third().await;
    let http = b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\n".to_vec();
    for bytes in [http, frame(&[1, 2, 3, 4]), vec![0xff; 1000], frame(&[7; 0x3ff])] {
        assert_eq!(rest(send(&site, &bytes).await).await, "");
    }
    until("a line for each connection", async || log.count(&["refused a connection"]) >= 4).await;
    for (from, to, refusal) in [(1, 1, "two nodes have the id 1"), (3, 2, "expected node 2, found node 1")] {
        let response = rest(send(&site, &hello(&site, "Control", from, to)).await).await;
        assert!(response.contains(refusal), "{response}");
    }
    count_to(&nodes[0], 2).await;
}

#[tokio::test]
async fn a_peer_that_sends_invalid_messages_is_disconnected() {
    let (site, nodes, log) = without_third().await;
    let oversized = (65_u32 << 20).to_be_bytes().to_vec();
    for (purpose, bytes, reason) in [
        ("Control", oversized, "a frame of 68157440 bytes (limit 67108864)"),
        ("Control", frame(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 8]), "malformed"),
        ("Control", heartbeat_reply(2, 1), "a message from node 2"),
        ("Snapshot", heartbeat_reply(3, 1), "not a snapshot"),
    ] {
        let stream = send(&site, &[hello(&site, purpose, 3, 1), bytes].concat()).await;
        assert!(rest(stream).await.contains(ACCEPTED), "{reason}");
        log.shows(&["peer connection failed", reason]).await;
    }
    count_to(&nodes[0], 2).await;
}

/// After a power failure or a network failure, a node never learns that the old connection has ended.
#[tokio::test]
async fn a_new_connection_of_a_peer_replaces_the_old_one() {
    let (site, nodes, log) = without_third().await;
    let mut streams = Vec::new();
    // Many more connections than the node allows at the same time.
    for _ in 0..150 {
        let mut stream = send(&site, &hello(&site, "Control", 3, 1)).await;
        soon(stream.read_u32()).await.unwrap();
        streams.push(stream);
    }
    // The node still reads from the latest connection, and a message that the core rejects does no harm.
    let mut last = streams.pop().unwrap();
    last.write_all(&heartbeat_reply(3, 2)).await.unwrap();
    log.shows(&["refused a message", "peer=3"]).await;
    for stream in streams {
        assert!(rest(stream).await.contains(ACCEPTED));
    }
    count_to(&nodes[0], 2).await;
}

#[tokio::test]
async fn an_outdated_peer_is_refused_and_both_sides_learn_what_to_do() {
    const REMEDY: &str =
        "one of the two nodes runs a version that is too old: upgrade all nodes to 0.2.0 first";
    let (site, _nodes, log) = without_third().await;
    let mut outdated = peer(&site, 3);
    outdated.as_object_mut().unwrap().remove("is_starting");

    let hello = greeting(&json!({ "purpose": "Control", "from": outdated, "to": 1 }));
    let response = rest(send(&site, &hello).await).await;
    assert!(response.contains(&format!(r#"{{"Refused":{{"reason":"{REMEDY}"#)), "{response}");
    log.shows(&["refused a connection", REMEDY]).await;
}
