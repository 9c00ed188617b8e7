//! Runs nodes in this process: encrypted, restarted, and beside strangers.

use raft_host::TlsFiles;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

use super::*;

/// An authority that signs the nodes' certificates.
struct Authority(Issuer<'static, KeyPair>, String);

impl Authority {
    fn new() -> Authority {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let pem = params.self_signed(&key).unwrap().pem();
        Authority(Issuer::new(params, key), pem)
    }

    /// Creates the files of a node.
    fn files(&self, site: &Site, name: &str) -> TlsFiles {
        let key = KeyPair::generate().unwrap();
        let cert = CertificateParams::new([name.to_owned()]).unwrap().signed_by(&key, &self.0).unwrap();
        let write = |kind: &str, content: &str| {
            let path = site.dir.path().join(format!("{name}-{kind}.pem"));
            std::fs::write(&path, content).unwrap();
            path
        };
        TlsFiles {
            ca: write("ca", &self.1),
            cert: write("cert", &cert.pem()),
            key: write("key", &key.serialize_pem()),
        }
    }

    /// Starts a node with a certificate for this name.
    async fn start(&self, site: &Site, number: usize, name: &str) -> Host<InMemory> {
        site.start_with(number, |it| it.tls = Some(self.files(site, name))).await
    }
}

#[tokio::test]
async fn strangers_and_other_nodes_are_refused() {
    let (site, authority) = (Site::new(3).await.with(electing), Authority::new());
    let first = authority.start(&site, 1, "node-1.raft").await;
    let stranger = Authority::new().start(&site, 2, "node-2.raft").await;
    refused(&first, 2, "certificate").await;
    // It has a certificate of the cluster, but pretends to be node 3.
    let pretender = authority.start(&site, 3, "node-4.raft").await;
    refused(&first, 3, "node-4.raft").await;
    refused(&pretender, 1, "the certificate isn't valid for the name node-3.raft").await;
    assert_eq!(first.view().leader, None);
    stop([first, stranger, pretender]).await;
}

#[tokio::test]
async fn certificates_are_replaced_while_a_node_runs() {
    let site = Site::new(2).await.with(electing);
    let (old, new) = (Authority::new(), Authority::new());
    let first = old.start(&site, 1, "node-1.raft").await;
    let second = new.start(&site, 2, "node-2.raft").await;
    refused(&first, 2, "certificate").await;

    let files = new.files(&site, "node-1.raft");
    std::fs::write(&files.cert, "broken").unwrap();
    assert!(first.set_certificates(&files).unwrap_err().to_string().contains("node-1.raft-cert.pem"));
    refused(&first, 2, "certificate").await;
    first.set_certificates(&new.files(&site, "node-1.raft")).unwrap();
    count_to(&first, 1).await;
    stop([first, second]).await;
}

#[tokio::test]
async fn a_stopped_node_can_start_again_in_the_same_process() {
    let site = Site::new(1).await;
    for count in 1..=3 {
        let node = site.start::<InMemory>(1).await;
        assert_eq!(node.write("+1").await, Ok(count));
        let large = node.write(vec![0; raft_host::MAX_COMMAND + 1]).await;
        assert!(matches!(large, Err(WriteError::TooLarge { .. })), "{large:?}");
        node.stop().await.unwrap();
    }
}

#[tokio::test]
async fn a_copy_of_the_listener_still_works_after_a_stop() {
    let site = Site::new(1).await;
    let kept = std::net::TcpListener::bind(site.addr(1)).unwrap();
    stop([site.start_with::<InMemory>(1, |it| it.listener = Some(kept.try_clone().unwrap())).await]).await;
    std::net::TcpStream::connect(kept.local_addr().unwrap()).unwrap();
}

/// A child process has copies of all sockets while it starts.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_child_process_does_not_keep_the_port_of_a_stopped_node() {
    let site = Site::new(1).await;
    for _ in 0..5 {
        let node = site.start::<InMemory>(1).await;
        // The search through these directories delays the start.
        let path = "/x:".repeat(20_000);
        let child = std::thread::spawn(|| std::process::Command::new("missing").env("PATH", path).status());
        node.stop().await.unwrap();
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        socket.bind(site.addr(1).parse().unwrap()).unwrap();
        child.join().unwrap().unwrap_err();
    }
}

#[tokio::test]
async fn plain_text_must_be_asked_for_outside_this_machine() {
    let site = Site::new(1).await.with(|it| it.listen = "0.0.0.0:0".to_owned());
    let error = site.try_start::<InMemory>(1).await.unwrap_err();
    assert!(matches!(&error, StartError::Options(why) if why.contains("plain text")), "{error}");
    stop([site.start_with::<InMemory>(1, |it| it.plain_text = true).await]).await;
}
