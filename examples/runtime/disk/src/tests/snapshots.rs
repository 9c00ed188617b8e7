//! Creates, sends, receives and installs snapshot files, and checks that corrupt ones are rejected.

use std::io::Read;

use super::harm::Harm;
use super::*;
use crate::snapshot::SnapshotError;

/// A state that is longer than any buffer, and whose length isn't a multiple of a buffer's.
fn long_state() -> Vec<u8> {
    (0..100_123_u32).flat_map(|n| n.wrapping_mul(2_654_435_761).to_le_bytes()).collect()
}

fn snapshot_files(dir: &Path) -> Vec<String> {
    let names = fs::read_dir(dir).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<_> = names.filter(|name| name.starts_with("snapshot-")).collect();
    names.sort();
    names
}

fn read_state(store: &SnapshotStore, descriptor: &SnapshotDescriptor) -> io::Result<Vec<u8>> {
    let mut state = Vec::new();
    let mut file = store.open(descriptor).map_err(io::Error::other)?;
    file.read_to_end(&mut state).map(|_| state)
}

#[test]
fn states_of_any_length_can_be_read_back() {
    let (_dir, disk) = written(&[]);
    let chunk = 64 << 10;
    for len in [0, 1, chunk - 1, chunk, chunk + 1, 3 * chunk] {
        let state = &long_state()[..len];
        let snapshot = make_snapshot(&disk.snapshots, at(1, 1), state);
        let descriptor = SnapshotDescriptor::of(&snapshot).unwrap();
        assert_eq!(read_state(&disk.snapshots, &descriptor).unwrap(), state);
    }
}

#[test]
fn unfinished_snapshots_are_removed() {
    let (dir, disk) = written(&[]);
    let snapshot = make_snapshot(&disk.snapshots, at(1, 1), b"whole");
    let descriptor = SnapshotDescriptor::of(&snapshot).unwrap();
    let before = snapshot_files(dir.path());

    let mut writer = disk.snapshots.create(metadata(at(1, 2)), Bytes::new()).unwrap();
    writer.write_all(&long_state()).unwrap();
    let mut receiver = disk.snapshots.receive(descriptor).unwrap();
    receiver.push(b"RKV").unwrap();
    assert_eq!(receiver.received(), 3);
    assert_eq!(snapshot_files(dir.path()).len(), before.len() + 2);
    drop((writer, receiver));
    assert_eq!(snapshot_files(dir.path()), before);
}

#[test]
fn a_received_file_that_does_not_match_its_descriptor_is_rejected() {
    let (dir, disk) = written(&[]);
    let snapshot = make_snapshot(&disk.snapshots, at(1, 1), &long_state()[..1000]);
    let descriptor = SnapshotDescriptor::of(&snapshot).unwrap();
    let name = snapshot_files(dir.path()).remove(0);
    let whole = fs::read(dir.path().join(name)).unwrap();
    let receive = |descriptor: SnapshotDescriptor, bytes: &[u8]| {
        let mut receiver = disk.snapshots.receive(descriptor)?;
        receiver.push(bytes)?;
        receiver.finish()
    };
    receive(descriptor, &whole).unwrap();

    let damaged = |result| assert!(matches!(result, Err(SnapshotError::Damaged(_))), "{result:?}");
    damaged(receive(descriptor, &whole[..whole.len() - 1]));
    damaged(receive(descriptor, &[&whole[..], b"!"].concat()));
    for at in 0..whole.len() {
        let mut flipped = whole.clone();
        flipped[at] ^= 1;
        damaged(receive(descriptor, &flipped));
    }
    // The digest is correct, but the bytes aren't a snapshot.
    let nonsense = vec![7; 100];
    let digest = xxhash_rust::xxh3::xxh3_64(&nonsense);
    damaged(receive(SnapshotDescriptor { size: 100, digest, ..descriptor }, &nonsense));
    // The file is a snapshot of another position.
    damaged(receive(SnapshotDescriptor { index: index(9), ..descriptor }, &whole));
    assert_eq!(snapshot_files(dir.path()).len(), 1);
}

