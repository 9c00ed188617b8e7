//! Certificates of etcd's clients with a common name and an authority of their own, as kubeadm issues them.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use tempfile::TempDir;

use crate::harness::{Cluster, free_addr, program, signal, wait_until};
use crate::output::Run;
use crate::tls::{certify, encrypt};

/// Returns a directory with the files of nodes 1 and 2, and those of the clients' authority `etcd`.
fn certificates() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    certify(dir.path(), "1 2 --client admin");
    let issue = |name: &str, issuer: Option<&Issuer<'_, KeyPair>>, change: fn(&mut CertificateParams)| {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        params.distinguished_name.push(DnType::CommonName, name);
        change(&mut params);
        let cert = issuer.map_or_else(|| params.self_signed(&key), |issuer| params.signed_by(&key, issuer));
        fs::write(dir.path().join(format!("{name}.pem")), cert.unwrap().pem()).unwrap();
        fs::write(dir.path().join(format!("{name}-key.pem")), key.serialize_pem()).unwrap();
        Issuer::new(params, key)
    };
    let signs = |params: &mut CertificateParams| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let etcd = issue("etcd", None, signs);
    issue("below", Some(&etcd), signs);
    issue("server", Some(&etcd), |params| {
        params.subject_alt_names = vec![rcgen::SanType::DnsName("etcd.example".try_into().unwrap())];
        params.extended_key_usages = vec![ServerAuth];
    });
    issue("expired", Some(&etcd), |params| params.not_after = date_time_ymd(2001, 1, 1));
    let old = issue("old", None, |params| {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = date_time_ymd(2001, 1, 1);
    });
    issue("orphan", Some(&old), |params| params.extended_key_usages = vec![ClientAuth]);
    for client in ["apiserver", "other"] {
        issue(client, Some(&etcd), |params| params.extended_key_usages = vec![ClientAuth]);
    }
    issue("impostor", Some(&etcd), |params| {
        params.subject_alt_names = vec![rcgen::SanType::DnsName("node-2.raft".try_into().unwrap())];
    });
    dir
}

/// Sends bytes with the certificate of `client`, and trusts the authority `ca` for the server's `name`.
/// Returns the start of the response, or the error.
fn exchange<const BYTES: usize>(
    dir: &Path,
    addr: SocketAddr,
    [ca, name]: [&str; 2],
    client: Option<&str>,
    sent: &str,
) -> String {
    let mut start = [0; BYTES];
    let exchanged = TcpStream::connect(addr).and_then(|stream| {
        let mut stream = encrypt(stream, dir, [ca, name], client);
        stream.write_all(sent.as_bytes()).and_then(|()| stream.read_exact(&mut start))
    });
    exchanged.map_or_else(|error| error.to_string(), |()| String::from_utf8_lossy(&start).into_owned())
}

/// Returns the status of a request to etcd's port, or `None` if the connection is refused.
fn status(dir: &Path, addr: SocketAddr, client: Option<&str>, request: &str) -> Option<u16> {
    let sent =
        format!("{request} HTTP/1.1\r\nhost: etcd.example\r\ncontent-length: 14\r\n\r\n{{\"key\":\"aw==\"}}");
    exchange::<12>(dir, addr, ["etcd", "etcd.example"], client, &sent).strip_prefix("HTTP/1.1 ")?.parse().ok()
}

#[test]
fn common_names_get_rights_and_the_two_authorities_stay_apart() {
    let (files, put, range) = (certificates(), "POST /v3/kv/put", "POST /v3/kv/range");
    let (dir, addrs) = (files.path(), [free_addr(), free_addr()]);
    let mut cluster = Cluster::new(2, &["--https", "--anonymous"]);
    for (node, addr) in cluster.nodes.iter_mut().zip(addrs) {
        let id = node.id;
        let flags = format!(
            "--raft-ca ca.pem --raft-cert node-{id}.pem --raft-key node-{id}-key.pem --etcd-addr {addr} \
             --etcd-cert server.pem --etcd-key server-key.pem --etcd-client-ca etcd.pem --config {id}.toml"
        );
        flags.split(' ').for_each(|flag| node.add_flag(flag));
        node.run_before("sh", &format!("cd {}", dir.display()));
        fs::write(dir.join(format!("{id}.toml")), "etcd-client = ['write:apiserver']").unwrap();
    }
    cluster.start_all();
    let [first, second] = &cluster.nodes[..] else { panic!("two nodes") };
    for addr in addrs {
        wait_until("the client writes", || status(dir, addr, Some("apiserver"), put) == Some(200));
    }
    let watch = "GET /watch/node HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
    let stream = exchange::<600>(dir, first.http, ["ca", "node-1.raft"], None, watch);
    assert!(stream.contains("data: "), "the HTTP port needs no certificate: {stream}");
    assert_eq!(status(dir, addrs[0], Some("other"), range), Some(403));
    first.wait_log(&["refused a client's certificate", "--etcd-client 'write:other'"]);
    assert_eq!(status(dir, addrs[0], None, range), Some(400));
    assert_eq!(status(dir, addrs[0], None, "GET /version"), Some(200));
    for of_nodes in ["node-1", "client-admin"] {
        assert_eq!(status(dir, addrs[1], Some(of_nodes), range), None);
    }
    second.wait_log(&["refused a client's certificate", "UnknownIssuer"]);
    exchange::<12>(dir, first.raft, ["ca", "node-1.raft"], Some("impostor"), "hello");
    first.wait_log(&["refused a connection", "UnknownIssuer"]);

    // Whichever node leads, it doesn't know the other's token, which forwarding must not need.
    for (node, addr) in cluster.nodes.iter().zip(addrs) {
        let id = node.id;
        fs::write(dir.join(format!("{id}.tokens")), format!("admin {id:016}")).unwrap();
        let settings =
            format!("etcd-client = ['write:other']\netcd-require-cert = true\ntokens = '{id}.tokens'");
        fs::write(dir.join(format!("{id}.toml")), settings).unwrap();
        signal("HUP", node.pid());
        wait_until("a certificate is required", || status(dir, addr, None, "GET /version").is_none());
    }
    for addr in addrs {
        wait_until("the other client writes", || status(dir, addr, Some("other"), put) == Some(200));
        assert_eq!(status(dir, addr, Some("apiserver"), range), Some(403));
    }
}

