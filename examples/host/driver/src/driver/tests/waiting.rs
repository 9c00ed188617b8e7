//! Callers that wait.

use super::*;
use crate::parts::forwarding::screening::{Forwarded, Screening};

#[test]
fn the_requests_of_a_replaced_leader_end_in_an_idle_cluster() {
    let (mut cluster, [leader, ..]) = led(Plan { leases: true, ..three(CURRENT) });
    let writes = [(); 3].map(|()| cluster.write(leader));
    let mut change = cluster.change(leader, ConfChangeV2::add_learner(id(4)), true);
    cluster.depose(leader);
    assert!(change.try_recv().is_err());
    cluster.revive(leader);
    for write in writes {
        assert!(matches!(cluster.result_of(write), Err(WriteError::Superseded { .. })));
    }
    assert!(matches!(change.try_recv(), Ok(Err(AdminError::NotDone(_)))));
    assert_eq!(cluster.driver(leader).waiting(), 0);
}

#[test]
fn a_request_is_forgotten_when_its_client_is_gone() {
    let (mut cluster, [leader, ..]) = led(Plan { leases: true, ..three(CURRENT) });
    cluster.write(leader);
    cluster.abandon_calls(leader);
    cluster.write(leader);
    let driver = cluster.driver(leader);
    driver.read(vec![Read { mode: ReadMode::Quorum, answer: oneshot::channel().0 }]);
    assert_eq!(driver.waiting(), 3);
    (0..SECOND).for_each(|_| driver.tick());
    assert_eq!(driver.waiting(), 1);
}

#[test]
fn a_forwarded_write_waits_for_its_check_unless_the_leader_trusts_versions() {
    let (mut cluster, [leader, follower, _]) = led(three(CURRENT));
    let (Driver { raft, peers, .. }, mut screening) = (cluster.driver(leader), Screening::default());
    let request =
        Forwarded { from: id(follower), id: 1, term: raft.term(), commands: Vec::new(), refused: Vec::new() };
    assert!(!screening.skips_check(&request, raft, peers));
    screening.trust_versions();
    assert!(screening.skips_check(&request, raft, peers));
}
