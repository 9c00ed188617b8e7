//! Callers that wait.

use super::*;
use crate::parts::forwarding::screening::{Forwarded, Screening};
use crate::protocol::relay::Relay;
use crate::request::read::Read;
use crate::write::Write;

#[test]
fn the_requests_of_a_replaced_leader_end_in_an_idle_cluster() {
    let (mut cluster, [leader, ..]) = led(Plan { leases: true, ..three(CURRENT) });
    let writes = [(); 3].map(|()| cluster.write(leader));
    let mut change = cluster.change(leader, ConfChangeV2::add_learner(id(4)), true);
    cluster.depose(leader);
    assert!(change.try_recv() == Ok(None));
    cluster.revive(leader);
    for write in writes {
        assert!(matches!(cluster.result_of(write), Err(WriteError::Superseded { .. })));
    }
    assert!(matches!(change.try_recv(), Ok(Some(Err(AdminError::NotDone(_))))));
    assert_eq!(cluster.driver(leader).waiting(), 0);
}

#[test]
fn a_request_is_forgotten_when_its_client_is_gone() {
    let (mut cluster, [leader, ..]) = led(Plan { leases: true, ..three(CURRENT) });
    drop(cluster.write(leader));
    cluster.abandon_calls(leader);
    drop(cluster.write(leader));
    let driver = cluster.driver(leader);
    driver.read(vec![Read { mode: ReadMode::Quorum, answer: oneshot::channel().0 }]);
    assert_eq!(driver.waiting(), 3);
    (0..SECOND).for_each(|_| driver.tick());
    assert_eq!(driver.waiting(), 1);
}

#[test]
fn a_call_ends_at_once_if_it_is_not_sent_or_loses_its_connection() {
    let (mut cluster, [leader, follower, _]) = led(three(CURRENT));
    let driver = cluster.driver(follower);
    let [(first, mut unsent), (second, mut lost)] = [(); 2].map(|()| oneshot::channel());
    driver.call("".into(), first);
    driver.relays().iter().for_each(|(to, relay)| driver.unsent(*to, relay));
    assert!(matches!(unsent.try_recv(), Ok(Some(Err(AdminError::NotLeader)))));
    driver.call("".into(), second);
    driver.on_disconnected(id(leader));
    assert!(matches!(lost.try_recv(), Ok(Some(Err(AdminError::Unknown(_))))));
}

#[test]
fn a_leader_takes_forwarded_writes_only_from_members_and_for_its_term() {
    let (mut cluster, [leader, follower, _]) = led(three(CURRENT));
    let raft = &cluster.driver(leader).raft;
    let taken = [(follower, raft.term()), (follower, Term::ZERO), (9, raft.term())].map(|(from, term)| {
        Forwarded { from: id(from), id: 1, term, commands: Vec::new(), refused: Vec::new() }.is_for(raft)
    });
    assert_eq!(taken, [true, false, false]);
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

#[test]
fn a_forwarded_batch_fits_into_a_message_or_has_one_write() {
    let (mut cluster, [_, follower, _]) = led(three(CURRENT));
    let write = |len| Write::<u64> { number: 0, command: vec![0; len].into(), answer: oneshot::channel().0 };
    cluster.driver(follower).submit_any([8, 8, 4 << 20, 8].map(|len| write(len).into()).into(), true);
    let batches = cluster.driver(follower).relays().into_iter().filter_map(|(_, relay)| match relay {
        Relay::Propose { commands, .. } => Some(commands.len()),
        _ => None,
    });
    assert_eq!(batches.collect::<Vec<_>>(), [2, 1, 1]);
}

#[test]
fn an_equal_command_that_a_follower_had_already_leaves_no_doubt_about_its_write() {
    let (mut cluster, [leader, follower, _]) = led(three(CURRENT));
    let before = cluster.driver(leader).raft.inspect().last_index();
    drop(cluster.write(leader));
    assert!(cluster.within(SECOND, |it| it.driver(follower).raft.inspect().last_index() > before));
    cluster.withhold(move |message| message.from == id(leader));
    let mut write = cluster.write(follower);
    // The batch is lost, and isn't repeated.
    cluster.driver(follower).relays();
    cluster.driver(follower).forwarding.on_restarted(id(leader));
    cluster.run(5 * SECOND);
    assert!(matches!(write.try_recv(), Ok(Some(Err(WriteError::Superseded { .. })))));
}
