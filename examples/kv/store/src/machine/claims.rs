//! Applies the [claims](crate::command::claims) of calls to the keys of locks and elections.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_etcd::Error;
use raft_etcd::messages::{PutRequest, Write};
use raft_proto::Index;

use super::Machine;
use super::store::Store;
use super::work::MAX_WRITE_WORK;
use crate::command::claims::{Action, CallId, Claim};
use crate::command::etcd::Rules;

/// The number of calls that a key remembers. An earlier call can't withdraw. All nodes must agree on this.
const MAX_CALLS: usize = 64;

/// The calls that have written one key.
#[derive(Clone, Debug, Default)]
pub(super) struct Writers {
    /// The revision that created the key.
    pub(super) created: i64,
    /// The number of calls that have withdrawn.
    pub(super) withdrawn: i64,
    /// The other calls, oldest first.
    pub(super) calls: Vec<CallId>,
}

/// The claims to all keys. Those to deleted keys have no effect, so nodes may drop them at different times,
/// and other writes needn't look here.
#[derive(Clone, Debug, Default)]
pub(super) struct Claims {
    pub(super) epoch: u64,
    pub(super) keys: BTreeMap<Bytes, Writers>,
    /// The number of keys after the last sweep.
    swept: usize,
}

impl Claims {
    /// Drops the claims to deleted keys.
    pub(super) fn sweep(&mut self, store: &Store) {
        self.keys.retain(|key, writers| created(store, key) == Some(writers.created));
        self.swept = self.keys.len();
    }

    /// Returns the writers of a key, if it exists and this call is one of them.
    fn find(&mut self, store: &Store, Claim { call, key, .. }: &Claim) -> Option<&mut Writers> {
        self.keys.get_mut(key).filter(|it| created(store, key) == Some(it.created) && it.calls.contains(call))
    }
}

fn created(store: &Store, key: &[u8]) -> Option<i64> {
    store.get(key).map(|(_, record)| record.revised().created)
}

/// Returns the name of a key's queue with its slash, if the key has the form `NAME/LEASE`.
pub(super) fn queue_of(key: &[u8], lease: i64) -> Option<&[u8]> {
    let id = format!("{}{:x}", if lease < 0 { "-" } else { "" }, lease.unsigned_abs());
    key.strip_suffix(id.as_bytes()).filter(|name| name.ends_with(b"/"))
}

impl Machine {
    /// Returns the lowest [epoch](Claim::epoch) with which a call can join.
    pub fn claim_epoch(&self) -> u64 {
        self.claims.epoch
    }

    /// Returns the claims that weren't withdrawn. Some of their keys may have been deleted.
    pub fn claims(&self) -> impl Iterator<Item = Claim> {
        let keys = self.claims.keys.iter();
        keys.flat_map(|(key, writers)| writers.calls.iter().map(|call| Claim::new(*call, key.clone())))
    }

    /// Applies a command. Returns the revision that created the key if the call has joined.
    pub(super) fn claim(
        &mut self,
        index: Index,
        claim: &Claim,
        action: Action,
    ) -> Result<Option<i64>, Error> {
        self.claims.epoch = self.claims.epoch.max(claim.epoch);
        let Action::Join(lease, value) = action else {
            if self.withdraw(claim, matches!(action, Action::Abandon)) == Some(true) {
                self.remove(index, &claim.key);
            }
            return Ok(None);
        };
        if let Some(writers) = self.claims.find(&self.store, claim) {
            return Ok(Some(writers.created));
        }
        if claim.epoch < self.claims.epoch {
            return Ok(None);
        }
        if self.claims.keys.len() > 2 * self.claims.swept {
            self.claims.sweep(&self.store);
        }
        let put = PutRequest { key: claim.key.clone(), value, lease, ..PutRequest::default() };
        self.apply_etcd(index, Write::Put(put), Rules::Bounded)?;
        let created = created(&self.store, &claim.key).ok_or(Error::KEY_NOT_FOUND)?;
        let writers = self.claims.keys.entry(Bytes::copy_from_slice(&claim.key)).or_default();
        if writers.created != created {
            *writers = Writers { created, ..Writers::default() };
        }
        if writers.calls.len() >= MAX_CALLS {
            writers.calls.remove(0);
        }
        writers.calls.push(claim.call);
        Ok(Some(created))
    }

    /// Returns whether the key must be deleted, or `None` if nothing was withdrawn.
    fn withdraw(&mut self, claim: &Claim, may_have_won: bool) -> Option<bool> {
        let (store, writers) = (&self.store, self.claims.find(&self.store, claim)?);
        let own = store.get(&claim.key)?.1.revised();
        // A key that isn't the oldest has never been, so no call has won with it.
        let waits = || {
            let Some(name) = queue_of(&claim.key, own.lease) else { return false };
            let queue = store.starting(name, None).take_while(|(key, _)| key.starts_with(name));
            queue.take(MAX_WRITE_WORK as usize).any(|(_, other)| other.revised().created < own.created)
        };
        if may_have_won && !waits() {
            return None;
        }
        let is_latest = writers.calls.last() == Some(&claim.call);
        writers.calls.retain(|call| *call != claim.call);
        writers.withdrawn = writers.withdrawn.saturating_add(1);
        // The version counts all writes, including those without a claim.
        Some(writers.withdrawn == own.version || (is_latest && waits()))
    }
}
