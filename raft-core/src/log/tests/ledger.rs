//! Tests of writes in flight (thesis §10.2.1): an acknowledgement covers exactly what its write contained.

use std::vec::Vec;

use raft_proto::{LogPosition, Term};

use super::super::RaftLog;
use super::{at, config, entries_after, named, open, position, snapshot, stored};
use crate::entry_batches::EntryBatches;
use crate::storage::MemoryStorage;

/// A log whose writes are handed out and acknowledged by hand.
struct Writer {
    log: RaftLog<MemoryStorage>,
    number: u64,
}

impl Writer {
    /// Starts with four durable entries of term 1.
    fn new() -> Writer {
        Writer { log: open(stored(LogPosition::ZERO, &[1, 1, 1, 1]), &config(), 0), number: 0 }
    }

    fn append(&mut self, prev: LogPosition, terms: &[u64]) {
        self.log.append(prev, entries_after(prev.index.get(), terms));
    }

    /// Hands out a write in this term. Returns its number and entries.
    fn hand_out(&mut self, term: u64) -> (u64, Vec<(u64, u64)>) {
        let mut entries = EntryBatches::default();
        let snapshot = self.log.hand_out_unwritten(&mut entries).is_some();
        self.number += 1;
        self.log.on_write_handed_out(self.number, Term::new(term), snapshot, 0);
        (self.number, named(&entries))
    }

    /// Acknowledges the writes up to this number, in this term. Returns the last durable index.
    fn acknowledge(&mut self, number: u64, term: u64) -> u64 {
        while let Some(write) = self.log.acknowledge_write(number) {
            self.log.on_written(&write, Term::new(term));
        }
        self.log.durable().get()
    }
}

#[test]
fn three_leaders_over_one_index_need_three_writes() {
    // B017: the entry changes from term 1 to 2 and back. A leader of term 3 restores it.
    let mut writer = Writer::new();
    writer.append(position(1, 4), &[1]);
    let (first, held) = writer.hand_out(1);
    assert_eq!(held, [(1, 5)]);
    writer.append(position(1, 4), &[2]);
    let (second, held) = writer.hand_out(2);
    assert_eq!(held, [(2, 5)]);
    writer.append(position(1, 4), &[1]);
    let (third, held) = writer.hand_out(3);
    assert_eq!(held, [(1, 5)]);
    assert_eq!(writer.acknowledge(first, 3), 4, "the next write replaces it with that of term 2");
    assert_eq!(writer.acknowledge(second, 3), 4);
    assert_eq!(writer.acknowledge(third, 3), 5);
}

#[test]
fn a_write_of_truncated_entries_is_void_even_in_its_own_term() {
    // The ledger alone must detect this, because the term hasn't changed since the write.
    let mut writer = Writer::new();
    writer.append(position(1, 4), &[1, 1, 1]);
    let (first, _) = writer.hand_out(3);
    writer.append(position(1, 5), &[2]);
    writer.append(position(1, 5), &[1, 1]);
    let (second, held) = writer.hand_out(3);
    assert_eq!(held, [(1, 6), (1, 7)]);
    assert_eq!(writer.acknowledge(first, 3), 4);
    assert_eq!(writer.acknowledge(second, 3), 7, "the second write also covers the entries of the first");
}

#[test]
fn truncating_later_entries_leaves_a_write_valid() {
    let mut writer = Writer::new();
    writer.append(position(1, 4), &[1, 1]);
    let (first, _) = writer.hand_out(3);
    writer.append(position(1, 6), &[1, 1]);
    writer.append(position(1, 6), &[2]);
    assert_eq!(writer.acknowledge(first, 3), 6);
}

#[test]
fn a_write_of_an_earlier_term_does_not_count() {
    // The write of the new term's hard state covers everything unstable.
    let mut writer = Writer::new();
    writer.append(position(1, 4), &[1]);
    let (first, _) = writer.hand_out(1);
    let (second, held) = writer.hand_out(2);
    assert_eq!(held, []);
    assert_eq!(writer.acknowledge(first, 2), 4);
    assert_eq!(writer.acknowledge(second, 2), 5);
}

#[test]
fn one_acknowledgement_may_cover_many_writes() {
    let mut writer = Writer::new();
    for index in 4..8 {
        writer.append(position(1, index), &[1]);
        writer.hand_out(1);
    }
    assert_eq!(writer.log.writes_in_flight(), 4);
    assert_eq!(writer.acknowledge(3, 1), 7);
    assert_eq!(writer.log.writes_in_flight(), 1);
    assert_eq!(writer.acknowledge(3, 1), 7, "repeating an acknowledgement changes nothing");
    assert_eq!(writer.acknowledge(9, 1), 8);
    assert_eq!(writer.log.writes_in_flight(), 0);
}

#[test]
fn a_durable_snapshot_counts_even_in_a_later_term() {
    let mut writer = Writer::new();
    writer.log.restore(snapshot(2, 9), Vec::new());
    let (write, _) = writer.hand_out(2);
    assert_eq!(writer.acknowledge(write, 3), 9);
}

#[test]
fn the_write_of_an_older_snapshot_does_not_cover_a_newer_one() {
    let mut writer = Writer::new();
    writer.log.restore(snapshot(2, 9), Vec::new());
    let (older, _) = writer.hand_out(2);
    writer.log.restore(snapshot(2, 12), Vec::new());
    let (newer, _) = writer.hand_out(2);
    assert_eq!(writer.acknowledge(older, 2), 0);
    assert_eq!(writer.log.applied(), at(0));
    assert_eq!(writer.acknowledge(newer, 2), 12);
    assert_eq!(writer.log.applied(), at(12));
}
