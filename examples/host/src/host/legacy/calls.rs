//! The methods of a running node whose job another method does.

use std::future::pending;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{ReadError, ReadMode};
use raft_driver::driver::{AdminError, Changed, Member, Status, View};
use raft_driver::internal::{CatchUp, Operation};
use raft_driver::{Applied, Machine, WriteError, WriteSnapshot};
use raft_proto::NodeId;
use tokio::time::{Instant, timeout};

use crate::host::clients::call_options::WriteOptions;
use crate::host::clients::events::Event;
use crate::host::clients::writes::Written;
use crate::host::handle::{Forwarding, Host};
use crate::host::operations::joining::voter;

#[doc(hidden)]
impl<M: Machine> Host<M> {
    #[deprecated(note = "a node from `Settings::start` forwards")]
    #[must_use]
    pub fn with_forwarding(self) -> Host<M> {
        Host { forwarding: Forwarding::All, ..self }
    }

    #[deprecated(note = "every node does this")]
    pub async fn replace_lost_leaders(&self) {}

    #[deprecated(note = "use `write_with`, with the options `deadline`, `number` and `single_attempt`")]
    pub async fn write_by(
        &self,
        deadline: Instant,
        number: u64,
        command: Bytes,
    ) -> Result<Applied<M::Output>, WriteError> {
        let options = WriteOptions::new().deadline(deadline).number(number).single_attempt(true);
        let Written { term, index, output, .. } = self.write_with(command, options).await?;
        Ok(Applied { term, index, output })
    }

    #[deprecated(note = "use `confirm_with`, with the options `deadline` and `single_attempt`")]
    pub async fn confirm_read(&self, mode: ReadMode, deadline: Instant) -> Result<(), ReadError> {
        self.confirm_once(mode, deadline).await
    }

    #[deprecated(note = "use `backup`, which covers all groups, and which `NewCluster` can restore")]
    pub fn snapshot(&self) -> WriteSnapshot {
        self.group.machine.shared::<M>().freeze().unwrap_or_else(|error| Box::new(|_| Err(error)))
    }

    #[deprecated(note = "use `set_member_with`")]
    pub async fn add_voter_with(
        &self,
        id: NodeId,
        addr: impl Into<String>,
        report: impl FnMut(&CatchUp),
    ) -> Result<Changed, AdminError> {
        self.set_member_with(voter(id, addr.into()), report).await
    }

    #[deprecated(note = "use `set_member_with`, or `administer` if you need a deadline")]
    pub async fn set_member(&self, member: Member, deadline: Instant) -> Result<Changed, AdminError> {
        self.operate(Operation::SetMember(member), deadline).await
    }

    #[deprecated(note = "use `events`; reads and writes wait for a leader by themselves")]
    pub async fn leader_other_than(&self, before: Option<NodeId>) {
        self.await_view(|view| view.leader.is_some() && view.leader != before).await;
    }

    #[deprecated(note = "use `events`")]
    pub async fn changed_from(&self, before: View, at_most: Duration) {
        let _ = timeout(at_most, self.await_view(|view| view != before)).await;
    }

    /// Keeps waiting if the node ends first, so that a caller's loop doesn't spin.
    async fn await_view(&self, is_wanted: impl Fn(View) -> bool) {
        let mut events = self.events().without_progress();
        while let Some(event) = events.next().await {
            if matches!(event, Event::View(view) if is_wanted(view)) {
                return;
            }
        }
        pending().await
    }

    #[deprecated(note = "use `inspect`, whose result has this field")]
    pub async fn status(&self) -> Option<Status> {
        self.group_status().await
    }

    #[deprecated(note = "use `inspect`, whose result has this field")]
    pub fn stalled_write(&self) -> Option<Duration> {
        self.stalled_write_age()
    }

    #[deprecated(note = "use `inspect`, whose result has this field")]
    pub fn is_upgrade_held(&self) -> bool {
        self.holds_upgrade()
    }
}
