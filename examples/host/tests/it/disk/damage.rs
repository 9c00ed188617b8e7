//! Flips bits and truncates files. Opening the directory must report the corruption or return exactly the
//! acknowledged data.

use std::fs;
use std::path::PathBuf;

use raft_host::disk::{Corruption, DiskError};

use super::crash::random;
use super::*;

/// Fills the directory with writes and a snapshot. Returns the entries in its log.
fn history(dir: &Path) -> Vec<Entry> {
    let mut disk = open(dir).unwrap();
    for n in 0..12 {
        disk.writer.write(&[appended(1 + n / 4, n * 5 + 1..=n * 5 + 5, n * 4)], true).unwrap();
    }
    let snapshot = make_snapshot(&disk.snapshots, at(2, 40), &[7; 5000]);
    disk.writer.record_snapshot(GroupId::FIRST, &snapshot, None).unwrap();
    disk.writer.write(&[appended(4, 59..=70, 58)], true).unwrap();
    read_all(&disk)
}

/// Reads all files in the directory.
fn files(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
    paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

/// Creates a directory with these files.
fn dir_with(files: &[(PathBuf, Vec<u8>)]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (path, content) in files {
        fs::write(dir.path().join(path.file_name().unwrap()), content).unwrap();
    }
    dir
}

/// Returns the files that a killed process would leave, and the entries in them. The files are copied while
/// the directory is open.
fn killed(history: impl FnOnce(&mut Disk)) -> (Vec<(PathBuf, Vec<u8>)>, Vec<Entry>) {
    let dir = tempfile::tempdir().unwrap();
    let mut disk = open(dir.path()).unwrap();
    history(&mut disk);
    (files(dir.path()), read_all(&disk))
}

fn is_log(path: &Path) -> bool {
    path.file_name().unwrap().to_str().unwrap().starts_with("log-")
}

/// Flips one bit at a time in the files that `chosen` names, about every `stride` bytes.
fn flip_everywhere(
    files: &[(PathBuf, Vec<u8>)],
    chosen: impl Fn(&Path) -> bool,
    stride: u64,
    expected: &[Entry],
) {
    let mut chance = random(stride);
    let mut refused = 0;
    for at in (0..files.len()).filter(|at| chosen(&files[*at].0)) {
        let name = files[at].0.display();
        let used = files[at].1.iter().rposition(|byte| *byte != 0).unwrap() + 1;
        let mut place = 0;
        while place < used {
            let mut damaged = files.to_vec();
            damaged[at].1[place] ^= 1 << (chance() % 8);
            match open(dir_with(&damaged).path()) {
                Ok(disk) => {
                    assert_eq!(
                        read_all(&disk),
                        expected,
                        "{name}, byte {place}: wrong data without an error"
                    );
                }
                // A single bit can change the format number.
                Err(DiskError::Corrupt { .. } | DiskError::UnknownFormat { .. }) => refused += 1,
                Err(error) => panic!("{name}, byte {place}: {error:?}"),
            }
            place += 1 + (chance() % stride) as usize;
        }
    }
    assert!(refused > 0, "no flipped bit was detected");
}

#[test]
fn a_flipped_bit_in_a_closed_log_is_detected_or_harmless() {
    let dir = tempfile::tempdir().unwrap();
    let expected = history(dir.path());
    assert!(log_files(dir.path()).len() > 1);
    flip_everywhere(&files(dir.path()), is_log, 60, &expected);
}

#[test]
fn a_flipped_bit_after_a_kill_is_detected_or_harmless() {
    let (files, expected) = killed(|disk| {
        for n in 0..12 {
            disk.writer.write(&[appended(1 + n / 4, n * 5 + 1..=n * 5 + 5, n * 4)], true).unwrap();
        }
    });
    flip_everywhere(&files, is_log, 60, &expected);
    flip_everywhere(&files, |path| path.ends_with("IDENTITY"), 2, &expected);
}

/// If the last record is damaged, it looks like an interrupted write. The file `ACKNOWLEDGED` tells that it
/// wasn't.
#[test]
fn corruption_in_the_last_acknowledged_write_is_not_taken_for_a_torn_write() {
    let (before, _) = killed(|disk| disk.writer.write(&[appended(1, 1..=5, 0)], true).unwrap());
    let (after, _) = killed(|disk| {
        disk.writer.write(&[appended(1, 1..=5, 0)], true).unwrap();
        disk.writer.write(&[appended(1, 6..=20, 0)], true).unwrap();
    });
    let used = |files: &[(PathBuf, Vec<u8>)]| {
        let log = files.iter().position(|(path, _)| is_log(path)).unwrap();
        (log, files[log].1.iter().rposition(|byte| *byte != 0).unwrap())
    };
    let (log, end) = used(&after);
    for place in (used(&before).1 + 8..=end).step_by(7) {
        let mut damaged = after.clone();
        damaged[log].1[place] ^= 1;
        let error = open(dir_with(&damaged).path()).unwrap_err();
        let lost = Corruption::AcknowledgedWriteLost { acknowledged: 3, found: 2 };
        assert!(matches!(&error, DiskError::Corrupt { what, .. } if *what == lost), "byte {place}: {error}");
    }
}

/// A write that a power failure interrupts before it is acknowledged is rolled back without an error.
#[test]
fn a_torn_write_that_was_never_acknowledged_is_rolled_back() {
    let dir = tempfile::tempdir().unwrap();
    let mut disk = open(dir.path()).unwrap();
    disk.writer.write(&[appended(1, 1..=5, 0)], true).unwrap();
    let (before, old) = (files(dir.path()), read_all(&disk));
    disk.writer.write(&[appended(1, 6..=60, 0)], true).unwrap();
    let (after, new) = (files(dir.path()), read_all(&disk));
    let log = |files: &[(PathBuf, Vec<u8>)]| files.iter().find(|(path, _)| is_log(path)).unwrap().1.clone();
    let (log_before, log_after) = (log(&before), log(&after));
    let mut chance = random(3);
    let (mut rolled_back, mut complete) = (0, 0);
    for _ in 0..60 {
        // Any subset of its sectors reached the disk, but not the acknowledgement.
        let mut torn = log_before.clone();
        torn.resize(log_after.len(), 0);
        let percent = chance() % 101;
        for sector in 0..log_after.len() / 512 {
            if chance() % 100 < percent {
                let place = sector * 512..(sector + 1) * 512;
                torn[place.clone()].copy_from_slice(&log_after[place]);
            }
        }
        let torn = |(path, bytes): &(PathBuf, Vec<u8>)| {
            (path.clone(), if is_log(path) { torn.clone() } else { bytes.clone() })
        };
        let files: Vec<_> = before.iter().map(torn).collect();
        let found = read_all(&open(dir_with(&files).path()).unwrap());
        assert!(found == old || found == new, "the log has neither the old nor the new state");
        if found == old { rolled_back += 1 } else { complete += 1 }
    }
    assert!(rolled_back > 0 && complete > 0, "{rolled_back} rolled back, {complete} complete");
}

#[test]
fn a_truncated_log_is_detected_or_harmless() {
    let dir = tempfile::tempdir().unwrap();
    let expected = history(dir.path());
    let whole = files(dir.path());
    for at in (0..whole.len()).filter(|at| is_log(&whole[*at].0)) {
        let len = whole[at].1.len();
        for keep in [0, 1, 100, 512, 1000, len / 2, len - 1] {
            let mut cut = whole.clone();
            cut[at].1.truncate(keep);
            match open(dir_with(&cut).path()) {
                Ok(disk) => assert_eq!(read_all(&disk), expected),
                Err(error) => assert!(matches!(error, DiskError::Corrupt { .. }), "{keep} bytes: {error:?}"),
            }
        }
    }
}

#[test]
fn a_missing_log_file_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    history(dir.path());
    let whole = files(dir.path());
    let logs = whole.iter().filter(|(path, _)| is_log(path)).count();
    assert!(logs > 1);
    for lost in whole.iter().filter(|(path, _)| is_log(path)) {
        let others: Vec<_> = whole.iter().filter(|file| file.0 != lost.0).cloned().collect();
        let error = open(dir_with(&others).path()).unwrap_err();
        assert!(matches!(error, DiskError::Corrupt { .. }), "{}: {error}", lost.0.display());
    }
}

#[test]
fn one_intact_record_of_the_last_acknowledged_write_is_enough() {
    let (files, expected) = killed(|disk| {
        disk.writer.write(&[appended(1, 1..=5, 0)], true).unwrap();
        disk.writer.write(&[appended(1, 6..=9, 0)], true).unwrap();
    });
    flip_both(&files, &[3], Some(&expected));
    flip_both(&files, &[4096 + 9], Some(&expected));
    flip_both(&files, &[3, 4096 + 9], None);
}

fn flip_both(files: &[(PathBuf, Vec<u8>)], places: &[usize], expected: Option<&[Entry]>) {
    let mut damaged = files.to_vec();
    let witness = damaged.iter_mut().find(|(path, _)| path.file_name().unwrap() == "ACKNOWLEDGED").unwrap();
    places.iter().for_each(|place| witness.1[*place] ^= 1);
    match (open(dir_with(&damaged).path()), expected) {
        (Ok(disk), Some(expected)) => assert_eq!(read_all(&disk), expected),
        (Err(DiskError::Corrupt { what: Corruption::Witness, .. }), None) => {}
        (other, _) => panic!("{other:?}"),
    }
}
