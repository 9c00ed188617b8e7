//! The whole log of a replica, which neither compaction nor damage changes. The checks read this instead of
//! the files, so they don't help a node to find its damage.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::Storage;
use raft_disk::{LogReader, WriteBatch};
use raft_proto::{Entry, Index, Snapshot};

use super::outcome::Check;

/// The entries that a replica has stored, or has received within a snapshot.
#[derive(Clone, Default)]
pub(super) struct History {
    pub(super) entries: Vec<Entry>,
    /// The commit index in the replica's log.
    commit: Index,
    /// The entries within each received snapshot, by its descriptor.
    received: BTreeMap<Bytes, Vec<Entry>>,
}

impl History {
    pub(super) fn up_to(&self, index: Index) -> &[Entry] {
        &self.entries[..self.entries.len().min(index.get() as usize)]
    }

    pub(super) fn committed(&self) -> &[Entry] {
        self.up_to(self.commit)
    }

    pub(super) fn on_received(&mut self, snapshot: &Snapshot, entries: Vec<Entry>) {
        self.received.insert(snapshot.data.clone(), entries);
    }

    /// Takes over a finished write. The error continues a sentence about the replica.
    pub(super) fn on_written(&mut self, batch: &WriteBatch) -> Check {
        if let Some(entries) = batch.snapshot.as_ref().and_then(|it| self.received.get(&it.data)) {
            if let Some(index) = difference(self.committed(), entries) {
                return Err(format!(
                    "has diverged unnoticed: a snapshot replaces its committed entry {index}"
                ));
            }
            self.entries.clone_from(entries);
        }
        batch.entries.iter().for_each(|entry| self.set(entry));
        self.commit = batch.hard_state.map_or(self.commit, |state| state.commit);
        Ok(())
    }

    /// Takes over the log that a start has found, with or without an interrupted write.
    pub(super) fn on_start(&mut self, log: &LogReader) -> Check {
        if let Some(entries) = log.latest_snapshot().and_then(|it| self.received.get(&it.data)) {
            self.entries.clone_from(entries);
        }
        let range = log.first_index()..log.last_index().next();
        self.entries.truncate(range.start.prev().get() as usize);
        if !range.is_empty() {
            let entries = Storage::entries(log, range, u64::MAX);
            entries
                .map_err(|error| format!("can't read its log: {error}"))?
                .iter()
                .for_each(|it| self.set(it));
        }
        self.commit = log.initial_state().0.commit;
        Ok(())
    }

    fn set(&mut self, entry: &Entry) {
        self.entries.truncate(entry.index.prev().get() as usize);
        self.entries.push(entry.clone());
    }
}

/// Returns the first index at which both logs have an entry, but not the same.
pub(super) fn difference(one: &[Entry], other: &[Entry]) -> Option<Index> {
    one.iter().zip(other).find(|(one, other)| one != other).map(|(entry, _)| entry.index)
}
