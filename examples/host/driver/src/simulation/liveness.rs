//! Checks that everything finishes once the faults have ended.

use std::collections::BTreeSet;
use std::fmt::Debug;

use raft_core::ReadMode;
use raft_proto::NodeId;

use super::clients::Ended;
use super::outcome::Check;
use super::requests::Requests;
use super::settings::TICK;
use super::subject::Comparable;
use crate::address_book::members;
use crate::machine::Machine;

/// The time within which everything must finish, in seconds.
const PATIENCE: u64 = 60;

/// The time between two attempts.
const PAUSE: u64 = 4 * TICK;

/// The nodes that have served a client since the faults ended.
#[derive(Default)]
struct Served {
    writes: BTreeSet<NodeId>,
    reads: BTreeSet<NodeId>,
}

/// Ends all faults. Then each member must serve a write and a read, finish its earlier calls, and apply all
/// commands, and each `write_once` must succeed.
pub(super) fn check<M: Machine<Output: Debug>, V: Comparable>(requests: &mut Requests<'_, M, V>) -> Check {
    requests.cluster.repair_all()?;
    requests.wait(PAUSE)?;
    let (end, mut served) = (requests.cluster.now() + PATIENCE * 1_000_000, Served::default());
    while let Some(missing) = attempt(requests, &served)? {
        if requests.cluster.now() > end {
            return Err(format!("{missing}, although all faults ended {PATIENCE} s ago"));
        }
        for (id, ended) in requests.wait(PAUSE)? {
            match ended {
                Ended::Write(.., Ok(_)) => served.writes.insert(id),
                Ended::Read(Ok(())) => served.reads.insert(id),
                Ended::Write(..) | Ended::Read(_) => false,
            };
        }
    }
    Ok(())
}

/// Makes the requests that haven't succeeded yet. Describes something that is unfinished, if there is any.
fn attempt<M: Machine<Output: Debug>, V: Comparable>(
    requests: &mut Requests<'_, M, V>,
    served: &Served,
) -> Check<Option<String>> {
    let cluster = &mut requests.cluster;
    let leader = cluster.leader().and_then(|id| Some((id, cluster.process(id)?)));
    let Some((leader, process)) = leader else { return Ok(Some("there is no leader".to_owned())) };
    let members: BTreeSet<NodeId> = members(&process.driver.raft().status().conf_state).collect();
    let mut missing = None;
    if let Some(client) = requests.unfinished() {
        requests.write_once(leader, client, 0)?;
        missing = Some(format!("the `write_once` of client {client} doesn't succeed"));
    }
    for id in members {
        let last = requests.cluster.reference.last_effect();
        let applied =
            requests.cluster.process(id).map(|process| process.applier.applied()).unwrap_or_default();
        let waiting = requests.cluster.clients.waiting_on(id);
        // A follower learns that a forwarded write was lost from the reply to a later one.
        if !served.writes.contains(&id) || waiting.is_some() {
            requests.write(id, 1, 0)?;
        }
        if !served.reads.contains(&id) {
            requests.read(id, ReadMode::Quorum)?;
        }
        let problems = [
            (applied < last).then(|| format!("node {id} has applied index {applied} of {last}")),
            waiting.map(|call| format!("{call} on node {id} doesn't end")),
            (!served.writes.contains(&id)).then(|| format!("no write succeeds on node {id}")),
            (!served.reads.contains(&id)).then(|| format!("no read succeeds on node {id}")),
        ];
        missing = missing.or(problems.into_iter().flatten().next());
    }
    Ok(missing)
}
