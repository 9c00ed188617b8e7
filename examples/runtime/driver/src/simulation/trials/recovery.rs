//! The operator restores a node from a copy without saying so, or recovers a new cluster from one node.

use std::fs;

use raft_proto::NodeId;

use crate::backup::{NewCluster, Recovery};
use crate::simulation::cluster::Cluster;
use crate::simulation::files::{remove, unusable};
use crate::simulation::outcome::{Check, Mark};
use crate::simulation::place::Place;
use crate::simulation::requests::Requests;
use crate::simulation::settings::{SECOND, TICK};
use crate::simulation::{damage, liveness, probes};

/// The seconds within which a peer stores a later write of the same process.
const STAMP_SECONDS: u64 = 12;

/// The time within which voters would elect a leader.
const ELECTIONS: u64 = 5 * SECOND;

/// Restores a voter from a copy that lacks acknowledged writes, and starts it with the voters that lack them
/// too. These have seen it in a later state, so no write may be lost, and the node must repair itself.
pub(super) fn witnessed_copy(requests: &mut Requests<'_>, voters: &[NodeId]) -> Check {
    let (id, behind) = (voters[0], &voters[voters.len() / 2 + 1..]);
    damage::back_up(&mut requests.cluster, id)?;
    let restarts = requests.cluster.rng.bool();
    if restarts {
        requests.cluster.restart(id)?;
    }
    liveness::check(requests)?;
    requests.wait(if restarts { 2 } else { STAMP_SECONDS } * SECOND)?;
    behind.iter().try_for_each(|id| requests.cluster.crash(*id))?;
    requests.wait(ELECTIONS)?;
    probes::check(requests)?;

    let cluster = &mut requests.cluster;
    cluster.settings.ids().try_for_each(|id| cluster.crash(id))?;
    damage::restore(cluster, id)?;
    cluster.node_mut(id).is_damaged = true;
    let directory =
        |cluster: &Cluster<'_>| Some(cluster.node(id).running()?.node.engine.identity().directory);
    cluster.start(id)?;
    let copy = directory(cluster);
    behind.iter().try_for_each(|id| cluster.start(*id))?;
    requests.wait(ELECTIONS)?;
    if let Some(at) = requests.cluster.leader(0) {
        return Err(format!("{at} leads with the vote of an older copy"));
    }
    liveness::check(requests)?;
    if directory(&requests.cluster) == copy {
        return Err(format!("node {id} takes part with an older copy"));
    }
    requests.cluster.report.add(Mark::WitnessedCopy);
    Ok(())
}

/// Recovers a cluster from one voter, and then starts the old nodes. Whichever cluster starts later must
/// yield, and the old one must work again once that voter has its old directory.
pub(super) fn old_nodes_return(requests: &mut Requests<'_>, voters: &[NodeId]) -> Check {
    let (cluster, survivor) = (&mut requests.cluster, voters[0]);
    // The other voter stands for a majority that is alive, or for a second recovery.
    let early = cluster.rng.bool().then_some(voters[1]);
    cluster.settings.ids().filter(|id| Some(*id) != early).try_for_each(|id| cluster.crash(id))?;
    recover(cluster, survivor)?;
    if let Some(early) = early {
        cluster.start(survivor)?;
        requests.wait(ELECTIONS)?;
        if requests.cluster.node(survivor).process.is_some() {
            return Err(format!("node {survivor} begins a cluster beside that of node {early}"));
        }
        requests.cluster.crash(early)?;
    }
    begin(requests, survivor)?;

    for id in requests.cluster.settings.peers(survivor) {
        requests.cluster.start(id)?;
        let pause = requests.cluster.rng.u64(..20 * TICK) * u64::from(requests.cluster.rng.bool());
        requests.wait(pause)?;
    }
    requests.wait(ELECTIONS)?;
    requests.cluster.crash(survivor)?;
    requests.wait(ELECTIONS)?;
    if let Some(at) = requests.cluster.leader(0) {
        return Err(format!("{at} leads the lost cluster beside the recovered one"));
    }
    // The old nodes run now, which must not stop a cluster that has begun.
    begin(requests, survivor)?;
    requests.cluster.report.add(Mark::YieldedToRecovery);

    damage::restore(&mut requests.cluster, survivor)?;
    requests.cluster.start(survivor)?;
    requests.wait(2 * ELECTIONS)?;
    let leader = requests.cluster.leader(0);
    leader.map(drop).ok_or_else(|| "the old cluster has no leader after its recovery was undone".to_owned())
}

/// Recovers a voter in place, while the others serve and restart in turn. They must always elect a leader.
pub(super) fn drill(requests: &mut Requests<'_>, voters: &[NodeId]) -> Check {
    let (cluster, drilled) = (&mut requests.cluster, voters[0]);
    cluster.crash(drilled)?;
    recover(cluster, drilled)?;
    cluster.node_mut(drilled).members = vec![drilled];
    begin(requests, drilled)?;
    for &id in &voters[1..] {
        requests.cluster.restart(id)?;
        requests.wait(2 * ELECTIONS)?;
        if !voters[1..].iter().any(|id| leads(&requests.cluster, *id)) {
            return Err(format!("the drill on node {drilled} has stopped the cluster"));
        }
    }
    requests.cluster.report.add(Mark::Drill);
    Ok(())
}

fn leads(cluster: &Cluster<'_>, id: NodeId) -> bool {
    cluster.replica(Place { id, group: 0 }).is_some_and(|replica| replica.leads())
}

/// Starts a recovered node, which must lead its cluster.
fn begin(requests: &mut Requests<'_>, id: NodeId) -> Check {
    requests.cluster.start(id)?;
    requests.wait(ELECTIONS)?;
    if leads(&requests.cluster, id) { Ok(()) } else { Err(format!("the recovered node {id} doesn't lead")) }
}

/// Replaces the files of a node that is down by those of a new cluster, and keeps the old ones as its copy.
fn recover(cluster: &mut Cluster<'_>, id: NodeId) -> Check {
    cluster.allow_divergence();
    damage::back_up(cluster, id)?;
    cluster.note(format_args!("a new cluster is recovered from node {id}"));
    let files = &cluster.node(id).files;
    let recovered = files.0.join("recovered");
    let new = NewCluster::new(id, &recovered).check_first_start(false).allow_missing_groups(true);
    Recovery::read([files.data()])
        .and_then(|recovery| {
            cluster.subject.recover(new, &recovery, &|group| files.machine(group.0 as usize))
        })
        .map_err(|error| format!("node {id} can't be recovered: {error}"))?;
    remove(&files.data()).and_then(|()| remove(&files.machines())).map_err(unusable)?;
    fs::rename(recovered, files.data()).map_err(unusable)?;
    let node = cluster.node_mut(id);
    (node.bootstraps, node.is_wiped) = (false, false);
    Ok(())
}
