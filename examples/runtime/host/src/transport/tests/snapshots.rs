//! Snapshots on connections that are slow, stall or break.

use std::io::{Read, Write};

use raft_driver::WriteSnapshot;
use raft_driver::disk::snapshot::SnapshotDescriptor;
use raft_driver::internal::SnapshotJob;
use raft_proto::{InstallSnapshot, Snapshot, SnapshotMetadata};

use super::*;

/// The size of the state. Its eight chunks exceed the queue between the disk and the connection.
const SIZE: usize = 2 << 20;
/// The size of a chunk, which is the most that a broken transfer loses.
const CHUNK: usize = 256 << 10;

/// The place from which the sender takes the state.
#[derive(Clone, Copy, Debug)]
enum Source {
    File,
    Machine,
}

impl Node {
    /// Begins to send the snapshot at this index to node 2. All nodes have the same state.
    fn send_snapshot(&self, source: Source, index: u64) {
        let conf_state = ConfState::of_voters([1, 2, 3].map(id));
        let metadata = SnapshotMetadata { conf_state, index: Index::new(index), term: Term::new(1) };
        let from = self.transport.own.id.get();
        let install = |snapshot| message(from, 2, Body::InstallSnapshot(InstallSnapshot { snapshot }.into()));
        let write: WriteSnapshot = Box::new(|to| to.write_all(&content(SIZE)));
        match source {
            Source::File => {
                let mut file = self.transport.store.create(metadata, Bytes::new()).unwrap();
                write(&mut file).and_then(|()| file.flush()).unwrap();
                self.send([install(file.finish().unwrap())]);
            }
            Source::Machine => {
                let message = install(Snapshot { metadata: metadata.clone(), data: Bytes::new() });
                let job = SnapshotJob { metadata, book: AddressBook::default(), write };
                self.transport.stream(GroupId::FIRST, message, job);
            }
        }
    }

    /// Waits for the end of this node's transfer, and returns whether it has succeeded.
    async fn has_sent(&mut self) -> bool {
        self.event(|event| if let PeerEvent::SnapshotSent { ok, .. } = event { Some(ok) } else { None }).await
    }

    /// Checks that the next message is the snapshot at this index, and that its file has the state.
    async fn has_received(&mut self, index: u64) {
        let Body::InstallSnapshot(install) = self.receive().await.body else { panic!("it is no snapshot") };
        let (descriptor, mut state) = (SnapshotDescriptor::of(&install.snapshot).unwrap(), Vec::new());
        self.transport.store.open(&descriptor).unwrap().read_to_end(&mut state).unwrap();
        assert!(install.snapshot.metadata.index.get() == index && state == content(SIZE));
    }

    /// Returns the number of snapshot files, complete or not.
    fn files(&self) -> usize {
        let names = self.dir.path().read_dir().unwrap().map(|file| file.unwrap().file_name());
        names.filter(|name| name.to_string_lossy().starts_with("snapshot-")).count()
    }
}

