//! The life of further groups: their bootstrap, their members and their deletion.

use raft_host::disk::{Disk, WriteBatch};

use super::*;
use crate::disk::appended;

const TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn hasty(settings: &mut Settings) {
    electing(settings);
    settings.timeout = TIMEOUT;
}

pub(super) async fn open<M: Kind>(nodes: &[Host<M>], group: u64, voters: &[usize]) -> Vec<Host<M>> {
    let mut groups = Vec::new();
    for node in nodes {
        let voters = voters.iter().copied().map(id);
        groups.push(node.group(GroupId(group), voters, M::at(&Place::default())).await.unwrap());
    }
    groups
}

pub(super) async fn lists<M: Kind>(node: &Host<M>, groups: &[u64]) {
    let expected = || groups.iter().copied().map(GroupId);
    until("the list", async || node.groups().await.is_ok_and(|list| list.iter().eq(expected()))).await;
}

/// A directory of an early format has groups, but no list of them.
#[tokio::test]
async fn a_stored_group_is_listed_even_if_it_does_not_run() {
    let site = Site::new(3).await.with(hasty);
    let (mut disk, _) = Disk::open_existing(site.data_dir(1)).unwrap();
    disk.writer.write(&[WriteBatch { group: GroupId(7), ..appended(1, 1..=2, 2) }], true).unwrap();
    drop(disk);
    let nodes = site.start_voters::<InMemory>().await;
    let rival = open(&nodes[1..2], 7, &[2]).await;
    lists(&nodes[1], &[7]).await;
    assert!(rival[0].write("+1").await.is_err());
}

#[tokio::test]
async fn a_deleted_group_leaves_all_nodes_and_does_not_come_back() {
    let site = Site::new(3).await.with(hasty);
    let mut nodes = site.start_voters::<InMemory>().await;
    let (mut groups, kept) = (open(&nodes, 7, &[1, 2, 3]).await, open(&nodes[..1], 8, &[1]).await);
    let has_snapshot = |number| !site.files(number, "snapshot-7-").is_empty();
    count_to(&groups[2], 25).await;
    until("the snapshots", async || (1..=3).all(has_snapshot)).await;
    lists(&nodes[1], &[7, 8]).await;
    groups.pop();
    stop(nodes.pop()).await;

    assert!(matches!(nodes[1].delete_group(GroupId::FIRST).await, Err(AdminError::Refused(_))));
    until("the deletion", async || nodes[1].delete_group(GroupId(7)).await.is_ok()).await;
    assert!(groups[1].write("+1").await.is_err());
    nodes.push(site.start(3).await);
    lists(&nodes[2], &[8]).await;
    until("the space", async || !(1..=3).any(has_snapshot)).await;
    count_to(&kept[0], 1).await;

    stop(nodes).await;
    assert_eq!(Disk::open_existing(site.data_dir(3)).unwrap().0.reader.open_groups(), [GroupId::FIRST]);
    let again = site.start(3).await.group(GroupId(7), [id(3)], InMemory::default()).await;
    assert!(matches!(again, Err(StartError::Deleted(GroupId(7)))));
}

