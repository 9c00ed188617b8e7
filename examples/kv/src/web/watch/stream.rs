//! Server-sent events: receives the reports of the nodes, and sends frames to a client.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderValue, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use raft_kv_client::connect::HttpClient;
use raft_page::collector::{Collector, SILENT, Watched};
use raft_page::report::Report;
use raft_page::view::Event;
use serde::Serialize;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{broadcast, mpsc, watch};
use tokio::task::AbortHandle;
use tokio::time::{MissedTickBehavior, sleep, timeout};

use super::{INTERVAL, Monitor};
use crate::task::spawn;
use crate::web::chunks::Chunks;

/// The number of frames that wait for a slow client. It misses those that don't fit.
const WAITING: usize = 8;
/// The time after which a node that sends nothing is asked again.
const QUIET: Duration = Duration::from_secs(3);
/// Pause before a node is asked again.
const AGAIN: Duration = Duration::from_millis(300);
/// The maximum size of a received event.
const LARGEST: usize = 8 << 20;

/// The cluster that a client watches.
pub(crate) struct Source {
    /// The time 0 of the frames.
    pub(crate) start: Instant,
    /// Returns the nodes to show.
    pub(crate) nodes: Box<dyn Fn() -> Vec<Watched> + Send>,
    /// The node of this process, if it is one of them.
    pub(crate) own: Option<Arc<Monitor>>,
    /// Events that no node reports.
    pub(crate) news: broadcast::Receiver<Event>,
    pub(crate) client: HttpClient,
    pub(crate) scheme: &'static str,
    /// The client's token, with which the other nodes are asked.
    pub(crate) token: Option<HeaderValue>,
    /// Becomes true when the server stops.
    pub(crate) stopping: watch::Receiver<bool>,
}

/// Creates the response with the frames.
pub(crate) fn events(source: Source) -> Response {
    let (sender, frames) = mpsc::channel(WAITING);
    let mut stopping = source.stopping.clone();
    spawn(async move {
        tokio::select! {
            () = send_frames(source, &sender) => {}
            _ = stopping.wait_for(|stopping| *stopping) => {}
        }
    });
    response(frames)
}

/// Creates the response with the reports of this node.
pub(crate) fn reports(monitor: &Arc<Monitor>, mut stopping: watch::Receiver<bool>) -> Response {
    let mut reports = monitor.subscribe();
    let (sender, events) = mpsc::channel(WAITING);
    spawn(async move {
        loop {
            let report = tokio::select! {
                report = reports.recv() => report,
                () = sender.closed() => return,
                _ = stopping.wait_for(|stopping| *stopping) => return,
            };
            match report {
                Ok(report) if sender.send(Ok(event(&*report))).await.is_err() => return,
                Ok(_) | Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return,
            }
        }
    });
    response(events)
}

fn response(events: mpsc::Receiver<io::Result<Bytes>>) -> Response {
    let headers = [(CONTENT_TYPE, "text/event-stream"), (CACHE_CONTROL, "no-store")];
    (headers, [("x-accel-buffering", "no")], Body::new(Chunks(events))).into_response()
}

fn event(content: &impl Serialize) -> Bytes {
    // Serializing our own structs can't fail.
    let json = serde_json::to_string(content).unwrap_or_default();
    Bytes::from(format!("data: {json}\n\n"))
}

