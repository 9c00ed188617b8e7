//! `raft-kv backup`, and the reading of backups.

use std::fs::File;
use std::io::{self, BufWriter, Seek, Write};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::Method;
use bytes::Bytes;
use http_body_util::BodyExt;
use raft_kv::backup::Reader;
use raft_kv::command::import::Item;
use raft_kv::machine::size_of_key;
use serde_json::json;
use tempfile::NamedTempFile;
use tokio::time::timeout;

use crate::Exit;
use crate::commands::progress::Progress;
use crate::commands::requests::{refused, run, send};
use crate::options::{BackupOptions, Urls};
use crate::output::show;

/// Timeout for the next part of a backup to arrive.
const PATIENCE: Duration = Duration::from_secs(60);
/// Timeout for a backup to begin.
const ATTEMPT: Duration = Duration::from_secs(5);

/// The contents of a backup, in numbers.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Summary {
    pub(super) index: u64,
    /// The revision, or 0 if the store counted none.
    pub(super) revision: i64,
    pub(super) keys: u64,
    pub(super) leases: u64,
    /// The size of the keys, as it counts towards the store's limit.
    pub(super) size: u64,
}

impl Summary {
    /// Reads a whole backup, and so checks it.
    pub(super) fn of(file: &File) -> io::Result<Summary> {
        let (mut reader, mut summary) = (Reader::new(file)?, Summary::default());
        let mut progress = Progress::new("checked", None);
        while let Some(item) = reader.read()? {
            match item {
                Item::Key(kv) => {
                    summary.keys += 1;
                    summary.size += size_of_key(&kv.key, &kv.value);
                    progress.count();
                }
                Item::Lease { .. } => summary.leases += 1,
            }
        }
        Ok(Summary { index: reader.applied().get(), revision: reader.revision(), ..summary })
    }
}

/// Runs `raft-kv backup`.
///
/// # Errors
/// Returns an error if the backup isn't complete and on disk.
pub(crate) fn backup(options: &BackupOptions) -> Result<(), Exit> {
    let path = &options.file;
    let failed = |error: &dyn std::fmt::Display| Exit::failed(format!("{}: {error}", path.display()));
    if path.as_os_str() == "-" {
        let (mut file, mut out) = (tempfile::tempfile().map_err(|error| failed(&error))?, io::stdout());
        run(download(&options.server.url, options.stale, &file))?;
        let sent =
            Summary::of(&file).and_then(|_| file.rewind()).and_then(|()| io::copy(&mut file, &mut out));
        return sent.and_then(|_| out.flush()).map_err(|error| failed(&error));
    }
    if path.exists() {
        return Err(Exit::usage(format!("{} exists already", path.display())));
    }
    let directory = path.with_file_name(".");
    let file = NamedTempFile::new_in(&directory).map_err(|error| failed(&error))?;
    run(download(&options.server.url, options.stale, file.as_file()))?;
    file.as_file().sync_all().map_err(|error| failed(&error))?;
    let Summary { keys, index, .. } = Summary::of(file.as_file()).map_err(|error| failed(&error))?;
    file.persist_noclobber(path).map_err(|error| failed(&error))?;
    File::open(directory).and_then(|directory| directory.sync_all()).map_err(|error| failed(&error))?;
    let mut text = format!("saved {keys} keys in {}, as of index {index}", path.display());
    if options.stale {
        text.push_str("\nThis is what one node had. Acknowledged writes can be missing.");
    }
    show(options.server.json, &json!({ "file": path, "keys": keys, "index": index }), &text)
}

/// Writes a backup of the cluster to a file.
pub(super) async fn download(url: &Urls, stale: bool, file: &File) -> Result<(), Exit> {
    let consistency = if stale { "stale" } else { "linearizable" };
    let path = format!("/backup?consistency={consistency}");
    let mut answer = send(url, Method::GET, &path, Bytes::new(), ATTEMPT).await?;
    let status = answer.status();
    if !status.is_success() {
        let body = to_bytes(Body::new(answer.into_body()), 1 << 20).await.unwrap_or_default();
        return Err(refused(status, &body));
    }
    let mut file = BufWriter::new(file);
    let broken = |how| Exit::Unavailable(format!("the server {how}. Nothing is saved"));
    loop {
        let frame = timeout(PATIENCE, answer.body_mut().frame()).await;
        let frame = frame.map_err(|_| broken("stopped sending"))?;
        let Some(frame) = frame else { break };
        let frame = frame.map_err(|_| broken("broke off; its log says why"))?;
        if let Ok(data) = frame.into_data() {
            file.write_all(&data).map_err(|error| Exit::failed(format!("can't write: {error}")))?;
        }
    }
    file.flush().map_err(|error| Exit::failed(format!("can't write: {error}")))
}

/// Returns the values of these keys in a backup, for `raft-kv torture`.
///
/// # Errors
/// Returns the reason why the backup can't be read.
#[cfg(feature = "tools")]
pub(crate) fn values(backup: Bytes, keys: &[String]) -> Result<Vec<Option<String>>, String> {
    let machine = raft_kv::backup::read(io::Cursor::new(backup)).map_err(|error| error.to_string())?;
    let value = |key: &String| {
        let found = machine.get(key.as_bytes())?;
        Some(String::from_utf8_lossy(&found.value).into_owned())
    };
    Ok(keys.iter().map(value).collect())
}
