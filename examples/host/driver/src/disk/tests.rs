//! Tests with a simulated disk, which can lose power between any two writes, keep any part of the unflushed
//! data, and fail.

mod damage;
mod merging;
mod recorded;

use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use fastrand::Rng;
use raft_proto::{Entry, HardState, Index, LogPosition, NodeId, Snapshot, Term};

use super::fs::{names, volume};
use super::log::record::{self, Found};
use super::*;
use recorded::{Event, Recorded, after_power_failure};

fn entries(term: u64, range: std::ops::Range<u64>) -> Vec<Entry> {
    let data = |n: u64| Bytes::from(format!("{n} of {term} ").repeat(20));
    range.map(|n| Entry::normal(Term::new(term), Index::new(n), data(n))).collect()
}

fn identity() -> Identity {
    Identity { node: NodeId::new(1).unwrap(), cluster: String::new() }
}

/// A data directory for the messages of errors. The log is elsewhere.
fn data_dir(dir: &Path) -> Arc<DataDir> {
    Arc::new(DataDir::open(dir, &identity()).unwrap().0)
}

/// Returns a part of a write that changes the first group.
fn first<'a>(state: &'a State, batches: &'a [&'a [Entry]]) -> Part<'a> {
    Part { group: GroupId::FIRST, state, batches }
}

/// Creates an empty log and the directory for it.
fn create(files: &Recorded, dir: &Path) {
    let dir = data_dir(dir);
    Wal::create(&files.shared(), &dir, &[first(&State::default(), &[])]).unwrap();
    dir.write_whole(ACKNOWLEDGED, &LastWrite::content(1)).unwrap();
}

/// Returns a batch that appends these entries in term 1.
fn batch(range: std::ops::Range<u64>) -> WriteBatch {
    let hard_state = Some(HardState { term: Term::new(1), ..HardState::default() });
    WriteBatch { entries: entries(1, range).into(), hard_state, ..WriteBatch::default() }
}

/// The length at which the tests begin another file.
const FILE_BYTES: u64 = 3_000;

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

/// Makes a history of appends, replaced tails, compactions and a new start. Returns the number of events and
/// the expected entries after each write.
fn history(files: &Recorded, dir: &Arc<DataDir>) -> Vec<(usize, Vec<Entry>)> {
    let mut log = recovered(files, dir).unwrap();
    let mut after = vec![(files.events().len(), Vec::new())];
    let mut expected: Vec<Entry> = Vec::new();
    let mut base = 0;
    for n in 1..=40_u64 {
        let mut last = base + expected.len() as u64;
        if n % 19 == 0 {
            // A snapshot replaces the log.
            expected.clear();
            last += 30;
            base = last;
        }
        let from = last + 1 - (n % 3).min(last - base);
        let new = entries(n, from..from + n * 3 % 17);
        expected.retain(|entry| entry.index.get() < from || new.is_empty());
        expected.extend(new.iter().cloned());
        if n % 4 == 0 {
            let compacted = expected.len() / 2;
            expected.drain(..compacted);
            base += compacted as u64;
        }
        if log.wal.is_file_full() {
            log.number += 1;
            let (state, _) = &log.groups[&GroupId::FIRST];
            log.wal.begin_file(log.number, &[first(state, &[])]).unwrap();
            let same = after.last().unwrap().1.clone();
            after.push((files.events().len(), same));
        }
        let state = State {
            base: LogPosition { term: Term::new(0), index: Index::new(base) },
            last: Index::new(base + expected.len() as u64),
            ..State::default()
        };
        log.number += 1;
        let added = log.wal.commit(log.number, &[first(&state, &[&new])]).unwrap();
        after.push((files.events().len(), expected.clone()));
        let (old, places) = log.groups.get_mut(&GroupId::FIRST).unwrap();
        new.iter().zip(added).for_each(|(entry, place)| places.set(entry.index, place));
        drop(places.truncate(state.last));
        drop(places.compact(state.base.index));
        *old = state;
        log.wal.remove_unused();
    }
    after
}

