//! Lasting faults at the end of a run, when the cluster has recovered from all others. Only then is it known
//! which node must lead, and how soon. Some of them need an operator, so nothing can follow them.

mod calls;
mod divergence;
mod leadership;
pub(super) mod operator;
mod recovery;

use raft_proto::NodeId;
use raft_sim::random::AnyIndex;

use super::files::unusable;
use super::outcome::{Check, Mark};
use super::requests::Requests;
use super::settings::SECOND;
use super::{damage, liveness, probes};
use crate::health::ClusterHealth;

/// The number of different trials.
pub(super) const COUNT: usize = 21;

/// Runs the trial with this number.
pub(super) fn run(requests: &mut Requests<'_>, trial: usize) -> Check {
    let cluster = &mut requests.cluster;
    // The last trials concern whole nodes, which are the members of the first group.
    let group = if trial < 18 { cluster.rng.index(cluster.settings.groups()) } else { 0 };
    let Some((leader, mut voters)) = cluster.leader(group).zip(cluster.settled_voters(group)) else {
        return Ok(());
    };
    (1..voters.len()).for_each(|at| voters.swap(at, cluster.rng.index(..=at)));
    match trial {
        0 => leadership::bad_leader(requests, leader, Mark::LeftSlowDisk),
        1 => leadership::bad_leader(requests, leader, Mark::LeftFullDisk),
        2 => leadership::bad_leader(requests, leader, Mark::LeftHungMachine),
        3 => leadership::all_slow(requests, group),
        4 => leadership::preference(requests, group, &voters),
        5 => stop_spare_nodes(requests, &voters),
        6 => damage_majority(requests, &voters),
        7 => return_replaced_disk(requests, voters[0]),
        8 => divergence::other_state(requests, leader, voters[0]),
        12 => calls::reads_outlast_leader(requests, leader, &voters),
        13 => calls::unknown_to_leader(requests, leader, &voters),
        14 => calls::roll_back(requests, voters[0]),
        15 => calls::fail_apply(requests, leader.on(voters[0])),
        16 => operator::delete_group(requests, &voters),
        17 => operator::second_cluster(requests, voters[0]),
        18 => recovery::witnessed_copy(requests, &voters),
        19 => recovery::old_nodes_return(requests, &voters),
        20 => recovery::drill(requests, &voters),
        _ => divergence::undeclared_copies(requests, &voters),
    }
}

/// Stops each node that the cluster's health allows to stop. The others must keep serving.
fn stop_spare_nodes(requests: &mut Requests<'_>, voters: &[NodeId]) -> Check {
    let mut members = requests.cluster.members();
    for &id in voters {
        let nodes: Vec<_> = requests.cluster.nodes.iter().filter_map(|node| node.health()).collect();
        if ClusterHealth::of(&nodes).can_stop(id).is_ok() {
            requests.cluster.mark(Mark::StoppedSpareNode, format_args!("node {id} can be stopped"));
            requests.cluster.crash(id)?;
            members.retain(|at| at.id != id);
            let pause = requests.cluster.rng.u64(..SECOND);
            requests.wait(pause)?;
        }
    }
    requests.wait(5 * SECOND)?;
    let served = probes::check(requests)?;
    let failed = members.iter().find(|at| !served.contains(at));
    failed.map_or(Ok(()), |at| Err(format!("{at} doesn't serve, although only spare nodes were stopped")))
}

/// Damages so many voters that the rest is no majority. They must leave their files in place.
fn damage_majority(requests: &mut Requests<'_>, voters: &[NodeId]) -> Check {
    let (cluster, damaged) = (&mut requests.cluster, &voters[voters.len() / 2..]);
    for &id in damaged {
        cluster.node_mut(id).is_damaged = true;
        cluster.crash(id)?;
        cluster.node(id).files.lose_log().map_err(unusable)?;
        cluster.start(id)?;
    }
    probes::check(requests)?;
    requests.wait(7 * SECOND)?;
    if let Some(id) = damaged.iter().find(|id| !requests.cluster.node(**id).is_waiting()) {
        return Err(format!("node {id} has set its files aside without a healthy majority"));
    }
    requests.cluster.report.add(Mark::KeptLastCopy);
    Ok(())
}

/// Gives a node a new disk, and later the old one again. It may serve only after a repair.
fn return_replaced_disk(requests: &mut Requests<'_>, id: NodeId) -> Check {
    damage::back_up(&mut requests.cluster, id)?;
    requests.cluster.crash(id)?;
    damage::wipe(&mut requests.cluster, id)?;
    liveness::check(requests)?;
    requests.wait(SECOND)?;
    damage::restore(&mut requests.cluster, id)?;
    requests.cluster.node_mut(id).is_damaged = true;
    let repairs = |requests: &Requests<'_>| requests.cluster.node(id).files.marks().set_aside().count;
    let before = repairs(requests);
    requests.cluster.start(id)?;
    requests.wait(3 * SECOND)?;
    if probes::check(requests)?.iter().any(|at| at.id == id) && repairs(requests) == before {
        return Err(format!("node {id} takes part with a data directory that was replaced"));
    }
    requests.cluster.report.add(Mark::RefusedOldDisk);
    Ok(())
}
