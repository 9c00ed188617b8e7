//! Reads of the state machine.

use raft_core::{ReadError, ReadMode};
use raft_driver::driver::Read;
use raft_driver::{Machine, WriteSnapshot};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::handle::Host;
use super::request::Request;

/// How a read is confirmed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// The read includes every write that was acknowledged to any client before. Works on every node.
    #[default]
    Linearizable,
    /// The same, without asking the other nodes, as long as the leader's lease lasts. Relies on clocks that
    /// run at nearly the same rate: see [`ReadMode::Lease`].
    Lease,
    /// The read returns what this node has applied, which may be old.
    Stale,
}

/// # Reading
impl<M: Machine> Host<M> {
    /// Reads the state machine. Works on every node, and waits if no leader is known.
    ///
    /// `read` runs on the caller's thread, which blocks while a batch of commands is applied. The group
    /// applies no commands on this node while `read` runs, but heartbeats and replication continue. Don't
    /// call the `Host` from it.
    ///
    /// # Errors
    /// Returns a [`ReadError`] if the read can't be confirmed in time.
    pub async fn read<T>(
        &self,
        consistency: Consistency,
        read: impl FnOnce(&M::State) -> T,
    ) -> Result<T, ReadError> {
        self.confirm(consistency).await.map(|()| self.read_stale(read))
    }

    /// Waits as [`read`](Host::read) does, but takes no lock. Afterwards you can query a
    /// [database](crate::DurableMachine) through a connection of your own.
    ///
    /// # Errors
    /// Returns a [`ReadError`] if the read can't be confirmed in time.
    pub async fn confirm(&self, consistency: Consistency) -> Result<(), ReadError> {
        let deadline = self.deadline();
        let mode = match consistency {
            Consistency::Linearizable => ReadMode::Quorum,
            Consistency::Lease => ReadMode::Lease,
            Consistency::Stale => return Ok(()),
        };
        loop {
            match self.confirm_read(mode, deadline).await {
                Err(ReadError::NoLeader) if self.is_led(deadline).await => {}
                confirmed => return confirmed,
            }
        }
    }

    /// Reads the state that this node has applied, which may be old. The same rules apply as for
    /// [`read`](Host::read).
    pub fn read_stale<T>(&self, read: impl FnOnce(&M::State) -> T) -> T {
        self.group.machine.with_state(read)
    }

    /// Takes a snapshot of the state that this node has applied, for example for a backup. Call
    /// [`confirm`](Host::confirm) first to include every acknowledged write.
    pub fn snapshot(&self) -> WriteSnapshot {
        M::freeze_state(&mut self.group.machine.write()).unwrap_or_else(|error| Box::new(|_| Err(error)))
    }

    /// Waits until [`read_stale`](Host::read_stale) returns a state that includes every write which was
    /// acknowledged to any client before this call. Unlike [`confirm`](Host::confirm), it fails at once if no
    /// leader is known.
    ///
    /// # Errors
    /// Returns a [`ReadError`] if the core can't confirm the read by the deadline.
    pub async fn confirm_read(&self, mode: ReadMode, deadline: Instant) -> Result<(), ReadError> {
        let (answer, answered) = oneshot::channel();
        let asked = async {
            self.node
                .inputs
                .send(self.request(Request::Read(Read { mode, answer })))
                .await
                .map_err(|_| ReadError::NoLeader)?;
            answered.await.unwrap_or(Err(ReadError::NoLeader))
        };
        timeout_at(deadline, asked).await.unwrap_or(Err(ReadError::TimedOut))
    }
}
