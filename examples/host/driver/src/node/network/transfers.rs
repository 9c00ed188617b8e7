//! Sends snapshots as datagrams.
//!
//! One chunk is in flight to each peer, and is repeated until its receipt arrives. Chunks grow while a
//! receipt takes less than a third of an election timeout, and shrink otherwise. So a transfer uses a fast
//! link well, and delays no heartbeat for long on a slow one. The receiver's core gets the message only once
//! the file is complete, verified and durable.

use std::collections::{BTreeMap, VecDeque};
use std::io;

use bytes::Bytes;
use raft_proto::{Body, Message, NodeId, Snapshot};
use slog::{Logger, info, warn};

use super::datagram::{Chunk, Content};
use crate::disk::snapshot::{SnapshotDescriptor, SnapshotError, SnapshotReader, SnapshotReceiver};
use crate::disk::{GroupId, SnapshotStore};
use crate::driver::SnapshotJob;
use crate::node::error::caught;
use crate::node::event::PeerEvent;
use crate::node::job::{Job, JobKind, Outcome};
use crate::protocol::packet::Packet;

/// The maximum size of a chunk, in bytes.
const MAX_CHUNK: usize = 8 << 20;
/// The election timeouts without a response after which a sender gives up, and a receiver.
const SENDER_TIMEOUTS: u64 = 5;
const RECEIVER_TIMEOUTS: u64 = 60;

pub(super) enum Output {
    Send(NodeId, Content),
    Run(Job),
    Event(PeerEvent),
}

/// The transfers to one peer.
#[derive(Default)]
struct Outgoing {
    /// The groups take turns. The state of a machine on disk has no file yet.
    queued: VecDeque<(GroupId, Message, Option<SnapshotJob>)>,
    current: Option<Sending>,
}

struct Sending {
    chunk: Chunk,
    /// `None` while a job reads the next chunk.
    file: Option<(SnapshotReader, Snapshot)>,
    /// The times of the chunk's first copy, of its next one, and of the last response.
    sent: u64,
    due: u64,
    answered: u64,
    is_offer: bool,
}

struct Receiving {
    transfer: u64,
    message: Message,
    size: u64,
    stored: u64,
    file: Option<Box<SnapshotReceiver>>,
    is_busy: bool,
    active: u64,
}

/// All times are in ticks.
pub(crate) struct Transfers {
    outgoing: BTreeMap<NodeId, Outgoing>,
    incoming: BTreeMap<GroupId, Receiving>,
    /// The number of the last transfer. It begins at random, so that processes don't share numbers.
    last: u64,
    first_chunk: usize,
    now: u64,
    timeout: u64,
    pub(super) outputs: VecDeque<Output>,
    log: Logger,
}

fn descriptor(message: &Message) -> Option<SnapshotDescriptor> {
    let Body::InstallSnapshot(install) = &message.body else { return None };
    SnapshotDescriptor::of(&install.snapshot).ok()
}

impl Transfers {
    pub(super) fn new(seed: u64, first_chunk: usize, timeout: u64, log: Logger) -> Transfers {
        let (outgoing, incoming, outputs) = Default::default();
        Transfers { outgoing, incoming, last: seed, first_chunk, now: 0, timeout, outputs, log }
    }

    pub(super) fn send(
        &mut self,
        group: GroupId,
        message: Message,
        offer: Option<SnapshotJob>,
        store: &SnapshotStore,
    ) {
        let (to, Outgoing { queued, current }) = (message.to, self.outgoing.entry(message.to).or_default());
        // The result of the group's earlier transfer tells the core what to do next.
        if current.iter().map(|it| it.chunk.group).chain(queued.iter().map(|it| it.0)).any(|it| it == group) {
            return self.drop_offer(group, offer);
        }
        queued.push_back((group, message, offer));
        self.begin(to, store);
    }

    fn drop_offer(&mut self, group: GroupId, offer: Option<SnapshotJob>) {
        self.outputs.extend(offer.map(|offer| Output::Run(Job::cleanup(group, vec![offer]))));
    }

