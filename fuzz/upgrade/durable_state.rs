//! Moves the directory of a durable counter between the last release and today, with the changelog's steps.
//! `.ci/released-core` runs it.

use std::io::{Read, Write};
use std::path::Path;

/// A counter that a restart doesn't lose. As in programs for the release, it stores no members.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Counter {
    count: u64,
    applied: u64,
}

macro_rules! version {
    ($name:ident, $core:ident, $disk:ident) => {
        #[allow(unused, reason = "each version uses only some of the items")]
        mod $name {
            pub use $core::{
                ConfChangeV2, ConfState, Config, Index, Message, NodeId, RawNode, SnapshotStatus,
            };
            pub use $disk::{DiskStorage, Identity, Options, Outgoing};

            use super::*;

            pub fn id(number: u64) -> NodeId {
                NodeId::new(number).unwrap()
            }

            pub fn identity(number: u64) -> Identity {
                Identity { node: id(number), cluster: "counter".into() }
            }

            pub fn open(dir: &Path, number: u64) -> DiskStorage {
                let options = Options { keep_entries: 0, ..Options::default() };
                DiskStorage::open(dir.join(number.to_string()), &identity(number), options).unwrap()
            }

            pub fn restore(disk: &DiskStorage) -> Counter {
                let (index, mut count) = (disk.snapshot_index(), [0; 8]);
                disk.open_snapshot(index).unwrap().unwrap().read_exact(&mut count).unwrap();
                Counter { count: u64::from_be_bytes(count), applied: index.get() }
            }

            pub fn save(node: &mut RawNode<DiskStorage>, counter: Counter) {
                let mut writer = DiskStorage::begin_snapshot(node).unwrap().unwrap();
                writer.write_all(&counter.count.to_be_bytes()).unwrap();
                DiskStorage::finish_snapshot(node, &writer.finish().unwrap()).unwrap();
            }

            /// Skips the commands that the counter has. Returns the messages to send.
            pub fn work(node: &mut RawNode<DiskStorage>, counter: &mut Counter) -> Vec<Message> {
                let mut messages = Vec::new();
                while node.has_ready() {
                    let ready = node.ready();
                    node.storage_mut().persist(&ready).unwrap();
                    if ready.snapshot.is_some() {
                        *counter = restore(node.storage());
                    }
                    for entry in &ready.committed_entries {
                        if let Some(change) = entry.payload.as_conf_change() {
                            node.apply_conf_change(&change).unwrap();
                        }
                        counter.count +=
                            u64::from(entry.index.get() > counter.applied && entry.data().is_some());
                        counter.applied = counter.applied.max(entry.index.get());
                    }
                    node.advance(&ready).unwrap();
                    if ready.snapshot_needed.is_some() {
                        save(node, *counter);
                    }
                    messages.extend(ready.messages.into_iter().chain(ready.persisted_messages));
                }
                messages
            }

            pub fn add(node: &mut RawNode<DiskStorage>, counter: &mut Counter, count: u64) {
                node.propose_batch((0..count).map(|_| "+1".into())).unwrap();
                work(node, counter);
            }

            pub fn lead(node: &mut RawNode<DiskStorage>, counter: &mut Counter) {
                work(node, counter);
                node.campaign().unwrap();
                work(node, counter);
            }
        }
    };
}

version!(old, released, released_disk);
version!(new, today, today_disk);

/// Runs a single voter of the release, which adds the learner 2 long before its last entry, but after its
/// snapshot.
fn released_directory(dir: &Path) -> Counter {
    use old::*;
    DiskStorage::bootstrap(dir.join("1"), &identity(1), ConfState::of_voters([id(1)])).unwrap();
    let (mut node, mut counter) =
        (RawNode::builder(Config::new(id(1), 1)).start(open(dir, 1)).unwrap(), Counter::default());
    lead(&mut node, &mut counter);
    add(&mut node, &mut counter, 10);
    save(&mut node, counter);
    _ = node.propose_conf_change(ConfChangeV2::add_learner(id(2))).unwrap();
    add(&mut node, &mut counter, 100);
    counter
}

/// Starts from the snapshot, with a counter that is restored from it, or that skips the commands which it
/// has. Ends with a checkpoint.
fn upgrade(dir: &Path, stored: Counter, restores: bool) -> Counter {
    use new::*;
    let disk = open(dir, 1);
    let mut counter = if restores { restore(&disk) } else { stored };
    let builder = || RawNode::builder(Config::new(id(1), 2));
    let mut node = builder().applied(disk.snapshot_metadata()).start(disk).unwrap();
    lead(&mut node, &mut counter);
    add(&mut node, &mut counter, 5);
    let state = node.inspect().applied().unwrap();
    assert_eq!((counter.count, &state.conf_state.learners[..]), (115, &[id(2)][..]));

    // The leader keeps its log for the learner until that has been silent for an election timeout.
    (0..20).for_each(|_| node.tick());
    assert!(DiskStorage::checkpoint(&mut node, state.clone()).unwrap());
    drop(node);
    assert_eq!(
        builder().applied(state.clone()).start(open(dir, 1)).unwrap().inspect().applied(),
        Some(state)
    );
    counter
}

/// Lets the release lead the empty learner, which must get the real counter and never the checkpoint.
fn roll_back(dir: &Path, mut counter: Counter, is_streaming: bool) {
    use old::*;
    let mut disk = open(dir, 1);
    assert!(disk.read_snapshot().is_err());
    disk.set_streaming(is_streaming);
    let config = Config { applied: Index::new(counter.applied), ..Config::new(id(1), 3) };
    let mut leader = RawNode::builder(config).start(disk).unwrap();
    lead(&mut leader, &mut counter);
    let mut learner = RawNode::builder(Config::new(id(2), 4)).start(open(dir, 2)).unwrap();
    let mut copy = Counter::default();
    for _ in 0..50 {
        leader.tick();
        for message in work(&mut leader, &mut counter) {
            match leader.storage().outgoing(message) {
                Outgoing::Message(message) => learner.step(message).unwrap(),
                Outgoing::Stream(stream) => match learner.storage().inbox().receive(stream) {
                    Ok(message) => learner.step(message).unwrap(),
                    Err(_) => leader.report_snapshot(id(2), SnapshotStatus::Failed),
                },
            }
        }
        work(&mut learner, &mut copy).into_iter().for_each(|reply| leader.step(reply).unwrap());
        assert!(copy == Counter::default() || copy.count == 115, "{copy:?}");
    }
    assert_eq!(copy, counter);
}

fn main() {
    for (restores, is_streaming) in [(true, true), (false, false)] {
        let dir = tempfile::tempdir().unwrap();
        let counter = upgrade(dir.path(), released_directory(dir.path()), restores);
        roll_back(dir.path(), counter, is_streaming);
    }
    println!("a durable state is upgraded and rolled back");
}
