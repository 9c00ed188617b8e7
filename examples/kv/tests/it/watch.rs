//! The stream of frames at `GET /watch`.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::Stdio;
use std::time::Instant;

use raft_kv::view::{EventKind, Frame, Message, NodeState};

use crate::harness::{Cluster, LONG, connect, wait_for};
use crate::output::Run;

/// A client that watches a cluster.
pub(crate) struct Frames(BufReader<TcpStream>);

impl Frames {
    pub(crate) fn of(addr: SocketAddr) -> Frames {
        Frames::with_header(addr, "accept: text/event-stream")
    }

    pub(crate) fn with_header(addr: SocketAddr, header: &str) -> Frames {
        let mut stream = connect(addr);
        // Version 1.0 has no chunks.
        write!(stream, "GET /watch HTTP/1.0\r\nhost: {addr}\r\n{header}\r\n\r\n").unwrap();
        let mut lines = BufReader::new(stream);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert!(lines.read_line(&mut head).unwrap() > 0, "{head}");
        }
        assert!(head.contains("x-accel-buffering: no"), "{head}");
        assert!(head.contains(" 200 ") && head.contains("text/event-stream"), "{head}");
        Frames(lines)
    }

    pub(crate) fn next(&mut self) -> Frame {
        let mut line = String::new();
        while !line.starts_with("data: ") {
            line.clear();
            assert!(self.0.read_line(&mut line).unwrap() > 0, "the stream has ended");
        }
        serde_json::from_str(line.strip_prefix("data: ").unwrap()).unwrap()
    }

    /// Reads frames until there is a result.
    pub(crate) fn find<T>(&mut self, what: &str, mut find: impl FnMut(&Frame) -> Option<T>) -> T {
        let start = Instant::now();
        loop {
            let frame = self.next();
            if let Some(found) = find(&frame) {
                return found;
            }
            assert!(start.elapsed() < LONG, "timed out: {what}: {frame:?}");
        }
    }

    pub(crate) fn until(&mut self, what: &str, mut is_met: impl FnMut(&Frame) -> bool) {
        self.find(what, |frame| is_met(frame).then_some(()));
    }

    /// Waits for a message that arrived.
    pub(crate) fn message(&mut self, what: &str, is_it: impl Fn(&Message) -> bool) -> Message {
        let arrived = |message: &&Message| message.arrives.is_some() && is_it(message);
        self.find(what, |frame| frame.messages.iter().find(arrived).cloned())
    }
}

pub(crate) fn state(frame: &Frame, id: u64) -> Option<NodeState> {
    frame.nodes.iter().find(|node| node.status.id == id).map(|node| node.state)
}

