//! Snapshots and compaction while nodes lag or leaders change.

use super::*;

#[test]
fn a_snapshot_of_a_replaced_leader_is_installed() {
    install_late_snapshot(CURRENT);
    install_late_snapshot(Program { detects_divergence: true, ..CURRENT });
}

fn install_late_snapshot(program: Program) {
    let (mut cluster, [old, next, behind]) = led(three(program));
    cluster.isolate(behind);
    (0..20).for_each(|_| cluster.write_many(old, 3));
    cluster.withhold(|message| matches!(message.body, Body::InstallSnapshot(_)));
    cluster.revive(behind);
    cluster.until(Cluster::has_withheld);

    cluster.isolate(old);
    cluster.until(|it| it.driver(behind).view().leader == Some(id(next)));
    let before = cluster.driver(behind).applied();
    cluster.deliver_first_withheld();
    cluster.until(|it| it.driver(behind).applied() > before);
}

/// If a leader fails while it sends a snapshot, the next one can continue.
#[test]
fn all_nodes_make_the_same_snapshots() {
    for seed in 0..8 {
        let (mut cluster, nodes) = led(Plan { seed, ..three(CURRENT) });
        // Each node applies batches of its own, which are shorter than the time between snapshots.
        nodes.into_iter().for_each(|node| cluster.set_sync_time(node, 0..=node));
        let mut made = [const { Vec::new() }; 3];
        for tick in 0..200 {
            if tick < 180 {
                drop(cluster.write(nodes[0]));
            }
            cluster.run(1);
            made.iter_mut()
                .zip(nodes)
                .for_each(|(made, node)| made.extend(cluster.log(node).latest_snapshot()));
        }
        made.iter_mut().for_each(Vec::dedup);
        assert!(made[0].len() > 5 && made.iter().all(|it| *it == made[0]), "seed {seed}");
    }
}

#[test]
fn the_log_is_kept_for_a_lagging_peer_but_not_for_a_dead_one() {
    let (mut cluster, [leader, lagging, _]) = led(Plan { leases: true, ..three(CURRENT) });
    cluster.write_many(leader, 100);
    let matched = cluster.last_index(leader);
    cluster.isolate(lagging);
    cluster.write_many(leader, 100);
    assert_eq!(cluster.driver(leader).kept_after(), Some(matched));

    cluster.revive(lagging);
    let next = cluster.depose(leader);
    cluster.run(2 * SECOND);
    cluster.write_many(next, 100);
    assert_eq!(cluster.driver(next).kept_after(), None);
}
