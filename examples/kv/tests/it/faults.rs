//! `/faults` of `raft-kv cluster`: each fault does what it says to real processes.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::Stdio;
use std::sync::mpsc;

use raft_kv::view::{EventKind, Frame, Node, NodeState};
use serde_json::{Value, json};

use crate::cluster_command::Command;
use crate::harness::{Cluster, Response, program, request, signal, wait_ok, wait_until};
use crate::watch::{Frames, state};

const JSON: (&str, &str) = ("content-type", "application/json");

/// The page's address, and its stream of frames.
struct Page {
    addr: SocketAddr,
    frames: Frames,
}

fn leader(frame: &Frame) -> Option<&Node> {
    let leads = |node: &&Node| node.state == NodeState::Running && node.status.role == "leader";
    frame.nodes.iter().filter(leads).max_by_key(|node| node.status.term)
}

fn node(frame: &Frame, id: u64) -> &Node {
    frame.nodes.iter().find(|node| node.status.id == id).unwrap()
}

impl Page {
    fn of(command: &Command) -> Page {
        let addr = command.page();
        Page { addr, frames: Frames::of(addr) }
    }

    fn post(&self, target: &str, body: &Value) -> Response {
        request(self.addr, "POST", target, &[JSON], body.to_string().as_bytes()).unwrap()
    }

    /// Injects a fault.
    fn order(&self, body: &Value) {
        let answer = self.post("/faults", body);
        assert_eq!(answer.status, 200, "{body}: {}", answer.text());
    }

    /// Makes a node the leader. It may lead already, because it has won an election, or because a transfer
    /// with an unknown outcome has taken effect.
    fn transfer(&self, to: u64) {
        wait_ok("leadership is transferred", || {
            let response = self.post("/transfer", &json!({ "to": to }));
            let (status, text) = (response.status, response.text());
            let leads = status == 200 || (status == 409 && text.contains("already the leader"));
            if leads { Ok(()) } else { Err(format!("the last response was {status}: {text}")) }
        });
    }

    fn faults(&self) -> Value {
        request(self.addr, "GET", "/faults", &[], b"").unwrap().json()
    }

    /// Waits until a node leads and all follow it. Returns its id and term.
    fn calm(&mut self) -> (u64, u64) {
        // Frames from before the last order may still wait in the old stream.
        self.frames = Frames::of(self.addr);
        self.frames.find("all nodes agree", |frame| {
            let leader = leader(frame)?;
            let (id, term) = (leader.status.id, leader.status.term);
            let follows = |node: &Node| {
                node.state == NodeState::Running
                    && (node.status.leader, node.status.term) == (Some(id), term)
                    && node.status.standing == "full"
                    && node.status.applied == leader.status.applied
            };
            frame.nodes.iter().all(follows).then_some((id, term))
        })
    }

    fn put(&self, target: &str, millis: &str) -> u16 {
        request(self.addr, "PUT", target, &[("x-raft-timeout-ms", millis)], b"v").unwrap().status
    }
}

#[test]
fn processes_can_be_killed_paused_and_wiped() {
    let dir = tempfile::tempdir().unwrap();
    let command = Command::start(dir.path());
    let mut page = Page::of(&command);
    let (first, term) = page.calm();
    assert_eq!(page.faults(), json!({ "allowed": true, "faults": [] }));

    page.order(&json!({ "do": "kill", "node": first }));
    page.frames.until("the leader is stopped", |frame| state(frame, first) == Some(NodeState::Stopped));
    assert_eq!(page.faults()["faults"], json!([{ "kind": "stopped", "node": first }]));
    let second = page.frames.find("another leader", |frame| {
        leader(frame).filter(|node| node.status.term > term).map(|node| node.status.id)
    });
    assert_eq!(page.put("/kv/a", "20000"), 204);
    page.order(&json!({ "do": "restart", "node": first }));
    page.calm();

    page.order(&json!({ "do": "pause", "node": second }));
    page.frames.until("another leader", |frame| {
        state(frame, second) == Some(NodeState::Paused)
            && leader(frame).is_some_and(|node| node.status.id != second)
    });
    assert_eq!(page.post("/faults", &json!({ "do": "pause", "node": second })).status, 409);
    page.order(&json!({ "do": "resume", "node": second }));
    let (third, _) = page.calm();

    page.order(&json!({ "do": "wipe", "node": third }));
    assert_eq!(page.faults()["faults"], json!([{ "kind": "wiped", "node": third }]));
    assert!(!dir.path().join(format!("node-{third}")).exists());
    assert_eq!(page.put("/kv/b", "20000"), 204);
    page.order(&json!({ "do": "restart", "node": third }));
    page.calm();
    let read = format!("/node/{third}/kv/b?consistency=stale");
    assert_eq!(request(page.addr, "GET", &read, &[], b"").unwrap().text(), "v");
}

