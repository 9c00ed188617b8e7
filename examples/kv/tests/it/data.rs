//! Tests the commands that read and write data.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::ffi::OsStrExt;
use std::process::Stdio;
use std::sync::mpsc::{Receiver, channel};
use std::time::Instant;

use serde_json::{Value, json};

use crate::harness::{Cluster, free_addr, program, wait_until};
use crate::output::Run;

#[test]
fn data_is_written_read_and_listed_from_the_command_line() {
    let cluster = Cluster::start(1, &[]);
    let node = &cluster.nodes[0];
    let run = |arguments: &[&str]| node.command(arguments).succeeds();
    assert_eq!(run(&["put", "a b/ü?", "two words"]), "");
    assert_eq!(run(&["get", "a b/ü?"]), "two words");
    // A value from standard input can have any bytes, and a program gets exactly these.
    let mut put = node
        .command(&["put", "raw"])
        .stdin(Stdio::piped())
        .stderr(cases::captured::output())
        .spawn()
        .unwrap();
    put.stdin.take().unwrap().write_all(b"\0\xff\n").unwrap();
    assert!(put.wait().unwrap().success());
    assert_eq!(node.command(&["get", "raw", "--consistency", "stale"]).output().unwrap().stdout, b"\0\xff\n");

    node.command(&["put", "raw", "1", "--expect-absent"]).reports(3, "expected state");
    node.command(&["delete", "raw", "--expect", "1"]).reports(3, "expected state");
    assert_eq!(run(&["put", "new", "1", "--expect-absent"]), "");
    assert_eq!(run(&["put", "new", "2", "--expect", "1"]), "");
    assert_eq!(run(&["list"]), "a b/ü?\nnew\nraw\n");
    assert_eq!(run(&["list", "a b"]), "a b/ü?\n");

    assert_eq!(run(&["delete", "raw"]), "");
    node.command(&["delete", "raw"]).reports(3, "there is no such key");
    node.command(&["get", "raw"]).reports(3, "there is no such key");
}

#[test]
fn programs_get_one_json_object_from_each_command() {
    let cluster = Cluster::start(1, &[]);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("backup").to_str().unwrap().to_owned();
    let json = |arguments: &[&str]| {
        let output = cluster.nodes[0].command(arguments).arg("--json").run();
        serde_json::from_str(&output.stdout).unwrap_or_else(|error| panic!("{arguments:?}: {error}"))
    };
    let put: Value = json(&["put", "key", "value"]);
    assert_eq!(json(&["get", "key"]), json!({ "key": "key", "value": "value", "modified": put["index"] }));
    cluster.nodes[0].put("/kv/%FF", "\0").unwrap();
    assert_eq!(json(&["get", "none"]), json!({ "error": "there is no such key" }));
    let keys = json(&["list"]);
    assert_eq!((&keys["keys"][0]["key"], &keys["keys"][1]["key_base64"]), (&json!("key"), &json!("/w==")));
    for (arguments, field, expected) in [
        (&["backup", &file][..], "keys", json!(2)),
        (&["restore", &file, "--merge"], "keys", json!(2)),
        (&["health"], "status", json!("ok")),
        (&["health", "--ready"], "status", json!("ok")),
        (&["member", "list"], "leader", json!(1)),
        (&["log-level"], "level", json!("info")),
        (&["log-level", "debug"], "level", json!("debug")),
    ] {
        assert_eq!(json(arguments)[field], expected, "{arguments:?}");
    }
    assert_eq!(json(&["status"])["nodes"][0]["status"]["role"], "leader");
    assert!(json(&["transfer", "7"])["error"].is_string());
    assert!(json(&["member", "remove", "--id", "1"])["error"].is_string());
}

