//! A requested snapshot waits while the storage fetches the entries after it.

use std::cell::Cell;
use std::ops::Range;

use raft_core::{
    AppendEntriesReply, Body, Bytes, Entries, Entry, Index, InitialState, LogPosition, MemoryStorage, NodeId,
    Payload, RawNode, Snapshot, Storage, StorageError, Term,
};

use crate::cluster::disk_with;
use crate::helpers::*;
use crate::node::node_on;

const WINDOW: u64 = 1_000;

/// A log whose cache holds a single page of two entries.
struct SmallCache {
    disk: MemoryStorage,
    page: Entries,
    wanted: Cell<Option<Range<Index>>>,
    is_broken: bool,
}

impl Storage for SmallCache {
    fn initial_state(&self) -> Result<InitialState, StorageError> {
        self.disk.initial_state()
    }

    fn first_index(&self) -> Result<Index, StorageError> {
        self.disk.first_index()
    }

    fn last_index(&self) -> Result<Index, StorageError> {
        self.disk.last_index()
    }

    fn term(&self, index: Index) -> Result<Term, StorageError> {
        self.disk.term(index)
    }

    fn entries(&self, range: Range<Index>, _: u64) -> Result<Entries, StorageError> {
        if self.is_broken {
            return Err(StorageError::Other("the disk is on fire".into()));
        }
        if self.page.first().is_some_and(|first| first.index == range.start) {
            return Ok(self.page.slice(..self.page.partition_point(|entry| entry.index < range.end)));
        }
        self.wanted.set(Some(range.start..range.end.min(range.start.plus(2))));
        Err(StorageError::Fetching)
    }

    fn snapshot(&self, at_least: Index, to: NodeId) -> Result<Snapshot, StorageError> {
        self.disk.snapshot(at_least, to)
    }
}

/// Node 1, which follows node 2 in term 2.
struct Follower {
    node: RawNode<SmallCache>,
    sent: Vec<Body>,
    restored: Vec<Index>,
}

impl Follower {
    /// Returns a node with eight entries of term 1, which holds a snapshot of the first two.
    fn holding() -> Follower {
        let disk = disk_with(&[1, 2, 3], &[1; 8], 0);
        let log = SmallCache { disk, page: Entries::default(), wanted: Cell::new(None), is_broken: false };
        let mut node = node_on(log, |config| config.max_inflight_bytes = WINDOW);
        node.request_snapshot().unwrap();
        let mut follower = Follower { node, sent: Vec::new(), restored: Vec::new() };
        follower.receive_snapshot(2);
        assert_eq!((follower.restored.len(), follower.sent.len()), (0, 0));
        follower
    }

    fn work(&mut self) {
        self.node.check_invariants().unwrap();
        while self.node.has_ready() {
            let ready = self.node.ready();
            self.node.storage_mut().disk.persist(&ready).unwrap();
            self.node.advance(&ready).unwrap();
            self.restored.extend(ready.snapshot.map(|snapshot| snapshot.metadata.index));
            self.sent.extend(ready.messages.into_iter().chain(ready.persisted_messages).map(|it| it.body));
        }
    }

    fn receive(&mut self, body: Body) {
        self.node.step(message(2, 1, 2, body)).unwrap();
        self.work();
    }

    fn receive_snapshot(&mut self, last: u64) {
        self.receive(install(snapshot(at(1, last), conf_state(&[1, 2, 3], &[]))));
    }

    /// Offers an entry that takes over a tenth of the window.
    fn receive_entry_after(&mut self, prev: LogPosition) {
        let payload = Payload::Normal(Bytes::from_static(&[0; 100]));
        self.receive(append(prev, [Entry { term: term(2), index: prev.index.next(), payload }].into(), 0));
    }

    fn load_page(&mut self) {
        let log = self.node.storage_mut();
        log.page = log.disk.entries(log.wanted.take().unwrap(), u64::MAX).unwrap_or_default();
    }

