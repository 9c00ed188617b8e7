//! The deprecated calls, as released programs use them. No other test does.

#![allow(deprecated)]

use raft_host::disk::{DiskError, Marks, WriteBatch};
use raft_host::{HostBuilder, Index, Options, ProposeError, ReadError, ReadMode, Survivor, Term};
use raft_proto::Entry;

use super::groups::{hasty, lists, open};
use super::*;
use crate::disk::{appended, at, identity, make_snapshot};

/// Returns options that bootstrap a cluster whenever the directory is empty.
fn options(site: &Site, number: usize) -> Options {
    let Settings { id, data_dir, listen, members, tick, election_ticks, timeout, .. } = site.settings(number);
    Options {
        tick,
        election_ticks,
        timeout,
        ..Options::new(id, data_dir).listen(listen).new_cluster(members)
    }
}

fn builder<M: Machine>(options: Options) -> HostBuilder<M> {
    let log = options.log.clone();
    Host::builder(options).log(log).stop_on_drop(true)
}

async fn start(options: Options) -> Host<InMemory> {
    soon(builder(options).forwarding(true).start(InMemory::default())).await.unwrap()
}

#[tokio::test]
async fn the_released_calls_run_a_cluster() {
    let site = Site::empty(1..=2);
    let first = builder(options(&site, 1)).start(InMemory::at(&site.places[0])).await.unwrap();
    assert_eq!(first.confirm_read(ReadMode::Quorum, deadline()).await, Err(ReadError::NoLeader));
    let second = builder(options(&site, 2)).start(InMemory::default()).await.unwrap();
    elect(&[first.clone(), second.clone()]).await;
    soon(second.leader_other_than(None)).await;
    assert!(matches!(second.write("+1").await, Err(WriteError::NotProposed(ProposeError::NotLeader { .. }))));
    let second = second.with_forwarding();
    assert_eq!(second.write_by(deadline(), 1, "+1".into()).await.unwrap().output, 1);

    let joining = builder(options(&site, 3).join([(1, site.addr(1))]));
    let third = joining.start(InMemory::default()).await.unwrap();
    assert_eq!(second.set_member(site.member(3, false), deadline()).await.unwrap().now.learners, [id(3)]);
    second.add_voter_with(id(3), site.addr(3), |_| ()).await.unwrap();
    third.confirm_read(ReadMode::Quorum, deadline()).await.unwrap();
    assert_eq!(found("a status", async || third.status().await).await.conf_state.voters, [1, 2, 3]);
    assert!(!third.is_upgrade_held() && third.stalled_write().is_none());

    let leading = first.view();
    site.places[0].is_full.store(true, SeqCst);
    first.write("+1").await.unwrap_err();
    let reason = soon(first.ended()).await.unwrap_err();
    assert_eq!(first.snapshot()(&mut Vec::new()).unwrap_err().to_string(), reason);
    soon(first.changed_from(leading, LIMIT * 2)).await;
    let unchanged = first.changed_from(first.view(), LIMIT);
    assert!(tokio::time::timeout(Duration::from_millis(300), unchanged).await.is_err(), "a loop would spin");
}

#[tokio::test]
async fn a_released_start_takes_an_unused_directory_for_absent() {
    let site = Site::empty(1..=1);
    stop([start(Options { join: true, ..options(&site, 1) }).await]).await;
    let open = || Ok(crate::machines::Database(Place::default()));
    let node = builder(options(&site, 1)).start_on_disk([], open).await.unwrap();
    assert_eq!(node.write("+1").await, Ok(1));
}

#[tokio::test]
async fn a_new_cluster_must_name_the_node_itself() {
    let site = Site::empty(2..=2);
    let error = Host::start(options(&site, 1), InMemory::default()).await.unwrap_err();
    assert!(matches!(error, StartError::Options(_)), "{error}");
    // Later, only the addresses matter.
    stop([start(Options::new(1, site.data_dir(1))).await]).await;
    stop([start(options(&site, 1)).await]).await;
}

#[tokio::test]
async fn a_copy_of_the_listener_still_works_after_a_stop() {
    let site = Site::empty(1..=1);
    let listener = tokio::net::TcpListener::bind(site.addr(1)).await.unwrap();
    let _kept = socket2::SockRef::from(&listener).try_clone().unwrap();
    let disk = options(&site, 1).open_disk().unwrap();
    stop([Host::start_with(options(&site, 1), disk, listener, InMemory::default()).unwrap()]).await;
    std::net::TcpStream::connect(site.addr(1)).unwrap();
}

#[tokio::test]
async fn a_second_cluster_stops_and_does_not_start_again() {
    let site = Site::new(1).await.with(electing);
    let _other = repair::lose_initial_voter(&site, 2).await;
    let reason = soon(start(options(&site, 1)).await.ended()).await.unwrap_err();
    assert!(reason.contains("second cluster: another cluster (node 2)"), "{reason}");
    let again = builder(options(&site, 1)).self_repair(true).start(InMemory::default()).await.unwrap_err();
    assert!(again.to_string().contains(&reason) && site.data_dir(1).join("log-1").exists(), "{again}");
}

#[tokio::test]
async fn a_declared_copy_is_replaced_without_self_repair_and_bootstraps_nothing() {
    let site = Site::new(3).await.with(electing);
    let (mut nodes, marks) = (repair::run(&site).await, Marks::of(&site.data_dir(3)));
    stop(nodes.pop()).await;
    marks.declare_restored().unwrap();
    let alone = Options { vouch: true, ..options(&site, 3) }.new_cluster([(3, site.addr(3))]);
    repair::caught_up(&start(alone).await).await;
    assert_eq!(marks.set_aside().count, 1);
}

