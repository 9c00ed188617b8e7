//! Nodes that can't use their files.

use raft_host::backup::NewCluster;
use raft_host::disk::internal::Marks;
use raft_host::{ReadError, ReadOptions};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::*;
use crate::machines::Database;

const SECOND: GroupId = GroupId(1);

fn marks(site: &Site, number: usize) -> Marks {
    Marks::of(&site.data_dir(number))
}

/// Writes until each node has a snapshot, full standing and a manifest with the group.
async fn fill<M: Kind>(site: &Site, nodes: &[Host<M>], group: GroupId) {
    for (number, node) in (1..).zip(nodes) {
        until("a snapshot", async || node.write("+1").await.is_ok() && status(node).await.first > 20).await;
        caught_up(node).await;
        until("the manifest", async || marks(site, number).manifest().contains(group)).await;
    }
}

pub(super) async fn run(site: &Site) -> Vec<Host<InMemory>> {
    let nodes = site.start_voters().await;
    fill(site, &nodes, GroupId::FIRST).await;
    nodes
}

pub(super) async fn caught_up<M: Kind>(node: &Host<M>) {
    until("the data", async || status(node).await.standing == "full" && node.read_stale(M::count) > 10).await;
}

/// Damages each file whose name has this prefix.
fn damage(site: &Site, number: usize, prefix: &str, how: fn(&Path)) {
    let files = site.files(number, prefix);
    assert!(!files.is_empty(), "{prefix}");
    files.iter().for_each(|file| how(file));
}

fn remove(path: &Path) {
    fs::remove_file(path).unwrap();
}

fn flip_last(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(path, bytes).unwrap();
}

/// Starts a node in the background, and returns once it reports that it waits for this reason.
async fn waits(mut settings: Settings, reason: &str) -> JoinHandle<Host<InMemory>> {
    let (report, mut reported) = watch::channel(String::new());
    settings.on_repair_wait(move |why| drop(report.send_replace(why.to_owned())));
    let task = tokio::spawn(async { settings.start(InMemory::default()).await.unwrap() });
    soon(reported.wait_for(|why| why.contains(reason))).await.unwrap();
    task
}

async fn cancel(task: JoinHandle<Host<InMemory>>) {
    task.abort();
    assert!(task.await.unwrap_err().is_cancelled());
}

#[tokio::test]
async fn two_damaged_nodes_of_three_keep_their_files_in_place() {
    let site = Site::new(3).await.with(electing);
    let mut nodes = run(&site).await;
    stop(nodes.drain(1..)).await;
    (2..=3).for_each(|number| damage(&site, number, "IDENTITY", flip_last));
    let reason = "has no healthy majority";
    let (second, third) = tokio::join!(waits(site.settings(2), reason), waits(site.settings(3), reason));
    assert_eq!([2, 3].map(|number| marks(&site, number).set_aside().count), [0, 0]);
    // The fault passes while the node waits.
    damage(&site, 2, "IDENTITY", flip_last);
    nodes.push(soon(second).await.unwrap());
    assert_eq!(marks(&site, 2).set_aside().count, 0);
    caught_up(&soon(third).await.unwrap()).await;
}

/// A child process has a copy of each socket while it starts.
#[tokio::test]
async fn a_child_process_does_not_keep_the_port_of_a_cancelled_start() {
    let site = Site::new(3).await.with(electing);
    site.start::<InMemory>(1).await.stop().await.unwrap();
    damage(&site, 1, "IDENTITY", flip_last);
    for _ in 0..5 {
        let waiting = waits(site.settings(1), "the repair waits").await;
        // The search through these directories delays the start.
        let path = "/x:".repeat(20_000);
        let child = std::thread::spawn(|| std::process::Command::new("missing").env("PATH", path).status());
        cancel(waiting).await;
        while !child.is_finished() {
            cancel(waits(site.settings(1), "the repair waits").await).await;
        }
    }
}

#[tokio::test]
async fn a_declared_copy_has_no_say_and_a_label_counts_once() {
    let site = Site::new(3).await.with(electing);
    let mut nodes = run(&site).await;
    stop(nodes.drain(1..)).await;
    let mut declared = site.settings(3);
    declared.restored_copy(None);
    cancel(waits(declared, "has no healthy majority").await).await;
    cancel(waits(site.settings(3), "declared a restored copy").await).await;
    nodes.push(site.start(2).await);
    for (label, count) in [("monday", 1), ("monday", 1), ("friday", 2)] {
        let node = site.start_with::<InMemory>(3, |it| it.restored_copy(Some(label))).await;
        caught_up(&node).await;
        assert_eq!(marks(&site, 3).set_aside().count, count);
        stop([node]).await;
    }
}

/// Starts a machine whose state is lost when its file is.
async fn start_on_disk(site: &Site, number: usize) -> Host<Durable> {
    let (file, place) = (site.dir.path().join(format!("db-{number}")), &site.places[number - 1]);
    let open = || {
        if fs::File::create_new(&file).is_ok() {
            *place.files.lock().unwrap() = Default::default();
        }
        Ok(Database(place.clone()))
    };
    soon(site.settings(number).start(raft_host::on_disk([file.clone()], open))).await.unwrap()
}

