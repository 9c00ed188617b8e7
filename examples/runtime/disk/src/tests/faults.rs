//! A disk that can lose power between any two writes, keep any part of the unflushed data, and fail.

use super::model::Model;
use super::recorded::{Event, Recorded, after_power_failure};
use super::*;

/// Creates an empty log, and a directory for the other files.
fn create() -> (TempDir, Arc<DataDir>, Recorded) {
    let (scratch, files) = (scratch(), Recorded::default());
    let dir = Arc::new(DataDir::open(scratch.path(), &identity()).unwrap().0);
    Wal::create(&files.shared(), &dir, &[first(&State::default(), &[])]).unwrap();
    dir.write_whole(ACKNOWLEDGED, &LastWrite::content(1)).unwrap();
    (scratch, dir, files)
}

fn recovered(files: &Recorded, dir: &Arc<DataDir>) -> Result<wal::Recovered, DiskError> {
    let mut log = Wal::open(files.shared(), Arc::clone(dir), FILE_BYTES)?.unwrap();
    log.wal.renew()?;
    Ok(log)
}

/// Returns all entries of a group.
fn content(dir: &DataDir, log: &wal::Recovered, group: GroupId) -> Vec<Entry> {
    let (state, places) = &log.groups[&group];
    let (first, last) = (state.base.index.next(), state.last);
    let places: Vec<_> = places.range(first..last.next()).cloned().collect();
    assert_eq!(places.len() as u64, last.since(state.base.index), "an entry is missing");
    let mut all = Vec::new();
    wal::read(dir, first, &places, |entry| {
        all.push(entry);
        Ok(())
    })
    .unwrap();
    all
}

/// Checks the guarantee that everything relies on: one flush per commit is enough, no matter which part of
/// an unfinished commit reaches the disk.
#[test]
fn an_acknowledged_commit_survives_a_power_failure_at_any_moment() {
    let (_scratch, dir, files) = create();
    let mut disk = Disk::verified(Arc::clone(&dir), files.shared(), &options()).unwrap();
    let (mut model, mut random) = (Model::default(), Rng::with_seed(1));
    let (mut finished, mut rolled_back) = (0, 0);
    for _ in 0..60 {
        let (before, start) = (model.clone(), files.events().len());
        model.step(&mut disk, &mut random, true);
        let events = files.events();
        for at in (start..=events.len()).flat_map(|at| [at; 4]) {
            let files = Recorded::of(after_power_failure(&events, at, &mut random));
            let log = recovered(&files, &dir).unwrap_or_else(|error| panic!("event {at}: {error}"));
            let State { base, hard_state, snapshot, .. } = log.groups[&GroupId::FIRST].0.clone();
            let found = Model { base, hard_state, snapshot, entries: content(&dir, &log, GroupId::FIRST) };
            assert!(found == model || (found == before && at < events.len()), "event {at}: {found:?}");
            if matches!(events[at - 1], Event::Write(..)) {
                if found == model { finished += 1 } else { rolled_back += 1 }
            }
        }
    }
    let removed = files.events().iter().filter(|event| matches!(event, Event::Remove(_))).count();
    assert!(removed > 5, "only {removed} files were removed");
    assert!(finished > 0 && rolled_back > 0, "{finished} finished, {rolled_back} rolled back");
}

/// Two groups are idle, while a third one fills file after file.
#[test]
fn idle_groups_do_not_keep_old_files() {
    let (_scratch, dir, files) = create();
    let mut disk = Disk::verified(Arc::clone(&dir), files.shared(), &options()).unwrap();
    let groups = [2, 3, 4].map(GroupId);
    let write = |group, term, range| WriteBatch { group, ..appended(term, range, 0) };
    // The entries of the group 2 are in two files.
    disk.writer.write(&[write(groups[0], 1, 1..4), write(groups[1], 1, 1..3)], true).unwrap();
    let mut after = vec![(files.events().len(), disk.writer.last_write(), 0)];
    for term in 1..60 {
        disk.writer.write(&[write(groups[2], term, 1..5)], true).unwrap();
        after.push((files.events().len(), disk.writer.last_write(), term));
        if term == 5 {
            disk.writer.write(&[write(groups[0], 1, 4..6)], true).unwrap();
        }
    }
    let left = files.0.lock().unwrap().files.len();
    assert!(left <= 6, "{left} files are left");

    let events = files.events();
    let mut random = Rng::with_seed(2);
    for at in after[0].0..=events.len() {
        let files = Recorded::of(after_power_failure(&events, at, &mut random));
        let log = recovered(&files, &dir).unwrap_or_else(|error| panic!("event {at}: {error}"));
        let idle = content(&dir, &log, groups[0]);
        assert!(idle == entries(1, 1..4) || (idle == entries(1, 1..6) && at > after[5].0), "event {at}");
        assert_eq!(content(&dir, &log, groups[1]), entries(1, 1..3), "event {at}");
        let (_, _, term) = after.iter().rfind(|(done, ..)| *done <= at).unwrap();
        let busy = log.groups.get(&groups[2]).map_or(0, |(state, _)| state.hard_state.term.get());
        assert!([*term, term + 1].contains(&busy), "event {at}: term {busy} instead of {term}");
    }
    // The readers find the entries where they are now.
    assert_eq!(read_all(&disk.reader.group(groups[0], &members())), entries(1, 1..6));
}

