//! Reads snapshots and sends their chunks, one snapshot at a time to each peer.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::time::Duration;

use raft_disk::snapshot::{SnapshotDescriptor, SnapshotError, SnapshotReader};
use raft_disk::{GroupId, SnapshotStore};
use raft_proto::{Body, Message, NodeId, Snapshot};
use slog::{Logger, info, warn};

use super::window::{Limits, Window};
use super::{KEPT_TIMEOUTS, Output, descriptor};
use crate::applier::SnapshotJob;
use crate::node::admin::runtime::Transfers;
use crate::node::engine::polling::network::datagram::{Chunk, Content};
use crate::node::error::caught;
use crate::node::job::{Job, JobKind, JobOutcome, SnapshotPart};
use crate::node::settings::NodeSettings;
use crate::node::state::event::PeerEvent;

/// The number of timeouts in a row after which a transfer fails, unless the peer is disconnected.
const MAX_TIMEOUTS: u32 = 5;

/// A transfer that hasn't begun.
struct Queued {
    group: GroupId,
    message: Message,
    /// The state of a machine on disk, which has no file yet.
    offer: Option<SnapshotJob>,
}

/// The transfers to one peer. The groups take turns.
#[derive(Default)]
struct Peer {
    queued: VecDeque<Queued>,
    current: Option<Sending>,
    done: u64,
    failed: u64,
}

struct Sending {
    group: GroupId,
    transfer: u64,
    message: Message,
    /// The last part that was read. `None` while a job has the file.
    read: Option<Box<SnapshotPart>>,
    window: Window,
    /// The timeouts since the last receipt, and those that a lost connection doesn't explain.
    timeouts: u32,
    unexplained: u32,
    is_offer: bool,
}

pub(crate) struct Outgoing {
    peers: BTreeMap<NodeId, Peer>,
    /// The number of the last transfer. It begins at random, so that processes don't share numbers.
    last: u64,
    limits: Limits,
    pub(in crate::node::engine::polling::network) outputs: VecDeque<Output>,
    log: Logger,
}

impl Sending {
    fn size(&self) -> Option<u64> {
        descriptor(&self.message).map(|file| file.size)
    }

    /// Returns the job that reads `len` bytes, from the file that `open` has moved to `offset`.
    fn read(
        &self,
        (offset, len): (u64, usize),
        open: impl FnOnce() -> Result<(SnapshotReader, Snapshot), SnapshotError> + Send + 'static,
    ) -> Output {
        let (to, transfer) = (self.message.to, self.transfer);
        let read = move || {
            let (mut file, snapshot) = open()?;
            let bytes = file.next_chunk(len)?.unwrap_or_default();
            Ok(Box::new(SnapshotPart { file, snapshot, offset, bytes }))
        };
        Output::Run(Job::new(JobKind::Transfer, self.group, move |_| JobOutcome::ChunkRead {
            to,
            transfer,
            part: read(),
        }))
    }

    /// Sends and reads as much as the window allows.
    fn proceed(&mut self, now: Duration, outputs: &mut VecDeque<Output>) {
        while let Some((offset, bytes)) = self.window.next(now) {
            let message = self.message.clone();
            let chunk = Chunk { group: self.group, transfer: self.transfer, offset, bytes, message };
            outputs.push_back(Output::Send(self.message.to, Content::Chunk(Box::new(chunk))));
        }
        if let Some((offset, len)) = self.window.wanted().filter(|(offset, _)| Some(*offset) < self.size())
            && let Some(mut last) = self.read.take()
        {
            outputs.push_back(self.read((offset, len), move || {
                if offset != last.offset + last.bytes.len() as u64 {
                    last.file.skip(offset)?;
                }
                Ok((last.file, last.snapshot))
            }));
        }
    }

    /// Counts a timeout. Returns the reason if the transfer fails.
    fn on_timeout(&mut self, is_connected: bool) -> Option<String> {
        self.timeouts += 1;
        if is_connected || self.window.acknowledged() == 0 {
            self.unexplained += 1;
        }
        if self.unexplained >= MAX_TIMEOUTS && is_connected {
            return Some(format!(
                "the peer is connected, but no chunk of {} bytes arrives; if your transport limits the size \
                 of a message, lower `max_datagram_bytes`",
                self.window.first_len()
            ));
        }
        let has_failed = self.unexplained >= MAX_TIMEOUTS || self.timeouts >= KEPT_TIMEOUTS;
        has_failed.then(|| "the peer took too long".to_owned())
    }
}

impl Outgoing {
    pub(crate) fn new(seed: u64, settings: &NodeSettings) -> Outgoing {
        let max_chunk = settings.max_payload();
        let min_chunk = settings.tuning.first_chunk.min(max_chunk);
        Outgoing {
            peers: BTreeMap::new(),
            last: seed,
            limits: Limits { min_chunk, max_chunk, election_timeout: settings.election_timeout() },
            outputs: VecDeque::new(),
            log: settings.log.clone(),
        }
    }

    pub(crate) fn send(
        &mut self,
        group: GroupId,
        message: Message,
        offer: Option<SnapshotJob>,
        store: &SnapshotStore,
    ) {
        let to = message.to;
        let Peer { queued, current, .. } = self.peers.entry(to).or_default();
        // The result of the group's earlier transfer tells the core what to do next.
        if current.iter().any(|it| it.group == group) || queued.iter().any(|it| it.group == group) {
            return self.drop_offer(group, offer);
        }
        queued.push_back(Queued { group, message, offer });
        self.begin(to, store);
    }

