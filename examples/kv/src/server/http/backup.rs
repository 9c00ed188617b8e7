//! Downloads of backups.

use std::io::{self, Write};
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use raft_host::Consistency;
use raft_kv::backup;
use slog::{info, warn};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::api::Shared;
use super::request::{self, Head};
use crate::web::chunks::Chunks;
use crate::web::failure::Failure;
use crate::web::text;

/// The time after which a download ends if the client doesn't read.
const PATIENCE: Duration = Duration::from_secs(30);
/// The size of the chunks that are sent, in bytes.
const CHUNK: usize = 64 << 10;

/// Handles `GET /backup`.
pub(super) async fn download(State(api): Shared, head: Head) -> Result<Response, Failure> {
    let [consistency] = text::query(head.uri.query(), ["consistency"]).map_err(Failure::bad_request)?;
    let consistency = request::consistency(consistency.as_deref())?;
    if consistency == Consistency::Lease {
        return Err(Failure::bad_request("the consistency of a backup must be linearizable or stale"));
    }
    api.service.confirm_as(consistency, head.deadline).await.map_err(Failure::read_refused)?;

    let (sender, chunks) = mpsc::channel(4);
    let write = api.service.backup(head.deadline).await.map_err(Failure::read_refused)?;
    let (log, runtime) = (api.service.settings.log.clone(), Handle::current());
    info!(log, "sending a backup");
    tokio::task::spawn_blocking(move || {
        let to = Chunked { sender: sender.clone(), runtime: runtime.clone() };
        if let Err(error) = backup::write(write, io::BufWriter::with_capacity(CHUNK, to)) {
            warn!(log, "the backup is incomplete"; "reason" => %error,
                "remedy" => "repeat the backup");
            // Breaks the connection, so that the client notices. Fails if the client has gone.
            let _ = runtime.block_on(timeout(PATIENCE, sender.send(Err(error))));
        }
    });
    let kind = [(header::CONTENT_TYPE, "application/octet-stream")];
    Ok((kind, Body::new(Chunks(chunks))).into_response())
}

/// Sends everything that is written to it as chunks.
struct Chunked {
    sender: mpsc::Sender<io::Result<Bytes>>,
    runtime: Handle,
}

impl Write for Chunked {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.sender.send(Ok(Bytes::copy_from_slice(bytes)));
        match self.runtime.block_on(timeout(PATIENCE, sent)) {
            Ok(Ok(())) => Ok(bytes.len()),
            Ok(Err(_)) => Err(io::Error::other("the client closed the connection")),
            Err(_) => Err(io::Error::other("the client stopped reading")),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