/// Checks the guarantee that everything relies on: one flush per commit is enough, no matter which part of
/// an unfinished commit reaches the disk.
#[test]
fn an_acknowledged_commit_survives_a_power_failure_at_any_moment() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = data_dir(scratch.path());
    let files = Recorded::default();
    Wal::create(&files.shared(), &dir, &[first(&State::default(), &[])]).unwrap();
    let made = files.events().len();
    let after = history(&files, &dir);
    let events = files.events();
    let removed = events.iter().filter(|event| matches!(event, Event::Remove(_))).count();
    assert!(removed > 5, "only {removed} files were removed");
    let mut random = Rng::with_seed(1);
    let (mut finished, mut rolled_back) = (0, 0);
    for at in made..=events.len() {
        for _ in 0..5 {
            let files = Recorded::of(after_power_failure(&events, at, &mut random));
            let log = recovered(&files, &dir).unwrap_or_else(|error| panic!("event {at}: {error}"));
            let number = usize::try_from(log.number).unwrap();
            let acknowledged = after.iter().filter(|(done, _)| *done <= at).count().max(1);
            assert!(
                number >= acknowledged,
                "event {at}: write {acknowledged} was acknowledged, but {number} is the last one present"
            );
            assert!(number <= acknowledged + 1, "event {at}: write {number} is present but wasn't started");
            assert_eq!(
                content(&dir, &log, GroupId::FIRST),
                after[number - 1].1,
                "event {at}, write {number}"
            );
            if number > acknowledged { finished += 1 } else { rolled_back += 1 }
        }
    }
    assert!(finished > 0 && rolled_back > 0, "{finished} finished, {rolled_back} rolled back");
}

/// Two groups are idle, while a third one fills file after file.
#[test]
fn idle_groups_do_not_keep_old_files() {
    let scratch = tempfile::tempdir().unwrap();
    let files = Recorded::default();
    create(&files, scratch.path());
    let dir = data_dir(scratch.path());
    let options = Options { log_file_bytes: FILE_BYTES, ..Options::default() };
    let mut disk = Disk::verified(Arc::clone(&dir), Arc::new(files.clone()), &options).unwrap();
    let groups = [2, 3, 4].map(GroupId);
    let write = |group, term, range| {
        let hard_state = Some(HardState { term: Term::new(term), ..HardState::default() });
        WriteBatch { group, hard_state, entries: entries(term, range).into(), ..WriteBatch::default() }
    };
    let made = files.events().len();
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
    assert!(made < after[0].0);
    // The readers find the entries where they are now.
    let mut all = Vec::new();
    let reader = disk.reader.group(groups[0], &ConfState::default());
    reader.entries(Index::new(1)..Index::new(6), u64::MAX, &mut all).unwrap();
    assert_eq!(all, entries(1, 1..6));
}

/// A process may often open only 1,024 files.
#[test]
fn a_long_log_needs_few_open_files() {
    let scratch = tempfile::tempdir().unwrap();
    let files = Recorded::default();
    create(&files, scratch.path());
    let dir = data_dir(scratch.path());
    let options = Options { log_file_bytes: FILE_BYTES, ..Options::default() };
    let open = || Disk::verified(Arc::clone(&dir), files.shared(), &options).unwrap();
    let mut disk = open();
    for first in 1..300 {
        disk.writer.write(&[batch(first..first + 1)], true).unwrap();
    }
    drop(disk);
    let disk = open();
    let mut all = Vec::new();
    disk.reader.entries(Index::new(1)..Index::new(300), u64::MAX, &mut all).unwrap();
    assert_eq!(all, entries(1, 1..300));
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
    let scratch = tempfile::tempdir().unwrap();
    let dir = data_dir(scratch.path());
    let files = Recorded::default();
    Wal::create(&files.shared(), &dir, &[first(&State::default(), &[])]).unwrap();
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
    let scratch = tempfile::tempdir().unwrap();
    let dir = data_dir(scratch.path());
    let files = Recorded::default();
    Wal::create(&files.shared(), &dir, &[first(&State::default(), &[])]).unwrap();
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
    let scratch = tempfile::tempdir().unwrap();
    let files = Recorded::default();
    create(&files, scratch.path());
    let mut log = recovered(&files, &data_dir(scratch.path())).unwrap();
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
        let scratch = tempfile::tempdir().unwrap();
        let files = Recorded::default();
        let options = Options { log_file_bytes, ..Options::default() };
        let open = || Disk::verified(data_dir(scratch.path()), Arc::new(files.clone()), &options).unwrap();
        create(&files, scratch.path());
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
        let all = |disk: Disk| {
            let mut all = Vec::new();
            disk.reader.entries(Index::new(1)..Index::new(12), u64::MAX, &mut all).unwrap();
            all
        };
        assert_eq!(all(disk), entries(1, 1..12));
        assert_eq!(all(open()), entries(1, 1..12));
    }
}