/// A reader never receives data from a corrupt chunk.
#[test]
fn a_corrupt_chunk_is_detected_when_it_is_read() {
    let (dir, disk) = written(&[]);
    let snapshot = make_snapshot(&disk.snapshots, at(1, 1), &long_state());
    let descriptor = SnapshotDescriptor::of(&snapshot).unwrap();
    let path = dir.path().join(snapshot_files(dir.path()).remove(0));
    Harm::FlippedBit.apply(&path, 300_000);
    let mut seen = Vec::new();
    let error = disk.snapshots.open(&descriptor).unwrap().read_to_end(&mut seen).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    assert!(seen.len() <= 300_000 && long_state().starts_with(&seen));

    let mut reader = disk.snapshots.send(&descriptor).unwrap();
    assert_eq!(reader.next_chunk(7).unwrap().unwrap(), "RKVSNAP");
    let sent = std::iter::from_fn(|| reader.next_chunk(1 << 20).transpose()).last();
    assert!(matches!(sent, Some(Err(SnapshotError::Damaged(_)))), "{sent:?}");
}

/// An intact file is rejected if its digest isn't the recorded one.
#[test]
fn another_snapshot_of_the_same_position_is_rejected() {
    let (dir, disk) = written(&[]);
    let one = SnapshotDescriptor::of(&make_snapshot(&disk.snapshots, at(1, 1), b"one")).unwrap();
    let name_of_one = snapshot_files(dir.path()).remove(0);
    make_snapshot(&disk.snapshots, at(1, 1), b"two");
    let name_of_two = snapshot_files(dir.path()).into_iter().find(|name| *name != name_of_one).unwrap();
    fs::copy(dir.path().join(name_of_two), dir.path().join(name_of_one)).unwrap();
    assert_eq!(read_state(&disk.snapshots, &one).unwrap_err().kind(), io::ErrorKind::InvalidData);
}

#[test]
fn only_the_latest_snapshot_is_kept() {
    let (dir, mut disk) = written(&[appended(1, 1..=30, 30)]);
    let [first, second] = [10, 20].map(|n| make_snapshot(&disk.snapshots, at(1, n), b"state"));
    disk.writer.record_snapshot(GroupId::FIRST, &second, None).unwrap();
    assert_eq!(snapshot_files(dir.path()).len(), 1);
    let gone = SnapshotDescriptor::of(&first).unwrap();
    assert!(matches!(disk.snapshots.open(&gone), Err(SnapshotError::Gone)) && !disk.snapshots.has(&gone));

    // Recording an outdated snapshot isn't an error, and removes its file.
    let late = make_snapshot(&disk.snapshots, at(1, 15), b"state");
    disk.writer.record_snapshot(GroupId::FIRST, &late, None).unwrap();
    assert_eq!(disk.reader.latest_snapshot(), Some(second.clone()));
    assert_eq!(snapshot_files(dir.path()).len(), 1);

    // A snapshot that was received but never installed is removed at the next start.
    make_snapshot(&disk.snapshots, at(1, 29), b"state");
    for name in ["snapshot-7.tmp", "RESERVE.tmp", "snapshot-0-9-1-0123456789abcdef.copy"] {
        fs::write(dir.path().join(name), "unfinished").unwrap();
    }
    drop(disk);
    let disk = open(dir.path()).unwrap();
    let exists = |name| dir.path().join(name).exists();
    assert!(!exists("snapshot-7.tmp") && !exists("RESERVE.tmp"));
    assert!(exists("snapshot-0-9-1-0123456789abcdef.copy"), "a file of the operator");
    assert_eq!(snapshot_files(dir.path()).len(), 2);
    assert_eq!(disk.reader.snapshot(index(20), id(2)).unwrap(), second);
    assert_eq!(disk.reader.applied_at_start(), index(20));
}

#[test]
fn a_missing_snapshot_is_requested_once() {
    let (_dir, disk) = written(&[]);
    assert_eq!(disk.reader.wanted_snapshot(), None);
    assert!(matches!(disk.reader.snapshot(index(5), id(2)), Err(ReadError::NoSnapshot)));
    assert_eq!(disk.reader.wanted_snapshot(), Some(index(5)));
    assert_eq!(disk.reader.wanted_snapshot(), None);
}

