//! The faults that cost a node its data: damaged files, a wiped disk, and a restored copy.

use raft_proto::NodeId;
use raft_sim::choices::Choices;

use super::cluster::Cluster;
use super::files::{Harm, remove, unusable};
use super::outcome::{Check, Mark};
use super::settings::Remedy;
use crate::health::ProblemKind;
use crate::repair::MAX_SET_ASIDE;

/// Injects one of the faults, if the cluster must survive that without an operator.
pub(super) fn inject(cluster: &mut Cluster<'_>, id: NodeId, choices: &mut Choices<'_>) -> Check {
    let kind = choices.below(10);
    if !can_spare(cluster, id)? {
        return Ok(());
    }
    cluster.node_mut(id).is_damaged = true;
    if kind < 3 {
        return harm(cluster, id, Harm::FlippedBit, Mark::FlippedWhileRunning);
    }
    cluster.crash(id)?;
    match kind {
        3 => harm(cluster, id, Harm::FlippedBit, Mark::FlippedAtStart)?,
        4 => harm(cluster, id, Harm::Truncated, Mark::TruncatedFile)?,
        5 if cluster.subject.profile().is_on_disk && cluster.rng.bool() => {
            cluster.note(format_args!("node {id} loses the files of its state machines"));
            remove(&cluster.node(id).files.machines()).map_err(unusable)?;
        }
        5 | 6 => harm(cluster, id, Harm::Missing, Mark::MissingFile)?,
        7 | 8 if restore(cluster, id)? => {
            if cluster.settings.has(Remedy::Declaration) {
                cluster.mark(Mark::DeclaredCopy, format_args!("the operator declares the copy"));
                cluster.node(id).files.marks().declare_restored().map_err(|error| error.to_string())?;
            }
        }
        _ => wipe(cluster, id)?,
    }
    cluster.start(id)
}

/// Returns whether this member runs and may be repaired once more, and all others have their data.
fn can_spare(cluster: &mut Cluster<'_>, id: NodeId) -> Check<bool> {
    if cluster.settings.groups().any(|group| cluster.settled_voters(group).is_none()) {
        return Ok(false);
    }
    let members = cluster.members();
    for at in &members {
        let seen = cluster
            .leader(at.group)
            .and_then(|leader| cluster.replica(leader)?.driver.raft().inspect().peer(at.id));
        let catches_up = cluster.node(at.id).health().is_some_and(|it| it.has(ProblemKind::CatchingUp));
        if catches_up || seen.is_none_or(|peer| !peer.caught_up) || !has_recovered(cluster, at.id, false)? {
            return Ok(false);
        }
    }
    let node = cluster.node(id);
    Ok(members.iter().any(|at| at.id == id)
        && node.running().is_some()
        && node.files.marks().set_aside().count < MAX_SET_ASIDE)
}

/// Returns whether a node has been healthy with intact files since its last damage.
pub(super) fn has_recovered(cluster: &mut Cluster<'_>, id: NodeId, has_ended: bool) -> Check<bool> {
    let node = cluster.node_mut(id);
    if node.is_damaged && node.fault().is_none() {
        node.is_damaged = !node.files.is_intact(has_ended).map_err(unusable)?;
    }
    Ok(!node.is_damaged)
}

/// Checks that no node warns of an older copy, unless it has lost writes.
pub(super) fn check_no_false_copy(cluster: &Cluster<'_>) -> Check {
    let warns = |id: &NodeId| {
        let node = cluster.node(*id);
        !node.is_harmed && node.health().is_some_and(|health| health.has(ProblemKind::OlderCopy))
    };
    match cluster.settings.ids().find(warns).filter(|_| cluster.settings.has(Remedy::Declaration)) {
        Some(id) => Err(format!("node {id} takes its own directory for an older copy")),
        None => Ok(()),
    }
}

fn harm(cluster: &mut Cluster<'_>, id: NodeId, harm: Harm, mark: Mark) -> Check {
    let mut rng = cluster.rng.fork();
    let name = cluster.node(id).files.damage(harm, &mut rng).map_err(unusable)?;
    cluster.mark(mark, format_args!("the file {name} of node {id} is damaged: {harm:?}"));
    cluster.node_mut(id).is_harmed = true;
    Ok(())
}

/// Deletes all files of a node that is down. It will start as one that joins.
pub(super) fn wipe(cluster: &mut Cluster<'_>, id: NodeId) -> Check {
    cluster.mark(Mark::WipedDisk, format_args!("the disk of node {id} is wiped"));
    cluster.node_mut(id).bootstraps = false;
    cluster.node_mut(id).is_wiped = true;
    remove(&cluster.node(id).files.0).map_err(unusable)
}

/// Copies the files of a node, unless they are damaged.
pub(super) fn back_up(cluster: &mut Cluster<'_>, id: NodeId) -> Check {
    if cluster.node(id).is_damaged {
        return Ok(());
    }
    cluster.note(format_args!("the disk of node {id} is copied"));
    // On Windows, a machine may have locked a file.
    let must_stop = cluster.node(id).files.back_up().is_err();
    if must_stop {
        cluster.crash(id)?;
        cluster.node(id).files.back_up().map_err(unusable)?;
    }
    let node = cluster.node_mut(id);
    node.copied = Some(node.histories.clone());
    if must_stop { cluster.start(id) } else { Ok(()) }
}

/// Stops a node and replaces its files by their last copy. Returns whether there is one.
pub(super) fn restore(cluster: &mut Cluster<'_>, id: NodeId) -> Check<bool> {
    let Some(histories) = cluster.node(id).copied.clone() else { return Ok(false) };
    cluster.crash(id)?;
    cluster.reset_connections(id)?;
    cluster.note(format_args!("the disk of node {id} is restored from its copy"));
    let node = cluster.node_mut(id);
    (node.histories, node.bootstraps, node.is_wiped) = (histories, false, false);
    node.files.restore().map(|()| true).map_err(unusable)
}
