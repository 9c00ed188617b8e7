//! Compares the end of the log in memory with a list of all entries.

use std::vec::Vec;

use proptest::collection::vec;
use proptest::prelude::*;
use raft_proto::{Entries, Entry, LogPosition};

use super::super::tail::LogTail;
use super::{at, entries_after, named, position, snapshot};
use crate::entry_batches::EntryBatches;

/// A model of the tail: the whole log, and how much of it is durable and handed out.
#[derive(Clone, Debug)]
struct Model {
    before: LogPosition,
    log: Vec<Entry>,
    /// Entries up to this index needn't be kept.
    needless: u64,
    durable: u64,
    handed: u64,
    /// A snapshot at `before`, and whether it was handed out.
    snapshot: Option<bool>,
}

impl Model {
    fn last(&self) -> LogPosition {
        self.log.last().map_or(self.before, Entry::position)
    }

    fn position(&self, index: u64) -> Option<LogPosition> {
        [self.before]
            .into_iter()
            .chain(self.log.iter().map(Entry::position))
            .find(|own| own.index == at(index))
    }

    fn after(&self, index: u64) -> Vec<Entry> {
        self.log.iter().filter(|entry| entry.index > at(index)).cloned().collect()
    }

    fn check(&self, tail: &LogTail) {
        assert_eq!(Some(tail.base()), self.position(self.durable), "{self:?}");
        assert_eq!(tail.last(), self.last(), "{self:?}");
        assert_eq!(tail.is_empty(), self.durable == self.last().index.get(), "{self:?}");
        let has_work = self.handed < self.last().index.get() || self.snapshot == Some(false);
        assert_eq!(tail.has_work(), has_work, "{self:?}");
        let pending = tail.snapshot().map(|snapshot| snapshot.position());
        assert_eq!(pending, self.snapshot.map(|_| self.before), "{self:?}");
        let start = tail.start().index.get();
        assert!(start <= self.needless, "{start} in {self:?}");
        assert_eq!(Some(tail.start()), self.position(start), "{self:?}");
        for index in 0..self.last().index.get() + 3 {
            let expected = self.position(index).filter(|_| index >= start).map(|own| own.term);
            assert_eq!(tail.term(at(index)), expected, "{index} in {self:?}");
            if index > start {
                assert!(tail.from(at(index)).eq(&self.after(index - 1)), "{index} in {self:?}");
                for (end, count) in (index..self.last().index.get() + 2).zip(0..) {
                    let page = tail.page(at(index)..at(end), u64::MAX);
                    assert!(
                        page.iter().eq(self.after(index - 1).iter().take(count)),
                        "{index}..{end} in {self:?}"
                    );
                }
                for limit in [0, 9, 20] {
                    let page = tail.page(at(index)..self.last().index.next(), limit);
                    let expected = Entries::from(self.after(index - 1)).fitting(0, limit);
                    assert_eq!(page, expected, "{index}, {limit} in {self:?}");
                }
            }
        }
    }
}

#[derive(Clone, Debug)]
enum Event {
    Replace { back: u64, steps: Vec<u64> },
    Append { count: usize, seal: bool },
    HandOut,
    Stable(u64),
    Forget { applying: u64, all: bool },
    Restore { ahead: u64, step: u64 },
    StableSnapshot,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        4 => (0_u64..6, vec(0_u64..2, 1..5)).prop_map(|(back, steps)| Event::Replace { back, steps }),
        4 => (1_usize..4, any::<bool>()).prop_map(|(count, seal)| Event::Append { count, seal }),
        3 => (0_u64..12, prop::bool::weighted(0.2)).prop_map(|(applying, all)| Event::Forget { applying, all }),
        3 => Just(Event::HandOut),
        3 => (0_u64..10).prop_map(Event::Stable),
        1 => (1_u64..5, 0_u64..2).prop_map(|(ahead, step)| Event::Restore { ahead, step }),
        1 => Just(Event::StableSnapshot),
    ]
}

