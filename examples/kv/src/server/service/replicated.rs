//! Writes, and the confirmation of reads. raft-host retries both; this translates their errors.

use std::time::Duration;

use bytes::Bytes;
use raft_core::{ProposeError, ReadError};
use raft_host::{Consistency, ReadOptions, WriteError, WriteOptions, Written};
use raft_kv::machine::{Answer, Replica};
use tokio::time::{Instant, sleep_until};

use super::state::Service;
use crate::server::error::Error;

/// The pause before the next attempt.
pub(in crate::server) const AGAIN: Duration = Duration::from_millis(50);
/// The time for which a stale read waits for a node without data, which is enough in a new cluster.
const DATA_TIMEOUT: Duration = Duration::from_millis(500);

impl Service {
    /// Waits until this node may write commands of this version. A new or restarted node learns that within
    /// moments, once it has a leader.
    pub(in crate::server) async fn await_version(
        &self,
        version: u32,
        deadline: Instant,
    ) -> Result<(), Error> {
        while self.node.command_version() < version {
            if Instant::now() >= deadline {
                let text = "the cluster hasn't enabled this command yet: start and upgrade all members, and \
                    end a hold with `raft-kv upgrade confirm`";
                let outdated = raft_etcd::Error::new(raft_etcd::Code::Unavailable, text).into();
                return Err(Box::pin(self.explain(false, outdated)).await);
            }
            sleep_until(deadline.min(Instant::now() + AGAIN)).await;
        }
        Ok(())
    }

    /// Replicates a command, and returns its answer once this node has applied it.
    pub(in crate::server) async fn commit(
        &self,
        command: Bytes,
        options: WriteOptions,
    ) -> Result<Written<Answer>, Error> {
        if self.node.is_removed() {
            return Err(Error::Removed);
        }
        let start = Instant::now();
        match self.node.write_with(command, options.fail_fast(true)).await {
            Ok(Written { output: Answer::Full, is_resent: true, .. }) => Err(Error::Write(
                WriteError::Unknown("the store is full, but may have taken an earlier attempt"),
            )),
            Ok(Written { output: Answer::Full, .. }) => Err(Error::Full),
            Ok(written) => {
                self.settings.monitor.committed(start.elapsed());
                Ok(written)
            }
            Err(WriteError::CatchingUp) => Err(Error::NoData),
            Err(error @ (WriteError::NotProposed(_) | WriteError::Superseded { .. })) => {
                let found_no_leader = error == WriteError::NotProposed(ProposeError::NoLeader);
                Err(Box::pin(self.explain(found_no_leader, Error::Write(error))).await)
            }
            Err(error) => Err(Error::Write(error)),
        }
    }

    /// Waits until this node's state includes every write that was acknowledged before.
    pub(in crate::server) async fn confirm(&self, deadline: Instant) -> Result<(), Error> {
        self.confirm_as(Consistency::Linearizable, deadline).await
    }

    /// Waits for the deletions whose space a snapshot must free. Without a majority, the node takes its state
    /// as it is.
    pub(in crate::server) async fn catch_up_for_snapshot(&self) {
        if self.node.view().leader.is_some() {
            let _ = self.confirm(self.deadline()).await;
        }
    }

    /// Waits until a read of this node's state has this consistency.
    pub(in crate::server) async fn confirm_as(
        &self,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<(), Error> {
        if consistency == Consistency::Stale {
            return self.confirm_stale(deadline).await;
        }
        if self.node.is_removed() {
            return Err(Error::Removed);
        }
        let confirmed =
            self.node.confirm_with(ReadOptions::new(consistency).deadline(deadline).fail_fast(true));
        let Err(error) = confirmed.await else { return Ok(()) };
        Err(Box::pin(self.explain(error == ReadError::NoLeader, Error::Read(error))).await)
    }

    /// Checks that this node has the cluster's data, however old.
    pub(in crate::server) async fn confirm_stale(&self, deadline: Instant) -> Result<(), Error> {
        let options =
            ReadOptions::new(Consistency::Stale).deadline(deadline.min(Instant::now() + DATA_TIMEOUT));
        self.node.confirm_with(options).await.map_err(|error| match error {
            ReadError::MachineFailed { .. } => Error::Read(error),
            _ => Error::NoData,
        })
    }

    /// Reads the state that this node has applied, without blocking the runtime while a batch is applied.
    pub(in crate::server) async fn local<T>(&self, read: impl FnOnce(&Replica) -> T) -> Result<T, Error> {
        self.node
            .read_with(ReadOptions::new(Consistency::Stale).allow_incomplete(true), read)
            .await
            .map_err(Error::Read)
    }

    /// Names the node's condition if that is why a request had no effect.
    async fn explain(&self, found_no_leader: bool, error: Error) -> Error {
        let lacks_data = matches!(self.confirm_stale(Instant::now()).await, Err(Error::NoData));
        match self.node.view() {
            _ if self.node.is_removed() => Error::Removed,
            view if lacks_data && view.leader.is_some() => Error::NoData,
            view if found_no_leader || view.leader.is_none() => Error::no_leader(view),
            _ => error,
        }
    }
}
