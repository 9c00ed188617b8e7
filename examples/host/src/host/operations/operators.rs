//! Requests of operators: changes of the members and of the leader.

use std::sync::PoisonError;

use raft_driver::driver::{AdminError, Change, Changed, Member, SetMember, Transfer};
use raft_driver::{AddressBook, GroupId, Machine};
use raft_proto::{ConfChangeKind, ConfChangeSingle, ConfChangeV2, NodeId};
use tokio::time::{Instant, sleep, timeout_at};

use crate::host::handle::Host;
use crate::host::remote::Operation;
use crate::transport::{NotGreeted, PeerLink};

/// # Changing the members and the leader
///
/// A follower forwards these requests to the leader.
impl<M: Machine> Host<M> {
    /// Changes a member of this group alone.
    pub(crate) async fn set_own_member(
        &self,
        member: Member,
        deadline: Instant,
    ) -> Result<Changed, AdminError> {
        let here = || self.set_member_here(member.clone(), deadline);
        self.operate(Operation::SetMember(member.clone()), deadline, here).await
    }

    pub(crate) async fn set_member_here(
        &self,
        member: Member,
        deadline: Instant,
    ) -> Result<Changed, AdminError> {
        if !self.leads() {
            return Err(AdminError::NotLeader);
        }
        if self.group.id == GroupId::FIRST
            && let Some(addr) = &member.addr
        {
            member.check_addr().map_err(AdminError::Refused)?;
            self.node.transport.check_free(member.id, addr, member.replaces).map_err(AdminError::Refused)?;
            // Leave some time for the change.
            let until = Instant::now() + deadline.saturating_duration_since(Instant::now()) * 3 / 4;
            if self.node.transport.is_member(member.id) {
                let checked = self.node.transport.check_same(member.id, addr, member.may_be_down, until);
                checked.await.map_err(AdminError::Refused)?;
            } else if !member.may_be_down {
                if timeout_at(until, self.node.transport.founded()).await.is_err() {
                    return Err(AdminError::NotDone("the cluster is new and has no identity yet".to_owned()));
                }
                let greeted = self.node.transport.greet(member.id, addr, until).await;
                self.note_stranger(member.id, addr, greeted.as_ref().err());
                greeted.map_err(|error| match error {
                    NotGreeted::Silent(why) => AdminError::Unreachable(why),
                    NotGreeted::Refused(why) => AdminError::Refused(why),
                })?;
            }
        }
        let (id, voted) = (member.id, self.group.published.borrow().members.voters.contains(&member.id));
        // The driver gives up before the deadline, because only it knows the outcome.
        let ticks =
            deadline.saturating_duration_since(Instant::now()).div_duration_f64(self.node.settings.tick);
        let ticks = (ticks as u64).saturating_sub(1);
        match self
            .admin(deadline, move |driver, answer| driver.set_member(SetMember { member, ticks, answer }))
            .await
        {
            Err(AdminError::StillLearner { id, changed, responds, why }) => {
                let link = self.node.transport.links().into_iter().find(|link| link.id == id.get());
                let (responds, why) = match (link, self.node.transport.transfers(self.group.id, id).sending) {
                    (_, Some(bytes @ 1..)) => {
                        (true, format!("it is receiving a snapshot, and has {bytes} bytes"))
                    }
                    (Some(PeerLink { raft_addr: Some(addr), error: Some(error), .. }), _) => {
                        (false, format!("it doesn't respond at {addr}: {error}"))
                    }
                    _ => (responds, why),
                };
                Err(AdminError::StillLearner { id, changed, responds, why })
            }
            Ok(changed) if self.group.id == GroupId::FIRST && !voted && changed.now.voters.contains(&id) => {
                self.check_other_voters(id);
                Ok(changed)
            }
            outcome => outcome,
        }
    }

    /// Keeps the reason why a node couldn't be added, for [`links`](Host::links).
    fn note_stranger(&self, id: NodeId, addr: &str, error: Option<&NotGreeted>) {
        let stranger = error.map(|(NotGreeted::Silent(why) | NotGreeted::Refused(why))| PeerLink {
            id: id.get(),
            raft_addr: Some(addr.to_owned()),
            service_addr: None,
            member: false,
            connected: false,
            error: Some(why.clone()),
            messages_dropped: 0,
            appends_sent: 0,
            entries_sent: 0,
            snapshots_sent: 0,
            snapshots_failed: 0,
        });
        *self.node.stranger.lock().unwrap_or_else(PoisonError::into_inner) = stranger;
    }

