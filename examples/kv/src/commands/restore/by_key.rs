//! Restores with a put for each key, for servers up to commit c124a9a9.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::http::Method;
use bytes::Bytes;
use raft_kv::machine::Machine;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::Exit;
use crate::commands::progress::Progress;
use crate::commands::requests::{answer, ask_json};
use crate::options::Urls;
use crate::web::text::encode;

/// Timeout for a write, with all attempts.
const PATIENCE: Duration = Duration::from_secs(60);
/// Timeout for an attempt.
const ATTEMPT: Duration = Duration::from_secs(5);
/// Pause before the next attempt.
const AGAIN: Duration = Duration::from_millis(100);
/// The number of concurrent writes.
const AT_ONCE: usize = 64;

/// The difference to a restore on updated servers.
pub(super) const WARNING: &str = "\
Not all servers are updated, so the keys are written one by one. Their revisions and versions are lost,
keys with a lease are left out, and an interruption leaves a part behind.
Restart all clients that cache revisions.";

/// Returns whether the cluster has no keys.
pub(super) async fn is_empty(url: &Urls) -> Result<bool, Exit> {
    let list = ask_json(url, Method::GET, "/kv?limit=1", None, ATTEMPT).await?;
    Ok(list.get("keys").and_then(|keys| keys.as_array()).is_some_and(Vec::is_empty))
}

/// Writes the keys to the cluster, and returns their number. Leaves out those with a lease, because they
/// would never expire.
pub(super) async fn upload(url: &Urls, machine: &Machine) -> Result<usize, Exit> {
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
    let mut progress = Progress::new("restored", Some(total as u64));
    let mut keys = all().filter(|(key, _)| *key != largest);
    let (mut writes, mut done) = (JoinSet::new(), 1_usize);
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
        progress.count();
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
