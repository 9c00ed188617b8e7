//! Tests of the batches that are handed out to apply.

use std::vec;
use std::vec::Vec;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use raft_proto::{Entries, Entry, Index, LogPosition, Term};

use super::super::RaftLog;
use super::super::apply_window::ApplyWindow;
use super::{at, config, id, named, open};
use crate::config::Config;
use crate::entry_batches::EntryBatches;
use crate::storage::{MemoryStorage, StorageError};

/// Returns entries of term 1 with payloads of these sizes.
fn sized(sizes: &[usize]) -> Vec<Entry> {
    let entry =
        |(size, index): (&usize, u64)| Entry::normal(Term::new(1), at(index), Bytes::from(vec![7; *size]));
    sizes.iter().zip(1..).map(entry).collect()
}

/// Returns a log of these entries. The first `stored` ones are durable.
fn log_of(entries: &[Entry], stored: usize, limit: u64, async_writes: bool) -> RaftLog<MemoryStorage> {
    let mut storage = MemoryStorage::new_cluster([id(1)]);
    storage.append(&entries[..stored].to_vec().into()).unwrap();
    let config = Config { max_committed_bytes: limit, async_writes, ..config() };
    let mut log = open(storage, &config, 0);
    log.append(log.last(), entries[stored..].to_vec());
    log
}

fn hand_out(log: &mut RaftLog<MemoryStorage>) -> Vec<(u64, u64)> {
    let mut entries = Entries::default();
    log.hand_out_committed(&mut entries).unwrap();
    named(&entries)
}

#[test]
fn a_written_batch_is_applied_without_copying() {
    let batch = Entries::from(sized(&[10; 4]));
    let written = |limit| {
        let mut log = log_of(&[], 0, limit, false);
        log.append(log.last(), batch.clone());
        log.hand_out_unwritten(&mut EntryBatches::default());
        log.on_write_handed_out(1, Term::new(1), false, 0);
        log.storage_mut().append(&batch).unwrap();
        let write = log.acknowledge_write(1).unwrap();
        log.on_written(&write, Term::new(1));
        log.commit_to(at(4));
        log
    };
    let mut page = Entries::default();
    written(u64::MAX).hand_out_committed(&mut page).unwrap();
    assert!(std::ptr::eq(&raw const *page, &raw const *batch), "the entries aren't copied");
    let one = batch[0].encoded_len();
    assert_eq!(hand_out(&mut written(3 * one)), named(&batch[..3]), "up to the limit");
    let mut log = written(u64::MAX);
    log.storage_mut().compact(at(1)).unwrap();
    let early = log.hand_out_committed(&mut page);
    assert!(matches!(early, Err(StorageError::Compacted)), "compacting unapplied entries is an error");
}

#[test]
fn the_next_page_starts_where_the_last_one_ended() {
    // B056: the commit index is 20, and a page has entries 11 to 15.
    let entries = sized(&[10; 20]);
    let five = 5 * entries[0].encoded_len();
    let mut log = log_of(&entries, 20, five, false);
    log.commit_to(at(20));
    let mut applied = Vec::new();
    for _ in 0..4 {
        let page = hand_out(&mut log);
        assert_eq!(page.len(), 5);
        applied.extend(page);
        assert!(log.to_apply().is_empty(), "paused until the page is acknowledged");
        assert_eq!(hand_out(&mut log), []);
        log.on_applied(at(u64::try_from(applied.len()).unwrap())).unwrap();
    }
    assert_eq!(applied, named(&entries));
}

#[test]
fn entries_that_are_not_durable_are_applied_only_with_synchronous_writes() {
    // B058.
    let entries = sized(&[1; 6]);
    let mut asynchronous = log_of(&entries, 4, 1000, true);
    let mut synchronous = log_of(&entries, 4, 1000, false);
    for log in [&mut asynchronous, &mut synchronous] {
        log.commit_to(at(6));
    }
    assert_eq!(asynchronous.to_apply(), at(1)..at(5));
    assert_eq!(hand_out(&mut asynchronous), named(&entries[..4]));
    assert_eq!(hand_out(&mut asynchronous), []);
    assert_eq!(hand_out(&mut synchronous), named(&entries));
    // Truncated entries are no longer durable, whatever was applied before.
    let mut cut = log_of(&entries, 4, 1000, true);
    cut.append(LogPosition::new(Term::new(1), at(2)), vec![Entry::normal(Term::new(2), at(3), Bytes::new())]);
    cut.commit_to(at(3));
    assert_eq!(cut.to_apply(), at(1)..at(3));
}