    /// Begins the next transfer to a peer, unless one is in progress.
    fn begin(&mut self, to: NodeId, store: &SnapshotStore) {
        let Some(Outgoing { queued, current: current @ None }) = self.outgoing.get_mut(&to) else { return };
        let Some((group, message, offer)) = queued.pop_front() else { return };
        let Body::InstallSnapshot(install) = &message.body else { return };
        let (snapshot, store) = (install.snapshot.clone(), store.group(group));
        self.last = self.last.wrapping_add(1);
        let chunk = Chunk { group, transfer: self.last, offset: 0, bytes: Bytes::new(), message };
        *current =
            Some(Sending { chunk, file: None, sent: 0, due: 0, answered: 0, is_offer: offer.is_some() });
        self.read(to, group, self.first_chunk, move || {
            let Some(SnapshotJob { book, write, .. }) = offer else {
                return Ok((store.send(&SnapshotDescriptor::of(&snapshot)?)?, snapshot));
            };
            let mut file = store.create(snapshot.metadata, book.encode())?;
            caught(|| write(&mut file).map_err(|error| error.to_string())).map_err(io::Error::other)?;
            SnapshotReader::of_new(file)
        });
    }

    fn read(
        &mut self,
        to: NodeId,
        group: GroupId,
        len: usize,
        open: impl FnOnce() -> Result<(SnapshotReader, Snapshot), SnapshotError> + Send + 'static,
    ) {
        let read = move || {
            let (mut file, snapshot) = open()?;
            let bytes = file.next_chunk(len)?.unwrap_or_default();
            Ok(Box::new((file, snapshot, bytes)))
        };
        let job = Job::new(JobKind::Transfer, group, move |_| Outcome::ChunkRead(to, read()));
        self.outputs.push_back(Output::Run(job));
    }

    pub(crate) fn on_read(
        &mut self,
        to: NodeId,
        read: Result<Box<(SnapshotReader, Snapshot, Bytes)>, SnapshotError>,
        store: &SnapshotStore,
    ) {
        let Some(sending) = self.outgoing.get_mut(&to).and_then(|it| it.current.as_mut()) else { return };
        let chunk = &mut sending.chunk;
        let (file, snapshot, bytes) = match read {
            Ok(read) => *read,
            Err(error) => {
                if let Some(file) = descriptor(&chunk.message).filter(|_| !sending.is_offer) {
                    store.group(chunk.group).note_failure(&file, &error);
                    self.outputs.push_back(Output::Event(PeerEvent::SnapshotDamaged(chunk.group)));
                }
                return self.finish(to, Err(&error.to_string()), store);
            }
        };
        if let Body::InstallSnapshot(install) = &mut chunk.message.body {
            install.snapshot = snapshot.clone();
        }
        (chunk.offset, chunk.bytes) = (chunk.offset + chunk.bytes.len() as u64, bytes);
        self.outputs.push_back(Output::Send(to, Content::Chunk(Box::new(chunk.clone()))));
        (sending.sent, sending.answered, sending.due) = (self.now, self.now, self.now + self.timeout);
        sending.file = Some((file, snapshot));
    }

    pub(super) fn on_receipt(
        &mut self,
        from: NodeId,
        transfer: u64,
        stored: Option<u64>,
        store: &SnapshotStore,
    ) {
        let sending = self.outgoing.get_mut(&from).and_then(|it| it.current.as_mut());
        let Some(sending) = sending.filter(|it| it.chunk.transfer == transfer && it.file.is_some()) else {
            return;
        };
        let Some(stored) = stored else {
            return self.finish(from, Err("the peer refused the snapshot"), store);
        };
        let (Chunk { group, offset, .. }, len) = (&sending.chunk, sending.chunk.bytes.len());
        sending.answered = self.now;
        if descriptor(&sending.chunk.message).is_some_and(|file| file.size == stored) {
            self.finish(from, Ok(()), store);
        } else if let Some(file) = sending.file.take_if(|_| stored == offset + len as u64) {
            let (group, len) =
                (*group, if (self.now - sending.sent) * 3 < self.timeout { len * 2 } else { len / 2 });
            self.read(from, group, len.clamp(self.first_chunk, MAX_CHUNK), || Ok(file));
        }
    }

    fn finish(&mut self, to: NodeId, result: Result<(), &str>, store: &SnapshotStore) {
        let Some(sending) = self.outgoing.get_mut(&to).and_then(|it| it.current.take()) else { return };
        let group = sending.chunk.group;
        match result {
            Ok(()) => info!(self.log, "sent a snapshot"; "peer" => to.get(), "group" => group.0),
            Err(why) => {
                warn!(self.log, "can't send a snapshot"; "peer" => to.get(), "group" => group.0, "reason" => why)
            }
        }
        self.outputs.push_back(Output::Event(PeerEvent::SnapshotSent { group, to, ok: result.is_ok() }));
        self.begin(to, store);
    }

