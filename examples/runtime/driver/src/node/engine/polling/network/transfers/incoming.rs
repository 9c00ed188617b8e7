//! Stores the chunks of snapshots in order, one snapshot at a time for each group.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use raft_disk::snapshot::{SnapshotDescriptor, SnapshotError, SnapshotReceiver};
use raft_disk::{GroupId, SnapshotStore};
use raft_proto::Message;
use slog::{Logger, info, warn};

use super::window::MAX_WINDOW;
use super::{KEPT_TIMEOUTS, Output, descriptor};
use crate::node::engine::polling::network::datagram::{Chunk, Content};
use crate::node::job::{Job, JobKind, JobOutcome};
use crate::node::settings::NodeSettings;
use crate::node::state::event::PeerEvent;
use crate::protocol::packet::Packet;

struct Receiving {
    transfer: u64,
    message: Message,
    descriptor: SnapshotDescriptor,
    stored: u64,
    /// The chunks that wait for the file or for an earlier one, by their offsets.
    early: BTreeMap<u64, Bytes>,
    file: Option<Box<SnapshotReceiver>>,
    /// Whether a job has the file.
    is_busy: bool,
    /// The time of the last chunk.
    active: Duration,
}

impl Receiving {
    fn receipt(&self) -> Output {
        Output::Send(self.message.from, Content::Receipt(self.transfer, Some(self.stored)))
    }

    /// Returns a job for the chunks that continue the file, unless it is busy.
    fn store(&mut self, group: GroupId, store: &SnapshotStore) -> Option<Output> {
        if self.is_busy || self.stored == self.descriptor.size {
            return None;
        }
        let (mut end, mut chunks) = (self.stored, Vec::new());
        while let Some(first) = self.early.first_entry().filter(|first| *first.key() <= end) {
            let (offset, bytes) = first.remove_entry();
            // An earlier transfer may have cut the file at other places.
            if end - offset < bytes.len() as u64 {
                chunks.push(bytes.slice((end - offset) as usize..));
                end = offset + bytes.len() as u64;
            }
        }
        if chunks.is_empty() {
            return None;
        }
        self.is_busy = true;
        let (file, descriptor, store) = (self.file.take(), self.descriptor, store.group(group));
        let write = move || {
            let mut file = match file {
                Some(file) => file,
                None if store.has(&descriptor) => return Ok(None),
                None => Box::new(store.receive(descriptor)?),
            };
            chunks.iter().try_for_each(|chunk| file.push(chunk))?;
            if file.received() < descriptor.size { Ok(Some(file)) } else { file.finish().map(|_| None) }
        };
        Some(Output::Run(Job::new(JobKind::Transfer, group, |_| JobOutcome::ChunkStored(write()))))
    }
}

pub(crate) struct Incoming {
    groups: BTreeMap<GroupId, Receiving>,
    patience: Duration,
    pub(in crate::node::engine::polling::network) outputs: VecDeque<Output>,
    log: Logger,
}

impl Incoming {
    pub(crate) fn new(settings: &NodeSettings) -> Incoming {
        let patience = settings.election_timeout().saturating_mul(KEPT_TIMEOUTS);
        Incoming { groups: BTreeMap::new(), patience, outputs: VecDeque::new(), log: settings.log.clone() }
    }

    /// Drops the files whose senders have given up.
    pub(crate) fn tick(&mut self, now: Duration) {
        self.groups.retain(|_, it| it.is_busy || now - it.active < self.patience);
    }

    /// Lets the transfer of a first chunk replace the group's earlier one, or continue its file.
    pub(crate) fn begin(&mut self, chunk: &Chunk) {
        let Some(descriptor) = descriptor(&chunk.message) else { return };
        match self.groups.get_mut(&chunk.group) {
            Some(earlier) if earlier.transfer == chunk.transfer || earlier.is_busy => {}
            Some(earlier) if earlier.descriptor == descriptor && earlier.file.is_some() => {
                earlier.transfer = chunk.transfer;
                earlier.message = chunk.message.clone();
                earlier.early.clear();
            }
            _ => {
                info!(self.log, "receiving a snapshot"; "index" => descriptor.index.get(),
                    "bytes" => descriptor.size);
                let receiving = Receiving {
                    transfer: chunk.transfer,
                    message: chunk.message.clone(),
                    descriptor,
                    stored: 0,
                    early: BTreeMap::new(),
                    file: None,
                    is_busy: false,
                    active: Duration::ZERO,
                };
                self.groups.insert(chunk.group, receiving);
            }
        }
    }

    pub(crate) fn on_chunk(&mut self, chunk: Chunk, now: Duration, store: &SnapshotStore) {
        let Chunk { group, transfer, offset, bytes, message } = chunk;
        let Some(receiving) = self.groups.get_mut(&group).filter(|it| it.transfer == transfer) else {
            return self.outputs.push_back(Output::Send(message.from, Content::Receipt(transfer, None)));
        };
        receiving.active = now;
        let is_new = offset.saturating_add(bytes.len() as u64) > receiving.stored;
        if is_new && offset < receiving.stored + MAX_WINDOW as u64 {
            receiving.early.insert(offset, bytes);
        }
        self.outputs.push_back(receiving.store(group, store).unwrap_or_else(|| receiving.receipt()));
    }

    pub(crate) fn on_stored(
        &mut self,
        group: GroupId,
        stored: Result<Option<Box<SnapshotReceiver>>, SnapshotError>,
        store: &SnapshotStore,
    ) {
        debug_assert!(self.groups.contains_key(&group), "a busy transfer is never dropped");
        let Some(mut receiving) = self.groups.remove(&group) else { return };
        let from = receiving.message.from;
        match stored {
            Ok(Some(file)) => {
                receiving.stored = file.received();
                receiving.file = Some(file);
            }
            Ok(None) => {
                receiving.stored = receiving.descriptor.size;
                let packet = Packet::Message(group, receiving.message.clone());
                self.outputs.push_back(Output::Event(PeerEvent::Packet(from, packet)));
            }
            Err(error) => {
                warn!(self.log, "refused a snapshot"; "group" => group.0, "reason" => %error);
                self.outputs.extend(PeerEvent::of_unstored_snapshot(group, &error).map(Output::Event));
                return self
                    .outputs
                    .push_back(Output::Send(from, Content::Receipt(receiving.transfer, None)));
            }
        }
        receiving.is_busy = false;
        self.outputs.push_back(receiving.receipt());
        self.outputs.extend(receiving.store(group, store));
        self.groups.insert(group, receiving);
    }
}
