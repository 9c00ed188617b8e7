//! Checks that the right node leads, and that leadership doesn't flap.

use raft_proto::NodeId;

use crate::simulation::outcome::{Check, Mark};
use crate::simulation::place::Place;
use crate::simulation::probes;
use crate::simulation::requests::Requests;
use crate::simulation::settings::SECOND;

/// The seconds within which a better node must lead, and for which leadership is watched afterwards.
const DEADLINE: u64 = 15;

/// The seconds within which the preferred node must lead. Earlier faults make the policy wait longer.
const RETURN_DEADLINE: u64 = 120;

const SLOW_SYNC: u64 = 300_000;

/// Gives a leader the lasting fault that the mark names. Another node must take over, and keep leading.
pub(super) fn bad_leader(requests: &mut Requests<'_>, bad: Place, mark: Mark) -> Check {
    let cluster = &mut requests.cluster;
    let fault = match mark {
        Mark::LeftSlowDisk => {
            cluster.node_mut(bad.id).sync_time = SLOW_SYNC..SLOW_SYNC + 1;
            "a slow disk"
        }
        Mark::LeftFullDisk => {
            let has_reserve = cluster.rng.bool();
            cluster.fill_disk(bad.id, has_reserve)?;
            "a full disk"
        }
        _ => {
            cluster.node_mut(bad.id).stalled_until = u64::MAX;
            "a hung state machine"
        }
    };
    cluster.note(format_args!("{bad} leads, and has {fault} from now on"));
    let end = cluster.now() + DEADLINE * SECOND;
    probes::check(requests)?;
    if watch(requests, bad.group, end, |id| id != bad.id)?.last().is_none_or(|id| *id == bad.id) {
        return Err(format!("no better node leads {DEADLINE} s after {bad} got {fault}"));
    }
    stays(requests, bad.group, Some(bad.id))?;
    requests.cluster.report.add(mark);
    Ok(())
}

/// Makes all disks equally slow, which is no reason to move leadership.
pub(super) fn all_slow(requests: &mut Requests<'_>, group: usize) -> Check {
    // The policy still remembers the faults of the last seconds.
    let end = requests.cluster.now() + 6 * SECOND;
    watch(requests, group, end, |_| false)?;
    requests.cluster.note(format_args!("all disks are slow from now on"));
    // An election takes two syncs, which must fit into its timeout.
    requests.cluster.nodes.iter_mut().for_each(|node| node.sync_time = SLOW_SYNC / 4..SLOW_SYNC / 3);
    stays(requests, group, None)?;
    requests.cluster.report.add(Mark::StayedWhileAllSlow);
    Ok(())
}

/// Restarts the preferred node. Leadership must return to it.
pub(super) fn preference(requests: &mut Requests<'_>, group: usize, voters: &[NodeId]) -> Check {
    let Some(preferred) = requests.cluster.settings.preferred.filter(|id| voters.contains(id)) else {
        return stays(requests, group, None);
    };
    requests.cluster.crash(preferred)?;
    requests.wait(2 * SECOND)?;
    requests.cluster.start(preferred)?;
    let end = requests.cluster.now() + RETURN_DEADLINE * SECOND;
    // No client keeps the group awake.
    while requests.cluster.leader(group).is_none_or(|at| at.id != preferred) {
        if requests.cluster.now() > end {
            return Err(format!(
                "the preferred node {preferred} doesn't lead group {group} after {RETURN_DEADLINE} s"
            ));
        }
        requests.wait(SECOND)?;
    }
    requests.cluster.report.add(Mark::ReturnedToPreferred);
    stays(requests, group, None)
}

/// Checks that leadership moves at most once, and only to a preferred node that isn't bad.
fn stays(requests: &mut Requests<'_>, group: usize, bad: Option<NodeId>) -> Check {
    let preferred = requests.cluster.settings.preferred.filter(|id| Some(*id) != bad);
    let end = requests.cluster.now() + DEADLINE * SECOND;
    match watch(requests, group, end, |_| false)?[..] {
        [_] => Ok(()),
        [_, next] if Some(next) == preferred => Ok(()),
        ref leaders => Err(format!("the leadership of group {group} flaps: {leaders:?}")),
    }
}

/// Writes on a group's leader until the time is up or that leader `is_wanted`. Returns the leaders in order.
fn watch(
    requests: &mut Requests<'_>,
    group: usize,
    end: u64,
    is_wanted: impl Fn(NodeId) -> bool,
) -> Check<Vec<NodeId>> {
    let mut leaders = Vec::new();
    while requests.cluster.now() < end && !leaders.last().copied().is_some_and(&is_wanted) {
        if let Some(leader) = requests.cluster.leader(group) {
            leaders.push(leader.id);
            requests.write(leader, 1, 0)?;
        }
        requests.wait(SECOND / 2)?;
    }
    leaders.dedup();
    Ok(leaders)
}
