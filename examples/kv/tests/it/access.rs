//! Encrypted connections of clients, and tokens with rights.

use std::io::{Read, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use crate::harness::{Cluster, Node, connect, exchange, program, wait_until};
use crate::output::Run;
use crate::tls::{certify, encrypt};

/// Returns a client command with these certificates and this token.
fn client(dir: &Path, token: &str, arguments: &[&str]) -> Command {
    let mut command = program();
    command.args(arguments).env("RAFT_KV_CA", dir.join("ca.pem")).env("RAFT_KV_TOKEN_FILE", dir.join(token));
    command
}

/// Makes a call of etcd's protocol about the key `k`. Returns the status.
fn etcd_status(dir: &Path, addr: SocketAddr, right: Option<&str>, call: &str) -> String {
    let mut stream = encrypt(connect(addr), dir, ["ca", "localhost"], right);
    let body = r#"{"key":"aw=="}"#;
    let head = format!("POST /v3/kv/{call} HTTP/1.0\r\ncontent-length: {}\r\n\r\n", body.len());
    stream.write_all((head + body).as_bytes()).unwrap();
    let mut answer = [0; 12];
    stream.read_exact(&mut answer).unwrap();
    String::from_utf8(answer[9..].to_vec()).unwrap()
}

/// Checks that a client can tell a server that stops from a connection that was cut off.
fn ends_properly(dir: &Path, node: &mut Node) {
    let mut stream = encrypt(connect(node.http), dir, ["ca", "localhost"], None);
    stream.write_all(b"GET /health HTTP/1.1\r\nhost: localhost\r\n\r\n").unwrap();
    assert_ne!(stream.read(&mut [0; 1024]).unwrap(), 0);
    node.stop();
    // Fails if the end isn't announced.
    stream.read_to_end(&mut Vec::new()).unwrap();
}

#[test]
fn clients_need_encryption_and_a_token_with_the_right() {
    let certificates = tempfile::tempdir().unwrap();
    let dir = certificates.path();
    certify(dir, "1 2 3 --client read --client write");
    let mut tokens = String::from("# three programs\n");
    for right in ["read", "write", "admin"] {
        let token = right.repeat(4);
        tokens.push_str(&format!("{right} {token}\n"));
        std::fs::write(dir.join(right), token).unwrap();
    }
    std::fs::write(dir.join("tokens"), tokens).unwrap();
    std::fs::write(dir.join("wrong"), "0123456789abcdef").unwrap();

    let mut cluster = Cluster::new(3, &["--https", "--tokens", dir.join("tokens").to_str().unwrap()]);
    cluster.nodes.iter_mut().for_each(|node| node.use_certificates(dir));
    let etcd = cluster.serve_etcd();
    cluster.start_all();
    let urls: Vec<String> = cluster.nodes.iter().map(|node| format!("https://{}", node.http)).collect();

    // Two of the nodes forward this to the leader, with the token.
    for url in &urls {
        wait_until("a write succeeds", || {
            client(dir, "write", &["put", "--url", url, "k", "v"]).run().code == 0
        });
        assert_eq!(client(dir, "read", &["get", "--url", url, "k"]).succeeds(), "v");
    }
    for (token, command, why) in [
        ("read", &["put", "k", "w"][..], "doesn't have the right"),
        ("write", &["transfer", "1"], "doesn't have the right"),
        ("wrong", &["get", "k"], "needs a token, and doesn't know yours"),
        ("wrong", &["status"], "needs a token, and doesn't know yours"),
    ] {
        let output = client(dir, token, command).args(["--url", &urls[1]]).run();
        assert!(output.code != 0 && output.text().contains(why), "{token}: {output:?}");
    }
    for addr in etcd {
        for (right, call, status) in [
            (Some("client-write"), "put", "200"),
            (Some("client-read"), "range", "200"),
            (Some("client-read"), "put", "403"),
            // As in etcd. With 401, clients would fetch a token and try again without end.
            (None, "range", "400"),
        ] {
            assert_eq!(etcd_status(dir, addr, right, call), status, "{right:?} {call}");
        }
    }
    let status = program().args(["status", "--url", &urls[1]]).env("RAFT_KV_CA", dir.join("ca.pem")).run();
    assert!(status.stderr.contains("needs a token"), "{status:?}");
    assert!(client(dir, "admin", &["status", "--url", &urls[2]]).run().stdout.contains("leader"));
    let plain = exchange(cluster.nodes[0].http, b"GET /kv/k HTTP/1.1\r\nhost: localhost\r\n\r\n");
    assert!(plain.is_err() || !String::from_utf8_lossy(&plain.unwrap()).contains("HTTP/1.1 200"));
    ends_properly(dir, &mut cluster.nodes[0]);
    let log = cluster.nodes.iter().flat_map(|node| node.log()).map(|line| line.to_string());
    assert!(!log.into_iter().any(|line| line.contains("writewrite")), "a token was logged");
}
