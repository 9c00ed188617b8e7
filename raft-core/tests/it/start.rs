//! Starting a node: its setup and its cost.

use std::cell::Cell;
use std::ops::Range;

use raft_core::{
    ConfChangeV2, Config, Entries, Index, InitialState, MemoryStorage, NodeId, RawNode, Snapshot, Standing,
    Storage, StorageError, Term,
};

use crate::cluster::{disk_with, figure_2};
use crate::helpers::*;
use crate::node::finish_all;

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
        let mut node = RawNode::builder(config).start(Counting(disk, Cell::new(0))).unwrap();
        node.campaign().unwrap();
        node.storage().1.get()
    });
    assert_eq!(reads[0], reads[1]);
}

#[test]
fn the_settings_of_the_builder_take_effect() {
    let mut config = Config::new(id(1), 0);
    figure_2(&mut config);
    let (builder, disk) = (RawNode::builder(config), disk_with(&[1, 2, 3], &[], 0));
    assert_eq!(builder.clone().start(disk.clone()).unwrap().status().standing, Standing::Blank);

    let zones = [(id(1), 1), (id(2), 1), (id(3), 2)];
    let builder = builder.vouch_for_storage(true).vouch_for_peers(true).commit_groups(zones);
    let mut node = builder.start(disk).unwrap();
    assert_eq!(node.status().standing, Standing::Full);
    node.campaign().unwrap();
    node.step(message(2, 1, 1, granted())).unwrap();
    finish_all(&mut node);
    // No peer has shown yet that it has caught up.
    propose_change(&mut node, ConfChangeV2::add_voter(id(4)));
    for (peer, commit) in [(2, 0), (3, 1)] {
        node.step(message(peer, 1, 1, accepted(1))).unwrap();
        assert_eq!(node.commit_index(), index(commit));
    }
}
