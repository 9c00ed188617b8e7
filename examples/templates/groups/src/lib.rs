//! Starts each node of the example in its own process, and sends it commands. Start reading at `main.rs`.

#[cfg(not(unix))]
compile_error!("This program needs Linux or macOS: on Windows, run `wsl --install` and build it inside WSL.");

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

/// A node that answers each line with a line.
pub struct Node {
    process: Child,
    answers: BufReader<ChildStdout>,
}

impl Node {
    /// Sends a command. [`answer`](Node::answer) returns its result.
    ///
    /// # Errors
    /// Returns an error if the process has ended.
    pub fn send(&mut self, command: impl AsRef<[u8]>) -> io::Result<()> {
        let input = self.process.stdin.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
        input.write_all(&[command.as_ref(), b"\n"].concat())
    }

    /// Waits for the next answer.
    ///
    /// # Errors
    /// Returns an error if the process has ended.
    pub fn answer(&mut self) -> io::Result<String> {
        let mut line = String::new();
        match self.answers.read_line(&mut line)? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(line.trim_end().to_owned()),
        }
    }

    /// Sends a command and waits for its answer.
    ///
    /// # Errors
    /// Returns an error if the process has ended.
    pub fn ask(&mut self, command: &str) -> io::Result<String> {
        self.send(command)?;
        self.answer()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // On Unix this sends SIGKILL. Both fail only if the process has ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Nodes with the same groups.
pub struct Cluster {
    program: PathBuf,
    dir: PathBuf,
    groups: u64,
    snapshot_every: u64,
    tick_ms: Option<u64>,
    addrs: BTreeMap<u64, String>,
    /// The running nodes, by id.
    pub nodes: BTreeMap<u64, Node>,
}

impl Cluster {
    /// Bootstraps a cluster of three nodes with this many groups each. Their data is in `dir`. Each group
    /// makes a snapshot after `snapshot_every` entries.
    ///
    /// # Errors
    /// Returns an error if there is no free port, or if a node can't start.
    pub fn start(
        program: impl Into<PathBuf>,
        dir: &Path,
        groups: u64,
        snapshot_every: u64,
    ) -> io::Result<Cluster> {
        Cluster::start_with_tick(program, dir, groups, snapshot_every, None)
    }

    /// Like [`start`](Cluster::start), with another length of a tick, in milliseconds.
    ///
    /// # Errors
    /// Returns an error if there is no free port, or if a node can't start.
    pub fn start_with_tick(
        program: impl Into<PathBuf>,
        dir: &Path,
        groups: u64,
        snapshot_every: u64,
        tick_ms: Option<u64>,
    ) -> io::Result<Cluster> {
        // On an address of its own, which Linux allows, no other cluster takes a port while its node is down.
        let own = Ipv4Addr::from_bits(0x7f80_0000 | (RandomState::new().hash_one(dir) as u32 >> 10));
        let host = if TcpListener::bind((own, 0)).is_ok() { own } else { Ipv4Addr::LOCALHOST };
        // All are bound at the same time, so that they differ.
        let listeners: Vec<TcpListener> =
            (0..3).map(|_| TcpListener::bind((host, 0))).collect::<io::Result<_>>()?;
        let mut addrs = BTreeMap::new();
        for (id, listener) in (1..).zip(&listeners) {
            addrs.insert(id, listener.local_addr()?.to_string());
        }
        drop(listeners);
        let (program, dir) = (program.into(), dir.to_path_buf());
        let mut cluster =
            Cluster { program, dir, groups, snapshot_every, tick_ms, addrs, nodes: BTreeMap::new() };
        (1..=3).try_for_each(|id| cluster.bootstrap_and_start(id))?;
        for node in cluster.nodes.values_mut() {
            node.answer()?;
        }
        Ok(cluster)
    }

    fn command(&self, name: &str, id: u64) -> Command {
        let mut command = Command::new(&self.program);
        command
            .arg(name)
            .args([id, self.groups, self.snapshot_every].map(|number| number.to_string()))
            .arg(self.dir.join(id.to_string()))
            .args(self.addrs.iter().map(|(id, addr)| format!("{id}={addr}")))
            .envs(self.tick_ms.map(|tick| ("TICK_MS", tick.to_string())));
        command
    }

    fn bootstrap_and_start(&mut self, id: u64) -> io::Result<()> {
        if !self.command("bootstrap", id).status()?.success() {
            return Err(io::Error::other(format!("can't bootstrap node {id}")));
        }
        self.start_node(id)
    }

    /// Starts a node again. Its first answer says that all of its groups have started. If it has lost its
    /// disk, it gets the data from the others.
    ///
    /// # Errors
    /// Returns an error if the program can't be started.
    pub fn start_node(&mut self, id: u64) -> io::Result<()> {
        let mut process = self
            .command("start", id)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        // Unlike an inherited stream, this reaches the terminal of a test only if it fails.
        let log = BufReader::new(process.stderr.take().ok_or(io::ErrorKind::BrokenPipe)?);
        std::thread::spawn(|| log.lines().map_while(Result::ok).for_each(|line| eprintln!("{line}")));
        let answers = process.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        self.nodes.insert(id, Node { process, answers: BufReader::new(answers) });
        Ok(())
    }

    /// Sends a command to all nodes at the same time. Returns their answers.
    ///
    /// # Errors
    /// Returns an error if a node has ended.
    pub fn ask_all(&mut self, command: &str) -> io::Result<Vec<String>> {
        self.nodes.values_mut().try_for_each(|node| node.send(command))?;
        self.nodes.values_mut().map(Node::answer).collect()
    }
}
