//! New clusters from backups, survivors and existing databases.

use std::fs::File;
use std::io::{self, Cursor};

use raft_host::RequestId;
use raft_host::backup::{BackupError, NewCluster, Recovery, verify};
use raft_host::disk::{Disk, WriteBatch};
use raft_proto::Entry;

use super::*;

const SECOND: GroupId = GroupId(7);
const REQUEST: RequestId = RequestId { client: 5, serial: 1, since: raft_host::Index::ZERO };

fn new_cluster(site: &Site, number: usize) -> NewCluster<'static> {
    NewCluster::new(id(number), site.data_dir(number))
}

fn files(site: &Site) -> Vec<PathBuf> {
    fs::read_dir(site.dir.path()).unwrap().map(|file| file.unwrap().path()).collect()
}

/// Starts node 1 with two groups. The second one has the last place.
async fn start<M: Kind>(site: &Site) -> [Host<M>; 2] {
    let node = site.start::<M>(1).await;
    let second = node.group(SECOND, [id(1)], M::at(&site.places[3])).await.unwrap();
    [node, second]
}

/// Counts to 30 and to 3, so that only the first group has a snapshot.
async fn fill<M: Kind>(site: &Site) -> [Host<M>; 2] {
    let hosts = start::<M>(site).await;
    for (host, count) in hosts.iter().zip([30, 3]) {
        host.write_once(REQUEST, "+1").await.unwrap();
        for _ in 1..count {
            host.write("+1").await.unwrap();
        }
    }
    hosts
}

/// Checks the counts and a repeated write, also after a restart and on a node that joins.
async fn check<M: Kind>(site: &Site, counts: [u64; 2]) {
    stop(start::<M>(site).await).await;
    assert!(!raft_host::disk::internal::Marks::of(&site.data_dir(1)).is_unstarted());
    let hosts = start::<M>(site).await;
    for (host, count) in hosts.iter().zip(counts) {
        assert_eq!(host.write_once(REQUEST, "+1").await.unwrap(), 1);
        assert_eq!(
            host.write_once(RequestId { client: 6, serial: 1, since: raft_host::Index::ZERO }, "+1")
                .await
                .unwrap(),
            count + 1
        );
    }
    let other = site.start::<M>(2).await;
    until("the new voter", async || hosts[0].add_voter(id(2), site.addr(2)).await.is_ok()).await;
    has_count(&other, counts[0] + 1).await;
    stop(hosts.into_iter().chain([other])).await;
}

async fn restore<M: Kind>() {
    let (old, new) = (Site::new(1).await, Site::empty(1..=1));
    let (hosts, path, mut groups) = (fill::<M>(&old).await, old.dir.path().join("backup"), Vec::new());
    let taken = hosts[1].backup_to_file(Linearizable, &path, |now| groups.push(now.group)).await.unwrap();
    assert!(groups == [GroupId::FIRST, SECOND] && taken.index().unwrap().get() > 30, "{taken}");
    let again = hosts[0].backup_to_file(Linearizable, &path, |_| ()).await.unwrap_err();
    assert!(again.to_string().contains("exists"), "{again}");
    assert!(
        hosts[0].backup(Linearizable, Cursor::new([0; 100]), |_| ()).await.is_err(),
        "the output is full"
    );
    stop(hosts).await;

    let bytes = fs::read(path).unwrap();
    let truncated = new_cluster(&new, 1).restore(&bytes[..bytes.len() - 1]);
    assert!(matches!(truncated, Err(BackupError::Invalid(_))) && files(&new).is_empty());
    for number in [1, 3] {
        assert_eq!(new_cluster(&new, number).restore(&bytes[..]).unwrap(), taken);
    }
    let refusal = new.try_start::<M>(3).await.unwrap_err();
    assert!(refusal.to_string().contains("only one node may restore"), "{refusal}");
    check::<M>(&new, [30, 3]).await;
    let mixed = Recovery::read([old.data_dir(1), new.data_dir(1)]).unwrap_err();
    assert!(mixed.to_string().contains("different clusters"), "{mixed}");
}

