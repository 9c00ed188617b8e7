//! Turns bytes into requests and faults.

use raft_core::ReadMode;
use raft_proto::NodeId;
use raft_sim::choices::Choices;
use raft_sim::network::NetworkConditions;

use super::cluster::Cluster;
use super::outcome::{Check, Mark};
use super::place::Place;
use super::requests::{CLIENTS, Requests};
use super::settings::{ELECTION_TICKS, TICK};
use super::{damage, operator, overload, probes};
use crate::node::{Input, Request};
use crate::parts::membership::steps::Member;

/// Performs the next action. Repairs are more likely than faults, so that random bytes make progress, too.
pub(super) fn act(requests: &mut Requests<'_>, choices: &mut Choices<'_>) -> Check {
    let Some(at @ Place { id, group }) = any_place(&requests.cluster, choices) else { return Ok(()) };
    let client = |choices: &mut Choices<'_>| choices.below(CLIENTS);
    let variant = |choices: &mut Choices<'_>| choices.below(256) as u64;
    match choices.below(64) {
        0..12 => requests.wait(choices.pick([1_000, 7_000, 20_000, 60_000, 200_000, 700_000])).map(drop),
        12..16 => await_leader(requests, group),
        17 if choices.below(8) == 1 => {
            let places = Vec::from_iter(requests.cluster.settings.ids().map(|id| at.on(id)));
            overload::offer(requests, &places, 1_500_000).map(drop)
        }
        16..18 => keep_busy(requests, group),
        18..28 => requests.write(at, choices.pick([1, 1, 2, 5]), variant(choices)),
        28..38 => requests.write_once(at, client(choices), variant(choices)),
        42 if choices.below(4) == 1 => suspend(requests, group),
        38..43 => requests.read(at, choices.pick([ReadMode::Quorum, ReadMode::Lease])),
        43..50 => requests.cluster.end_faults(id),
        50 => requests.cluster.end_all_faults(),
        51..59 => disturb(&mut requests.cluster, id, choices),
        59 if choices.below(4) == 1 => {
            requests.cluster.note(format_args!("{at} is asked for a snapshot"));
            requests.cluster.input(id, Input::Request(Request::snapshot(drop).in_group(at.group_id())))
        }
        59 => {
            requests.give_up(at, client(choices));
            Ok(())
        }
        60 => operator::transfer(&mut requests.cluster, at),
        61 | 62 => {
            let replaces =
                any_place(&requests.cluster, choices).map(|at| at.id).filter(|_| choices.below(4) == 1);
            let member = Member { replaces, ..Member::new(id, choices.below(4) < 3) };
            requests.operator.set_member(&mut requests.cluster, group, member)
        }
        _ if choices.flag() => requests.operator.remove(&mut requests.cluster, at),
        // Long enough for an idle group to fall asleep.
        _ => requests.wait(2_000_000).map(drop),
    }
}

/// Sometimes upgrades a node, makes it a bad machine, or checks the nodes' health. Uses no bytes unless the
/// caller has asked for these.
pub(super) fn act_on_machine(requests: &mut Requests<'_>, choices: &mut Choices<'_>) -> Check {
    let cluster = &mut requests.cluster;
    let bad_machines = cluster.settings.setup.bad_machines;
    if (!bad_machines && !cluster.subject.has_versions()) || choices.below(4) != 1 {
        return Ok(());
    }
    let Some(Place { id, .. }) = any_place(cluster, choices) else { return Ok(()) };
    match choices.below(8) {
        0 => cluster.upgrade(id),
        _ if !bad_machines => Ok(()),
        1 => damage::back_up(cluster, id),
        2 => probes::check(requests).map(drop),
        3 if choices.below(4) == 1 => {
            cluster.mark(Mark::LostLargePackets, format_args!("the links of node {id} lose large packets"));
            cluster.network.narrow.insert(id);
            probes::check(requests).map(drop)
        }
        _ => damage::inject(cluster, id, choices),
    }
}

pub(super) fn isolate(cluster: &mut Cluster<'_>, id: NodeId) {
    cluster.note(format_args!("node {id} is partitioned from all others"));
    for peer in cluster.settings.peers(id) {
        cluster.network.cut(id, peer);
        cluster.network.cut(peer, id);
    }
}