/// The last step is the way back from the loss of a majority: a backup of what a survivor has, and a new
/// cluster.
#[test]
fn a_backup_moves_all_data_to_another_cluster() {
    let mut old = Cluster::start(3, &[]);
    let keys: Vec<String> = (0..200).map(|number| format!("{number:03}/%00%FF")).collect();
    for key in &keys {
        old.nodes[0].write(&format!("/kv/{key}"), key.repeat(100));
    }
    let directory = tempfile::tempdir().unwrap();
    let file = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    let (first, last) = (file("first"), file("last"));
    let saved = old.nodes[0].command(&["backup", &first]).succeeds();
    assert!(saved.starts_with("saved 200 keys"), "{saved}");

    let new = Cluster::start(1, &[]);

    assert_eq!(new.nodes[0].command(&["restore", &first]).succeeds(), "restored 200 keys\n");
    for key in &keys {
        assert_eq!(new.nodes[0].get(&format!("/kv/{key}")).unwrap().text(), key.repeat(100));
    }
    assert_eq!(new.nodes[0].get("/kv").unwrap().json()["keys"].as_array().unwrap().len(), 200);

    old.nodes[1].kill();
    old.nodes[2].kill();
    wait_until("the last node has noticed", || old.nodes[0].get("/health").unwrap().status == 503);
    old.nodes[0].command(&["backup", &last]).reports(4, "can't be served");
    let saved = old.nodes[0].command(&["backup", &last, "--stale"]).succeeds();
    assert!(saved.contains("Acknowledged writes can be missing"), "{saved}");
    assert_eq!(new.nodes[0].command(&["restore", &last, "--merge"]).succeeds(), "restored 200 keys\n");
}

/// Starts a server that says that it is healthy, and has this answer to anything else. Returns its address
/// and the first line of each request.
fn mock(answer: &'static str) -> (SocketAddr, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (addr, (sender, requests)) = (listener.local_addr().unwrap(), channel());
    std::thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            let sender = sender.clone();
            std::thread::spawn(move || {
                let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
                while let Some(first) = lines.next() {
                    // The rest of the head. A body has no line end, so it stays unread.
                    lines.by_ref().take_while(|line| !line.is_empty()).for_each(drop);
                    let is_probe = first.starts_with("GET /health");
                    let answer =
                        if is_probe { "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n" } else { answer };
                    // The client may have gone.
                    let _ = (&stream).write_all(answer.as_bytes());
                    if sender.send(first).is_err() {
                        return;
                    }
                }
            });
        }
    });
    (addr, requests)
}

#[test]
fn a_frozen_server_does_not_stop_a_client_that_knows_others() {
    let mut cluster = Cluster::steady(3, &[]);
    let (live, frozen) = (cluster.nodes[0].http, 1);
    cluster.nodes[frozen].pause();
    let urls = format!("http://{}, http://{}, http://{live},", free_addr(), cluster.nodes[frozen].http);
    let run = |arguments: &[&str]| {
        let start = Instant::now();
        let output = program().env("RAFT_KV_URL", &urls).args(arguments).succeeds();
        // Less than the time that the client gives a single server.
        assert!(start.elapsed().as_secs() < 8, "{arguments:?}");
        output
    };
    run(&["put", "k", "v"]);
    assert_eq!(run(&["get", "k"]), "v");
    assert_eq!(run(&["list"]), "k\n");
    assert!(run(&["status"]).contains("doesn't respond"));
}

#[test]
fn a_change_of_unknown_outcome_is_not_repeated() {
    let cluster = Cluster::start(1, &[]);
    let (mute, requests) = mock("");
    let urls = format!("http://{mute},http://{}", cluster.nodes[0].http);
    cluster.nodes[0].write("/kv/k", "old");
    // Both commands wait for their whole timeout, so they run side by side.
    std::thread::scope(|scope| {
        scope.spawn(|| program().args(["put", "k", "v", "--url", &urls]).reports(5, "may have taken effect"));
        // A read has no effect, so it is repeated.
        assert_eq!(program().args(["get", "k", "--url", &urls]).succeeds(), "old");
    });
    let requests: Vec<String> = requests.try_iter().collect();
    assert_eq!(requests.iter().filter(|line| line.starts_with("PUT")).count(), 1);
    assert!(requests.iter().any(|line| line.starts_with("GET /kv/k")));
    assert_eq!(cluster.nodes[0].get("/kv/k").unwrap().text(), "old");
}

