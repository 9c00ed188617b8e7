//! Writes a `Ready` in [steps](Ready::steps), as a storage with separate files does.

use raft_core::{Index, MemoryStorage, Ready, Snapshot, Storage, StorageError};

use super::{Disk, DiskState, newest};
use crate::store::Store;
use crate::violation::Check;

/// A part of a write after which a node may crash.
#[derive(Debug)]
pub(crate) enum Piece {
    /// The removal of the entries from this index on.
    Truncation(Index),
    /// The first entries of the next step.
    Prefix(Ready),
    /// A whole step.
    Step(Ready),
}

impl<S: Store> DiskState<S> {
    /// Writes one step. Syncing the log or the snapshot doesn't sync the hard state.
    pub(super) fn write_step(&mut self, step: &Ready) -> Check {
        let result = self.stored.persist(step);
        self.synced = step.hard_state.filter(|_| step.must_sync).unwrap_or(self.synced);
        self.fits(result)
    }
}

impl<S: Store> Disk<S> {
    /// Makes the disk write in steps. It must hold no storage to test, because those get whole `Ready`s.
    pub(crate) fn write_in_steps(&self) {
        self.0.borrow_mut().writes_in_steps = true;
    }

    /// Divides a write into pieces. `choice` decides the lengths of the prefixes.
    pub(crate) fn pieces(&self, ready: &Ready, choice: usize) -> Vec<Piece> {
        let mut pieces = Vec::new();
        let first = ready.entries.first().map(|entry| entry.index);
        let mut replaced = first.filter(|first| *first <= self.last() && ready.snapshot.is_none());
        for step in ready.steps() {
            let count = step.entries.iter().count();
            pieces.extend(replaced.take_if(|_| count > 0).map(Piece::Truncation));
            if count > 1 {
                let mut prefix = Ready::default();
                let entries = step.entries.iter().take(1 + choice / 16 % (count - 1)).cloned();
                prefix.entries = [entries.collect::<raft_core::Entries>()].into_iter().collect();
                pieces.push(Piece::Prefix(prefix));
            }
            pieces.push(Piece::Step(step));
        }
        pieces
    }

    /// Writes the pieces that precede a crash.
    pub(crate) fn write_pieces(&self, pieces: &[Piece]) -> Check {
        let mut state = self.0.borrow_mut();
        for piece in pieces {
            match piece {
                Piece::Truncation(first) => state.stored = state.fits(truncated(&state.stored, *first))?,
                Piece::Prefix(step) | Piece::Step(step) => state.write_step(step)?,
            }
        }
        Ok(())
    }
}

/// Returns a copy of a storage without the entries from `first` on.
fn truncated(stored: &MemoryStorage, first: Index) -> Result<MemoryStorage, StorageError> {
    let mut copy = MemoryStorage::joining();
    if let Some(snapshot) = newest(stored) {
        let mut start = Snapshot::default();
        start.metadata.index = stored.first_index()?.prev();
        start.metadata.term = stored.term(start.metadata.index)?;
        if !start.metadata.index.is_zero() {
            copy.apply_snapshot(start)?;
        }
        copy.set_snapshot(snapshot);
    }
    copy.append(&stored.all_entries().take_while(|entry| entry.index < first).cloned().collect())?;
    copy.set_initial_members(stored.initial_state()?.conf_state);
    copy.set_hard_state(stored.hard_state());
    Ok(copy)
}