/// Suspends a leader that may hold a lease, while the others move on. A read is its first input afterwards.
fn suspend(requests: &mut Requests<'_>, group: usize) -> Check {
    let Some(at) = requests.cluster.leader(group) else { return Ok(()) };
    requests.read(at, ReadMode::Lease)?;
    requests.wait(TICK)?;
    let (cluster, timeout) = (&mut requests.cluster, ELECTION_TICKS * TICK);
    cluster.mark(Mark::Suspended, format_args!("node {} is suspended", at.id));
    cluster.node_mut(at.id).suspended_until = cluster.now() + 3 * timeout;
    requests.wait(2 * timeout)?;
    requests.cluster.leader(group).map_or(Ok(()), |leader| requests.write(leader, 1, 0))?;
    requests.wait(timeout)?;
    requests.read(at, ReadMode::Lease)
}

/// Waits up to two seconds for a leader.
fn await_leader(requests: &mut Requests<'_>, group: usize) -> Check {
    let end = requests.cluster.now() + 2_000_000;
    while requests.cluster.leader(group).is_none() && requests.cluster.now() < end {
        requests.wait(TICK)?;
    }
    requests.wait(TICK).map(drop)
}

/// Writes on all nodes in quick succession, so that the next fault meets writes at each stage.
fn keep_busy(requests: &mut Requests<'_>, group: usize) -> Check {
    for id in requests.cluster.settings.ids().cycle().take(10) {
        requests.write(Place { id, group }, 1, 0)?;
        requests.wait(4_000)?;
    }
    Ok(())
}

/// Chooses a group and a node. The leader is more likely than the others.
fn any_place(cluster: &Cluster<'_>, choices: &mut Choices<'_>) -> Option<Place> {
    let group = if cluster.groups.len() > 1 { choices.below(cluster.groups.len()) } else { 0 };
    let chosen = cluster.settings.ids().nth(choices.below(cluster.settings.nodes + 1));
    chosen.map(|id| Place { id, group }).or_else(|| cluster.leader(group))
}

/// Injects a fault into a node or into the network.
fn disturb(cluster: &mut Cluster<'_>, id: NodeId, choices: &mut Choices<'_>) -> Check {
    match choices.below(12) {
        0 => cluster.crash(id)?,
        2 if cluster.rng.bool() => cluster.shut_down(id).and_then(|()| cluster.start(id))?,
        1 | 2 => cluster.restart(id)?,
        3 => isolate(cluster, id),
        4 => {
            let Some(Place { id: to, .. }) = any_place(cluster, choices) else { return Ok(()) };
            cluster.note(format_args!("the link from node {id} to node {to} fails"));
            cluster.network.cut(id, to);
        }
        5 => {
            cluster.note(format_args!("the disk of node {id} is slow"));
            cluster.node_mut(id).sync_time = 0..choices.pick([20_000, 300_000]);
        }
        6 => {
            cluster.note(format_args!("the state machine of node {id} is slow"));
            cluster.node_mut(id).slowest_task = choices.pick([30_000, 500_000]);
        }
        7 => {
            cluster.note(format_args!("the state machine of node {id} stalls"));
            cluster.node_mut(id).stalled_until =
                cluster.now() + choices.pick([1_000_000, 3_000_000, 10_000_000]);
        }
        8 => cluster.abandon_calls(id),
        9 => {
            let has_reserve = !cluster.settings.setup.bad_machines || choices.flag();
            cluster.fill_disk(id, has_reserve)?;
        }
        _ => {
            let (loss, max_delay) = (choices.pick([0, 30, 200]), choices.pick([3_000, 20_000, 150_000]));
            let (repetition, straggler) = (choices.pick([0, 100]), choices.pick([0, 50]));
            cluster
                .note(format_args!("the network loses {} % of the messages, and reorders them", loss / 10));
            cluster.network.conditions =
                NetworkConditions { loss, repetition, min_delay: 100, max_delay, straggler };
            cluster.network.byte_time = [0, 1, 8][usize::from(cluster.rng.u8(..3))];
            cluster.network.has_lanes = cluster.rng.bool();
        }
    }
    Ok(())
}