#[test]
fn frames_describe_the_whole_cluster() {
    let mut cluster = Cluster::steady(3, &[]);
    let (leader, follower) = (0, 1);
    let leads = cluster.nodes[leader].id;
    let start = Instant::now();
    let mut frames = Frames::of(cluster.nodes[follower].http);
    let is_complete = |frame: &Frame| frame.nodes.iter().all(|node| node.state == NodeState::Running);
    // Even the first frame is complete, unless a node takes a second to respond.
    let first = frames.next();
    assert!(is_complete(&first) || start.elapsed().as_secs_f64() > 1.0, "{first:?}");
    let frame = frames.find("all nodes report", |frame| is_complete(frame).then(|| frame.clone()));
    assert_eq!(frame.tick_ms, 80);
    assert_eq!(frame.nodes.iter().map(|node| node.status.id).collect::<Vec<_>>(), [1, 2, 3]);
    for node in &frame.nodes {
        let (status, is_leader) = (&node.status, node.status.id == leads);
        assert_eq!(status.role, if is_leader { "leader" } else { "follower" });
        assert_eq!((status.leader, &status.conf_state.voters), (Some(leads), &vec![1, 2, 3]));
        assert_eq!(
            (status.election.is_none(), status.progress.len()),
            (is_leader, 2 * usize::from(is_leader))
        );
        assert_eq!(status.terms.last().map(|(_, term)| *term), Some(status.term));
        assert!(status.commit <= status.last && status.durable <= status.last, "{status:?}");
    }

    let heartbeat = frames.message("a heartbeat", |message| message.kind == "Heartbeat");
    assert_eq!((heartbeat.from, heartbeat.term), (leads, frame.nodes[leader].status.term));
    let answer = frames.message("a later answer of its receiver", |message| {
        message.kind == "HeartbeatReply" && message.from == heartbeat.to && message.sent >= heartbeat.sent
    });
    assert_eq!(answer.to, leads);
    assert_ne!(answer.id, heartbeat.id);

    cluster.nodes[leader].put("/kv/k", "v").unwrap();
    let append = frames.message("the write", |message| message.kind == "AppendEntries");
    assert!(append.text.starts_with("entr"), "{append:?}");
    assert!(append.arrives.unwrap() >= append.sent);
    let writes = frames.find("the writes of a second", |frame| {
        cluster.nodes[follower].put("/kv/k", "v").unwrap();
        frame.writes.filter(|writes| writes.per_second >= 2.0)
    });
    assert!(writes.p50_ms > 0.0 && writes.p50_ms <= writes.p99_ms, "{writes:?}");

    let before = frames.next();
    let later = (0..10).map(|_| frames.next()).last().unwrap();
    assert!((0.5..10.0).contains(&(later.at - before.at)), "about ten frames per second");

    // The server doesn't wait for the client when it stops, as it does for three seconds if it must.
    cluster.nodes[follower].stop();
    let log = cluster.nodes[follower].log();
    let time = |text: &str| log.iter().find(|line| line["msg"] == text).unwrap()["ts"].as_f64().unwrap();
    assert!(time("server stopped") - time("server stopping") < 2_900.0);
}

#[test]
fn frames_show_crashes_elections_and_transfers() {
    let mut cluster = Cluster::steady(3, &["--snapshot-every", "20"]);
    let (leader, followers) = (0, [1, 2]);
    let [killed, next] = [leader, followers[0]].map(|place| cluster.nodes[place].id);
    let mut frames = Frames::of(cluster.nodes[followers[1]].http);
    frames.until("all run", |frame| frame.nodes.iter().all(|node| node.state == NodeState::Running));

    cluster.nodes[leader].command(&["transfer", &next.to_string()]).succeeds();
    let mut texts = Vec::new();
    frames.until("the transfer and the election", |frame| {
        texts.extend(frame.events.iter().map(|event| (event.kind, event.node, event.text.clone())));
        let transfer = format!("transfers leadership to node {next}");
        texts.contains(&(EventKind::Transfer, Some(killed), transfer))
            && texts.iter().any(|(kind, node, _)| (*kind, *node) == (EventKind::Leader, Some(next)))
    });

    cluster.nodes[leader].kill();
    frames.until("the crash", |frame| state(frame, killed) == Some(NodeState::Unreachable));
    cluster.nodes[leader].start();
    frames.until("the return", |frame| state(frame, killed) == Some(NodeState::Running));

    let next = &cluster.nodes[followers[0]];
    frames.until("a snapshot", |frame| {
        next.put("/kv/k", "v").unwrap();
        frame.events.iter().any(|event| event.kind == EventKind::Snapshot)
    });
}

#[test]
fn the_command_ends_if_the_server_hangs() {
    let mut cluster = Cluster::start(1, &[]);
    let mut watch = cluster.nodes[0]
        .command(&["watch"])
        .stdout(Stdio::piped())
        .stderr(cases::captured::output())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(watch.stdout.take().unwrap()).lines();
    assert!(lines.next().unwrap().unwrap().contains("node 1 leads"));
    cluster.nodes[0].pause();
    let ended = wait_for("the command ends", || watch.try_wait().unwrap());
    assert_eq!(ended.code(), Some(4));
}
