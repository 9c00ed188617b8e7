//! A storage that returns wrong answers.

use std::cell::RefCell;
use std::fmt;
use std::ops::Range;
use std::rc::Rc;

use raft_core::{
    Entries, Entry, Inconsistency, Index, InitialState, MemoryStorage, NodeId, Snapshot, Storage,
    StorageError, Term,
};

use super::any::{self, Near};
use super::calls::{Disk, any_builder, any_call, any_disk};
use super::dice::Dice;
use super::watched::Watched;

/// Does the same as [`any_calls`](super::any_calls), but with a storage that returns errors and wrong
/// answers.
pub fn lying_storage(data: &[u8]) {
    let dice = Rc::new(RefCell::new(Dice::new(data)));
    let disk = any_disk(&mut dice.borrow_mut());
    let builder =
        any_builder(&mut dice.borrow_mut(), &disk).commit_on_followers(data.len().is_multiple_of(2));
    let Ok(raw) = raft_core::repeatable(|| builder.start(LyingStorage { disk, dice: Rc::clone(&dice) }))
    else {
        return;
    };
    let mut node = Watched::new(raw, Default::default());
    while !dice.borrow().is_spent() {
        let (near, id) = (node.near(), node.node().id());
        let call = any_call(&mut dice.borrow_mut(), near, id);
        call(&mut node);
    }
}

/// A storage that sometimes returns the truth, which is in `disk`, and sometimes something else.
#[derive(Clone)]
struct LyingStorage<'a> {
    disk: MemoryStorage,
    dice: Rc<RefCell<Dice<'a>>>,
}

/// Leaves out the dice, which aren't part of the node's state.
impl fmt::Debug for LyingStorage<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.disk.fmt(f)
    }
}

impl Disk for LyingStorage<'_> {
    fn memory(&mut self) -> &mut MemoryStorage {
        &mut self.disk
    }
}

impl LyingStorage<'_> {
    /// Returns the truth, an error, or the result of `lie`.
    fn answer<T>(
        &self,
        truth: impl FnOnce(&MemoryStorage) -> Result<T, StorageError>,
        lie: impl FnOnce(&mut Dice, Near) -> T,
    ) -> Result<T, StorageError> {
        let mut dice = self.dice.borrow_mut();
        match dice.below(8) {
            0..6 => truth(&self.disk),
            6 => Err(any_error(&mut dice)),
            _ => Ok(lie(&mut dice, self.near())),
        }
    }

    fn near(&self) -> Near {
        let last = self.disk.last_index().unwrap_or_default().get();
        Near {
            term: self.disk.hard_state().term.get(),
            last,
            commit: self.disk.hard_state().commit.get(),
            ..Near::default()
        }
    }
}

impl Storage for LyingStorage<'_> {
    fn initial_state(&self) -> Result<InitialState, StorageError> {
        self.answer(MemoryStorage::initial_state, |dice, near| InitialState {
            hard_state: any::hard_state(dice, near),
            conf_state: any::conf_state(dice),
            state_index: Index::ZERO,
        })
    }

    fn first_index(&self) -> Result<Index, StorageError> {
        self.answer(MemoryStorage::first_index, any::index)
    }

    fn last_index(&self) -> Result<Index, StorageError> {
        self.answer(MemoryStorage::last_index, any::index)
    }

    fn term(&self, index: Index) -> Result<Term, StorageError> {
        self.answer(|disk| disk.term(index), any::term)
    }

    fn entries(&self, range: Range<Index>, max_bytes: u64) -> Result<Entries, StorageError> {
        let truth = self.disk.entries(range.clone(), max_bytes);
        let read = truth.as_ref().map(|entries| entries.to_vec()).unwrap_or_default();
        let given = self.answer(
            |_| truth.map(|_| read.clone()),
            |dice, near| match dice.below(6) {
                0 => Vec::new(),
                1 => read.iter().skip(1).cloned().collect(),
                2 => read.iter().flat_map(|entry| [entry.clone(), entry.clone()]).collect(),
                3 => read.iter().rev().cloned().collect(),
                4 => consecutive(dice, near, &range),
                _ => dice.list(4, |dice| any::entry(dice, near)),
            },
        )?;
        Ok(given.into())
    }

    fn snapshot(&self, at_least: Index, to: NodeId) -> Result<Snapshot, StorageError> {
        self.answer(|disk| disk.snapshot(at_least, to), any::snapshot)
    }
}

/// Returns consecutive entries from the start of the range, with any terms, and perhaps too many.
fn consecutive(dice: &mut Dice, near: Near, range: &Range<Index>) -> Vec<Entry> {
    let mut next = range.start;
    let one = |dice: &mut Dice| {
        let entry = Entry { index: next, ..any::entry(dice, near) };
        next = next.next();
        entry
    };
    dice.list(6, one)
}

fn any_error(dice: &mut Dice) -> StorageError {
    match dice.below(6) {
        0 => StorageError::Compacted,
        1 => StorageError::Unavailable,
        2 => StorageError::Fetching,
        3 => StorageError::SnapshotTemporarilyUnavailable,
        4 => StorageError::Inconsistent(Inconsistency::NotContiguous),
        _ => StorageError::Other("the disk is on fire".into()),
    }
}
