//! The syncs and the files that writes need, and reads beside them.

use std::sync::atomic::{AtomicBool, Ordering};

use raft_core::Storage;

use super::*;
use crate::fs::system::simulated;

#[test]
fn all_batches_of_a_write_share_one_commit() {
    let (dir, mut disk) = written(&[]);
    let before = disk.writer.last_write();
    let batches: Vec<_> = (0..50).map(|n| appended(1, n * 10 + 1..=n * 10 + 10, 0)).collect();
    disk.writer.write(&batches, true).unwrap();
    assert_eq!(disk.writer.last_write(), before + 1);
    assert_eq!(read_all(&disk.reader).len(), 500);

    // A commit index alone isn't synced, but is there after a clean shutdown.
    let commit = voted(hard_state(1, 500));
    assert!(!commit.is_empty() && WriteBatch::default().is_empty());
    disk.writer.write(&[commit], false).unwrap();
    assert_eq!(disk.writer.last_write(), before + 1);
    drop(disk);
    assert_eq!(open(dir.path()).unwrap().reader.initial_state().0, hard_state(1, 500));
}

#[test]
fn a_vote_and_the_catching_up_flag_are_durable() {
    let dir = scratch();
    for catching_up in [false, true, false] {
        let mut disk = open(dir.path()).unwrap();
        let before = disk.writer.last_write();
        // It is synced even if the caller doesn't ask for it.
        let changed = HardState { catching_up, ..hard_state(3, 0) };
        disk.writer.write(&[voted(changed)], false).unwrap();
        assert_eq!(disk.writer.last_write(), before + 1);
        drop(disk);
        let stored = Storage::initial_state(&open(dir.path()).unwrap().reader).unwrap().hard_state;
        assert_eq!(stored.catching_up, catching_up);
    }
}

/// The first record of a file is all that is left of a group that has written nothing since.
#[test]
fn a_new_log_file_keeps_the_hard_state_of_an_idle_group() {
    let (dir, mut disk) = written(&[]);
    let (idle, state) = (OTHER, HardState { catching_up: true, ..hard_state(3, 0) });
    disk.reader.group(idle, &members());
    let batch = WriteBatch { group: idle, hard_state: Some(state), ..WriteBatch::default() };
    disk.writer.write(&[batch], true).unwrap();
    let first = log_files(dir.path()).remove(0);
    for term in 1..1_000 {
        if !first.exists() {
            break;
        }
        let vote = voted(hard_state(term, 0));
        disk.writer.write(&[vote], true).unwrap();
    }
    assert!(!first.exists(), "the file with the group's own write is still there");
    drop(disk);
    let reader = open(dir.path()).unwrap().reader.group(idle, &ConfState::default());
    assert_eq!(reader.initial_state(), (state, members()));
}

/// While the writer overwrites and compacts the log, each read returns consecutive entries with correct
/// contents.
#[test]
fn reads_during_writes_are_consistent() {
    let dir = scratch();
    let Disk { reader, mut writer, snapshots } =
        Disk::open(&dir, &identity(), Options { cache_bytes: 1_000, ..options() }).unwrap();
    let done = AtomicBool::new(false);
    let reads = std::thread::scope(|scope| {
        let reading = scope.spawn(|| {
            let mut reads = 0;
            while !done.load(Ordering::Relaxed) {
                let (first, last) = (reader.first_index(), reader.last_index());
                let mut got = Vec::new();
                match reader.entries(first..last.next(), u64::MAX, &mut got) {
                    Ok(()) => {
                        let indexes: Vec<_> = got.iter().map(|entry| entry.index.get()).collect();
                        assert_eq!(indexes, (first.get()..=last.get()).collect::<Vec<_>>());
                        assert!(got.iter().all(|it| *it == entries(it.term.get(), [it.index.get()])[0]));
                        reads += 1;
                    }
                    // The log changed between the two calls.
                    Err(ReadError::Compacted | ReadError::Unavailable) => {}
                    Err(error) => panic!("{error}"),
                }
            }
            reads
        });
        for n in 1..=60 {
            let last = reader.last_index().get();
            writer.write(&[appended(2 * n, last + 1..=last + 20, last)], true).unwrap();
            // Two entries replace the last 15.
            writer.write(&[appended(2 * n + 1, last + 6..=last + 7, last + 5)], true).unwrap();
            if n % 10 == 9 {
                let snapshot = make_snapshot(&snapshots, at(2 * n, last + 5), b"state");
                writer.record_snapshot(GroupId::FIRST, &snapshot, None).unwrap();
            }
        }
        done.store(true, Ordering::Relaxed);
        reading.join().unwrap()
    });
    assert!(reads > 0);
}

#[test]
fn a_write_syncs_its_log_file_but_not_its_number() {
    let _system = simulated::Guard::new(1);
    let (dir, _) = written(&[batch(1..4)]);
    simulated::settle(dir.path(), || true).unwrap();
    assert_eq!(LastWrite::number_in(&fs::read(dir.path().join(ACKNOWLEDGED)).unwrap()), Some(1));
    assert_eq!(read_all(&open(dir.path()).unwrap().reader), entries(1, 1..4));
}

/// The rest may be a failed write, whose number the next file uses.
#[test]
fn after_a_start_a_full_file_is_truncated_to_its_records() {
    let (dir, _) = written(&[batch(1..30)]);
    let len = || fs::metadata(dir.path().join("log-1")).unwrap().len();
    let before = len();
    open(dir.path()).unwrap().writer.write(&[batch(30..31)], true).unwrap();
    assert!(len() < before);
}

#[test]
fn entries_at_close_offsets_are_read_from_their_own_files() {
    let other = |range| WriteBatch { group: OTHER, ..batch(range) };
    let (dir, disk) = written(&[other(1..2), batch(1..30), batch(30..35), other(2..3)]);
    assert_eq!(log_files(dir.path()).len(), 2);
    assert_eq!(read_all(&disk.reader.group(OTHER, &members())), entries(1, 1..3));
}
