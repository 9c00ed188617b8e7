//! Requests of operators: changes of the members and of the leader.

use std::sync::PoisonError;

use raft_proto::{ConfChangeSingle, ConfChangeV2, NodeId};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::Host;
use super::group::Request;
use crate::address_book::AddressBook;
use crate::driver::{AdminError, Change, Changed, Member, SetMember, Transfer};
use crate::group::GroupId;
use crate::machine::StateMachine;
use crate::transport::PeerLink;
use crate::transport::hello::NotGreeted;

impl<M: StateMachine> Host<M> {
    /// Adds a node that was started with [`Options::join`](super::Options::join), and waits until it is a
    /// voter. `addr` is the address at which the others reach it. See [`set_member`](Host::set_member).
    ///
    /// # Errors
    /// Returns the errors of [`set_member`](Host::set_member).
    pub async fn add_voter(&self, id: NodeId, addr: impl Into<String>) -> Result<Changed, AdminError> {
        let member = Member { addr: Some(addr.into()), ..Member::new(id, true) };
        self.set_member(member, self.deadline()).await
    }

    /// Adds a member, or changes its role or address, and waits until that is done. Only the leader does
    /// this. Returns the last change, or the last applied index if there was nothing to change.
    ///
    /// A new node must respond before anything changes, unless it [may be down](Member::may_be_down). A new
    /// voter is a learner until it has caught up. If that takes too long, it stays one, and continues to
    /// catch up. Repeat the request then: it continues where it stopped, on any leader.
    ///
    /// # Errors
    /// Returns an [`AdminError`]. Nothing has changed, except after [`AdminError::StillLearner`] and
    /// [`AdminError::Unknown`].
    pub async fn set_member(&self, member: Member, deadline: Instant) -> Result<Changed, AdminError> {
        if self.view().leader != Some(self.starter.node) {
            return Err(AdminError::NotLeader);
        }
        if self.group == GroupId::FIRST
            && let Some(addr) = &member.addr
        {
            member.check_addr().map_err(AdminError::Refused)?;
            self.transport.check_free(member.id, addr, member.replaces).map_err(AdminError::Refused)?;
            if !member.may_be_down && !self.transport.is_member(member.id) {
                // Leave some time for the change.
                let patience = deadline.saturating_duration_since(Instant::now()) * 3 / 4;
                let until = Instant::now() + patience;
                if timeout_at(until, self.transport.founded()).await.is_err() {
                    return Err(AdminError::NotDone("the cluster is new and has no identity yet".to_owned()));
                }
                let greeted = self.transport.greet(member.id, addr, until).await;
                self.note_stranger(member.id, addr, greeted.as_ref().err());
                greeted.map_err(|error| match error {
                    NotGreeted::Silent(why) => AdminError::Unreachable(why),
                    NotGreeted::Refused(why) => AdminError::Refused(why),
                })?;
            }
        }
        let (answer, answered) = oneshot::channel();
        // The driver gives up before the deadline, because only it knows the outcome.
        let ticks =
            deadline.saturating_duration_since(Instant::now()).div_duration_f64(self.starter.options.tick);
        let request = SetMember { member, ticks: (ticks as u64).saturating_sub(1), answer };
        match self.admin(Request::SetMember(request), answered, deadline).await {
            Err(AdminError::StillLearner { id, changed, responds, why }) => {
                let link = self.transport.links().into_iter().find(|link| link.id == id.get());
                let (responds, why) = match link {
                    Some(PeerLink { raft_addr: Some(addr), error: Some(error), .. }) => {
                        (false, format!("it doesn't respond at {addr}: {error}"))
                    }
                    _ => (responds, why),
                };
                Err(AdminError::StillLearner { id, changed, responds, why })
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
        *self.starter.stranger.lock().unwrap_or_else(PoisonError::into_inner) = stranger;
    }

    /// Removes a node. Stop it then. It can't return with its data.
    ///
    /// # Errors
    /// Returns an [`AdminError`], for example if this node doesn't lead.
    pub async fn remove(&self, id: NodeId) -> Result<Changed, AdminError> {
        self.change(ConfChangeV2::remove(id).changes, AddressBook::default(), false, self.deadline()).await
    }

    /// Proposes a change of one member, or a joint change of several, and waits until it is applied on this
    /// node. `book` has the addresses of the added nodes. The change is refused if too few of the next voters
    /// respond, unless you `force` it.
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
        let (answer, answered) = oneshot::channel();
        self.admin(Request::Change(Change { changes, book, force, answer }), answered, deadline).await
    }

    /// Transfers leadership and waits until the other node is known to lead. `None` chooses the active voter
    /// with the longest log.
    ///
    /// # Errors
    /// Returns an [`AdminError`] if the transfer doesn't finish by the deadline, or if a third node becomes
    /// leader.
    pub async fn transfer(&self, to: Option<NodeId>, deadline: Instant) -> Result<(), AdminError> {
        let (answer, answered) = oneshot::channel();
        self.admin(Request::Transfer(Transfer { to, answer }), answered, deadline).await
    }

    /// Starts an election now, as if the election timeout had passed.
    ///
    /// # Errors
    /// Returns an [`AdminError`] if this node leads already or may not campaign.
    pub async fn campaign(&self) -> Result<(), AdminError> {
        let (answer, answered) = oneshot::channel();
        self.admin(Request::Campaign(answer), answered, self.deadline()).await
    }

    /// Elects another leader within a few ticks after the leader's process has ended, instead of after an
    /// election timeout. Call this on all nodes.
    ///
    /// This needs [`Options::pre_vote`](super::Options::pre_vote). After a lease read, the followers still
    /// keep their leader for an election timeout. A working leader is also replaced if its connections to a
    /// majority break together, and aren't back after a tick or two.
    pub async fn replace_lost_leaders(&self) {
        // Fails if the node has stopped.
        let _ = self.inputs.send(self.request(Request::ReplaceLostLeaders)).await;
    }

    async fn admin<T>(
        &self,
        request: Request<M>,
        answered: oneshot::Receiver<Result<T, AdminError>>,
        deadline: Instant,
    ) -> Result<T, AdminError> {
        let stopped = || AdminError::Unknown("the server stopped");
        match timeout_at(deadline, self.inputs.reserve()).await {
            Ok(Ok(place)) => place.send(self.request(request)),
            Ok(Err(_)) => return Err(stopped()),
            Err(_) => return Err(AdminError::NotDone("too many requests are waiting".to_owned())),
        }
        match timeout_at(deadline, answered).await {
            Ok(result) => result.unwrap_or_else(|_| Err(stopped())),
            Err(_) => Err(AdminError::Unknown("it did not finish in time")),
        }
    }
}
