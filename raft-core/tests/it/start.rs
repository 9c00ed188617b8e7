//! The cost of starting a node.

use std::cell::Cell;
use std::ops::Range;

use raft_core::{
    Config, Entries, Index, InitialState, MemoryStorage, NodeId, RawNode, Snapshot, Storage, StorageError,
    Term,
};

use crate::cluster::disk_with;
use crate::helpers::*;

/// A storage that counts the entries and terms that are read from it.
#[derive(Debug)]
struct Counting(MemoryStorage, Cell<usize>);

impl Storage for Counting {
    fn initial_state(&self) -> Result<InitialState, StorageError> {
        self.0.initial_state()
    }

    fn first_index(&self) -> Result<Index, StorageError> {
        self.0.first_index()
    }

    fn last_index(&self) -> Result<Index, StorageError> {
        self.0.last_index()
    }

    fn term(&self, index: Index) -> Result<Term, StorageError> {
        self.1.set(self.1.get() + 1);
        self.0.term(index)
    }

    fn entries(&self, range: Range<Index>, max: u64) -> Result<Entries, StorageError> {
        self.0.entries(range, max).inspect(|entries| self.1.set(self.1.get() + entries.len()))
    }

    fn snapshot(&self, at_least: Index, to: NodeId) -> Result<Snapshot, StorageError> {
        self.0.snapshot(at_least, to)
    }
}

#[test]
fn a_start_and_a_campaign_read_as_much_of_a_long_log_as_of_a_short_one() {
    let reads = [100, 100_000].map(|length| {
        let disk = disk_with(&[1, 2, 3], &vec![1; length], length as u64);
        let config = Config { applied: index(length as u64 - 5), ..Config::new(id(1), 0) };
        let mut node = RawNode::new(config, Counting(disk, Cell::new(0))).unwrap();
        node.campaign().unwrap();
        node.storage().1.get()
    });
    assert_eq!(reads[0], reads[1]);
}
