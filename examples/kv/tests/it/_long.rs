//! The tests that wait for half a minute. Tests start in the order of their names, so these start first, and
//! the others run meanwhile.

mod torture;

use std::io::Write;
use std::net::TcpStream;

use crate::harness::{Cluster, wait_until};

/// Otherwise, its responses would stay in the server's memory.
#[test]
fn a_client_that_stops_reading_is_disconnected() {
    let cluster = Cluster::start(1, &[]);
    let node = &cluster.nodes[0];
    assert_eq!(node.put("/kv/k", vec![b'v'; 1 << 20]).unwrap().status, 204);
    let mut socket = TcpStream::connect(node.http).unwrap();
    let request = "GET /kv/k?consistency=stale HTTP/1.1\r\nhost: localhost\r\n\r\n";
    // These are more responses than the operating system buffers.
    socket.write_all(request.repeat(50).as_bytes()).unwrap();
    wait_until("the server closes the connection", || socket.write_all(b"\n").is_err());
}
