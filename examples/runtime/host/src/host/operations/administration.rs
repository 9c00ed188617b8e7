//! Carries out the [requests of operators](crate::admin).

use std::fmt;
use std::io::Write;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::pin::Pin;

use bytes::Bytes;
use prometheus_client::encoding::prometheus_text;
use raft_driver::backup::{Progress, Summary};
use raft_driver::driver::{AdminError, Member, Members};
use raft_driver::internal::{CatchUp, Operation, Untyped, from_json};
use raft_driver::{GroupId, Machine};
use raft_proto::NodeId;
use slog::info;
use tokio::time::{Instant, timeout_at};

use super::operators::removal;
use crate::admin::{MemberChange, Request, Response};
use crate::host::clients::call_options::{Consistency, ReadOptions};
use crate::host::handle::Host;

/// # Administration
impl<M: Machine> Host<M> {
    /// Carries out a [request of an operator](crate::admin) for this handle's group. Await the result, or set
    /// its options first.
    ///
    /// A node that is removed from the first group or replaced there leaves all other groups too, unless the
    /// removal is forced.
    ///
    /// It works on any node, even if this handle doesn't forward, and retries during an election or another
    /// change. All requests except those for [monitoring](Request::is_monitoring) are logged.
    ///
    /// # Errors
    /// Awaiting returns an [`AdminError`]. After [`AdminError::Unknown`], the request may still take effect.
    pub fn administer(&self, request: Request) -> Administration<M> {
        let log = self.node.settings.log.clone();
        let report = Box::new(move |now: &str| info!(log, "administration continues"; "progress" => now));
        let order = Order {
            host: Host { forwards: true, tenure: None, ..self.clone() }.cast(),
            request,
            deadline: None,
            report,
            output: None,
        };
        Administration { order, machine: PhantomData }
    }
}

/// A request with its options, from [`Host::administer`]. Awaiting it returns the [`Response`].
#[must_use = "the request is carried out only if you await it"]
pub struct Administration<M: Machine> {
    order: Order,
    machine: PhantomData<fn() -> M>,
}

/// An [`Administration`] without the type of the state machine.
struct Order {
    host: Host<Untyped>,
    request: Request,
    deadline: Option<Instant>,
    report: Box<dyn FnMut(&str) + Send>,
    output: Option<Box<dyn Write + Send>>,
}

impl<M: Machine> fmt::Debug for Administration<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Administration").field("request", &self.order.request).finish_non_exhaustive()
    }
}

impl<M: Machine> IntoFuture for Administration<M> {
    type Output = Result<Response, AdminError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        self.order.begin()
    }
}

impl<M: Machine> Administration<M> {
    /// Gives up a change or [`Request::Ready`] at this time. A new voter that is still catching up then
    /// yields [`AdminError::StillLearner`], in place of reports on its progress. By default, a change gives
    /// up after [`Settings::timeout`](crate::NodeSettings::timeout) without progress. To end a backup, drop it.
    pub fn deadline(mut self, deadline: Instant) -> Administration<M> {
        self.order.deadline = Some(deadline);
        self
    }

    /// Calls `report` with a sentence as a new member or a backup makes progress. It must not block. By
    /// default, these sentences are logged.
    pub fn on_progress(mut self, report: impl FnMut(&str) + Send + 'static) -> Administration<M> {
        self.order.report = Box::new(report);
        self
    }

    /// Streams a [`Request::Backup`] that names no file to this writer, which may block. Other requests drop
    /// it unused. After an error the stream is incomplete, and a restore refuses it.
    pub fn output(mut self, to: impl Write + Send + 'static) -> Administration<M> {
        self.order.output = Some(Box::new(to));
        self
    }
}

