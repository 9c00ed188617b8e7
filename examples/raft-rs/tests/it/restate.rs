//! The names that Restate's metadata server uses beyond those of the other tests.

use raft::prelude::*;
use raft::storage::MemStorage;

use crate::helpers::*;

/// Restate takes a read for dropped if neither count grows.
#[test]
fn an_accepted_read_is_counted_as_ready_or_as_pending() {
    let mut alone = founder(1, &[1]);
    alone.campaign().unwrap();
    work(&mut alone, true);
    for (mut node, counts) in [(alone, (1, 0)), (pair(Config::default()).0, (0, 1))] {
        node.read_index(vec![7]);
        assert_eq!((node.raft.ready_read_count(), node.raft.pending_read_count()), counts);
        work(&mut node, true);
        assert_eq!((node.raft.ready_read_count(), node.raft.raft_log.applied()), (0, 1));
    }
}

#[test]
fn a_node_can_be_part_of_a_task() {
    fn check<T: Send + Sync + 'static>() {}
    check::<(RawNode<MemStorage>, Ready, raft::LightReady, raft::Error)>();
}

#[cfg(feature = "newer-config")]
#[test]
fn a_follower_drops_proposals_if_forwarding_is_disabled() {
    let (mut one, mut two) = pair(Config { disable_proposal_forwarding: true, ..Config::default() });
    assert_eq!(two.propose(vec![], vec![7]), Err(raft::Error::ProposalDropped));
    assert_eq!(one.propose(vec![], vec![7]), Ok(()));
}

#[cfg(feature = "movable-store")]
#[test]
fn the_storage_moves_with_its_node_and_out_of_it() {
    let (mut busy, mut idle) = (founder(1, &[1]), founder(1, &[1]));
    busy.campaign().unwrap();
    std::mem::swap(&mut busy, &mut idle);
    let mut moved = Box::new(idle);
    assert_eq!(work(&mut moved, true).1.len(), 1);
    let storage: MemStorage = moved.raft.r.raft_log.store;
    assert_eq!(storage.last_index(), Ok(1));
}
