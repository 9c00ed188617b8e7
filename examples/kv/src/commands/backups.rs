//! `raft-kv backup` and `raft-kv restore`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufWriter, Cursor, IsTerminal, Write};
use std::path::Path;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::Method;
use bytes::Bytes;
use http_body_util::BodyExt;
use raft_kv::backup;
use raft_kv::machine::Machine;
use serde_json::json;
use tempfile::NamedTempFile;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::Exit;
use crate::commands::requests::{answer, ask_json, refused, run, send};
use crate::options::{BackupOptions, RestoreOptions, Urls};
use crate::output::{remark, show};
use crate::web::text::encode;

/// Timeout for a write, with all attempts. Also for the next part of a backup to arrive.
const PATIENCE: Duration = Duration::from_secs(60);
/// Timeout for an attempt.
const ATTEMPT: Duration = Duration::from_secs(5);
/// Pause before the next attempt.
const AGAIN: Duration = Duration::from_millis(100);
/// The number of concurrent writes.
const AT_ONCE: usize = 64;

/// Runs `raft-kv backup`.
///
/// # Errors
/// Returns an error if the backup isn't complete and on disk.
pub(crate) fn backup(options: &BackupOptions) -> Result<(), Exit> {
    let path = &options.file;
    let failed = |error: &dyn std::fmt::Display| Exit::failed(format!("{}: {error}", path.display()));
    if path.exists() {
        return Err(Exit::usage(format!("{} exists already", path.display())));
    }
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let mut file =
        NamedTempFile::new_in(directory.unwrap_or(Path::new("."))).map_err(|error| failed(&error))?;
    run(async { download(options, file.as_file_mut()).await })?;
    file.as_file().sync_all().map_err(|error| failed(&error))?;
    let machine = backup::open(file.path()).map_err(|error| failed(&error))?;
    file.persist_noclobber(path).map_err(|error| failed(&error))?;
    let (keys, index) = (machine.len(), machine.applied().get());
    let mut text = format!("saved {keys} keys in {}, as of index {index}", path.display());
    if options.stale {
        text.push_str("\nThis is what one node had. Acknowledged writes can be missing.");
    }
    show(options.server.json, &json!({ "file": path, "keys": keys, "index": index }), &text)
}

async fn download(options: &BackupOptions, file: &mut std::fs::File) -> Result<(), Exit> {
    let consistency = if options.stale { "stale" } else { "linearizable" };
    let path = format!("/backup?consistency={consistency}");
    let mut answer = send(&options.server.url, Method::GET, &path, Bytes::new(), ATTEMPT).await?;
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
pub(crate) fn values(backup: Bytes, keys: &[String]) -> Result<Vec<Option<String>>, String> {
    let machine = backup::read(Cursor::new(backup)).map_err(|error| error.to_string())?;
    let value = |key: &String| {
        let found = machine.get(key.as_bytes())?;
        Some(String::from_utf8_lossy(&found.value).into_owned())
    };
    Ok(keys.iter().map(value).collect())
}

/// Runs `raft-kv restore`.
///
/// # Errors
/// Returns an error if the backup is damaged, if the cluster has keys already, or if a key can't be written.
pub(crate) fn restore(options: &RestoreOptions) -> Result<(), Exit> {
    let machine = backup::open(&options.file)
        .map_err(|error| Exit::failed(format!("{}: {error}", options.file.display())))?;
    let keys = run(async {
        let url = &options.server.url;
        let list = ask_json(url, Method::GET, "/kv?limit=1", None, ATTEMPT).await?;
        let is_empty = list.get("keys").and_then(|keys| keys.as_array()).is_some_and(Vec::is_empty);
        if !is_empty && !options.overwrite {
            return Err(Exit::usage("the cluster has keys already; use --overwrite to restore nevertheless"));
        }
        upload(url, &machine).await
    })?;
    show(options.server.json, &json!({ "keys": keys }), &format!("restored {keys} keys"))
}

/// Writes the keys to the cluster, and returns their number. Leaves out those with a lease, because they
/// would never expire.
async fn upload(url: &Urls, machine: &Machine) -> Result<usize, Exit> {
    let leases = machine.view().map(|view| view.leases()).into_iter().flat_map(BTreeMap::values);
    let leased: BTreeSet<&Bytes> = leases.flat_map(|lease| &lease.keys).collect();
    let all = || machine.range(b"", None).filter(|(key, _)| !leased.contains(key));
    let total = all().count();
    let Some((largest, found)) = all().max_by_key(|(_, found)| found.value.len()) else {
        return Ok(0);
    };
    // If the servers accept this value, they accept all of them.
    put(url.clone(), largest, found.value.clone()).await.map_err(|exit| match exit {
        Exit::Failed(why) => Exit::failed(format!(
            "nothing is restored: the largest value (`{}`, {} bytes) is refused: {why}",
            largest.escape_ascii(),
            found.value.len()
        )),
        exit => incomplete(0, total, &exit),
    })?;
    let shows_progress = std::io::stderr().is_terminal();
    let mut keys = all().filter(|(key, _)| *key != largest);
    let (mut writes, mut done, mut told) = (JoinSet::new(), 1_usize, Instant::now());
    let mut failure = None;
    loop {
        while failure.is_none()
            && writes.len() < AT_ONCE
            && let Some((key, found)) = keys.next()
        {
            writes.spawn(put(url.clone(), key, found.value.clone()));
        }
        // After a failure, the writes in flight are still counted.
        let Some(written) = writes.join_next().await else { break };
        match written.map_err(Exit::failed)? {
            Ok(()) => done = done.saturating_add(1),
            Err(exit) => failure = failure.or(Some(exit)),
        }
        if shows_progress && told.elapsed() >= Duration::from_secs(1) {
            remark(format_args!("{done} of {total} keys"));
            told = Instant::now();
        }
    }
    failure.map_or(Ok(total), |exit| Err(incomplete(done, total, &exit)))
}

/// Returns the error of a restore that ended early, with the reason of the first write that failed.
fn incomplete(done: usize, total: usize, exit: &Exit) -> Exit {
    // A write without an answer may have taken effect.
    let least = if matches!(exit, Exit::Failed(_)) { "" } else { "at least " };
    let why = exit.message();
    Exit::failed(format!("{least}{done} of {total} keys are restored: {why}. Use --overwrite to repeat it"))
}

/// Sets a key. Tries again if the outcome is unknown, which is safe because no other client writes.
fn put(url: Urls, key: &[u8], value: Bytes) -> impl Future<Output = Result<(), Exit>> + Send + use<> {
    let path = format!("/kv/{}", encode(key));
    async move {
        let start = Instant::now();
        loop {
            match answer(&url, Method::PUT, &path, value.clone(), ATTEMPT).await {
                Ok(_) => return Ok(()),
                Err(Exit::Unavailable(_) | Exit::Unknown(_)) if start.elapsed() < PATIENCE => {
                    sleep(AGAIN).await;
                }
                Err(exit) => return Err(exit),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_without_an_answer_may_have_restored_its_key() {
        let text = |exit| incomplete(2, 5, &exit).message().to_owned();
        assert!(text(Exit::failed("why")).starts_with("2 of 5 keys are restored: why"));
        assert!(text(Exit::Unknown("why".to_owned())).starts_with("at least 2 of 5 keys are restored: why"));
    }
}
