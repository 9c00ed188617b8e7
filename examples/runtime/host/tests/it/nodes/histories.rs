//! Nodes that have entries before their cluster has an identity. A leader proposes the identity at a tick, so
//! these tests hold that moment with clocks that never tick.

use raft_host::AddressBook;
use raft_proto::ConfChangeV2;

use super::*;

fn never_ticks(settings: &mut Settings) {
    (settings.tick, settings.election_ticks) = (Duration::from_secs(600), 10);
    settings.timeout = Duration::from_secs(10);
    // A node that catches up needs ticks to repeat its requests.
    settings.vouch = true;
    // A single voter would count ticks while it waits for former peers.
    settings.await_former_peers = Some(false);
}

/// Begins a cluster that has applied three writes, and has no identity. Its first node leads.
async fn without_identity(voters: std::ops::RangeInclusive<usize>) -> (Site, Vec<Host<InMemory>>) {
    let site = Site::empty(voters).with(never_ticks).bootstrap().await;
    let nodes = site.start_voters().await;
    elect(&nodes).await;
    count_to(&nodes[0], 3).await;
    assert_eq!(nodes[0].cluster_uid(), None);
    (site, nodes)
}

/// Adds node 4 of this site as a learner without asking it.
async fn add_unasked(leader: &Host<InMemory>, site: &Site) {
    let book = AddressBook::new([(id(4), site.addr(4).to_owned())]);
    leader.change(ConfChangeV2::add_learner(id(4)).changes, book, false, deadline()).await.unwrap();
}

async fn connected(node: &Host<InMemory>, to: u64) {
    until("the connection", async || link(node, to).is_some_and(|link| link.connected)).await;
}

/// Checks that the leader can't connect to node 4, and that node 4 has only its own three writes.
async fn stays_apart(leader: &Host<InMemory>, stranger: &Host<InMemory>) {
    until("the refusal", async || {
        let Some(link) = link(leader, 4) else { return false };
        assert!(!link.connected, "the leader sends to node 4");
        link.error.is_some_and(|error| error.contains("different clusters"))
    })
    .await;
    assert_eq!(stranger.read(Stale, |count| count.0).await, Ok(3));
}

#[tokio::test]
async fn a_node_with_entries_of_its_own_is_not_added() {
    for voters in [4..=4, 4..=5] {
        let (_site, nodes) = cluster::<InMemory>(3).await;
        count_to(&nodes[0], 9).await;
        // A leader of another cluster yields to a later term, and takes the entries of term 1 for its own.
        nodes[0].transfer(Some(id(2)), deadline()).await.unwrap();
        let (other, strangers) = without_identity(voters).await;
        let error = nodes[1].add_voter(id(4), other.addr(4)).await.unwrap_err();
        assert!(matches!(&error, AdminError::Refused(why) if why.contains("different clusters")), "{error}");
        let members = status(&nodes[1]).await.conf_state;
        assert_eq!((members.voters, members.learners), (vec![1, 2, 3], vec![]));

        add_unasked(&nodes[1], &other).await;
        stays_apart(&nodes[1], &strangers[0]).await;
    }
}

#[tokio::test]
async fn a_cluster_without_an_identity_sends_no_entries_to_another_cluster() {
    let check = async |voters| {
        let (_site, nodes) = without_identity(1..=3).await;
        let (other, strangers) = without_identity(voters).await;
        // The request would have to wait for the identity.
        let early = nodes[0].add_voter(id(4), other.addr(4)).await.unwrap_err();
        assert!(matches!(&early, AdminError::NotDone(why) if why.contains("no identity")), "{early:?}");

        add_unasked(&nodes[0], &other).await;
        stays_apart(&nodes[0], &strangers[0]).await;
    };
    tokio::join!(check(4..=4), check(4..=5));
}

#[tokio::test]
async fn the_first_change_of_members_gives_a_cluster_its_identity() {
    let (site, nodes) = without_identity(1..=3).await;
    let site = site.with(electing);
    let _new = site.start::<InMemory>(4).await;
    add_unasked(&nodes[0], &site).await;
    connected(&nodes[0], 4).await;
}

#[tokio::test]
async fn a_connection_to_another_cluster_ends_with_the_first_entry() {
    let other = Site::empty(4..=5).with(never_ticks).bootstrap().await;
    // An empty node accepts every cluster. This leader never sends again what it sent before node 4 ran.
    let (_site, own) = without_identity(1..=1).await;
    add_unasked(&own[0], &other).await;
    let fourth = other.start(4).await;
    connected(&own[0], 4).await;

    let fifth = other.start(5).await;
    tokio::join!(connected(&fourth, 5), connected(&fifth, 4));
    fourth.campaign().await.unwrap();
    refused(&own[0], 4, "different clusters").await;
}

/// The founder's own configuration names neither the later member nor the cluster.
#[tokio::test]
async fn a_founder_that_missed_the_identity_follows_a_later_member() {
    let (site, mut early) = without_identity(1..=3).await;
    until("entries on node 3", async || status(&early[2]).await.applied > 0).await;
    stop(early.pop()).await;
    add_unasked(&early[0], &site).await;
    stop(early).await;

    let site = site.with(electing);
    let voter = async |number| site.start_with::<InMemory>(number, |it| it.vouch = true).await;
    let nodes = [site.start(4).await, voter(1).await, voter(2).await];
    let make_fourth_lead = async || {
        if nodes[1].view().leader != Some(id(4)) && nodes[1].add_voter(id(4), site.addr(4)).await.is_ok() {
            let _ = nodes[1].transfer(Some(id(4)), deadline()).await;
        }
        nodes[0].view().role == RoleKind::Leader
    };
    until("node 4 to lead", make_fourth_lead).await;
    let late = voter(3).await;
    until("node 3 to follow", async || make_fourth_lead().await && late.view().leader == Some(id(4))).await;
}
