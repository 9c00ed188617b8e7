//! Requests about members that reach a leader whose configuration is outdated.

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
    // The old leader applies its removal, and the others don't learn that it is committed.
    let mut outcome = cluster.remove_at(old, removed);
    while outcome.try_recv().is_err() {
        cluster.round();
    }
    cluster.network.clear();
    cluster.cut_off = Some(removed);
    let leads = |node: &Node| node.driver.as_ref().unwrap().view().role == RoleKind::Leader;
    let successor =
        |cluster: &Cluster| cluster.nodes.iter().position(|node| node.id != removed && leads(node));
    cluster.until(|cluster| successor(cluster).is_some());
    let new = successor(&cluster).unwrap();
    assert!(cluster.driver_at(new).roster.conf_state.voters.contains(&removed));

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
