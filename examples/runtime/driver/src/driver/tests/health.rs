//! Nodes that get heartbeats, but are of no use.

use raft_core::{Ready, StorageError, WhyReadWaits};

use super::*;
use crate::health::{ClusterHealth, DETECTION_TIMEOUTS, ProblemKind};
use crate::request::read::Read;

const DETECTION: u64 = DETECTION_TIMEOUTS as u64 * SECOND;

impl Cluster {
    /// Runs without these messages for as long as it may take to notice a problem.
    fn detect(&mut self, is_lost: impl Fn(&Message) -> bool + 'static) {
        self.withhold(is_lost);
        self.run(DETECTION);
    }

    fn fault(&mut self, node: u64) -> Option<ProblemKind> {
        self.driver(node).health().fault().map(|fault| fault.kind)
    }

    pub(super) fn health(&mut self) -> ClusterHealth {
        ClusterHealth::of(&[1, 2, 3].map(|node| self.driver(node).health()))
    }

    #[track_caller]
    fn recovers(&mut self) {
        self.detect(|_| false);
        let health = self.health();
        assert!(health.members.iter().all(|it| it.problems.is_empty() && it.lag == Some(0)), "{health:?}");
    }
}

fn is_append(message: &Message) -> bool {
    matches!(message.body, Body::AppendEntries(_))
}

#[test]
fn a_follower_that_gets_only_heartbeats_lags() {
    let (mut cluster, [leader, stranded, other]) = led(three(CURRENT));
    drop(cluster.write(leader));
    cluster.detect(move |message| message.to == id(stranded) && is_append(message));
    let nodes = [leader, stranded, other];
    assert_eq!(nodes.map(|id| cluster.fault(id)), [None, Some(ProblemKind::Lagging), None]);
    let health = cluster.health();
    assert_eq!((health.tolerance, health.member(id(stranded)).unwrap().lag), (Some(0), Some(1)));
    assert_eq!(nodes.map(|node| health.can_stop(id(node)).is_ok()), [false, true, false]);
    cluster.recovers();
}

#[test]
fn a_follower_that_cannot_dial_out_is_isolated_even_while_its_group_sleeps() {
    for has_ever_connected in [true, false] {
        let (mut cluster, [leader, mute, _]) = led(three(CURRENT));
        cluster.driver(leader).on_disconnected(id(mute));
        if !has_ever_connected {
            cluster.driver(leader).peers.forget(id(mute));
            // This forgets the leader's report.
            cluster.driver(mute).peers.set_disconnected(id(leader));
            cluster.driver(mute).peers.set_connected(id(leader));
        }
        cluster.detect(move |message| message.from == id(mute));
        assert!(cluster.is_asleep());
        assert_eq!(cluster.fault(mute), Some(ProblemKind::Isolated));
        cluster.driver(leader).on_connected(id(mute), Uid(mute));
        cluster.recovers();
    }
}

#[test]
fn a_follower_whose_forwarded_writes_are_lost_is_isolated() {
    let (mut cluster, [leader, follower, _]) = led(three(CURRENT));
    drop(cluster.write(follower));
    // The batch is lost, and isn't repeated.
    cluster.driver(follower).relays();
    cluster.driver(follower).forwarding.on_restarted(id(leader));
    cluster.run(DETECTION);
    assert!(cluster.driver(follower).health().has(ProblemKind::Isolated));
    cluster.abandon_calls(follower);
    cluster.recovers();
}

#[test]
fn no_node_is_healthy_while_no_leader_can_commit() {
    let (mut cluster, nodes) = led(three(CURRENT));
    drop(cluster.write(nodes[0]));
    cluster.detect(is_append);
    // The nodes take turns at leading.
    for tick in 0..500 {
        cluster.run(1);
        assert!(nodes.iter().all(|id| cluster.fault(*id).is_some()), "{tick}: {:?}", cluster.health());
    }
    cluster.recovers();
}

