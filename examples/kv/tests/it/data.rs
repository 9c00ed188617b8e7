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

/// Runs a command. Returns its standard output, or the exit code and the error message if it fails.
fn run(cluster: &Cluster, arguments: &[&str], input: &[u8]) -> Result<Vec<u8>, (i32, String)> {
    let url = format!("http://{}", cluster.nodes[0].http);
    let mut process = program()
        .args(arguments)
        .args(["--url", &url])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // The program may end without reading its input.
    let _ = process.stdin.take().unwrap().write_all(input);
    let output = process.wait_with_output().unwrap();
    match output.status.code() {
        Some(0) => Ok(output.stdout),
        code => Err((code.unwrap(), String::from_utf8(output.stderr).unwrap())),
    }
}

#[test]
fn data_is_written_read_and_listed_from_the_command_line() {
    let cluster = Cluster::start(1, &[]);
    let run = |arguments: &[&str], input: &[u8]| run(&cluster, arguments, input);
    let refused = |arguments: &[&str]| run(arguments, b"").unwrap_err();
    let done = || Ok(Vec::new());
    assert_eq!(run(&["put", "a b/ü?", "two words"], b""), done());
    assert_eq!(run(&["get", "a b/ü?"], b""), Ok(b"two words".to_vec()));
    // A value from standard input can have any bytes, and a program gets exactly these.
    assert_eq!(run(&["put", "raw"], b"\0\xff\n"), done());
    assert_eq!(run(&["get", "raw", "--consistency", "stale"], b""), Ok(b"\0\xff\n".to_vec()));

    for arguments in [&["put", "raw", "1", "--expect-absent"], &["delete", "raw", "--expect", "1"]] {
        let (code, text) = refused(arguments);
        assert!(code == 3 && text.contains("expected state"), "{code}: {text}");
    }
    assert_eq!(run(&["put", "new", "1", "--expect-absent"], b""), done());
    assert_eq!(run(&["put", "new", "2", "--expect", "1"], b""), done());

    assert_eq!(run(&["list"], b""), Ok("a b/ü?\nnew\nraw\n".into()));
    assert_eq!(run(&["list", "a b"], b""), Ok("a b/ü?\n".into()));
    assert_eq!(run(&["delete", "raw"], b""), done());
    for arguments in [["delete", "raw"], ["get", "raw"]] {
        let (code, text) = refused(&arguments);
        assert!(code == 3 && text.contains("there is no such key"), "{code}: {text}");
    }
}

#[test]
fn programs_get_one_json_object_from_each_command() {
    let cluster = Cluster::start(1, &[]);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("backup").to_str().unwrap().to_owned();
    let json = |arguments: &[&str]| {
        let url = format!("http://{}", cluster.nodes[0].http);
        let output = program().args(arguments).args(["--json", "--url", &url]).output().unwrap();
        serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{arguments:?}: {error}"))
    };
    let put: Value = json(&["put", "key", "value"]);
    assert_eq!(json(&["get", "key"]), json!({ "key": "key", "value": "value", "modified": put["index"] }));
    cluster.nodes[0].put("/kv/%FF", "\0").unwrap();
    assert_eq!(json(&["get", "none"]), json!({ "error": "there is no such key" }));
    let keys = json(&["list"]);
    assert_eq!((&keys["keys"][0]["key"], &keys["keys"][1]["key_base64"]), (&json!("key"), &json!("/w==")));
    for (arguments, field, expected) in [
        (&["backup", &file][..], "keys", json!(2)),
        (&["restore", &file, "--overwrite"], "keys", json!(2)),
        (&["health"], "status", json!("ok")),
        (&["health", "--ready"], "status", json!("ok")),
        (&["member", "list"], "leader", json!(1)),
        (&["log-level"], "level", json!("info")),
        (&["log-level", "debug"], "level", json!("debug")),
    ] {
        assert_eq!(json(arguments)[field], expected, "{arguments:?}");
    }
    assert_eq!(json(&["status"])["nodes"][0]["status"]["role"], "leader");
    assert!(json(&["transfer", "--to", "7"])["error"].is_string());
    assert!(json(&["member", "remove", "--id", "1"])["error"].is_string());
}