#[test]
fn links_can_be_cut_in_each_direction_and_delayed() {
    let dir = tempfile::tempdir().unwrap();
    let command = Command::start(dir.path());
    let mut page = Page::of(&command);
    let (old, term) = page.calm();

    // A leader without a majority commits nothing, and the others elect a new one.
    page.order(&json!({ "do": "cut", "node": old }));
    assert_eq!(page.faults()["faults"].as_array().unwrap().len(), 4);
    page.frames.until("the cut is an event", |frame| {
        frame.events.iter().any(|event| event.kind == EventKind::Fault && event.text.starts_with("cut"))
    });
    let commit = page.frames.find("a new leader", |frame| {
        leader(frame).filter(|node| node.status.term > term && node.status.id != old)?;
        Some(node(frame, old).status.commit)
    });
    assert!([503, 504].contains(&page.put(&format!("/node/{old}/kv/lost"), "500")));
    assert_eq!(page.put("/kv/kept", "20000"), 204);
    for (consistency, status) in [("linearizable", 503), ("lease", 503), ("stale", 404)] {
        let target = format!("/node/{old}/kv/kept?consistency={consistency}");
        let read = request(page.addr, "GET", &target, &[("x-raft-timeout-ms", "500")], b"").unwrap();
        assert_eq!(read.status, status, "{consistency}");
    }
    page.frames.until("the minority lacks the write", |frame| {
        leader(frame).is_some_and(|node| node.status.commit > commit)
            && node(frame, old).status.commit == commit
    });
    page.order(&json!({ "do": "heal" }));
    let (leads, term) = page.calm();
    let read = format!("/node/{old}/kv/kept?consistency=stale");
    assert_eq!(request(page.addr, "GET", &read, &[], b"").unwrap().text(), "v");

    // A follower that only can't hear the leader asks the others for votes, and they refuse.
    let deaf = if leads == 1 { 2 } else { 1 };
    page.order(&json!({ "do": "cut", "from": leads, "to": deaf }));
    page.frames.until("it campaigns", |frame| node(frame, deaf).status.role == "pre-candidate");
    page.frames.message("its requests arrive", |message| (message.from, message.to) == (deaf, leads));
    page.order(&json!({ "do": "heal", "from": leads }));
    assert_eq!(page.calm(), (leads, term));

    page.order(&json!({ "do": "delay", "from": leads, "to": deaf, "ms": 100 }));
    assert_eq!(page.faults()["faults"], json!([{ "kind": "delay", "from": leads, "to": deaf, "ms": 100 }]));
    let late = |delay: f64, from, to| {
        move |message: &raft_kv::view::Message| {
            (message.from, message.to) == (from, to)
                && message.arrives.is_some_and(|arrives| arrives - message.sent >= delay)
        }
    };
    page.frames.message("a late message", late(0.095, leads, deaf));

    // A restarted node still knows the faults.
    page.order(&json!({ "do": "restart", "node": leads }));
    page.order(&json!({ "do": "heal" }));
    page.calm();
}

