//! `pause_entries` holds back the entries and snapshots for a peer, and nothing else.

use raft_core::{PeerState, RoleKind, WhyPaused};

use crate::cluster::Cluster;
use crate::helpers::*;

fn pause(cluster: &mut Cluster, n: u64, peer: u64, is_paused: bool) {
    cluster.node_mut(n).pause_entries(id(peer), is_paused);
    cluster.pump(n);
    cluster.settle();
}

#[test]
fn a_paused_peer_keeps_its_leader_and_gets_its_entries_at_once_afterwards() {
    let mut cluster = Cluster::elected(3, |_| {});
    pause(&mut cluster, 1, 3, true);
    cluster.propose_and_settle(1, "x");
    cluster.rounds(50);
    assert_eq!((cluster.commit(2), cluster.last(3), cluster.node(3).leader()), (2, 1, Some(id(1))));
    assert_eq!(cluster.node(1).inspect().why_paused(id(3)), Some(WhyPaused::PausedByCaller));
    pause(&mut cluster, 1, 3, false);
    assert_eq!((cluster.commit(3), cluster.node(1).inspect().why_paused(id(3))), (2, None));
}

#[test]
fn a_pause_outlives_an_election_and_the_new_leader_finds_the_end_of_the_log() {
    let mut cluster = Cluster::elected(3, |_| {});
    cluster.isolate(3);
    cluster.propose_and_settle(1, "x");
    pause(&mut cluster, 2, 3, true);
    cluster.node_mut(1).transfer_leader(id(2)).unwrap();
    cluster.rounds(2);
    cluster.heal();
    cluster.rounds(3);
    let peer = cluster.peer(2, 3);
    assert_eq!((peer.state, peer.match_index, cluster.last(3)), (PeerState::Replicate, index(1), 1));
}

#[test]
fn neither_a_lost_append_nor_a_snapshot_reaches_a_paused_peer() {
    for (compacts, requests) in [(false, false), (true, false), (true, true)] {
        let mut cluster = Cluster::elected(3, |_| {});
        cluster.isolate(3);
        cluster.propose_and_settle(1, "x");
        pause(&mut cluster, 1, 3, true);
        if compacts {
            cluster.compact(1);
        }
        if requests {
            cluster.node_mut(3).request_snapshot().unwrap();
        }
        cluster.heal();
        cluster.rounds(30);
        assert_eq!(cluster.last(3), 1);
        pause(&mut cluster, 1, 3, false);
        cluster.rounds(2);
        assert_eq!(cluster.commit(3), 2);
    }
}

#[test]
fn a_leader_does_not_give_way_because_of_a_pause() {
    let mut cluster = Cluster::elected(3, |_| {});
    [2, 3].into_iter().for_each(|peer| pause(&mut cluster, 1, peer, true));
    cluster.propose_and_settle(1, "x");
    cluster.rounds(200);
    assert_eq!((cluster.role(1), cluster.term(1), cluster.commit(1)), (RoleKind::Leader, 1, 1));
    pause(&mut cluster, 1, 2, false);
    assert_eq!(cluster.commit(1), 2);
}
