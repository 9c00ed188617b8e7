//! Runs nodes in processes of their own, for the tests and the benchmarks.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::{Duration, Instant};

use tempfile::TempDir;

/// The response to a line that starts with `once`.
pub(crate) struct Response {
    process: u32,
    client: usize,
    pub(crate) text: String,
}

pub(crate) struct Node {
    pub(crate) process: Child,
    pub(crate) responses: Receiver<String>,
}

impl Node {
    pub(crate) fn send(&self, line: &str) {
        self.process.stdin.as_ref().unwrap().write_all(format!("{line}\n").as_bytes()).unwrap();
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // This sends SIGKILL.
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

struct Client {
    /// The number of acknowledged writes.
    acknowledged: u64,
    /// The process that has the client's next write, if one is in flight.
    process: Option<u32>,
}

/// A cluster, and clients that each write one command after the other.
pub(crate) struct Cluster {
    pub(crate) nodes: BTreeMap<u64, Node>,
    addrs: BTreeMap<u64, String>,
    directory: TempDir,
    /// The limit on each process's data segment, which includes the heap and the stacks of threads.
    memory_kib: Option<u64>,
    /// The longest time to wait for anything.
    patience: Duration,
    clients: Vec<Client>,
    sent: usize,
    pub(crate) responses: (Sender<Response>, Receiver<Response>),
}

impl Cluster {
    /// Starts nodes 1 to 3, and waits until the cluster can lose one.
    pub(crate) fn start(directory: TempDir, memory_kib: Option<u64>, patience: Duration) -> Cluster {
        let (nodes, clients, responses) = (BTreeMap::new(), Vec::new(), mpsc::channel());
        let addrs = cases::addresses::free(4).into_iter().collect();
        let mut cluster =
            Cluster { nodes, addrs, directory, memory_kib, patience, clients, sent: 0, responses };
        for id in 1..=3 {
            let mut command = Command::new(env!("CARGO_BIN_EXE_raft-example-sqlite"));
            command.args(["bootstrap", &id.to_string()]).arg(cluster.directory(id));
            command.args(cluster.addrs.range(..=3).map(|(id, addr)| format!("{id}={addr}")));
            assert!(command.stderr(cases::captured::output()).status().unwrap().success());
            cluster.start_node(id);
        }
        cluster.ask(1, "ready");
        cluster
    }

    pub(crate) fn directory(&self, id: u64) -> PathBuf {
        self.directory.path().join(id.to_string())
    }

    /// Starts a node, and waits until it has opened its files.
    pub(crate) fn start_node(&mut self, id: u64) {
        let members = self.addrs.range(..=id.max(3)).map(|(id, addr)| format!("{id}={addr}"));
        let limit = self.memory_kib.map(|kib| format!("ulimit -d {kib} && ")).unwrap_or_default();
        let mut process = Command::new("sh")
            .args(["-c", &format!(r#"{limit}exec "$0" "$@""#)])
            .args([env!("CARGO_BIN_EXE_raft-example-sqlite"), "start", &id.to_string()])
            .arg(self.directory(id))
            .args(members)
            // Each thread's stack counts towards the limit, so their number must not depend on the machine.
            .env("TOKIO_WORKER_THREADS", "2")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(cases::captured::output())
            .spawn()
            .unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        let ((sender, responses), clients) = (mpsc::channel(), self.responses.0.clone());
        let process_id = process.id();
        thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                match line.strip_prefix("client ").and_then(|rest| rest.split_once(": ")) {
                    Some((client, text)) => {
                        let client = client.parse::<usize>().unwrap() - 1;
                        _ = clients.send(Response { process: process_id, client, text: text.to_owned() });
                    }
                    None => _ = sender.send(line),
                }
            }
        });
        self.nodes.insert(id, Node { process, responses });
        self.await_start(id);
    }

    /// Waits until a node reports that it has started.
    pub(crate) fn await_start(&self, id: u64) {
        let line = self.nodes[&id].responses.recv_timeout(self.patience).unwrap();
        assert_eq!(line, format!("node {id} is running"));
    }

    /// Kills a node. Its clients will repeat their writes on other nodes.
    pub(crate) fn kill(&mut self, id: u64) {
        let killed = self.nodes.remove(&id).unwrap().process.id();
        self.clients.iter_mut().for_each(|client| _ = client.process.take_if(|process| *process == killed));
    }

    /// Makes node 4 a voter, while `clients` clients continue to write.
    pub(crate) fn add_node(&mut self, clients: usize, sql: impl Fn(usize, u64) -> String) {
        let (start, add) = (Instant::now(), format!("add 4 {}", self.addrs[&4]));
        // This node reads no further line until it has responded, so the clients must use the others.
        let asked = self.nodes.remove(&1).unwrap();
        asked.send(&add);
        loop {
            assert!(start.elapsed() < self.patience, "node 4 doesn't catch up");
            match asked.responses.try_recv() {
                Ok(response) if response.starts_with("voters") => break,
                Ok(response) => {
                    eprintln!("{add}: {response}");
                    asked.send(&add);
                }
                Err(_) => self.write(clients, 1, &sql),
            }
        }
        self.nodes.insert(1, asked);
    }

    /// Sends a line until the response isn't an error, and returns the response.
    pub(crate) fn ask(&self, id: u64, line: &str) -> String {
        let start = Instant::now();
        loop {
            self.nodes[&id].send(line);
            let response = self.nodes[&id].responses.recv_timeout(self.patience).unwrap();
            if !response.starts_with("error") {
                return response;
            }
            assert!(start.elapsed() < self.patience, "{line}: {response}");
        }
    }

    /// Lets `clients` clients write on all nodes in turn, until `writes` more writes are acknowledged. Others
    /// stay in flight. `sql` takes the client and the serial number, and must return the serial number.
    pub(crate) fn write(&mut self, clients: usize, writes: u64, sql: impl Fn(usize, u64) -> String) {
        self.clients
            .resize_with(clients.max(self.clients.len()), || Client { acknowledged: 0, process: None });
        for _ in 0..writes {
            self.acknowledge_one(clients, &sql);
        }
    }

    /// Waits for all writes in flight, and returns each client's number of writes. Call `write` after a kill.
    pub(crate) fn finish(&mut self, sql: impl Fn(usize, u64) -> String) -> Vec<u64> {
        while self.clients.iter().any(|client| client.process.is_some()) {
            self.acknowledge_one(0, &sql);
        }
        self.clients.iter().map(|client| client.acknowledged).collect()
    }

    fn send_write(&mut self, client: usize, sql: impl Fn(usize, u64) -> String) {
        self.sent += 1;
        let id = *self.nodes.keys().nth(self.sent % self.nodes.len()).unwrap();
        let serial = self.clients[client].acknowledged + 1;
        self.nodes[&id].send(&format!("once {} {serial} 0 {};", client + 1, sql(client, serial)));
        self.clients[client].process = Some(self.nodes[&id].process.id());
    }

    /// Gives each of the first `clients` clients a write, and waits until any write is acknowledged.
    fn acknowledge_one(&mut self, clients: usize, sql: &impl Fn(usize, u64) -> String) {
        let start = Instant::now();
        for client in 0..clients {
            if self.clients[client].process.is_none() {
                self.send_write(client, sql);
            }
        }
        loop {
            let Response { process, client, text: response } =
                self.responses.1.recv_timeout(self.patience).unwrap();
            if self.clients[client].process != Some(process) {
                continue;
            }
            if response.starts_with("error") {
                assert!(start.elapsed() < self.patience, "{response}");
                self.send_write(client, sql);
                continue;
            }
            let acknowledged = self.clients[client].acknowledged + 1;
            assert_eq!(response, format!("[[{acknowledged}]]"));
            self.clients[client] = Client { acknowledged, process: None };
            return;
        }
    }
}
