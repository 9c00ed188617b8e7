//! Sends keys and leases to a cluster, which shows all of them at once or none.

use std::time::{Duration, SystemTime};

use axum::http::{Method, StatusCode};
use bytes::Bytes;
use raft_kv::command::import::{Begin, CHUNK_BYTES, Chunker, Import, Item, Step, far_above};
use serde_json::Value;
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, sleep};

use crate::Exit;
use crate::commands::requests::{exchange, number, refused};
use crate::options::Urls;
use crate::output::remark;

const PATH: &str = "/restore";
/// Timeout for a step, with all attempts.
const PATIENCE: Duration = Duration::from_secs(60);
/// Timeout for an attempt.
const ATTEMPT: Duration = Duration::from_secs(10);
/// The lowest speed of each chunk in flight, in bytes per second. Its time adds to both timeouts.
const MIN_SPEED: usize = 8 << 10;
/// Pause before the next attempt.
const AGAIN: Duration = Duration::from_millis(100);
/// The number of chunks in flight.
const AT_ONCE: usize = 4;

/// The state of a cluster.
pub(super) struct State {
    pub(super) keys: u64,
    /// The revision, or 0 if the store counts none.
    pub(super) revision: i64,
}

/// Returns the state of the cluster.
pub(super) async fn state_of(url: &Urls) -> Result<State, Exit> {
    let (head, body) = exchange(url, Method::GET, PATH, Bytes::new(), ATTEMPT).await?;
    match head.status {
        StatusCode::OK => {
            Ok(State { keys: field(&body, "keys")?, revision: field(&body, "revision")?.cast_signed() })
        }
        status => Err(match refused(status, &body) {
            Exit::Unknown(why) => Exit::Unavailable(why),
            exit => exit,
        }),
    }
}

fn field(body: &[u8], name: &str) -> Result<u64, Exit> {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    number(&body, name).ok_or_else(|| Exit::failed("the response doesn't come from a node of raft-kv"))
}

/// Sends a step until its outcome is known. Every step may be repeated.
async fn send(url: Urls, import: Import) -> Result<Bytes, Exit> {
    let (command, start, mut unknown) = (import.encode(), Instant::now(), None);
    // A server accepts a timeout of at most 60 s.
    let upload = Duration::from_secs((command.len() / MIN_SPEED).min(50) as u64);
    loop {
        let failure = match exchange(&url, Method::PUT, PATH, command.clone(), ATTEMPT + upload).await {
            Ok((head, body)) if head.status.is_success() => return Ok(body),
            Ok((head, _)) if head.status == StatusCode::REQUEST_TIMEOUT => {
                Exit::Unavailable("the network is too slow".to_owned())
            }
            Ok((head, _)) if head.status == StatusCode::PAYLOAD_TOO_LARGE => Exit::failed(format!(
                "a proxy refuses {} bytes in a request: raise its limit (nginx: client_max_body_size)",
                command.len()
            )),
            Ok((head, body)) => refused(head.status, &body),
            Err(exit) => exit,
        };
        match failure {
            Exit::Unavailable(_) | Exit::Unknown(_) if start.elapsed() >= PATIENCE + upload => {
                return Err(unknown.unwrap_or(failure));
            }
            Exit::Unknown(_) => unknown = Some(failure),
            Exit::Unavailable(_) => {}
            _ => return Err(failure),
        }
        sleep(AGAIN).await;
    }
}

/// An import in progress.
pub(super) struct Upload<'a> {
    url: &'a Urls,
    id: u64,
    chunker: Chunker,
    /// The size of the largest chunk, in bytes.
    largest: usize,
    in_flight: JoinSet<Result<Bytes, Exit>>,
}

impl Upload<'_> {
    /// Imports the items that `fill` adds, which were read at the revision `source`. Returns the revision at
    /// which the cluster continues: far above `source`, or just above it with `keep_revision`. Also returns
    /// the numbers of keys and of leases that it has skipped, which only happens when overwriting.
    ///
    /// # Errors
    /// Returns an error that says whether the cluster is unchanged.
    pub(super) async fn run(
        url: &Urls,
        begin: Begin,
        (source, keep_revision): (i64, bool),
        fill: impl AsyncFnOnce(&mut Upload<'_>) -> Result<(), Exit>,
    ) -> Result<(u64, [u64; 2]), Exit> {
        let id = fastrand::u64(..);
        let mut upload =
            Upload { url, id, chunker: Chunker::default(), largest: 0, in_flight: JoinSet::new() };
        let staged = async {
            send(url.clone(), Import { id, step: Step::Begin(begin) }).await?;
            fill(&mut upload).await?;
            let last = upload.chunker.flush();
            upload.start(last).await?;
            upload.wait_for(0).await
        };
        if let Err(exit) = staged.await {
            upload.in_flight.abort_all();
            // If this fails, the cluster discards the data a little later.
            let _ =
                exchange(url, Method::PUT, PATH, Import { id, step: Step::Abort }.encode(), ATTEMPT).await;
            return Err(unchanged(exit));
        }
        let revision =
            if keep_revision { source.saturating_add(1) } else { far_above(source, SystemTime::now()) };
        match send(url.clone(), Import { id, step: upload.chunker.finish(revision) }).await {
            Ok(body) => {
                let largest = upload.largest as u64;
                if field(&body, "max_request").is_ok_and(|most| most < largest) {
                    remark(format_args!("a key has {largest} bytes: raise --max-body to write it again"));
                }
                let skipped = [field(&body, "skipped_keys")?, field(&body, "skipped_leases")?];
                Ok((field(&body, "revision")?, skipped))
            }
            Err(Exit::Unknown(why)) => {
                Err(Exit::Unknown(format!("the cluster gets all keys or none: {why}")))
            }
            Err(exit) => Err(unchanged(exit)),
        }
    }

    /// Adds an item, and waits while too many chunks are in flight.
    pub(super) async fn add(&mut self, item: &Item) -> Result<(), Exit> {
        let added = self.chunker.add(item).map_err(|error| match item {
            Item::Key(kv) => {
                let start = kv.key.get(..100).unwrap_or(&kv.key).escape_ascii();
                Exit::failed(format!("{error}: delete the key `{start}` first"))
            }
            Item::Lease { .. } => Exit::failed(error),
        });
        self.start(added?).await
    }

    async fn start(&mut self, chunk: Option<Step>) -> Result<(), Exit> {
        let Some(ref step @ Step::Chunk { ref items, .. }) = chunk else { return Ok(()) };
        self.largest = self.largest.max(items.len());
        self.in_flight.spawn(send(self.url.clone(), Import { id: self.id, step: step.clone() }));
        yield_now().await;
        // A large value may need all of a slow link.
        self.wait_for(if items.len() > AT_ONCE * CHUNK_BYTES { 0 } else { AT_ONCE - 1 }).await
    }

    /// Waits until at most this many chunks are in flight.
    async fn wait_for(&mut self, most: usize) -> Result<(), Exit> {
        while self.in_flight.len() > most
            && let Some(sent) = self.in_flight.join_next().await
        {
            sent.map_err(Exit::failed)??;
        }
        Ok(())
    }
}

/// Returns the error of an import that hasn't finished, and never will.
fn unchanged(exit: Exit) -> Exit {
    let text = format!("the cluster is unchanged: {}", exit.message());
    match exit {
        Exit::Unavailable(_) | Exit::Unknown(_) => Exit::Unavailable(text),
        _ => Exit::Failed(text),
    }
}
