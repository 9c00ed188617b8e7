//! Runs the three processes, and kills one of them.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use raft_core::{
    ConfState, Entries, Entry, HardState, Index, LogPosition, MemoryStorage, NodeId, Ready, Snapshot,
    Storage, Term,
};
use raft_example_counter::log::LogFile;

/// The longest time that a test waits for an answer.
const LIMIT: Duration = Duration::from_secs(60);

struct Node {
    process: Child,
    answers: Receiver<String>,
}

fn command(verb: &str, id: usize, directory: &Path, addresses: &[String]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raft-example-counter"));
    command.args([verb, &id.to_string()]).arg(directory).args(addresses);
    command
}

/// Creates the files of a new cluster.
fn bootstrap(directory: &Path, addresses: &[String]) {
    for id in 1..=addresses.len() {
        assert!(command("bootstrap", id, directory, addresses).status().unwrap().success());
    }
}

/// Runs a command that must fail, and returns its message.
fn refusal(mut command: Command) -> String {
    let output = command.output().unwrap();
    assert!(!output.status.success());
    String::from_utf8(output.stderr).unwrap()
}

impl Node {
    fn start(id: usize, directory: &Path, addresses: &[String]) -> Node {
        let mut process = command("start", id, directory, addresses)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(cases::captured::output())
            .spawn()
            .unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        let (sender, answers) = mpsc::channel();
        thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Node { process, answers }
    }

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

/// Counts up from `from` to `to` on the leader, and returns the leader's position in `nodes`.
fn count(nodes: &mut [Option<Node>], from: u64, to: u64) -> usize {
    let mut leader = nodes.iter().position(Option::is_some).unwrap();
    let mut next = from + 1;
    while next <= to {
        let answer = nodes[leader].as_mut().unwrap().ask("+1");
        if let Some(id) = answer.strip_prefix("node ").and_then(|rest| rest.split(' ').next()) {
            leader = id.parse::<usize>().unwrap() - 1;
        } else {
            assert_eq!(answer, next.to_string());
            next += 1;
        }
    }
    leader
}

#[test]
fn the_count_survives_a_killed_leader() {
    let directory = tempfile::tempdir().unwrap();
    let addresses: Vec<String> = cases::addresses::free(3).into_iter().map(|(_, addr)| addr).collect();
    bootstrap(directory.path(), &addresses);
    let start = |id: usize| Some(Node::start(id, directory.path(), &addresses));
    let mut nodes: Vec<Option<Node>> = (1..=3).map(start).collect();

    let killed = count(&mut nodes, 0, 20);
    // Any two nodes can continue without the third once each has caught up with the first leader.
    for node in nodes.iter_mut().flatten() {
        assert_eq!(node.ask("get"), "20");
    }
    nodes[killed] = None;
    // A read is answered only when there is a leader again.
    assert_eq!(nodes.iter_mut().flatten().next().unwrap().ask("get"), "20");
    // The others drop the entries that the killed node lacks, so it will need a snapshot.
    count(&mut nodes, 20, 250);
    nodes[killed] = start(killed + 1);
    for node in nodes.iter_mut().flatten() {
        assert_eq!(node.ask("get"), "250");
    }
}

#[test]
fn a_node_that_lost_its_file_joins_instead_of_bootstrapping() {
    let directory = tempfile::tempdir().unwrap();
    let addresses: Vec<String> = cases::addresses::free(3).into_iter().map(|(_, addr)| addr).collect();
    bootstrap(directory.path(), &addresses);
    let start = |id: usize| Some(Node::start(id, directory.path(), &addresses));
    let mut nodes: Vec<Option<Node>> = (1..=3).map(start).collect();
    count(&mut nodes, 0, 5);
    for node in nodes.iter_mut().flatten() {
        assert_eq!(node.ask("get"), "5");
    }

    nodes[0] = None;
    std::fs::remove_file(directory.path().join("1.log")).unwrap();
    nodes[0] = start(1);
    assert_eq!(nodes[0].as_mut().unwrap().ask("get"), "5");

    // The log is short, so only a node that starts without members gets a snapshot.
    nodes[0] = None;
    let mut storage = MemoryStorage::joining();
    LogFile::open(directory.path().to_owned(), "1.log".to_owned(), &mut storage).unwrap();
    assert!(storage.first_index().unwrap().get() > 1);
}

#[test]
fn a_node_that_lost_its_file_finds_a_leader_that_joined_later() {
    let directory = tempfile::tempdir().unwrap();
    let addresses: Vec<String> = cases::addresses::free(4).into_iter().map(|(_, addr)| addr).collect();
    bootstrap(directory.path(), &addresses[..3]);
    let start = |id: usize| Some(Node::start(id, directory.path(), &addresses[..id.max(3)]));
    let mut nodes: Vec<Option<Node>> = (1..=3).map(start).collect();
    let all_have = |nodes: &mut [Option<Node>], total: u64| {
        nodes.iter_mut().flatten().for_each(|node| assert_eq!(node.ask("get"), total.to_string()));
    };
    let (mut leader, mut total) = (count(&mut nodes, 0, 1), 1);
    all_have(&mut nodes, total);
    nodes.push(start(4));
    assert_eq!(nodes[leader].as_mut().unwrap().ask(&format!("add 4 {}\nget", addresses[3])), "1");
    while leader != 3 {
        assert!(total < 100, "node 4 is never elected");
        all_have(&mut nodes, total);
        nodes[leader] = None;
        nodes[leader] = start(leader + 1);
        all_have(&mut nodes, total);
        (leader, total) = (count(&mut nodes, total, total + 1), total + 1);
    }

    nodes[0] = None;
    std::fs::remove_file(directory.path().join("1.log")).unwrap();
    nodes[0] = start(1);
    all_have(&mut nodes, total);
}

#[test]
fn only_a_bootstrap_creates_a_cluster_and_only_once() {
    let directory = tempfile::tempdir().unwrap();
    let (path, addresses) = (directory.path(), [cases::addresses::free(1).remove(0).1]);
    assert!(refusal(command("1", 1, path, &addresses)).contains("usage"));

    let mut early = Node::start(1, path, &addresses);
    assert_eq!(early.ask("help"), "type +1 or get");
    assert!(refusal(command("bootstrap", 1, path, &addresses)).contains("can't listen"));
    drop(early);

    // This would be refused if the start had created a cluster.
    bootstrap(path, &addresses);
    for count in ["1", "2"] {
        let before = std::fs::read(path.join("1.log")).unwrap();
        assert!(refusal(command("bootstrap", 1, path, &addresses)).contains("just start this node"));
        assert_eq!(std::fs::read(path.join("1.log")).unwrap(), before);
        assert_eq!(Node::start(1, path, &addresses).ask("+1"), count);
    }
}

#[test]
fn files_without_members_and_sessions_still_open() {
    let id = NodeId::new(1).unwrap();
    let position = LogPosition::new(Term::new(1), Index::new(1));
    let snapshot = Snapshot::new(position, ConfState::of_voters([id]), 7_u64.to_be_bytes().to_vec());
    for (snapshot, count) in [(None, "1"), (Some(snapshot), "7")] {
        let directory = tempfile::tempdir().unwrap();
        let mut ready = Ready::default();
        ready.snapshot = snapshot;
        ready.entries = [Entries::from([Entry::normal(position.term, position.index, "+1".into())])]
            .into_iter()
            .collect();
        ready.hard_state = Some(HardState { term: position.term, ..HardState::default() });
        let log =
            LogFile::open(directory.path().to_owned(), "1.log".to_owned(), &mut MemoryStorage::joining());
        log.unwrap().write(&ready).unwrap();
        assert_eq!(Node::start(1, directory.path(), &["127.0.0.1:0".to_owned()]).ask("get"), count);
    }
}

#[cfg(unix)]
#[test]
fn a_new_file_is_private() {
    let directory = tempfile::tempdir().unwrap();
    let file = raft_example_counter::files::Files::open(&directory.path().to_owned(), "log").unwrap();
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&file.metadata().unwrap()) & 0o077, 0);
}

#[test]
fn a_line_that_is_not_utf_8_gets_an_error_and_a_byte_order_mark_is_harmless() {
    let directory = tempfile::tempdir().unwrap();
    let addresses: Vec<String> = cases::addresses::free(1).into_iter().map(|(_, addr)| addr).collect();
    bootstrap(directory.path(), &addresses);
    let mut node = Node::start(1, directory.path(), &addresses);
    node.process.stdin.as_ref().unwrap().write_all(b"\xeb").unwrap();
    assert!(node.ask("+1").starts_with("invalid utf-8"));
    assert_eq!(node.ask("\u{feff}get\r"), "0");
}
