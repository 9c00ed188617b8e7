//! Sends and receives snapshots.

use std::fmt::Debug;
use std::io::Write;

use bytes::Bytes;
use raft_proto::{Body, Message, Snapshot};

use super::{Cluster, SNAPSHOT_TIME, Timer};
use crate::applier::SnapshotJob;
use crate::disk::SnapshotStore;
use crate::disk::fs::system::simulated::with_fault;
use crate::disk::snapshot::{SnapshotDescriptor, SnapshotError};
use crate::machine::Machine;
use crate::simulation::network::{Packet, Transfer};
use crate::simulation::node::Process;
use crate::simulation::outcome::Check;
use crate::simulation::place::Place;
use crate::simulation::subject::Comparable;

impl<M: Machine<Output: Debug>, V: Comparable> Cluster<'_, M, V> {
    /// Sends the messages of a driver's work, each snapshot with its contents.
    pub(super) fn send_messages(&mut self, at: Place, messages: Vec<Message>) {
        for message in messages {
            let to = message.to;
            let Body::InstallSnapshot(install) = &message.body else {
                self.send(at, to, Packet::Message(message));
                continue;
            };
            let Some(Process { replicas, log, .. }) = self.process(at.id) else { return };
            let (driver, failed) = (&mut replicas[at.group].driver, Timer::Sent(to, false));
            if M::IS_ON_DISK {
                let timer = driver.take_offer(to).map_or(failed, |job| Timer::Offer(message, job));
                self.set_timer_within(at, SNAPSHOT_TIME, timer);
            } else if let Ok(file) = read(&log.disk.snapshots.group(at.group_id()), &install.snapshot) {
                self.send_snapshot(at, message, None, file);
            } else {
                driver.snapshot_damaged();
                self.set_timer(at, SNAPSHOT_TIME, failed);
            }
        }
    }

    /// Sends the state of a machine on disk.
    pub(super) fn stream_snapshot(&mut self, at: Place, message: Message, job: SnapshotJob) -> Check {
        let mut state = Vec::new();
        (job.write)(&mut state).map_err(|error| format!("{at} can't write a snapshot: {error}"))?;
        self.send_snapshot(at, message, Some(job.book.encode()), state.into());
        Ok(())
    }

    fn send_snapshot(&mut self, at: Place, message: Message, book: Option<Bytes>, bytes: Bytes) {
        let Body::InstallSnapshot(install) = &message.body else { return };
        let entries = self.node(at.id).histories[at.group].up_to(install.snapshot.metadata.index).to_vec();
        self.send(at, message.to, Packet::Snapshot(Box::new(Transfer { message, book, bytes, entries })));
    }

    pub(super) fn receive_snapshot(&mut self, at: Place, transfer: Transfer) -> Check {
        let Transfer { mut message, book, bytes, entries } = transfer;
        let Body::InstallSnapshot(install) = &mut message.body else { return Ok(()) };
        let Some(Process { log, .. }) = self.process(at.id) else { return Ok(()) };
        let store = log.disk.snapshots.group(at.group_id());
        match with_fault(log.fault, || write(&store, &mut install.snapshot, book, &bytes)) {
            Ok(()) => {}
            Err(_) if log.fault.is_some() => return Ok(()),
            Err(error) => return Err(format!("{at} can't receive a snapshot: {error}")),
        }
        self.node_mut(at.id).histories[at.group].on_received(&install.snapshot, entries);
        self.with(at, |replica| replica.driver.step(message))
    }
}

fn read(store: &SnapshotStore, snapshot: &Snapshot) -> Result<Bytes, SnapshotError> {
    Ok(store.send(&SnapshotDescriptor::of(snapshot)?)?.next_chunk(usize::MAX)?.unwrap_or_default())
}

fn write(
    store: &SnapshotStore,
    snapshot: &mut Snapshot,
    book: Option<Bytes>,
    bytes: &[u8],
) -> Result<(), SnapshotError> {
    if let Some(book) = book {
        let mut file = store.create(snapshot.metadata.clone(), book)?;
        file.write_all(bytes)?;
        return file.finish().map(|stored| *snapshot = stored);
    }
    let descriptor = SnapshotDescriptor::of(snapshot)?;
    if store.has(&descriptor) {
        return Ok(());
    }
    let mut file = store.receive(descriptor)?;
    file.push(bytes)?;
    file.finish().map(drop)
}
