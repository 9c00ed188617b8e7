//! Turns bytes into requests and faults.

use std::fmt::Debug;

use raft_core::ReadMode;
use raft_proto::NodeId;
use raft_sim::choices::Choices;
use raft_sim::network::NetworkConditions;

use super::cluster::Cluster;
use super::outcome::Check;
use super::requests::{CLIENTS, Requests};
use super::settings::TICK;
use super::subject::Comparable;
use crate::driver::Member;
use crate::machine::Machine;

/// Performs the next action. Repairs are more likely than faults, so that random bytes make progress, too.
pub(super) fn act<M: Machine<Output: Debug>, V: Comparable>(
    requests: &mut Requests<'_, M, V>,
    choices: &mut Choices<'_>,
) -> Check {
    let Some(id) = any_node(&requests.cluster, choices) else { return Ok(()) };
    let client = |choices: &mut Choices<'_>| choices.below(CLIENTS);
    let variant = |choices: &mut Choices<'_>| choices.below(256) as u64;
    match choices.below(64) {
        0..12 => requests.wait(choices.pick([1_000, 7_000, 20_000, 60_000, 200_000, 700_000])).map(drop),
        12..16 => await_leader(requests),
        16..18 => keep_busy(requests),
        18..28 => requests.write(id, choices.pick([1, 1, 2, 5]), variant(choices)),
        28..38 => requests.write_once(id, client(choices), variant(choices)),
        38..43 => requests.read(id, choices.pick([ReadMode::Quorum, ReadMode::Lease])),
        43..50 => requests.cluster.repair(id),
        50 => requests.cluster.repair_all(),
        51..59 => disturb(&mut requests.cluster, id, choices),
        59 => {
            requests.give_up(client(choices));
            Ok(())
        }
        60 => requests.transfer(id),
        61 | 62 => {
            let replaces = any_node(&requests.cluster, choices).filter(|_| choices.below(4) == 1);
            requests.set_member(Member { replaces, ..Member::new(id, choices.below(4) < 3) })
        }
        _ if choices.flag() => requests.remove(id),
        // Long enough for an idle group to fall asleep.
        _ => requests.wait(2_000_000).map(drop),
    }
}

/// Waits up to two seconds for a leader.
fn await_leader<M: Machine<Output: Debug>, V: Comparable>(requests: &mut Requests<'_, M, V>) -> Check {
    let end = requests.cluster.now() + 2_000_000;
    while requests.cluster.leader().is_none() && requests.cluster.now() < end {
        requests.wait(TICK)?;
    }
    requests.wait(TICK).map(drop)
}

/// Writes on all nodes in quick succession, so that the next fault meets writes at each stage.
fn keep_busy<M: Machine<Output: Debug>, V: Comparable>(requests: &mut Requests<'_, M, V>) -> Check {
    for id in requests.cluster.settings.ids().cycle().take(10) {
        requests.write(id, 1, 0)?;
        requests.wait(4_000)?;
    }
    Ok(())
}

/// Chooses a node. The leader is more likely than the others.
fn any_node<M: Machine<Output: Debug>, V: Comparable>(
    cluster: &Cluster<'_, M, V>,
    choices: &mut Choices<'_>,
) -> Option<NodeId> {
    let chosen = cluster.settings.ids().nth(choices.below(cluster.settings.nodes + 1));
    chosen.or_else(|| cluster.leader())
}

/// Injects a fault into a node or into the network.
fn disturb<M: Machine<Output: Debug>, V: Comparable>(
    cluster: &mut Cluster<'_, M, V>,
    id: NodeId,
    choices: &mut Choices<'_>,
) -> Check {
    match choices.below(12) {
        0 => cluster.crash(id)?,
        1 | 2 => cluster.crash(id).and_then(|()| cluster.start(id))?,
        3 => {
            cluster.note(format_args!("node {id} is partitioned from all others"));
            for peer in cluster.settings.ids() {
                cluster.network.cut(id, peer);
                cluster.network.cut(peer, id);
            }
        }
        4 => {
            let Some(to) = any_node(cluster, choices) else { return Ok(()) };
            cluster.note(format_args!("the link from node {id} to node {to} fails"));
            cluster.network.cut(id, to);
        }
        5 => {
            cluster.note(format_args!("the disk of node {id} is slow"));
            cluster.node(id).slowest_write = choices.pick([20_000, 300_000]);
        }
        6 => {
            cluster.note(format_args!("the state machine of node {id} is slow"));
            cluster.node(id).slowest_task = choices.pick([30_000, 500_000]);
        }
        7 => {
            cluster.note(format_args!("the state machine of node {id} stalls"));
            cluster.node(id).stalled_until = cluster.now() + choices.pick([1_000_000, 3_000_000, 10_000_000]);
        }
        8 => cluster.clients.abandon(id),
        9 => {
            cluster.note(format_args!("the disk of node {id} is full"));
            cluster.with(id, |process| process.driver.disk_full(true))?;
        }
        _ => {
            let (loss, max_delay) = (choices.pick([0, 30, 200]), choices.pick([3_000, 20_000, 150_000]));
            let (repetition, straggler) = (choices.pick([0, 100]), choices.pick([0, 50]));
            cluster
                .note(format_args!("the network loses {} % of the messages, and reorders them", loss / 10));
            cluster.network.conditions =
                NetworkConditions { loss, repetition, min_delay: 100, max_delay, straggler };
        }
    }
    Ok(())
}
