//! Chooses the servers that a command asks without `--url`.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// The address of a server that runs with the ports of the documentation.
pub(super) const USUAL: &str = "127.0.0.1:7001";

/// Timeout for each step of asking who serves the usual address.
const STEP: Duration = Duration::from_millis(500);

/// Returns the nodes of the cluster that this user runs, if there is one. But a server of its own at the
/// usual address comes first, because scripts rely on it.
pub(super) fn servers(cluster: Option<Vec<String>>) -> Vec<String> {
    choose(cluster, || USUAL.parse().is_ok_and(is_raft_kv))
}

fn choose(cluster: Option<Vec<String>>, usual_serves: impl FnOnce() -> bool) -> Vec<String> {
    let usual = || vec![USUAL.to_owned()];
    let Some(nodes) = cluster else { return usual() };
    let is_another = !nodes.iter().any(|node| node == USUAL) && usual_serves();
    if is_another { usual() } else { nodes }
}

/// Returns whether a raft-kv server answers at this address.
fn is_raft_kv(addr: SocketAddr) -> bool {
    let ask = || {
        let mut stream = TcpStream::connect_timeout(&addr, STEP)?;
        stream.set_read_timeout(Some(STEP))?;
        // In one packet. A server may answer and close the connection after the first.
        let request = format!("GET /health HTTP/1.1\r\nhost: {addr}\r\nconnection: close\r\n\r\n");
        stream.write_all(request.as_bytes())?;
        let mut head = Vec::new();
        stream.take(4096).read_to_end(&mut head)?;
        std::io::Result::Ok(String::from_utf8_lossy(&head).to_lowercase().contains("\r\nx-raft-"))
    };
    ask().unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_server_at_the_usual_address_comes_before_a_cluster_elsewhere() {
        let (usual, other) = (vec![USUAL.to_owned()], vec!["127.0.0.1:8001".to_owned()]);
        assert_eq!(choose(None, || false), usual);
        assert_eq!(choose(Some(other.clone()), || true), usual);
        assert_eq!(choose(Some(other.clone()), || false), other);
        let both = [other, usual].concat();
        assert_eq!(choose(Some(both.clone()), || panic!("the server belongs to the cluster")), both);
    }

    #[test]
    fn a_server_is_recognised_by_its_headers() {
        for (header, expected) in [("X-Raft-Node: 1", true), ("server: nginx", false)] {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let addr = listener.local_addr().unwrap();
            let server = std::thread::spawn(move || {
                let (mut stream, _) = listener.accept().unwrap();
                let _ = stream.read(&mut [0; 1024]).unwrap();
                write!(stream, "HTTP/1.1 503 Service Unavailable\r\n{header}\r\n\r\n").unwrap();
            });
            assert_eq!(is_raft_kv(addr), expected);
            server.join().unwrap();
            assert!(!is_raft_kv(addr), "nothing listens any more");
        }
    }
}