async fn send_slowly(source: Source, (network, [mut leader, mut follower]): (Memory, [Node; 2])) {
    network.limit(SLOW);
    leader.send_snapshot(source, 5);
    sleep(seconds(240)).await;
    let start = Instant::now();
    leader.send([heartbeat(1, 2)]);
    assert!(follower.receive().await == heartbeat(1, 2) && start.elapsed() < PATIENCE / 10);
    assert!(leader.has_sent().await, "{source:?}");
    follower.has_received(5).await;
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_crosses_a_slow_link_and_delays_no_heartbeat() {
    for source in [Source::File, Source::Machine] {
        send_slowly(source, cluster().await).await;
    }
}

#[cfg(feature = "certificates")]
#[tokio::test(start_paused = true)]
async fn a_snapshot_crosses_a_slow_encrypted_link() {
    send_slowly(Source::File, encrypted_pair().await).await;
}

#[tokio::test(start_paused = true)]
async fn a_transfer_outlasts_a_short_stall() {
    for source in [Source::File, Source::Machine] {
        let (network, [mut leader, mut follower]) = cluster().await;
        network.plan(Purpose::Snapshot, SIZE / 2, Fault::Stall(seconds(9)));
        leader.send_snapshot(source, 5);
        assert!(leader.has_sent().await, "{source:?}");
        follower.has_received(5).await;
    }
}

/// Lets a transfer from node 1 fail after so many bytes, and waits until both ends have given it up.
async fn interrupt(network: &Memory, sender: &mut Node, source: Source, offset: usize, fault: Fault) {
    let (open, start) = (network.counts().open, Instant::now());
    network.plan(Purpose::Snapshot, offset, fault);
    sender.send_snapshot(source, 5);
    assert!(!sender.has_sent().await);
    assert!(start.elapsed() <= seconds(10), "{fault:?} at byte {offset}");
    until(|| network.counts().open == open).await;
}

#[tokio::test(start_paused = true)]
async fn a_transfer_continues_on_the_next_connection() {
    for fault in [Fault::Break, Fault::Silence, Fault::Stall(LIMIT)] {
        // In the hello, in the first chunk, in a later one, and in the last one.
        for offset in [100, 10_000, SIZE * 2 / 3, SIZE] {
            let (network, [mut leader, mut follower]) = cluster().await;
            interrupt(&network, &mut leader, Source::File, offset, fault).await;
            leader.send_snapshot(Source::File, 5);
            assert!(leader.has_sent().await, "{fault:?} at byte {offset}");
            follower.has_received(5).await;
            let sent = network.counts().snapshot_bytes;
            assert!(sent < SIZE + CHUNK + 10_000, "{fault:?} at byte {offset}: {sent} bytes were sent");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_next_leader_continues_the_transfer_of_one_that_failed() {
    let (network, [mut leader, mut follower, mut next]) = cluster().await;
    interrupt(&network, &mut leader, Source::File, SIZE * 2 / 3, Fault::Break).await;
    drop(leader);
    sleep(seconds(59)).await;
    next.send_snapshot(Source::File, 5);
    assert!(next.has_sent().await);
    follower.has_received(5).await;
    assert!(network.counts().snapshot_bytes < SIZE + CHUNK);
}

#[tokio::test(start_paused = true)]
async fn the_file_of_a_broken_transfer_is_dropped_after_a_minute_or_for_another_snapshot() {
    let (network, [mut leader, mut follower]) = cluster().await;
    interrupt(&network, &mut leader, Source::File, SIZE / 2, Fault::Break).await;
    assert_eq!(follower.files(), 1);
    sleep(seconds(61)).await;
    assert_eq!(follower.files(), 0);

    interrupt(&network, &mut leader, Source::File, SIZE / 2, Fault::Break).await;
    leader.send_snapshot(Source::File, 6);
    follower.has_received(6).await;
    assert_eq!(follower.files(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_broken_transfer_from_a_state_machine_leaves_no_file_and_begins_again() {
    for fault in [Fault::Break, Fault::Silence] {
        let (network, [mut leader, mut follower]) = cluster().await;
        interrupt(&network, &mut leader, Source::Machine, SIZE / 2, fault).await;
        until(|| follower.files() == 0).await;
        leader.send_snapshot(Source::Machine, 5);
        assert!(leader.has_sent().await);
        follower.has_received(5).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_replaced_finishes_its_transfer() {
    let (network, [mut old, mut follower, mut next]) = cluster().await;
    network.limit(1_000);
    old.send_snapshot(Source::File, 5);
    until(|| network.counts().snapshot_bytes > CHUNK).await;
    next.send_snapshot(Source::File, 5);
    assert!(!next.has_sent().await);
    assert_eq!(next.logged("another snapshot is being received"), 1);
    assert!(old.has_sent().await);
    follower.has_received(5).await;

    next.send_snapshot(Source::File, 5);
    assert!(next.has_sent().await);
    follower.has_received(5).await;
    assert!(network.counts().snapshot_bytes < SIZE + 10_000);
}

#[tokio::test(start_paused = true)]
async fn a_later_snapshot_waits_for_the_restore_of_the_last_one_but_not_forever() {
    let (_network, [mut leader, follower]) = cluster().await;
    let mut send = async |index| {
        leader.send_snapshot(Source::File, index);
        leader.has_sent().await
    };
    assert_eq!([send(5).await, send(6).await], [true, false]);
    follower.transport.restored(GroupId::FIRST);
    assert_eq!([send(6).await, send(7).await], [true, false]);
    sleep(seconds(60)).await;
    assert!(send(7).await);
}
