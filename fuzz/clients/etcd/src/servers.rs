//! The servers' processes.

use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};

use raft_live::launcher::{Process, serve};
use tempfile::TempDir;

use crate::Outcome;

/// A server with no data yet. It ends when this is dropped.
pub(crate) struct Server {
    pub(crate) url: String,
    _process: Process,
    _dir: TempDir,
}

/// Returns free addresses.
fn addresses<const N: usize>() -> Outcome<[String; N]> {
    let listeners = [(); N].map(|()| TcpListener::bind("127.0.0.1:0"));
    let mut addresses = [const { String::new() }; N];
    for (address, listener) in addresses.iter_mut().zip(&listeners) {
        *address = listener.as_ref().map_err(ToString::to_string)?.local_addr()?.to_string();
    }
    Ok(addresses)
}

/// Returns whether this etcd's watches can miss a deletion at a compacted revision (etcd-io/etcd#18089).
pub(crate) fn loses_deletions(etcd: &Path) -> Outcome<bool> {
    let output = String::from_utf8(Command::new(etcd).arg("--version").output()?.stdout)?;
    let numbers = output.split(|letter: char| !letter.is_ascii_digit()).flat_map(str::parse::<u32>);
    Ok(numbers.take(3).lt([3, 5, 16]))
}

impl Server {
    pub(crate) fn etcd(program: &Path) -> Outcome<Server> {
        let ([client, peer], dir) = (addresses()?, tempfile::tempdir()?);
        let (url, peer) = (format!("http://{client}"), format!("http://{peer}"));
        let mut command = Command::new(program);
        command.args(["--listen-client-urls", &url, "--advertise-client-urls", &url]);
        command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        command.args(["--initial-cluster", &format!("default={peer}"), "--data-dir"]).arg(dir.path());
        Server::start(command, url, dir)
    }

    pub(crate) fn raft_kv(program: &Path) -> Outcome<Server> {
        let ([client, http, raft], dir) = (addresses()?, tempfile::tempdir()?);
        let mut command = Command::new(program);
        command.args(serve(1, http, &raft, &[format!("1/{raft}")]));
        command.args(["--etcd-addr", &client, "--tick-ms", "10"]);
        command.arg("--data-dir").arg(dir.path().join("data"));
        Server::start(command, format!("http://{client}"), dir)
    }

    fn start(mut command: Command, url: String, dir: TempDir) -> Outcome<Server> {
        let process =
            Process::spawn(command.stderr(Stdio::null())).map_err(|exit| exit.message().to_owned())?;
        Ok(Server { url, _process: process, _dir: dir })
    }
}
