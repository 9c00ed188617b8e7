//! A complete event loop on `DiskStorage`, for a state that is larger than memory.

use raft_core::{
    Bytes, Committed, ConfChangeV2, Config, Entry, Index, Message, NodeId, Pending, RawNode, ReadMode,
    Snapshot, SnapshotStatus, WriteFailure,
};
use raft_disk::snapshot::{SnapshotError, SnapshotWriter};
use raft_disk::{DiskStorage, Outgoing};

use super::state::Journal;

pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// An event for the node. Each request has a number for its reply.
pub enum Input {
    Tick,
    /// A message from a peer, or from the storage's `inbox`.
    Message(Message),
    /// The connection to this peer has broken.
    Unreachable(NodeId),
    /// The stream for this peer has ended.
    Streamed(NodeId, SnapshotStatus),
    /// A [`Save`] has run.
    Saved(Snapshot),
    Write(u64, Bytes),
    Read(u64),
    Change(u64, ConfChangeV2),
}

/// A message or a stream for a peer, work for another thread, or the reply to a request.
pub enum Output {
    Send(Outgoing),
    Save(Box<Save>),
    Written(u64),
    Read(u64, Journal),
    /// The request had no effect, so it is safe to retry.
    Failed(u64),
    /// The write may have taken effect.
    Unknown(u64),
    /// A fault of the disk that an operator should know of.
    Alarm(String),
}

/// A snapshot to write: the writer, and the state of the moment at which the snapshot began.
pub struct Save(SnapshotWriter, Journal);

impl Save {
    /// Writes and syncs the file, on any thread. Pass the result to the server, or stop it after an error.
    pub fn run(self) -> std::result::Result<Input, SnapshotError> {
        let Save(mut writer, journal) = self;
        journal.write_to(&mut writer)?;
        writer.finish().map(Input::Saved)
    }
}

/// A node. Pass it any number of inputs, then call `work`. Stop it after an error.
pub struct Server {
    pub node: RawNode<DiskStorage>,
    pub journal: Journal,
    pending: Pending<u64>,
    /// The number of entries between two snapshots.
    snapshot_every: u64,
    is_saving: bool,
}

impl Server {
    pub fn start(config: Config, disk: DiskStorage, journal: Journal, snapshot_every: u64) -> Result<Self> {
        let config = Config { forward_proposals: true, ..config };
        // The journal is restored from this snapshot. A durable state passes its own index and members.
        let node = RawNode::builder(config).applied(disk.snapshot_metadata()).start(disk)?;
        let mut server = Server { node, journal, pending: Pending::new(), snapshot_every, is_saving: false };
        server.restore(server.node.applied_index())?;
        Ok(server)
    }

    pub fn handle(&mut self, input: Input) -> Result<()> {
        match input {
            Input::Tick => self.node.tick(),
            Input::Message(message) => match self.node.step(message) {
                Err(error) if error.is_fatal() => return Err(error.into()),
                Err(error) if error.is_fatal_for_sender() => eprintln!("alert an operator: {error}"),
                Ok(()) | Err(_) => {}
            },
            Input::Unreachable(peer) => self.node.report_unreachable(peer),
            Input::Streamed(peer, status) => self.node.report_snapshot(peer, status),
            Input::Saved(snapshot) => {
                DiskStorage::finish_snapshot(&mut self.node, &snapshot)?;
                self.is_saving = false;
            }
            Input::Write(request, command) => self.pending.propose(&mut self.node, command, request),
            Input::Read(request) => self.pending.read(&mut self.node, ReadMode::Quorum, request),
            Input::Change(request, change) => self.pending.propose_change(&mut self.node, change, request),
        }
        Ok(())
    }

    pub fn work(&mut self, mut send: impl FnMut(Output)) -> Result<()> {
        let mut needs_snapshot = false;
        while self.node.has_ready() {
            let mut ready = self.node.ready();
            match ready.storage_error.take() {
                Some(error) if error.is_fatal() => return Err(error.into()),
                Some(error) => send(Output::Alarm(format!("the log can't be read: {error}"))),
                None => {}
            }
            if let Some(loss) = ready.data_loss {
                send(Output::Alarm(format!(
                    "the disk has lost data, which the leader sends again: {loss:?}"
                )));
            }
            let disk = self.node.storage_mut();
            ready.messages.drain(..).for_each(|it| send(Output::Send(disk.outgoing(it))));
            disk.persist(&ready)?;
            ready.persisted_messages.drain(..).for_each(|it| send(Output::Send(disk.outgoing(it))));
            self.pending.on_ready(&ready);
            for committed in ready.committed() {
                match committed {
                    Committed::Entry(entry) => self.apply(entry, &mut send)?,
                    Committed::Snapshot(snapshot) => self.restore(snapshot.metadata.index)?,
                }
            }
            needs_snapshot |= ready.snapshot_needed.is_some();
            self.node.advance(ready)?;
        }
        let Server { node, journal, pending, snapshot_every, is_saving } = self;
        while let Some((request, failure)) = pending.next_failed_write() {
            send(match failure {
                WriteFailure::Applied { .. } => Output::Written(request),
                _ if failure.can_retry() => Output::Failed(request),
                _ => Output::Unknown(request),
            });
        }
        while let Some((request, result)) = pending.next_read(node.applied_index()) {
            send(result.map_or(Output::Failed(request), |()| Output::Read(request, journal.clone())));
        }
        needs_snapshot |= node.applied_index().since(node.storage().snapshot_index()) >= *snapshot_every;
        if needs_snapshot
            && !*is_saving
            && let Some(writer) = DiskStorage::begin_snapshot(node)?
        {
            *is_saving = true;
            send(Output::Save(Box::new(Save(writer, journal.clone()))));
        }
        Ok(())
    }

    fn apply(&mut self, entry: &Entry, send: &mut impl FnMut(Output)) -> Result<()> {
        let mut is_valid = true;
        if let Some(command) = entry.data() {
            self.journal.append(&command[..])?;
        } else if let Some(change) = entry.payload.as_conf_change() {
            // All nodes ignore an invalid change.
            is_valid = self.node.apply_conf_change(&change).is_ok();
        }
        if let Some(request) = self.pending.on_entry(entry.position()) {
            send(if is_valid { Output::Written(request) } else { Output::Failed(request) });
        }
        Ok(())
    }

    fn restore(&mut self, index: Index) -> Result<()> {
        if let Some(state) = self.node.storage().open_snapshot(index)? {
            self.journal.restore(state)?;
        }
        Ok(())
    }
}
