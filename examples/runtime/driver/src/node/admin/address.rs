//! Checks a member's address before anything changes: whether it can be right, and who responds there.

use std::task::Poll;
use std::time::Duration;

use raft_disk::{GroupId, Uid};

use super::runtime::{Found, Link, Probe};
use crate::node::calls::context::{Context, Pending};
use crate::parts::membership::steps::Member;
use crate::request::admin::AdminError;

pub(super) struct AddressCheck {
    /// The address to probe. `None` if no response is needed.
    addr: Option<String>,
    /// The process of a running member, and its present address.
    running: Option<(Uid, String)>,
    until: Duration,
    probe: Option<Pending<Found>>,
}

impl AddressCheck {
    pub(super) fn begin(
        cx: &mut Context<'_>,
        group: GroupId,
        member: &Member,
        deadline: Duration,
    ) -> Result<AddressCheck, AdminError> {
        // Leave some time for the change.
        let until = cx.now + cx.time_until(deadline) / 4 * 3;
        let mut check = AddressCheck { addr: None, running: None, until, probe: None };
        let Some(addr) = member.addr.as_ref().filter(|_| group == GroupId::FIRST) else { return Ok(check) };
        member.check_addr().map_err(AdminError::Refused)?;
        let mut links = cx.runtime.links();
        links.push(Link {
            id: cx.own.id,
            addr: Some(cx.own.addr.clone()),
            service_addr: Some(cx.own.service_addr.clone()),
            process: Some(cx.own.process),
            is_connected: true,
            error: None,
        });
        let members = cx.driver(group)?.raft().membership();
        for link in links.iter().filter(|link| members.contains(link.id) || link.is_connected) {
            check_free(member, addr, link).map_err(AdminError::Refused)?;
        }
        let must_respond = if members.contains(member.id) {
            // A member that isn't running may have moved or lost its disk, so any address is right for it.
            let link = links.into_iter().find(|link| link.id == member.id);
            check.running = link.and_then(|link| link.process.zip(link.addr));
            check.running.as_ref().is_some_and(|(_, present)| present != addr)
        } else {
            !member.may_be_down
        };
        if must_respond {
            check.addr = Some(addr.clone());
        }
        Ok(check)
    }

    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        member: &Member,
        deadline: Duration,
    ) -> Poll<Result<(), AdminError>> {
        let Some(addr) = &self.addr else { return Poll::Ready(Ok(())) };
        let is_member = self.running.is_some();
        if !is_member && cx.known.is_founding() {
            let error = AdminError::NotDone("the cluster is new and has no identity yet".to_owned());
            return if cx.has_passed(self.until) { Poll::Ready(Err(error)) } else { Poll::Pending };
        }
        let time = cx.time_until(self.until);
        let probe =
            |answer| cx.runtime.probe(Probe { id: member.id, addr: addr.clone(), is_member, time, answer });
        let found = match self.probe.get_or_insert_with(|| Pending::begin(probe)).poll(&cx.current) {
            Poll::Ready(Some(found)) => found,
            Poll::Pending if !cx.has_passed(deadline) => return Poll::Pending,
            _ => Found::Nothing("the time is up".to_owned()),
        };
        Poll::Ready(match &self.running {
            Some(running) => judge_member(member, addr, running, found).map_err(AdminError::Refused),
            None => found.judge_new(member.id, addr),
        })
    }
}

/// Checks that an address is neither that of another node, nor one for clients. A member may take over the
/// address of the one that it replaces.
fn check_free(member: &Member, addr: &str, link: &Link) -> Result<(), String> {
    let other = link.id;
    let is_taken = link.addr.as_deref() == Some(addr);
    if is_taken && other != member.id && Some(other) != member.replaces {
        return Err(format!("{addr} is the address of node {other}: replace or remove that one"));
    }
    if !is_taken && link.service_addr.as_deref() == Some(addr) {
        return Err(format!(
            "{addr} is the address at which clients reach node {other}, not one for other nodes"
        ));
    }
    Ok(())
}

/// Checks that a running member responds at its new address, and not a second machine with its id.
fn judge_member(
    member: &Member,
    addr: &str,
    (process, now): &(Uid, String),
    found: Found,
) -> Result<(), String> {
    let id = member.id;
    match found {
        Found::Process(other) if other == *process => Ok(()),
        Found::Nothing(_) if member.may_be_down => Ok(()),
        Found::Nothing(why) | Found::Refusal(why) => Err(format!(
            "node {id} runs at {now}, so it can't have the address {addr}, because it doesn't respond there: \
             {why}. To move it, restart it with the new address. A new machine needs another id"
        )),
        Found::Process(_) | Found::Twin => Err(format!(
            "node {id} runs at {now}, and a second process with its id at {addr}: stop that one, and start it \
             with an id of its own and an empty data directory. If it must take the place of node {id}, stop \
             the first one instead"
        )),
    }
}