#[test]
fn a_learner_tells_a_lost_leader_from_one_that_sleeps() {
    let (mut cluster, [leader, learner, _]) = led(three(CURRENT));
    drop(cluster.change(leader, ConfChangeV2::add_learner(id(learner)), true));
    cluster.recovers();
    assert!(cluster.is_asleep() && !cluster.health().member(id(learner)).unwrap().votes);
    cluster.driver(learner).wake();
    cluster.recovers();

    cluster.isolate(learner);
    cluster.partition(leader, learner);
    cluster.run(DETECTION);
    assert_eq!(cluster.fault(learner), Some(ProblemKind::NoLeader));
    assert_eq!(
        (cluster.driver(learner).view().leader, cluster.driver(learner).status(0).leader),
        (None, None)
    );
}

#[test]
fn the_followers_of_a_leader_with_a_full_disk_serve_only_reads() {
    let (mut cluster, [leader, follower, _]) = led(three(CURRENT));
    cluster.driver(leader).disk_full(true);
    cluster.detect(|message| matches!(message.body, Body::TimeoutNow));
    assert_eq!(cluster.fault(follower), Some(ProblemKind::LeaderDiskFull));
    assert_eq!(cluster.driver(follower).health().why_not_serving(), None);
    cluster.driver(leader).disk_full(false);
    cluster.recovers();
}

#[test]
fn an_unavailable_log_is_a_brief_problem() {
    let (mut cluster, [_, follower, _]) = led(three(CURRENT));
    let Driver { disk, raft, ticks, .. } = cluster.driver(follower);
    disk.on_unreadable(&StorageError::Unavailable, raft.storage(), *ticks, SECOND);
    assert!(cluster.driver(follower).health().has(ProblemKind::Damaged));
    // Unlike a real read, this one hasn't woken the group.
    drop(cluster.write(follower));
    cluster.recovers();
}

#[test]
fn a_failed_read_is_a_problem_for_a_while_even_in_an_idle_group() {
    for place in [0, 1] {
        let (mut cluster, nodes) = led(three(CURRENT));
        cluster.write_many(nodes[0], 1);
        let mut ready = Ready::default();
        ready.storage_error = Some(StorageError::Unreadable("a wrong checksum".into()));
        cluster.driver(nodes[place]).report(&ready);
        let is_disturbed = |it: &mut Cluster| {
            let driver = it.driver(nodes[place]);
            driver.view().leader != Some(id(nodes[0])) || !driver.health().has(ProblemKind::Damaged)
        };
        assert!(!cluster.within(30 * SECOND, is_disturbed));
        cluster.until(Cluster::is_asleep);
        cluster.recovers();
    }
}

#[test]
fn a_node_that_has_missed_its_removal_from_a_further_group_is_healthy() {
    let (mut cluster, [leader, removed, _]) = led(Plan { group: 1, ..three(CURRENT) });
    drop(cluster.change(leader, ConfChangeV2::remove(id(removed)), true));
    cluster.driver(removed).wake();
    cluster.detect(move |message| message.to == id(removed));
    let is_member =
        [leader, removed].map(|node| cluster.driver(node).raft().membership().contains(id(removed)));
    assert_eq!((is_member, cluster.fault(removed)), ([false, true], None));
}

#[test]
fn a_failed_snapshot_is_a_warning_until_one_succeeds() {
    let (mut cluster, [leader, follower, _]) = led(three(CURRENT));
    cluster.driver(follower).snapshot_made(Err("a key must be a string"));
    let health = cluster.driver(follower).health();
    assert!(health.is_healthy() && health.problems[0].detail.ends_with("a key must be a string"));
    cluster.write_many(leader, 1);
    // The follower stays awake for its next attempt, and keeps its leader.
    assert!(!cluster.within(12 * SECOND, |it| it.driver(follower).view().leader.is_none()));
    assert!(!cluster.driver(follower).health().has(ProblemKind::SnapshotFailed));
}

