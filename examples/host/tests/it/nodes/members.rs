//! Runs nodes in this process, and changes who is a member: what the first lines of a program do, and what an
//! operator gets wrong.

mod histories;

use std::io::{self, Read};
use std::time::Duration;

use bytes::Bytes;
use raft_core::ProposeError;
use raft_host::{
    AdminError, Consistency, Host, Index, Member, NodeId, Options, StartError, StateMachine, WriteError,
    WriteSnapshot,
};
use tempfile::TempDir;
use tokio::time::{Instant, timeout};

use super::starts::{elect, status, steady};
use super::{LIMIT, addresses};

/// The number of commands. Some of them reveal faults of this state machine.
#[derive(Default)]
struct Count(u64);

impl StateMachine for Count {
    type Output = u64;

    fn apply(&mut self, _: Index, command: &Bytes) -> u64 {
        assert_ne!(command, "panic", "a fault in apply");
        self.0 = if command == "poison" { u64::MAX } else { self.0 + 1 };
        self.0
    }

    fn snapshot(&mut self) -> WriteSnapshot {
        let count = self.0;
        Box::new(move |to| to.write_all(&count.to_be_bytes()))
    }

    fn restore(from: &mut dyn Read) -> io::Result<Count> {
        let mut count = [0; 8];
        from.read_exact(&mut count)?;
        let count = u64::from_be_bytes(count);
        assert_ne!(count, u64::MAX, "a fault in restore");
        Ok(Count(count))
    }
}

fn id(id: u64) -> NodeId {
    NodeId::new(id).unwrap()
}

fn member(number: u64, addr: &str) -> Member {
    let mut member = Member::new(id(number), true);
    member.addr = Some(addr.to_owned());
    member
}

/// Nodes with these numbers, their addresses and their directories.
struct Nodes {
    dir: TempDir,
    addrs: Vec<(u64, String)>,
}

impl Nodes {
    fn new(count: u64) -> Nodes {
        Nodes { dir: tempfile::tempdir().unwrap(), addrs: addresses::free(count) }
    }

    fn addr(&self, number: u64) -> &str {
        &self.addrs[usize::try_from(number).unwrap() - 1].1
    }

    fn options(&self, number: u64) -> Options {
        let options =
            Options::new(number, self.dir.path().join(number.to_string())).listen(self.addr(number));
        Options { service_addr: format!("service:{number}"), ..options }
    }

    /// Begins a new cluster of these nodes. Its leader changes only by a transfer. A single node is returned
    /// before it has elected itself.
    async fn found(&self, numbers: &[u64]) -> Vec<Host<Count>> {
        let members = || numbers.iter().map(|number| (*number, self.addr(*number)));
        let mut nodes = Vec::new();
        for number in numbers {
            let options = self.options(*number).new_cluster(members());
            let options = if numbers.len() > 1 { steady(options) } else { options };
            nodes.push(crate::start(options, Count::default()).await.unwrap());
        }
        if numbers.len() > 1 {
            elect(&nodes).await;
        }
        nodes
    }

    /// Starts a node that joins the cluster of node 1.
    async fn join(&self, number: u64) -> Host<Count> {
        crate::start(self.options(number).join([(1, self.addr(1))]), Count::default()).await.unwrap()
    }
}

/// Returns the leader and another node.
async fn leader(nodes: &[Host<Count>]) -> (&Host<Count>, &Host<Count>) {
    let leads = |node: &&Host<Count>| node.view().role == raft_host::RoleKind::Leader;
    loop {
        // A follower may know the leader before the leader's own view shows it.
        for node in nodes {
            node.leader_other_than(None).await;
        }
        if let Some(leader) = nodes.iter().find(leads) {
            return (leader, nodes.iter().find(|node| !leads(node)).unwrap_or(leader));
        }
        tokio::task::yield_now().await;
    }
}

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(2)
}

#[tokio::test]
async fn requests_right_after_the_start_wait_for_the_first_leader() {
    let (writing, reading) = (Nodes::new(1), Nodes::new(1));
    assert_eq!(writing.found(&[1]).await[0].write("+1").await, Ok(1));
    let node = &reading.found(&[1]).await[0];
    assert_eq!(node.read(Consistency::Linearizable, |count| count.0).await, Ok(0));
}

/// Its client must go to the leader, and shouldn't wait.
#[tokio::test]
async fn a_follower_names_the_leader_at_once() {
    let cluster = Nodes::new(3);
    let nodes = cluster.found(&[1, 2, 3]).await;
    let (_, follower) = leader(&nodes).await;
    let refused = timeout(LIMIT, follower.write("+1")).await.unwrap().unwrap_err();
    assert!(matches!(refused, WriteError::NotProposed(ProposeError::NotLeader { .. })), "{refused:?}");
}

