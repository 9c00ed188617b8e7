//! Callers that wait, and peers for which the log is kept.

use super::*;

impl Cluster {
    fn driver_of(&mut self, at: usize) -> &mut Driver<List, Disk> {
        self.nodes[at].driver.as_mut().unwrap()
    }

    fn write_on(&mut self, at: usize) -> oneshot::Receiver<Result<Applied<usize>, WriteError>> {
        let (answer, answered) = oneshot::channel();
        self.driver_of(at).write(vec![Write { number: 0, command: vec![0; 8].into(), answer }]);
        answered
    }

    /// Partitions the leader, and waits for the next one.
    fn depose(&mut self, leader: usize) {
        self.cut_off = Some(id(leader as u64 + 1));
        (0..3).for_each(|at| self.report(at));
        self.until(|cluster| cluster.leader().is_some_and(|next| next != leader));
    }
}

fn led() -> (Cluster, usize) {
    let mut cluster = Cluster::with(0, true);
    cluster.until(|cluster| cluster.leader().is_some());
    (0..50).for_each(|_| cluster.round());
    let leader = cluster.leader().unwrap();
    (cluster, leader)
}

#[test]
fn the_requests_of_a_replaced_leader_end_in_an_idle_cluster() {
    let (mut cluster, leader) = led();
    let writes = [(); 3].map(|()| cluster.write_on(leader));
    let (answer, mut changed) = oneshot::channel();
    let changes = ConfChangeV2::add_learner(id(4)).changes;
    cluster.driver_of(leader).change(Change { changes, book: AddressBook::default(), force: true, answer });
    cluster.depose(leader);
    assert!(changed.try_recv().is_err());
    cluster.cut_off = None;
    cluster.until(|cluster| cluster.nodes[leader].driver.as_ref().unwrap().waiting() == 0);
    for mut write in writes {
        assert!(matches!(write.try_recv(), Ok(Err(WriteError::Superseded { .. }))));
    }
    assert!(matches!(changed.try_recv(), Ok(Err(AdminError::NotDone(_)))));
}

#[test]
fn a_request_is_forgotten_when_its_client_is_gone() {
    let (mut cluster, leader) = led();
    let [_waiting, _] = [(); 2].map(|()| cluster.write_on(leader));
    let driver = cluster.driver_of(leader);
    driver.read(vec![Read { mode: ReadMode::Quorum, answer: oneshot::channel().0 }]);
    assert_eq!(driver.waiting(), 3);
    (0..driver.raft.config().election_ticks).for_each(|_| driver.tick());
    assert_eq!(driver.waiting(), 1);
}

#[test]
fn the_log_is_kept_for_a_lagging_peer_but_not_for_a_dead_one() {
    let (mut cluster, leader) = led();
    let commit = |cluster: &mut Cluster, at| {
        let _answers = [(); 100].map(|()| cluster.write_on(at));
        cluster.until(|cluster| cluster.nodes[at].driver.as_ref().unwrap().waiting() == 0);
    };
    commit(&mut cluster, leader);
    (0..5).for_each(|_| cluster.round());
    let matched = cluster.driver_of(leader).raft().last_index();
    cluster.cut_off = Some(id((leader as u64 + 1) % NODES + 1));
    commit(&mut cluster, leader);
    assert_eq!(cluster.driver_of(leader).kept_after(), Some(matched));

    cluster.depose(leader);
    let next = cluster.leader().unwrap();
    (0..20).for_each(|_| cluster.round());
    commit(&mut cluster, next);
    assert_eq!(cluster.driver_of(next).kept_after(), None);
}
