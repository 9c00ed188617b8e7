//! A server, and its use of resources as Linux reports it.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use raft_kv_client::Exit;
use raft_kv_client::client::Client;
use raft_kv_client::ports::Reserved;
use raft_live::launcher::{Process, serve};
use tokio::time::{Instant, sleep};

use crate::verdict::Quantity;

/// The timeout for a transfer of leadership, and for a shutdown.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Far below the default, so that a light load passes hundreds of snapshots, and a restarted node needs one.
const SNAPSHOT_EVERY: &str = "500";

pub(crate) struct Node {
    pub(crate) id: u64,
    pub(crate) http: Reserved,
    pub(crate) etcd: Reserved,
    _raft: Reserved,
    data: PathBuf,
    command: Command,
    process: Option<Process>,
}

impl Node {
    /// Prepares three nodes, without starting them.
    pub(crate) fn cluster(program: &Path, dir: &Path) -> Result<Vec<Node>, Exit> {
        // A build during the run must not change the servers that restart.
        let copy = dir.join("raft-kv");
        fs::copy(program, &copy)
            .map_err(|error| Exit::failed(format!("can't copy {}: {error}", program.display())))?;
        let port = || Reserved::any().map_err(Exit::failed);
        let peers = [(1, port()?), (2, port()?), (3, port()?)];
        let members = peers.each_ref().map(|(id, raft)| format!("{id}/{}", raft.addr));
        let node = |(id, raft): (u64, Reserved)| {
            let (http, etcd, data) = (port()?, port()?, dir.join(format!("node-{id}")));
            let mut command = Command::new(&copy);
            command.args(serve(id, http.addr, raft.addr, &members)).arg("--data-dir").arg(&data);
            command.args(["--etcd-addr", &etcd.addr.to_string(), "--snapshot-every", SNAPSHOT_EVERY]);
            let log = File::create(data.with_extension("log")).map_err(Exit::failed)?;
            command.args(["--log-to", "stderr"]).stderr(log);
            Ok(Node { id, http, etcd, _raft: raft, data, command, process: None })
        };
        peers.into_iter().map(node).collect()
    }

    pub(crate) fn start(&mut self) -> Result<(), Exit> {
        self.process = Some(Process::spawn(&mut self.command)?);
        Ok(())
    }

    pub(crate) fn kill(&mut self) {
        self.process = None;
    }

    /// Shuts the server down, and waits until it has ended.
    pub(crate) async fn stop(&mut self) -> Result<(), Exit> {
        let (Some(mut process), start) = (self.process.take(), Instant::now()) else { return Ok(()) };
        process.stop();
        while start.elapsed() < TIMEOUT {
            match process.exit_status() {
                Some(status) if status.success() => return Ok(()),
                Some(status) => return Err(Exit::failed(format!("node {} stopped with {status}", self.id))),
                None => sleep(POLL_INTERVAL).await,
            }
        }
        Err(Exit::failed(format!("node {} hasn't stopped after {} s", self.id, TIMEOUT.as_secs())))
    }

    /// Transfers leadership to this node.
    pub(crate) async fn lead(&self, http: &Client) -> Result<(), Exit> {
        let (post, to) = ("POST".parse().map_err(Exit::failed)?, format!(r#"{{"to": {}}}"#, self.id));
        let transfer = http.insist(|| vec![self.http.addr], post, "/transfer", &to, TIMEOUT);
        transfer.await.map(drop).map_err(Exit::Failed)
    }

    /// Returns the resources in use, or none while the node is stopped. Fails if it has ended by itself.
    pub(crate) fn measure(&mut self) -> Result<Vec<(Quantity, f64)>, Exit> {
        let Some(process) = &mut self.process else { return Ok(Vec::new()) };
        let usage = usage(process.id(), &self.data);
        match process.exit_status() {
            Some(status) => Err(Exit::failed(format!("node {} ended by itself with {status}", self.id))),
            None => usage.map_err(|error| Exit::failed(format!("can't measure node {}: {error}", self.id))),
        }
    }
}

fn usage(process: u32, data: &Path) -> io::Result<Vec<(Quantity, f64)>> {
    let status = fs::read_to_string(format!("/proc/{process}/status"))?;
    let field = |name| {
        let value = status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
        let value = value.and_then(|value| value.parse::<f64>().ok());
        value.ok_or_else(|| io::Error::other(format!("the status of its process lacks `{name}`")))
    };
    Ok(vec![
        // Without the pages of the binary, which the system loads and evicts as it likes.
        (Quantity::Memory, (field("RssAnon:")? + field("VmSwap:")?) / 1024.0),
        (Quantity::Disk, disk_bytes(data) as f64 / f64::from(1 << 20)),
        (Quantity::Files, fs::read_dir(format!("/proc/{process}/fd"))?.count() as f64),
        (Quantity::Threads, field("Threads:")?),
    ])
}

/// Returns the allocated size of a file or a directory tree. Skips files that are deleted meanwhile.
fn disk_bytes(path: &Path) -> u64 {
    let children = fs::read_dir(path).into_iter().flatten().flatten();
    fs::metadata(path).map_or(0, |file| file.blocks() * 512)
        + children.map(|child| disk_bytes(&child.path())).sum::<u64>()
}