#[tokio::test]
async fn a_panic_in_the_state_machine_ends_the_node() {
    let cluster = Nodes::new(2);
    let nodes = cluster.found(&[1]).await;
    nodes[0].write("poison").await.unwrap();
    // The new node fails while it restores the state, so it must not become a voter.
    let second = cluster.join(2).await;
    let add = async {
        let _ = nodes[0].set_member(member(2, cluster.addr(2)), Instant::now() + LIMIT).await;
        std::future::pending().await
    };
    let why = tokio::select! {
        () = add => unreachable!(),
        ended = timeout(LIMIT, second.ended()) => ended.expect("the second node ends").unwrap_err(),
    };
    assert!(why.contains("a fault in restore"), "{why}");

    let waiting = nodes[0].write("panic");
    assert!(matches!(timeout(LIMIT, waiting).await.unwrap(), Err(WriteError::Unknown(_))));
    let why = timeout(LIMIT, nodes[0].ended()).await.expect("the first node ends").unwrap_err();
    assert!(why.contains("a fault in apply"), "{why}");
    assert!(timeout(LIMIT, nodes[0].write("+1")).await.unwrap().is_err());
}

#[tokio::test]
async fn a_new_cluster_must_name_the_node_itself() {
    let cluster = Nodes::new(2);
    let others = || cluster.options(1).new_cluster([(2, cluster.addr(2))]);
    let refused = crate::start(others(), Count::default()).await.unwrap_err();
    assert!(matches!(refused, StartError::Options(_)), "{refused}");
    // Later, only the addresses matter.
    cluster.found(&[1]).await[0].stop().await.unwrap();
    crate::start(others(), Count::default()).await.unwrap().stop().await.unwrap();
}

#[tokio::test]
async fn a_node_that_does_not_run_changes_nothing() {
    let cluster = Nodes::new(5);
    let nodes = cluster.found(&[1, 2, 3]).await;
    let (leader, follower) = leader(&nodes).await;
    leader.write("+1").await.unwrap();
    for absent in [4, 5] {
        let refused = leader.set_member(member(absent, cluster.addr(absent)), soon()).await.unwrap_err();
        let AdminError::Unreachable(why) = &refused else { panic!("{refused:?}") };
        assert!(
            why.starts_with(&format!("node {absent} doesn't respond at {}", cluster.addr(absent))),
            "{why}"
        );
    }
    let members = status(leader).await.conf_state;
    assert_eq!((members.voters, members.learners), (vec![1, 2, 3], vec![]));
    // The cluster still survives a crash.
    follower.stop().await.unwrap();
    assert_eq!(leader.write("+1").await, Ok(2));
}

#[tokio::test]
async fn a_node_of_another_cluster_is_refused_and_both_are_named() {
    let cluster = Nodes::new(5);
    let nodes = cluster.found(&[1, 2, 3]).await;
    let stranger = cluster.found(&[5]).await;
    let (leader, _) = leader(&nodes).await;
    for node in [leader, &stranger[0]] {
        node.write("+1").await.unwrap();
        // The third entry, or an earlier one, is the identity of the new cluster.
        while status(node).await.applied < 3 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
    let refused = leader.set_member(member(5, cluster.addr(5)), Instant::now() + LIMIT).await.unwrap_err();
    let AdminError::Refused(why) = &refused else { panic!("{refused:?}") };
    let own = status(leader).await.id;
    assert!(why.contains("different clusters"), "{why}");
    assert!(why.contains("node 5 ") && why.contains(&format!("node {own} ")), "{why}");
    assert!(!why.contains("delete"), "it may have the only copy: {why}");
    let link = leader.links().into_iter().find(|link| link.id == 5).expect("operators see the reason");
    assert!(link.error.unwrap().contains("different clusters"));
    assert_eq!(status(leader).await.conf_state.voters, [1, 2, 3]);
}

#[tokio::test]
async fn a_new_node_replaces_a_voter_once_it_has_caught_up() {
    let cluster = Nodes::new(4);
    let nodes = cluster.found(&[1, 2, 3]).await;
    let (leader, follower) = leader(&nodes).await;
    for count in 1..=20 {
        assert_eq!(leader.write("+1").await, Ok(count));
    }
    let _new = cluster.join(4).await;
    let old = status(follower).await.id;
    let mut new = member(4, cluster.addr(4));
    new.replaces = Some(id(old));
    // A voter may replace one, too.
    for request in [member(4, cluster.addr(4)), new.clone(), new] {
        let changed = leader.set_member(request, Instant::now() + LIMIT).await.unwrap();
        assert!(changed.now.voters.contains(&id(4)) && changed.now.voters_outgoing.is_empty(), "{changed:?}");
    }
    let mut left: Vec<u64> = [1, 2, 3, 4].into_iter().filter(|id| *id != old).collect();
    left.sort();
    assert_eq!(status(leader).await.conf_state.voters, left);
}

#[tokio::test]
async fn an_address_that_can_not_be_right_is_refused() {
    let cluster = Nodes::new(4);
    let nodes = cluster.found(&[1, 2, 3]).await;
    let (leader, follower) = leader(&nodes).await;
    let taken = cluster.addr(status(follower).await.id);
    let wrong = [
        "0.0.0.0:7101",
        "[::]:7101",
        "10.0.0.4",
        "10.0.0.4:0",
        "10.0.0.4:70000",
        ":7101",
        "service:1",
        taken,
    ];
    for addr in wrong {
        let refused = leader.set_member(member(4, addr), Instant::now() + LIMIT).await.unwrap_err();
        assert!(matches!(&refused, AdminError::Refused(why) if why.contains(addr)), "{addr}: {refused:?}");
    }
}
