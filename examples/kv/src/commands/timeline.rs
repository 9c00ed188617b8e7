//! `raft-kv watch`: prints the events of a cluster as they happen.

use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::Method;
use bytes::Bytes;
use http_body_util::BodyExt;
use serde::Deserialize;
use tokio::time::timeout;

use crate::Exit;
use crate::commands::requests::{refused, send};
use crate::options::Server;
use crate::output::{check_reader, escape, print};
use crate::web::watch::Events;

/// Timeout for the first response, and for each further part. The server sends ten frames a second.
const SOON: Duration = Duration::from_secs(5);

/// The parts of a [frame](raft_page::view::Frame) that are printed. The server may be newer than this binary,
/// and send events of a kind that this one doesn't know.
#[derive(Deserialize)]
struct Frame {
    at: f64,
    nodes: Vec<Node>,
    events: Vec<Event>,
}

#[derive(Deserialize)]
struct Node {
    id: u64,
    state: String,
    role: String,
    term: u64,
}

#[derive(Deserialize)]
struct Event {
    at: f64,
    node: Option<u64>,
    text: String,
}

/// Prints events until Ctrl-C.
///
/// # Errors
/// Returns an error if no node can be reached, or if the node stops.
pub(crate) fn run(server: &Server) -> Result<(), Exit> {
    crate::commands::requests::run(async {
        tokio::select! {
            ended = follow(server) => ended,
            _ = tokio::signal::ctrl_c() => Ok(()),
        }
    })
}

async fn follow(server: &Server) -> Result<(), Exit> {
    let response = send(&server.url, Method::GET, "/watch", Bytes::new(), SOON).await?;
    let status = response.status();
    let mut body = response.into_body();
    if !status.is_success() {
        return Err(refused(status, &to_bytes(Body::new(body), 1 << 20).await.unwrap_or_default()));
    }
    let (mut events, mut is_first) = (Events::default(), true);
    while let Ok(Some(Ok(part))) = timeout(SOON, body.frame()).await
        && events.add(&part.into_data().unwrap_or_default())
    {
        while let Some(frame) = events.next() {
            if server.json {
                print(&[&*frame, b"\n"].concat())?;
                continue;
            }
            let frame: Frame = serde_json::from_slice(&frame).map_err(Exit::failed)?;
            if std::mem::take(&mut is_first) {
                print(summary(&frame).as_bytes())?;
            }
            frame.events.iter().try_for_each(|event| print(line(event).as_bytes()))?;
            check_reader()?;
        }
    }
    Err(Exit::Unavailable(
        "the server stopped sending. Repeat the command, or choose another one with --url".to_owned(),
    ))
}

/// Describes the state in which the events begin.
fn summary(frame: &Frame) -> String {
    let runs = |node: &&Node| node.state == "running";
    let leader =
        frame.nodes.iter().filter(runs).filter(|node| node.role == "leader").max_by_key(|node| node.term);
    let leader = leader.map_or_else(
        || "no node leads".to_owned(),
        |leader| format!("node {} leads in term {}", leader.id, leader.term),
    );
    let mut others: Vec<String> = frame
        .nodes
        .iter()
        .filter(|node| !runs(node))
        .map(|node| format!("node {} is {}", node.id, node.state))
        .collect();
    if others.is_empty() {
        others.push(format!("all {} nodes run", frame.nodes.len()));
    }
    format!("{:>10.2} s  {leader}; {}\n", frame.at, others.join(", "))
}

fn line(event: &Event) -> String {
    let node = event.node.map(|node| format!("node {node} ")).unwrap_or_default();
    format!("{:>10.2} s  {node}{}\n", event.at, escape(&event.text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_describes_the_state() {
        let summary = |nodes: &str| {
            let frame = format!(r#"{{"at":12.3,"tick_ms":100,"events":[],"nodes":[{nodes}]}}"#);
            summary(&serde_json::from_str(&frame).unwrap())
        };
        let node = |id, state, role, term| {
            format!(r#"{{"id":{id},"state":"{state}","role":"{role}","term":{term},"more":0}}"#)
        };
        let [one, two] = [node(1, "running", "leader", 3), node(2, "running", "leader", 4)];
        assert_eq!(summary(&[one, two].join(",")), "     12.30 s  node 2 leads in term 4; all 2 nodes run\n");
        let [one, two] = [node(1, "unreachable", "leader", 3), node(2, "paused", "follower", 3)];
        let expected = "     12.30 s  no node leads; node 1 is unreachable, node 2 is paused\n";
        assert_eq!(summary(&[one, two].join(",")), expected);
    }
}