    fn end_fetch(&mut self) {
        self.load_page();
        self.node.on_entries_fetched();
        self.work();
    }

    fn requests(&self) -> usize {
        let is_request = |body: &&Body| {
            matches!(body, Body::AppendEntriesReply(AppendEntriesReply::SnapshotWanted { .. }))
        };
        self.sent.iter().filter(is_request).count()
    }

    fn stored_terms(&self) -> Vec<u64> {
        self.node.storage().disk.all_entries().map(|entry| entry.term.get()).collect()
    }
}

#[test]
fn the_snapshot_is_installed_when_the_last_page_has_arrived() {
    for reports_fetches in [true, false] {
        let mut follower = Follower::holding();
        for _ in 0..3 {
            assert_eq!(follower.restored, []);
            follower.receive(heartbeat(0));
            follower.load_page();
            if reports_fetches {
                follower.node.on_entries_fetched()
            } else {
                follower.node.tick()
            }
            follower.work();
        }
        assert_eq!((&follower.restored, follower.stored_terms()), (&vec![index(2)], vec![1; 6]));
        assert_eq!((follower.sent.last(), follower.requests()), (Some(&accepted(2)), 0));
    }
}

#[test]
fn the_read_ends_under_any_load_and_the_memory_is_bounded() {
    let mut follower = Follower::holding();
    for _ in 0..3 {
        for _ in 0..100 {
            follower.receive_entry_after(follower.node.inspect().last_position());
        }
        let bytes = follower.node.status().log_bytes_in_memory;
        assert!((2 * WINDOW..2 * WINDOW + 200).contains(&bytes), "{bytes}");
        follower.end_fetch();
    }
    assert_eq!(follower.restored, [index(2)]);
    let last = follower.node.inspect().last_position();
    assert_eq!(follower.node.storage().disk.last_index().unwrap(), last.index);
    follower.receive_entry_after(last);
    assert_eq!(follower.sent.last(), Some(&accepted(last.index.get() + 1)));
}

#[test]
fn entries_that_are_replaced_meanwhile_do_not_return() {
    let mut follower = Follower::holding();
    follower.end_fetch();
    follower.end_fetch();
    follower.receive_entry_after(at(1, 4));
    follower.end_fetch();
    follower.end_fetch();
    assert_eq!((&follower.restored, follower.stored_terms()), (&vec![index(2)], vec![1, 1, 2]));
}

#[test]
fn a_repeated_snapshot_does_not_restart_the_read() {
    let mut follower = Follower::holding();
    for _ in 0..3 {
        follower.load_page();
        follower.receive_snapshot(2);
        follower.node.on_entries_fetched();
        follower.work();
    }
    assert_eq!(follower.restored, [index(2)]);
}

#[test]
fn a_newer_snapshot_or_a_cancelled_request_ends_the_wait() {
    for is_cancelled in [false, true] {
        let mut follower = Follower::holding();
        follower.load_page();
        if is_cancelled {
            follower.node.cancel_snapshot_request()
        } else {
            follower.receive_snapshot(8)
        }
        for last in 9..50 {
            follower.receive_entry_after(follower.node.inspect().last_position());
            assert_eq!(follower.sent.last(), Some(&accepted(last)));
        }
        follower.node.on_entries_fetched();
        follower.work();
        assert_eq!(follower.restored, if is_cancelled { vec![] } else { vec![index(8)] });
    }
}

#[test]
fn the_node_asks_again_after_a_failed_read_or_a_change_of_the_leader() {
    let mut follower = Follower::holding();
    follower.node.storage_mut().is_broken = true;
    follower.end_fetch();
    assert_eq!((follower.restored.len(), follower.requests()), (0, 1));

    let mut follower = Follower::holding();
    for _ in 0..2 {
        follower.node.step(message(3, 1, 3, heartbeat(0))).unwrap();
        follower.node.tick();
        follower.work();
    }
    assert_eq!((follower.restored.len(), follower.requests()), (0, 1));
}
