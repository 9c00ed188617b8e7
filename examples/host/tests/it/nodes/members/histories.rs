//! Nodes that have entries before their cluster has an identity. A leader proposes the identity at a tick, so
//! these tests hold that moment with clocks that never tick.

use raft_host::{AddressBook, RoleKind};
use raft_proto::ConfChangeV2;

use super::*;

/// A tick that outlasts every test.
const NEVER: Duration = Duration::from_secs(600);

/// Waits for a condition.
async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + LIMIT;
    while !holds().await {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

impl Nodes {
    /// Starts a founder of the cluster of these nodes.
    async fn founder(&self, number: u64, numbers: &[u64], tick: Duration) -> Host<Count> {
        let members = numbers.iter().map(|number| (*number, self.addr(*number)));
        // A node that catches up needs ticks to repeat its requests.
        let options = Options { tick, vouch: true, ..self.options(number).new_cluster(members) };
        crate::start(options, Count::default()).await.unwrap()
    }

    /// Begins a cluster that has applied three writes, and has no identity. Its first node leads.
    async fn found_without_identity(&self, numbers: &[u64]) -> Vec<Host<Count>> {
        let mut nodes = Vec::new();
        for number in numbers {
            nodes.push(self.founder(*number, numbers, NEVER).await);
        }
        let connected = |node: &Host<Count>| node.links().iter().all(|link| link.connected);
        until("the founders are connected", async || nodes.iter().all(connected)).await;
        // A single voter may lead already.
        let _ = nodes[0].campaign().await;
        until("the first founder leads", async || nodes[0].view().role == RoleKind::Leader).await;
        for count in 1..=3 {
            assert_eq!(nodes[0].write("+1").await, Ok(count));
        }
        nodes
    }

    /// Begins the cluster of nodes 1, 2 and 3, and returns once all of them know its identity.
    async fn found_with_identity(&self) -> Vec<Host<Count>> {
        let nodes = self.found(&[1, 2, 3]).await;
        // The first entry starts the term, and the second is the identity.
        for node in &nodes {
            until("the identity is applied", async || status(node).await.applied >= 2).await;
        }
        for count in 1..=9 {
            assert_eq!(leader(&nodes).await.0.write("+1").await, Ok(count));
        }
        // A leader of another cluster yields to a later term, and takes the entries of term 1 for its own.
        leader(&nodes).await.0.transfer(None, Instant::now() + LIMIT).await.unwrap();
        nodes
    }

    /// Adds node 4 as a learner without asking it.
    async fn add_unasked(&self, leader: &Host<Count>) {
        let book = AddressBook::new([(id(4), self.addr(4).to_owned())]);
        let changes = ConfChangeV2::add_learner(id(4)).changes;
        leader.change(changes, book, false, Instant::now() + LIMIT).await.unwrap();
    }
}

/// Checks that the leader can't connect to node 4, and that node 4 has only its own three writes.
async fn stays_apart(leader: &Host<Count>, stranger: &Host<Count>) {
    until("node 4 is refused", async || {
        let Some(link) = leader.links().into_iter().find(|link| link.id == 4) else { return false };
        assert!(!link.connected, "the leader sends to node 4");
        link.error.is_some_and(|error| error.contains("different clusters"))
    })
    .await;
    assert_eq!(stranger.read(Consistency::Stale, |count| count.0).await, Ok(3));
}

#[tokio::test]
async fn a_node_with_entries_of_its_own_is_not_added() {
    for founders in [&[4][..], &[4, 5]] {
        let cluster = Nodes::new(5);
        let nodes = cluster.found_with_identity().await;
        let strangers = cluster.found_without_identity(founders).await;
        let (leader, _) = leader(&nodes).await;
        let refused = leader.add_voter(id(4), cluster.addr(4)).await.unwrap_err();
        let is_named = matches!(&refused, AdminError::Refused(why) if why.contains("different clusters"));
        assert!(is_named, "{founders:?}: {refused:?}");
        let members = status(leader).await.conf_state;
        assert_eq!((members.voters, members.learners), (vec![1, 2, 3], vec![]));

        cluster.add_unasked(leader).await;
        stays_apart(leader, &strangers[0]).await;
    }
}

#[tokio::test]
async fn a_cluster_without_an_identity_sends_no_entries_to_another_cluster() {
    for founders in [&[4][..], &[4, 5]] {
        let cluster = Nodes::new(5);
        let nodes = cluster.found_without_identity(&[1, 2, 3]).await;
        let strangers = cluster.found_without_identity(founders).await;
        // The request would have to wait for the identity.
        let early = nodes[0].set_member(member(4, cluster.addr(4)), soon()).await.unwrap_err();
        assert!(matches!(&early, AdminError::NotDone(why) if why.contains("no identity")), "{early:?}");

        cluster.add_unasked(&nodes[0]).await;
        stays_apart(&nodes[0], &strangers[0]).await;
    }
}

#[tokio::test]
async fn the_first_change_of_members_gives_a_cluster_its_identity() {
    let cluster = Nodes::new(4);
    let nodes = cluster.found_without_identity(&[1, 2, 3]).await;
    let _new = cluster.join(4).await;
    cluster.add_unasked(&nodes[0]).await;
    let connected = || nodes[0].links().iter().any(|link| link.id == 4 && link.connected);
    until("the leader is connected to the new node", async || connected()).await;
}

#[tokio::test]
async fn a_connection_to_another_cluster_ends_with_the_first_entry() {
    let cluster = Nodes::new(5);
    // An empty node accepts every cluster. This leader never sends again what it sent before node 4 ran.
    let own = cluster.found_without_identity(&[1]).await;
    cluster.add_unasked(&own[0]).await;
    let fourth = cluster.founder(4, &[4, 5], NEVER).await;
    let link = |node: &Host<Count>, id| node.links().into_iter().find(|link| link.id == id);
    let connected = |node, id| link(node, id).is_some_and(|link| link.connected);
    until("node 1 is connected", async || connected(&own[0], 4)).await;

    let fifth = cluster.founder(5, &[4, 5], NEVER).await;
    until("the founders are connected", async || connected(&fourth, 5) && connected(&fifth, 4)).await;
    fourth.campaign().await.unwrap();
    let is_refused = || {
        link(&own[0], 4).and_then(|link| link.error).is_some_and(|error| error.contains("different clusters"))
    };
    until("node 1 is refused", async || is_refused()).await;
}

/// The founder's own configuration names neither the later member nor the cluster.
#[tokio::test]
async fn a_founder_that_missed_the_identity_follows_a_later_member() {
    let cluster = Nodes::new(4);
    let early = cluster.found_without_identity(&[1, 2, 3]).await;
    until("node 3 has entries", async || status(&early[2]).await.applied > 0).await;
    early[2].stop().await.unwrap();
    cluster.add_unasked(&early[0]).await;
    for node in &early[..2] {
        node.stop().await.unwrap();
    }
    drop(early);

    let tick = cluster.options(1).tick;
    let joining = cluster.options(4).join(cluster.addrs[..3].to_vec());
    let mut nodes = vec![crate::start(joining, Count::default()).await.unwrap()];
    for number in [1, 2] {
        nodes.push(cluster.founder(number, &[1, 2, 3], tick).await);
    }
    let make_fourth_lead = async || {
        let (leader, _) = leader(&nodes).await;
        if leader.view().leader != Some(id(4)) && leader.add_voter(id(4), cluster.addr(4)).await.is_ok() {
            let _ = leader.transfer(Some(id(4)), soon()).await;
        }
        nodes[0].view().role == RoleKind::Leader
    };
    until("node 4 leads", make_fourth_lead).await;
    let late = cluster.founder(3, &[1, 2, 3], tick).await;
    let follows = async || make_fourth_lead().await && late.view().leader == Some(id(4));
    until("node 3 follows node 4", follows).await;
}