/// A process may often open only 1,024 files.
#[test]
fn a_long_log_needs_few_open_files() {
    let (_scratch, dir, files) = create();
    let open = || Disk::verified(Arc::clone(&dir), files.shared(), &options()).unwrap();
    let mut disk = open();
    for first in 1..300 {
        disk.writer.write(&[batch(first..first + 1)], true).unwrap();
    }
    drop(disk);
    let disk = open();
    assert_eq!(read_all(&disk.reader), entries(1, 1..300));
    let count = files.0.lock().unwrap().files.len();
    assert!(count > 16, "{count} files");
    let most_open = files.0.lock().unwrap().most_open;
    assert!(most_open <= 2, "{most_open} open files");

    // Nothing may be written for a long time after a compaction.
    let mut log = recovered(&files, &dir).unwrap();
    log.groups.clear();
    log.wal.remove_unused();
    assert_eq!(files.0.lock().unwrap().files.len(), 1);
}

#[test]
fn a_commit_takes_one_flush() {
    let (_scratch, dir, files) = create();
    let mut log = recovered(&files, &dir).unwrap();
    let flushes = || files.events().iter().filter(|event| matches!(event, Event::Flush(_))).count();
    let before = flushes();
    for number in 2..30 {
        log.wal.commit(number, &[first(&State::default(), &[&entries(1, 1..200)])]).unwrap();
    }
    assert_eq!(flushes(), before + 28);
}

/// After a failed flush, the operating system may show data that never reached the disk. A process that
/// starts again and finds such a write must make it durable before it relies on it.
#[test]
fn a_write_that_is_found_after_a_failed_flush_is_made_durable() {
    let (_scratch, dir, files) = create();
    let mut log = recovered(&files, &dir).unwrap();
    files.0.lock().unwrap().flushes_fail = Some(io::ErrorKind::Other);
    log.wal.commit(2, &[first(&State::default(), &[])]).unwrap_err();
    files.0.lock().unwrap().flushes_fail = None;
    assert_eq!(Wal::open(files.shared(), Arc::clone(&dir), FILE_BYTES).unwrap().unwrap().number, 2);
    let events = files.events();
    for seed in 0..10 {
        let files = Recorded::of(after_power_failure(&events, events.len(), &mut Rng::with_seed(seed)));
        assert_eq!(recovered(&files, &dir).unwrap().number, 2);
    }
}

/// Zeros make the next short writes faster. After long ones they would double what has to be written.
#[test]
fn zeros_follow_only_short_records() {
    let (_scratch, dir, files) = create();
    let mut log = recovered(&files, &dir).unwrap();
    let len = || files.0.lock().unwrap().files.values().map(Vec::len).sum::<usize>();
    let mut write = |number, bytes| {
        let entry = Entry::normal(Term::new(1), Index::new(number), Bytes::from(vec![1; bytes]));
        log.wal.commit(number, &[first(&State::default(), &[&[entry]])]).unwrap();
    };
    write(2, 1_000);
    let before = len();
    write(3, 1_000);
    assert_eq!(len(), before);
    write(4, 1 << 20);
    assert!(len() < before + (1 << 20), "{} bytes after {before}", len());
}

#[test]
fn a_write_succeeds_later_if_the_disk_was_full() {
    // The second time, the write begins another file.
    for log_file_bytes in [u64::MAX, 1] {
        let (_scratch, dir, files) = create();
        let options = Options { log_file_bytes, ..Options::default() };
        let open = || Disk::verified(Arc::clone(&dir), files.shared(), &options).unwrap();
        let mut disk = open();
        disk.writer.write(&[batch(1..9)], true).unwrap();
        files.0.lock().unwrap().is_full = true;
        for _ in 0..2 {
            // It replaces entries, too.
            let full = disk.writer.write(&[batch(5..12)], true).unwrap_err();
            assert!(matches!(full, DiskError::Full { .. }), "{full}");
        }
        files.0.lock().unwrap().is_full = false;
        disk.writer.write(&[batch(5..12)], true).unwrap();
        let all = |disk: Disk| read_all(&disk.reader);
        assert_eq!(all(disk), entries(1, 1..12));
        assert_eq!(all(open()), entries(1, 1..12));
    }
}