/// The last step is the way back from the loss of a majority: a backup of what a survivor has, and a new
/// cluster.
#[test]
fn a_backup_moves_all_data_to_another_cluster() {
    let mut old = Cluster::start(3, &[]);
    let keys: Vec<String> = (0..200).map(|number| format!("{number:03}/%00%FF")).collect();
    for key in &keys {
        assert_eq!(old.nodes[0].put(&format!("/kv/{key}"), key.repeat(100)).unwrap().status, 204);
    }
    let directory = tempfile::tempdir().unwrap();
    let file = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    let (first, last) = (file("first"), file("last"));
    let saved = String::from_utf8(run(&old, &["backup", &first], b"").unwrap()).unwrap();
    assert!(saved.starts_with("saved 200 keys"), "{saved}");

    let new = Cluster::start(1, &[]);
    let listed =
        |cluster: &Cluster| cluster.nodes[0].get("/kv").unwrap().json()["keys"].as_array().unwrap().len();
    assert_eq!(run(&new, &["restore", &first], b""), Ok(b"restored 200 keys\n".to_vec()));
    for key in &keys {
        assert_eq!(new.nodes[0].get(&format!("/kv/{key}")).unwrap().text(), key.repeat(100));
    }
    assert_eq!(listed(&new), 200);

    old.nodes[1].kill();
    old.nodes[2].kill();
    wait_until("the last node has noticed", || old.nodes[0].get("/health").unwrap().status == 503);
    let (code, text) = run(&old, &["backup", &last], b"").unwrap_err();
    assert!(code == 4 && text.contains("can't be served"), "{code}: {text}");
    let saved = String::from_utf8(run(&old, &["backup", &last, "--stale"], b"").unwrap()).unwrap();
    assert!(saved.contains("Acknowledged writes can be missing"), "{saved}");
    assert_eq!(run(&new, &["restore", &last, "--overwrite"], b""), Ok(b"restored 200 keys\n".to_vec()));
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
    let mut cluster = Cluster::start(3, &[]);
    let frozen = cluster.followers()[0];
    let leader = cluster.leader();
    let live = cluster.nodes[leader].http;
    cluster.nodes[frozen].pause();
    let urls = format!("http://{}, http://{}, http://{live},", free_addr(), cluster.nodes[frozen].http);
    let run = |arguments: &[&str]| {
        let start = Instant::now();
        let output = program().env("RAFT_KV_URL", &urls).args(arguments).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        // Less than the time that the client gives a single server.
        assert!(start.elapsed().as_secs() < 8, "{arguments:?}");
        String::from_utf8(output.stdout).unwrap()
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
    let output = program().args(["put", "k", "v", "--url", &urls]).output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.code() == Some(5) && text.contains("may have taken effect"), "{text}");
    assert_eq!(requests.try_iter().filter(|line| line.starts_with("PUT")).count(), 1);
    assert_eq!(cluster.nodes[0].get("/kv/k").unwrap().status, 404);

    // A read has no effect, so it is.
    cluster.nodes[0].put("/kv/k", "v").unwrap();
    let output = program().args(["get", "k", "--url", &urls]).output().unwrap();
    assert_eq!((output.status.code(), output.stdout), (Some(0), b"v".to_vec()));
    assert!(requests.try_iter().any(|line| line.starts_with("GET /kv/k")));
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
            let output = program().args(arguments).args(["--url", &url]).output().unwrap();
            let text = String::from_utf8(output.stderr).unwrap();
            assert!(output.status.code() == Some(code) && text.contains("from a proxy"), "{answer}: {text}");
        }
    }
    // Another server can answer a read.
    let (proxy, _first) = mock("HTTP/1.1 502 Bad Gateway\r\ncontent-length: 0\r\n\r\n");
    let (node, _second) = mock("HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\nv");
    let output = program().args(["get", "k", "--url", &format!("{proxy},{node}")]).output().unwrap();
    assert_eq!((output.status.code(), output.stdout), (Some(0), b"v".to_vec()));
    // A node that has too many clients tells the outcome, so another one can carry out the change.
    let busy = "HTTP/1.1 503 Service Unavailable\r\nx-raft-outcome: none\r\ncontent-length: 0\r\n\r\n";
    let (busy, _third) = mock(busy);
    let output = program().args(["put", "k", "v", "--url", &format!("{busy},{node}")]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn a_request_that_no_server_accepts_is_not_sent() {
    let (server, requests) = mock("");
    let long = "x".repeat(70_000);
    for arguments in [&["put", "k", "v", "--expect", &long][..], &["get", &long]] {
        let output = program().args(arguments).args(["--url", &server.to_string()]).output().unwrap();
        let text = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.code() == Some(2) && text.contains("too long"), "{text}");
    }
    assert!(requests.try_iter().next().is_none());
}

#[test]
fn a_port_for_other_nodes_is_recognised() {
    let cluster = Cluster::start(1, &[]);
    let url = format!("http://{}", cluster.nodes[0].raft);
    for arguments in [&["get", "k"][..], &["put", "k", "v"], &["status"]] {
        let output = program().args(arguments).args(["--url", &url]).output().unwrap();
        let text = String::from_utf8(output.stderr).unwrap();
        assert!(
            output.status.code() == Some(4) && text.contains("Is this the HTTP address of a node"),
            "{text}"
        );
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
