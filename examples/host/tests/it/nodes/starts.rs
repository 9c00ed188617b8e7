//! Runs nodes in this process: encrypted, restarted, and beside strangers.

use std::io::{self, Read};
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_host::{
    Consistency, Host, Index, Options, RoleKind, StartError, StateMachine, Status, TlsFiles, WriteError,
    WriteSnapshot,
};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

use super::{LIMIT, addresses};

/// The number of commands.
#[derive(Default)]
pub(super) struct Count(pub(super) u64);

impl StateMachine for Count {
    type Output = u64;

    fn apply(&mut self, _: Index, _: &Bytes) -> u64 {
        self.0 += 1;
        self.0
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let count = self.0;
        Box::new(move |to| to.write_all(&count.to_be_bytes()))
    }

    fn restore(from: &mut dyn Read) -> io::Result<Count> {
        let mut count = [0; 8];
        from.read_exact(&mut count)?;
        Ok(Count(u64::from_be_bytes(count)))
    }
}

/// Returns these options with an election timeout that outlasts every test, so that a busy machine can't
/// cause an election. The first leader needs [`elect`].
pub(super) fn steady(options: Options) -> Options {
    Options { election_ticks: 6_000, timeout: LIMIT, ..options }
}

/// Makes the first of these founders the leader of their new cluster.
pub(super) async fn elect<M: raft_host::Machine>(nodes: &[Host<M>]) {
    let start = Instant::now();
    let connected = |node: &Host<M>| node.links().iter().all(|link| link.connected);
    while nodes[0].view().role != RoleKind::Leader {
        assert!(start.elapsed() < LIMIT, "the first founder isn't elected");
        // Another campaign would discard the votes that are in flight.
        if nodes.iter().all(connected) && nodes[0].view().role == RoleKind::Follower {
            let _ = nodes[0].campaign().await;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Returns the status of a node, even if it takes longer to respond than [`Host::status`] waits.
pub(super) async fn status<M: StateMachine>(node: &Host<M>) -> Status {
    let start = Instant::now();
    loop {
        if let Some(status) = node.status().await {
            return status;
        }
        assert!(start.elapsed() < LIMIT, "the node doesn't respond");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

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
    fn files(&self, dir: &Path, name: &str) -> TlsFiles {
        let key = KeyPair::generate().unwrap();
        let cert = CertificateParams::new([name.to_owned()]).unwrap().signed_by(&key, &self.0).unwrap();
        let write = |kind: &str, content: &str| {
            let path = dir.join(format!("{name}-{kind}.pem"));
            std::fs::write(&path, content).unwrap();
            path
        };
        TlsFiles {
            ca: write("ca", &self.1),
            cert: write("cert", &cert.pem()),
            key: write("key", &key.serialize_pem()),
        }
    }
}

fn options(dir: &Path, id: u64, members: &[(u64, String)], tls: TlsFiles) -> Options {
    let listen = members.iter().find(|member| member.0 == id).unwrap().1.clone();
    let options = Options::new(id, dir.join(id.to_string())).listen(listen).new_cluster(members.to_vec());
    Options { tls: Some(tls), ..options }
}

async fn start(dir: &Path, id: u64, members: &[(u64, String)], tls: TlsFiles) -> Host<Count> {
    crate::start(options(dir, id, members, tls), Count::default()).await.unwrap()
}

/// Waits until a node can't connect to node `id` for this reason.
async fn wait_refused(node: &Host<Count>, id: u64, reason: &str) {
    let start = Instant::now();
    loop {
        let error = node.links().into_iter().find(|link| link.id == id).and_then(|link| link.error);
        if error.as_ref().is_some_and(|error| error.contains(reason)) {
            return;
        }
        assert!(start.elapsed() < LIMIT, "expected {reason:?}, found {error:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn nodes_with_certificates_of_the_same_authority_form_a_cluster() {
    let (dir, authority, members) = (tempfile::tempdir().unwrap(), Authority::new(), addresses::free(3));
    let mut nodes = Vec::new();
    for id in 1..=3 {
        let tls = authority.files(dir.path(), &format!("node-{id}.raft"));
        let options = steady(options(dir.path(), id, &members, tls));
        nodes.push(crate::start(options, Count::default()).await.unwrap());
    }
    elect(&nodes).await;
    assert_eq!(nodes[0].write("+1").await, Ok(1));
    assert_eq!(nodes[2].read(Consistency::Linearizable, |count| count.0).await, Ok(1));
    for node in nodes {
        node.stop().await.unwrap();
    }
}

#[tokio::test]
async fn strangers_and_other_nodes_are_refused() {
    let (dir, authority, members) = (tempfile::tempdir().unwrap(), Authority::new(), addresses::free(3));
    let first = start(dir.path(), 1, &members, authority.files(dir.path(), "node-1.raft")).await;
    let stranger = start(dir.path(), 2, &members, Authority::new().files(dir.path(), "node-2.raft")).await;
    wait_refused(&first, 2, "certificate").await;
    // It has a certificate of the cluster, but pretends to be node 3.
    let pretender = start(dir.path(), 3, &members, authority.files(dir.path(), "node-4.raft")).await;
    wait_refused(&first, 3, "node-4.raft").await;
    wait_refused(&pretender, 1, "the certificate isn't valid for the name node-3.raft").await;
    assert_eq!(first.view().leader, None);
    for node in [first, stranger, pretender] {
        node.stop().await.unwrap();
    }
}

#[tokio::test]
async fn certificates_are_replaced_while_a_node_runs() {
    let (dir, members) = (tempfile::tempdir().unwrap(), addresses::free(2));
    let (old, new) = (Authority::new(), Authority::new());
    let first = start(dir.path(), 1, &members, old.files(dir.path(), "node-1.raft")).await;
    let second = start(dir.path(), 2, &members, new.files(dir.path(), "node-2.raft")).await;
    wait_refused(&first, 2, "certificate").await;

    let files = new.files(dir.path(), "node-1.raft");
    std::fs::write(&files.cert, "broken").unwrap();
    assert!(first.set_certificates(&files).unwrap_err().to_string().contains("node-1.raft-cert.pem"));
    wait_refused(&first, 2, "certificate").await;
    first.set_certificates(&new.files(dir.path(), "node-1.raft")).unwrap();
    first.leader_other_than(None).await;
    for node in [first, second] {
        node.stop().await.unwrap();
    }
}

#[tokio::test]
async fn a_stopped_node_can_start_again_in_the_same_process() {
    let (dir, addr) = (tempfile::tempdir().unwrap(), addresses::free(1).remove(0).1);
    for count in 1..=3 {
        let node = crate::start(Options::new(1, dir.path()).listen(&addr), Count::default()).await.unwrap();
        node.leader_other_than(None).await;
        assert_eq!(node.write("+1").await, Ok(count));
        let large = node.write(vec![0; raft_host::MAX_COMMAND + 1]).await;
        assert!(matches!(large, Err(WriteError::TooLarge { .. })), "{large:?}");
        node.stop().await.unwrap();
    }
}

#[tokio::test]
async fn a_copy_of_the_listener_still_works_after_a_stop() {
    let dir = tempfile::tempdir().unwrap();
    let kept = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    kept.set_nonblocking(true).unwrap();
    let listener = tokio::net::TcpListener::from_std(kept.try_clone().unwrap()).unwrap();
    let options = Options::new(1, dir.path());
    let disk = options.open_disk().unwrap();
    Host::start_with(options, disk, listener, Count::default()).unwrap().stop().await.unwrap();
    std::net::TcpStream::connect(kept.local_addr().unwrap()).unwrap();
}

/// A child process has copies of all sockets while it starts.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_child_process_does_not_keep_the_port_of_a_stopped_node() {
    let (dir, addr) = (tempfile::tempdir().unwrap(), addresses::free(1).remove(0).1);
    let options = || Options::new(1, dir.path()).listen(&addr);
    for _ in 0..5 {
        let node = crate::start(options(), Count::default()).await.unwrap();
        // The search through these directories delays the start.
        let path = "/x:".repeat(20_000);
        let child = std::thread::spawn(|| std::process::Command::new("missing").env("PATH", path).status());
        node.stop().await.unwrap();
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        socket.bind(addr.parse().unwrap()).unwrap();
        child.join().unwrap().unwrap_err();
    }
}

#[tokio::test]
async fn plain_text_must_be_asked_for_outside_this_machine() {
    let dir = tempfile::tempdir().unwrap();
    let members = [(1, "node-1.example:7101")];
    let options = || Options::new(1, dir.path()).listen("0.0.0.0:0").new_cluster(members);
    let refused = crate::start(options(), Count::default()).await.unwrap_err();
    assert!(
        matches!(refused, StartError::Options(_)) && refused.to_string().contains("plain text"),
        "{refused}"
    );
    let trusted = Options { plain_text: true, ..options() };
    crate::start(trusted, Count::default()).await.unwrap().stop().await.unwrap();
}

#[tokio::test]
async fn a_new_cluster_must_name_the_node_itself() {
    let dir = tempfile::tempdir().unwrap();
    let others = || Options::new(1, dir.path()).new_cluster([(2, "127.0.0.1:1")]);
    let refused = crate::start(others(), Count::default()).await.unwrap_err();
    assert!(matches!(refused, StartError::Options(_)), "{refused}");
    // Later, only the addresses matter.
    let own = crate::start(Options::new(1, dir.path()), Count::default()).await.unwrap();
    own.stop().await.unwrap();
    drop(own);
    crate::start(others(), Count::default()).await.unwrap().stop().await.unwrap();
}