#[tokio::test]
async fn a_backup_begins_one_cluster_with_all_groups_and_clients() {
    tokio::join!(restore::<InMemory>(), restore::<Durable>());
}

#[tokio::test]
async fn no_group_is_left_out_silently() {
    let (old, new) = (Site::new(1).await, Site::empty(1..=1));
    let hosts = fill::<InMemory>(&old).await;
    until("the list", async || hosts[0].groups().await.unwrap().contains(SECOND)).await;
    let (path, mut parts) = (old.dir.path().join("part"), Vec::new());
    for group in [SECOND, GroupId::FIRST] {
        hosts[0].backup_groups(&[group], Linearizable, File::create(&path).unwrap(), |_| ()).await.unwrap();
        parts.push(fs::read(&path).unwrap());
    }
    let lacks =
        |error| assert!(matches!(&error, BackupError::MissingGroups(it) if *it == [SECOND]), "{error}");
    let other = old.start::<InMemory>(2).await;
    until("the new voter", async || hosts[0].add_voter(id(2), old.addr(2)).await.is_ok()).await;
    lacks(other.backup(Linearizable, io::sink(), |_| ()).await.unwrap_err());
    stop(hosts.into_iter().chain([other])).await;
    let recovery = Recovery::read([old.data_dir(2)]).unwrap();
    assert_eq!(recovery.missing_groups(), [SECOND]);
    lacks(new_cluster(&new, 1).recover(&recovery, survivor::<InMemory>(&old)).unwrap_err());
    lacks(new_cluster(&new, 1).restore(&parts[1][..]).unwrap_err());
    new_cluster(&new, 3).allow_missing_groups(true).restore(&parts[1][..]).unwrap();
    new_cluster(&new, 1).restore(&parts.concat()[..]).unwrap();
    check::<InMemory>(&new, [30, 3]).await;
}

fn survivor<M: Kind>(site: &Site) -> impl Fn(&Path, GroupId) -> io::Result<M> {
    |_, group| Ok(M::at(&site.places[if group == SECOND { 3 } else { 0 }]))
}

async fn recover<M: Kind>() {
    let (old, new) = (Site::new(1).await, Site::empty(1..=1));
    stop(fill::<M>(&old).await).await;
    // The machines return to their last sync, and the log gets an entry after its commit index.
    old.places.iter().for_each(|place| place.files.lock().unwrap().clone_from(&place.synced.lock().unwrap()));
    let (mut disk, _) = Disk::open_existing(old.data_dir(1)).unwrap();
    let entry =
        Entry::normal(disk.reader.initial_state().0.term, disk.reader.last_index().next(), "+1".into());
    disk.writer.write(&[WriteBatch { entries: vec![entry].into(), ..WriteBatch::default() }], true).unwrap();
    drop(disk);

    let recovery = Recovery::read([old.data_dir(1)]).unwrap();
    new_cluster(&new, 3).recover(&recovery, survivor::<M>(&old)).unwrap();
    assert!(old.places.iter().all(|place| *place.files.lock().unwrap() == *place.synced.lock().unwrap()));
    // That directory has snapshots which no machine has installed.
    new_cluster(&new, 1).recover(&Recovery::read([new.data_dir(3)]).unwrap(), survivor::<M>(&new)).unwrap();
    check::<M>(&new, [31, 3]).await;
}

#[tokio::test]
async fn a_recovery_has_everything_in_the_logs_of_all_groups() {
    tokio::join!(recover::<InMemory>(), recover::<Durable>());
}