    /// Removes a node. Stop it once this succeeds: the others then don't need it, even if they all crash. It
    /// can't return with its data. If the leader is new or another change is in progress, this retries for
    /// up to [`Settings::timeout`](crate::Settings::timeout).
    ///
    /// A node that leaves the first group leaves all others before, however long that takes while there is
    /// progress. Each needs a leader and another voter. An error names the group that lacks them, and the
    /// node may have left others by then. Use [`set_member_with`](Host::set_member_with) to keep the number
    /// of voters.
    ///
    /// # Errors
    /// Returns an [`AdminError`], for example if this node doesn't lead.
    pub async fn remove(&self, id: NodeId) -> Result<Changed, AdminError> {
        if self.node.settings.protections.manage_groups {
            self.leave_groups(id, None, None, |_| ()).await?;
        }
        let until = self.deadline();
        loop {
            let changes = ConfChangeV2::remove(id).changes;
            match self.change_own(changes, AddressBook::default(), false, self.deadline()).await {
                Err(AdminError::NotDone(_)) if Instant::now() < until => {
                    sleep(self.node.settings.tick).await;
                }
                outcome => return outcome,
            }
        }
    }

    /// Proposes a change of one member, or a joint change of several, and waits until the leader has applied
    /// it. `book` has the addresses of the added nodes. The change is refused if too few of the next voters
    /// respond, unless you `force` it.
    ///
    /// A joint change returns the joint configuration, which still needs its outgoing voters. Keep them
    /// running until the leader has left it. [`set_member_with`](Host::set_member_with) waits for that.
    ///
    /// # Errors
    /// Returns an [`AdminError`] if the change isn't applied by the deadline.
    pub async fn change(
        &self,
        changes: Vec<ConfChangeSingle>,
        book: AddressBook,
        force: bool,
        deadline: Instant,
    ) -> Result<Changed, AdminError> {
        if self.node.settings.protections.manage_groups && !force {
            for change in &changes {
                if let (ConfChangeKind::Remove, Some(id)) = (change.kind, change.node) {
                    self.leave_groups(id, None, Some(deadline), |_| ()).await?;
                }
            }
        }
        self.change_own(changes, book, force, deadline).await
    }

    /// Changes this group alone.
    pub(crate) async fn change_own(
        &self,
        changes: Vec<ConfChangeSingle>,
        book: AddressBook,
        force: bool,
        deadline: Instant,
    ) -> Result<Changed, AdminError> {
        let here = || self.change_here(changes.clone(), book.clone(), force, deadline);
        self.operate(
            Operation::Change { changes: changes.clone(), book: book.clone(), force },
            deadline,
            here,
        )
        .await
    }

    pub(crate) async fn change_here(
        &self,
        changes: Vec<ConfChangeSingle>,
        book: AddressBook,
        force: bool,
        deadline: Instant,
    ) -> Result<Changed, AdminError> {
        self.admin(deadline, move |driver, answer| driver.change(Change { changes, book, force, answer }))
            .await
    }

    /// Transfers leadership and waits until the other node is known to lead. `None` chooses the active voter
    /// with the longest log, or the best one by the [`LeaderPolicy`](crate::LeaderPolicy). The policy
    /// [suspends the priorities](crate::LeaderPolicy::respect_transfer_for) afterwards, but still moves
    /// leadership away from a node with a problem.
    ///
    /// # Errors
    /// Returns an [`AdminError`] if the transfer doesn't finish by the deadline, or if a third node becomes
    /// leader.
    pub async fn transfer(&self, to: Option<NodeId>, deadline: Instant) -> Result<(), AdminError> {
        self.operate(Operation::Transfer(to), deadline, || self.transfer_here(to, deadline)).await
    }

    /// Transfers leadership to the best voter if this node leads this group, and does nothing otherwise. It
    /// is never forwarded. Call it before [`stop`](Host::stop), so that the others needn't time out.
    ///
    /// # Errors
    /// Returns an [`AdminError`] if no other voter takes over by the deadline. You can still stop the node.
    pub async fn step_down(&self, deadline: Instant) -> Result<(), AdminError> {
        let own = self.node.directory.id;
        match self.transfer_here(None, deadline).await {
            Err(AdminError::NotLeader) => return Ok(()),
            Err(AdminError::TakenBy(leader)) if leader != own => {}
            outcome => outcome?,
        }
        // The driver responds before the event loop publishes the view.
        let replaced = self.when(|now| now.view.leader.is_some_and(|leader| leader != own));
        let _ = timeout_at(deadline, replaced).await;
        Ok(())
    }

    pub(crate) async fn transfer_here(
        &self,
        to: Option<NodeId>,
        deadline: Instant,
    ) -> Result<(), AdminError> {
        self.admin(deadline, move |driver, answer| driver.transfer(Transfer { to, answer })).await
    }

    /// Starts an election now, as if the election timeout had passed.
    ///
    /// # Errors
    /// Returns an [`AdminError`] if this node leads already or may not campaign.
    pub async fn campaign(&self) -> Result<(), AdminError> {
        self.admin(self.deadline(), |driver, answer| drop(answer.send(driver.campaign()))).await
    }
}