proptest! {
    #[test]
    fn the_tail_behaves_like_a_list(start in 0_u64..4, events in vec(event(), 0..30)) {
        let before = position(start, start);
        let mut tail = LogTail::new(before);
        let mut model =
            Model { before, log: Vec::new(), needless: start, durable: start, handed: start, snapshot: None };
        for event in events {
            match event {
                Event::Replace { back, steps } => {
                    let index = model.last().index.get().saturating_sub(back).max(model.before.index.get());
                    let prev = model.position(index).unwrap();
                    let mut term = prev.term.get();
                    let terms: Vec<u64> = steps.iter().map(|step| { term += step; term }).collect();
                    let entries = entries_after(index, &terms);
                    tail.replace_after(prev, entries.clone().into());
                    model.log.retain(|entry| entry.index <= prev.index);
                    model.log.extend(entries);
                    model.needless = model.needless.min(index);
                    model.durable = model.durable.min(index);
                    model.handed = model.handed.min(index);
                }
                Event::Append { count, seal } => {
                    let last = model.last();
                    let mut entries = entries_after(last.index.get(), &std::vec![last.term.get(); count]);
                    model.log.extend(entries.iter().cloned());
                    tail.append(&mut entries);
                    prop_assert!(entries.is_empty());
                    if seal {
                        tail.seal();
                    }
                }
                Event::Forget { applying, all } => {
                    tail.forget(at(applying), if all { 0 } else { u64::MAX });
                    let needless = model.durable.min(if all { u64::MAX } else { applying });
                    model.needless = model.needless.max(needless);
                }
                Event::HandOut => {
                    let mut out = EntryBatches::default();
                    let given = tail.hand_out(&mut out);
                    prop_assert_eq!(named(&out), named(&model.after(model.handed)));
                    let due = (model.snapshot == Some(false)).then_some(model.before);
                    prop_assert_eq!(given.map(|snapshot| snapshot.position()), due);
                    model.handed = model.last().index.get();
                    model.snapshot = model.snapshot.map(|_| true);
                }
                Event::Stable(index) => {
                    let index = index.min(model.handed);
                    tail.stable_to(at(index));
                    model.durable = model.durable.max(index);
                }
                Event::Restore { ahead, step } => {
                    let last = model.last();
                    let (term, index) = (last.term.get() + step, last.index.get() + ahead);
                    tail.restore(snapshot(term, index));
                    let before = position(term, index);
                    model = Model {
                        before,
                        log: Vec::new(),
                        needless: index,
                        durable: index,
                        handed: index,
                        snapshot: Some(false),
                    };
                }
                Event::StableSnapshot => {
                    let expected = model.snapshot.take().map(|_| model.before.index);
                    prop_assert_eq!(tail.stable_snapshot(), expected);
                }
            }
            model.check(&tail);
        }
    }
}

#[test]
fn entries_are_handed_out_again_only_if_they_changed() {
    // B018: while a write of 5 to 7 is in flight, a leader of term 2 replaces 5 and 6.
    let mut tail = LogTail::new(position(1, 4));
    tail.replace_after(position(1, 4), entries_after(4, &[1, 1, 1]).into());
    let mut out = EntryBatches::default();
    assert!(tail.hand_out(&mut out).is_none());
    assert_eq!(named(&out), [(1, 5), (1, 6), (1, 7)]);
    assert!(!tail.has_work());
    tail.replace_after(position(1, 4), entries_after(4, &[2, 2]).into());
    assert!(tail.has_work());
    tail.hand_out(&mut out);
    assert_eq!(named(&out), [(2, 5), (2, 6)]);
}

/// Returns whether both slices are the same memory.
fn shared(left: &[Entry], right: &[Entry]) -> bool {
    core::ptr::eq(left, right)
}

