//! `raft-kv export`: copies a cluster into an empty etcd.
//!
//! etcd's protocol can't set the revisions of a key. So each key is a new put, at a revision above all that
//! this cluster has used.

use std::collections::BTreeMap;
use std::fs::File;
use std::time::{Instant, SystemTime};

use futures_util::future::try_join_all;
use raft_etcd::Error;
use raft_etcd::check::MAX_TXN_OPS;
use raft_etcd::messages::{KeyValue, LeaseGrantRequest, PutRequest, Request, RequestOp, TxnRequest};
use raft_kv::backup::Reader;
use raft_kv::command::import::{Item, far_above};
use raft_kv_client::grpc::Failure;
use serde_json::json;

use super::compare::{Leases, backup_of, check_later, compare, describe, next_key, unusable};
use super::etcd::{AT_ONCE, Pages};
use super::grpc::Etcd;
use crate::Exit;
use crate::commands::backups::Summary;
use crate::commands::progress::{Progress, keys_and_leases};
use crate::commands::requests;
use crate::commands::staging::state_of;
use crate::options::ExportOptions;
use crate::output::show;

/// The maximum size of the keys and values in a transaction, in bytes.
const TXN_BYTES: usize = 1 << 20;

/// Runs `raft-kv export`.
///
/// # Errors
/// Returns an error if etcd has keys or a lower revision, if the copy fails, or if it differs from the
/// original.
pub(crate) fn run(options: &ExportOptions) -> Result<(), Exit> {
    requests::run(async {
        let (etcd, url) = (Etcd::connect(&options.etcd).await?, &options.server.url);
        let before = etcd.state().await?;
        if before.keys > 0 {
            return Err(Exit::usage(format!("etcd has {} keys; export into an empty one", before.keys)));
        }
        let file = backup_of(url).await?;
        let source = Summary::of(&file).map_err(unusable)?;
        if before.revision < source.revision && !options.allow_lower_revision {
            return Err(Exit::usage(format!(
                "etcd's revision {} is below this cluster's {}, so clients would miss changes without an \
                 error. Save a snapshot of the empty etcd, and start it from `etcdutl snapshot restore \
                 --mark-compacted --bump-revision {}`. Or add --allow-lower-revision",
                before.revision,
                source.revision,
                far_above(source.revision, SystemTime::now()),
            )));
        }
        let copied = async {
            let leases = copy(&etcd, &file, source.keys).await?;
            let revision = etcd.state().await?.revision;
            let (mut backup, mut pages) =
                (Reader::new(&file).map_err(unusable)?, Pages::new(&etcd, revision));
            let are_equal = |a: &KeyValue, b: &KeyValue| (&a.value, a.lease) == (&b.value, b.lease);
            let (original, copy) = (async || next_key(&mut backup, drop), async || pages.read().await);
            let expired = compare(original, copy, are_equal, (source.keys, &leases)).await?;
            let found = etcd.leases().await?;
            leases.check(|id| found.contains(&id))?;
            // A store that counts no revisions can't tell whether it has changed.
            let now = Some(state_of(url).await?.revision).filter(|_| source.revision != 0);
            if now != Some(source.revision) {
                let later = backup_of(url).await?;
                let mut copied = Reader::new(&file).map_err(unusable)?;
                let mut later = Reader::new(&later).map_err(unusable)?;
                check_later(async || next_key(&mut copied, drop), async || next_key(&mut later, drop))
                    .await?;
            }
            Ok((revision, expired, now))
        };
        let (revision, expired, now) = copied.await.map_err(|exit: Exit| {
            Exit::failed(format!(
                "the copy is incomplete, so begin again with an empty etcd: {}",
                exit.message()
            ))
        })?;
        let result = json!({
            "keys": source.keys, "leases": source.leases, "expired_keys": expired, "revision": revision,
            "source_revision": source.revision, "later_revisions": now.map(|now| now - source.revision),
        });
        let (copied, compared) = (keys_and_leases(source.keys, source.leases), describe(expired));
        let text = format!("copied {copied} to etcd\n{compared}\netcd continues at revision {revision}.");
        show(options.server.json, &result, &text)
    })
}

/// Writes the keys without a lease first, so that the time of the leases begins as late as possible.
async fn copy(etcd: &Etcd, file: &File, total: u64) -> Result<Leases, Exit> {
    let (mut progress, mut left) = (Progress::new("copied", Some(total)), BTreeMap::new());
    let mut backup = Reader::new(file).map_err(unusable)?;
    let mut leased = Vec::new();
    let without_lease = || loop {
        match backup.read().map_err(unusable)? {
            Some(Item::Lease { id, ttl, .. }) => _ = left.insert(id, ttl),
            Some(Item::Key(kv)) if kv.lease != 0 => leased.push(kv),
            Some(Item::Key(kv)) => return Ok(Some(kv)),
            None => return Ok(None),
        }
    };
    put_all(etcd, without_lease, &mut progress).await?;
    let since = Instant::now();
    let grants: Vec<_> = left.iter().map(|(&id, &ttl)| LeaseGrantRequest { id, ttl }).collect();
    for grants in grants.chunks(AT_ONCE) {
        let grant = async |request| match etcd.call::<()>("Lease/LeaseGrant", request).await {
            // An earlier attempt has succeeded.
            Err(failure) if failure.is(&Error::LEASE_EXISTS) => Ok(()),
            granted => granted,
        };
        try_join_all(grants.iter().map(grant)).await?;
    }
    // The oldest key holds a lock, so the order must stay, and two leases must not share a revision.
    leased.sort_by_key(|kv| kv.create_revision);
    for mut keys in leased.chunk_by(|a, b| a.lease == b.lease).map(<[_]>::iter) {
        put_all(etcd, || Ok(keys.next().cloned()), &mut progress).await?;
    }
    Ok(Leases { since, left })
}

/// Writes keys in transactions.
async fn put_all(
    etcd: &Etcd,
    mut next: impl FnMut() -> Result<Option<KeyValue>, Exit>,
    progress: &mut Progress,
) -> Result<(), Exit> {
    let (mut puts, mut bytes) = (Vec::new(), 0);
    while let Some(kv) = next()? {
        let size = kv.key.len() + kv.value.len();
        if puts.len() == MAX_TXN_OPS || bytes + size > TXN_BYTES {
            put(etcd, std::mem::take(&mut puts)).await?;
            bytes = 0;
        }
        bytes += size;
        puts.push(PutRequest { key: kv.key, value: kv.value, lease: kv.lease, ..PutRequest::default() });
        progress.count();
    }
    put(etcd, puts).await
}

/// Writes keys together. If etcd refuses that, writes one at a time, and leaves out those that have expired.
async fn put(etcd: &Etcd, puts: Vec<PutRequest>) -> Result<(), Exit> {
    let success =
        puts.iter().map(|put| RequestOp { request: Some(Request::RequestPut(put.clone())) }).collect();
    match etcd.call::<()>("KV/Txn", &TxnRequest { success, ..TxnRequest::default() }).await {
        Err(Failure::Refused(_)) => {}
        written => return Ok(written?),
    }
    for put in &puts {
        match etcd.call::<()>("KV/Put", put).await {
            Err(failure) if failure.is(&Error::LEASE_NOT_FOUND) => {}
            Err(Failure::Refused(why)) if why.contains("large") => {
                let (key, bytes) = (put.key.escape_ascii(), put.value.len());
                return Err(Exit::failed(format!(
                    "`{key}` has {bytes} bytes: {why}. Raise etcd's --max-request-bytes"
                )));
            }
            written => written?,
        }
    }
    Ok(())
}