#[test]
fn a_snapshot_outside_the_log_or_without_its_file_is_rejected() {
    let (dir, mut disk) = written(&[appended(2, 1..=9, 9)]);
    for position in [at(1, 5), at(2, 12)] {
        let snapshot = make_snapshot(&disk.snapshots, position, b"state");
        let error = disk.writer.record_snapshot(GroupId::FIRST, &snapshot, None).unwrap_err();
        assert!(
            matches!(error, DiskError::Refused(WriteRefusal::SnapshotNotInLog(p)) if p == position),
            "{error}"
        );
    }
    let there = make_snapshot(&disk.snapshots, at(2, 20), b"state");
    for name in snapshot_files(dir.path()) {
        fs::remove_file(dir.path().join(name)).unwrap();
    }
    let batch = WriteBatch { snapshot: Some(there), ..WriteBatch::default() };
    let error = disk.writer.write(&[batch], true).unwrap_err();
    assert!(
        matches!(error, DiskError::Refused(WriteRefusal::SnapshotMissing(p)) if p == at(2, 20)),
        "{error}"
    );
}

#[test]
fn a_directory_with_a_missing_or_corrupt_snapshot_is_rejected() {
    let (dir, mut disk) = written(&[appended(2, 1..=9, 9)]);
    compact(&mut disk, GroupId::FIRST, at(2, 9));
    drop(disk);
    let path = dir.path().join(snapshot_files(dir.path()).remove(0));
    let last = fs::read(&path).unwrap().len() - 1;
    for (harm, at) in [(Harm::Truncated, last), (Harm::Zeros, 0), (Harm::Missing, 0)] {
        let error = open(harm.apply_to_copy(&path, at).path()).unwrap_err();
        assert!(matches!(error, DiskError::Corrupt { what: Corruption::Snapshot(_), .. }), "{error}");
    }
    open(dir.path()).unwrap();
}

#[test]
fn a_snapshot_raises_a_lower_commit_index() {
    let (dir, mut disk) = written(&[appended(2, 1..=9, 3)]);
    compact(&mut disk, GroupId::FIRST, at(2, 8));
    let late = voted(hard_state(3, 5));
    disk.writer.write(&[late], true).unwrap();
    drop(disk);
    assert_eq!(open(dir.path()).unwrap().reader.initial_state().0, hard_state(3, 8));
}

/// The leader's snapshot arrives while the node still writes its own, which is older.
#[test]
fn an_own_snapshot_may_be_overtaken_by_a_received_one() {
    let (_dir, mut disk) = written(&[appended(1, 1..=30, 30)]);
    let [own, received] = [25, 40].map(|index| make_snapshot(&disk.snapshots, at(1, index), b"state"));
    let batch = WriteBatch { snapshot: Some(received.clone()), ..voted(hard_state(1, 40)) };
    disk.writer.write(&[batch], true).unwrap();
    disk.writer.record_snapshot(GroupId::FIRST, &own, None).unwrap();
    assert_eq!(disk.reader.latest_snapshot(), Some(received));
}

/// The new file may have other bytes, for example because the state is written in another order.
#[test]
fn a_new_snapshot_replaces_a_damaged_one_of_the_same_position() {
    let (_dir, mut disk) = written(&[appended(1, 1..=30, 30)]);
    compact(&mut disk, GroupId::FIRST, at(1, 30));
    let new = make_snapshot(&disk.snapshots, at(1, 30), b"taste");
    disk.writer.record_snapshot(GroupId::FIRST, &new, None).unwrap();
    assert_eq!(disk.reader.latest_snapshot(), Some(new.clone()));
    assert!(disk.snapshots.has(&SnapshotDescriptor::of(&new).unwrap()));
}

#[test]
fn an_outdated_snapshot_leaves_the_replacement_of_the_latest_one_in_place() {
    let (dir, mut disk) = written(&[appended(1, 1..=2, 2)]);
    compact(&mut disk, GroupId::FIRST, at(1, 2));
    for snapshot in [1, 2].map(|index| make_snapshot(&disk.snapshots, at(1, index), b"another")) {
        disk.writer.record_snapshot(GroupId::FIRST, &snapshot, None).unwrap();
    }
    assert_eq!(snapshot_files(dir.path()).len(), 1);
}
