//! Checks the promises of reads and writes during elections, upgrades and failures of the state machine.

use std::collections::BTreeSet;

use raft_core::ReadMode;
use raft_proto::{LogPosition, NodeId};

use crate::simulation::clients::Ended;
use crate::simulation::outcome::{Check, Mark};
use crate::simulation::place::Place;
use crate::simulation::requests::Requests;
use crate::simulation::settings::{SECOND, TICK};
use crate::simulation::subject::{Bug, is_known};
use crate::simulation::{damage, liveness, operator};
use crate::write::WriteError;

/// The default timeout of a host's calls.
const TIMEOUT: u64 = 10 * SECOND;

/// Replaces the leader while the other voters read. They must all succeed.
pub(super) fn reads_outlast_leader(requests: &mut Requests<'_>, leader: Place, voters: &[NodeId]) -> Check {
    requests.wait(SECOND)?;
    let mut open: BTreeSet<_> = voters.iter().map(|id| leader.on(*id)).filter(|at| *at != leader).collect();
    match open.first().filter(|_| requests.cluster.rng.bool()) {
        Some(next) => operator::transfer(&mut requests.cluster, *next)?,
        None => requests.cluster.crash(leader.id)?,
    }
    open.iter().try_for_each(|at| requests.read(*at, ReadMode::Quorum))?;
    let end = requests.cluster.now() + TIMEOUT;
    while let Some(at) = open.first() {
        if requests.cluster.now() > end {
            return Err(format!("a read on {at} times out during a change of the leader"));
        }
        for (at, ended) in requests.wait(TICK)? {
            match ended {
                Ended::Read(Ok(())) => _ = open.remove(&at),
                Ended::Read(Err(error)) if open.contains(&at) => {
                    return Err(format!("a read on {at} isn't retried: {error}"));
                }
                Ended::Read(_) | Ended::Write(..) => {}
            }
        }
    }
    if requests.cluster.replica(leader).is_none() {
        requests.cluster.report.add(Mark::RetriedRead);
    }
    Ok(())
}

/// Gives all nodes but one follower a `check` that refuses half of the commands, like an earlier program.
/// None of those may be committed, and the others in the same batch must be.
pub(super) fn unknown_to_leader(requests: &mut Requests<'_>, leader: Place, voters: &[NodeId]) -> Check {
    let subject = requests.cluster.subject;
    requests.wait(2 * SECOND)?;
    let is_follower = |at: &Place| requests.cluster.replica(*at).is_some_and(|it| !it.leads());
    let Some(follower) = voters.iter().map(|id| leader.on(*id)).find(is_follower) else { return Ok(()) };
    for id in requests.cluster.settings.peers(follower.id) {
        requests.cluster.with(leader.on(id), |replica| subject.plant(&replica.machine, Bug::KnowsHalf))?;
    }
    requests.write(follower, 8, 0)?;
    for (_, ended) in requests.wait(SECOND)?.into_iter().filter(|(at, _)| *at == follower) {
        match ended {
            Ended::Write(_, command, Ok(_)) if !is_known(&command) => {
                return Err(format!("the leader proposes {command:?} for {follower} without checking it"));
            }
            Ended::Write(_, command, Err(WriteError::Refused(_))) if is_known(&command) => {
                return Err(format!("the leader refuses {command:?}, which it knows"));
            }
            Ended::Write(.., Err(WriteError::Refused(_))) => {
                requests.cluster.report.add(Mark::RefusedForwarded)
            }
            Ended::Write(..) | Ended::Read(_) => {}
        }
    }
    Ok(())
}

/// Starts a node with the previous program, on its files or on none. It must stop until it is upgraded again.
pub(super) fn roll_back(requests: &mut Requests<'_>, id: NodeId) -> Check {
    let latest = requests.cluster.subject.profile().commands;
    if latest == 1 {
        return Ok(());
    }
    requests.wait(SECOND)?;
    let cluster = &mut requests.cluster;
    cluster.crash(id)?;
    cluster.note(format_args!("node {id} is rolled back"));
    let node = cluster.node_mut(id);
    node.commands = latest - 1;
    node.is_rolled_back = true;
    if cluster.rng.bool() {
        damage::wipe(cluster, id)?;
    }
    cluster.start(id)?;
    requests.wait(TIMEOUT)?;
    if requests.cluster.node(id).running().is_some() {
        return Err(format!("node {id} was rolled back, and runs on newer state"));
    }
    liveness::check(requests)
}

/// Lets `apply` panic or fail after it has changed the state.
pub(super) fn fail_apply(requests: &mut Requests<'_>, at: Place) -> Check {
    let subject = requests.cluster.subject;
    let (command, panics) = (requests.command(at, 0)?, requests.cluster.rng.bool());
    let Some((command, replica)) = command.zip(requests.cluster.replica_mut(at)) else { return Ok(()) };
    subject.plant(&replica.machine, if panics { Bug::Panics } else { Bug::Fails });
    let raft = replica.driver.raft();
    let next = LogPosition::new(raft.term(), raft.inspect().last_index().next());
    let names_entry = |error: &dyn ToString| error.to_string().contains(&format!("entry {}", next.index));
    if !subject.apply(&replica.machine, next, command).is_err_and(|error| names_entry(&error)) {
        return Err(format!("{at} doesn't name the entry at which `apply` has failed"));
    }
    if !subject.read_error(&replica.machine).is_some_and(|error| names_entry(&error)) {
        return Err(format!("{at} serves a half-applied state"));
    }
    requests.cluster.report.add(Mark::FailedApply);
    Ok(())
}
