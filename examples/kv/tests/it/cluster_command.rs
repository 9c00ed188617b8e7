//! Tests `raft-kv cluster` the way a new user runs it.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, channel};

use crate::curl::Curl;
use crate::harness::{LONG, program, request, signal, wait_for, wait_until};
use crate::output::Run;

/// The running command and its output.
pub(crate) struct Command {
    child: Child,
    lines: Receiver<String>,
    printed: Vec<String>,
}

impl Command {
    pub(crate) fn start(dir: &Path) -> Command {
        Command::of_user(dir, dir)
    }

    /// Starts the cluster of a user whose programs keep their state in `home`.
    fn of_user(home: &Path, dir: &Path) -> Command {
        let mut command = Command::spawn(home, dir);
        command.wait_for_line("Ctrl-C stops them all");
        command
    }

    /// Starts the cluster, and doesn't wait for it.
    fn spawn(home: &Path, dir: &Path) -> Command {
        let mut child = program()
            .env("XDG_STATE_HOME", home)
            .args(["cluster", "--base-port", "0", "--tick-ms", "40", "--data-dir"])
            .arg(dir)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(cases::captured::output())
            .spawn()
            .unwrap();
        let stdout = BufReader::new(child.stdout.take().unwrap());
        let (sender, lines) = channel();
        std::thread::spawn(move || {
            stdout.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Command { child, lines, printed: Vec::new() }
    }

    fn wait_for_line(&mut self, part: &str) -> String {
        loop {
            let line = self
                .lines
                .recv_timeout(LONG)
                .unwrap_or_else(|_| panic!("timed out waiting for `{part}`: {:?}", self.printed));
            self.printed.push(line.clone());
            if line.contains(part) {
                return line;
            }
        }
    }

    /// Returns the address of the page.
    pub(crate) fn page(&self) -> SocketAddr {
        let page = |line: &String| line.trim().strip_prefix("http://")?.strip_suffix('/')?.parse().ok();
        self.printed.iter().find_map(page).unwrap()
    }

    /// Returns the id, client address and process id of each node, as printed.
    pub(crate) fn nodes(&self) -> Vec<(u64, SocketAddr, u32)> {
        let node = |line: &String| {
            let words: Vec<&str> = line.split_whitespace().collect();
            let ["node", id, http, "raft", _, "pid", pid] = words[..] else { return None };
            Some((id.parse().ok()?, http.strip_prefix("http://")?.parse().ok()?, pid.parse().ok()?))
        };
        self.printed.iter().filter_map(node).collect()
    }
}

impl Drop for Command {
    fn drop(&mut self) {
        // Stops the servers, too. Their data can be deleted afterwards.
        if matches!(self.child.try_wait(), Ok(None)) {
            signal("INT", self.child.id());
        }
        let _ = self.child.wait();
    }
}

fn wait_until_stopped(nodes: &[(u64, SocketAddr, u32)]) {
    for (id, http, _) in nodes {
        wait_until(&format!("node {id} has stopped"), || request(*http, "GET", "/health", &[], b"").is_err());
    }
}

#[test]
fn the_port_of_the_page_is_held_while_the_nodes_elect_a_leader() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::spawn(dir.path(), dir.path());
    let layout = wait_for("the ports are chosen", || std::fs::read(dir.path().join("cluster.json")).ok());
    let layout: serde_json::Value = serde_json::from_slice(&layout).unwrap();
    wait_until("a node starts", || dir.path().join("node-1").exists());
    let taken = std::net::TcpListener::bind(layout["page"].as_str().unwrap()).unwrap_err();
    assert_eq!(taken.kind(), std::io::ErrorKind::AddrInUse);
    command.wait_for_line("Ctrl-C stops them all");
}

/// A second cluster chooses its ports with sockets that don't allow the reuse of addresses.
#[cfg(target_os = "linux")]
#[test]
fn the_ports_of_a_node_are_reserved_while_it_is_down() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::start(dir.path());
    signal("KILL", command.nodes()[0].2);
    command.wait_for_line("node 1 was killed");
    let layout = std::fs::read(dir.path().join("cluster.json")).unwrap();
    let layout: serde_json::Value = serde_json::from_slice(&layout).unwrap();
    // This port has had no connections, which would keep it, too.
    let addr = layout["nodes"][0]["etcd"].as_str().unwrap().parse().unwrap();
    let taken = tokio::net::TcpSocket::new_v4().unwrap().bind(addr).unwrap_err();
    assert_eq!(taken.kind(), std::io::ErrorKind::AddrInUse);
}

