//! Runs the service in processes of its own, and does to it what operators and accidents do.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use tempfile::TempDir;

/// The longest time that a test waits for anything.
const LIMIT: Duration = Duration::from_secs(60);

/// Returns the service, or the build in `RAFT_SERVICE` under the program in `RAFT_EMULATOR`.
fn program() -> Command {
    let Some(service) = std::env::var_os("RAFT_SERVICE") else {
        return Command::new(env!("CARGO_BIN_EXE_raft-example-service"));
    };
    let mut command = Command::new(std::env::var_os("RAFT_EMULATOR").unwrap());
    command.arg(service);
    command
}

struct Node {
    process: Child,
    answers: Receiver<String>,
}

impl Node {
    fn ask(&mut self, line: &str) -> String {
        writeln!(self.process.stdin.as_ref().unwrap(), "{line}").unwrap();
        self.answers.recv_timeout(LIMIT).unwrap()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // On Unix this sends SIGKILL.
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

/// A cluster, and a client that increments its counter.
struct Service {
    dir: TempDir,
    addrs: BTreeMap<u64, String>,
    nodes: BTreeMap<u64, Node>,
    /// The number of increments that may have happened.
    attempts: u64,
    /// The last answer to an increment.
    count: u64,
}

impl Service {
    fn start(nodes: u64) -> Service {
        let (dir, addrs) =
            (tempfile::tempdir().unwrap(), cases::addresses::free(nodes).into_iter().collect());
        let mut service = Service { dir, addrs, nodes: BTreeMap::new(), attempts: 0, count: 0 };
        for id in 1..=nodes {
            assert!(service.command(id, "bootstrap").status().unwrap().success());
            service.start_node(id);
        }
        service.ask("ready");
        service
    }

    fn data_dir(&self, id: u64) -> PathBuf {
        self.dir.path().join(id.to_string())
    }

    fn command(&self, id: u64, verb: &str) -> Command {
        let mut command = program();
        command.stderr(cases::captured::output()).arg(verb).arg(id.to_string()).arg(self.data_dir(id));
        command.args(self.addrs.iter().map(|(id, addr)| format!("{id}={addr}")));
        command
    }

    fn start_node(&mut self, id: u64) {
        let mut process =
            self.command(id, "start").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        let (sender, answers) = mpsc::channel();
        thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        self.nodes.insert(id, Node { process, answers });
    }

    fn kill(&mut self, id: u64) {
        drop(self.nodes.remove(&id).unwrap());
    }

    /// Asks one node after the other until one doesn't return an error.
    fn ask(&mut self, line: &str) -> String {
        let start = Instant::now();
        loop {
            for node in self.nodes.values_mut() {
                self.attempts += u64::from(line == "+1");
                let answer = node.ask(line);
                if !answer.starts_with("error") {
                    return answer;
                }
                assert!(start.elapsed() < LIMIT, "{line}: {answer}");
            }
        }
    }

    /// Increments the counter, and checks that no increment is lost or counted twice.
    fn increment(&mut self, times: u64) {
        for _ in 0..times {
            let count = self.ask("+1").parse().unwrap();
            assert!(self.count < count && count <= self.attempts, "{} {count} {}", self.count, self.attempts);
            self.count = count;
        }
    }

    /// Checks that each node returns the current count.
    fn check(&mut self) {
        let ids: Vec<u64> = self.nodes.keys().copied().collect();
        for id in ids {
            let start = Instant::now();
            while self.nodes.get_mut(&id).unwrap().ask("get").parse() != Ok(self.count) {
                assert!(start.elapsed() < LIMIT, "node {id} doesn't have {}", self.count);
            }
        }
    }
}

#[test]
fn the_count_survives_the_kill_of_any_node() {
    let mut service = Service::start(3);
    service.increment(10);
    service.check();
    for id in [1, 2, 3, 1] {
        service.kill(id);
        // More than the entries that a node keeps before its snapshot, so the killed one needs a snapshot.
        service.increment(200);
        service.start_node(id);
        service.check();
    }
}

#[test]
fn a_line_without_a_verb_prints_the_usage() {
    let dir = tempfile::tempdir().unwrap();
    let output = program().args(["1", "data", "1=127.0.0.1:0"]).current_dir(&dir).output().unwrap();
    assert!(!output.status.success() && output.stderr.starts_with(b"error: usage: "), "{output:?}");
    assert!(!dir.path().join("data").exists());
}

#[test]
fn a_machine_is_replaced_and_all_addresses_change() {
    let mut service = Service::start(3);
    service.increment(10);
    service.addrs.insert(4, cases::addresses::free(1).remove(0).1);
    service.start_node(4);
    let add = format!("add 4 {}", service.addrs[&4]);
    for (request, voters) in [(add.as_str(), "voters: [1, 2, 3, 4]"), ("remove 2", "voters: [1, 3, 4]")] {
        let response = service.ask(request);
        assert!(response.ends_with(voters), "{response}");
    }
    service.kill(2);
    service.addrs.remove(&2);
    service.increment(10);
    service.check();

    let ids: Vec<u64> = service.nodes.keys().copied().collect();
    ids.iter().for_each(|id| service.kill(*id));
    service.addrs =
        ids.iter().copied().zip(cases::addresses::free(3).into_iter().map(|(_, addr)| addr)).collect();
    ids.iter().for_each(|id| service.start_node(*id));
    service.increment(10);
    service.check();
}

/// Node 3 lost its disk and came back. Then the power fails, and node 1 stays down. The others must form a
/// majority, although node 2 may not know yet that the new directory of node 3 was recorded.
#[test]
fn a_node_with_a_new_disk_counts_after_a_power_failure() {
    let mut service = Service::start(3);
    service.increment(10);
    service.check();
    service.kill(3);
    std::fs::remove_dir_all(service.data_dir(3)).unwrap();
    service.start_node(3);
    service.check();
    // Until node 3 has caught up, its answers decide nothing.
    let start = Instant::now();
    while !service.nodes.get_mut(&3).unwrap().ask("status").contains("standing full") {
        assert!(start.elapsed() < LIMIT, "node 3 doesn't catch up");
    }
    for id in [2, 3, 1] {
        service.kill(id);
    }
    service.start_node(2);
    service.start_node(3);
    service.increment(1);
    service.check();
}

#[test]
#[cfg(unix)]
fn a_node_that_loses_its_volume_while_it_runs_restarts_by_itself() {
    let mut service = Service::start(3);
    service.increment(10);
    // A request during the restart would get no response.
    let node = service.nodes.remove(&3).unwrap();
    std::fs::rename(service.data_dir(3), service.dir.path().join("volume")).unwrap();
    let start = Instant::now();
    while !service.data_dir(3).exists() {
        assert!(start.elapsed() < LIMIT, "node 3 doesn't restart");
        service.increment(1);
    }
    service.nodes.insert(3, node);
    service.increment(1);
    service.check();
}

#[test]
fn a_line_that_is_not_utf_8_gets_an_error_and_a_byte_order_mark_is_harmless() {
    let mut service = Service::start(1);
    let node = service.nodes.get_mut(&1).unwrap();
    node.process.stdin.as_ref().unwrap().write_all(b"\xeb").unwrap();
    assert!(node.ask("+1").starts_with("error: invalid utf-8"));
    assert_eq!(service.ask("\u{feff}get\r"), "0");
}