#[test]
fn the_command_line_injects_faults_and_tells_what_happens() {
    let dir = tempfile::tempdir().unwrap();
    let command = Command::start(dir.path());
    let mut page = Page::of(&command);
    let (leads, _) = page.calm();
    let url = format!("http://{}", page.addr);
    let fault = |arguments: &[&str]| {
        let output = program().args(["fault", "--url", &url]).args(arguments).output().unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap())
    };
    let mut watch = program()
        .args(["watch", "--url", &url])
        .stdout(Stdio::piped())
        .stderr(cases::captured::output())
        .spawn()
        .unwrap();
    let output = BufReader::new(watch.stdout.take().unwrap());
    let (sender, lines) = mpsc::channel();
    std::thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));

    assert_eq!(fault(&[]), (Some(0), "nothing is broken\n".to_owned()));
    let id = leads.to_string();
    wait_until("the events are streamed", || {
        assert_eq!(fault(&["delay", &id, "--ms", "5"]).0, Some(0));
        lines.try_iter().any(|line| line.ends_with(&format!("delayed all links of node {id} by 5 ms")))
    });
    assert_eq!(fault(&["heal"]), (Some(0), "repaired all links\n".to_owned()));
    assert_eq!(fault(&["kill", &id]).0, Some(0));
    assert_eq!(fault(&[]), (Some(0), format!("node {id} is stopped\n")));
    // The other nodes may notice the crash before the cluster's process does.
    let mut told = String::new();
    wait_until("the crash and the election are told", || {
        told.extend(lines.try_iter());
        told.contains(&format!("node {id} stopped")) && told.contains("became leader in term")
    });
    assert_eq!(fault(&["kill", "9"]).0, Some(1));

    signal("INT", watch.id());
    assert_eq!(watch.wait().unwrap().code(), Some(0));
}

#[test]
fn members_and_leaders_can_be_changed() {
    let dir = tempfile::tempdir().unwrap();
    let command = Command::start(dir.path());
    let mut page = Page::of(&command);
    let (leads, _) = page.calm();
    let voters = |frame: &Frame| leader(frame).map(|node| node.status.conf_state.voters.clone());

    let follower = if leads == 1 { 2 } else { 1 };
    wait_until("it asks for votes", || {
        page.order(&json!({ "do": "timeout", "node": follower }));
        let asks = |message: &raft_kv::view::Message| message.kind == "PreVote" && message.from == follower;
        (0..10).any(|_| page.frames.next().messages.iter().any(asks))
    });

    page.transfer(follower);
    // On a busy machine, the node may also lead before the first request.
    page.transfer(follower);
    page.frames.until("it leads", |frame| leader(frame).is_some_and(|node| node.status.id == follower));

    page.order(&json!({ "do": "add" }));
    page.frames.until("four voters", |frame| voters(frame) == Some(vec![1, 2, 3, 4]));
    page.calm();
    page.order(&json!({ "do": "remove", "node": 4 }));
    page.frames
        .until("three voters", |frame| voters(frame) == Some(vec![1, 2, 3]) && state(frame, 4).is_none());
    page.order(&json!({ "do": "replace", "node": 3 }));
    page.frames.until("node 5 instead of node 3", |frame| {
        voters(frame) == Some(vec![1, 2, 5]) && state(frame, 3).is_none()
    });
    page.calm();
    assert!(!dir.path().join("node-3").exists());
    drop(command);

    // The next start knows the new members.
    let command = Command::start(dir.path());
    assert_eq!(command.nodes().iter().map(|node| node.0).collect::<Vec<_>>(), [1, 2, 5]);
    Page::of(&command).calm();
}

