//! The operator deletes a group, or bootstraps a node by mistake.

use raft_disk::GroupId;
use raft_proto::NodeId;

use crate::node::{Input, Request};
use crate::parts::membership::steps::Member;
use crate::simulation::outcome::{Check, Mark};
use crate::simulation::place::Place;
use crate::simulation::requests::Requests;
use crate::simulation::settings::SECOND;
use crate::simulation::{damage, liveness};

/// Deletes the last group, or else an unused id, during writes and while a node is down. No member may keep
/// the group or its log, also after a restart.
pub(super) fn delete_group(requests: &mut Requests<'_>, voters: &[NodeId]) -> Check {
    let (settings, mut members) = (requests.cluster.settings, requests.cluster.members());
    members.retain(|at| at.group == 0);
    let last = settings.setup.groups - 1;
    let group = GroupId(last.max(1) as u64);
    requests.cluster.crash(voters[0])?;
    requests.write(Place { id: voters[1], group: last }, 5, 0)?;
    settings.ids().for_each(|id| requests.cluster.abandon_calls(id));
    requests.cluster.mark(Mark::DeletedGroup, format_args!("group {group} is deleted"));
    requests.cluster.input(voters[1], Input::Request(Request::delete_group(group, drop)))?;
    requests.wait(3 * SECOND)?;
    for restarted in [&voters[..1], voters] {
        restarted.iter().try_for_each(|id| requests.cluster.restart(*id))?;
        requests.wait(5 * SECOND)?;
        for at in &members {
            let Some(first) = requests.cluster.replica(*at).map(|it| &it.driver) else { continue };
            if !first.groups().is_deleted(group)
                || first.raft().storage().log().groups().contains(&group)
                || requests.cluster.replica(Place::new(at.id, group)).is_some()
            {
                return Err(format!("{at} still has group {group}, which was deleted"));
            }
        }
    }
    Ok(())
}

/// Bootstraps a voter alone after it has lost its disk, as a boot script would. It must stop, and no other.
pub(super) fn second_cluster(requests: &mut Requests<'_>, id: NodeId) -> Check {
    requests.wait(SECOND)?;
    let cluster = &mut requests.cluster;
    cluster.crash(id)?;
    damage::wipe(cluster, id)?;
    cluster.allow_divergence();
    let lists_members = cluster.rng.bool();
    if !lists_members {
        cluster.node_mut(id).members = vec![id];
    }
    cluster.bootstrap(id, &[id])?;
    cluster.start(id)?;
    requests.wait(5 * SECOND)?;
    let cluster = &mut requests.cluster;
    if let Some(other) = cluster.settings.peers(id).find(|peer| cluster.node(*peer).is_quarantined) {
        return Err(format!("node {other} stops, although node {id} has begun the second cluster"));
    }
    if !cluster.node(id).is_quarantined {
        return Err(format!("node {id} keeps running a second cluster"));
    }
    if lists_members && !cluster.node(id).histories[0].entries.is_empty() {
        return Err(format!(
            "node {id} has begun a second cluster, although it lists the members of the first"
        ));
    }
    cluster.report.add(Mark::SecondClusterFound);
    Ok(())
}

/// Bootstraps a spare node with itself and the leader, and then adds it. It must count the cluster's voters.
/// This precedes the other faults, because it is hardest while the log still has its first entry.
pub(in crate::simulation) fn stray_bootstrap(requests: &mut Requests<'_>) -> Check {
    let settings = requests.cluster.settings;
    let Some(id) = settings.ids().nth(settings.voters) else { return Ok(()) };
    requests.wait(2 * SECOND)?;
    let cluster = &mut requests.cluster;
    let Some(leader) = cluster.leader(0) else { return Ok(()) };
    cluster.crash(id)?;
    cluster.bootstrap(id, &[leader.id, id])?;
    cluster.start(id)?;
    requests.wait(SECOND)?;
    requests.operator.set_member(&mut requests.cluster, 0, Member::new(id, true))?;
    requests.wait(SECOND)?;
    liveness::check(requests)?;
    let cluster = &mut requests.cluster;
    let [own, right] = [leader.on(id), leader].map(|at| cluster.replica(at).map(|it| it.conf_state().voters));
    if right.as_ref().is_none_or(|voters| !voters.contains(&id)) {
        // The operator has had to wait for another change. The node must not meet a wiped one as it is.
        return cluster.crash(id).and_then(|()| damage::wipe(cluster, id)).and_then(|()| cluster.start(id));
    }
    if own != right {
        return Err(format!("node {id} counts the voters {own:?}, and its cluster {right:?}"));
    }
    cluster.report.add(Mark::StrayBootstrap);
    Ok(())
}
