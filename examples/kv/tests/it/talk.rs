//! Follows the talk: starts nodes with its command line, one after the other.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::harness::{free_addr, program, request, signal, wait_until};
use crate::output::Run;

/// The working directory, and the HTTP and Raft address of each node.
struct Demo {
    dir: TempDir,
    addrs: [(SocketAddr, SocketAddr); 3],
}

/// A process, and the file with its output.
struct Terminal(Child, PathBuf);

impl Demo {
    fn new() -> Demo {
        Demo { dir: tempfile::tempdir().unwrap(), addrs: [(); 3].map(|()| (free_addr(), free_addr())) }
    }

    fn command(&self, id: usize) -> Command {
        let [(_, one), (_, two), (_, three)] = self.addrs;
        let (http, raft) = self.addrs[id - 1];
        let line = format!(
            "--http_addr={http} --raft_addr={raft} --raft_id={id} --raft_cluster=1/{one},2/{two},3/{three}"
        );
        let mut command = program();
        command.args(line.split(' ')).current_dir(&self.dir).env("RAFT_KV_TICK_MS", "40");
        command
    }

    fn start(&self, id: usize, options: &[&str]) -> Terminal {
        let (mut command, path) = (self.command(id), self.dir.path().join(format!("output-{id}")));
        command.args(options).env("RAFT_KV_STOP_ON_STDIN_EOF", "1").stdin(Stdio::piped());
        Terminal(
            command.stdout(File::create(&path).unwrap()).stderr(cases::captured::output()).spawn().unwrap(),
            path,
        )
    }

    fn wait_for_response(&self, id: usize, target: &str, expected: &str) {
        wait_until(target, || {
            request(self.addrs[id - 1].0, "GET", target, &[], b"")
                .is_ok_and(|it| it.text().contains(expected))
        });
    }
}

impl Terminal {
    fn wait_for(&self, text: &str) {
        wait_until(text, || fs::read_to_string(&self.1).unwrap().contains(text));
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn three_nodes_serve_set_and_get_and_explain_what_they_wait_for() {
    let demo = Demo::new();
    let first = demo.start(1, &[]);
    first.wait_for("To see the term grow, add --pre-vote=false");
    let second = demo.start(2, &[]);
    second.wait_for("node 3 can't be reached");
    second.wait_for("To let a majority begin, add --vouch");
    let third = demo.start(3, &[]);
    demo.wait_for_response(1, "/set?key=color&value=blue", "ok\n");
    for id in 1..=3 {
        demo.wait_for_response(id, "/get?key=color", "blue");
        assert!(demo.dir.path().join(format!("node/raft_{id}/log.jsonl")).exists());
    }
    // A shell cuts the URL off here, unless it is in quotes.
    demo.wait_for_response(1, "/set?key=color", "put the URL in quotes");

    demo.command(1).reports(2, "(--http_addr)");
    signal("HUP", first.0.id());
    let log = demo.dir.path().join("node/raft_1/log.jsonl");
    wait_until("a reload", || fs::read_to_string(&log).unwrap().contains("settings reloaded"));

    demo.wait_for_response(1, "/get?key=color&consistency=stale", "blue");
    drop((second, third));
    demo.wait_for_response(1, "/get?key=color&consistency=stale", "blue");
}

#[test]
fn the_named_options_give_the_elections_of_the_talk() {
    let (demo, options) = (Demo::new(), ["--pre-vote=false", "--vouch"]);
    let first = demo.start(1, &options);
    first.wait_for("term 2: node 1 is candidate");
    let _second = demo.start(2, &options);
    demo.wait_for_response(2, "/set?key=color&value=blue", "ok\n");
    demo.wait_for_response(1, "/get?key=color", "blue");
    let said = fs::read_to_string(&first.1).unwrap();
    assert!(!said.contains("--vouch") && !said.contains("--pre-vote"), "{said}");
}

#[test]
fn the_nodes_keep_their_data_when_restarted_and_a_wiped_one_joins() {
    let demo = Demo::new();
    let nodes = [1, 2, 3].map(|id| demo.start(id, &[]));
    demo.wait_for_response(1, "/set?key=color&value=blue", "ok\n");
    drop(nodes);
    let (_first, _second) = (demo.start(1, &[]), demo.start(2, &[]));
    let third = demo.start(3, &["--restored-copy=first"]);
    for id in 1..=3 {
        demo.wait_for_response(id, "/get?key=color", "blue");
    }
    drop(third);
    fs::remove_dir_all(demo.dir.path().join("node/raft_3")).unwrap();
    let _third = demo.start(3, &[]);
    demo.wait_for_response(3, "/get?key=color&consistency=stale", "blue");
    demo.wait_for_response(3, "/status", r#""standing": "full""#);
}

#[test]
fn a_voter_that_starts_after_the_others_have_vouched_joins_them() {
    let demo = Demo::new();
    let _majority = [1, 2].map(|id| demo.start(id, &["--vouch"]));
    demo.wait_for_response(1, "/set?key=color&value=blue", "ok\n");
    let _third = demo.start(3, &[]);
    demo.wait_for_response(3, "/get?key=color", "blue");
}

#[test]
fn a_node_that_a_member_refuses_says_why_instead_of_waiting_without_a_cluster() {
    let demo = Demo::new();
    let _mistaken = demo.start(1, &["--cluster-id=other"]);
    demo.wait_for_response(1, "/status", "standing");
    demo.command(2).reports(2, "may have one already, and responds");
}

#[test]
fn a_member_on_another_machine_is_refused() {
    let (http, raft) = (free_addr(), free_addr());
    let line =
        format!("--http_addr={http} --raft_addr={raft} --raft_id=1 --raft_cluster=1/{raft},2/192.0.2.2:1");
    program().args(line.split(' ')).arg("--check").reports(2, "`raft-kv bootstrap` once");
}
