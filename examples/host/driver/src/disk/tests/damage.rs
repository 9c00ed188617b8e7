//! Damages the files of running and of stopped nodes.

use std::fs;
use std::io::Write;
use std::path::PathBuf;

use raft_proto::SnapshotMetadata;

use super::*;

const OTHER: GroupId = GroupId(7);

/// Creates a directory, in memory if possible, because these tests sync thousands of times.
pub(super) fn scratch() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}

pub(super) fn options() -> Options {
    Options { log_file_bytes: FILE_BYTES, cache_bytes: 0, keep_entries: 4, ..Options::default() }
}

pub(super) fn snapshot(disk: &Disk, group: GroupId, at: LogPosition, book: Bytes) -> Snapshot {
    let metadata = SnapshotMetadata { index: at.index, term: at.term, ..Default::default() };
    let mut file = disk.snapshots.group(group).create(metadata, book).unwrap();
    file.write_all(b"the state").unwrap();
    file.finish().unwrap()
}

fn compact(disk: &mut Disk, group: GroupId, index: Index) {
    let snapshot = snapshot(disk, group, LogPosition::new(Term::new(1), index), Bytes::new());
    disk.writer.record_snapshot(group, &snapshot, None).unwrap();
}

pub(super) fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
    paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

/// Returns the length without the zeros at the end, rounded up by less than 64 bytes.
fn used(content: &[u8]) -> usize {
    content.chunks(64).rposition(|chunk| chunk != [0; 64]).map_or(0, |at| at * 64 + 64).min(content.len())
}

/// Flips a bit in each copy of an entry.
pub(super) fn rot(dir: &Path, index: u64, term: u64) {
    let (text, mut found) = (format!(" {index} of {term} {index} of"), false);
    for (path, mut content) in contents(dir) {
        if let Some(at) = content[..used(&content)].windows(text.len()).position(|it| it == text.as_bytes()) {
            content[at] ^= 1;
            fs::write(path, content).unwrap();
            found = true;
        }
    }
    assert!(found, "{text}");
}

/// Flips a bit of any file, overwrites a part of it, truncates it, or deletes it.
pub(super) fn spoil(dir: &Path, random: &mut Rng) {
    let files =
        contents(dir).into_iter().filter(|(path, content)| !path.ends_with("LOCK") && used(content) > 0);
    let Some((path, mut content)) = random.choice(files.collect::<Vec<_>>()) else { return };
    let at = random.usize(..used(&content));
    match random.u8(..8) {
        0 => return fs::remove_file(path).unwrap(),
        1 => content.truncate(at),
        2 => content.iter_mut().skip(at).take(512).for_each(|byte| *byte = 0),
        3 => content.iter_mut().skip(at).take(40).for_each(|byte| *byte = random.u8(..)),
        _ => content[at] ^= 1 << random.u8(..8),
    }
    fs::write(path, content).unwrap();
}

/// Writes two entries of an idle group, and 30 of the first one with a snapshot at index 20.
fn filled(dir: &Path, options: Options) -> Disk {
    let mut disk = Disk::open(dir, &identity(), options).unwrap();
    disk.writer.write(&[WriteBatch { group: OTHER, ..batch(1..3) }], true).unwrap();
    for first in (1..30).step_by(3) {
        disk.writer.write(&[batch(first..first + 3)], true).unwrap();
    }
    compact(&mut disk, GroupId::FIRST, Index::new(20));
    disk
}

/// Checks that each group has its snapshot and all entries after it.
fn assert_complete(disk: &Disk) {
    disk.verify_snapshots().unwrap();
    for (group, end) in [(GroupId::FIRST, 31), (OTHER, 3)] {
        let (log, mut found) = (disk.reader.group(group, &ConfState::default()), Vec::new());
        log.entries(log.first_index()..log.last_index().next(), u64::MAX, &mut found).unwrap();
        assert_eq!(found, entries(1, log.first_index().get()..end));
    }
}

/// Verifies and heals a directory. Returns the number of snapshots that this took.
fn heal(disk: &mut Disk) -> usize {
    let (mut verifier, mut snapshots) = (disk.writer.verifier(), 0);
    assert!(verifier.verify(u64::MAX));
    for _ in 0..20 {
        for need in disk.writer.heal().unwrap() {
            compact(disk, need.group, need.index);
            snapshots += 1;
        }
    }
    assert!(verifier.verify(u64::MAX));
    assert_eq!(disk.reader.damage(), []);
    snapshots
}

