//! Damages the files of running and of stopped nodes.

use std::sync::atomic::Ordering;

use super::harm::{Harm, contents, rot, spoil, used};
use super::model::Model;
use super::*;
use crate::fs::files::shows_damage;
use crate::log::record;

/// Writes two entries of an idle group, and 30 of the first one with a snapshot at index 20.
fn filled(dir: &Path, options: Options) -> Disk {
    let mut disk = Disk::open(dir, &identity(), options).unwrap();
    disk.writer.write(&[WriteBatch { group: OTHER, ..batch(1..3) }], true).unwrap();
    for first in (1..30).step_by(3) {
        disk.writer.write(&[batch(first..first + 3)], true).unwrap();
    }
    compact(&mut disk, GroupId::FIRST, at(1, 20));
    disk
}

/// Checks that each group has its snapshot and all entries after it.
fn assert_complete(disk: &Disk) {
    disk.verify_snapshots().unwrap();
    for (group, end) in [(GroupId::FIRST, 31), (OTHER, 3)] {
        let log = disk.reader.group(group, &members());
        assert_eq!(read_all(&log), entries(1, log.first_index().get()..end));
    }
}

/// Verifies and heals a directory. Returns the number of snapshots that this took.
fn heal(disk: &mut Disk) -> usize {
    let (mut verifier, mut snapshots) = (disk.writer.verifier(), 0);
    assert!(verifier.verify(u64::MAX));
    for _ in 0..20 {
        for need in disk.writer.heal().unwrap() {
            compact(disk, need.group, at(1, need.index.get()));
            snapshots += 1;
        }
    }
    assert!(verifier.verify(u64::MAX));
    assert_eq!(disk.reader.damage(), []);
    let before = disk.writer.last_write();
    disk.writer.heal().unwrap();
    assert_eq!(disk.writer.last_write(), before, "intact files stay");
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
        assert_complete(&open(dir.path()).unwrap());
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
    assert_complete(&open(dir.path()).unwrap());
}

#[test]
fn a_deleted_log_file_with_only_a_vote_is_healed() {
    let (dir, mut disk) = written(&[voted(hard_state(3, 0))]);
    fs::remove_file(dir.path().join("log-1")).unwrap();
    heal(&mut disk);
    drop(disk);
    assert_eq!(open(dir.path()).unwrap().reader.initial_state().0, hard_state(3, 0));
}

