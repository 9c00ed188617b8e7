//! Makes nodes diverge, and checks that this is detected.

use raft_proto::{LogPosition, NodeId};
use raft_sim::choices::Choices;
use raft_sim::random::AnyIndex;

use crate::simulation::history::difference;
use crate::simulation::outcome::{Check, Mark};
use crate::simulation::place::Place;
use crate::simulation::requests::Requests;
use crate::simulation::settings::SECOND;
use crate::simulation::{damage, script};

/// The number of random bytes for the requests and faults before and after the copies are restored.
const SCRIPT_BYTES: usize = 150;

/// The seconds within which digests must be compared.
const DIGEST_DEADLINE: u64 = 70;

/// Restores some voters from copies without declaring that, between other faults. Acknowledged writes may be
/// lost, but no node may follow a leader with another history, or take its snapshot.
pub(super) fn undeclared_copies(requests: &mut Requests<'_>, voters: &[NodeId]) -> Check {
    let mut rng = requests.cluster.rng.fork();
    let count = if rng.u8(..4) == 0 { rng.index(1..=voters.len()) } else { voters.len() / 2 + 1 };
    let (restored, others) = voters.split_at(count);
    for &id in restored {
        if requests.cluster.node(id).copied.is_none() || rng.u8(..8) > 0 {
            damage::back_up(&mut requests.cluster, id)?;
        }
    }
    // The copies haven't seen the term that begins now, so they can use it again.
    if let Some(leader) = requests.cluster.leader(0).filter(|_| rng.bool()) {
        requests.cluster.restart(leader.id)?;
    }
    write_and_disturb(requests)?;
    let cluster = &mut requests.cluster;
    cluster.end_all_faults()?;
    cluster.allow_divergence();
    for &id in others {
        match rng.u8(..3) {
            0 => cluster.crash(id)?,
            1 => script::isolate(cluster, id),
            _ => {}
        }
    }
    for &id in restored {
        damage::restore(cluster, id)?;
        cluster.report.add(Mark::UndeclaredCopy);
    }
    restored.iter().try_for_each(|id| cluster.start(*id))?;
    write_and_disturb(requests)?;
    requests.cluster.end_all_faults()?;
    write_for(requests, 5)?;
    let cluster = &requests.cluster;
    for at in cluster.members().into_iter().filter(|at| cluster.node(at.id).fault().is_none()) {
        let committed = |id| cluster.node(id).histories[at.group].committed();
        if let Some(leader) = cluster.replica(at).and_then(|replica| replica.driver.view().leader)
            && let Some(index) = difference(committed(at.id), committed(leader))
        {
            return Err(format!(
                "{at} has diverged unnoticed: its entry {index} isn't that of node {leader}"
            ));
        }
    }
    Ok(())
}

fn write_and_disturb(requests: &mut Requests<'_>) -> Check {
    let seconds = requests.cluster.rng.u64(1..5);
    write_for(requests, seconds)?;
    let rng = &mut requests.cluster.rng;
    let data: Vec<u8> = (0..rng.index(..SCRIPT_BYTES)).map(|_| rng.u8(..)).collect();
    let mut choices = Choices::new(&data);
    while !choices.is_empty() {
        script::act(requests, &mut choices)?;
    }
    Ok(())
}

fn write_for(requests: &mut Requests<'_>, seconds: u64) -> Check {
    for _ in 0..seconds {
        requests.wait(SECOND * 4 / 5)?;
        for group in requests.cluster.settings.groups() {
            let count = requests.cluster.rng.index(1..8);
            requests.cluster.leader(group).map_or(Ok(()), |leader| requests.write(leader, count, 0))?;
        }
        requests.wait(SECOND / 5)?;
    }
    Ok(())
}

/// Lets one node apply another command than the rest, like an `apply` that isn't deterministic. If the
/// machine has a digest, that node must stop, and no other.
pub(super) fn other_state(requests: &mut Requests<'_>, leader: Place, id: NodeId) -> Check {
    let subject = requests.cluster.subject;
    let odd = leader.on(id);
    requests.wait(SECOND)?;
    let command = requests.command(odd, 0)?;
    let Some((command, replica)) = command.zip(requests.cluster.replica_mut(odd)) else { return Ok(()) };
    if !subject.has_digest(&replica.machine) {
        return Ok(());
    }
    let next =
        LogPosition::new(replica.driver.raft().term(), replica.driver.raft().inspect().last_index().next());
    let reported = replica.machine.mailbox.reports(|reports| reports.applied);
    subject.apply(&replica.machine, next, command).map_err(|error| format!("{odd} stops: {error}"))?;
    // The driver hasn't delivered that index yet.
    replica.machine.mailbox.set_applied(reported);
    requests.cluster.allow_divergence();
    requests.cluster.mark(Mark::OtherState, format_args!("{odd} applies another command at {next}"));
    requests.write(leader, 1, 0)?;
    for _ in 0..DIGEST_DEADLINE {
        requests.wait(SECOND)?;
        let cluster = &requests.cluster;
        if let Some(other) = cluster.settings.peers(id).find(|peer| cluster.node(*peer).is_quarantined) {
            return Err(format!("node {other} raises a false alarm: only {odd} has another state"));
        }
        let is_like_odd = |at| match (cluster.replica(at), cluster.replica(odd)) {
            (Some(other), Some(odd)) => subject.are_equal([&other.machine, &odd.machine]),
            _ => false,
        };
        let mut others = cluster.members().into_iter().filter(|at| at.group == odd.group);
        // Two commands can have the same effect.
        if cluster.node(id).is_quarantined || others.all(is_like_odd) {
            return Ok(());
        }
    }
    Err(format!(
        "{odd} has diverged unnoticed for {DIGEST_DEADLINE} s. A `digest` must cover the whole state"
    ))
}
