//! The [claims](raft_kv::command::claims) of this node's calls, and those that other processes left behind.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use raft_host::WriteOptions;
use raft_kv::command::MAX_KEY;
use raft_kv::command::claims::{Action, Claim, SINCE};
use raft_kv::machine::{Answer, Outcome};
use tokio::time::sleep;

use super::state::Service;
use crate::server::error::Error;

/// The time between two checks of the membership.
const INTERVAL: Duration = Duration::from_secs(1);
/// The number of claims that are abandoned together.
const MAX_BATCH: usize = 64;

impl Service {
    /// Returns the claim of a new call, once the cluster has enabled these commands.
    pub(in crate::server) async fn new_claim(&self, key: &Bytes) -> Result<Claim, Error> {
        self.await_version(SINCE, self.deadline()).await?;
        Ok(Claim::new([self.settings.id.get(), self.process, fastrand::u64(..)], key.clone()))
    }

    /// Replicates a command. Returns the revision that created the key if the call has joined.
    pub(in crate::server) async fn claim(
        &self,
        claim: &Claim,
        action: &Action,
    ) -> Result<Option<i64>, Error> {
        let command = claim.encode(action);
        if command.len() > self.request_limit() || claim.key.len() > MAX_KEY {
            return Err(raft_etcd::Error::REQUEST_TOO_LARGE.into());
        }
        let options = WriteOptions::new().deadline(self.deadline());
        match Box::pin(self.commit(command, options)).await?.output {
            Answer::Claimed(created) => Ok(created?),
            Answer::Plain(Outcome::Malformed) => Err(raft_etcd::Error::REQUEST_TOO_LARGE.into()),
            _ => Err(Error::mismatch()),
        }
    }

    /// Removes the waiters of this node's earlier processes, and those of removed members.
    pub(super) async fn remove_orphans(&self) {
        let mut checked = Vec::new();
        loop {
            if self.local(|machine| machine.claims().next().is_some()).await.unwrap_or(false)
                && let Some(members) = self.member_ids().await.filter(|members| *members != checked)
                && self.abandon_orphans().await.is_some()
            {
                checked = members;
            }
            sleep(INTERVAL).await;
        }
    }

    /// Returns `None` after a failure. The next round tries again.
    async fn abandon_orphans(&self) -> Option<()> {
        self.confirm(self.deadline()).await.ok()?;
        let mut claims: Vec<Claim> = self.local(|machine| machine.claims().collect()).await.ok()?;
        // A node serves calls only after it was added, so the members must be read second.
        let (own, members) = (self.settings.id.get(), self.member_ids().await?);
        claims.retain(
            |&Claim { call: [node, process, _], .. }| {
                if node == own { process != self.process } else { !members.contains(&node) }
            },
        );
        for claims in claims.chunks(MAX_BATCH) {
            try_join_all(claims.iter().map(|claim| self.claim(claim, &Action::Abandon))).await.ok()?;
        }
        Some(())
    }
}