#[test]
fn invalid_and_foreign_orders_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let command = Command::start(dir.path());
    let mut page = Page::of(&command);
    page.calm();
    for (body, status) in [
        (json!({ "do": "explode" }), 400),
        (json!({ "do": "kill" }), 400),
        (json!({ "do": "kill", "node": 9 }), 400),
        (json!({ "do": "kill", "node": 1, "ms": 5 }), 400),
        (json!({ "do": "cut", "from": 9 }), 400),
        (json!({ "do": "resume", "node": 1 }), 409),
    ] {
        assert_eq!(page.post("/faults", &body).status, status, "{body}");
    }
    let kill = br#"{"do":"kill","node":1}"#;
    // A node passes orders on, but not those of strangers.
    for addr in [page.addr, command.nodes()[0].1] {
        assert_eq!(request(addr, "GET", "/faults", &[], b"").unwrap().json()["allowed"], true);
        assert_eq!(request(addr, "POST", "/faults", &[], kill).unwrap().status, 415);
        for foreign in [("origin", "http://evil.example"), ("sec-fetch-site", "cross-site")] {
            for (method, target) in [("POST", "/faults"), ("GET", "/watch"), ("PUT", "/kv/k")] {
                let answer = request(addr, method, target, &[JSON, foreign], kill).unwrap();
                assert_eq!(answer.status, 403, "{method} {target} {foreign:?}");
            }
        }
        let rebound = b"GET /watch HTTP/1.0\r\nhost: evil.example\r\n\r\n";
        let answer = crate::harness::exchange(addr, rebound).unwrap();
        assert!(String::from_utf8_lossy(&answer).contains(" 403 "));
    }
    assert_eq!(page.faults()["faults"], json!([]));
    let cut = br#"{"do":"cut","from":1,"to":2}"#;
    assert_eq!(request(command.nodes()[0].1, "POST", "/faults", &[JSON], cut).unwrap().status, 200);
    assert_eq!(page.faults()["faults"], json!([{ "kind": "cut", "from": 1, "to": 2 }]));
    // A suspended server stops, too.
    page.order(&json!({ "do": "pause", "node": 1 }));
}

#[test]
fn an_administrator_can_break_the_links_of_any_server() {
    let dir = tempfile::tempdir().unwrap();
    let tokens = dir.path().join("tokens");
    std::fs::write(&tokens, "read rrrrrrrrrrrrrrrr\nadmin aaaaaaaaaaaaaaaa\n").unwrap();
    let mut cluster = Cluster::new(2, &[]);
    for node in &mut cluster.nodes {
        node.set_argument("--tokens", &tokens);
    }
    cluster.start_all();
    let addr = cluster.nodes[0].http;
    let (read, admin) =
        (("authorization", "Bearer rrrrrrrrrrrrrrrr"), ("authorization", "Bearer aaaaaaaaaaaaaaaa"));
    wait_until("the server runs", || request(addr, "GET", "/health", &[], b"").is_ok());
    assert_eq!(request(addr, "GET", "/watch", &[], b"").unwrap().status, 401);
    // The token is also valid for the other server.
    let mut frames = Frames::with_header(addr, &format!("{}: {}", read.0, read.1));
    let follows =
        |frame: &Frame| frame.nodes.len() == 2 && frame.nodes.iter().all(|node| node.status.leader.is_some());
    frames.until("both report", follows);

    let order =
        |token, body: &str| request(addr, "POST", "/faults", &[JSON, token], body.as_bytes()).unwrap();
    assert_eq!(order(read, r#"{"do":"cut","from":1}"#).status, 403);
    assert_eq!(order(admin, r#"{"do":"kill","node":1}"#).status, 403);
    assert_eq!(order(admin, r#"{"do":"cut","node":1}"#).status, 200);
    let faults = request(addr, "GET", "/faults", &[read], b"").unwrap().json();
    assert_eq!((&faults["allowed"], faults["faults"].as_array().unwrap().len()), (&json!(true), 2));
    frames.until("they have lost each other", |frame| leader(frame).is_none());
    assert_eq!(order(admin, r#"{"do":"heal"}"#).status, 200);
    frames.until("they have found each other", follows);
}

#[test]
fn a_server_without_tokens_injects_no_faults() {
    let cluster = Cluster::start(1, &[]);
    let node = &cluster.nodes[0];
    assert_eq!(node.get("/faults").unwrap().json(), json!({ "allowed": false, "faults": [] }));
    let refused = request(node.http, "POST", "/faults", &[JSON], br#"{"do":"timeout"}"#).unwrap();
    assert_eq!(refused.status, 403);
    assert!(refused.text().contains("raft-kv cluster"), "{}", refused.text());
}