#[test]
fn the_same_batch_is_sent_written_and_applied() {
    let mut tail = LogTail::new(position(1, 4));
    for index in [4, 6] {
        tail.append(&mut entries_after(index, &[1, 1]));
    }
    tail.seal();
    let sent = tail.page(at(5)..at(9), u64::MAX);
    let mut written = EntryBatches::default();
    tail.hand_out(&mut written);
    tail.stable_to(at(8));
    tail.forget(at(4), u64::MAX);
    let applied = tail.page(at(5)..at(9), u64::MAX);
    let written: Vec<&Entries> = written.batches().collect();
    assert_eq!(written.len(), 1);
    assert!(shared(&sent, written[0]) && shared(&sent, &applied));
    assert!(shared(&sent[1..3], &tail.page(at(6)..at(8), u64::MAX)), "a part is shared too");
}

#[test]
fn batches_that_are_written_together_are_not_copied() {
    let mut tail = LogTail::new(position(1, 0));
    for index in 0..3 {
        tail.replace_after(position(1, index), entries_after(index, &[1]).into());
    }
    let mut written = EntryBatches::default();
    tail.hand_out(&mut written);
    assert_eq!(named(&written), [(1, 1), (1, 2), (1, 3)]);
    let batches: Vec<&Entries> = written.batches().collect();
    assert_eq!(batches.len(), 3);
    for (batch, index) in batches.into_iter().zip(1..) {
        assert!(shared(batch, &tail.page(at(index)..at(index + 1), u64::MAX)));
    }
}

#[test]
fn durable_entries_are_kept_until_applied_up_to_a_limit() {
    let kept_after = |applying: u64, max_bytes: u64| {
        let mut tail = LogTail::new(position(1, 0));
        for index in 0..4 {
            tail.replace_after(position(1, index), entries_after(index, &[1]).into());
            tail.hand_out(&mut EntryBatches::default());
        }
        tail.stable_to(at(3));
        tail.forget(at(applying), max_bytes);
        tail.start().index.get()
    };
    let one = entries_after(0, &[1])[0].encoded_len();
    assert_eq!(kept_after(0, 4 * one), 0);
    assert_eq!(kept_after(2, 4 * one), 2);
    assert_eq!(kept_after(9, 4 * one), 3, "entries that aren't durable are kept");
    assert_eq!(kept_after(0, 4 * one - 1), 1, "the oldest entries are dropped first");
    assert_eq!(kept_after(0, 0), 3);
}

#[test]
fn only_large_buffers_are_freed() {
    let at_once: fn(&mut LogTail) = |tail| tail.forget(tail.last().index, u64::MAX);
    let one_by_one: fn(&mut LogTail) = |tail| while !tail.take_first().is_empty() {};
    let capacity_after = |count: usize, drain: fn(&mut LogTail)| {
        let mut tail = LogTail::new(position(1, 0));
        for index in 0..count as u64 {
            tail.replace_after(position(1, index), entries_after(index, &[1]).into());
        }
        tail.append(&mut entries_after(count as u64, &std::vec![1; count]));
        let open = tail.capacity().1;
        tail.seal();
        let used = (tail.capacity().0, open);
        tail.stable_to(at(2 * count as u64));
        drain(&mut tail);
        (used, tail.capacity())
    };
    for drain in [at_once, one_by_one] {
        let ((batches, open), left) = capacity_after(1_000, drain);
        assert!(batches >= 1_000 && open >= 1_000 && left == (0, 0), "{batches} {open} {left:?}");
        let (used, left) = capacity_after(8, drain);
        assert_eq!(left, used, "small buffers are reused");
    }
}

#[test]
fn the_size_is_exact_however_many_proposals_are_open() {
    let (mut tail, mut bytes) = (LogTail::new(position(1, 1)), 0);
    for round in 0..400 {
        let mut entries = entries_after(tail.last().index.get(), &[1, 1][..=round % 2]);
        bytes += Entries::from(entries.clone()).encoded_len();
        tail.append(&mut entries);
        if round % 150 == 149 {
            tail.seal();
        }
        assert_eq!(tail.bytes(), bytes);
    }
}
