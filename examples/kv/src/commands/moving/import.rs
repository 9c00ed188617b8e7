//! `raft-kv import`: copies a running etcd into an empty cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use futures_util::future::try_join_all;
use raft_etcd::messages::{LeaseTimeToLiveRequest, LeaseTimeToLiveResponse};
use raft_kv::backup::Reader;
use raft_kv::command::import::{Begin, Item};
use raft_kv_client::grpc::Failure;
use serde_json::json;

use super::compare::{Leases, backup_of, check_later, compare, describe, next_key, unusable};
use super::etcd::{AT_ONCE, Pages, State};
use super::grpc::Etcd;
use crate::Exit;
use crate::commands::progress::{Progress, keys_and_leases};
use crate::commands::requests;
use crate::commands::staging::{Upload, state_of};
use crate::options::{ImportOptions, Urls};
use crate::output::show;

const EMPTY: &str = "`etcdctl del --prefix ''` with this cluster's --endpoints deletes all of its keys";

/// Runs `raft-kv import`.
///
/// # Errors
/// Returns an error if the cluster has keys, if the copy fails, or if it differs from the original.
pub(crate) fn run(options: &ImportOptions) -> Result<(), Exit> {
    requests::run(async {
        let (etcd, url) = (Etcd::connect(&options.etcd).await?, &options.server.url);
        let keys = state_of(url).await?.keys;
        if keys > 0 {
            return Err(Exit::usage(format!(
                "the cluster has {keys} keys; import into an empty one. {EMPTY}"
            )));
        }
        let source = etcd.state().await?;
        let mut leases = Leases { since: Instant::now(), left: BTreeMap::new() };
        let fill = async |upload: &mut Upload<'_>| {
            leases.left = copy(&etcd, source, upload).await?;
            leases.since = Instant::now();
            Ok(())
        };
        let begin = Begin { has_revisions: true, ..Begin::default() };
        let (revision, _) = Upload::run(url, begin, (source.revision, options.keep_revision), fill).await?;
        let count = leases.left.len() as u64;
        let copied =
            format!("copied {} of etcd's revision {}", keys_and_leases(source.keys, count), source.revision);
        let checked = check(&etcd, source, &leases, url).await;
        let (expired, now) = checked.map_err(|exit| {
            Exit::failed(format!(
                "{copied}, but the comparison failed: {}\nEmpty the cluster, and import again. {EMPTY}",
                exit.message()
            ))
        })?;
        let compared = describe(expired);
        let result = json!({
            "keys": source.keys, "leases": count, "expired_keys": expired, "revision": revision,
            "source_revision": source.revision, "later_revisions": now - source.revision,
        });
        let text = format!("{copied}\n{compared}\nThe cluster continues at revision {revision}.");
        show(options.server.json, &result, &text)
    })
}

/// Adds all keys, and then the leases, so that their time is recent. Returns the seconds that each has left.
async fn copy(etcd: &Etcd, source: State, upload: &mut Upload<'_>) -> Result<BTreeMap<i64, i64>, Exit> {
    let (mut pages, mut used) = (Pages::new(etcd, source.revision), BTreeSet::new());
    let mut progress = Progress::new("copied", Some(source.keys));
    while let Some(kv) = pages.read().await? {
        used.extend((kv.lease != 0).then_some(kv.lease));
        upload.add(&Item::Key(kv)).await?;
        progress.count();
    }
    let ids: Vec<i64> = etcd.leases().await?.union(&used).copied().collect();
    let mut copied = BTreeMap::new();
    for ids in ids.chunks(AT_ONCE) {
        for (id, time) in
            ids.iter().copied().zip(try_join_all(ids.iter().map(|id| time_of(etcd, *id))).await?)
        {
            // Leases have no revisions. If one has ended since, its keys expire at once.
            let Some((ttl, left)) = time.or(used.contains(&id).then_some((1, 0))) else { continue };
            upload.add(&Item::Lease { id, ttl, left }).await?;
            copied.insert(id, left);
        }
    }
    Ok(copied)
}

/// Returns the full time of a lease and the time that it has left, or `None` if it has ended.
async fn time_of(etcd: &Etcd, id: i64) -> Result<Option<(i64, i64)>, Failure> {
    let request = LeaseTimeToLiveRequest { id, keys: false };
    let found: LeaseTimeToLiveResponse = etcd.call("Lease/LeaseTimeToLive", &request).await?;
    // etcd rounds down.
    let left = |ttl: i64| found.ttl.saturating_add(1).clamp(0, ttl);
    Ok((found.granted_ttl > 0).then(|| (found.granted_ttl, left(found.granted_ttl))))
}

/// Reads both sides again. Returns the number of keys that have expired, and etcd's revision by now.
async fn check(etcd: &Etcd, source: State, leases: &Leases, url: &Urls) -> Result<(u64, i64), Exit> {
    let file = backup_of(url).await?;
    let (mut pages, mut backup) = (Pages::new(etcd, source.revision), Reader::new(&file).map_err(unusable)?);
    let mut found = BTreeSet::new();
    let copy = async || next_key(&mut backup, |id| _ = found.insert(id));
    let expired = compare(async || pages.read().await, copy, PartialEq::eq, (source.keys, leases)).await?;
    leases.check(|id| found.contains(&id))?;
    let now = etcd.state().await?.revision;
    if now != source.revision {
        let (mut copied, mut later) = (Pages::new(etcd, source.revision), Pages::new(etcd, now));
        check_later(async || copied.read().await, async || later.read().await).await?;
    }
    Ok((expired, now))
}
