//! Runs the server on real files, and in simulated clusters that check its duties.

use std::fs;
use std::io::{self, Read};

use raft_disk::DiskError;
use raft_example_journal::glue;

use super::*;

fn new_cluster(dir: &Path) -> Result<Cluster> {
    Cluster::bootstrap(dir)?;
    Cluster::start(dir)
}

#[test]
fn the_server_keeps_its_duties() {
    let it = raft_kit::test::<glue::Simulated>(0..20);
    // A server that refuses everything would pass too.
    assert!(![it.writes, it.reads, it.changes, it.snapshots, it.crashes, it.wipes].contains(&0), "{it:?}");
}

#[test]
fn the_journal_survives_a_restart_and_a_lost_disk() -> Result<()> {
    let dir = tempfile::tempdir()?;
    new_cluster(dir.path())?.append(&["a", "b", "c", "d", "e"].map(String::from))?;
    fs::remove_dir_all(dir.path().join("2"))?;
    let mut cluster = Cluster::start(dir.path())?;
    assert_eq!(cluster.append(&["f".to_owned()])?, "a\nb\nc\nd\ne\nf\n");
    for id in cluster.0.keys() {
        assert_eq!(fs::read_to_string(dir.path().join(format!("{id}/journal")))?, "a\nb\nc\nd\ne\nf\n");
    }
    Ok(())
}

/// Flips a bit in the middle of the file whose name has this prefix.
fn damage(dir: &Path, prefix: &str) -> Result<()> {
    let mut files = fs::read_dir(dir)?.flatten();
    let path = files.find(|file| file.file_name().to_string_lossy().starts_with(prefix)).unwrap().path();
    let mut content = fs::read(&path)?;
    let middle = content.len() / 2;
    content[middle] ^= 1;
    Ok(fs::write(path, content)?)
}

#[test]
fn a_leader_replaces_its_damaged_snapshot_for_a_wiped_node() -> Result<()> {
    let (dir, word) = (tempfile::tempdir()?, "a".repeat(1_000));
    let mut cluster = new_cluster(dir.path())?;
    let journal = cluster.append(&[word])?;
    let leader = cluster.leader()?;
    // After these, the snapshot is at the end of the log.
    while cluster.0[&leader].node.storage().snapshot_index() < cluster.0[&leader].node.applied_index() {
        cluster.deliver(leader, Input::Write(1, "".into()))?;
    }
    damage(&dir.path().join(leader.to_string()), "snapshot-")?;

    let wiped = NodeId::try_from(leader.get() % 3 + 1)?;
    let wiped_dir = dir.path().join(wiped.to_string());
    cluster.0.remove(&wiped);
    fs::remove_dir_all(&wiped_dir)?;
    cluster.0.insert(wiped, start(&wiped_dir, wiped)?);
    assert_eq!(cluster.leader()?, leader);
    assert_eq!(fs::read_to_string(wiped_dir.join("journal"))?, journal);
    assert_eq!(cluster.0[&leader].node.storage().read_snapshot()?.unwrap().data, journal);
    Ok(())
}

/// Set `JOURNAL_MIB` for another size of the state.
#[test]
fn a_wiped_node_recovers_a_state_that_is_larger_than_the_memory_it_takes() -> Result<()> {
    let size = std::env::var("JOURNAL_MIB").map_or(Ok(24), |it| it.parse::<u64>())? << 20;
    let dir = tempfile::tempdir()?;
    let mut cluster = new_cluster(dir.path())?;
    let leader = cluster.leader()?;
    let wiped = NodeId::try_from(leader.get() % 3 + 1)?;
    let wiped_dir = dir.path().join(wiped.to_string());
    cluster.0.remove(&wiped);
    fs::remove_dir_all(&wiped_dir)?;
    let server = cluster.0.get_mut(&leader).unwrap();
    server.journal.append(io::repeat(b'x').take(size))?;

    // The leader takes its snapshot and sends it, and the node stores and restores it, all on this thread.
    let memory = allocation_counter::measure(|| {
        for request in 1..=SNAPSHOT_EVERY {
            cluster.deliver(leader, Input::Write(request, "".into())).unwrap();
        }
        cluster.0.insert(wiped, start(&wiped_dir, wiped).unwrap());
        cluster.leader().unwrap();
    });
    assert_eq!((cluster.0[&wiped].journal.len, fs::metadata(wiped_dir.join("journal"))?.len()), (size, size));
    assert!(memory.bytes_max < 8 << 20, "{memory:?}");
    Ok(())
}

#[test]
fn a_forgotten_bootstrap_can_be_added_but_not_changed() -> Result<()> {
    let (dir, id) = (tempfile::tempdir()?, NodeId::try_from(1)?);
    assert!(Cluster::start(dir.path()).is_err());
    assert_eq!(new_cluster(dir.path())?.append(&["a".to_owned()])?, "a\n");
    let refusal = bootstrap(&dir.path().join("1"), id, &[id]).unwrap_err();
    assert!(matches!(refusal.downcast_ref(), Some(DiskError::AlreadyBootstrapped { .. })), "{refusal}");
    assert_eq!(start(&dir.path().join("1"), id)?.node.inspect().conf_state().voters.len(), 3);
    Ok(())
}

#[test]
fn a_leader_learns_that_a_peer_is_unreachable() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut cluster = new_cluster(dir.path())?;
    let leader = cluster.leader()?;
    cluster.deliver(leader, Input::Write(1, "a".into()))?;
    let peer = NodeId::try_from(leader.get() % 3 + 1)?;
    cluster.0.remove(&peer);
    cluster.deliver(leader, Input::Write(2, "b".into()))?;
    let progress = cluster.0[&leader].node.inspect().peer(peer).ok_or("the peer is unknown")?;
    assert_eq!(progress.state, raft_core::PeerState::Probe);
    Ok(())
}

#[test]
fn requests_to_a_partitioned_leader_end() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut cluster = new_cluster(dir.path())?;
    let (leader, change) = (cluster.leader()?, ConfChangeV2::add_learner(NodeId::try_from(5)?));
    let (server, mut replies) = (cluster.0.get_mut(&leader).unwrap(), Vec::new());
    let requests = [Input::Change(1, change.clone()), Input::Change(2, change), Input::Write(3, "a".into())];
    for input in requests.into_iter().chain((0..250).map(|_| Input::Tick)) {
        server.handle(input)?;
        server.work(|output| replies.extend(Some(output).filter(|it| !matches!(it, Output::Send(_)))))?;
    }
    assert!(matches!(replies[..], [Output::Failed(2), Output::Unknown(1), Output::Unknown(3)]));
    Ok(())
}
