//! Checks that a healthy cluster gives each request a definite and right answer, on any member.

use std::time::Duration;

use futures_channel::oneshot;
use raft_proto::NodeId;
use raft_sim::network::NetworkConditions;

use super::clients::Ended;
use super::outcome::Check;
use super::overload;
use super::place::Place;
use super::requests::Requests;
use super::settings::{TICK, address};
use crate::node::{Input, Request};
use crate::parts::membership::steps::Member;
use crate::request::admin::AdminError;
use crate::write::WriteError;

/// The network for two ticks. It loses, repeats and reorders datagrams, as a transport may.
const SLOPPY: NetworkConditions =
    NetworkConditions { loss: 150, repetition: 150, min_delay: 100, max_delay: 20_000, straggler: 0 };

/// The ticks within which all requests must end.
const PATIENCE: u64 = 200;

/// Makes the requests. Only a change of the leader, or a snapshot that covers a write, excuses a vague
/// answer.
pub(super) fn check(requests: &mut Requests<'_>) -> Check {
    let members = requests.cluster.members();
    let marks = |requests: &Requests<'_>| {
        let replicas = members.iter().map(|at| requests.cluster.replica(*at));
        let views = Vec::from_iter(replicas.map(|it| it.map(|it| it.driver.view())));
        (views, requests.cluster.report.installed)
    };
    let before = marks(requests);
    let mut complaint = make_requests(requests, &members)?;
    if complaint.is_none() && requests.cluster.settings.ends_with_overload() && !requests.has_service() {
        complaint = overload::judge(requests, &members)?;
    }
    if complaint.is_some() {
        // A write fails before its snapshot is installed.
        requests.wait(10 * TICK)?;
    }
    complaint
        .filter(|_| marks(requests) == before)
        .map_or(Ok(()), |it| Err(it + ", although all nodes are healthy"))
}

/// Describes the first wrong answer.
fn make_requests(requests: &mut Requests<'_>, members: &[Place]) -> Check<Option<String>> {
    let Some((asked, absent)) = members.iter().rfind(|at| at.group == 0).zip(NodeId::new(99)) else {
        return Ok(None);
    };
    // The operator adds a node that doesn't run, or gives it the address of another.
    let is_taken = requests.cluster.rng.bool();
    let addr = Some(address(if is_taken { asked.id } else { absent }));
    let (answer, mut added) = oneshot::channel();
    let member = Member { addr, may_be_down: is_taken, ..Member::new(absent, false) };
    let request = Request::set_member(member, |outcome| drop(answer.send(outcome)));
    let deadline = requests.cluster.clock() + Duration::from_micros(24 * TICK);
    requests.cluster.input(asked.id, Input::Request(request.deadline(deadline)))?;

    requests.cluster.network.conditions = SLOPPY;
    let (mut refusal, mut complaint) = (None, None);
    for tick in 0..PATIENCE {
        if tick < 2 {
            members.iter().try_for_each(|at| requests.write(*at, 1, 0))?;
        } else {
            requests.cluster.network.conditions = NetworkConditions::reliable();
        }
        for (at, ended) in requests.wait(TICK)?.into_iter().filter(|(at, _)| members.contains(at)) {
            if let Ended::Write(number, _, Err(WriteError::Unknown(why))) = ended {
                complaint = Some(format!("write {number} on {at} has an unknown outcome ({why})"));
            }
        }
        refusal = refusal.or_else(|| added.try_recv().ok().flatten());
        let waits = |at: &Place| requests.cluster.groups[at.group].clients.waiting_on(*at).is_some();
        match &refusal {
            _ if tick < 2 || members.iter().any(waits) => {}
            None => {}
            Some(Err(AdminError::Refused(_) | AdminError::Unreachable(_))) => return Ok(complaint),
            Some(other) => return Ok(Some(format!("{asked} answers {other:?} to adding an absent node"))),
        }
    }
    Ok(Some("a request doesn't end".to_owned()))
}