#[tokio::test]
async fn a_machine_on_disk_is_replaced_together_with_its_log() {
    let (site, mut nodes) = (Site::new(3).await.with(electing), Vec::new());
    for number in 1..=3 {
        nodes.push(start_on_disk(&site, number).await);
    }
    fill(&site, &nodes, GroupId::FIRST).await;
    stop(nodes.pop()).await;
    remove(&site.dir.path().join("db-3"));
    let node = start_on_disk(&site, 3).await;
    caught_up(&node).await;

    node.report_damage("a page is torn").await;
    assert!(soon(node.ended()).await.is_err() && node.needs_repair());
    let node = start_on_disk(&site, 3).await;
    caught_up(&node).await;
    assert!(site.data_dir(3).join("set-aside-2/machine/db-3").exists() && !node.needs_repair());

    stop([node]).await;
    fs::remove_dir_all(site.data_dir(3)).unwrap();
    caught_up(&start_on_disk(&site, 3).await).await;
}

#[tokio::test]
async fn a_lost_machine_of_a_second_group_is_repaired() {
    let (site, mut nodes, mut groups) = (Site::new(3).await.with(electing), Vec::new(), Vec::new());
    let open = async |node: &Host<Durable>| {
        node.group(SECOND, [1, 2, 3].map(id), Durable::at(&Place::default())).await
    };
    for number in 1..=3 {
        nodes.push(start_on_disk(&site, number).await);
        groups.push(open(&nodes[number - 1]).await.unwrap());
    }
    fill(&site, &groups, SECOND).await;
    groups.pop();
    stop(nodes.pop()).await;
    let node = start_on_disk(&site, 3).await;
    assert!(matches!(open(&node).await, Err(StartError::Machine(_))));
    assert!(soon(node.ended()).await.is_err() && node.needs_repair());
    caught_up(&open(&start_on_disk(&site, 3).await).await.unwrap()).await;
    assert_eq!(marks(&site, 3).set_aside().count, 1);
}

#[tokio::test]
async fn an_empty_node_refuses_stale_reads_and_backups_until_it_has_applied_the_data() {
    let site = Site::new(3).await.with(electing);
    stop(run(&site).await).await;
    fs::remove_dir_all(site.data_dir(3)).unwrap();
    let empty = site.start_with::<InMemory>(3, |it| it.timeout = Duration::from_millis(50)).await;
    assert_eq!(empty.read(Stale, InMemory::count).await, Err(ReadError::NoLeader));
    let refused = empty.backup(Stale, Vec::new(), |_| ()).await.unwrap_err();
    assert!(refused.to_string().contains("doesn't have the data"), "{refused}");
    let alone = site.start::<InMemory>(1).await;
    assert!(alone.read(Stale, InMemory::count).await.unwrap() > 10);
    let _second = site.start::<InMemory>(2).await;
    let patient = ReadOptions::new(Stale).deadline(deadline());
    assert!(empty.read_with(patient, InMemory::count).await.unwrap() > 10);
}

#[tokio::test]
async fn a_replaced_directory_is_repaired_but_not_beside_its_replacement() {
    let site = Site::new(3).await.with(electing);
    let mut nodes = run(&site).await;
    stop(nodes.pop()).await;
    nodes.push(site.start_twin(3).await);
    caught_up(&nodes[2]).await;
    // The change of its address also records its directory.
    until("the record", async || nodes[0].add_voter(id(3), site.addr(4)).await.is_ok()).await;
    for node in &nodes {
        until("the entry", async || node.confirm(Linearizable).await.is_ok()).await;
    }
    let late = site.start::<InMemory>(3).await;
    tokio::join!(refused(&late, 1, "runs twice"), refused(&late, 2, "runs twice"));
    assert!(!late.needs_repair());

    stop(nodes.pop()).await;
    assert!(soon(late.ended()).await.unwrap_err().contains("another data directory") && late.needs_repair());
    stop(nodes.pop()).await;
    cancel(waits(site.settings(3), "another data directory").await).await;
    let waiting = waits(site.settings(3), "another data directory").await;
    nodes.push(site.start(2).await);
    caught_up(&soon(waiting).await.unwrap()).await;
    assert_eq!(marks(&site, 3).set_aside().count, 1);
}

#[tokio::test]
async fn a_late_volume_with_a_machine_on_disk_is_repaired() {
    let (site, mut nodes) = (Site::new(3).await.with(electing), Vec::new());
    for number in 1..=3 {
        nodes.push(start_on_disk(&site, number).await);
    }
    fill(&site, &nodes, GroupId::FIRST).await;
    stop(nodes.pop()).await;
    let files = std::mem::take(&mut *site.places[2].files.lock().unwrap());
    fs::rename(site.data_dir(3), site.data_dir(4)).unwrap();
    nodes.push(start_on_disk(&site, 3).await);
    assert!(
        nodes[2].read_with(ReadOptions::new(Stale).deadline(deadline()), Durable::count).await.unwrap() > 10
    );
    let alias = site.addr(3).replace(':', ":0");
    until("the record", async || nodes[0].add_voter(id(3), alias.as_str()).await.is_ok()).await;
    stop(nodes.pop()).await;

    fs::remove_dir_all(site.data_dir(3)).unwrap();
    fs::rename(site.data_dir(4), site.data_dir(3)).unwrap();
    *site.places[2].files.lock().unwrap() = files;
    let late = start_on_disk(&site, 3).await;
    assert!(soon(late.ended()).await.is_err() && late.needs_repair());
    caught_up(&start_on_disk(&site, 3).await).await;
    assert!(site.data_dir(3).join("set-aside-1/machine/db-3").exists());
}

