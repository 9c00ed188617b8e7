//! Reads of any number of keys, one page at a time.

use raft_etcd::messages::{KeyValue, RangeRequest, RangeResponse};
use tokio::time::timeout_at;
use xxhash_rust::xxh3::Xxh3;

use super::memory::{Charged, QUICK};
use super::state::Service;
use crate::server::error::Error;

/// The number of keys that a checksum takes in one turn on a thread.
const HASHED: i64 = 16_384;

/// A checksum of all keys at a revision.
pub(in crate::server) struct Checksum {
    pub(in crate::server) hash: u32,
    /// The revision of the keys.
    pub(in crate::server) revision: i64,
    /// The revision of the store, and that of its latest compaction.
    pub(in crate::server) current: i64,
    pub(in crate::server) compacted: i64,
}

/// Adds a key to a checksum. Nodes of different versions must agree on the result.
fn add(hasher: &mut Xxh3, kv: &KeyValue) {
    let numbers = [kv.create_revision, kv.mod_revision, kv.version, kv.lease];
    numbers.iter().for_each(|number| hasher.update(&number.to_le_bytes()));
    for bytes in [&kv.key, &kv.value] {
        hasher.update(&(bytes.len() as u64).to_le_bytes());
        hasher.update(bytes);
    }
}

impl Service {
    /// Reads the first keys of a request from this node's state: at most its limit, which must be positive,
    /// and only as many as make a small response. The request must be ordered by key.
    pub(in crate::server) async fn page(
        &self,
        mut request: RangeRequest,
    ) -> Result<Charged<RangeResponse>, Error> {
        let pinned = self.pin()?;
        let measure = move || loop {
            let bytes = pinned.view().range_cost(&request, u64::MAX)?.unwrap_or_default().bytes;
            if bytes <= QUICK || request.limit <= 1 {
                return Ok::<_, Error>((bytes, request, pinned));
            }
            request.limit /= 2;
        };
        let (bytes, request, pinned) = self.aside(None, measure).await??;
        let reserved = self.reserve(bytes, self.deadline()).await?;
        Ok(self.aside(None, move || reserved.map(|()| pinned.view().range(&request)).transpose()).await??)
    }

    /// Computes the checksum of this node's keys at a revision, or at the current one for 0. It doesn't
    /// depend on the history, so compactions don't change it.
    pub(in crate::server) async fn checksum(&self, revision: i64) -> Result<Checksum, Error> {
        let _turn = timeout_at(self.deadline(), self.checksums.acquire()).await.map_err(|_| Error::Busy)?;
        let (pinned, mut hasher) = (self.pin()?, Box::new(Xxh3::new()));
        let (current, compacted) = (pinned.view().revision(), pinned.view().compacted());
        let revision = if revision > 0 { revision } else { current };
        let mut next = Some("\0".into());
        while let Some(key) = next {
            let pinned = pinned.clone();
            let page =
                RangeRequest { key, range_end: "\0".into(), limit: HASHED, revision, ..Default::default() };
            let hash = move || {
                let page = pinned.view().range(&page)?;
                page.kvs.iter().for_each(|kv| add(&mut hasher, kv));
                Ok::<_, Error>((page.next_key(), hasher))
            };
            (next, hasher) = self.aside(None, hash).await??;
        }
        let hash = u32::try_from(hasher.digest() >> 32).unwrap_or_default();
        Ok(Checksum { hash, revision, current, compacted })
    }
}