#[test]
fn a_write_succeeds_later_if_too_many_files_were_open() {
    let scratch = tempfile::tempdir().unwrap();
    let files = Recorded::default();
    create(&files, scratch.path());
    // Each write begins another file.
    let options = Options { log_file_bytes: 1, cache_bytes: 0, ..Options::default() };
    let mut disk = Disk::verified(data_dir(scratch.path()), Arc::new(files.clone()), &options).unwrap();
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
        let (scratch, files) = (damage::scratch(), Recorded::default());
        create(&files, scratch.path());
        let dir = data_dir(scratch.path());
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
    let scratch = tempfile::tempdir().unwrap();
    let files = Recorded::default();
    let open =
        || Disk::verified(data_dir(scratch.path()), Arc::new(files.clone()), &Options::default()).unwrap();
    create(&files, scratch.path());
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
fn a_damaged_entry_is_detected_when_it_is_read() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = data_dir(scratch.path());
    let files = Recorded::default();
    Wal::create(&files.shared(), &dir, &[first(&State::default(), &[])]).unwrap();
    let mut log = recovered(&files, &dir).unwrap();
    let places = log.wal.commit(2, &[first(&State::default(), &[&entries(1, 1..30)])]).unwrap();
    let read = || {
        let mut got = Vec::new();
        wal::read(&dir, Index::new(1), &places, |entry| {
            got.push(entry);
            Ok(())
        })
        .map(|()| got)
    };
    assert_eq!(read().unwrap(), entries(1, 1..30));

    let damaged = b"17 of 1 17 of 1";
    for file in files.0.lock().unwrap().files.values_mut() {
        let place = (0..file.len()).find(|at| file[*at..].starts_with(damaged)).unwrap();
        file[place] ^= 4;
    }
    let error = read().unwrap_err();
    assert!(
        matches!(&error, DiskError::Corrupt { what: Corruption::Entry(at), .. } if at.get() == 17),
        "{error}"
    );
}

#[test]
fn a_torn_record_of_the_last_write_loses_at_most_one_number() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(ACKNOWLEDGED);
    let volume = volume::Volume::Real(dir.path().to_path_buf());
    std::fs::write(&path, LastWrite::content(40)).unwrap();
    for number in 41..45 {
        let mut last_write = LastWrite::open(&volume).unwrap();
        last_write.set(number).unwrap();
        assert_eq!(last_write.number().unwrap(), Some(number));
        let whole = std::fs::read(&path).unwrap();
        for at in [0, 8, 23, 4096, 4096 + 15] {
            let mut damaged = whole.clone();
            damaged[at] ^= 1;
            std::fs::write(&path, &damaged).unwrap();
            assert!(last_write.number().unwrap().is_some_and(|left| left + 1 >= number));
        }
        std::fs::write(&path, &whole).unwrap();
    }
    std::fs::write(&path, []).unwrap();
    assert_eq!(LastWrite::open(&volume).unwrap().number().unwrap(), None);
}

