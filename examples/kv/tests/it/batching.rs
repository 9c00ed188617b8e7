//! Checks that concurrent writes share disk syncs.

use std::io::{Read, Write};
use std::net::TcpStream;

use crate::harness::{Cluster, LONG};

const CLIENTS: u64 = 64;

/// The server is suspended until the requests of all clients have arrived.
#[test]
fn concurrent_writes_share_disk_writes() {
    let mut cluster = Cluster::start(1, &[]);
    let number = |cluster: &Cluster, name: &str| cluster.nodes[0].status().unwrap()[name].as_u64().unwrap();
    let before = (number(&cluster, "last"), number(&cluster, "disk_writes"));
    cluster.nodes[0].pause();
    let mut clients = Vec::new();
    for client in 0..CLIENTS {
        let mut stream = TcpStream::connect(cluster.nodes[0].http).unwrap();
        stream.set_read_timeout(Some(LONG)).unwrap();
        let head = format!(
            "PUT /kv/{client} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-length: 1\r\n\r\n"
        );
        stream.write_all(format!("{head}v").as_bytes()).unwrap();
        clients.push(stream);
    }
    cluster.nodes[0].resume();
    for mut stream in clients {
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).unwrap();
        assert!(answer.starts_with(b"HTTP/1.1 204"), "{}", answer.escape_ascii());
    }
    // The leader may still have had to note its data directory.
    let entries = number(&cluster, "last") - before.0;
    assert!((CLIENTS..=CLIENTS + 1).contains(&entries), "each write appends one entry, not {entries}");
    let writes = number(&cluster, "disk_writes") - before.1;
    assert!(writes >= 1, "acknowledged writes must be on disk");
    assert!(writes < CLIENTS, "{writes} disk writes for {CLIENTS} entries");
}