impl Order {
    fn begin(mut self) -> Pin<Box<dyn Future<Output = Result<Response, AdminError>> + Send>> {
        Box::pin(async move {
            if self.request.is_monitoring() {
                return self.run().await;
            }
            let log = self.host.node.settings.log.clone();
            info!(log, "administration requested"; "task" => ?self.request);
            self.run().await.inspect_err(|error| {
                info!(log, "administration failed"; "task" => ?self.request, "reason" => %error);
            })
        })
    }

    async fn run(&mut self) -> Result<Response, AdminError> {
        let host = &self.host;
        let deadline = self.deadline.unwrap_or_else(|| host.deadline());
        Ok(match self.request.clone() {
            Request::Status => Response::Status(Box::new(host.inspect().await.ok_or_else(unresponsive)?)),
            Request::Health => Response::Health(host.health().await),
            Request::ClusterHealth => Response::ClusterHealth(host.cluster_health().await),
            Request::CanStop(id) => {
                host.cluster_health().await.can_stop(id).map_err(AdminError::NotDone)?;
                Response::Done(format!("node {id} can be stopped"))
            }
            Request::Ready => {
                let late = |_| Err("the cluster can't lose a node yet; its health says why".to_owned());
                let ready = match self.deadline {
                    Some(deadline) => timeout_at(deadline, host.ready()).await.unwrap_or_else(late),
                    None => host.ready().await,
                };
                ready.map_err(AdminError::NotDone)?;
                Response::Done("the cluster can lose a node".to_owned())
            }
            Request::Metrics => {
                let (all, mut text) = (host.metrics().await.ok_or_else(unresponsive)?, String::new());
                // Writing to a string can't fail.
                let _ = prometheus_text::encode(&mut text, &all);
                Response::Metrics(text)
            }
            Request::Members => Response::Members(host.members().await.ok_or_else(unresponsive)?),
            Request::Backup { file, stale } => Response::Backup(self.backup(file, stale).await?),
            Request::Groups => {
                let others = host.groups().await?;
                Response::Groups([GroupId::FIRST].into_iter().chain(others.iter()).map(|id| id.0).collect())
            }
            Request::Snapshot => {
                let index = host.take_snapshot().await?;
                Response::Done(format!("node {} has a snapshot at entry {index}", host.node.directory.id))
            }
            Request::SetMember(member) => Response::Changed(self.set_member(member, deadline).await?),
            Request::Remove { id, force } => Response::Changed(remove(host, id, force, self.deadline).await?),
            Request::DeleteGroup(id) => {
                await_leader(host, deadline).await?;
                change(&host.first(), Operation::DeleteGroup(GroupId(id)), Some(deadline), |_| ()).await?;
                Response::Done(format!("group {id} is deleted"))
            }
            Request::HoldUpgrade => {
                await_leader(host, deadline).await?;
                change(host, Operation::Upgrade { hold: true }, Some(deadline), |_| ()).await?;
                Response::Done("new commands are held back until the upgrade is confirmed".to_owned())
            }
            Request::ConfirmUpgrade => {
                await_leader(host, deadline).await?;
                change(host, Operation::Upgrade { hold: false }, Some(deadline), |_| ()).await?;
                Response::Done("the upgrade is confirmed".to_owned())
            }
            Request::Transfer(to) => {
                await_leader(host, deadline).await?;
                change(host, Operation::Transfer(to), Some(deadline), |_| ()).await?;
                let to = to.map(|to| format!(" to node {to}")).unwrap_or_default();
                Response::Done(format!("leadership was transferred{to}"))
            }
        })
    }

    async fn backup(&mut self, file: Option<PathBuf>, stale: bool) -> Result<Summary, AdminError> {
        let consistency = if stale { Consistency::Stale } else { Consistency::Linearizable };
        let report = |now: &Progress| (self.report)(&now.to_string());
        let written = match (file, self.output.take()) {
            (Some(file), _) => self.host.backup_to_file(consistency, file, report).await,
            (None, Some(to)) => self.host.backup(consistency, to, report).await,
            (None, None) => {
                return Err(AdminError::Refused("this service streams no backup: name a file".into()));
            }
        };
        written.map_err(|error| AdminError::Refused(error.to_string()))
    }

