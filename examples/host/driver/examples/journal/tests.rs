//! Runs the server on real files, and in simulated clusters that check its duties.

use std::fs;

use raft_driver::disk::DiskError;

use super::*;

#[cfg(feature = "simulation")]
#[test]
fn the_server_keeps_its_duties() {
    use glue::Simulated;
    let run = |seed| {
        let run = raft_sim::program::Plan::from_seed(seed).run::<Simulated>();
        run.unwrap_or_else(|finding| panic!("{}", finding.shrink::<Simulated>()))
    };
    let runs: Vec<_> = (0..5).map(run).collect();
    // A server that refuses everything would pass too.
    let counts = runs.iter().map(|it| [it.writes, it.reads, it.changes, it.snapshots, it.crashes, it.wipes]);
    assert!((0..6).all(|kind| counts.clone().any(|run| run[kind] > 0)), "{runs:?}");
}

#[test]
fn the_journal_survives_a_restart_and_a_lost_disk() -> Result<()> {
    let dir = tempfile::tempdir()?;
    Cluster::start(dir.path(), true)?.append(&["a", "b", "c", "d", "e"].map(String::from))?;
    fs::remove_dir_all(dir.path().join("2"))?;
    let mut cluster = Cluster::start(dir.path(), false)?;
    assert_eq!(cluster.append(&["f".to_owned()])?, "a\nb\nc\nd\ne\nf\n");
    assert!(cluster.0.values().all(|server| server.journal == b"a\nb\nc\nd\ne\nf\n"));
    Ok(())
}

#[test]
fn a_damaged_snapshot_is_refused_and_replaced() -> Result<()> {
    use raft_core::{Index, Storage, StorageError};
    let (dir, id) = (tempfile::tempdir()?, NodeId::try_from(1)?);
    let mut node = Cluster::start(dir.path(), true)?.0.remove(&id).unwrap().node;
    DiskStorage::compact(&mut node, b"state")?;
    let mut files = fs::read_dir(dir.path().join("1"))?.flatten();
    let path = files.find(|file| file.file_name().to_string_lossy().starts_with("snapshot-")).unwrap().path();
    let mut content = fs::read(&path)?;
    *content.last_mut().unwrap() ^= 1;
    fs::write(path, content)?;

    assert!(matches!(node.storage().read_snapshot(), Err(DiskError::Corrupt { .. })));
    let damaged = node.storage().snapshot(Index::ZERO, id);
    assert!(matches!(damaged, Err(StorageError::SnapshotTemporarilyUnavailable)));
    DiskStorage::compact(&mut node, b"state")?;
    assert_eq!(node.storage().snapshot(Index::ZERO, id)?.data, "state");
    Ok(())
}