#[test]
fn no_follower_is_healthy_while_a_new_leader_cannot_apply_its_log() {
    let (mut cluster, [leader, stuck, other]) = led(three(Program { detects_divergence: true, ..CURRENT }));
    cluster.hang_machine(stuck, true);
    cluster.write_many(leader, 1);
    let transfer = cluster.transfer(leader, Some(stuck));
    cluster.result_of(transfer).unwrap();
    cluster.run(DETECTION);
    assert_eq!(cluster.fault(other), Some(ProblemKind::NoCommit));
    cluster.hang_machine(stuck, false);
    cluster.recovers();
}

/// Leaves a leader with a follower that has lost its disk and gets no data, and one that is down.
fn lose_quorum_while_idle() -> (Cluster, [u64; 3]) {
    let (mut cluster, nodes @ [leader, wiped, dead]) = led(three(CURRENT));
    cluster.write_many(leader, 1);
    cluster.kill(wiped);
    cluster.wipe_disk(wiped);
    cluster.withhold(move |it| it.to == id(wiped) && !matches!(it.body, Body::Heartbeat(_)));
    cluster.revive(wiped);
    cluster.run(DETECTION);
    assert_eq!(cluster.fault(leader), None);
    cluster.kill(dead);
    (cluster, nodes)
}

#[test]
fn an_idle_leader_is_unhealthy_while_its_only_follower_does_not_count() {
    let (mut cluster, [leader, _, dead]) = lose_quorum_while_idle();
    cluster.run(DETECTION);
    for _ in 0..DETECTION {
        let health = cluster.driver(leader).health();
        assert!(health.fault().is_some_and(|it| it.detail.contains("can't confirm reads")), "{health:?}");
        cluster.run(1);
    }
    cluster.revive(dead);
    cluster.until(|it| it.fault(leader).is_none());
    cluster.recovers();
}

/// Returns whether a message is the reply to a heartbeat that a read needs.
fn confirms_read(message: &Message) -> bool {
    matches!(&message.body, Body::HeartbeatReply(reply) if !reply.context.is_empty())
}

#[test]
fn a_leader_whose_reads_always_wait_is_healthy_as_long_as_it_confirms_some() {
    let (mut cluster, [leader, ..]) = led(three(CURRENT));
    cluster.withhold(confirms_read);
    let mut reads = Vec::new();
    for _ in 0..DETECTION {
        let (answer, outcome) = oneshot::channel();
        cluster.driver(leader).read(vec![Read { mode: ReadMode::Quorum, answer }]);
        reads.push(outcome);
        cluster.run(1);
        // The replies of both followers arrive two rounds late.
        if reads.len() > 2 {
            (0..2).for_each(|_| cluster.deliver_first_withheld());
        }
        assert!(cluster.driver(leader).raft().inspect().pending_reads() > 0);
        assert_eq!(cluster.fault(leader), None);
    }
}

#[test]
fn reads_that_wait_for_a_write_in_flight_do_not_blame_the_voters() {
    let (mut cluster, [leader, followers @ ..]) =
        led(three(Program { commits_on_followers: true, ..CURRENT }));
    followers.iter().for_each(|follower| cluster.hang_disk(*follower, true));
    drop(cluster.write(leader));
    let last = cluster.last_index(leader);
    cluster.until(|it| it.driver(leader).raft().inspect().basic_status().durable == last);
    let (answer, read) = oneshot::channel();
    cluster.driver(leader).read(vec![Read { mode: ReadMode::Quorum, answer }]);

    cluster.until(|it| it.fault(leader).is_some());
    let why = cluster.driver(leader).status(0).why_read_waits;
    assert_eq!(why, Some(WhyReadWaits::WriteInFlight { index: last }.to_string()));
    let health = cluster.driver(leader).health();
    assert!(health.fault().is_some_and(|it| it.detail.contains("wait for a write in flight")), "{health:?}");

    followers.iter().for_each(|follower| cluster.hang_disk(*follower, false));
    assert_eq!(cluster.result_of(read), Ok(()));
    cluster.recovers();
}