    pub(crate) fn progress(&self, group: GroupId, to: NodeId) -> Transfers {
        let Some(Peer { queued, current, done, failed }) = self.peers.get(&to) else {
            return Transfers::default();
        };
        let current = current.as_ref().filter(|it| it.group == group).map(|it| it.window.acknowledged());
        let sending = current.or(queued.iter().any(|it| it.group == group).then_some(0));
        Transfers { sending, done: *done, failed: *failed }
    }

    fn drop_offer(&mut self, group: GroupId, offer: Option<SnapshotJob>) {
        if let Some(offer) = offer {
            self.outputs.push_back(Output::Run(Job::cleanup(group, vec![offer])));
        }
    }

    /// Begins the next transfer to a peer, unless one is in progress.
    fn begin(&mut self, to: NodeId, store: &SnapshotStore) {
        let Some(Peer { queued, current: current @ None, .. }) = self.peers.get_mut(&to) else { return };
        let Some(Queued { group, message, offer }) = queued.pop_front() else { return };
        let Body::InstallSnapshot(install) = &message.body else { return };
        let (snapshot, store) = (install.snapshot.clone(), store.group(group));
        self.last = self.last.wrapping_add(1);
        let sending = current.insert(Sending {
            group,
            transfer: self.last,
            message,
            read: None,
            window: Window::new(self.limits),
            timeouts: 0,
            unexplained: 0,
            is_offer: offer.is_some(),
        });
        self.outputs.push_back(sending.read((0, self.limits.min_chunk), move || {
            let Some(SnapshotJob { book, write, .. }) = offer else {
                return Ok((store.send(&SnapshotDescriptor::of(&snapshot)?)?, snapshot));
            };
            let mut file = store.create(snapshot.metadata, book.encode())?;
            caught(|| write(&mut file).map_err(|error| error.to_string())).map_err(io::Error::other)?;
            SnapshotReader::of_new(file)
        }));
    }

    pub(crate) fn on_read(
        &mut self,
        to: NodeId,
        transfer: u64,
        part: Result<Box<SnapshotPart>, SnapshotError>,
        now: Duration,
        store: &SnapshotStore,
    ) {
        let Some(sending) = find(&mut self.peers, to, transfer) else { return };
        let part = match part {
            Ok(part) => part,
            Err(error) => {
                if let Some(file) = descriptor(&sending.message).filter(|_| !sending.is_offer) {
                    store.group(sending.group).note_failure(&file, &error);
                    self.outputs.push_back(Output::Event(PeerEvent::SnapshotDamaged(sending.group)));
                }
                return self.finish(to, Err(&error.to_string()), store);
            }
        };
        if let Body::InstallSnapshot(install) = &mut sending.message.body {
            install.snapshot = part.snapshot.clone();
        }
        sending.window.on_read(part.offset, part.bytes.clone());
        sending.read = Some(part);
        sending.proceed(now, &mut self.outputs);
    }

    pub(crate) fn on_receipt(
        &mut self,
        from: NodeId,
        transfer: u64,
        stored: Option<u64>,
        now: Duration,
        store: &SnapshotStore,
    ) {
        let Some(sending) = find(&mut self.peers, from, transfer) else { return };
        match stored {
            None => self.finish(from, Err("the peer refused the snapshot"), store),
            Some(_) if stored >= sending.size() => self.finish(from, Ok(()), store),
            Some(stored) if stored >= sending.window.acknowledged() => {
                sending.timeouts = 0;
                sending.unexplained = 0;
                sending.window.on_receipt(stored, now);
                sending.proceed(now, &mut self.outputs);
            }
            // The receipt is late, or the peer has begun again.
            Some(_) => {}
        }
    }

    fn finish(&mut self, to: NodeId, result: Result<(), &str>, store: &SnapshotStore) {
        let Some(peer) = self.peers.get_mut(&to) else { return };
        let Some(Sending { group, .. }) = peer.current.take() else { return };
        peer.done += u64::from(result.is_ok());
        peer.failed += u64::from(result.is_err());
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
    pub(crate) fn tick(
        &mut self,
        now: Duration,
        is_connected: impl Fn(NodeId) -> bool,
        store: &SnapshotStore,
    ) {
        let mut failed = Vec::new();
        for (to, Peer { queued, current, .. }) in &mut self.peers {
            if let Some(sending) = current
                && sending.window.times_out(now)
            {
                match sending.on_timeout(is_connected(*to)) {
                    Some(why) => failed.push((*to, why, std::mem::take(queued))),
                    None => sending.proceed(now, &mut self.outputs),
                }
            }
        }
        for (to, why, queued) in failed {
            self.finish(to, Err(&why), store);
            for Queued { group, offer, .. } in queued {
                self.drop_offer(group, offer);
                self.outputs.push_back(Output::Event(PeerEvent::SnapshotSent { group, to, ok: false }));
            }
        }
    }
}

fn find(peers: &mut BTreeMap<NodeId, Peer>, to: NodeId, transfer: u64) -> Option<&mut Sending> {
    peers.get_mut(&to)?.current.as_mut().filter(|sending| sending.transfer == transfer)
}
