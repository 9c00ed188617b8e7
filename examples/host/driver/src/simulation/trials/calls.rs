//! Checks the promises of reads and writes during elections, upgrades and failures of the state machine.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::panic::resume_unwind;

use raft_core::ReadMode;
use raft_proto::{LogPosition, NodeId};

use crate::fatal::Fatal;
use crate::machine::Machine;
use crate::request::write::WriteError;
use crate::simulation::clients::Ended;
use crate::simulation::outcome::{Check, Mark};
use crate::simulation::place::Place;
use crate::simulation::requests::Requests;
use crate::simulation::settings::{SECOND, TICK};
use crate::simulation::subject::Comparable;
use crate::simulation::{damage, liveness, operator};

/// The default timeout of a host's calls.
const TIMEOUT: u64 = 10 * SECOND;

/// Replaces the leader while the other voters read. They must all succeed.
pub(super) fn reads_outlast_leader<M: Machine<Output: Debug>, V: Comparable>(
    requests: &mut Requests<'_, M, V>,
    leader: Place,
    voters: &[NodeId],
) -> Check {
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
pub(super) fn unknown_to_leader<M: Machine<Output: Debug>, V: Comparable>(
    requests: &mut Requests<'_, M, V>,
    leader: Place,
    voters: &[NodeId],
) -> Check {
    fn is_known(command: &[u8]) -> bool {
        xxhash_rust::xxh3::xxh3_64(command).is_multiple_of(2)
    }
    requests.wait(2 * SECOND)?;
    let is_follower = |at: &Place| requests.cluster.replica(*at).is_some_and(|it| !it.leads());
    let Some(follower) = voters.iter().map(|id| leader.on(*id)).find(is_follower) else { return Ok(()) };
    for id in requests.cluster.settings.peers(follower.id) {
        requests.cluster.with(leader.on(id), |replica| {
            replica.machine.lock::<M>().check_command =
                |_, command| is_known(command).then_some(()).ok_or("unknown".into());
        })?;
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
pub(super) fn roll_back<M: Machine<Output: Debug>, V: Comparable>(
    requests: &mut Requests<'_, M, V>,
    id: NodeId,
) -> Check {
    if M::KNOWN_COMMANDS == 1 {
        return Ok(());
    }
    requests.wait(SECOND)?;
    let cluster = &mut requests.cluster;
    cluster.crash(id)?;
    cluster.note(format_args!("node {id} is rolled back"));
    let node = cluster.node_mut(id);
    (node.commands, node.is_rolled_back) = (M::KNOWN_COMMANDS - 1, true);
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
pub(super) fn fail_apply<M: Machine<Output: Debug>, V: Comparable>(
    requests: &mut Requests<'_, M, V>,
    at: Place,
) -> Check {
    let (command, panics) = (requests.command(at, 0)?, requests.cluster.rng.bool());
    let Some((command, replica)) = command.zip(requests.cluster.replica_mut(at)) else { return Ok(()) };
    let (raft, mut applier) = (replica.driver.raft(), replica.machine.lock::<M>());
    applier.apply_batch = match panics {
        true => |machine, batch| M::apply_batch(machine, batch).map(|()| resume_unwind(Box::new("a bug"))),
        false => |machine, batch| M::apply_batch(machine, batch).and(Err(Fatal::machine("apply")("a fault"))),
    };
    let next = LogPosition::new(raft.term(), raft.inspect().last_index().next());
    let names_entry = |error: &dyn ToString| error.to_string().contains(&format!("entry {}", next.index));
    if !applier.replay(next, command).is_err_and(|error| names_entry(&error)) {
        return Err(format!("{at} doesn't name the entry at which `apply` has failed"));
    }
    if !applier.machine.try_read(|_| ()).is_err_and(|error| names_entry(&error))
        || !applier.machine.freeze().is_err_and(|error| names_entry(&error))
    {
        return Err(format!("{at} serves a half-applied state"));
    }
    drop(applier);
    requests.cluster.report.add(Mark::FailedApply);
    Ok(())
}