#[test]
fn a_running_node_heals_any_damage() {
    let mut snapshots = 0;
    for seed in 0..150 {
        println!("seed {seed}");
        let (dir, mut random) = (scratch(), Rng::with_seed(seed));
        let mut disk = filled(dir.path(), options());
        (0..=seed % 3).for_each(|_| spoil(dir.path(), &mut random));
        snapshots += heal(&mut disk);
        assert_complete(&disk);
        drop(disk);
        assert_complete(&Disk::open(dir.path(), &identity(), options()).unwrap());
    }
    assert!(snapshots > 20, "{snapshots}");
}

#[test]
fn an_entry_in_memory_is_healed_without_a_snapshot() {
    let dir = scratch();
    let mut disk = filled(dir.path(), Options::default());
    rot(dir.path(), 25, 1);
    assert_eq!(heal(&mut disk), 0);
    drop(disk);
    assert_complete(&Disk::open(dir.path(), &identity(), options()).unwrap());
}

#[test]
fn a_failed_read_is_reported_once() {
    let dir = scratch();
    let mut disk = filled(dir.path(), options());
    let mut verifier = disk.writer.verifier();
    rot(dir.path(), 25, 1);
    for expected in [&["log entry 25 is damaged"][..], &[]] {
        disk.reader.entries(Index::new(21)..Index::new(30), u64::MAX, &mut Vec::new()).unwrap_err();
        assert_eq!(verifier.new_damage().into_iter().map(|it| it.reason).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn verification_keeps_to_its_budget() {
    let dir = scratch();
    let mut disk = Disk::open(dir.path(), &identity(), Options::default()).unwrap();
    for (index, kib) in (1..).zip([100, 100, 100, 3_000, 100, 600]) {
        let entry = Entry::normal(Term::new(1), Index::new(index), Bytes::from(vec![1; kib << 10]));
        disk.writer.write(&[WriteBatch { entries: vec![entry].into(), ..batch(1..1) }], true).unwrap();
    }
    let mut verifier = disk.writer.verifier();
    let calls = (1..100).find(|_| verifier.verify(100 << 10)).unwrap();
    assert!((40..50).contains(&calls), "{calls}");
    assert_eq!(verifier.new_damage(), []);
}

#[test]
fn files_that_the_writer_changes_or_removes_are_not_damaged() {
    let dir = scratch();
    let mut disk = filled(dir.path(), options());
    let mut verifier = disk.writer.verifier();
    for first in (31..600).step_by(10) {
        verifier.verify(20 << 10);
        disk.writer.write(&[batch(first..first + 10)], true).unwrap();
        compact(&mut disk, GroupId::FIRST, Index::new(first));
    }
    assert_eq!(verifier.new_damage(), []);
}

#[test]
fn a_start_accepts_damaged_entries_only_if_the_snapshot_covers_them() {
    for options in [options(), Options::default()] {
        for index in 3..=30 {
            let dir = scratch();
            drop(filled(dir.path(), options.clone()));
            rot(dir.path(), index, 1);
            let opened = Disk::open_healing(dir.path(), &identity(), options.clone());
            assert_eq!(opened.is_ok(), index <= 20, "entry {index}");
            let Ok(mut disk) = opened else { continue };
            assert_eq!(heal(&mut disk), 0);
            drop(disk);
            assert_complete(&Disk::open(dir.path(), &identity(), options.clone()).unwrap());
        }
    }
}

#[test]
fn a_start_refuses_a_damaged_write_that_has_the_last_vote_of_a_group() {
    let dir = scratch();
    let mut disk = filled(dir.path(), Options::default());
    let hard_state = Some(HardState { term: Term::new(2), vote: NodeId::new(2), ..HardState::default() });
    disk.writer
        .write(&[batch(31..32), WriteBatch { group: OTHER, hard_state, ..batch(1..1) }], true)
        .unwrap();
    compact(&mut disk, OTHER, Index::new(2));
    let hard_state = Some(HardState { term: Term::new(3), vote: NodeId::new(3), ..HardState::default() });
    disk.writer
        .write(&[batch(32..33), WriteBatch { group: OTHER, hard_state, ..batch(1..1) }], true)
        .unwrap();
    compact(&mut disk, GroupId::FIRST, Index::new(32));
    drop(disk);
    for (index, opens) in [(31, true), (32, false)] {
        rot(dir.path(), index, 1);
        assert_eq!(Disk::open_healing(dir.path(), &identity(), Options::default()).is_ok(), opens);
    }
}

#[test]
fn a_start_does_without_the_last_number_only_if_the_log_ends_cleanly() {
    for case in ["empty", "missing", "flipped", "truncated", "without its last file"] {
        let dir = scratch();
        let mut disk = filled(dir.path(), options());
        disk.writer.write(&[batch(31..32)], true).unwrap();
        drop(disk);
        let number = |path: &Path| names::number_of(path.file_name()?.to_str()?);
        let (last, content) = contents(dir.path()).into_iter().max_by_key(|(path, _)| number(path)).unwrap();
        fs::write(dir.path().join(ACKNOWLEDGED), []).unwrap();
        match case {
            "empty" => {}
            "missing" => fs::remove_file(dir.path().join(ACKNOWLEDGED)).unwrap(),
            "flipped" => rot(dir.path(), 31, 1),
            "truncated" => fs::write(last, &content[..used(&content)]).unwrap(),
            _ => fs::remove_file(last).unwrap(),
        }
        let opened = Disk::open_healing(dir.path(), &identity(), options());
        let last = opened.ok().map(|disk| disk.reader.last_index().get());
        assert_eq!(last, ["empty", "missing"].contains(&case).then_some(31), "{case}");
    }
}

#[test]
fn a_flipped_bit_in_the_version_of_a_snapshot_is_damage() {
    let dir = scratch();
    drop(filled(dir.path(), options()));
    let (path, mut content) =
        contents(dir.path()).into_iter().find(|it| it.1.starts_with(b"RKVSNAP")).unwrap();
    content[8] ^= 2;
    fs::write(path, content).unwrap();
    assert!(Disk::open(dir.path(), &identity(), options()).unwrap_err().is_damage());
}

#[test]
fn a_deleted_group_frees_its_files_and_leaves_the_others_intact() {
    let (dir, group) = (scratch(), GroupId(9));
    let mut disk = filled(dir.path(), options());
    for first in (1..600).step_by(3) {
        disk.writer.write(&[WriteBatch { group, ..batch(first..first + 3) }], true).unwrap();
    }
    compact(&mut disk, group, Index::new(2));
    let before = contents(dir.path()).len();
    disk.writer.delete_groups(&[GroupId::FIRST, group]).unwrap();
    assert!(contents(dir.path()).len() < before / 2, "{:?}", contents(dir.path()).keys());
    drop(disk);
    let disk = Disk::open(dir.path(), &identity(), options()).unwrap();
    assert_eq!(disk.reader.open_groups(), [GroupId::FIRST, OTHER]);
    assert_complete(&disk);
}

#[test]
#[cfg(target_os = "linux")]
fn a_damaged_file_system_is_damage() {
    for errno in [rustix::io::Errno::BADMSG, rustix::io::Errno::UCLEAN] {
        let error = DiskError::Io { doing: "opening", path: "log-1".into(), source: errno.into() };
        assert!(error.is_damage() && error.to_string().contains("fsck"), "{error}");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn the_newest_records_are_verified_on_the_disk() {
    let blocks_read = || {
        let counts = fs::read_to_string("/proc/thread-self/io").unwrap_or_default();
        let bytes = counts.lines().find_map(|line| line.strip_prefix("read_bytes: "));
        bytes.map_or(0, |bytes| bytes.parse::<u64>().unwrap() / 4096)
    };
    let dir = tempfile::tempdir().unwrap();
    let mut disk = Disk::open(dir.path(), &identity(), Options::default()).unwrap();
    disk.writer.write(&[batch(1..3)], true).unwrap();
    let before = blocks_read();
    assert!(disk.writer.verifier().verify(u64::MAX));
    // A file system in memory reads no blocks at all.
    assert_ne!(blocks_read() - before, 1, "only IDENTITY was read from the disk");
}