#[test]
fn pages_covered_by_a_snapshot_no_longer_count() {
    // The snapshot contains the effect of these entries, so the caller won't acknowledge them.
    let mut log = log_of(&sized(&[10; 4]), 4, 1, false);
    log.commit_to(at(4));
    assert_eq!(hand_out(&mut log), [(1, 1)]);
    log.restore(super::snapshot(1, 6), Vec::new());
    log.hand_out_unwritten(&mut EntryBatches::default()).unwrap();
    log.on_write_handed_out(1, Term::new(1), true, 0);
    let write = log.acknowledge_write(1).unwrap();
    log.on_written(&write, Term::new(1));
    log.append(LogPosition::new(Term::new(1), at(6)), super::entries_after(6, &[1]));
    log.commit_to(at(7));
    assert_eq!(hand_out(&mut log), [(1, 7)]);
}

#[test]
fn a_limit_of_zero_allows_one_entry_at_a_time() {
    let mut pages = ApplyWindow::new(&Config { max_committed_bytes: 0, ..config() });
    assert_eq!((pages.allowance(), pages.is_paused()), (0, false));
    pages.hand_out(&sized(&[1]).into(), at(1), true);
    assert!(pages.is_paused());
}

/// A model of the window: the entries of each page that isn't acknowledged.
#[derive(Debug, Default)]
struct Model {
    out: Vec<Vec<Entry>>,
    handed: usize,
    paused: bool,
}

impl Model {
    fn outstanding(&self) -> u64 {
        self.out.iter().flatten().map(Entry::encoded_len).sum()
    }

    /// Returns the longest run of entries that fits, but at least one.
    fn hand_out(&mut self, entries: &[Entry], end: usize, limit: u64) -> Vec<Entry> {
        if self.paused || self.handed >= end {
            return Vec::new();
        }
        let room = limit.saturating_sub(self.outstanding());
        let fits = |to: &usize| entries[self.handed..*to].iter().map(Entry::encoded_len).sum::<u64>() <= room;
        let to = (self.handed + 1..=end).filter(fits).max().unwrap_or(self.handed + 1);
        let page = entries[self.handed..to].to_vec();
        self.handed = to;
        self.out.push(page.clone());
        self.paused = self.outstanding() >= limit || to < end;
        page
    }

    fn acknowledge(&mut self, index: Index, limit: u64) -> u64 {
        let complete = |page: &Vec<Entry>| page.last().unwrap().index <= index;
        let payload =
            self.out.iter().filter(|page| complete(page)).flatten().map(|entry| entry.payload.len());
        let payload = payload.sum();
        self.out.retain(|page| !complete(page));
        self.paused = self.outstanding() >= limit;
        payload
    }
}

proptest! {
    #[test]
    fn each_page_is_the_longest_run_that_fits(
        sizes in vec(0_usize..40, 1..30),
        stored in any::<prop::sample::Index>(),
        limit in 1_u64..200,
        async_writes: bool,
        events in vec((0_usize..5, proptest::option::of(any::<prop::sample::Index>())), 0..40),
    ) {
        let entries = sized(&sizes);
        let stored = stored.index(entries.len() + 1);
        let mut log = log_of(&entries, stored, limit, async_writes);
        let mut model = Model::default();
        let mut committed = 0;
        for (ahead, acknowledged) in events {
            committed = entries.len().min(committed + ahead);
            log.commit_to(at(u64::try_from(committed).unwrap()));
            let end = if async_writes { committed.min(stored) } else { committed };
            let due = !log.to_apply().is_empty();
            let mut page = Entries::default();
            log.hand_out_committed(&mut page).unwrap();
            prop_assert_eq!(due, !page.is_empty(), "`to_apply` announces the page");
            prop_assert_eq!(&page, &model.hand_out(&entries, end, limit));
            if let Some(index) = acknowledged {
                let index = at(u64::try_from(index.index(model.handed + 1)).unwrap());
                prop_assert_eq!(log.on_applied(index), Ok(model.acknowledge(index, limit)));
            }
        }
    }
}
