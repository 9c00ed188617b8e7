//! One attempt at an operation, on this node.

use std::task::{Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use raft_disk::GroupId;
use raft_proto::NodeId;

use super::address::AddressCheck;
use super::catch_up::CatchUp;
use super::operation::{Operation, to_json, unknown};
use super::runtime::{Link, ServiceCall};
use crate::node::calls::context::{Context, Pending};
use crate::parts::membership::steps::{Member, SetMember};
use crate::parts::raft_ext::RaftExt;
use crate::request::admin::{AdminError, Change, Changed, Transfer};

type Answer<T> = Pending<Result<T, AdminError>>;

pub(super) enum Local {
    Checking(Member, AddressCheck),
    /// `id` is the member, unless it votes already.
    Setting {
        id: Option<NodeId>,
        answer: Answer<Changed>,
    },
    Changing(Answer<Changed>),
    Upgrading(Answer<Changed>),
    Waiting(Answer<()>),
    Serving(Answer<Bytes>),
    Measuring(NodeId),
}

impl Local {
    pub(super) fn begin(
        cx: &mut Context<'_>,
        group: GroupId,
        from: NodeId,
        operation: Operation,
        deadline: Duration,
    ) -> Result<Local, AdminError> {
        let driver = cx.driver(group)?;
        Ok(match operation {
            Operation::SetMember(_) if !driver.raft().leads() => return Err(AdminError::NotLeader),
            Operation::SetMember(member) => {
                let check = AddressCheck::begin(cx, group, &member, deadline)?;
                Local::Checking(member, check)
            }
            Operation::Change { changes, book, force } => Local::Changing(Pending::begin(|answer| {
                driver.change(Change { changes, book, force, answer })
            })),
            Operation::Upgrade { hold: true } => {
                Local::Upgrading(Pending::begin(|it| driver.hold_upgrade(it)))
            }
            Operation::Upgrade { hold: false } => {
                Local::Upgrading(Pending::begin(|it| driver.confirm_upgrade(it)))
            }
            Operation::Transfer(to) => {
                Local::Waiting(Pending::begin(|answer| driver.transfer_for(from, Transfer { to, answer })))
            }
            Operation::DeleteGroup(id) => Local::Waiting(Pending::begin(|it| driver.delete_group(id, it))),
            Operation::Service(request) => Local::Serving(Pending::begin(|answer| {
                cx.runtime.call_service(ServiceCall { group, from, request, answer });
            })),
            Operation::CatchUp(id) => Local::Measuring(id),
            // These are requests to a node, not to one of its groups.
            Operation::Leave(_) | Operation::Survey(_) => return Err(unknown()),
        })
    }

    /// Returns the encoded reply once there is one.
    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        group: GroupId,
        deadline: Duration,
    ) -> Poll<Result<Bytes, AdminError>> {
        match self {
            Local::Checking(member, check) => {
                ready!(check.poll(cx, member, deadline))?;
                *self = set_member(cx, group, member.clone(), deadline)?;
                self.poll(cx, group, deadline)
            }
            Local::Setting { id, answer } => {
                let changed =
                    ready!(answer.poll_until(cx, deadline)).map_err(|error| explain(cx, group, error))?;
                if let Some(id) = id.filter(|id| group == GroupId::FIRST && changed.now.voters.contains(id)) {
                    cx.runtime.on_new_voter(id);
                }
                Poll::Ready(Ok(to_json(&changed)))
            }
            Local::Changing(answer) => answer.poll_until(cx, deadline).map_ok(|changed| to_json(&changed)),
            Local::Upgrading(answer) => answer.poll_until(cx, deadline).map_ok(|_| to_json(&())),
            Local::Waiting(answer) => answer.poll_until(cx, deadline).map_ok(|()| to_json(&())),
            Local::Serving(answer) => answer.poll_until(cx, deadline),
            Local::Measuring(id) => Poll::Ready(Ok(to_json(&CatchUp::of(cx, group, *id)))),
        }
    }
}

fn set_member(
    cx: &mut Context<'_>,
    group: GroupId,
    member: Member,
    deadline: Duration,
) -> Result<Local, AdminError> {
    // The driver gives up before the deadline, because only it knows the outcome.
    let ticks = (cx.time_until(deadline).div_duration_f64(cx.settings.tick) as u64).saturating_sub(1);
    let driver = cx.driver(group)?;
    let id = Some(member.id).filter(|id| !driver.raft().inspect().conf_state().voters.contains(id));
    let answer = Pending::begin(|answer| driver.set_member(SetMember { member, ticks, answer }));
    Ok(Local::Setting { id, answer })
}

/// Adds what the transport knows about a learner that hasn't caught up.
fn explain(cx: &Context<'_>, group: GroupId, mut error: AdminError) -> AdminError {
    if let AdminError::StillLearner { id, responds, why, .. } = &mut error {
        if let Some(bytes @ 1..) = cx.runtime.transfers(group, *id).sending {
            *responds = true;
            *why = format!("it is receiving a snapshot, and has {bytes} bytes");
        } else if let Some(Link { addr: Some(addr), error: Some(error), .. }) = cx.runtime.link(*id) {
            *responds = false;
            *why = format!("it doesn't respond at {addr}: {error}");
        }
    }
    error
}