#[tokio::test]
async fn a_replacement_covers_all_groups_and_outlasts_the_timeout() {
    let site = Site::new(3).await.with(hasty);
    let mut nodes = site.start_voters::<Durable>().await;
    let (shared, own) = (open(&nodes, 7, &[1, 2, 3]).await, open(&nodes[2..], 8, &[3]).await);
    count_to(&shared[0], 1).await;
    count_to(&own[0], 50).await;
    lists(&nodes[0], &[7, 8]).await;
    nodes.push(site.start(4).await);
    let (slow, joined) = (Place::default(), open(&nodes[3..], 7, &[]).await);
    slow.installing.set_closed(true);
    let moved = nodes[3].group(GroupId(8), [], Durable::at(&slow)).await.unwrap();

    let mut member = site.member(4, true);
    member.replaces = Some(id(3));
    // The installation ends only when one call has waited for it for longer than the timeout.
    until("the replacement", async || {
        let mut since = None;
        let replaced = nodes[0].set_member_with(member.clone(), |now| {
            if now.is_installing && since.get_or_insert_with(Instant::now).elapsed() > TIMEOUT * 3 / 2 {
                slow.installing.set_closed(false);
            }
        });
        replaced.await.is_ok()
    })
    .await;
    nodes[2].stop().await.unwrap();
    for (group, voters) in [(&nodes[3], &[1, 2, 4][..]), (&joined[0], &[1, 2, 4]), (&moved, &[4])] {
        has_voters(group, voters).await;
    }
    assert!(moved.read_stale(Durable::count) >= 50);
    count_to(&moved, 51).await;
}

#[tokio::test]
async fn no_node_is_ready_while_a_wiped_one_lacks_a_further_group() {
    let site = Site::new(3).await.with(electing);
    let (mut nodes, places) = (site.start_voters::<Durable>().await, <[Place; 3]>::default());
    let mut groups = Vec::new();
    for (node, place) in nodes.iter().zip(&places) {
        groups.push(node.group(GroupId(7), [1, 2, 3].map(id), Durable::at(place)).await.unwrap());
    }
    count_to(&groups[0], 1).await;
    for host in [&nodes[0], &groups[0]] {
        soon(host.ready()).await.unwrap();
    }
    stop(nodes.pop()).await;
    places.iter().for_each(|place| place.sending.set_closed(true));
    fs::remove_dir_all(site.data_dir(3)).unwrap();
    nodes.push(soon(site.settings(3).start(Durable::source(&Place::default()))).await.unwrap());
    // A node receives one snapshot at a time, so the stalled one must come second.
    until("the first snapshot", async || status(&nodes[2]).await.applied > 0).await;
    let wiped = open(&nodes[2..], 7, &[1, 2, 3]).await;
    until("the first group", async || nodes[2].health().await.fault().is_some_and(|it| it.group == Some(7)))
        .await;
    tokio::select! {
        _ = nodes[0].ready() => panic!("a peer is ready"),
        _ = nodes[2].ready() => panic!("the wiped node is ready"),
        () = count_to(&nodes[2], 100) => {}
    }
    places.iter().for_each(|place| place.sending.set_closed(false));
    soon(nodes[0].ready()).await.unwrap();
    assert!(status(&wiped[0]).await.commit > 0);
}

#[tokio::test]
async fn many_groups_take_turns_with_their_snapshots() {
    use std::sync::Arc;

    use raft_host::{Bytes, Index, StateMachine, WriteSnapshot};

    struct Gated(Arc<crate::machines::Gate>);

    impl StateMachine for Gated {
        type Output = ();

        fn apply(&mut self, _: Index, _: &Bytes) {}

        fn snapshot(&mut self) -> WriteSnapshot {
            let gate = self.0.clone();
            Box::new(move |_| {
                gate.pass();
                Ok(())
            })
        }

        fn restore(_: &mut dyn std::io::Read) -> std::io::Result<Gated> {
            Ok(Gated(Arc::default()))
        }
    }

    let (site, gate) =
        (Site::new(1).await.with(|it| it.snapshot_every = 2), Arc::<crate::machines::Gate>::default());
    let node = site.settings(1).start(Gated(Arc::default())).await.unwrap();
    gate.set_closed(true);
    for group in 1..=12 {
        let group = node.group(GroupId(group), [id(1)], Gated(gate.clone())).await.unwrap();
        group.write("").await.unwrap();
    }
    until("the first snapshots", async || gate.waiting() == 8).await;
    gate.set_closed(false);
    until("all snapshots", async || (1..=12).all(|it| !site.files(1, &format!("snapshot-{it}-")).is_empty()))
        .await;
    node.stop().await.unwrap();
}