async fn send_frames(mut source: Source, frames: &mpsc::Sender<io::Result<Bytes>>) {
    let (sender, mut reports) = mpsc::channel(WAITING);
    let mut collector = Collector::default();
    let mut followed: BTreeMap<u64, Follower> = BTreeMap::new();
    let own = source.own.as_ref().map(|monitor| Follower::of_monitor(monitor, sender.clone()));
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (begin, mut has_begun) = (Instant::now(), false);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            Some(report) = reports.recv() => {
                collector.report(&report, source.start.elapsed().as_secs_f64());
                continue;
            }
            () = frames.closed() => break,
        }
        let (nodes, now) = ((source.nodes)(), source.start.elapsed().as_secs_f64());
        followed.retain(|id, follower| {
            nodes.iter().any(|node| node.id == *id && node.addr.as_ref() == Some(&follower.addr))
        });
        for node in &nodes {
            if let Some(addr) = &node.addr
                && !followed.contains_key(&node.id)
            {
                followed.insert(node.id, Follower::of_node(&source, addr, sender.clone()));
            }
        }
        has_begun |= collector.is_complete(&nodes) || begin.elapsed().as_secs_f64() > SILENT;
        if !has_begun {
            continue;
        }
        while let Ok(event) = source.news.try_recv() {
            collector.event(event, now);
        }
        // A slow client misses this frame.
        let _ = frames.try_send(Ok(event(&collector.frame(&nodes, now))));
    }
    drop(own);
}

/// A task that passes on the reports of a node. Ends when this is dropped.
struct Follower {
    addr: String,
    task: AbortHandle,
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Follower {
    fn of_monitor(monitor: &Arc<Monitor>, reports: mpsc::Sender<Arc<Report>>) -> Follower {
        let mut own = monitor.subscribe();
        let task = spawn(async move {
            loop {
                match own.recv().await {
                    Ok(report) => {
                        if reports.send(report).await.is_err() {
                            return;
                        }
                    }
                    Err(RecvError::Lagged(_)) => {}
                    Err(RecvError::Closed) => return,
                }
            }
        });
        Follower { addr: String::new(), task: task.abort_handle() }
    }

    fn of_node(source: &Source, addr: &str, reports: mpsc::Sender<Arc<Report>>) -> Follower {
        let (client, token) = (source.client.clone(), source.token.clone());
        let uri = format!("{}://{addr}/watch/node", source.scheme);
        let task = spawn(async move {
            // The node may be down now and come back.
            while !reports.is_closed() {
                let _ = receive(&client, &uri, token.as_ref(), &reports).await;
                sleep(AGAIN).await;
            }
        });
        Follower { addr: addr.to_owned(), task: task.abort_handle() }
    }
}

/// Passes on the reports of a node until the connection ends or is quiet for too long.
async fn receive(
    client: &HttpClient,
    uri: &str,
    token: Option<&HeaderValue>,
    reports: &mpsc::Sender<Arc<Report>>,
) -> Option<()> {
    let mut request = Request::get(uri);
    if let Some(token) = token {
        request = request.header(AUTHORIZATION, token.clone());
    }
    let response = timeout(QUIET, client.request(request.body(Full::default()).ok()?)).await.ok()?.ok()?;
    let mut body = response.status().eq(&StatusCode::OK).then(|| response.into_body())?;
    let mut events = Events::default();
    while let Some(frame) = timeout(QUIET, body.frame()).await.ok()? {
        if let Ok(data) = frame.ok()?.into_data()
            && !events.add(&data)
        {
            return None;
        }
        while let Some(event) = events.next() {
            reports.send(Arc::new(serde_json::from_slice(&event).ok()?)).await.ok()?;
        }
    }
    Some(())
}

/// Received events, of which the last may be incomplete.
#[derive(Default)]
pub(crate) struct Events(BytesMut);

impl Events {
    /// Adds received bytes. Returns false if the incomplete event is too long.
    pub(crate) fn add(&mut self, bytes: &[u8]) -> bool {
        self.0.extend_from_slice(bytes);
        self.0.len() <= LARGEST
    }

    /// Returns the content of the next complete event.
    pub(crate) fn next(&mut self) -> Option<Bytes> {
        let end = self.0.windows(2).position(|two| two == b"\n\n")?;
        let event = self.0.split_to(end + 2).freeze();
        let start = if event.starts_with(b"data: ") { 6 } else { 0 };
        Some(event.slice(start..end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_separated() {
        let mut events = Events::default();
        let sent = [event(&1), event(&"two")].concat();
        let mut received = Vec::new();
        for byte in sent {
            events.add(&[byte]);
            received.extend(events.next());
        }
        assert_eq!(received, [&b"1"[..], b"\"two\""]);
        assert!(events.0.is_empty());
    }
}