#[tokio::test]
async fn a_node_that_is_ahead_of_the_majority_stops_without_divergence_detection() {
    copies::roll_back_majority(async |site, number| start(options(site, number)).await).await;
}

#[tokio::test]
async fn a_node_that_joins_does_not_bootstrap_its_unmanaged_group_again() {
    let site = Site::empty(1..=3).with(hasty);
    let start = async |number, join| start(Options { join, ..options(&site, number) }).await;
    let nodes = vec![start(1, false).await, start(2, false).await, start(3, false).await];
    groups::lose_initial_voter(&site, nodes, start(1, true)).await;
}

#[tokio::test]
async fn a_stored_group_is_listed_even_if_it_does_not_run() {
    let site = Site::new(3).await.with(hasty);
    let alone = start(options(&site, 1)).await;
    count_to(&open(std::slice::from_ref(&alone), 7, &[1]).await[0], 1).await;
    stop([alone]).await;
    let nodes = site.start_voters::<InMemory>().await;
    let rival = open(&nodes[1..2], 7, &[2]).await;
    lists(&nodes[1], &[7]).await;
    assert!(rival[0].write("+1").await.is_err());
}

#[test]
fn a_new_cluster_has_everything_that_the_survivor_has() {
    let dir = tempfile::tempdir().unwrap();
    let (old, new) = (dir.path().join("old"), dir.path().join("new"));
    let mut disk = crate::disk::open(&old).unwrap();
    let entries = (1..=5).map(|at| Entry::normal(Term::new(1), Index::new(at), "+1".into()));
    let batch = WriteBatch { entries: Vec::from_iter(entries).into(), ..appended(1, 1..=5, 4) };
    disk.writer.write(&[batch], true).unwrap();
    let snapshot = make_snapshot(&disk.snapshots, at(1, 3), &30_u64.to_be_bytes());
    disk.writer.record_snapshot(GroupId::FIRST, &snapshot, None).unwrap();
    assert!(matches!(Survivor::open(&old).unwrap_err(), StartError::Disk(DiskError::Locked { .. })));
    drop(disk);

    let survivor = Survivor::open(&old).unwrap();
    assert_eq!((survivor.id(), survivor.last(), survivor.commit()), (id(1), at(1, 5), Index::new(4)));
    assert_eq!(survivor.cluster(), identity().cluster);
    assert!(!survivor.is_majority(&[id(1)]) && survivor.is_majority(&[id(1), id(3)]));
    // The last entry may have been acknowledged, although this node didn't know.
    let mut machine = survivor.state_machine(InMemory::default()).unwrap();
    assert_eq!(machine.0, 32);
    // An interrupted attempt keeps an empty node from starting, but is no obstacle to the next one.
    std::fs::create_dir(dir.path().join("new.unfinished")).unwrap();
    let refusal = raft_host::disk::Disk::open(&new, &identity(), Default::default()).unwrap_err();
    assert!(refusal.to_string().contains("is unfinished"), "{refusal}");
    survivor.begin_cluster(&mut machine, &new).unwrap();
    assert!(survivor.begin_cluster(&mut machine, &new).is_err(), "nothing may be replaced");

    let begun = Survivor::open(&new).unwrap();
    assert_eq!((begun.last(), begun.voters()), (at(1, 5), &[id(1)][..]));
    assert_eq!(begun.state_machine(InMemory::default()).unwrap().0, 32);
    assert!(matches!(Survivor::open(dir.path()).unwrap_err(), StartError::Disk(DiskError::NoNode { .. })));

    // A damaged snapshot is an error, unless the log still has all entries.
    drop((survivor, begun));
    for (dir, expected) in [(new, None), (old, Some(5))] {
        let mut files = std::fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap());
        let file = files.find(|it| it.file_name().to_string_lossy().starts_with("snapshot-")).unwrap().path();
        let mut bytes = std::fs::read(&file).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        std::fs::write(file, bytes).unwrap();
        let machine = Survivor::open(&dir).and_then(|it| it.state_machine(InMemory::default()));
        assert_eq!(machine.ok().map(|it| it.0), expected);
    }
}

#[tokio::test]
async fn a_group_that_is_opened_with_different_voters_gets_those_of_its_leader() {
    let (site, mut nodes) = (Site::empty(1..=3), Vec::new());
    for number in 1..=3 {
        // The snapshot for the third node follows a heartbeat.
        nodes.push(start(Options { election_ticks: 500, ..options(&site, number) }).await);
    }
    until("the links", async || {
        nodes.iter().flat_map(Host::links).filter(|link| link.connected).count() == 6
    })
    .await;
    let third = open(&nodes[2..], 6, &[1, 3, 4]).await.remove(0);
    has_voters(&third, &[1, 3, 4]).await;
    let _second = open(&nodes[1..2], 6, &[1, 2, 3]).await;
    // With this group's id, both lists give the first campaign to node 1.
    let groups = open(&nodes[..1], 6, &[1, 2, 3]).await;
    leader(&groups).await;
    count_to(&groups[0], 1).await;
    has_count(&third, 1).await;
    assert_eq!(status(&third).await.conf_state.voters, [1, 2, 3]);
}

#[tokio::test]
async fn a_released_start_forwards_a_write_with_an_id_unless_the_handle_forbids_it() {
    let (site, mut nodes) = (Site::empty(1..=2), Vec::new());
    for number in [1, 2] {
        nodes.push(builder(options(&site, number)).start(InMemory::default()).await.unwrap());
    }
    elect(&nodes).await;
    let once = raft_host::RequestId { client: 1, serial: 1 };
    assert_eq!(nodes[1].write_once(once, "+1").await, Ok(1));
    let refused = nodes[1].clone().without_forwarding().write_once(once, "+1").await;
    assert_eq!(refused, Err(WriteError::NotProposed(ProposeError::NotLeader { leader: id(1) })));
}