#[test]
fn a_write_succeeds_later_if_too_many_files_were_open() {
    let (_scratch, dir, files) = create();
    // Each write begins another file.
    let options = Options { log_file_bytes: 1, cache_bytes: 0, ..Options::default() };
    let mut disk = Disk::verified(Arc::clone(&dir), files.shared(), &options).unwrap();
    disk.writer.write(&[batch(1..5)], true).unwrap();
    files.0.lock().unwrap().needs_files = true;
    let refused = disk.writer.write(&[batch(5..9)], true).unwrap_err();
    assert!(refused.to_string().contains("too many files are open"), "{refused}");
    let refused = disk.reader.entries(Index::new(1)..Index::new(3), u64::MAX, &mut Vec::new()).unwrap_err();
    assert!(refused.to_string().contains("too many files are open"), "{refused}");
    files.0.lock().unwrap().needs_files = false;
    disk.writer.write(&[batch(5..9)], true).unwrap();
    assert_eq!(disk.reader.last_index(), Index::new(8));
}

/// Some file systems look for space only when a file is flushed. The data that they had no space for is gone.
#[test]
fn no_write_relies_on_a_file_that_has_failed() {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    // 1,000 bytes are enough for a new file, but not for a copy or for zeros.
    for (flushes_fail, restarts, space) in [
        (Some(StorageFull), false, None),
        (Some(QuotaExceeded), false, Some(1_000)),
        (Some(StorageFull), true, None),
        (None, false, None),
        (None, true, None),
        (None, true, Some(1_000)),
    ] {
        let (_scratch, dir, files) = create();
        let open = || Disk::verified(Arc::clone(&dir), files.shared(), &Options::default());
        let set = |flushes_fail, space| {
            let mut recording = files.0.lock().unwrap();
            (recording.flushes_fail, recording.space) = (flushes_fail, space);
        };
        let mut disk = open().unwrap();
        disk.writer.write(&[batch(1..9), WriteBatch { group: GroupId(7), ..batch(1..3) }], true).unwrap();
        let before = files.events().len();
        set(flushes_fail, flushes_fail.is_none().then_some(0));
        assert!(matches!(disk.writer.write(&[batch(8..10)], true), Err(DiskError::Full { .. })));
        if restarts {
            // A start needs space only if it finds the failed write. It then gives up the reserve.
            assert_eq!(matches!(open(), Err(DiskError::Full { .. })), flushes_fail.is_some());
            files.record(Event::Create(RESERVE.to_owned(), Vec::new()));
            disk = open().unwrap();
        }
        set(None, space);
        assert!((0..2).any(|_| disk.writer.write(&[batch(8..10)], true).is_ok()));
        disk.writer.write(&[batch(10..11)], true).unwrap();

        let (events, mut random) = (files.events(), Rng::with_seed(3));
        for at in (before..=events.len()).flat_map(|at| [at; 8]) {
            let log = recovered(&Recorded::of(after_power_failure(&events, at, &mut random)), &dir).unwrap();
            let acknowledged = entries(1, 1..if at == events.len() { 11 } else { 9 });
            assert!(content(&dir, &log, GroupId::FIRST).starts_with(&acknowledged), "event {at}");
            assert_eq!(content(&dir, &log, GroupId(7)), entries(1, 1..3));
        }
    }
}

/// After a failed flush the state on disk is unknown, because the kernel may have dropped the pages. So no
/// further write may be acknowledged.
#[test]
fn writes_are_refused_after_a_failed_flush() {
    let (_scratch, dir, files) = create();
    let open = || Disk::verified(Arc::clone(&dir), files.shared(), &Options::default()).unwrap();
    let mut disk = open();
    disk.writer.write(&[batch(1..5)], true).unwrap();
    files.0.lock().unwrap().flushes_fail = Some(io::ErrorKind::Other);
    assert!(matches!(disk.writer.write(&[batch(5..9)], true), Err(DiskError::Io { .. })));
    files.0.lock().unwrap().flushes_fail = None;
    assert!(matches!(disk.writer.write(&[batch(5..9)], true), Err(DiskError::Failed)));
    // Acknowledged entries can still be read, and others aren't visible.
    assert_eq!(disk.reader.last_index(), Index::new(4));
    drop(disk);
    assert!([4, 8].contains(&open().reader.last_index().get()));
}

#[test]
fn a_start_refuses_a_snapshot_with_other_members_than_the_log_records() {
    let (_scratch, dir, files) = create();
    let mut snapshot = make_snapshot(&SnapshotStore::new(Arc::clone(&dir)), at(1, 5), b"");
    snapshot.metadata.conf_state.voters.pop();
    let state = State { base: at(1, 5), last: index(5), snapshot: Some(snapshot), ..State::default() };
    recovered(&files, &dir).unwrap().wal.commit(2, &[first(&state, &[])]).unwrap();
    let error = Disk::verified(dir, files.shared(), &options()).unwrap_err();
    assert!(error.to_string().contains("its header differs"), "{error}");
}