#[test]
fn an_answer_of_a_proxy_does_not_tell_the_outcome() {
    for (answer, codes) in [
        ("HTTP/1.1 502 Bad Gateway\r\ncontent-length: 4\r\n\r\noops", [5, 4]),
        ("HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\n\r\n", [5, 4]),
        ("HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\n\r\n", [1, 1]),
    ] {
        // The mock closes its connections when its requests aren't received any more.
        let (proxy, _requests) = mock(answer);
        let url = format!("http://{proxy}");
        for (arguments, code) in [&["put", "k", "v"][..], &["get", "k"]].into_iter().zip(codes) {
            program().args(arguments).args(["--url", &url]).reports(code, "from a proxy");
        }
    }
    // Another server can answer a read.
    let (proxy, _first) = mock("HTTP/1.1 502 Bad Gateway\r\ncontent-length: 0\r\n\r\n");
    let (node, _second) = mock("HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\nv");
    assert_eq!(program().args(["get", "k", "--url", &format!("{proxy},{node}")]).succeeds(), "v");
    // A node that has too many clients tells the outcome, so another one can carry out the change.
    let busy = "HTTP/1.1 503 Service Unavailable\r\nx-raft-outcome: none\r\ncontent-length: 0\r\n\r\n";
    let (busy, _third) = mock(busy);
    program().args(["put", "k", "v", "--url", &format!("{busy},{node}")]).succeeds();
}

#[test]
fn a_request_that_no_server_accepts_is_not_sent() {
    let (server, requests) = mock("");
    let long = "x".repeat(70_000);
    for arguments in [&["put", "k", "v", "--expect", &long][..], &["get", &long]] {
        program().args(arguments).args(["--url", &server.to_string()]).reports(2, "too long");
    }
    assert!(requests.try_iter().next().is_none());
}

#[test]
fn a_port_for_other_nodes_is_recognised() {
    let cluster = Cluster::start(1, &[]);
    let url = format!("http://{}", cluster.nodes[0].raft);
    for arguments in [&["get", "k"][..], &["put", "k", "v"], &["status"]] {
        program().args(arguments).args(["--url", &url]).reports(4, "Is this the HTTP address of a node");
    }
}

#[test]
fn keys_and_values_can_be_numbers_and_any_bytes() {
    let cluster = Cluster::start(1, &[]);
    let run = |arguments: &[&[u8]]| {
        let arguments = arguments.iter().map(|argument| OsStr::from_bytes(argument));
        let url = format!("http://{}", cluster.nodes[0].http);
        let output = program().args(arguments).args(["--url", &url]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        output.stdout
    };
    run(&[b"put", b"temperature", b"-5"]);
    run(&[b"put", b"temperature", b"-7.5", b"--expect", b"-5"]);
    assert_eq!(run(&[b"get", b"temperature"]), b"-7.5");
    run(&[b"delete", b"temperature"]);

    run(&[b"put", b"\xff\n", b"\xfe"]);
    assert_eq!(run(&[b"list", b"\xff"]), b"\xff\n\n");
    assert_eq!(run(&[b"get", b"\xff\n"]), b"\xfe");
    cluster.nodes[0].put("/kv/%00", "null").unwrap();
    let listed: Value = serde_json::from_slice(&run(&[b"list", b"--json"])).unwrap();
    assert_eq!(listed["keys"][1]["key_base64"], "/wo=");
    run(&[b"delete", b"--key-base64", b"/wo="]);
    assert_eq!(run(&[b"get", b"--key-base64", b"AA=="]), b"null");
    assert_eq!(run(&[b"list"]), b"\0\n");
}

/// The first lines of a long output are enough for `head`.
#[test]
fn nobody_needs_to_read_the_output() {
    let cluster = Cluster::start(1, &[]);
    let dir = tempfile::tempdir().unwrap();
    cluster.nodes[0].put("/kv/k", "v").unwrap();
    let url = format!("http://{}", cluster.nodes[0].http);
    let certificates = dir.path().join("certificates").display().to_string();
    let closed = |arguments: &[&str]| {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = program();
        command.args(arguments).env("RAFT_KV_URL", &url).stdin(Stdio::null());
        command.stdout(writer.try_clone().unwrap()).stderr(writer).status().unwrap().code()
    };
    for arguments in [
        &["get", "k"][..],
        &["list"],
        &["list", "--json"],
        &["put", "k", "v", "--json"],
        &["status"],
        &["status", "--watch"],
        &["watch"],
        &["watch", "--json"],
        &["health"],
        &["metrics"],
        &["member", "list"],
        &["fault"],
        &["log-level"],
        &["completions", "bash"],
        &["certificates", &certificates, "1"],
        &["--help"],
    ] {
        assert_eq!(closed(arguments), Some(0), "{arguments:?}");
    }
    assert_eq!(closed(&["get", "none"]), Some(3));
}