#[tokio::test]
async fn the_files_of_another_machine_are_neither_recovered_nor_replaced() {
    let (old, other, mut new) = (Site::new(1).await, Site::new(1).await, Site::empty(1..=1));
    let (own, others) = tokio::join!(fill::<Durable>(&old), fill::<Durable>(&other));
    for _ in 0..10 {
        own[0].write("+1").await.unwrap();
    }
    stop(own.into_iter().chain(others)).await;
    let recovery = Recovery::read([old.data_dir(1)]).unwrap();
    let error = new_cluster(&new, 1).recover(&recovery, survivor::<Durable>(&other)).unwrap_err();
    assert!(error.to_string().contains("another cluster") && files(&new).is_empty(), "{error}");
    new_cluster(&new, 1).recover(&recovery, survivor::<Durable>(&old)).unwrap();
    let refusal = new.settings(1).start(Durable::source(&other.places[0])).await.unwrap_err();
    assert!(matches!(&refusal, StartError::Options(why) if why.contains("other data")), "{refusal}");
    new.places[0].is_full.store(true, SeqCst);
    assert!(new.try_start::<Durable>(1).await.is_err());
    // The survivor's own files may stay in place.
    new.places = old.places.clone();
    check::<Durable>(&new, [40, 3]).await;

    let recovery = Recovery::read([new.data_dir(1)]).unwrap();
    let error =
        new_cluster(&new, 3).recover(&recovery, |_, _| Ok(Durable::at(&Place::default()))).unwrap_err();
    assert!(error.to_string().contains("lost or outdated"), "{error}");
}

async fn import<M: Kind>(machine: M) {
    let site = Site::empty(1..=1);
    new_cluster(&site, 1).import([(GroupId::FIRST, machine)]).unwrap();
    let nodes = [site.start::<M>(1).await, site.start(2).await];
    assert_eq!(nodes[0].write("+1").await.unwrap(), 42);
    until("the new voter", async || nodes[0].add_voter(id(2), site.addr(2)).await.is_ok()).await;
    has_count(&nodes[1], 42).await;
    stop(nodes).await;
}

#[tokio::test]
async fn an_imported_state_reaches_the_nodes_that_join() {
    let place = Place::default();
    place.files.lock().unwrap().0 = 41;
    tokio::join!(import(Counter::<2>(41, Place::default())), import(Durable::at(&place)));
}

#[tokio::test]
async fn a_slow_backup_delays_no_write_and_a_cancelled_one_leaves_no_file() {
    let site = Site::new(1).await;
    let (node, path) = (site.start::<Durable>(1).await, site.dir.path().join("backup"));
    site.places[0].sending.set_closed(true);
    let (host, to) = (node.clone(), path.clone());
    let slow = tokio::spawn(async move { host.backup_to_file(Linearizable, to, |_| ()).await });
    until("the backup", async || site.places[0].sending.waiting() == 1).await;
    soon(node.write("+1")).await.unwrap();
    let second = node.backup_to_file(Linearizable, &path, |_| ()).await.unwrap_err();
    assert!(second.to_string().contains("another backup"), "{second}");
    slow.abort();
    assert!(slow.await.is_err());
    site.places[0].sending.set_closed(false);
    until("the removal", async || files(&site) == [site.data_dir(1)]).await;
    let taken = node.backup_to_file(Linearizable, &path, |_| ()).await.unwrap();
    assert_eq!(verify(File::open(path).unwrap(), |_| ()).unwrap(), taken);
    stop([node]).await;
}

/// Each sample is a backup of `fill::<InMemory>`. Keep them unchanged, and add one for each release.
#[tokio::test]
async fn a_stored_backup_of_each_format_is_restored() {
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/backups").read_dir().unwrap();
    let samples: Vec<_> = samples.map(|sample| File::open(sample.unwrap().path()).unwrap()).collect();
    assert!(!samples.is_empty());
    for sample in samples {
        let site = Site::empty(1..=1);
        new_cluster(&site, 1).restore(sample).unwrap();
        check::<InMemory>(&site, [30, 3]).await;
    }
}

#[test]
fn reading_a_survivor_reports_progress() {
    let (site, mut reports) = (Site::empty(1..=1), Vec::new());
    // Each snapshot has 1 MiB.
    let machines = (0..17).map(|group| (GroupId(group), Durable::at(&Place::default())));
    new_cluster(&site, 1).import(machines).unwrap();
    Recovery::read_with([site.data_dir(1)], |now| reports.push((now.group.0, now.bytes >> 20))).unwrap();
    assert!(matches!(reports[..], [(0, 16), .., (16, 17..)]), "{reports:?}");
}
