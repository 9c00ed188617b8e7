//! Encrypted connections of clients, and tokens with rights.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;

use raft_host::crypto_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::harness::{Cluster, Node, exchange, program, wait_until};

/// Runs a client command with these certificates and this token. Returns whether it succeeded, and its
/// output.
fn run(dir: &Path, token: &str, arguments: &[&str]) -> (bool, String) {
    let output = program()
        .args(arguments)
        .env("RAFT_KV_CA", dir.join("ca.pem"))
        .env("RAFT_KV_TOKEN_FILE", dir.join(token))
        .output()
        .unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8(text).unwrap())
}

/// Opens an encrypted connection, as the owner of a certificate with this right if there is one.
fn connect(dir: &Path, addr: SocketAddr, right: Option<&str>) -> StreamOwned<ClientConnection, TcpStream> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(dir.join("ca.pem")).unwrap()).unwrap();
    let config = ClientConfig::builder_with_provider(crypto_provider()).with_safe_default_protocol_versions();
    let config = config.unwrap().with_root_certificates(roots);
    let config = match right.map(|right| dir.join(format!("client-{right}"))) {
        None => config.with_no_client_auth(),
        Some(path) => {
            let certificate = CertificateDer::from_pem_file(path.with_extension("pem")).unwrap();
            let key = PrivateKeyDer::from_pem_file(format!("{}-key.pem", path.display())).unwrap();
            config.with_client_auth_cert(vec![certificate], key).unwrap()
        }
    };
    let name = ServerName::try_from("localhost").unwrap();
    let encrypted = ClientConnection::new(Arc::new(config), name).unwrap();
    StreamOwned::new(encrypted, TcpStream::connect(addr).unwrap())
}

/// Makes a call of etcd's protocol about the key `k`. Returns the status.
fn etcd_status(dir: &Path, addr: SocketAddr, right: Option<&str>, call: &str) -> String {
    let mut stream = connect(dir, addr, right);
    let body = r#"{"key":"aw=="}"#;
    let head = format!("POST /v3/kv/{call} HTTP/1.0\r\ncontent-length: {}\r\n\r\n", body.len());
    stream.write_all((head + body).as_bytes()).unwrap();
    let mut answer = [0; 12];
    stream.read_exact(&mut answer).unwrap();
    String::from_utf8(answer[9..].to_vec()).unwrap()
}

/// Checks that a client can tell a server that stops from a connection that was cut off.
fn ends_properly(dir: &Path, node: &mut Node) {
    let mut stream = connect(dir, node.http, None);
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
    let mut certificates = program();
    certificates.arg("certificates").arg(dir).args(["1", "2", "3", "--client", "read", "--client", "write"]);
    let made = certificates.output().unwrap();
    assert!(made.status.success(), "{made:?}");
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
    wait_until("a write succeeds", || run(dir, "write", &["put", "--url", &urls[0], "k", "v"]).0);
    // Two of the nodes forward this to the leader, with the token.
    for url in &urls {
        let (done, text) = run(dir, "write", &["put", "--url", url, "k", "v"]);
        assert!(done, "{text}");
        assert_eq!(run(dir, "read", &["get", "--url", url, "k"]), (true, "v".to_owned()));
    }
    for (token, command, why) in [
        ("read", &["put", "k", "w"][..], "doesn't have the right"),
        ("write", &["transfer", "--to", "1"], "doesn't have the right"),
        ("wrong", &["get", "k"], "needs a token, and doesn't know yours"),
        ("wrong", &["status"], "needs a token, and doesn't know yours"),
    ] {
        let (done, text) = run(dir, token, &[command, &["--url", &urls[1]]].concat());
        assert!(!done && text.contains(why), "{token}: {text}");
    }
    for addr in etcd {
        for (right, call, status) in [
            (Some("write"), "put", "200"),
            (Some("read"), "range", "200"),
            (Some("read"), "put", "403"),
            // As in etcd. With 401, clients would fetch a token and try again without end.
            (None, "range", "400"),
        ] {
            assert_eq!(etcd_status(dir, addr, right, call), status, "{right:?} {call}");
        }
    }
    let status = program().args(["status", "--url", &urls[1]]).env("RAFT_KV_CA", dir.join("ca.pem")).output();
    let status = String::from_utf8(status.unwrap().stderr).unwrap();
    assert!(status.contains("needs a token"), "{status}");
    assert!(run(dir, "admin", &["status", "--url", &urls[2]]).1.contains("leader"));
    let plain = exchange(cluster.nodes[0].http, b"GET /kv/k HTTP/1.1\r\nhost: localhost\r\n\r\n");
    assert!(plain.is_err() || !String::from_utf8_lossy(&plain.unwrap()).contains("HTTP/1.1 200"));
    ends_properly(dir, &mut cluster.nodes[0]);
    let log = cluster.nodes.iter().flat_map(|node| node.log()).map(|line| line.to_string());
    assert!(!log.into_iter().any(|line| line.contains("writewrite")), "a token was logged");
}
