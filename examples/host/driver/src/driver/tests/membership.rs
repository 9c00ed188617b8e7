//! Requests about members that meet crashes, or a leader whose configuration is outdated.

use super::*;

type Outcome = oneshot::Receiver<Result<Changed, AdminError>>;

impl Cluster {
    fn driver_at(&mut self, at: usize) -> &mut Driver<List, Disk> {
        self.nodes[at].driver.as_mut().unwrap()
    }

    /// Elects a leader and lets all nodes apply its entries. Returns its place.
    fn settled_leader(&mut self) -> usize {
        self.until(|cluster| cluster.leader().is_some());
        (0..20).for_each(|_| self.round());
        self.leader().unwrap()
    }

    fn remove_at(&mut self, at: usize, node: NodeId) -> Outcome {
        let (answer, outcome) = oneshot::channel();
        let changes = ConfChangeV2::remove(node).changes;
        self.driver_at(at).change(Change { changes, book: AddressBook::default(), force: true, answer });
        outcome
    }

    /// Runs until only the leader knows that its own removal is committed.
    fn commit_removal_of_leader(&mut self, at: usize) -> Outcome {
        let outcome = self.remove_at(at, self.nodes[at].id);
        let index = self.driver_at(at).raft.last_index();
        self.until(|cluster| cluster.nodes[at].driver.as_ref().unwrap().raft.commit_index() >= index);
        outcome
    }

    /// Asks for a node to be a voter, without an address. That is only valid for a member.
    fn keep_voter_at(&mut self, at: usize, node: NodeId) -> Outcome {
        let (answer, outcome) = oneshot::channel();
        self.driver_at(at).set_member(SetMember { member: Member::new(node, true), ticks: 100, answer });
        self.work(at);
        outcome
    }

    fn outcome_of(&mut self, mut outcome: Outcome) -> Result<Changed, AdminError> {
        for _ in 0..500 {
            if let Ok(outcome) = outcome.try_recv() {
                return outcome;
            }
            self.round();
        }
        panic!("the request has no outcome");
    }
}

#[test]
fn a_new_leader_does_not_take_a_removed_node_for_a_member() {
    let mut cluster = Cluster::new(1);
    let old = cluster.settled_leader();
    let removed = cluster.nodes[old].id;
    // The others don't learn that the removal is committed.
    cluster.commit_removal_of_leader(old);
    cluster.network.clear();
    cluster.cut_off = Some(removed);
    let leads = |node: &Node| node.driver.as_ref().unwrap().view().role == RoleKind::Leader;
    let successor =
        |cluster: &Cluster| cluster.nodes.iter().position(|node| node.id != removed && leads(node));
    cluster.until(|cluster| successor(cluster).is_some());
    let new = successor(&cluster).unwrap();
    assert!(cluster.driver_at(new).roster.conf_state().voters.contains(&removed));

    let outcome = cluster.keep_voter_at(new, removed);
    let refused = AdminError::Refused(format!("node {removed} is new, so its address is required"));
    assert_eq!(cluster.outcome_of(outcome), Err(refused));
}

#[test]
fn a_leader_without_a_majority_confirms_no_member() {
    let mut cluster = Cluster::new(1);
    let leader = cluster.settled_leader();
    let other = cluster.nodes[(leader + 1) % 3].id;
    let outcome = cluster.keep_voter_at(leader, other);
    assert!(cluster.outcome_of(outcome).is_ok());

    cluster.cut_off = Some(cluster.nodes[leader].id);
    let outcome = cluster.keep_voter_at(leader, other);
    assert_eq!(cluster.outcome_of(outcome), Err(AdminError::NotLeader));
}

#[test]
fn a_reported_removal_survives_a_crash_of_all_nodes() {
    // The first and the second removal each hit the leader or a follower.
    for (seed, removes_leader) in (0..16).map(|seed| (seed, [seed & 1 == 0, seed & 2 == 0])) {
        let mut cluster = Cluster::new(seed);
        let mut voters = vec![0, 1, 2];
        for removes_leader in removes_leader {
            let leader = cluster.settled_leader();
            let gone = voters.remove(voters.iter().position(|at| (*at == leader) == removes_leader).unwrap());
            let mut outcome = cluster.remove_at(leader, cluster.nodes[gone].id);
            // Disks and messages take any time.
            let changed = (0..10_000).find_map(|_| {
                let at = cluster.rng.usize(0..3);
                cluster.persist(at);
                cluster.work(at);
                if cluster.rng.u8(..4) == 0 && !cluster.network.is_empty() {
                    let sent = cluster.network.remove(0);
                    cluster.deliver(sent);
                }
                outcome.try_recv().ok()
            });
            let index = changed.unwrap().unwrap().index;
            let has_stored = |at: &usize| cluster.nodes[*at].disk.0.borrow().hard_state().commit >= index;
            assert!(voters.iter().any(has_stored), "seed {seed}");
            cluster.network.clear();
            cluster.cut_off = Some(cluster.nodes[gone].id);
            (0..3).for_each(|at| cluster.crash(at));
        }
        assert_eq!([cluster.settled_leader()], voters[..], "seed {seed}");
    }
}

#[test]
fn a_removal_that_only_the_removed_leader_knows_is_not_reported_as_done() {
    let mut cluster = Cluster::new(1);
    let leader = cluster.settled_leader();
    let outcome = cluster.commit_removal_of_leader(leader);
    cluster.cut_off = Some(cluster.nodes[leader].id);
    assert!(matches!(cluster.outcome_of(outcome), Err(AdminError::Unknown(_))));
}

#[test]
fn each_change_needs_a_barrier_of_its_own() {
    let mut cluster = Cluster::new(1);
    let leader = cluster.settled_leader();
    let (answer, outcome) = oneshot::channel();
    let changes = ConfChangeV2::add_voter(id(4)).changes;
    cluster.cut_off = Some(id(4));
    cluster.driver_at(leader).change(Change { changes, book: AddressBook::default(), force: true, answer });
    cluster.outcome_of(outcome).unwrap();
    let outcome = cluster.remove_at(leader, id(4));
    let index = cluster.outcome_of(outcome).unwrap().index;
    assert!(cluster.nodes.iter().filter(|node| node.disk.last_index().unwrap() > index).count() >= 2);
}