/// Grows a cluster from node 1, and wipes that node. Returns the others.
pub(super) async fn lose_initial_voter(site: &Site, size: usize) -> Vec<Host<InMemory>> {
    let mut nodes = vec![site.start::<InMemory>(1).await];
    for number in 2..=size {
        nodes.push(site.start(number).await);
        until("the voter", async || nodes[0].add_voter(id(number), site.addr(number)).await.is_ok()).await;
    }
    fill(site, &nodes, GroupId::FIRST).await;
    stop([nodes.remove(0)]).await;
    fs::remove_dir_all(site.data_dir(1)).unwrap();
    nodes
}

#[tokio::test]
async fn one_old_node_stops_no_established_cluster_and_two_stop_no_restored_one() {
    let site = Site::new(1).await.with(electing);
    stop(lose_initial_voter(&site, 3).await).await;
    for origin in ["bootstrap", "import", "writes"] {
        if origin == "import" {
            NewCluster::new(id(1), site.data_dir(1)).import([(GroupId::FIRST, InMemory::default())]).unwrap();
        } else {
            site.settings(1).bootstrap().await.unwrap();
        }
        let (node, mut old) = (site.start::<InMemory>(1).await, Vec::new());
        if origin == "writes" {
            node.ignore_claims().unwrap();
        }
        node.write("+1").await.unwrap();
        old.push(site.start::<InMemory>(2).await);
        refused(&old[0], 1, "different clusters").await;
        node.write("+1").await.unwrap();
        old.push(site.start::<InMemory>(3).await);
        if origin == "bootstrap" {
            assert!(soon(node.ended()).await.unwrap_err().contains("(node 2, 3)"));
        } else {
            refused(&old[1], 1, "different clusters").await;
            node.write("+1").await.unwrap();
            stop([node]).await;
        }
        stop(old).await;
        fs::remove_dir_all(site.data_dir(1)).unwrap();
    }
}

/// Runs itself again for each fault, because the supervisor ends or replaces its process.
#[tokio::test]
#[cfg(unix)]
async fn the_supervisor_restarts_after_a_lost_directory_but_not_after_a_panic() {
    const RESTARTED: i32 = 7;
    let Ok(fault) = std::env::var("TEST_FAULT") else {
        for (fault, status) in [("directory", RESTARTED), ("panic", 1)] {
            let dir = tempfile::tempdir().unwrap();
            let mut child = std::process::Command::new(std::env::current_exe().unwrap());
            child.arg("repair::the_supervisor").env("TEST_FAULT", fault).env("TMPDIR", dir.path());
            let output = child.output().unwrap();
            assert_eq!(output.status.code(), Some(status), "{output:?}");
        }
        return;
    };
    if fs::File::create_new(std::env::temp_dir().join("started")).is_err() {
        std::process::exit(RESTARTED);
    }
    // The first node knows its peer only from the log.
    let site = Site::new(1).await.with(electing);
    let [node, _peer] = [site.start::<InMemory>(1).await, site.start(2).await];
    until("the voter", async || node.add_voter(id(2), site.addr(2)).await.is_ok()).await;
    count_to(&node, 1).await;
    match fault.as_str() {
        "panic" => site.places[0].is_full.store(true, SeqCst),
        _ => fs::rename(site.data_dir(1), site.data_dir(3)).unwrap(),
    }
    tokio::join!(node.clone().supervise(), count_to(&node, u64::MAX));
}

#[tokio::test]
async fn a_node_at_an_unlisted_address_returns_after_another_machine_has_had_its_id() {
    let site = Site::new(3).await.with(electing);
    let mut nodes = site.start_voters::<InMemory>().await;
    fill(&site, &nodes, GroupId::FIRST).await;
    // Each machine's directory retires that of the one before.
    for is_twin in [true, false] {
        stop(nodes.pop()).await;
        let _ = fs::remove_dir_all(site.data_dir(3));
        nodes.push(if is_twin { site.start_twin(3).await } else { site.start(3).await });
        soon(nodes[2].ready()).await.unwrap();
        let alias = site.addr(3 + usize::from(is_twin)).replace(':', ":0");
        until("the record", async || nodes[0].add_voter(id(3), alias.as_str()).await.is_ok()).await;
    }
    stop(nodes.pop()).await;
    assert!(soon(site.start_twin(3).await.ended()).await.is_err());
    soon(site.start_twin(3).await.ready()).await.unwrap();
    assert!(site.data_dir(4).join("set-aside-1").exists());
}