#[test]
fn a_failed_read_is_reported_once() {
    let dir = scratch();
    let mut disk = filled(dir.path(), options());
    let mut verifier = disk.writer.verifier();
    rot(dir.path(), 25, 1);
    for expected in [&["log entry 25 is damaged"][..], &[]] {
        let error = disk.reader.entries(index(21)..index(30), u64::MAX, &mut Vec::new()).unwrap_err();
        assert!(error.to_string().contains("entry 25"), "{error}");
        assert_eq!(verifier.new_damage().into_iter().map(|it| it.reason).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn a_read_beyond_a_truncation_finds_damage() {
    let (dir, disk) = written(&[batch(1..4)]);
    Harm::Truncated.apply(&dir.path().join("log-1"), 100);
    let read = disk.reader.entries(index(1)..index(4), u64::MAX, &mut Vec::new());
    assert!(matches!(read, Err(ReadError::Disk(error)) if error.is_damage()));
}

#[test]
fn a_write_that_copies_a_damaged_entry_fails_unless_the_node_heals() {
    for heals in [false, true] {
        let (dir, mut disk) = written(&[batch(1..3)]);
        let _verifier = heals.then(|| disk.writer.verifier());
        rot(dir.path(), 1, 1);
        let votes = (2..300).try_for_each(|term| disk.writer.write(&[voted(hard_state(term, 0))], true));
        assert_eq!((votes.is_ok(), disk.reader.damage().len()), (heals, usize::from(heals)));
    }
}

#[test]
fn a_record_that_is_read_in_part_asks_for_more() {
    let mut bytes = bytes::BytesMut::new();
    record::encode(7, 1, &[first(&State::default(), &[])], &mut bytes);
    assert!((0..bytes.len()).all(|len| record::verify(&bytes[..len], 7, 1) > Some(len)));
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
        compact(&mut disk, GroupId::FIRST, at(1, first));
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
    disk.writer
        .write(&[batch(31..32), WriteBatch { group: OTHER, ..voted(hard_state(2, 0)) }], true)
        .unwrap();
    compact(&mut disk, OTHER, at(1, 2));
    disk.writer
        .write(&[batch(32..33), WriteBatch { group: OTHER, ..voted(hard_state(3, 0)) }], true)
        .unwrap();
    compact(&mut disk, GroupId::FIRST, at(1, 32));
    drop(disk);
    for (index, opens) in [(31, true), (32, false)] {
        rot(dir.path(), index, 1);
        assert_eq!(Disk::open_healing(dir.path(), &identity(), Options::default()).is_ok(), opens);
    }
}

#[test]
fn a_damaged_entry_does_not_hide_the_loss_of_the_next_write() {
    let dir = scratch();
    let mut disk = filled(dir.path(), Options::default());
    disk.writer.write(&[batch(31..32)], true).unwrap();
    let log = dir.path().join("log-1");
    let before = fs::read(&log).unwrap();
    disk.writer.write(&[WriteBatch { group: OTHER, ..voted(hard_state(2, 0)) }], true).unwrap();
    let vote = fs::read(&log).unwrap().into_iter().zip(before).position(|(new, old)| new != old).unwrap();
    compact(&mut disk, GroupId::FIRST, at(1, 31));
    drop(disk);
    rot(dir.path(), 31, 1);
    Harm::Noise.apply(&log, vote);
    assert!(Disk::open_healing(&dir, &identity(), Options::default()).unwrap_err().is_damage());
}

#[test]
fn a_damaged_salt_costs_no_write() {
    let (dir, _) = written(&[batch(1..4)]);
    Harm::FlippedBit.apply(&dir.path().join("log-1"), 8);
    assert_eq!(read_all(&Disk::open_healing(&dir, &identity(), options()).unwrap().reader), entries(1, 1..4));
}

#[test]
fn a_start_does_without_the_last_number_only_if_the_log_ends_cleanly() {
    for case in ["empty", "missing", "flipped", "truncated", "without its last file"] {
        let dir = scratch();
        let mut disk = filled(dir.path(), options());
        disk.writer.write(&[batch(31..32)], true).unwrap();
        drop(disk);
        let last = log_files(dir.path()).pop().unwrap();
        fs::write(dir.path().join(ACKNOWLEDGED), []).unwrap();
        match case {
            "empty" => {}
            "missing" => fs::remove_file(dir.path().join(ACKNOWLEDGED)).unwrap(),
            "flipped" => rot(dir.path(), 31, 1),
            "truncated" => Harm::Truncated.apply(&last, used(&fs::read(&last).unwrap())),
            _ => fs::remove_file(last).unwrap(),
        }
        let opened = Disk::open_healing(dir.path(), &identity(), options());
        let last = opened.ok().map(|disk| disk.reader.last_index().get());
        assert_eq!(last, ["empty", "missing"].contains(&case).then_some(31), "{case}");
    }
}

#[test]
fn a_log_that_ends_with_a_short_record_is_truncated_unless_that_is_its_first() {
    for (batches, opens) in [(&[][..], true), (&[batch(1..3)], false)] {
        let (dir, _) = written(batches);
        let log = dir.path().join("log-1");
        let end = Remains::read(&dir).unwrap().dir.inventory.logs()[0].end.load(Ordering::Relaxed);
        Harm::Truncated.apply(&log, end as usize);
        fs::remove_file(dir.path().join(ACKNOWLEDGED)).unwrap();
        assert_eq!(Disk::open_healing(&dir, &identity(), options()).is_ok(), opens);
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
    assert!(open(dir.path()).unwrap_err().is_damage());
}

#[test]
fn a_deleted_group_frees_its_files_and_leaves_the_others_intact() {
    let (dir, group) = (scratch(), GroupId(9));
    let mut disk = filled(dir.path(), options());
    for first in (1..600).step_by(3) {
        disk.writer.write(&[WriteBatch { group, ..batch(first..first + 3) }], true).unwrap();
    }
    compact(&mut disk, group, at(1, 2));
    let before = contents(dir.path()).len();
    disk.writer.delete_groups(&[GroupId::FIRST, group]).unwrap();
    assert!(contents(dir.path()).len() < before / 2, "{:?}", contents(dir.path()).keys());
    drop(disk);
    let disk = open(dir.path()).unwrap();
    assert_eq!(disk.reader.open_groups(), [GroupId::FIRST, OTHER]);
    assert_complete(&disk);
}

#[test]
#[cfg(windows)]
fn a_file_that_another_program_uses_is_not_damaged() {
    use std::os::windows::fs::OpenOptionsExt;
    let (dir, _) = written(&[]);
    let _scanner = fs::File::options().read(true).share_mode(0).open(dir.path().join("log-1")).unwrap();
    assert!(!shows_damage(&fs::read(dir.path().join("log-1")).unwrap_err()));
    assert!(!open(dir.path()).unwrap_err().is_damage());
}

#[test]
#[cfg(unix)]
fn a_limit_of_the_process_is_not_damage() {
    use rustix::io::Errno;
    for errno in [Errno::MFILE, Errno::NOMEM, Errno::ACCESS, Errno::ROFS, Errno::IO] {
        assert_eq!(shows_damage(&errno.into()), errno == Errno::IO, "{errno}");
    }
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

#[test]
fn a_flipped_bit_or_a_truncation_anywhere_is_detected_or_harmless() {
    let dir = scratch();
    let disk = filled(dir.path(), options());
    let logs = log_files(dir.path()).into_iter().map(|path| (path, 29));
    for (path, stride) in logs.chain([(dir.path().join(IDENTITY), 1)]) {
        let content = fs::read(&path).unwrap();
        let flips = (0..used(&content)).step_by(stride).map(|at| (Harm::FlippedBit, at));
        let cuts = [0, 1, 100, 512, 1_000, content.len() / 2, content.len() - 1];
        for (harm, at) in flips.chain(cuts.map(|at| (Harm::Truncated, at))).chain([(Harm::Missing, 0)]) {
            let copy = harm.apply_to_copy(&path, at);
            match open(copy.path()) {
                Ok(found) => assert_eq!(Model::of(&found.reader), Model::of(&disk.reader), "{path:?}, {at}"),
                // A single bit can change the format number.
                Err(DiskError::UnknownFormat { .. }) => drop(Remains::read(&copy).unwrap()),
                Err(DiskError::Corrupt { .. }) => {}
                Err(error) => panic!("{harm:?} in {path:?} at byte {at}: {error:?}"),
            }
        }
    }
}

/// If the last record is damaged, it looks like an interrupted write. The file `ACKNOWLEDGED` tells whether
/// it was one.
#[test]
fn a_damaged_last_write_is_rolled_back_only_if_it_was_never_acknowledged() {
    let (dir, mut disk) = written(&[batch(1..6)]);
    let log = log_files(dir.path()).remove(0);
    let end = || fs::read(&log).unwrap().iter().rposition(|byte| *byte != 0).unwrap();
    let (start, unacknowledged) = (end() + 8, fs::read(dir.path().join(ACKNOWLEDGED)).unwrap());
    disk.writer.write(&[batch(6..9)], true).unwrap();
    for (at, harm) in (start..end()).step_by(7).zip([Harm::FlippedBit, Harm::Zeros].iter().cycle()) {
        let copy = harm.apply_to_copy(&log, at);
        let error = open(copy.path()).unwrap_err();
        let lost = Corruption::AcknowledgedWriteLost { acknowledged: 3, found: 2 };
        assert!(matches!(&error, DiskError::Corrupt { what, .. } if *what == lost), "byte {at}: {error}");
        fs::write(copy.path().join(ACKNOWLEDGED), &unacknowledged).unwrap();
        assert_eq!(read_all(&open(copy.path()).unwrap().reader), entries(1, 1..6));
    }
}

#[test]
fn one_intact_record_of_the_last_acknowledged_write_is_enough() {
    let (dir, _disk) = written(&[batch(1..6), batch(6..10)]);
    let flipped = |dir: &TempDir, at| Harm::FlippedBit.apply_to_copy(&dir.path().join(ACKNOWLEDGED), at);
    for at in [3, 4096 + 9] {
        assert_eq!(read_all(&open(flipped(&dir, at).path()).unwrap().reader), entries(1, 1..10));
    }
    let both = flipped(&flipped(&dir, 3), 4096 + 9);
    assert!(matches!(open(both.path()), Err(DiskError::Corrupt { what: Corruption::Witness, .. })));
}