#[test]
fn the_clients_of_an_expired_ca_are_refused_and_reported() {
    let (files, addr, put) = (certificates(), free_addr(), "POST /v3/kv/put");
    let (dir, mut cluster) = (files.path(), Cluster::new(1, &["--anonymous"]));
    let both = ["old.pem", "etcd.pem"].map(|name| fs::read_to_string(dir.join(name)).unwrap());
    fs::write(dir.join("both.pem"), both.concat()).unwrap();
    let node = &mut cluster.nodes[0];
    let flags = format!(
        "--etcd-addr {addr} --etcd-cert server.pem --etcd-key server-key.pem --etcd-client-ca both.pem"
    );
    flags.split(' ').for_each(|flag| node.add_flag(flag));
    node.run_before("sh", &format!("cd {}", dir.display()));
    node.start();
    let reports_old = || {
        let metrics = node.get("/metrics").unwrap();
        metrics.text().contains("\nraft_kv_etcd_client_ca_expires_timestamp_seconds 978307200\n")
    };
    wait_until("the client writes", || status(dir, addr, Some("apiserver"), put) == Some(200));
    assert!(!reports_old(), "no client uses the old CA");
    assert_eq!(status(dir, addr, Some("orphan"), put), None);
    node.wait_log(&["refused a client's certificate", "the certificate's CA has expired"]);
    assert!(reports_old());

    fs::write(dir.join("both.pem"), &both[0]).unwrap();
    signal("HUP", node.pid());
    node.wait_log(&["a CA of etcd's clients expires soon"]);
}

#[test]
fn the_check_names_what_is_wrong_with_the_certificates() {
    let dir = certificates();
    let start = "start --check --id 2 --data-dir data --http-addr 127.0.0.1:1 --raft-addr 127.0.0.1:2 \
        --cluster 2/127.0.0.1:2 --etcd-addr 127.0.0.1:3";
    let of_node = "--raft-ca ca.pem --raft-cert node-2.pem --raft-key node-2-key.pem --https";
    let related = "--raft-ca etcd.pem --raft-cert impostor.pem --raft-key impostor-key.pem \
        --etcd-cert server.pem --etcd-key server-key.pem";
    for (options, code, expected) in [
        ("--etcd-client-ca etcd.pem".to_owned(), 2, "needs encryption"),
        (
            "--etcd-cert server.pem --etcd-key server-key.pem --etcd-require-cert".to_owned(),
            2,
            "add --etcd-client-ca",
        ),
        ("--etcd-cert server.pem --etcd-key other-key.pem".to_owned(), 2, "doesn't belong to"),
        ("--etcd-cert other.pem --etcd-key other-key.pem".to_owned(), 2, "isn't one for servers"),
        ("--etcd-cert expired.pem --etcd-key expired-key.pem".to_owned(), 2, "has expired"),
        ("--etcd-cert server.pem --etcd-key server-key.pem".to_owned(), 0, "isn't valid for 127.0.0.1"),
        (format!("{of_node} --etcd-client apiserver"), 2, "a colon and a common name"),
        (format!("{of_node} --anonymous --etcd-client-ca missing.pem"), 2, "missing.pem"),
        (format!("{of_node} --anonymous --etcd-client-ca ca.pem"), 2, "pass for each other"),
        (format!("{related} --anonymous --etcd-client-ca below.pem"), 2, "pass for each other"),
        (format!("{of_node} --etcd-require-cert"), 2, "all clients of 127.0.0.1:1 could read"),
    ] {
        let line = format!("{start} {options}");
        program().args(line.split(' ')).current_dir(&dir).reports(code, expected);
    }
}
