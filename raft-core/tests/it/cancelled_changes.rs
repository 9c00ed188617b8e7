//! Committed membership changes that the caller cancels by clearing their nodes.

use raft_core::ConfChangeKind::{AddLearner, AddVoter, Remove};
use raft_core::{ConfChangeKind, ConfChangeV2, MemoryStorage};

use crate::cluster::Cluster;
use crate::helpers::*;

fn commit_and_cancel(cluster: &mut Cluster, steps: &[(ConfChangeKind, u64)]) {
    cluster.change_and_settle(1, ConfChangeV2 { context: "cancel".into(), ..change(steps) });
    cluster.rounds(2);
}

fn restart_with_state(cluster: &mut Cluster, n: u64) {
    let applied = cluster.node(n).applied_index();
    cluster.start_at(n, applied);
}

#[test]
fn the_members_stay_the_same_and_restart() {
    let changes = [&[(AddVoter, 9)][..], &[(AddLearner, 9)], &[(Remove, 2)], &[(AddVoter, 9), (Remove, 1)]];
    for (voters, steps) in (1..=4).flat_map(|voters| changes.map(|steps| (voters, steps))) {
        let mut cluster = Cluster::new(voters).accepting_any_quorum();
        cluster.elect(1);
        let (all, before) = (cluster.numbers(), cluster.conf_state(1));
        commit_and_cancel(&mut cluster, steps);
        all.iter().for_each(|n| restart_with_state(&mut cluster, *n));
        let leader = cluster.elect_among(&all);
        cluster.propose_and_settle(leader, "x");
        for n in all {
            assert_eq!((cluster.conf_state(n), cluster.commit(n)), (before.clone(), cluster.last(leader)));
        }
    }
}

/// Nodes 1 and 2 are a majority of the previous voters, so nodes 3 and 4 must never be enough.
#[test]
fn a_repeated_addition_makes_no_voter_the_newest() {
    for (cancels, restarts) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut cluster = Cluster::of(&[1, 2, 3], &[4], |_| {});
        cluster.elect(1);
        cluster.change_and_settle(1, change(&[(AddVoter, 4)]));
        if cancels {
            commit_and_cancel(&mut cluster, &[(AddVoter, 1)]);
        } else {
            cluster.change_and_settle(1, change(&[(AddVoter, 1)]));
        }
        if restarts {
            restart_with_state(&mut cluster, 3);
        }
        cluster.crash(1);
        cluster.wipe(2, MemoryStorage::joining());
        cluster.rounds(100);
        assert_eq!(cluster.leader(), None);
    }
}
