//! Writes, and the confirmation of reads. Both are retried until their deadline, while that is safe.

use std::time::Duration;

use bytes::Bytes;
use raft_core::{ProposeError, ReadError, ReadMode};
use raft_host::{Applied, View, WriteError};
use raft_kv::attempts::{Attempt, Attempts};
use raft_kv::machine::Answer;
use raft_proto::NodeId;
use tokio::time::{Instant, sleep};

use super::state::Service;
use crate::server::error::Error;

/// The pause before the next attempt. It ends early if role, term or leader change.
pub(in crate::server) const AGAIN: Duration = Duration::from_millis(50);
/// The time without a leader after which an impatient write ends.
const LEADERLESS_WRITE: Duration = Duration::from_millis(700);

/// A command to replicate.
pub(in crate::server) struct Proposal {
    pub(in crate::server) command: Bytes,
    /// Its number in the log lines.
    pub(in crate::server) number: u64,
    /// Whether it may be sent again if its outcome is unknown.
    pub(in crate::server) repeatable: bool,
    /// Whether its client prefers an early error to a late answer.
    pub(in crate::server) impatient: bool,
    pub(in crate::server) deadline: Instant,
}

impl Service {
    /// Makes attempts until the outcome is known, or the deadline has come.
    async fn insist<T, F: Future<Output = Attempt<Result<T, Error>>>>(
        &self,
        deadline: Instant,
        attempt: impl Fn(View) -> F,
    ) -> Result<T, Error> {
        let mut attempts = Attempts::default();
        loop {
            let view = self.node.view();
            let tried = match view.leader {
                _ if self.node.is_removed() => Attempt::Refused(Err(Error::Removed)),
                None => Attempt::NotDone(Err(Error::no_leader(view))),
                Some(_) => attempt(view).await,
            };
            let is_last = !matches!(tried, Attempt::Decided(_)) && Instant::now() + AGAIN >= deadline;
            if let Some(answer) = attempts.after(tried, is_last) {
                return answer;
            }
            self.node.changed_from(view, AGAIN).await;
        }
    }

    /// Repeats an attempt as long as it fails with [`Error::NoLeader`].
    pub(in crate::server) async fn with_leader<T, F: Future<Output = Result<T, Error>>>(
        &self,
        deadline: Instant,
        attempt: impl Fn() -> F,
    ) -> Result<T, Error> {
        let attempt = &attempt;
        let tried = |_| async move {
            match attempt().await {
                failed @ Err(Error::NoLeader(_)) => Attempt::NotDone(failed),
                result => Attempt::Decided(result),
            }
        };
        self.insist(deadline, tried).await
    }

    /// Waits until this node may write commands of this version. A new or restarted node learns that within
    /// moments, once it has a leader.
    pub(super) async fn await_version(&self, version: u32, deadline: Instant) -> Result<(), Error> {
        while self.node.command_version() < version {
            if Instant::now() + AGAIN >= deadline {
                let view = self.node.view();
                let text = "not all members know this command yet: start and upgrade all of them";
                let outdated = raft_etcd::Error::new(raft_etcd::Code::Unavailable, text).into();
                return Err(if view.leader.is_some() { outdated } else { Error::no_leader(view) });
            }
            sleep(AGAIN).await;
        }
        Ok(())
    }

    /// Replicates a command, and returns its answer once this node has applied it, with the node that led.
    pub(in crate::server) async fn commit(
        &self,
        proposal: &Proposal,
    ) -> Result<(Applied<Answer>, Option<NodeId>), Error> {
        let Proposal { ref command, number, repeatable, impatient, deadline } = *proposal;
        let attempt = |view: View| async move {
            let start = Instant::now();
            let written = tokio::select! {
                biased;
                written = self.node.write_by(deadline, number, command.clone()) => written,
                () = self.leader_lost(), if impatient => {
                    Err(WriteError::Unknown("the leader was lost before the write was committed"))
                }
            };
            match written {
                // This says nothing about an earlier attempt that is still in flight.
                Ok(Applied { output: Answer::Full, .. }) => Attempt::Refused(Err(Error::Full)),
                Ok(applied) => {
                    self.settings.monitor.committed(start.elapsed());
                    Attempt::Decided(Ok((applied, view.leader)))
                }
                Err(WriteError::NotProposed(ProposeError::NoLeader)) => {
                    Attempt::NotDone(Err(Error::no_leader(self.node.view())))
                }
                Err(error @ WriteError::Superseded { .. }) => Attempt::NotDone(Err(Error::Write(error))),
                Err(error) => Attempt::of_write(&error, Err(Error::Write(error.clone())), repeatable),
            }
        };
        self.insist(deadline, attempt).await
    }

    /// Waits until this node has known no leader for longer than an election usually takes.
    async fn leader_lost(&self) {
        // Most writes end before this, and needn't subscribe to the view.
        sleep(4 * AGAIN).await;
        self.node.leaderless_for(LEADERLESS_WRITE).await;
    }

    /// Waits until this node's state includes every write that was acknowledged before.
    pub(in crate::server) async fn confirm(&self, mode: ReadMode, deadline: Instant) -> Result<(), Error> {
        let attempt = |_| async move {
            let confirmed = match mode {
                ReadMode::Quorum => self.confirmations.confirm(deadline).await,
                _ => Box::pin(self.node.confirm_read(mode, deadline)).await,
            };
            match confirmed {
                Ok(()) => Attempt::Decided(Ok(())),
                // The removal arrived while the read was waiting.
                Err(_) if self.node.is_removed() => Attempt::Refused(Err(Error::Removed)),
                Err(error @ ReadError::LeasesAreOff) => Attempt::Refused(Err(Error::Read(error))),
                Err(ReadError::NoLeader) => Attempt::NotDone(Err(Error::no_leader(self.node.view()))),
                Err(error) => Attempt::NotDone(Err(Error::Read(error))),
            }
        };
        self.insist(deadline, attempt).await
    }
}