#[test]
fn a_record_with_a_flipped_bit_is_refused() {
    let node = NodeId::new(3).unwrap();
    let metadata = raft_proto::SnapshotMetadata { index: Index::new(4), ..Default::default() };
    let state = State {
        hard_state: HardState {
            term: Term::new(5),
            vote: Some(node),
            commit: Index::new(6),
            catching_up: true,
        },
        base: LogPosition { term: Term::new(1), index: Index::new(2) },
        last: Index::new(8),
        snapshot: Some(Snapshot { metadata, data: Bytes::from_static(b"data") }),
        bootstrap: ConfState::of_voters([node]),
    };
    let salt = 77;
    let mut encoded = BytesMut::new();
    let new = entries(5, 7..9);
    let batches = [&new[..1], &new[1..]];
    let empty = State::default();
    let parts = [Part { group: GroupId(7), state: &state, batches: &batches }, first(&empty, &[])];
    let places = record::encode(salt, 9, &parts, &mut encoded);
    let encoded = encoded.freeze();
    let record = record::decode(&encoded, 0, salt, 9).unwrap();
    let indexes = [7, 8].map(Index::new);
    let entries = indexes.into_iter().zip(places.clone()).collect();
    let found = [
        Found { group: GroupId(7), state, entries },
        Found { group: GroupId::FIRST, state: State::default(), entries: Vec::new() },
    ];
    assert_eq!((&record.parts[..], record.end), (&found[..], encoded.len()));
    assert_eq!(record::decode_entry(indexes[0], &encoded[places[0].clone()]).as_ref(), Some(&new[0]));
    assert_eq!(record::decode_entry(indexes[1], &encoded[places[0].clone()]), None, "the wrong index");

    assert_eq!(record::decode(&encoded, 0, salt + 1, 9), None, "a record of another file");
    assert_eq!(record::decode(&encoded, 0, salt, 10), None, "another number");
    let used = encoded.iter().rposition(|byte| *byte != 0).unwrap() + 1;
    for bit in 0..used * 8 {
        let mut flipped = encoded.to_vec();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(record::decode(&flipped.into(), 0, salt, 9), None, "bit {bit}");
    }
}

/// Otherwise a client could make a node report damage after a torn write.
#[test]
fn a_value_does_not_pass_for_a_record() {
    let (salt, other) = (1, 2);
    let seems_later = |forged_with| {
        let mut forged = BytesMut::new();
        record::encode(forged_with, 99, &[first(&State::default(), &[])], &mut forged);
        // One of these puts the forged record at a place where one could begin.
        (0..8).any(|padding| {
            let value = [&vec![0; padding], &forged[..]].concat();
            let entry = Entry::normal(Term::new(1), Index::new(1), Bytes::from(value));
            let mut file = BytesMut::new();
            record::encode(salt, 2, &[first(&State::default(), &[&[entry]])], &mut file);
            record::find_later(&file, 0, salt, 2).is_some()
        })
    };
    assert!(seems_later(salt) && !seems_later(other));
}

#[test]
fn the_log_index_gives_the_term_of_every_entry() {
    let terms = [1, 1, 3, 3, 3, 4, 7, 7].map(Term::new);
    let position = |n: usize| LogPosition { term: terms[n - 1], index: Index::new(n as u64) };
    let mut whole = LogIndex::empty(LogPosition::ZERO);
    (1..=8).for_each(|n| whole.push(position(n)).unwrap());
    for base in 0..=8 {
        for last in base..=8 {
            let mut index = whole.clone();
            index.truncate(Index::new(last as u64));
            index.compact(Index::new(base as u64));
            for n in 0..=9 {
                let expected = match n {
                    _ if n < base => Err("compacted"),
                    _ if n > last => Err("unavailable"),
                    0 => Ok(Term::ZERO),
                    _ => Ok(terms[n - 1]),
                };
                let got = index.term(Index::new(n as u64)).map_err(|error| match error {
                    ReadError::Compacted => "compacted",
                    _ => "unavailable",
                });
                assert_eq!(got, expected, "the term at {n} between {base} and {last}");
            }
            let expected = if last == 0 { Term::ZERO } else { terms[last - 1] };
            assert_eq!(index.last_term(), expected);
        }
    }
}
