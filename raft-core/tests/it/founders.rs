//! The first election of a cluster, which gives all its voters full standing.

use raft_core::{MemoryStorage, RoleKind, Standing};

use crate::cluster::{Cluster, disk_with};
use crate::helpers::*;
use crate::setups::{founder, grow_to_five};

/// Node 1 campaigns in a new cluster. No message is delivered yet.
fn founding(n: u64) -> Cluster {
    let mut cluster = Cluster::new(n);
    cluster.restart_as_new_cluster();
    cluster.campaign(1);
    cluster
}

fn deliver_until_elected(cluster: &mut Cluster) {
    while cluster.leader().is_none() {
        assert!(cluster.deliver_next());
    }
}

/// Node 3 receives nothing after the election.
#[test]
fn a_new_cluster_survives_a_crash_after_its_first_write() {
    let mut cluster = founding(3);
    deliver_until_elected(&mut cluster);
    cluster.isolate(3);
    cluster.propose_and_settle(1, "x");
    assert_eq!((cluster.applied(1), cluster.last(3)), (vec!["x".to_owned()], 0));
    cluster.crash(1);
    cluster.heal();
    cluster.elect_among(&[2]);
    cluster.rounds(2);
    assert_eq!(cluster.applied(3), ["x"]);
}

/// Node 3 is cut off after each number of messages. The others may have full standing by then.
#[test]
fn no_leader_is_elected_before_all_founders_have_full_standing() {
    for delivered in 0..20 {
        let mut cluster = founding(3);
        (0..delivered).for_each(|_| _ = cluster.deliver_next());
        cluster.isolate(3);
        cluster.rounds(50);
        assert!(cluster.leader().is_none() || cluster.status(3).standing == Standing::Full, "{delivered}");
        cluster.heal();
        cluster.elect_among(&[1, 2, 3]);
    }
}

/// Without an entry, they can't tell after the restart that they had full standing.
#[test]
fn founders_that_restart_before_the_first_entry_catch_up() {
    let mut cluster = founding(3);
    deliver_until_elected(&mut cluster);
    for n in [2, 3] {
        cluster.crash_and_restart(n);
        assert_eq!(cluster.status(n).standing, Standing::Blank);
    }
    cluster.propose(1, "x").unwrap();
    cluster.rounds(3);
    assert_eq!(cluster.applied(3), ["x"]);
}

#[test]
fn the_other_founders_go_on_if_the_first_leader_loses_its_disk_before_it_sends_an_entry() {
    for (voters, restarts) in [(2, false), (3, false), (3, true)] {
        let mut cluster = founding(voters);
        deliver_until_elected(&mut cluster);
        cluster.take_all();
        cluster.wipe(1, MemoryStorage::joining());
        if restarts {
            cluster.restart_as_new_cluster();
        }
        let leader = cluster.elect_among_others(1);
        if voters > 2 {
            cluster.propose(leader, "x").unwrap();
            cluster.rounds(2);
            assert_eq!(cluster.applied(leader), ["x"]);
        }
    }
}

/// The old messages include the call that gave it full standing.
#[test]
fn the_messages_of_the_first_election_give_a_wiped_founder_no_standing() {
    for disk in [MemoryStorage::joining(), founder(&[1, 2, 3])] {
        let mut cluster = founding(3);
        cluster.settle();
        let old = cluster.sent.clone();
        cluster.propose_and_settle(1, "x");
        cluster.wipe(2, disk);
        for late in old.into_iter().filter(|message| message.to == id(2)) {
            cluster.deliver(late);
            assert_ne!(cluster.status(2).standing, Standing::Full);
        }
    }
}

/// Node 3 has the first entry, but no commit index. The cluster grows to five, and the other two founders
/// lose their disks.
#[test]
fn a_founder_that_missed_everything_does_not_lead_wiped_voters() {
    let disks = (1..=5).map(|n| (n, if n <= 3 { founder(&[1, 2, 3]) } else { MemoryStorage::joining() }));
    let mut cluster = Cluster::from_disks(disks, |_| {});
    cluster.campaign(1);
    while cluster.last(3) == 0 {
        assert!(cluster.deliver_next());
    }
    cluster.isolate(3);
    cluster.rounds(2);
    grow_to_five(&mut cluster);
    cluster.propose(1, "x").unwrap();
    cluster.rounds(2);
    assert_eq!((cluster.status(3).standing, cluster.commit(3)), (Standing::Full, 0));

    for n in [1, 2] {
        cluster.wipe(n, MemoryStorage::joining());
    }
    cluster.heal();
    [4, 5].into_iter().for_each(|n| cluster.isolate(n));
    for _ in 0..100 {
        cluster.round();
        assert_ne!(cluster.role(3), RoleKind::Leader);
    }
    cluster.heal();
    let leader = cluster.elect_among(&[4, 5]);
    cluster.rounds(5);
    assert_eq!(cluster.applied(leader), ["x"]);
}

/// The others' operator has vouched for them, so their votes for an empty log count fully. Node 1 gets them
/// only after it has lost its disk, and was started as a founder again.
#[test]
fn late_votes_of_the_first_term_do_not_elect_a_wiped_founder() {
    let mut cluster = Cluster::plain(3);
    cluster.campaign(1);
    cluster.deliver_if(|message| message.from == id(1));
    let votes = cluster.take_all();
    cluster.elect(2);
    cluster.propose_and_settle(2, "x");

    cluster.wipe(1, founder(&[1, 2, 3]));
    cluster.campaign(1);
    assert_eq!((cluster.term(1), votes.len()), (1, 2));
    votes.into_iter().for_each(|vote| cluster.deliver(vote));
    assert_eq!((cluster.role(1), cluster.status(1).standing), (RoleKind::Candidate, Standing::Blank));
    cluster.rounds(5);
    assert_eq!(cluster.applied(1), ["x"]);
}

/// Node 2 knows only the first members, and the other two have lost their disks. So it wins every pre-vote,
/// and fails every roll call. Node 5 has the data, but isn't asked, and so doesn't learn these terms.
#[test]
fn a_founder_that_campaigns_for_ever_does_not_keep_the_others_a_term_behind() {
    let disks = [
        (1, MemoryStorage::joining()),
        (2, disk_with(&[1, 2, 3], &[1], 0)),
        (3, MemoryStorage::joining()),
        (5, disk_with(&[1, 2, 5], &[1, 1, 1], 3)),
    ];
    let mut cluster = Cluster::from_disks(disks, |_| {});
    for _ in 0..40 {
        cluster.node_mut(2).set_election_timeout(10);
        cluster.round();
    }
    assert_eq!(cluster.leader(), Some(5));
}
