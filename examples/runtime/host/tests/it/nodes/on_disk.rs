//! A state machine that keeps its own files.

use raft_host::{CatchUp, WriteOptions};

use super::*;
use crate::machines::{Files, PADDING};

/// Returns the size of the snapshot files in a node's data directory.
fn snapshot_bytes(site: &Site, number: usize) -> u64 {
    site.files(number, "snapshot-")
        .iter()
        .filter_map(|file| file.metadata().ok())
        .map(|file| file.len())
        .sum()
}

/// Runs a single node until it has counted so far, one write at a time.
async fn count(site: &Site, counts: std::ops::RangeInclusive<u64>) -> Host<Durable> {
    let node = site.run::<Durable>().await.remove(0);
    for count in counts {
        assert_eq!(node.write("+1").await, Ok(count));
    }
    node
}

/// Like [`count`], and waits until the log is cut.
async fn count_and_cut(site: &Site) -> Host<Durable> {
    let node = count(site, 1..=50).await;
    until("a cut", async || status(&node).await.first > 10).await;
    node
}

fn set_files(site: &Site, files: Files) -> Files {
    std::mem::replace(&mut site.places[0].files.lock().unwrap(), files)
}

async fn refusal(site: &Site) -> String {
    let error = site.try_start::<Durable>(1).await.unwrap_err();
    assert!(matches!(error, StartError::Machine(_)), "{error}");
    assert!(error.to_string().contains("start the node again"), "{error}");
    error.to_string()
}

#[tokio::test]
async fn a_restart_applies_each_command_once_and_the_log_is_cut_without_a_copy() {
    let site = Site::new(1).await;
    stop([count_and_cut(&site).await]).await;
    stop([count(&site, 51..=55).await]).await;
    // A power failure undoes everything after the last sync.
    let synced = site.places[0].synced.lock().unwrap().clone();
    set_files(&site, synced);
    stop([count(&site, 56..=56).await]).await;
    assert!(site.places[0].snapshots.load(SeqCst) == 0 && snapshot_bytes(&site, 1) < 1_000);

    let error = site.try_start::<InMemory>(1).await.unwrap_err();
    assert!(error.to_string().contains("a state machine that keeps its own files"), "{error}");
}

#[tokio::test]
async fn lost_files_are_rebuilt_while_the_log_is_complete() {
    let site = Site::new(1).await;
    stop([count(&site, 1..=5).await]).await;
    set_files(&site, Files::default());
    stop([count(&site, 6..=6).await]).await;
}

#[tokio::test]
async fn files_and_a_log_that_do_not_belong_together_are_refused() {
    let (site, other) = (Site::new(1).await, Site::new(1).await);
    stop([count_and_cut(&site).await, count_and_cut(&other).await]).await;
    let own = set_files(&site, Files::default());
    assert!(refusal(&site).await.contains("files are lost or outdated"));
    set_files(&site, set_files(&other, Files::default()));
    assert!(refusal(&site).await.contains("belong to another node"));
    set_files(&site, own);
    stop([count(&site, 51..=51).await]).await;
    fs::remove_dir_all(site.data_dir(1)).unwrap();
    assert!(refusal(&site).await.contains("a data directory that was lost"));
}

#[tokio::test]
async fn an_error_ends_the_node_and_loses_nothing() {
    let site = Site::new(1).await;
    let node = count(&site, 1..=2).await;
    site.places[0].is_full.store(true, SeqCst);
    assert!(matches!(node.write("+1").await, Err(WriteError::Unknown(_))));
    let reason = soon(node.ended()).await.unwrap_err();
    let entry = node.applied_index().next();
    assert_eq!(
        reason,
        format!("the state machine failed to apply commands: the database is full (entry {entry})")
    );
    assert!(node.read(Stale, Durable::count).await.is_err());
    assert!(node.backup(Stale, Vec::new(), |_| ()).await.is_err());
    drop(node);
    site.places[0].is_full.store(false, SeqCst);
    stop([count(&site, 4..=4).await]).await;
}

#[tokio::test]
async fn a_machine_that_drops_its_records_acknowledges_nothing() {
    let site = Site::new(1).await;
    site.places[0].drops_records.store(true, SeqCst);
    let node = site.run::<Durable>().await.remove(0);
    assert!(matches!(node.write("+1").await, Err(WriteError::Unknown(_))));
    assert!(soon(node.ended()).await.unwrap_err().contains("`records` doesn't return the records"));
}

#[tokio::test]
async fn a_new_node_is_awaited_while_it_receives_and_installs_a_stream() {
    let site = Site::new(1).await.with(steady);
    // Each of the two steps takes longer than this.
    let timeout = Duration::from_secs(2);
    let patient = || WriteOptions::new().deadline(deadline());
    let leader = site.start_with::<Durable>(1, |it| it.timeout = timeout).await;
    elect(std::slice::from_ref(&leader)).await;
    let mut writes = 0;
    while status(&leader).await.first < 10 {
        writes = leader.write_with("+1", patient()).await.unwrap().output;
    }
    let new = site.start::<Durable>(2).await;
    let gates = [&site.places[0].sending, &site.places[1].installing];
    gates.iter().for_each(|gate| gate.set_closed(true));
    let mut since = [None; 2];
    let mut report = |now: &CatchUp| {
        let step = usize::from(now.is_installing);
        if now.is_installing || now.snapshot_bytes == Some(PADDING) {
            let is_long = since[step].get_or_insert_with(Instant::now).elapsed() > timeout;
            gates[step].set_closed(!is_long);
        }
    };
    loop {
        let added = leader.set_member_with(site.member(2, true), &mut report).await;
        // A busy machine can exceed the timeout before the transfer begins, or after its end.
        assert!(added.is_ok() || gates.iter().all(|gate| gate.waiting() == 0), "{added:?}");
        writes += 1;
        assert_eq!(leader.write_with("+1", patient()).await.unwrap().output, writes);
        if added.is_ok() {
            break;
        }
    }
    assert!(since.iter().all(Option::is_some));
    assert_eq!(new.write("+1").await, Ok(writes + 1));
    until("the copy is gone", async || snapshot_bytes(&site, 2) < 1_000).await;
    assert!(snapshot_bytes(&site, 1) < 1_000 && site.places[1].snapshots.load(SeqCst) == 0);
    stop([leader, new]).await;
}

#[tokio::test]
async fn an_interrupted_installation_is_repeated_at_the_next_start() {
    let site = Site::new(1).await;
    let leader = count_and_cut(&site).await;
    site.places[1].is_full.store(true, SeqCst);
    let new = site.start::<Durable>(2).await;
    leader.set_member_with(site.member(2, false), |_| ()).await.unwrap();
    let reason = soon(new.ended()).await.unwrap_err();
    assert_eq!(reason, "the state machine failed to restore a snapshot: the database is full");
    drop(new);
    stop([leader]).await;
    site.places[1].is_full.store(false, SeqCst);
    let new = site.start::<Durable>(2).await;
    assert_eq!(new.read_stale(Durable::count), 50);
    until("the copy is gone", async || snapshot_bytes(&site, 2) < 1_000).await;
    stop([new]).await;
    stop([site.start::<Durable>(2).await]).await;
}