#[test]
fn it_serves_reports_a_killed_node_and_can_be_restarted() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::start(dir.path());
    let nodes = command.nodes();
    assert_eq!(nodes.len(), 3);
    let curls: Vec<Curl> = command.printed.iter().filter_map(|line| Curl::parse(line.trim())).collect();
    assert_eq!(curls.len(), 7);
    for curl in curls {
        curl.succeeds(curl.addr);
    }
    // This must work although the program isn't installed.
    let put = command.printed.iter().find(|line| line.ends_with("put greeting hello")).unwrap();
    let put = std::process::Command::new("sh").args(["-c", put]).env("XDG_STATE_HOME", dir.path()).status();
    assert!(put.unwrap().success());
    assert_eq!(request(nodes[0].1, "PUT", "/kv/k", &[], b"v").unwrap().status, 204);

    // A second cluster on the same data directory is rejected, even though its ports would differ.
    let reason = "another cluster is running on the data directory";
    program().args(["cluster", "--data-dir"]).arg(dir.path()).reports(2, reason);

    signal("KILL", nodes[2].2);
    let line = command.wait_for_line("node 3 was killed by signal 9");
    assert!(line.contains("2 of 3 are left"), "{line}");
    command.wait_for_line("raft-kv start --id 3");
    let patient = [("x-raft-timeout-ms", "30000")];
    assert_eq!(request(nodes[1].1, "PUT", "/kv/k2", &patient, b"v2").unwrap().status, 204);

    signal("INT", command.child.id());
    command.wait_for_line("all stopped");
    let status = wait_for("it ends", || command.child.try_wait().unwrap());
    assert!(status.success());
    wait_until_stopped(&nodes);

    let reason = "of a cluster of 3 nodes, not 5";
    program().args(["cluster", "--nodes", "5", "--data-dir"]).arg(dir.path()).reports(2, reason);

    let mut command = Command::start(dir.path());
    let again = command.nodes();
    let places =
        |nodes: &[(u64, SocketAddr, u32)]| nodes.iter().map(|(id, http, _)| (*id, *http)).collect::<Vec<_>>();
    assert_eq!(places(&again), places(&nodes), "the same ports");
    for (key, value) in [("k", "v"), ("k2", "v2")] {
        for (_, http, _) in &again {
            let read = request(*http, "GET", &format!("/kv/{key}"), &patient, b"").unwrap();
            assert_eq!(read.text(), value);
        }
    }

    // The servers stop even if the command is killed.
    command.child.kill().unwrap();
    wait_until_stopped(&again);
}

#[test]
fn it_says_that_two_erased_disks_stop_the_cluster_for_good() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::start(dir.path());
    let page = command.page();
    let inject = |action: &str, node: u64| {
        let body = format!(r#"{{"do": "{action}", "node": {node}}}"#);
        let json = [("content-type", "application/json")];
        assert_eq!(request(page, "POST", "/faults", &json, body.as_bytes()).unwrap().status, 200);
    };
    wait_until("all nodes have the data", || {
        request(page, "GET", "/cluster/health", &[], b"").unwrap().text().contains(r#""tolerance": 1"#)
    });
    inject("wipe", 1);
    assert!(command.wait_for_line("node 1 was killed").ends_with("2 of 3 are left: still a majority"));
    inject("wipe", 2);
    let line = command.wait_for_line("node 2 was killed");
    assert!(line.contains("stopped for good") && line.contains(dir.path().to_str().unwrap()), "{line}");
    inject("restart", 1);
    inject("restart", 2);
    inject("kill", 3);
    assert!(command.wait_for_line("node 3 was killed").contains("stopped for good"));
    inject("wipe", 3);
    assert!(command.wait_for_line("node 3 has lost its data").contains("stopped for good"));
    inject("wipe", 1);
    drop(command);
    program().args(["cluster", "--data-dir"]).arg(dir.path()).reports(1, "stopped for good");
}

#[test]
fn commands_find_it_whichever_nodes_are_down() {
    let dir = tempfile::tempdir().unwrap();
    let [home, first, second] = ["home", "first", "second"].map(|name| dir.path().join(name));
    let run = |arguments: &[&str]| {
        let output = program().env("XDG_STATE_HOME", &home).args(arguments).run();
        (output.code, output.text())
    };
    let done = |text: &str| (0, text.to_owned());
    let command = Command::of_user(&home, &first);
    assert_eq!(run(&["put", "k", "one"]), done(""));

    // Any node can be missing, and all of them can be.
    for id in ["1", "2", "3"] {
        for (order, back) in [("kill", "restart"), ("pause", "resume")] {
            assert_eq!(run(&["fault", order, id]).0, 0);
            wait_until("a write succeeds", || run(&["put", "k", id]).0 == 0);
            assert_eq!(run(&["get", "k"]), done(id));
            assert!(run(&["status"]).1.contains("leader"));
            assert_eq!(run(&["fault", back, id]).0, 0);
        }
    }
    for id in ["1", "2", "3"] {
        assert_eq!(run(&["fault", "kill", id]).0, 0);
    }
    let (code, text) = run(&["get", "k"]);
    let addrs: Vec<String> = command.nodes().iter().map(|node| node.1.to_string()).collect();
    assert!(code == 4 && text.contains(&addrs.join(", ")), "{code:?}: {text}");
    for id in ["1", "2", "3"] {
        assert_eq!(run(&["fault", "restart", id]).0, 0);
    }
    wait_until("a restarted node listens", || run(&["get", "k"]) == done("3"));
    // The order doesn't go to the node that it kills.
    let urls = addrs.join(",");
    assert_eq!(run(&["fault", "kill", "1", "--url", &urls]), done("killed node 1\n"));
    assert_eq!(run(&["fault", "restart", "1", "--url", &urls]), done("started node 1\n"));

    // The next cluster of this user says how to reach it, and follows when the first one has ended.
    let next = Command::of_user(&home, &second);
    let url = next.printed.iter().find_map(|line| line.trim().strip_prefix("export RAFT_KV_URL=")).unwrap();
    assert_eq!(run(&["put", "k", "two", "--url", url]), done(""));
    assert_eq!(run(&["get", "k"]), done("3"));
    drop(command);
    wait_until("commands find the next cluster", || run(&["get", "k"]) == done("two"));
}