    /// Repeats chunks, and gives up on unresponsive peers.
    pub(super) fn tick(&mut self, now: u64, store: &SnapshotStore) {
        self.now = now;
        self.incoming.retain(|_, it| it.is_busy || now - it.active < RECEIVER_TIMEOUTS * self.timeout);
        let mut lost = Vec::new();
        for (to, Outgoing { queued, current }) in &mut self.outgoing {
            let Some(sending) = current.as_mut().filter(|it| it.file.is_some() && now >= it.due) else {
                continue;
            };
            if now - sending.answered >= SENDER_TIMEOUTS * self.timeout {
                lost.push((*to, std::mem::take(queued)));
            } else {
                sending.due = now + self.timeout;
                self.outputs.push_back(Output::Send(*to, Content::Chunk(Box::new(sending.chunk.clone()))));
            }
        }
        for (to, queued) in lost {
            self.finish(to, Err("the peer took too long"), store);
            for (group, _, offer) in queued {
                self.drop_offer(group, offer);
                self.outputs.push_back(Output::Event(PeerEvent::SnapshotSent { group, to, ok: false }));
            }
        }
    }

    /// Handles a chunk. A new transfer replaces the group's earlier one, if the group `is_ready` for it.
    pub(super) fn on_chunk(&mut self, chunk: Chunk, is_ready: bool, store: &SnapshotStore) {
        let Chunk { group, transfer, offset, bytes, message } = chunk;
        let (from, Some(descriptor)) = (message.from, descriptor(&message)) else { return };
        if offset == 0
            && is_ready
            && self.incoming.get(&group).is_none_or(|it| it.transfer != transfer && !it.is_busy)
        {
            let size = descriptor.size;
            info!(self.log, "receiving a snapshot"; "index" => descriptor.index.get(), "bytes" => size);
            let receiving =
                Receiving { transfer, message, size, stored: 0, file: None, is_busy: false, active: 0 };
            self.incoming.insert(group, receiving);
        }
        let Some(receiving) = self.incoming.get_mut(&group).filter(|it| it.transfer == transfer) else {
            return self.outputs.push_back(Output::Send(from, Content::Receipt(transfer, None)));
        };
        receiving.active = self.now;
        if receiving.is_busy || offset != receiving.stored {
            return self
                .outputs
                .push_back(Output::Send(from, Content::Receipt(transfer, Some(receiving.stored))));
        }
        receiving.is_busy = true;
        let (file, store) = (receiving.file.take(), store.group(group));
        let write = move || {
            let mut file = match file {
                Some(file) => file,
                None if store.has(&descriptor) => return Ok(None),
                None => Box::new(store.receive(descriptor)?),
            };
            file.push(&bytes)?;
            if file.received() < file.descriptor().size {
                Ok(Some(file))
            } else {
                file.finish().map(|_| None)
            }
        };
        self.outputs
            .push_back(Output::Run(Job::new(JobKind::Transfer, group, |_| Outcome::ChunkStored(write()))));
    }

    pub(crate) fn on_stored(
        &mut self,
        group: GroupId,
        stored: Result<Option<Box<SnapshotReceiver>>, SnapshotError>,
    ) {
        let Some(receiving) = self.incoming.remove(&group) else { return };
        let (from, transfer) = (receiving.message.from, receiving.transfer);
        let stored = match stored {
            Ok(file) => {
                let stored = file.as_ref().map_or(receiving.size, |file| file.received());
                if file.is_none() {
                    let packet = Packet::Message(group, receiving.message.clone());
                    self.outputs.push_back(Output::Event(PeerEvent::Packet(from, packet)));
                }
                self.incoming
                    .insert(group, Receiving { stored, file, is_busy: false, active: self.now, ..receiving });
                Some(stored)
            }
            Err(error) => {
                warn!(self.log, "refused a snapshot"; "group" => group.0, "reason" => %error);
                self.outputs.extend(PeerEvent::of_unstored_snapshot(group, &error).map(Output::Event));
                None
            }
        };
        self.outputs.push_back(Output::Send(from, Content::Receipt(transfer, stored)));
    }
}