    async fn set_member(&mut self, member: Member, deadline: Instant) -> Result<MemberChange, AdminError> {
        let (host, report) = (&self.host, &mut self.report);
        let happened = describe(&member, &confirmed_members(host, deadline).await?);
        let (id, votes) = (member.id, member.votes);
        let reply =
            change(host, Operation::SetMember(member), self.deadline, |now| report(&now.to_string())).await?;
        let changed = from_json(&reply)?;
        let deadline = self.deadline.unwrap_or_else(|| host.deadline());
        let health = if votes { timeout_at(deadline, host.cluster_health()).await.ok() } else { None };
        let warning = health.and_then(|health| health.warning_for_new_voter(id, None));
        Ok(MemberChange { happened, changed, warning })
    }
}

async fn remove(
    host: &Host<Untyped>,
    id: NodeId,
    force: bool,
    limit: Option<Instant>,
) -> Result<MemberChange, AdminError> {
    // Without a majority, the removal would get into the log, and its outcome would be unknown.
    confirmed_members(host, limit.unwrap_or_else(|| host.deadline())).await?;
    let changed = from_json(&change(host, removal(id, force), limit, |_| ()).await?)?;
    Ok(MemberChange { happened: format!("node {id} is removed"), changed, warning: None })
}

/// Passes an operation to the node, which retries it and decides what its outcome is.
async fn change(
    host: &Host<Untyped>,
    operation: Operation,
    deadline: Option<Instant>,
    report: impl FnMut(&CatchUp),
) -> Result<Bytes, AdminError> {
    match host.carry_out(operation, deadline, report).await {
        Err(AdminError::NotLeader) => Err(no_leader("no leader can be reached from this node")),
        outcome => outcome,
    }
}

/// Waits until this node knows a leader. A node that was removed or has stopped never will.
async fn await_leader(host: &Host<Untyped>, deadline: Instant) -> Result<(), AdminError> {
    let waited = timeout_at(deadline, host.when(|now| now.view.leader.is_some() || now.is_removed)).await;
    if waited.is_ok_and(|view| view.is_none()) {
        return Err(no_leader("this node has stopped"));
    }
    if host.is_removed() {
        return Err(no_leader("this node is not a member of the cluster"));
    }
    host.view().leader.map(drop).ok_or_else(|| no_leader("no leader is known"))
}

/// Returns the members, with every change that was acknowledged before.
async fn confirmed_members(host: &Host<Untyped>, deadline: Instant) -> Result<Members, AdminError> {
    await_leader(host, deadline).await?;
    let options = ReadOptions::new(Consistency::Linearizable).deadline(deadline);
    host.confirm_for_operator(options).await.map_err(|error| no_leader(&error.to_string()))?;
    Ok(host.group_status().await.ok_or_else(|| no_leader("this node has stopped"))?.conf_state)
}

/// Describes the change from the members `before` to this member.
fn describe(member: &Member, before: &Members) -> String {
    let id = member.id;
    let voted = before.voters.contains(&id.get());
    let had_role = if member.votes { voted } else { before.learners.contains(&id.get()) };
    match (member.replaces, &member.addr) {
        (Some(old), _) => format!("node {id} has replaced node {old} as a voter"),
        (None, None) if had_role => format!("node {id} already has this role"),
        (None, Some(addr)) if had_role => format!("node {id} already has this role; its address is {addr}"),
        _ if member.votes => format!("node {id} is a voter now"),
        _ if voted => format!("node {id} is now a learner and no longer votes"),
        _ => format!("node {id} is added as a learner"),
    }
}

fn no_leader(why: &str) -> AdminError {
    AdminError::NoLeader(why.to_owned())
}

fn unresponsive() -> AdminError {
    AdminError::NotDone("the node doesn't respond".to_owned())
}
